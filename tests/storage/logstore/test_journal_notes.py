"""The commit index and the history of terms in the journal, which cause no sync of their own."""

from random import Random

from iotdb_cluster.storage.logstore.journal import NOTES_SYNC_MS, Journal
from iotdb_cluster.storage.logstore.journal_reader import read_journal
from iotdb_cluster.types.history import CommittedHistory, TermStart
from iotdb_cluster.types.identity import EntryId, GroupId, HardState, LeftMark
from tests.sim.disk import SimDisk
from tests.storage.logstore.journal_world import SMALL, THREE, entries_from, segments

GROUP, BUSY_GROUP = GroupId(1), GroupId(2)
HISTORY = (TermStart(1, 1, 77),)


def journal_with_entries() -> tuple[Journal, SimDisk]:
    disk = SimDisk(Random(0))
    journal = Journal(disk, settings=SMALL)
    journal.recover()
    journal.create_group(GROUP)
    journal.save_entries(GROUP, entries_from(1, 3))
    journal.sync()
    return journal, disk


def stored(disk: SimDisk) -> CommittedHistory:
    log = read_journal(disk, "raft").groups[GROUP]
    return CommittedHistory(log.history, log.commit_index)


def counted_syncs(disk: SimDisk) -> list[str]:
    syncs: list[str] = []
    disk.on_sync = lambda path, size: syncs.append(path)
    return syncs


def test_the_commit_index_goes_with_the_next_sync_and_causes_none() -> None:
    journal, disk = journal_with_entries()
    syncs = counted_syncs(disk)
    for index in range(4, 14):
        journal.note_commit(GROUP, index - 1)
        journal.maintain(index * 100)
        journal.save_entries(GROUP, entries_from(index, 1))
        journal.sync()
    assert 10 == len(syncs)
    disk.crash(power_loss=True)
    assert 12 == stored(disk).commit_index


def test_it_is_written_when_writes_pause_and_synced_once_if_the_pause_lasts() -> None:
    journal, disk = journal_with_entries()
    syncs = counted_syncs(disk)
    journal.note_commit(GROUP, 3)
    journal.maintain(100)
    journal.maintain(200)
    assert (3, []) == (stored(disk).commit_index, syncs)
    for now_ms in range(300, 5 * NOTES_SYNC_MS, 100):
        journal.maintain(now_ms)
    assert 1 == len(syncs)
    disk.crash(power_loss=True)
    assert 3 == stored(disk).commit_index


def test_notes_outlast_their_segment() -> None:
    journal, disk = journal_with_entries()
    journal.note_commit(GROUP, 3)
    journal.note_history(GROUP, HISTORY)
    journal.create_group(BUSY_GROUP)
    (first,) = [path for path, _ in segments(disk)]
    for index in range(1, 60):
        journal.save_entries(BUSY_GROUP, entries_from(index, 1, size=1_000))
        journal.save_snapshot_point(BUSY_GROUP, EntryId(1, index), THREE, False)
        journal.maintain(index * 100)
    journal.close()
    assert not disk.exists(first)
    assert CommittedHistory(HISTORY, 3) == stored(disk)


def test_notes_outlast_a_drop_and_a_new_replica_begins_without_them() -> None:
    journal, disk = journal_with_entries()
    journal.note_commit(GROUP, 3)
    journal.note_history(GROUP, HISTORY)
    journal.drop_group(GROUP, LeftMark(HardState(1), EntryId(1, 3)))
    journal.sync()
    assert CommittedHistory(HISTORY, 3) == stored(disk) == journal.dropped_history(GROUP)
    journal.create_group(GROUP)
    journal.sync()
    assert CommittedHistory((), 0) == stored(disk)


def test_notes_outlast_their_segment_if_the_drop_is_in_a_later_one() -> None:
    journal, disk = journal_with_entries()
    journal.note_commit(GROUP, 3)
    journal.note_history(GROUP, HISTORY)
    journal.close()
    (first,) = [path for path, _ in segments(disk)]

    # A start begins a new segment.
    journal = Journal(disk, settings=SMALL)
    journal.recover()
    journal.note_commit(GROUP, 3)
    journal.note_history(GROUP, HISTORY)
    journal.drop_group(GROUP, LeftMark(HardState(1), EntryId(1, 3)))
    journal.maintain(100)
    journal.close()
    assert not disk.exists(first)

    restarted = Journal(disk, settings=SMALL)
    restarted.recover()
    assert CommittedHistory(HISTORY, 3) == restarted.dropped_history(GROUP)
