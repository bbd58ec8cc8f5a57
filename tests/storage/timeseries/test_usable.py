"""The two depths of the test of usable files, and what a store does with a miswritten file."""

from dataclasses import replace
from unittest.mock import Mock

import pyarrow as pa
import pytest

from iotdb_cluster.errors import Corruption, FileDamaged
from iotdb_cluster.storage.timeseries.jobs.check import damage_in, set_aside
from iotdb_cluster.storage.timeseries.parquet import usable
from iotdb_cluster.storage.timeseries.parquet.reader import FileReader
from iotdb_cluster.storage.timeseries.parquet.usable import Miswritten, check_footer, check_whole, content_steps
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.aged import times_of, write_rows
from tests.storage.timeseries.conftest import DIRECTORY
from tests.storage.timeseries.miswritten import MISTAKES, miswrite, wrong_fill, wrong_footer, wrong_page


@pytest.fixture
def file(bench):
    """The newer one of two files. It has three row groups, and two columns."""
    bench.device("root.sg.old", v=DataType.INT64)
    write_rows(bench, "old", [-1])
    bench.flush()
    bench.device("root.sg.d", u=DataType.INT64, v=DataType.INT64)
    write_rows(bench, "d", range(50), "u")
    write_rows(bench, "d", range(300))
    bench.flush()
    return max(bench.store.files.data_files(), key=lambda file: file.version)


@pytest.mark.parametrize("mistake", MISTAKES)
def test_each_mistake_is_found_and_only_unreadable_rows_are_set_aside(bench, file, mistake):
    file = miswrite(bench.disk, DIRECTORY, "root.sg", mistake)
    (damage,) = damage_in(bench.disk, DIRECTORY)
    assert (Miswritten, mistake is wrong_fill) == (type(damage), damage.has_rows)
    assert ([] if mistake is wrong_fill else [file]) == set_aside(bench.disk, DIRECTORY)


def test_a_wrong_index_does_not_hide_a_later_unreadable_page(bench, file):
    miswrite(bench.disk, DIRECTORY, "root.sg", lambda data: wrong_page(wrong_fill(data)))
    assert [False] == [damage.has_rows for damage in damage_in(bench.disk, DIRECTORY)]


def test_the_footer_is_tested_without_decoding_a_page(bench, file):
    file = miswrite(bench.disk, DIRECTORY, "root.sg", wrong_page)
    assert ("root.sg.d",) == check_footer(bench.disk, DIRECTORY, file).devices


def test_a_store_opens_with_a_miswritten_footer(bench, file):
    miswrite(bench.disk, DIRECTORY, "root.sg", wrong_footer)
    bench.reopen()
    assert bench.store.health.damage.path.endswith(file.name)
    with pytest.raises(FileDamaged):
        times_of(bench, "d.v")


def test_a_time_range_that_hides_rows_from_queries_is_found(bench, file):
    with pytest.raises(Miswritten, match="another time range"):
        check_whole(bench.disk, DIRECTORY, replace(file, max_time=200))


def test_rows_out_of_order_are_found(bench, file, monkeypatch):
    read = FileReader.rows

    def swapped(*arguments):
        rows = read(*arguments)
        return replace(rows, times=rows.times[[0, 2, 1, *range(3, len(rows))]])

    monkeypatch.setattr(FileReader, "rows", swapped)
    with pytest.raises(Miswritten, match="not in ascending order"):
        check_whole(bench.disk, DIRECTORY, file)


def test_a_wide_row_group_is_decoded_in_steps(bench, file, monkeypatch):
    monkeypatch.setattr(usable, "_STEP_CELLS", 100)
    assert 3 * 2 == len(list(content_steps(bench.disk, DIRECTORY, file)))
    index = check_footer(bench.disk, DIRECTORY, file)
    assert 50 + 300 == sum(rows.points for rows in usable.checked_rows(bench.disk, DIRECTORY, file, index))


def test_decay_after_the_comparison_of_checksums_is_not_blamed_on_the_writer(bench, file, monkeypatch):
    def decay(*arguments):
        bench.disk.files[f"{DIRECTORY}/{file.directory_path}"][10] ^= 1
        raise OSError("a bad page")

    monkeypatch.setattr(FileReader, "rows", decay)
    with pytest.raises(Corruption, match="the checksum of bytes"):
        check_whole(bench.disk, DIRECTORY, file)


def test_a_lack_of_memory_is_no_damage(bench, file, monkeypatch):
    monkeypatch.setattr(FileReader, "rows", Mock(side_effect=pa.ArrowMemoryError))
    with pytest.raises(MemoryError):
        check_whole(bench.disk, DIRECTORY, file)
