"""The pages of a catalog: damage, crashes, and lists that must not lead to a deleted file."""

from contextlib import suppress

import pytest

from iotdb_cluster.errors import Corruption, FileDamaged
from iotdb_cluster.storage.timeseries.jobs.check import damage_in
from iotdb_cluster.types.identity import EntryId
from tests.storage.timeseries.aged import ROWS, aged, aged_in_format_8, settle, times_of, write_rows
from tests.storage.timeseries.conftest import DIRECTORY
from tests.storage.timeseries.timeseries_disk import Crash

PARTITIONS = 8
ALL_TIMES = list(range(PARTITIONS * ROWS))


def pages_of(bench):
    return sorted(path for path in bench.disk.files if "/files-" in path)


def assert_refused_unchanged(bench, path):
    before = {path: bytes(data) for path, data in bench.disk.files.items()}
    with pytest.raises(Corruption) as refusal:
        bench.reopen()
    assert (path, before) == (refusal.value.path, bench.disk.files)
    assert [path] == [damage.path for damage in damage_in(bench.disk, DIRECTORY)]


@pytest.mark.parametrize("damage", ["missing", "cut", "flipped", "another page"])
def test_a_start_refuses_a_damaged_page_and_deletes_nothing(damage):
    bench = aged(PARTITIONS)
    page, other, *_ = pages_of(bench)
    files = bench.disk.files
    match damage:
        case "missing":
            del files[page]
        case "cut":
            del files[page][-1]
        case "flipped":
            files[page][len(files[page]) // 2] ^= 1
        case "another page":
            files[page] = files[other]
    assert_refused_unchanged(bench, page)


def test_a_start_refuses_an_outdated_root_and_deletes_nothing():
    bench = aged(PARTITIONS)
    root, first_page = bench.disk.read(f"{DIRECTORY}/manifest"), pages_of(bench)[0]
    write_rows(bench, "a", [0])
    bench.flush()
    bench.disk.write_durably(f"{DIRECTORY}/manifest", root)
    assert_refused_unchanged(bench, first_page)


@pytest.mark.parametrize("renamed", [".parquet", "root.sg"])
def test_a_start_notes_a_missing_old_file_and_keeps_it_if_it_was_only_renamed(renamed):
    bench = aged(PARTITIONS)
    oldest = bench.data_paths[0]
    other = oldest.replace(renamed, f"{renamed}.old")
    bench.disk.rename(oldest, other)
    bench.reopen()
    assert oldest == bench.store.health.damage.path
    assert bench.disk.exists(f"damaged/{other}")


def test_the_damaged_footer_of_an_old_file_is_found_when_it_is_first_read():
    bench = aged(PARTITIONS)
    oldest = bench.data_paths[0]
    bench.disk.files[oldest][-20] ^= 1
    bench.reopen()
    assert bench.store.health.damage is None
    with pytest.raises(FileDamaged):
        times_of(bench, "a.v")
    assert oldest == bench.store.health.damage.path


def test_a_survey_notes_a_damaged_file_and_ends():
    bench = aged_in_format_8(PARTITIONS)
    oldest = bench.data_paths[0]
    bench.disk.files[oldest][-20] ^= 1
    settle(bench)
    assert oldest == bench.store.health.damage.path


def test_a_running_store_writes_a_damaged_page_again():
    bench = aged(PARTITIONS)
    bench.disk.files[pages_of(bench)[0]][0] ^= 1
    for check in bench.store.health.catalog_checks():
        try:
            check()
        except Corruption as damage:
            bench.store.health.note_catalog_damage(damage)
    assert bench.store.jobs.wants_flush(worth_bytes=0)
    bench.flush()
    bench.reopen()
    assert ALL_TIMES == times_of(bench, "a.v")


def test_a_reader_keeps_only_the_files_of_its_own_state():
    bench = aged(PARTITIONS, compacted_max_cells=4 * ROWS)
    oldest = bench.data_paths[0]
    reader = bench.store.reads.open_series("root.sg.a.v")
    write_rows(bench, "a", range(ROWS))
    bench.flush()
    late = bench.data_paths[-1]
    settle(bench)
    assert (True, False) == (oldest in bench.disk.files, late in bench.disk.files)
    assert ALL_TIMES == [time for times in iter(lambda: reader.next_batch(1_000)[0].tolist(), []) for time in times]
    reader.close()
    assert oldest not in bench.disk.files


@pytest.mark.slow
def test_a_crash_at_any_step_of_the_first_catalog_loses_nothing():
    for step in range(1_000):
        bench = aged_in_format_8(PARTITIONS)
        job = bench.store.jobs.begin_flush(EntryId(1, bench.index), b"")
        bench.disk.crash_in = step
        has_ended = False
        with suppress(Crash):
            job.run()
            job.finish()
            settle(bench)
            has_ended = True
        bench.disk = bench.disk.after_crash()
        bench.reopen()
        assert ALL_TIMES == times_of(bench, "a.v")
        assert len(bench.store.files.catalog.page_files) == len(pages_of(bench))
        if has_ended:
            break
    assert (True, True) == (has_ended, step > 4)
