"""`remove` needs no port if only one node has the address."""

from types import SimpleNamespace

import pytest

from iotdb_cluster.cli.target import member_address
from iotdb_cluster.client.admin import status
from iotdb_cluster.errors import CommandRefused
from tests.cli.test_node_changes import run
from tests.nodes.rig import IP, one_node

ASKED = "10.0.0.1", 9003


@pytest.fixture
def cluster(monkeypatch):
    def nodes(*addresses):
        return [SimpleNamespace(meta_address=address) for address in addresses]

    members = nodes(ASKED, ("10.0.0.2", 9003), ("10.0.0.2", 9013), ("fd00::4", 9003))
    report = SimpleNamespace(removed_members=nodes(("10.0.0.1", 9013), ("10.0.0.5", 9003)))
    monkeypatch.setattr(status, "_survey_through", lambda *_: SimpleNamespace(members=members, reports={1: report}))


@pytest.mark.parametrize(
    ("text", "address"),
    [
        ("10.0.0.1", ASKED),
        ("10.0.0.2:9013", ("10.0.0.2", 9013)),
        ("fd00::4", ("fd00::4", 9003)),
        ("[fd00::4]", ("fd00::4", 9003)),
        ("[fd00::4]:1", ("fd00::4", 1)),
        ("10.0.0.5", ("10.0.0.5", 9003)),
    ],
)
def test_a_host_means_its_only_node(cluster, text, address):
    assert address == member_address(ASKED, text)


def test_a_host_with_several_nodes_or_none_is_refused(cluster):
    with pytest.raises(CommandRefused, match=r"host of 2 nodes: name one of 10\.0\.0\.2:9003, 10\.0\.0\.2:9013$"):
        member_address(ASKED, "10.0.0.2")
    with pytest.raises(CommandRefused, match=r"name one of 10\.0\.0\.1:9003, "):
        member_address(ASKED, "10.0.0.9")


def test_the_command_finds_the_port_in_a_real_cluster(tmp_path):
    with one_node(tmp_path) as node:
        address = f"{IP}:{node.meta_address[1]}"
        assert "no more nodes than it keeps replicas" in run(f"remove {IP} --meta {address}", status=1).output
