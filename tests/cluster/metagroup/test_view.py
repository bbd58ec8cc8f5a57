"""The members of a group come from the meta log, not from the ring."""

from types import SimpleNamespace

import pytest

from iotdb_cluster.cluster.metagroup.membership.bootstrap import Bootstrap
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.errors import NoLeader, NotReady
from iotdb_cluster.protocol.payloads.roster import remove_node_payload, report_payload
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.identity import GroupId, Node, NodeId

NODES = [Node(f"10.0.0.{number}", 9003, NodeId(number), 40010) for number in range(1, 6)]


def test_the_successor_of_a_dead_node_is_asked_before_it() -> None:
    bootstrap = Bootstrap(bytes(16), 2333, PartitionTable.initial(NODES, replica_num=3)).payload()
    view = ClusterView()
    with pytest.raises(NotReady):
        view.members_of(GroupId(1))
    state = MetaState()
    entries = (
        bootstrap,
        remove_node_payload(NODES[0]),
        report_payload(NodeId(1), 9, frozenset(map(NodeId, (2, 3, 4)))),
    )
    for index, payload in enumerate(entries, start=1):
        state, outcome = state.apply(Entry(1, index, payload.kind, payload.body))
        assert outcome is None
    view.member = SimpleNamespace(state=state)  # type: ignore[assignment]
    assert [2, 3, 4] == [node.identifier for node in view.members_of(GroupId(1))]
    assert state.table is not None
    assert [1, 2, 3] == [node.identifier for node in state.table.group_of(NodeId(1))], "what the ring says"
    with pytest.raises(NoLeader, match="header 77"):
        view.members_of(GroupId(77))
