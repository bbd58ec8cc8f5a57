"""Strong reads of a group's only member need no turn, so they do not wait for the disk."""

from typing import Any
from unittest.mock import Mock

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.raft.core import Raft
from iotdb_cluster.cluster.replication.raft_member import RaftMember
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.identity import GroupId, LogIndex, Node
from tests.cluster.raft.group import Group, members


class WithoutTurns(RaftMember):
    """A member whose runtime is busy for ever."""

    def __init__(self, raft: Raft) -> None:
        super().__init__(Mock(), GroupId(7), None, raft)
        self._note_step_result()

    def apply_entry(self, entry: Entry) -> Any:
        raise AssertionError("nothing is applied")

    def send_snapshot(self, to: Node, at_least: LogIndex) -> None:
        raise AssertionError("nothing is sent")

    def index_at_once(self) -> LogIndex | None:
        """The index of a strong read, or None if it has to wait."""
        read = self.read_index(Deadline(1_000))
        try:
            read.send(None)
        except StopIteration as done:
            return done.value
        read.close()
        return None


def led_by_1(*voters: int) -> Group:
    group = Group(*voters)
    group.elect(1)
    return group


def test_a_read_includes_what_is_committed_while_the_next_entry_is_synced() -> None:
    group = led_by_1(1)
    group.propose(1, "a")
    committed = group[1].last_id.index
    group.hold_syncs(1)
    group.propose(1, "b")
    assert committed == WithoutTurns(group[1]).index_at_once()


def test_a_read_waits_if_there_are_other_members() -> None:
    assert WithoutTurns(led_by_1(1, 2, 3)[1]).index_at_once() is None


def test_a_read_waits_after_a_start_until_an_entry_of_the_new_term_is_committed() -> None:
    group = led_by_1(1)
    group.restart(1)
    assert WithoutTurns(group[1]).index_at_once() is None


def test_a_read_waits_until_the_other_members_have_left_for_certain() -> None:
    group = led_by_1(1)
    group.change(1, members([1], learners=[2]))
    assert WithoutTurns(group[1]).index_at_once() is None
    group.hold_syncs(1)
    group.change(1, members([1]))
    assert WithoutTurns(group[1]).index_at_once() is None
    group.sync(1)
    assert group[1].last_id.index == WithoutTurns(group[1]).index_at_once()


def test_a_read_waits_while_the_member_is_suspended() -> None:
    member = WithoutTurns(led_by_1(1)[1])
    member.suspend()
    assert member.index_at_once() is None
