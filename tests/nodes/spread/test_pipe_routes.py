"""The nodes of the centre to which a pipe sends its rows."""

import numpy as np
import pyarrow as pa
import pytest

from iotdb_cluster.apps.pipe import pace
from iotdb_cluster.apps.pipe.client import PipeClient
from iotdb_cluster.apps.pipe.pace import Pace, Timer
from iotdb_cluster.apps.pipe.sender import PipeSender
from iotdb_cluster.client.connections import logins
from iotdb_cluster.cluster.metagroup.pipes.pipe import PipeOptions
from iotdb_cluster.errors import Unreachable
from iotdb_cluster.protocol.rpc.caller import ThriftClient
from tests.apps.pipe.rig import SOURCE, Site, site

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("rows", "max_kbit", "are_reachable", "node_count"),
    [
        (3_000, None, True, 3),
        pytest.param(3_000, None, False, 1, marks=pytest.mark.long),
        pytest.param(3_000, 1e6, True, 1, marks=pytest.mark.long),
        pytest.param(300, None, True, 1, marks=pytest.mark.long),
    ],
)
def test_only_large_requests_go_to_the_leaders_and_only_if_these_can_be_reached(
    trio, new_name, tmp_path, monkeypatch, rows, max_kbit, are_reachable, node_count
):
    given, target, receivers = trio[0].client_address, new_name(), set()
    hidden = [] if are_reachable else [node.client_address for node in trio[1:]]

    class Client(ThriftClient):
        def __init__(self, address, *arguments, **options):
            if address in hidden:
                raise Unreachable("it is behind a router")
            super().__init__(address, *arguments, **options)
            self.asked = address

        def call(self, method, *arguments):
            if method == "pipeRows":
                receivers.add(self.asked)
            return super().call(method, *arguments)

    user = f"station_{target[5:]}"
    with site(tmp_path, SOURCE) as edge, Site([given], target) as centre:
        centre.execute(f"CREATE USER {user} 'a-password'")
        centre.execute(f"GRANT WRITE ON {target}.** TO USER {user}")
        centre.execute(f"CREATE DATABASE {target}")
        positions = np.arange(rows)
        table = {"device": [f"d{each % 60}" for each in positions], "time": positions // 60, "v": positions / 4}
        edge.insert_table(pa.table(table), prefix=SOURCE)
        monkeypatch.setattr(pace, "FAST_POINTS", 1_000)
        monkeypatch.setattr(logins, "ThriftClient", Client)
        with (
            PipeClient("edge", edge.addresses, "root", "root", SOURCE, Pace(Timer())) as near,
            PipeClient("centre", [given], user, "a-password", target, Pace(Timer(), max_kbit)) as far,
        ):
            PipeSender(near, far, PipeOptions(user, SOURCE, "", target, 1_000, False), once=True).run()
        assert edge.content() == centre.content()
        centre.execute(f"DROP PIPE {user}")
    assert (node_count, True) == (len(receivers), given in receivers)
