"""The files of an archive follow each other without a gap, and damage is found before an entry is used."""

from random import Random

import pytest

from iotdb_cluster.errors import Corruption
from iotdb_cluster.storage.logstore.archive import EntryRun, LogArchive
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.identity import EntryId
from tests.sim.disk import SimDisk

GROUP = 7
ENTRY_BYTES = 24


def run_of(first, last):
    return EntryRun(EntryId(2, first - 1), [Entry(3, index, 1, b"%03d" % index) for index in range(first, last + 1)])


def archive_with(*ranges, disk=None):
    disk = disk or SimDisk(Random(0))
    archive = LogArchive(disk, GROUP, lambda work: work())
    for first, last in ranges:
        archive.add(run_of(first, last))
    return archive, disk


def test_a_file_has_a_fixed_layout():
    _, disk = archive_with((5, 5))
    assert ["raft/archive/7/0000000000000005-0000000000000005.entries"] == disk.files()
    header = "434c555354415243 00000001 0000000000000002 76ebe92f"
    record = "00000021 02 0000000000000007 0000000000000003 0000000000000005 01 00000003 303035"
    assert bytes.fromhex(header + record) == disk.read(disk.files()[0])


def test_entries_are_read_again_after_a_restart():
    _, disk = archive_with((5, 9), (10, 12))
    disk.crash()
    archive, _ = archive_with(disk=disk)
    assert run_of(10, 12) == archive.read(archive.file_with(11))
    assert EntryRun(EntryId(3, 6), run_of(7, 9).entries) == archive.read(archive.file_with(7)).starting_at(7)
    assert [None, None] == [archive.file_with(4), archive.file_with(13)]


@pytest.mark.parametrize(("index", "prev_term"), [(5, 2), (6, 3), (9, 3)])
def test_a_follower_can_go_on_at_each_entry_of_a_file(index, prev_term):
    archive, _ = archive_with((5, 9))
    run = archive.read(archive.file_with(index)).starting_at(index)
    assert EntryRun(EntryId(prev_term, index - 1), run_of(index, 9).entries) == run


def test_the_files_count_with_their_sizes_after_a_restart():
    _, disk = archive_with((5, 9), (10, 12))
    archive, _ = archive_with(disk=disk)
    first, second = map(disk.size, disk.files())
    assert [first + second, second, 0] == [archive.bytes_after(index) for index in (4, 9, 12)]


def test_nothing_stays_once_the_last_entry_is_dropped():
    archive, disk = archive_with((5, 9))
    assert archive
    archive.drop_up_to(9)
    assert not archive
    assert [] == disk.files()


def test_entries_stay_in_memory_only_until_they_are_written():
    waiting = []
    archive = LogArchive(SimDisk(Random(0)), GROUP, waiting.append)
    archive.add(run_of(5, 9))
    file = archive.file_with(5)
    assert run_of(5, 9) == archive.read(file)
    waiting.pop()()
    assert file.unwritten is None
    assert run_of(5, 9) == archive.read(file)


@pytest.mark.parametrize(("index", "first", "entries"), [(4, 5, 8), (8, 5, 8), (9, 10, 3), (11, 10, 3)])
def test_only_files_without_a_needed_entry_are_dropped(index, first, entries):
    archive, disk = archive_with((5, 9), (10, 12))
    assert entries * ENTRY_BYTES == archive.bytes_after(index)
    archive.drop_up_to(index)
    assert first == archive.first_index
    assert entries * ENTRY_BYTES == archive.bytes_after(0)
    assert (2 if first == 5 else 1) == len(disk.files())


def test_the_archive_begins_again_after_a_gap():
    archive, disk = archive_with((5, 9), (11, 12))
    assert (11, 12) == (archive.first_index, archive.last_index)
    assert 1 == len(disk.files())


def test_a_start_removes_what_lies_before_a_missing_file_and_unfinished_files():
    _, disk = archive_with((1, 4), (5, 9), (10, 12), (13, 14))
    names = disk.files()
    disk.remove(names[1])
    disk.put(f"{names[3]}.tmp", b"cut off")
    archive, _ = archive_with(disk=disk)
    assert (10, 14) == (archive.first_index, archive.last_index)
    assert names[2:] == disk.files()


def test_every_damaged_byte_and_every_cut_is_found():
    archive, disk = archive_with((5, 6))
    file = archive.file_with(5)
    sound = disk.read(file.path)
    flipped = [sound[:at] + bytes([sound[at] ^ 1]) + sound[at + 1 :] for at in range(len(sound))]
    for damaged in flipped + [sound[:at] for at in range(len(sound))]:
        disk.put(file.path, damaged)
        with pytest.raises(Corruption):
            archive.read(file)


def test_a_file_under_another_name_is_refused():
    archive, disk = archive_with((5, 6), (7, 8))
    first, second = disk.files()
    disk.put(second, disk.read(first))
    with pytest.raises(Corruption, match="other entries than its name says"):
        archive.read(archive.file_with(7))


def test_a_file_of_another_group_is_refused():
    archive, disk = archive_with((5, 6))
    LogArchive(disk, GROUP + 1, lambda work: work()).add(run_of(5, 6))
    own, foreign = disk.files()
    disk.put(own, disk.read(foreign))
    with pytest.raises(Corruption, match="no entries of group 7"):
        archive.read(archive.file_with(5))
