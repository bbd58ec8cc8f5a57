"""Readers look deletions up by device and time, and find what a test of each one would find."""

from itertools import product
from random import Random

import numpy as np
import pytest

from iotdb_cluster.columns.series_table import SeriesTable
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.storage.timeseries.memory.affected_devices import Target, affected_devices
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion, DeletionList
from iotdb_cluster.storage.timeseries.parquet.reader import FileReader
from iotdb_cluster.storage.timeseries.read import deletion_lookup
from iotdb_cluster.storage.timeseries.read.last_points import LastPoints, LastPointSearch
from iotdb_cluster.storage.timeseries.read.page_reader import PageLimits
from iotdb_cluster.types.devices import DeviceScan, RowChoice
from iotdb_cluster.types.patterns import Pattern
from iotdb_cluster.types.plans import DeletePlan, DeleteTimesPlan
from iotdb_cluster.types.span_lists import DeletedTimes, SpanList
from iotdb_cluster.types.spans import union
from tests.storage.timeseries.aggregates import EVER, I, aggregated
from tests.storage.timeseries.test_device_scan import scanned_rows
from tests.storage.timeseries.timeseries_model import create, read_all, tablet

NODES = ("a", "a0", "`a.b`")
DEVICES = tuple(sorted(".".join(("root", *nodes)) for depth in (1, 2, 3) for nodes in product(NODES, repeat=depth)))
PATHS = [".".join(("root", *nodes)) for depth in range(5) for nodes in product(("a", "`a.b`", "*"), repeat=depth)]


def test_a_search_finds_the_series_that_each_pattern_matches():
    deletions = DeletionList(Deletion(number, path, 0) for number, path in enumerate(PATHS))
    matching = {path: set() for path in PATHS}
    for device, name in product(DEVICES, ("a", "s")):
        paths = {path for path in PATHS if Pattern.parse(path).matches(f"{device}.{name}")}
        assert paths == {each.path for each in deletions.for_series(f"{device}.{name}")}
        assert paths <= {each.path for each in deletions.for_devices("root", [device])}
        for path in paths:
            matching[path].add((device, name))
    for path in PATHS:
        found = {
            (DEVICES[at], name)
            for affected, measurement in affected_devices(DEVICES, Target(path, None, frozenset()))
            for at, name in product(affected, ("a", "s"))
            if measurement in ("*", name)
        }
        assert matching[path] == found, path


@pytest.mark.parametrize("pairs_at_once", [1, 1_000])
def test_many_overlapping_deletions_hide_only_the_points_before_them(bench_over, monkeypatch, pairs_at_once):
    monkeypatch.setattr(deletion_lookup, "PAIRS_AT_ONCE", pairs_at_once)
    random, bench = Random(pairs_at_once), bench_over(statistics_rows=2)
    devices = [f"root.sg.d{number}" for number in range(8, 14)]
    bench.device(devices[0], s=I, t=I)
    bench.write(*[create(f"{device}.{name}", I) for device in devices[1:] for name in "st"])
    points = {}

    def insert(device, times, value):
        bench.write(tablet(device, dict.fromkeys("st", (I, [value] * len(times))), list(times)))
        points.update(dict.fromkeys(product([device], times, "st"), value))

    for device in devices:
        insert(device, range(60), 0)
    bench.flush()
    for number in range(1, 41):
        path = f"{random.choice([*devices, 'root.sg.*'])}.{random.choice('st*')}"
        since = random.randrange(60)
        until = since + random.choice([0, 0, 3, 9])
        bench.write(DeletePlan(until, path, since))
        for device, time, name in list(points):
            if since <= time <= until and Pattern.parse(path).matches(f"{device}.{name}"):
                del points[device, time, name]
        if number % 8 == 0:
            insert(random.choice(devices), [since, until + 1], number)
    rows = scanned_rows(bench.store, DeviceScan(devices, None, *EVER, RowChoice.ALL), PageLimits(10_000, 1))
    assert all(cells for _, _, cells in rows)
    assert points == {(device, time, name): int(value) for device, time, cells in rows for name, value in cells.items()}


