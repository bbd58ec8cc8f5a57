"""The bytes of the archive of a log. No fixture has one, because it needs a follower that is off. Never change them."""

from iotdb_cluster.storage.logstore.archive import EntryRun, LogArchive
from iotdb_cluster.types.entries import Entry, EntryKind
from iotdb_cluster.types.identity import EntryId
from tests.storage.timeseries.timeseries_disk import MemoryDisk

PREVIOUS = EntryId(2, 4)
ENTRIES = [Entry(2, 5, EntryKind.PLAN_9, b"ab"), Entry(3, 6, EntryKind.PLAN_9, b"c")]
FILES = {
    "raft/archive/7/0000000000000005-0000000000000006.entries": bytes.fromhex(
        "434c555354415243 00000001 0000000000000002 2525f123 00000036 02 0000000000000007"
        "0000000000000002 0000000000000005 49 00000002 6162"
        "0000000000000003 0000000000000006 49 00000001 63"
    )
}


def archive_on(disk):
    return LogArchive(disk, 7, lambda work: work())


def test_entries_are_written_as_these_bytes():
    disk = MemoryDisk()
    archive_on(disk).add(EntryRun(PREVIOUS, ENTRIES))
    assert FILES == disk.files


def test_these_bytes_are_read_as_those_entries():
    archive = archive_on(MemoryDisk(FILES))
    run = archive.read(archive.file_with(5))
    assert (PREVIOUS, ENTRIES) == (run.prev, list(run.entries))
