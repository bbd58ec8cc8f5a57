"""Hourly statistics answer long windows without decoding, and give the answers that the points give."""

import io
import json
from dataclasses import replace

import numpy as np
import pyarrow.parquet as pq
import pytest

from iotdb_cluster.errors import FileDamaged, MalformedInput
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.server.query.functions.windows import Windows
from iotdb_cluster.storage.timeseries.jobs.check import damage_in
from iotdb_cluster.storage.timeseries.parquet import hours
from iotdb_cluster.storage.timeseries.parquet.format import DIGITS_KEY, HOURS_KEY, PARTS_KEY, Footer
from iotdb_cluster.storage.timeseries.parquet.packed_arrays import PackedArrays, pack
from iotdb_cluster.storage.timeseries.parquet.reader import FileReader
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.plans import DeletePlan, ExpirePlan
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.aggregates import PLAIN, aggregated
from tests.storage.timeseries.conftest import DIRECTORY, Bench
from tests.storage.timeseries.faulty_jobs import without_proofs
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import tablet

B, I, L, F, D, T = DataType  # noqa: E741
MINUTE, HOUR, DAY = 60_000, 3_600_000, 86_400_000
BEGIN, END = -DAY, 2 * DAY - 1
TIMES = np.arange(BEGIN, END, MINUTE) + 7
TYPES = {"b": B, "i": I, "l": L, "f": F, "d": D, "rare": D}
DEVICES = ("root.sg.p", "root.sg.q", "root.sg.r")
SERIES = {f"{device}.{name}": data_type for device in DEVICES for name, data_type in TYPES.items()}
OF_HOURS = set(PLAIN) - {Function.FIRST_VALUE, Function.LAST_VALUE}
DAYS = Windows(BEGIN, END, DAY, DAY)