@pytest.mark.parametrize("wide_path", ["root.sg.*.s", "root.sg.*.s{}"])
def test_deletions_of_all_devices_are_not_listed_again_for_each_device_with_its_own(wide_path):
    devices = tuple(sorted(f"root.sg.d{number}" for number in range(100)))
    paths = [f"{device}.s" for device in devices] + [wide_path.format(number) for number in range(50)]
    deletions = [Deletion(number, path, number, number) for number, path in enumerate(paths, 1)]
    lookup = deletion_lookup.DeletionLookup(devices, deletions)
    numbers = sum(table.size for table in vars(lookup).values() if isinstance(table, np.ndarray))
    assert len(deletions) <= numbers <= 5 * (len(devices) + len(deletions))


def test_a_reader_of_one_device_does_not_get_the_deletions_of_the_whole_fleet():
    paths = ["root.*.d1", "root.other", *(f"root.sg.d{number}.s" for number in range(100)), "root.sg"]
    deletions = DeletionList(Deletion(number, path, 0) for number, path in enumerate(paths))
    found = deletions.for_devices("root.sg", ["root.sg.d1"])
    assert ["root.*.d1", "root.sg.d1.s", "root.sg"] == [each.path for each in found]


def test_a_list_of_time_ranges_is_stored_once_for_all_its_series():
    spans = SpanList.of((time, time) for time in range(0, 2_000, 2))
    deletions = [Deletion(number, f"root.sg.d.s{number}", 1_998, 0, listed=spans) for number in range(1, 1_001)]
    lookup = deletion_lookup.DeletionLookup(("root.sg.d",), deletions)
    (hits,) = lookup.hits_of_devices(0, 1, 1_996, np.arange(1))
    assert (1_000, set(spans.within(1, 1_996))) == (len(hits.places), lookup.spans_of(hits))
    assert [] == list(lookup.hits_of_devices(0, 7, 7, np.arange(1)))


def test_a_list_that_a_copy_has_clipped_to_nothing_deletes_nothing():
    lookup = deletion_lookup.DeletionLookup(("root.sg.d",), [Deletion(1, "root.sg.d", 20, 10, listed=SpanList())])
    assert [] == list(lookup.hits_of_devices(0, 0, 30, np.arange(1)))


@pytest.mark.parametrize("seed", range(4))
def test_all_reads_follow_lists_that_some_series_share(bench_over, seed):
    random, bench = Random(seed), bench_over(statistics_rows=2, rows_per_row_group=25)
    device, names = "root.sg.d", "stu"
    bench.device(device, **dict.fromkeys(names, I))
    points = {name: {} for name in names}
    for number in range(1, 13):
        times = range(60) if number == 1 else sorted(random.sample(range(60), 3))
        bench.write(tablet(device, dict.fromkeys(names, (I, [number] * len(times))), list(times)))
        if number % 5 == 1:
            bench.flush()
        # The ends stay the same, so that only the lists tell some deletions apart.
        gone, deleted = {0, 59, *random.sample(range(60), 12)}, random.sample(names, 2)
        spans = SpanList.of(union((time, time) for time in gone))
        bench.write(DeleteTimesPlan("root.sg", (DeletedTimes(device, tuple(deleted), spans),)))
        for name, own in points.items():
            own |= dict.fromkeys(times, number)
            for time in gone if name in deleted else ():
                own.pop(time, None)
        rows = scanned_rows(bench.store, DeviceScan([device], None, *EVER, RowChoice.ALL), PageLimits(10_000, 1))
        sums = aggregated(bench.store, {f"{device}.{name}": I for name in names}, {Function.SUM}, EVER)
        for name, own in points.items():
            assert own == {time: int(cells[name]) for _, time, cells in rows if name in cells}
            assert sorted(own.items()) == read_all(bench.store, f"{device}.{name}")
        assert [sum(own.values()) for own in points.values()] == [total for (total,) in sums.values()]
        assert [points["s"][max(points["s"])]] == last_value(bench)


