"""A leader does not wait for ever for a snapshot that it could not send."""

from unittest.mock import Mock

from iotdb_cluster.cluster.raft.effects import SendSnapshot
from tests.cluster.raft.test_snapshots import lagging
from tests.cluster.replication.test_single_member import WithoutTurns


def test_a_snapshot_for_a_peer_without_a_known_address_is_tried_again():
    group = lagging()
    group.beat(1)
    (effect,) = group.members[1].of(SendSnapshot)
    member = WithoutTurns(group[1])
    member.context.address_book.find = Mock(return_value=None)
    member.context.runtime.post = lambda _, event: group.step(1, event)
    member._carry_out(effect)
    group.beat(1)
    assert 2 == len(group.members[1].of(SendSnapshot))