def filled(column_cache_bytes=0, **settings):
    """Three days with a row a minute. Each device is a row group. `rare` has gaps, some of them for hours."""
    settings = StoreSettings(rows_per_row_group=len(TIMES), column_cache_bytes=column_cache_bytes, **settings)
    bench = Bench(MemoryDisk(), settings)
    random = np.random.default_rng(5)
    for device in DEVICES:
        walk = (50 + random.normal(0, 0.5, len(TIMES)).cumsum()).round(2)
        odd = walk.copy()
        odd[[10, 1_500, 3_000, 3_100]] = np.nan, -0.0, np.inf, 1 / 3
        odd[600:720] = np.nan
        large = random.integers(0, 9, len(TIMES)) + np.where(np.arange(len(TIMES)) < 2_000, 2**63 - 9, -(2**63))
        columns = {"b": walk > 50, "i": (100 * walk).astype(int), "l": large, "f": odd, "d": odd}
        bench.device(device, **TYPES)
        bench.write(tablet(device, {name: (TYPES[name], values) for name, values in columns.items()}, TIMES))
        has_rare = (random.random(len(TIMES)) < 0.1) & (TIMES // HOUR % 5 > 0)
        bench.write(tablet(device, {"rare": (D, walk[has_rare])}, TIMES[has_rare]))
    bench.flush()
    bench.reopen()
    return bench


def without_hours():
    """The same points in a file in which no device has enough points per hour for hourly statistics."""
    bench = filled(hour_points=len(TIMES))
    assert bench.indexes[0].hours is None
    return bench


@pytest.fixture(scope="module")
def with_and_without():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(hours, "SEGMENT_HOURS", 100)
        return filled(), without_hours()


@pytest.fixture
def decoded(monkeypatch):
    """The row groups of which something was decoded."""
    found, read = set(), FileReader._read

    def counting(reader, row_group, leaves):
        found.add(row_group)
        return read(reader, row_group, leaves)

    monkeypatch.setattr(FileReader, "_read", counting)
    return found


def answers(bench, windows, functions=OF_HOURS, bounds=None, *, by_points=False):
    bounds = bounds or (windows.start, windows.end)
    return aggregated(bench.store, SERIES, functions, bounds, windows, by_points=by_points)


def assert_same(expected, found):
    assert expected.keys() == found.keys()
    for (path, function), results in expected.items():
        if function is Function.SUM:
            np.testing.assert_allclose(found[path, function], results, rtol=1e-12, err_msg=path)
        else:
            assert repr(results) == repr(found[path, function]), (path, function)


@pytest.mark.parametrize(
    ("windows", "bounds"),
    [
        (DAYS, None),
        (Windows(BEGIN, END, HOUR, HOUR), None),
        (Windows(BEGIN + 5 * HOUR, END - 19 * HOUR, DAY, DAY), None),
        (Windows(BEGIN + 6 * HOUR, END, 8 * HOUR, DAY), None),
        (Windows(0, END, 23 * HOUR, 100 * DAY + 1), None),
        (DAYS, (3 * HOUR, 30 * HOUR - 1)),
        (None, (-HOUR, 30 * HOUR - 1)),
    ],
    ids=["days", "hours", "another zone", "shifts", "one short day", "with WHERE", "no windows"],
)
def test_windows_of_whole_hours_decode_nothing(with_and_without, decoded, windows, bounds):
    new, old = with_and_without
    assert 2 == len(new.indexes[0].hours.segments)
    found = answers(new, windows, bounds=bounds)
    assert set() == decoded
    assert_same(answers(old, windows, bounds=bounds), found)
    assert_same(found, answers(new, windows, bounds=bounds, by_points=True))


def test_a_repeated_query_finds_its_hours_in_the_cache(monkeypatch):
    bench, windows = filled(column_cache_bytes=1 << 20), Windows(BEGIN, END, HOUR, HOUR)
    first = answers(bench, windows)
    monkeypatch.setattr(FileReader, "_hour_block", lambda *_: pytest.fail("the hours are read again"))
    assert_same(first, answers(bench, windows))


@pytest.mark.parametrize(
    ("windows", "functions"),
    [
        (Windows(BEGIN + HOUR // 2, END, DAY, DAY), OF_HOURS),
        (Windows(BEGIN, END, 90 * MINUTE, 90 * MINUTE), OF_HOURS),
        (Windows(BEGIN, END - 10 * MINUTE, DAY, DAY), OF_HOURS),
        (DAYS, set(PLAIN)),
    ],
    ids=["half an hour east", "90 minutes", "an early end", "first and last value"],
)
def test_other_queries_decode_the_points(with_and_without, decoded, windows, functions):
    new, old = with_and_without
    found = answers(new, windows, functions)
    assert {0, 1, 2} == decoded
    assert_same(answers(old, windows, functions), found)


@pytest.mark.parametrize(
    ("plan", "touched"),
    [
        (DeletePlan(5 * MINUTE, "root.sg.q.d", 0), {1}),
        (tablet("root.sg.r", {"d": (D, [1e6, -1e6])}, [7, 8]), {2}),
        (ExpirePlan("root.sg", BEGIN + 90 * MINUTE), {0, 1, 2}),
        (ExpirePlan("root.sg", BEGIN - 1), set()),
    ],
    ids=["delete", "late points", "expiry", "earlier expiry"],
)
def test_only_parts_with_deleted_or_replaced_points_are_decoded(decoded, plan, touched):
    new, old = filled(), without_hours()
    new.write(plan)
    old.write(plan)
    decoded.clear()
    found = answers(new, DAYS)
    assert touched == decoded
    assert_same(answers(old, DAYS), found)
    assert_same(found, answers(new, DAYS, by_points=True))


def test_only_devices_with_enough_points_have_hours(bench_over, decoded):
    bench = bench_over(rows_per_row_group=1_440)
    for device, step in (("fast", MINUTE), ("slow", 5 * MINUTE)):
        bench.device(f"root.sg.{device}", v=D)
        bench.write(tablet(f"root.sg.{device}", {"v": (D, [0.5] * 1_440)}, range(0, 1_440 * step, step)))
    bench.flush()
    decoded.clear()
    series = {"root.sg.fast.v": D, "root.sg.slow.v": D}
    found = aggregated(bench.store, series, {Function.SUM}, (0, 5 * DAY - 1), Windows(0, 5 * DAY - 1, 12 * HOUR, DAY))
    assert [[360.0], [72.0] * 5] == list(found.values())
    assert {1} == decoded


def test_other_readers_of_parquet_skip_the_hours(with_and_without):
    bench = with_and_without[0]
    table = pq.read_table(io.BytesIO(bench.disk.read(bench.data_paths[0])), page_checksum_verification=True)
    index = bench.indexes[0]
    times = table.flatten()["time.ticks"].to_numpy() * np.repeat(index.time_units.units, index.row_groups)
    assert np.tile(TIMES, len(DEVICES)).tolist() == times.tolist()


# -- damage


@pytest.mark.parametrize("numbers", [[], [5], [0, 0, 0], [3, 5, 7], [2**63 - 1, -(2**63), 0, -1, 2**40, 2**63 - 1]])
def test_packed_arrays_keep_any_integers(numbers):
    arrays = PackedArrays(pack([np.arange(9) ** 2, np.array(numbers, np.int64)]), 2)
    assert numbers == arrays.unpack(1, len(numbers)).tolist()


@pytest.mark.parametrize("length", [9, 1_000_000])
def test_a_packed_array_of_another_length_is_refused(length):
    with pytest.raises(MalformedInput):
        PackedArrays(pack([np.arange(1_000) ** 2]), 1).unpack(0, length)


def one_series(bench_over):
    bench = bench_over(column_cache_bytes=0)
    bench.device("root.sg.d", v=D)
    bench.write(tablet("root.sg.d", {"v": (D, np.arange(len(TIMES)) % 97 / 4)}, TIMES))
    bench.flush()
    return bench


def daily_sums(bench):
    return aggregated(bench.store, {"root.sg.d.v": D}, {Function.SUM}, (BEGIN, END), DAYS)


def test_every_flipped_byte_of_the_hours_is_damage(bench_over):
    bench = one_series(bench_over)
    (path,), (segment,) = bench.data_paths, bench.indexes[0].hours.segments
    for place in range(segment.offsets[0], segment.offsets[-1], 5):
        bench.disk.files[path][place] ^= 1
        with pytest.raises(FileDamaged, match=path):
            daily_sums(bench)
        bench.disk.files[path][place] ^= 1
    assert path == bench.store.health.damage.path


@pytest.mark.parametrize(
    ("arrays", "position", "shift"),
    [(4, 0, 1), (4, 1, 1), (4, 2, -1), (4, 3, HOUR), (10, 0, -1), (10, 0, 61), (10, 3, 10), (10, 9, None)],
    ids=["parts", "rows", "first", "last", "too many points", "negative points", "digits", "too few arrays"],
)
def test_impossible_hours_with_right_checksums_are_damage(bench_over, monkeypatch, arrays, position, shift):
    def lying(given):
        given = list(given)
        if len(given) == arrays:
            given[position : position + 1] = [] if shift is None else [given[position] + shift]
        return pack(given)

    monkeypatch.setattr(hours, "pack", lying)
    without_proofs(monkeypatch.setattr)
    bench = one_series(bench_over)
    with pytest.raises(FileDamaged, match="statistics"):
        daily_sums(bench)
    assert bench.store.health.damage is not None


TRUE_TEXTS = Footer.texts


def parts(*table):
    return lambda _: json.dumps({"devices": ["root.sg.d"], "fills": ["a"], "parts": table})


def segment_with(**changes):
    def changed(footer):
        segments = (footer.hours.segments[0]._replace(**changes),)
        return TRUE_TEXTS(replace(footer, hours=replace(footer.hours, segments=segments)))[HOURS_KEY]

    return changed


@pytest.mark.parametrize(
    ("key", "text"),
    [
        (HOURS_KEY, segment_with(hours=2**40)),
        (HOURS_KEY, segment_with(hours=0)),
        (HOURS_KEY, segment_with(end_part=2)),
        (HOURS_KEY, segment_with(offsets=np.array([0, 1]))),
        (HOURS_KEY, segment_with(offsets=np.array([0, 9, 8]))),
        (HOURS_KEY, segment_with(offsets=np.array([0, 1, 2**62]))),
        (HOURS_KEY, segment_with(offsets=np.array([0, 1, 2**70]))),
        (HOURS_KEY, lambda _: json.dumps({"length": 0, "segments": []})),
        (HOURS_KEY, lambda _: json.dumps({"length": 0.5, "segments": []})),
        (HOURS_KEY, lambda _: "[" * 100_000),
        (PARTS_KEY, parts([0, 1, len(TIMES), 0, 9, 0])),
        (PARTS_KEY, parts([2**50, 0, len(TIMES), 0, 9, 0])),
        (PARTS_KEY, parts([0, 0, len(TIMES), 9, 0, 0])),
        (PARTS_KEY, parts([0, 0, len(TIMES) + 1, 0, 9, 0], [0, 0, -1, 10, 19, 0])),
        (DIGITS_KEY, lambda _: "x"),
        (DIGITS_KEY, lambda _: "22"),
        (DIGITS_KEY, lambda _: "2 2"),
        ("iotdb_cluster.format", lambda _: "iotdb-cluster sealed 2"),
    ],
)
def test_an_impossible_footer_with_right_checksums_is_damage(bench_over, monkeypatch, key, text):
    monkeypatch.setattr(Footer, "texts", lambda footer: TRUE_TEXTS(footer) | {key: text(footer)})
    without_proofs(monkeypatch.setattr)
    bench = one_series(bench_over)
    (path,) = bench.data_paths
    assert path == bench.opened().health.damage.path
    assert [path] == [damage.path for damage in damage_in(bench.disk, DIRECTORY)]
