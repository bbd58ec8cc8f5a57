"""A member whose replica was dropped refuses its callers, so that they ask another one."""

from types import SimpleNamespace
from typing import Any

import pytest

from iotdb_cluster.clock import Deadline, MonotonicClock
from iotdb_cluster.cluster.raft.events import ReadIndex
from iotdb_cluster.cluster.replication.raft_member import RaftMember
from iotdb_cluster.cluster.replication.waiting import NotLeader, WaitingProposals, WaitingReads
from iotdb_cluster.pending import Pending, drive
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.identity import GroupId, LogIndex, Node


class Suspended(RaftMember):
    """A member whose state machine is being replaced."""

    def __init__(self) -> None:
        self.group = GroupId(7)
        self.context = SimpleNamespace(clock=MonotonicClock())
        self.is_closed = False
        self._waiting, self._reads = WaitingProposals(), WaitingReads()
        self._held_entries = []
        self.suspend()

    def apply_entry(self, entry: Entry) -> Any:
        raise AssertionError("nothing is applied")

    def send_snapshot(self, to: Node, at_least: LogIndex) -> None:
        raise AssertionError("nothing is sent")


def test_callers_from_before_and_after_the_close_are_refused() -> None:
    member = Suspended()
    before: Pending[LogIndex] = Pending()
    after: Pending[LogIndex] = Pending()
    member.step_all([ReadIndex(before)], 0)
    assert not before.done
    member.close()
    member.step_all([ReadIndex(after)], 0)
    assert [NotLeader, NotLeader] == [type(before.error), type(after.error)]
    clock = MonotonicClock()
    with pytest.raises(NotLeader, match="has left group 7"):
        drive(member.read_index(Deadline.after(clock, 10_000)), clock)
