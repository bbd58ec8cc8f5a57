"""Files without empty cells get a cheaper layout from format 14 on, and return the same points."""

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from iotdb_cluster.columns.frames import Column
from iotdb_cluster.storage.timeseries.parquet import writer
from iotdb_cluster.types.formats import FORMAT_13, FORMAT_14
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.test_compact_encodings import COUNTS, REGULAR, WALK, round_trip, rows_of, write
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import read_all, tablet

HALF = len(REGULAR) // 2
DECIMALS = COUNTS / 100
NOISE = np.random.default_rng(3).random(len(REGULAR))
IS_LAST = np.arange(len(REGULAR)) == len(REGULAR) - 1
DEVICE = "root.sg.d"


def halves(**columns):
    rows = rows_of(REGULAR, **columns)
    return rows.slice(0, HALF), rows.slice(HALF, len(rows))


@pytest.fixture
def attempts(monkeypatch):
    """The plan of each attempt to write a file."""
    plans, run = [], writer._Writer.run
    monkeypatch.setattr(writer._Writer, "run", lambda self, pieces: plans.append(self._plan) or run(self, pieces))
    return plans


@pytest.mark.parametrize("is_tile", [False, True])
def test_a_full_file_returns_every_kind_of_number(is_tile):
    more_digits = np.append(DECIMALS[:HALF], COUNTS[HALF:] / 1_000)
    columns = {
        "a": more_digits,
        "b": NOISE,
        "c": COUNTS,
        "d": DECIMALS.astype(np.float32),
        "e": np.full(len(WALK), np.nan),
    }
    _, index = round_trip(*halves(**columns), may_be_full=True, is_tile=is_tile)
    assert (True, ("2--2-", "3--2-")) == (index.is_full, index.digits)


@pytest.mark.parametrize(
    "column",
    [
        pytest.param(Column(COUNTS, ~IS_LAST), id="empty integer"),
        pytest.param(Column(NOISE, ~IS_LAST), id="empty float"),
        pytest.param(np.where(IS_LAST, np.nan, DECIMALS), id="NaN among decimals"),
        pytest.param(np.append(DECIMALS[:HALF], NOISE[HALF:]), id="noise after decimals"),
        pytest.param(np.append(NOISE[:HALF], DECIMALS[HALF:]), id="decimals after noise"),
    ],
)
def test_a_file_that_turns_out_not_to_be_full_is_the_same_as_without_the_attempt(column):
    file, index = round_trip(*halves(v=column), may_be_full=True)
    assert not index.is_full
    assert round_trip(*halves(v=column))[0] == file


def test_the_first_row_group_needs_no_second_attempt(attempts):
    _, index = round_trip(rows_of(REGULAR, v=np.where(IS_LAST, np.nan, DECIMALS)), may_be_full=True)
    assert (False, 1) == (index.is_full, len(attempts))


def flush_rows(bench, first, names):
    times = range(first, first + 600)
    columns = {"v": (DataType.DOUBLE, [time / 10 for time in times]), "on": (DataType.BOOLEAN, [True] * len(times))}
    columns["state"] = DataType.TEXT, [b"run"] * len(times)
    bench.write(tablet(DEVICE, {name: columns[name] for name in names}, list(times)))


@pytest.mark.parametrize(("cluster_format", "is_full"), [(FORMAT_13, False), (FORMAT_14, True)])
def test_flushes_and_merges_write_full_files_only_in_format_14(bench_over, cluster_format, is_full):
    bench = bench_over(format=cluster_format, compact_at_tiers=2)
    bench.device(DEVICE, v=DataType.DOUBLE, on=DataType.BOOLEAN, state=DataType.TEXT)
    for first in (0, 600):
        flush_rows(bench, first, ["v", "on", "state"])
        bench.flush()
    assert [is_full, is_full] == [index.is_full for index in bench.indexes]
    assert bench.compact()
    assert [is_full] == [index.is_full for index in bench.indexes]
    assert [(time, b"run") for time in range(1_200)] == read_all(bench.store, f"{DEVICE}.state")


def test_rows_with_known_gaps_are_written_once(bench_over, attempts):
    bench = bench_over(rows_per_row_group=600, compact_at_tiers=2)
    bench.device(DEVICE, v=DataType.DOUBLE, on=DataType.BOOLEAN)
    for first in (0, 1_200):
        flush_rows(bench, first, ["v", "on"])
        flush_rows(bench, first + 600, ["v"])
        bench.flush()
    assert bench.compact()
    assert 3 == len(attempts)


@pytest.mark.parametrize(
    ("values", "is_tile", "codec"),
    [(NOISE, False, "LZ4"), (NOISE, True, "ZSTD"), ((WALK * 1e-20).astype(np.float32), False, "ZSTD")],
)
def test_only_noise_outside_of_tiles_gets_the_faster_codec(values, is_tile, codec):
    disk = MemoryDisk()
    write(disk, rows_of(REGULAR, v=values), may_be_full=True, is_tile=is_tile)
    chunk = pq.read_metadata(pa.BufferReader(disk.read("data/root.sg/1.parquet"))).row_group(0).column(2)
    assert (True, codec) == ("BYTE_STREAM_SPLIT" in chunk.encodings, chunk.compression)
