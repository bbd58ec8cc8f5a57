"""Responses fit the frames that Apache's Thrift libraries accept by default."""

import numpy as np
import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.errors import RequestError
from iotdb_cluster.protocol.wire.codec import Codec
from iotdb_cluster.server.query.result_bytes import packed_rows, rows_that_fit
from iotdb_cluster.server.query.rows import Rows
from iotdb_cluster.server.services.current.status import Statuses
from iotdb_cluster.server.services.v2020 import client
from iotdb_cluster.server.services.v2020.row_batches import answer_to_rows
from iotdb_cluster.types.dialect import ClientProtocol
from iotdb_cluster.types.schema import DataType
from tests.nodes.rig import RPC, one_node, stock

APACHE_LIMIT = 16_384_000
TIMES = np.arange(10_000)


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with (
        one_node(tmp_path_factory.mktemp("frames")) as node,
        Session([node.client_address], elapsed_times=True) as session,
    ):
        session.insert_tablet("root.f.d", ["v"], ["DOUBLE"], TIMES, [TIMES * 1.0])
        yield node


@pytest.fixture
def sizes(monkeypatch):
    """The sizes of all replies."""
    sizes, encode = [], Codec.encode_reply

    def measured(codec, call, result):
        reply = encode(codec, call, result)
        sizes.append(len(reply))
        return reply

    monkeypatch.setattr(Codec, "encode_reply", measured)
    return sizes


@pytest.mark.parametrize(
    "items",
    [
        [f"v + {number}" for number in range(420)],
        [f"v + {number} AS `{'ü' * 1_000}{number}`" for number in range(420)],
        [f"const(v, 'value'='{'x' * 4_000}', 'type'='TEXT')"],
    ],
    ids=["numbers", "long names", "strings"],
)
def test_pages_are_shortened(node, sizes, items):
    with Session([node.client_address]) as session:
        assert (
            len(TIMES)
            == session.query(f"SELECT {', '.join(items)} FROM root.f.d", fetch_size=10_000).to_arrow().num_rows
        )
    assert 0.9 * APACHE_LIMIT < max(sizes) <= APACHE_LIMIT


def test_the_bitmaps_of_many_columns_count():
    rows = Rows(TIMES, (Column(TIMES > 0),) * 400)
    count, _ = rows_that_fit(rows, 1_000_000)
    packed = packed_rows(rows.slice(0, count), (DataType.BOOLEAN,) * 400)
    assert 990_000 < sum(map(len, (packed.time, *packed.values, *packed.bitmaps))) <= 1_000_000 + 400


def test_each_refused_row_keeps_its_code_but_only_the_first_ones_a_full_message():
    errors = [RequestError(f"row {row} ".ljust(1_000, "x")) for row in range(20_000)]
    current = Statuses(ClientProtocol.V1).of_parts(errors).subStatus
    of_2020 = [status.statusType for status in answer_to_rows(len(errors), dict(enumerate(errors))).statusList]
    for parts in (current, of_2020):
        assert (len(errors), 1) == (len(parts), len({part.code for part in parts}))
        assert (errors[0].message, errors[0].code.name) == (parts[0].message, parts[-1].message)
        assert sum(len(part.message) for part in parts) < APACHE_LIMIT / 8


def test_the_message_of_a_batch_lists_only_its_first_failed_statements(node, monkeypatch):
    monkeypatch.setattr(client, "_LISTED_STATEMENTS_MAX_COUNT", 2)
    with stock("TSIService", node.client_address) as caller:
        session = caller.openSession(RPC.TSOpenSessionReq(client_protocol=0, username="root", password="root"))
        response = caller.executeBatchStatement(RPC.TSExecuteBatchStatementReq(session.sessionId, ["no"] * 5))
    lines = response.status.statusType.message.splitlines()
    assert (5, 3, "and 3 more") == (len(response.result), len(lines), lines[-1])
