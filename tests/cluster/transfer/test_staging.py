"""The staging area keeps the fetched files that a copy can still use, and gives back the room of all others."""

import pytest

from iotdb_cluster.cluster.transfer.pull import PART_SUFFIX
from iotdb_cluster.cluster.transfer.staging import StagingArea
from tests.storage.timeseries.conftest import DIRECTORY
from tests.storage.timeseries.test_copies import replica
from tests.storage.timeseries.timeseries_disk import MemoryDisk


@pytest.fixture(scope="module")
def source():
    return replica(days_per_flush=1, days=4)


@pytest.fixture(scope="module")
def manifest(source):
    with source.store_snapshot() as snapshot:
        return snapshot.manifest


@pytest.fixture
def disk():
    return MemoryDisk()


@pytest.fixture
def staging(disk):
    return StagingArea(disk, "staged")


@pytest.fixture
def arrive(source, disk, staging):
    """Stages a file, or its first bytes. Returns the path."""

    def stage(file, length=None):
        path = staging.path_of(file) + ("" if length is None else PART_SUFFIX)
        disk.write_durably(path, source.disk.read(f"{DIRECTORY}/{file.directory_path}", 0, length))
        return path

    return stage


def held_beside(staging, source):
    return [list(record.files) for record in staging.from_other_sources(source)]


def test_only_the_bytes_that_have_not_arrived_need_room(manifest, staging, arrive):
    complete, begun, absent, _ = manifest.files
    arrive(complete)
    arrive(begun, 100)
    assert begun.size - 100 + absent.size == staging.missing_bytes([complete, begun, absent])


def test_a_source_is_credited_only_with_its_own_complete_files(manifest, staging, arrive):
    """The deletions of one source say nothing about the files of another."""
    first, begun, second, _ = manifest.files
    staging.note_source(2, manifest, [first, begun])
    staging.note_source(3, manifest, [second])
    arrive(first)
    arrive(begun, 100)
    arrive(second)
    assert [[first], [second]] == held_beside(staging, 4)
    assert [[second]] == held_beside(staging, 2)


def test_a_damaged_record_costs_only_the_files_of_its_source(manifest, disk, staging, arrive):
    file = manifest.files[0]
    disk.write_durably("staged/copy/from-2", b"damaged")
    staging.note_source(3, manifest, [file])
    arrive(file)
    assert [[file]] == held_beside(staging, 4)


def test_files_that_the_copy_no_longer_needs_are_removed(manifest, disk, staging, arrive):
    needed, needed_begun, other, other_begun = manifest.files
    staging.note_source(2, manifest, manifest.files)
    kept = {"staged/copy/from-2", arrive(needed), arrive(needed_begun, 100)}
    arrive(other)
    arrive(other_begun, 100)
    disk.write_durably("staged/2/0.parquet", b"of an earlier release")
    staging.remove_all_but([needed, needed_begun])
    assert kept == set(disk.files)


def test_only_files_that_have_decayed_are_discarded(manifest, disk, staging, arrive):
    intact, decayed, begun, _ = manifest.files
    kept = {arrive(intact), arrive(begun, 100)}
    disk.files[arrive(decayed)][10] ^= 1
    staging.discard_damaged(manifest.files)
    assert kept == set(disk.files)
