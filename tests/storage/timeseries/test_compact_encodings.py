"""Data files return every value and timestamp bit for bit. They are smaller than in format 10, and mix with those."""

from dataclasses import replace
from types import SimpleNamespace

import duckdb
import numpy as np
import pyarrow as pa
import pyarrow.dataset
import pyarrow.parquet as pq
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from iotdb_cluster.columns.blocks import ENDS, DeviceRows, joined
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.timeseries.jobs.found_files import describe_file
from iotdb_cluster.storage.timeseries.parquet.decimals import DIGITS_MAX
from iotdb_cluster.storage.timeseries.parquet.file_form import rows_suit_sparse_form
from iotdb_cluster.storage.timeseries.parquet.file_health import FileHealth
from iotdb_cluster.storage.timeseries.parquet.format import (
    DIGITS_KEY,
    FORMAT_KEY,
    TIME_UNITS_KEY,
    FileForm,
    Footer,
    read_index,
)
from iotdb_cluster.storage.timeseries.parquet.opened_files import OpenedFiles
from iotdb_cluster.storage.timeseries.parquet.read_caches import ReadCache
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess, FileReader, index_in
from iotdb_cluster.storage.timeseries.parquet.time_units import from_ticks, to_ticks
from iotdb_cluster.storage.timeseries.parquet.usable import checked_rows
from iotdb_cluster.storage.timeseries.parquet.writer import FilePlan, _Writer, write_data_file
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import tablet
from tests.upgrade.old_stores import old_data_file, old_files, old_store

TYPES = {"float64": DataType.DOUBLE, "float32": DataType.FLOAT, "int64": DataType.INT64}
ROWS = 8_000
BEGIN_MS = 1_700_000_000_000
REGULAR = BEGIN_MS + 10_000 * np.arange(ROWS)
WHOLE_SECONDS = REGULAR + 1_000 * np.random.default_rng(1).integers(0, 10, ROWS)
WALK = 500 + np.random.default_rng(2).normal(0, 0.5, ROWS).cumsum()
COUNTS = (100 * WALK).round().astype(np.int64)

SOURCES = {
    "decimal": lambda counts, digits: counts / 10**digits,
    "register": lambda counts, digits: counts * float(f"1e-{digits}"),
    "widened": lambda counts, digits: (counts / 10**digits).astype(np.float32).astype(np.float64),
    "float": lambda counts, digits: (counts / 10**digits).astype(np.float32),
}
"""How collectors turn the integer readings of a sensor into values."""


def rows_of(times, **columns):
    """Return the rows of one device. Each column is an array or a `Column`."""
    columns = {name: given if isinstance(given, Column) else Column(given) for name, given in columns.items()}
    keyed = {(name, TYPES[column.values.dtype.name]): column for name, column in sorted(columns.items())}
    return DeviceRows(("root.sg.d",), np.array([len(times)], ENDS), np.array(times, np.int64), keyed)


def sparse_rows(times, values):
    """Return rows in which 40 measurements alternate."""
    turns = np.arange(len(times)) % 40
    return rows_of(times, **{f"s{number:02}": Column(values, turns == number) for number in range(40)})


def plan_for(rows, name="1.parquet", precision=Precision.MS, scaled_rows=512, **options):
    thresholds = StoreSettings(scaled_rows=scaled_rows)
    signature = tuple(rows.columns)
    return FilePlan("data", "root.sg", name, 1, 0, signature, precision, {}, thresholds, **options)


def write(disk, *row_groups, **options):
    """Write a data file, and return its catalog entry and its index."""
    plan = plan_for(row_groups[0], **options)
    is_sparse = rows_suit_sparse_form(row_groups, len(plan.signature), sum(map(len, row_groups)))
    return write_data_file(disk, replace(plan, is_sparse=is_sparse), lambda: row_groups)


def points_in(rows):
    """Return the timestamps and the bytes of the values of each column that has some."""
    points = {key: column.present(rows.times) for key, column in rows.columns.items()}
    return {key: (own.times.tolist(), own.values.tobytes()) for key, own in points.items() if len(own.times)}


def round_trip(*row_groups, **options):
    """Write a file, require that all its points come back, and return its catalog entry and its index."""
    disk = MemoryDisk()
    file, index = write(disk, *row_groups, **options)
    assert_points(joined(list(row_groups)), disk, file, index)
    return file, index


def assert_points(rows, disk, file, index):
    expected = points_in(rows)
    assert expected == points_in(joined(list(checked_rows(disk, "data", file, index))))
    # The cache keeps the short row groups of a tile as small integers, which is a second way to decode them.
    access = FileAccess(OpenedFiles(disk, "data", 1 << 20, FileHealth()), ReadCache(1 << 24), ReadCache(0))
    reader = FileReader(access, file, index)
    for number in range(len(index.row_groups)):
        reader.whole_columns(number, [None, *index.keys], keep=True)
    assert expected == points_in(joined([reader.rows(number) for number in range(len(index.row_groups))]))


