"""The bytes of unfinished moves and copies in format 9. Never change them."""

from iotdb_cluster.cluster.transfer.history_marks import marks_of
from iotdb_cluster.cluster.transfer.staging import StagingArea
from iotdb_cluster.protocol.payloads.periods import HistoryMark
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent
from iotdb_cluster.storage.timeseries.jobs.move_staging import MoveStaging
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion
from iotdb_cluster.storage.timeseries.parquet.manifest import DatabaseContent, DataFile
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.precision import GREATEST_TIME
from tests.storage.timeseries.timeseries_disk import MemoryDisk


def file(number, clean=0):
    first = 10 * number
    return DataFile(f"{number}.parquet", "root.sg", number, clean, 4, first, first + 3, 900, bytes([number]) * 16, (5,))


BULK = MoveContent(EntryId(1, 5), (DatabaseContent("root.sg", files=(file(1), file(2))),))
SEALED = MoveContent(
    EntryId(1, 9), (DatabaseContent("root.sg", files=(file(1, clean=1), file(3))),), (Deletion(2, "root.sg.d", 7),)
)
"""It keeps one file of the bulk with another `clean`, drops one, and adds one."""

MOVE_FILES = {
    "g/moves/4": (
        b'{"format": "iotdb-cluster manifest", "version": 2, "crc32": 826473173, "bytes": 302}\n'
        b'{"covered": [1, 5], "context": "", "next": [1, 1, 1, 1], "deletions": [], "ended_moves": [], '
        b'"storage_groups": [\n{"path": "root.sg", "files": ['
        b'["1.parquet", 1, 0, 4, 10, 13, 900, "01010101010101010101010101010101", [5]], '
        b'["2.parquet", 2, 0, 4, 20, 23, 900, "02020202020202020202020202020202", [5]]]}]}\n'
    ),
    "g/moves/4.sealed": (
        b'{"format": "iotdb-cluster manifest", "version": 2, "crc32": 1637906164, "bytes": 323}\n'
        b'{"covered": [1, 9], '
        b'"context": "bGN4RIb4heVOZIJlkprJukGd5/UHOMmCNONGjcVxfboAAAABAQAAAAAAAAABAAAAAQAAAAAAAAAAAA==", '
        b'"next": [1, 1, 1, 1], "deletions": [[2, "root.sg.d", 7]], "ended_moves": [], '
        b'"storage_groups": [\n{"path": "root.sg", "files": ['
        b'["3.parquet", 3, 0, 4, 30, 33, 900, "03030303030303030303030303030303", [5]]]}]}\n'
    ),
}

SOURCE_FILES = {
    "g/staged/copy/from-3": (
        b'{"format": "iotdb-cluster manifest", "version": 2, "crc32": 1358003747, "bytes": 224}\n'
        b'{"covered": [1, 5], "context": "", "next": [1, 1, 1, 1], "deletions": [], "ended_moves": [], '
        b'"storage_groups": [\n{"path": "root.sg", "files": ['
        b'["2.parquet", 2, 0, 4, 20, 23, 900, "02020202020202020202020202020202", [5]]]}]}\n'
    )
}


def test_a_seal_is_written_as_these_bytes():
    disk = MemoryDisk()
    staging = MoveStaging(disk, "g", 4)
    staging.begin(BULK)
    staging.seal(SEALED)
    assert MOVE_FILES == disk.files


def test_these_bytes_are_read_as_that_seal():
    assert SEALED == MoveStaging(MemoryDisk(MOVE_FILES), "g", 4).sealed()


def test_the_mark_of_a_history_keeps_its_digest():
    mark = HistoryMark("root.sg", GREATEST_TIME, bytes.fromhex("91658fb2a1994ab9484f444b4ac6affc"))
    assert [mark] == list(marks_of(SEALED.databases[0], SEALED.deletions))


def test_the_source_of_a_copy_is_written_as_these_bytes():
    disk = MemoryDisk()
    StagingArea(disk, "g/staged").note_source(3, BULK.as_manifest(), [file(2)])
    assert SOURCE_FILES == disk.files


def test_a_copy_finds_its_fetched_file_by_these_bytes():
    disk = MemoryDisk(SOURCE_FILES | {"g/staged/copy/root.sg/2.parquet": bytes(900)})
    assert [(file(2),)] == [manifest.files for manifest in StagingArea(disk, "g/staged").from_other_sources(None)]
