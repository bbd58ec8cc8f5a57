"""What data files store from format 11 on: their versions, footer keys and columns, and the bits of each formula."""

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from iotdb_cluster.storage.timeseries.parquet.decimals import Scaling, unscale
from iotdb_cluster.types.formats import FORMAT_10, FORMAT_11, FORMAT_12
from tests.storage.timeseries.test_compact_encodings import COUNTS, SOURCES, WHOLE_SECONDS, rows_of, sparse_rows, write
from tests.storage.timeseries.timeseries_disk import MemoryDisk

DENSE = rows_of(WHOLE_SECONDS, **{name: SOURCES[name](COUNTS, 2) for name in ("decimal", "register", "widened")})


def stored(rows, file_format):
    """Write a file, and return its Parquet reader and our texts in its footer."""
    disk = MemoryDisk()
    write(disk, rows, file_format=file_format)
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
    file, texts = stored(DENSE, FORMAT_11)
    assert [b"iotdb-cluster sealed 5", b"2cm", b"ms 1000"] == [texts[key] for key in ("format", "digits", "time_units")]
    scaled = {"scaled": COUNTS[0], "plain": None}
    ticks = {"ticks": WHOLE_SECONDS[0] // 1_000}
    first_row = {"device": "root.sg.d", "time": ticks, "decimal": scaled, "register": scaled, "widened": scaled}
    assert [first_row] == file.read().slice(0, 1).to_pylist()


def test_a_sparse_file_has_version_6():
    file, texts = stored(sparse_rows(WHOLE_SECONDS, COUNTS), FORMAT_11)
    assert [b"iotdb-cluster sealed 6", b"ms 1000"] == [texts["format"], texts["time_units"]]
    assert {"ticks": WHOLE_SECONDS[0] // 1_000} == file.read()["time"][0].as_py()


@pytest.mark.parametrize(
    ("rows", "file_format", "version"),
    [
        (DENSE, FORMAT_10, b"4"),
        (rows_of(WHOLE_SECONDS, n=COUNTS), FORMAT_10, b"2"),
        (sparse_rows(WHOLE_SECONDS, COUNTS / 3), FORMAT_10, b"3"),
        (DENSE.slice(0, 511), FORMAT_11, b"2"),
    ],
    ids=["scaled", "integers", "sparse", "few rows"],
)
def test_earlier_formats_and_small_files_get_nothing_new(rows, file_format, version):
    file, texts = stored(rows, file_format)
    assert texts["format"].endswith(version) and "time_units" not in texts
    assert set(texts.get("digits", b"")) <= set(b"0123456789-")
    assert pa.timestamp("ms", "UTC") == file.schema_arrow.field("time").type
    chunks = [file.metadata.row_group(0).column(at) for at in range(file.metadata.num_columns)]
    assert all("BYTE_STREAM_SPLIT" not in chunk.encodings for chunk in chunks)
    assert all(chunk.path_in_schema.endswith(".scaled") for chunk in chunks if chunk.compression == "ZSTD")


@pytest.mark.parametrize(
    ("file_format", "last", "text"), [(FORMAT_11, np.nan, None), (FORMAT_12, 1.0, None), (FORMAT_12, np.nan, b"true")]
)
def test_a_file_with_nan_says_that_its_minima_are_right(file_format, last, text):
    _, texts = stored(rows_of(range(600), v=np.append(np.ones(599), last)), file_format)
    assert text == texts.get("minima_skip_nan")
