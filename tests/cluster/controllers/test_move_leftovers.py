"""A replica keeps the staged files of a move for as long as its log may need them."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from iotdb_cluster.cluster.controllers.moves.leftovers import READ_INDEX_INTERVAL_MS, MoveLeftovers
from iotdb_cluster.cluster.replication.waiting import NotLeader
from iotdb_cluster.storage.partition.moves import Decision, MoveBook
from iotdb_cluster.types.identity import EntryId, GroupId

SOURCE, TARGET = GroupId(7), GroupId(1)
ABORTED = MoveBook().plan(SOURCE, TARGET, [1]).decide(1, Decision.ABORTED)
DISCARDED = ABORTED.report_ended(1, TARGET)
FORGOTTEN = DISCARDED.report_ended(1, SOURCE)
COMMIT_INDEX = 9


class Replica:
    """A replica of the target that has staged files of move 1 from an earlier start."""

    def __init__(self, applied):
        self.now_ms = 0
        self.member = Mock(group=TARGET, applied=EntryId(1, applied), read_index=AsyncMock(return_value=COMMIT_INDEX))
        self.member.lacks_room_for_copy = False
        self.member.store.staged_moves.return_value = [1]
        clock, runtime = SimpleNamespace(now_ms=lambda: self.now_ms), SimpleNamespace(call_soon=lambda work: work())
        self.leftovers = MoveLeftovers(SimpleNamespace(clock=clock, runtime=runtime), [self.member])

    def deletions_after(self, book):
        with pytest.raises(StopIteration):
            self.leftovers.delete(book).send(None)
        return self.member.end_move.call_count


@pytest.mark.parametrize("book", [MoveBook(), ABORTED], ids=["not known yet", "not discarded yet"])
def test_files_stay_until_the_group_has_ended_the_move(book):
    assert 0 == Replica(COMMIT_INDEX).deletions_after(book)


@pytest.mark.parametrize("book", [DISCARDED, FORGOTTEN], ids=["the source has not ended", "forgotten"])
def test_a_replica_that_is_behind_keeps_the_files_because_it_may_still_get_the_install(book):
    replica = Replica(COMMIT_INDEX - 1)
    assert 0 == replica.deletions_after(book)
    replica.member.applied = EntryId(1, COMMIT_INDEX)
    assert 1 == replica.deletions_after(book)
    assert 1 == replica.deletions_after(book)


def test_a_group_that_does_not_commit_is_asked_again_later():
    replica = Replica(COMMIT_INDEX)
    replica.member.read_index.side_effect = [NotLeader("no leader", None), COMMIT_INDEX]
    assert 0 == replica.deletions_after(FORGOTTEN)
    assert 0 == replica.deletions_after(FORGOTTEN)
    replica.now_ms += READ_INDEX_INTERVAL_MS
    assert 1 == replica.deletions_after(FORGOTTEN)
