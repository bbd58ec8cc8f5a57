"""A replica keeps the staged files of a move for as long as its log needs them."""

from unittest.mock import Mock

from iotdb_cluster.datagroup.held_slots import HeldSlots
from iotdb_cluster.datagroup.moves import GroupMoveState
from iotdb_cluster.partition.moves import Adoption, MoveStep
from iotdb_cluster.partition.slots import SLOT_COUNT
from iotdb_cluster.payloads.moves import GroupStep, step_payload
from iotdb_cluster.timeseries.jobs.move_content import MoveContent
from iotdb_cluster.timeseries.parquet.manifest import StorageGroupContent
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.identity import EntryId


def test_a_later_move_of_other_buckets_does_not_end_a_move_whose_install_is_not_applied():
    """The staged content has no series, so it does not tell its buckets."""
    content = MoveContent(EntryId(1, 1), (StorageGroupContent("root.a"),))
    slots = HeldSlots([], lambda _: False, list)
    slots.adopt(Adoption(0, ("root.a",), ()))
    slots.apply(GroupStep(MoveStep.INSTALL, 6, (SLOT_COUNT + 1,)))
    install = step_payload(GroupStep(MoveStep.INSTALL, 5, (SLOT_COUNT,), 1, content.encode()))
    member = Mock()
    member.store.staging.return_value.content.return_value = content
    member.store.applied, member.raft.log.snapshot = EntryId(1, 8), EntryId(1, 2)
    moves = GroupMoveState(member, slots, Mock(), Mock(), Mock(), Mock())
    member.raft.log.entries.return_value = [Entry(1, 9, install.kind, install.body)]
    assert not moves.is_over(5)
    member.raft.log.entries.return_value = []
    assert moves.is_over(5)
