"""What data files store from format 11 on: their versions, footer keys and columns, and the bits of each formula."""

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from iotdb_cluster.storage.timeseries.parquet.decimals import Scaling, unscale
from tests.storage.timeseries.test_compact_encodings import (
    COUNTS,
    SOURCES,
    WHOLE_SECONDS,
    assert_points,
    rows_of,
    sparse_rows,
    write,
)
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.upgrade.old_stores import old_data_file

DENSE = rows_of(WHOLE_SECONDS, **{name: SOURCES[name](COUNTS, 2) for name in ("decimal", "register", "widened")})


def stored(rows, **options):
    """Write a file, and return its Parquet reader and our texts in its footer."""
    disk = MemoryDisk()
    write(disk, rows, **options)
    return opened(disk)


def opened(disk):
    file = pq.ParquetFile(pa.BufferReader(disk.read("data/root.sg/1.parquet")))
    texts = {key.decode().removeprefix("iotdb_cluster."): text for key, text in file.metadata.metadata.items()}
    return file, texts


@pytest.mark.parametrize(
    ("character", "integer", "value"),
    [
        ("0", -7, -7.0),
        ("1", 2301, 230.1),
        ("9", 2301, 2.301e-06),
        ("b", 2301, 230.10000000000002),
        ("c", 35, 0.35000000000000003),
        ("j", 3, 3.0000000000000004e-09),
        ("k", 2**24 + 1, 16777216.0),
        ("m", 2130, 21.299999237060547),
        ("t", 100_000_000, 0.10000000149011612),
    ],
)
def test_each_character_names_one_scaling(character, integer, value):
    scaling = Scaling.named(character)
    assert character == scaling.character
    assert [value] == unscale(np.array([integer]), scaling.digits, np.dtype(np.float64), scaling.formula).tolist()


def test_a_scaled_file_has_version_5():
    file, texts = stored(DENSE)
    assert [b"iotdb-cluster sealed 5", b"2cm", b"ms 1000"] == [texts[key] for key in ("format", "digits", "time_units")]
    scaled = {"scaled": COUNTS[0], "plain": None}
    ticks = {"ticks": WHOLE_SECONDS[0] // 1_000}
    first_row = {"device": "root.sg.d", "time": ticks, "decimal": scaled, "register": scaled, "widened": scaled}
    assert [first_row] == file.read().slice(0, 1).to_pylist()


def test_a_full_file_has_version_7():
    noise = np.random.default_rng(1).random(len(COUNTS))
    file, texts = stored(rows_of(WHOLE_SECONDS, a=COUNTS / 100, b=noise, c=COUNTS), may_be_full=True)
    assert [b"iotdb-cluster sealed 7", b"2--", b"ms 1000"] == [texts[key] for key in ("format", "digits", "time_units")]
    leaves = [(leaf.path, leaf.max_definition_level) for leaf in file.schema]
    assert [("device", 0), ("time.ticks", 0), ("a.scaled", 0), ("b.plain", 0), ("c", 0)] == leaves
    first_row = {"a": {"scaled": COUNTS[0]}, "b": {"plain": noise[0]}, "c": COUNTS[0]}
    assert [first_row] == file.read(list(first_row)).slice(0, 1).to_pylist()


def test_a_sparse_file_has_version_6():
    file, texts = stored(sparse_rows(WHOLE_SECONDS, COUNTS))
    assert [b"iotdb-cluster sealed 6", b"ms 1000"] == [texts["format"], texts["time_units"]]
    assert {"ticks": WHOLE_SECONDS[0] // 1_000} == file.read()["time"][0].as_py()


@pytest.mark.parametrize(
    ("rows", "version"), [(DENSE.slice(0, 511), b"2"), (sparse_rows(WHOLE_SECONDS[:511], COUNTS[:511] / 3), b"3")]
)
def test_a_small_file_has_no_ticks_and_no_scaled_values(rows, version):
    file, texts = stored(rows)
    assert texts["format"].endswith(version) and not texts.keys() & {"time_units", "digits"}
    assert pa.timestamp("ms", "UTC") == file.schema_arrow.field("time").type
    chunks = [file.metadata.row_group(0).column(at) for at in range(file.metadata.num_columns)]
    assert all("BYTE_STREAM_SPLIT" not in chunk.encodings and chunk.compression != "ZSTD" for chunk in chunks)


@pytest.mark.parametrize(
    ("name", "rows", "version"),
    [
        ("three-sources", DENSE, b"4"),
        ("whole-seconds", rows_of(WHOLE_SECONDS, n=COUNTS), b"2"),
        ("sparse-integers", sparse_rows(WHOLE_SECONDS, COUNTS), b"3"),
    ],
)
def test_large_files_of_format_10_are_read_without_ticks(name, rows, version):
    disk, file, index = old_data_file(f"file-{name}-format10")
    _, texts = opened(disk)
    assert texts["format"].endswith(version) and "time_units" not in texts
    assert_points(rows, disk, file, index)


@pytest.mark.parametrize(("last", "text"), [(1.0, None), (np.nan, b"true")])
def test_a_file_with_nan_says_that_its_minima_are_right(last, text):
    _, texts = stored(rows_of(range(600), v=np.append(np.ones(599), last)))
    assert text == texts.get("minima_skip_nan")


def test_the_minima_of_a_file_of_format_11_with_nan_are_not_trusted():
    *_, index = old_data_file("file-nan-format11")
    assert not index.has_sure_minima