def test_cached_sums_follow_each_change_of_the_visible_points(bench_over, monkeypatch):
    bench = bench_over()
    bench.device("root.sg.d", s=I, t=I)
    bench.write(tablet("root.sg.d", dict.fromkeys("st", (I, [1] * 100)), list(range(100))))
    bench.flush()

    def sums(bounds=EVER):
        found = aggregated(bench.store, {"root.sg.d.s": I, "root.sg.d.t": I}, {Function.SUM}, bounds)
        return [total for (total,) in found.values()]

    bench.write(DeletePlan(5, "root.sg.d.s", 5))
    assert [99, 100] == sums()
    with monkeypatch.context() as patch:
        patch.delattr(FileReader, "whole_columns")
        assert [99, 100] == sums()
    assert [49, 50] == sums((0, 49))
    bench.write(DeletePlan(6, "root.sg.d.s", 5))
    assert [98, 100] == sums()
    bench.write(DeletePlan(6, "root.sg.d.t", 5))
    assert [98, 98] == sums()
    bench.write(tablet("root.sg.d", {"s": (I, [11, 11])}, [50, 51]))
    assert [118, 98] == sums()


def test_a_cached_sum_is_not_found_after_a_deletion_of_the_same_times_in_another_series(bench_over):
    bench = bench_over()
    bench.device("root.sg.d", s=I, t=I)
    bench.write(tablet("root.sg.d", dict.fromkeys("st", (I, [1] * 100)), list(range(100))))
    bench.flush()
    # The second round first replaces both deletions of the first one. So both rounds end with the same two spans.
    for name, sums in [("s", [95, 100]), ("t", [95, 99])]:
        bench.write(DeletePlan(9, "root.sg.d.s", 5), DeletePlan(5, f"root.sg.d.{name}", 5))
        found = aggregated(bench.store, {"root.sg.d.s": I, "root.sg.d.t": I}, {Function.SUM}, EVER)
        assert sums == [total for (total,) in found.values()]


@pytest.fixture
def flushed(bench_over):
    bench = bench_over(statistics_rows=2)
    bench.device("root.sg.d", s=I)
    bench.write(tablet("root.sg.d", {"s": (I, [10, 20, 30, 40])}, [1, 2, 3, 4]))
    bench.flush()
    return bench


def last_value(bench, bounds=EVER):
    first = np.zeros(1, np.int64)
    found = LastPoints(SeriesTable(["root.sg.d"], [("s", I)], first, first))
    LastPointSearch(found, bench.store.reads.open_devices, *bounds, lambda: None).run(first)
    return found.values[I][found.is_found].tolist()


def test_statistics_give_the_last_value_after_a_deletion_of_earlier_ones(flushed, monkeypatch):
    flushed.write(DeletePlan(3, "root.sg.d", 2))
    monkeypatch.delattr(FileReader, "whole_columns")
    assert [40] == last_value(flushed)


@pytest.mark.parametrize(
    ("spans", "times"),
    [
        ([(EVER[0], 1), (4, EVER[1])], [2, 3]),
        ([(2, 2), (3, 3)], [1, 4]),
        ([(2, 3), (1, 2), (2, 2)], [4]),
        ([(EVER[0], 2), (3, EVER[1])], []),
    ],
)
def test_adjacent_nested_and_open_spans_hide_exactly_their_times(flushed, spans, times):
    flushed.write(*[DeletePlan(until, "root.sg.d.*", since) for since, until in spans])
    scan = DeviceScan(["root.sg.d"], None, *EVER, RowChoice.ALL)
    assert times == [time for _, time, _ in scanned_rows(flushed.store, scan, PageLimits(100, 1))]
    assert [10 * time for time in times[-1:]] == last_value(flushed)


def test_a_deletion_spares_a_later_file_that_another_one_affects(flushed):
    flushed.write(DeletePlan(4, "root.sg.d", 3), tablet("root.sg.d", {"s": (I, [31, 41])}, [3, 4]))
    flushed.flush()
    flushed.write(DeletePlan(4, "root.sg.d", 4))
    assert [31] == last_value(flushed)


def test_statistics_give_no_last_value_that_is_deleted_or_not_wanted(flushed):
    flushed.write(DeletePlan(1, "root.sg.d", 1))
    assert [30] == last_value(flushed, (0, 3))
    flushed.write(DeletePlan(4, "root.sg.d.s", 3))
    assert [20] == last_value(flushed)