@st.composite
def timestamps(draw):
    """Draw ascending multiples of a unit, and a few timestamps from anywhere in 64 bits."""
    unit = draw(st.sampled_from([1, 7, 1_000, 60_000, 10**9, 86_400 * 10**9]))
    random = np.random.default_rng(draw(st.integers(0, 99)))
    ticks = draw(st.integers(-50_000, 50_000)) + random.integers(1, 9, draw(st.sampled_from([1, 2, 300]))).cumsum()
    odd = draw(st.lists(st.integers(-(2**63), 2**63 - 1) | st.sampled_from([-(2**63), 0, 2**63 - 1]), max_size=2))
    return np.unique(np.append(ticks * unit, np.array(odd, np.int64)))


@st.composite
def columns(draw, count):
    """Draw the readings of one source, with gaps and a few values of any bits, such as NaNs with payloads."""
    random = np.random.default_rng(draw(st.integers(0, 99)))
    counts = (
        draw(st.integers(-(2**16), 2**16) | st.integers(-(2**54), 2**54)) + random.integers(-99, 99, count).cumsum()
    )
    values = SOURCES[draw(st.sampled_from(list(SOURCES)))](counts, draw(st.integers(0, DIGITS_MAX)))
    places = st.integers(0, count - 1)
    for place in draw(st.lists(places, max_size=3)):
        values[place] = draw(st.sampled_from([np.nan, -np.nan, -0.0, np.inf, -np.inf, 1 / 3, 2.0**53, 1e-45]))
    for place in draw(st.lists(places, max_size=2)):
        values.view(f"u{values.itemsize}")[place] = draw(st.integers(0, 256**values.itemsize - 1))
    valid = random.random(count) < 0.8
    valid[0] = True
    return Column(values, draw(st.sampled_from([None, valid])))


@pytest.mark.slow
@settings(deadline=None, max_examples=150)
@given(st.data(), timestamps(), st.sampled_from(Precision), st.booleans())
def test_any_file_returns_its_points_bit_for_bit(data, times, precision, is_tile):
    rows = rows_of(times, a=data.draw(columns(len(times))), b=data.draw(columns(len(times))), n=times)
    border = data.draw(st.integers(1, len(rows)))
    row_groups = [part for part in (rows.slice(0, border), rows.slice(border, len(rows))) if len(part)]
    _, index = round_trip(*row_groups, precision=precision, scaled_rows=1, is_tile=is_tile)
    assert precision is index.time_units.precision


@settings(deadline=None)
@given(timestamps(), st.sampled_from(Precision))
def test_the_unit_is_the_greatest_that_divides_the_timestamps_and_a_day(times, precision):
    ticks, unit = to_ticks(times, precision)
    assert np.gcd.reduce([precision.per_day, *times.tolist()], dtype=object) == unit
    assert times.tolist() == from_ticks(ticks, unit).tolist() == [tick * unit for tick in ticks.tolist()]


@pytest.mark.parametrize(("delay_ms", "unit"), [(0, 1_000), (500, 500), (1, 1)])
def test_one_odd_timestamp_lowers_the_unit_of_its_own_row_group(delay_ms, unit):
    times = WHOLE_SECONDS.copy()
    times[-2] += delay_ms
    rows = rows_of(times, n=COUNTS)
    _, index = round_trip(rows.slice(0, 1_000), rows.slice(1_000, ROWS))
    assert (1_000, unit) == index.time_units.units


@pytest.mark.parametrize("is_tile", [False, True])
@pytest.mark.parametrize(
    ("source", "character"), [("decimal", "2"), ("register", "c"), ("widened", "m"), ("float", "2")]
)
def test_odd_values_among_regular_ones_cost_only_their_own_bytes(source, character, is_tile):
    values = SOURCES[source](COUNTS, 2)
    values[::1_500] = [np.nan, -np.nan, -0.0, np.inf, -np.inf, 1 / 3]
    file, index = round_trip(rows_of(REGULAR, v=values), is_tile=is_tile)
    assert (character,) == index.digits
    assert file.size / ROWS < 1.5


