"""A few rows of very many columns are stored and flushed without several calls of numpy for each column."""

from unittest.mock import Mock

import pytest

from iotdb_cluster.columns import blocks
from iotdb_cluster.columns.checksums import checksum_of
from iotdb_cluster.columns.sparse import SparseColumns
from iotdb_cluster.storage.timeseries.memory import memtable, visible_points
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion, without_deleted
from iotdb_cluster.storage.timeseries.parquet import file_form
from iotdb_cluster.types.patterns import Pattern
from tests.storage.timeseries.aggregates import D
from tests.storage.timeseries.timeseries_model import device_rows, tablet

DEVICE = "root.sg.d"
NAMES = [f"s{number:03}" for number in range(300)]


@pytest.fixture
def spy(monkeypatch):
    def spy_on(owner, name):
        monkeypatch.setattr(owner, name, calls := Mock(wraps=getattr(owner, name)))
        return calls

    return spy_on


def wide_rows(times, names=NAMES):
    return device_rows([(DEVICE, time, {(name, D): time + int(name[1:]) / 8 for name in names}) for time in times])


def test_the_slices_of_a_very_wide_row_are_not_spread_into_columns(monkeypatch):
    monkeypatch.setattr(memtable, "_SPREAD_COLUMNS_MAX", len(NAMES) - 1)
    table = memtable.MemoryTable()
    for names in (NAMES[:150], NAMES[150:]):
        table.add(wide_rows([1], names), 0)
    table.settle()
    (block,) = table.blocks
    assert (SparseColumns, len(NAMES)) == (type(block.rows.columns), block.points)


def test_short_columns_are_hashed_together(spy):
    rows, deletions = wide_rows([1, 2, 3]), [Deletion(1, f"{DEVICE}.s007", 2), Deletion(2, DEVICE, 3, 3)]
    calls = spy(visible_points, "point_hashes")
    assert checksum_of(without_deleted(rows, 0, deletions)) == visible_points.checksum_of_blocks([(rows, 0)], deletions)
    assert 1 == calls.call_count


def test_a_deleted_series_costs_little_in_a_block_without_it(spy):
    rows = wide_rows([1, 2], NAMES[:10])
    parsed = spy(Pattern, "parse")
    assert rows is without_deleted(rows, 0, [Deletion(1, f"{DEVICE}.s200", 2)])
    parsed.assert_not_called()


def test_a_flush_joins_tables_and_sparse_rows_without_spreading_them(bench_over, monkeypatch, spy):
    monkeypatch.setattr(memtable, "_SPREAD_COLUMNS_MAX", len(NAMES) - 1)
    monkeypatch.setattr(file_form, "SPARSE_GROUP_BYTES", 40 * len(NAMES))
    bench = bench_over()
    bench.device(DEVICE, **dict.fromkeys(NAMES, D))
    for times in ([1, 2, 3], [4]):
        for names in (NAMES[:150], NAMES[150:]):
            bench.write(tablet(DEVICE, dict.fromkeys(names, (D, [0.5] * len(times))), times))
    spread, written = spy(blocks, "_column"), spy(file_form, "sparse_group_rows")
    bench.flush()
    spread.assert_not_called()
    assert written.called, "the rows are divided into row groups"
    assert [4] == [file.rows for file in bench.store.files.data_files()]
