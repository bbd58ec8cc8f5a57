"""A replica keeps the staged files of a move for as long as its log may need them."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from iotdb_cluster.cluster.controllers.moves.leftovers import READ_INDEX_INTERVAL_MS, MoveLeftovers
from iotdb_cluster.cluster.datagroup.copies.moves import GroupMoveState
from iotdb_cluster.cluster.replication.waiting import NotLeader
from iotdb_cluster.errors import Busy
from iotdb_cluster.protocol.payloads.moves import GroupStep, step_payload
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent
from iotdb_cluster.topology.moves import Decision, MoveBook, MoveStep
from iotdb_cluster.types.entries import Entry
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
        self.member.store.moves.staged.return_value = [1]
        clock = SimpleNamespace(now_ms=lambda: self.now_ms)
        runtime = SimpleNamespace(call_soon=lambda work: work(), run_in_turn=AsyncMock(side_effect=lambda work: work()))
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


def test_the_log_takes_no_install_while_its_files_are_given_up():
    """Before format 9, an install names its files. It would find them complete until the first one is deleted."""
    replica = Replica(COMMIT_INDEX - 1)
    member = replica.member
    member.configure_mock(lacks_room_for_copy=True, is_closed=False)
    member.slots.states.runs = ()
    member.installs.has_move.return_value = False
    member.raft.commit_index = 0
    member.raft.log.contains.return_value = False
    member.store.snapshots.take.return_value.manifest.files = ()
    member.moves = GroupMoveState(member, member.slots, Mock(), Mock(), Mock(), Mock())
    install = step_payload(GroupStep(MoveStep.INSTALL, 1, (1,), 5, MoveContent(EntryId(1, 5)).encode()))
    request = Mock(entries=[Entry(1, 1, install.kind, install.body)])
    refusals = []
    member.store.moves.staging(1).remove.side_effect = lambda kept: refusals.append(member.moves.lacks_files(request))

    replica.deletions_after(FORGOTTEN)

    assert [Busy] == [type(refusal) for refusal in refusals]
    assert member.moves.lacks_files(request) is None, "files that it has pulled again count"


def test_only_the_files_of_the_ended_move_are_deleted():
    replica = Replica(COMMIT_INDEX)
    replica.member.store.moves.staged.return_value = [1, 2]
    replica.deletions_after(FORGOTTEN.plan(SOURCE, TARGET, [2]))
    replica.member.end_move.assert_called_once_with(1)


def test_files_that_were_pulled_after_the_start_are_deleted_too():
    replica = Replica(COMMIT_INDEX)
    replica.member.store.moves.staged.return_value = []
    assert 0 == replica.deletions_after(MoveBook())
    replica.member.store.moves.staged.return_value = [1]
    replica.leftovers.note_pull(replica.member, 1)
    assert 1 == replica.deletions_after(FORGOTTEN)


def test_a_replica_without_room_gives_up_no_file_that_its_store_uses():
    replica = Replica(COMMIT_INDEX - 1)
    replica.member.lacks_room_for_copy = True
    store = replica.member.store
    store.snapshots.take.return_value.manifest.files = [Mock(directory_path="root.a/installed.parquet")]
    replica.deletions_after(DISCARDED)
    replica.deletions_after(DISCARDED)
    store.moves.staging.assert_called_once_with(1)
    store.moves.staging.return_value.remove.assert_called_once_with(frozenset({"root.a/installed.parquet"}))
    store.snapshots.release.assert_called_once_with(store.snapshots.take.return_value)


def test_a_replica_without_room_keeps_the_files_of_an_install_until_it_has_caught_up():
    replica = Replica(COMMIT_INDEX - 1)
    replica.member.lacks_room_for_copy = True
    replica.member.moves.begin_giving_up.return_value = False
    assert 0 == replica.deletions_after(DISCARDED)
    replica.member.applied = EntryId(1, COMMIT_INDEX)
    assert 1 == replica.deletions_after(DISCARDED)
    replica.member.store.moves.staging.assert_not_called()