@pytest.mark.parametrize(
    ("name", "rows", "share"),
    [
        ("widened", rows_of(WHOLE_SECONDS, v=SOURCES["widened"](COUNTS, 2)), 0.45),
        ("register", rows_of(REGULAR, v=SOURCES["register"](COUNTS, 1)), 0.6),
        ("whole-seconds", rows_of(WHOLE_SECONDS, n=COUNTS), 0.8),
        ("all-digits", rows_of(REGULAR, v=WALK), 0.8),
        ("each-value-twice", rows_of(REGULAR, v=WALK[: ROWS // 2].repeat(2)), 0.8),
        ("decimal", rows_of(REGULAR, v=SOURCES["decimal"](COUNTS, 2)), 1.02),
        ("sparse", sparse_rows(WHOLE_SECONDS, SOURCES["widened"](COUNTS, 2)), 0.8),
    ],
)
def test_a_file_is_smaller_than_in_format_10(name, rows, share):
    disk, old_file, old_index = old_data_file(f"file-{name}-format10")
    assert_points(rows, disk, old_file, old_index)
    assert round_trip(rows)[0].size < share * old_file.size


@pytest.mark.parametrize(("values", "is_by_bytes"), [(WALK, True), (WALK[: ROWS // 2].repeat(2), False)])
def test_floats_are_split_into_their_bytes_unless_they_recur(values, is_by_bytes):
    disk = MemoryDisk()
    write(disk, rows_of(REGULAR, v=values))
    plain = pq.read_metadata(pa.BufferReader(disk.read("data/root.sg/1.parquet"))).row_group(0).column(3)
    assert is_by_bytes == ("BYTE_STREAM_SPLIT" in plain.encodings)


def test_a_measurement_may_be_named_like_the_field_of_the_ticks():
    disk = MemoryDisk()
    write(disk, rows_of(WHOLE_SECONDS, **{"`time.ticks`": COUNTS}))
    assert "time.ticks_1" == pq.read_schema(pa.BufferReader(disk.read("data/root.sg/1.parquet"))).names[2]


@pytest.mark.parametrize("precision", Precision)
def test_a_file_without_its_catalog_tells_its_precision(precision):
    disk = MemoryDisk()
    write(disk, rows_of(WHOLE_SECONDS, n=COUNTS), precision=precision)
    assert precision is describe_file(disk, "data", "root.sg/1.parquet").precision


@pytest.mark.parametrize(
    ("key", "text"),
    [
        *[(TIME_UNITS_KEY, text) for text in ("", "ms", "ms 1 1", "s 1", "ms 0", "ms -1", "ms 7", "ms x")],
        (DIGITS_KEY, "u"),
    ],
)
def test_an_impossible_footer_is_refused(monkeypatch, key, text):
    true_texts = Footer.texts
    monkeypatch.setattr(Footer, "texts", lambda footer: true_texts(footer) | {key: text})
    disk, rows = MemoryDisk(), rows_of(REGULAR, v=WALK)
    plan = plan_for(rows)
    file = _Writer(disk, plan, frozenset()).run([rows])
    with pytest.raises(MalformedInput):
        index_in(disk, plan.path, file.size)


@pytest.mark.parametrize(("key", "text"), [(DIGITS_KEY, "m"), (FORMAT_KEY, "iotdb-cluster sealed 5")])
def test_a_file_of_format_10_with_a_later_footer_is_refused(key, text):
    disk, file, _ = old_data_file("file-all-digits-format10")
    true = pq.read_metadata(pa.BufferReader(disk.read(f"data/{file.directory_path}")))
    names = ("metadata", "row_group", "num_row_groups", "num_columns")
    footer = SimpleNamespace(**{name: getattr(true, name) for name in names})
    assert ("-",) == read_index(footer, file.size).digits
    footer.metadata |= {key.encode(): text.encode()}
    with pytest.raises(MalformedInput):
        read_index(footer, file.size)


def test_earlier_files_stay_as_they_are_until_they_are_merged_with_new_ones():
    values = SOURCES["widened"](COUNTS, 2)
    bench = old_store("widened-format10", StoreSettings(compact_at_tiers=2))
    assert bench.store.jobs.begin_compaction(may_fold=True) is None
    bench.write(tablet("root.sg.d", {"v": (DataType.DOUBLE, values[1::2])}, WHOLE_SECONDS[1::2].tolist()))
    bench.flush()
    assert [(("-",), True), (("m",), False)] == [(index.digits, index.time_units is None) for index in bench.indexes]
    assert bench.compact()
    assert [("m",)] == [index.digits for index in bench.indexes]
    times, found = bench.store.reads.open_series("root.sg.d.v").next_batch(ROWS)
    assert (WHOLE_SECONDS.tolist(), values.tobytes()) == (times.tolist(), found.tobytes())


@pytest.mark.slow
@pytest.mark.parametrize("form", [FileForm.SCALED, FileForm.SPARSE])
def test_other_tools_get_an_error_instead_of_wrong_dates(tmp_path, form):
    rows = sparse_rows(WHOLE_SECONDS, COUNTS) if form is FileForm.SPARSE else rows_of(WHOLE_SECONDS, n=COUNTS)
    disk = RealDisk(tmp_path)
    old_files_of_form = old_files(f"file-{'sparse-integers' if form is FileForm.SPARSE else 'whole-seconds'}-format10")
    disk.write_durably("data/root.sg/old.parquet", old_files_of_form["data/root.sg/1.parquet"])
    assert form is write(disk, rows, name="new.parquet")[1].form
    old, new = (str(tmp_path / f"data/root.sg/{name}.parquet") for name in ("old", "new"))
    with pytest.raises(pa.ArrowException, match="struct"):
        pyarrow.dataset.dataset([old, new]).to_table()
    with duckdb.connect() as connection:
        for query in (f"SELECT epoch_ms(time) FROM '{new}'", f"SELECT max(year(time)) FROM read_parquet({[old, new]})"):
            with pytest.raises(duckdb.Error, match="STRUCT"):
                connection.execute(query).fetchall()
        times = connection.execute(f"SELECT time.ticks * 1000 FROM '{new}'").fetchall()
    assert b"ms 1000" == pq.read_metadata(new).metadata[TIME_UNITS_KEY.encode()]
    assert WHOLE_SECONDS.tolist() == [time for (time,) in times]
