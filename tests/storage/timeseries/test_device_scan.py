"""Scans of devices and searches for last points agree with the model, whatever the files and the size of a page are."""

from dataclasses import replace
from random import Random

import numpy as np
import pytest

from iotdb_cluster.columns.arrow_arrays import column_to_arrow
from iotdb_cluster.columns.coded_texts import TextDictionary
from iotdb_cluster.columns.series_table import SeriesTable
from iotdb_cluster.errors import MalformedInput, SlotMoving
from iotdb_cluster.protocol.payloads.devices import decode_page, encode_page
from iotdb_cluster.server.query.remote.last_point_bytes import (
    decode_last_points,
    decode_series,
    encode_last_points,
    encode_series,
)
from iotdb_cluster.storage.timeseries.read.last_points import LastPoints, LastPointSearch
from iotdb_cluster.storage.timeseries.read.page_reader import PageLimits
from iotdb_cluster.types.devices import DeviceScan, RowChoice
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.plans import DeletePlan
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.timeseries_model import create, tablet
from tests.storage.timeseries.world import DEVICES, NAMES, TIMES, World

EVER = min(TIMES), max(TIMES)


def pages_of(store, scan, limits):
    """Each page after a trip through its bytes, with the devices that it has read."""
    while scan.devices:
        built = store.reads.scanner(scan, lambda: None).page(limits)
        page = decode_page(encode_page(built))
        for key, column in page.columns.items():
            if key[1] is DataType.TEXT:
                assert built.columns[key].values.tolist() == column.values.tolist()
        yield scan.devices[: len(page.counts)], page
        finished = len(page.counts) - (page.resume is not None)
        scan = replace(scan, devices=scan.devices[finished:], resume=page.resume)


def scanned_rows(store, scan, limits):
    rows = []
    for devices, page in pages_of(store, scan, limits):
        assert len(page.times) <= 1 or len(page.times) * (1 + len(page.columns)) <= limits.cells
        for row, device in enumerate(np.repeat(devices, page.counts).tolist()):
            columns = {name: each for (name, _), each in page.columns.items() if each.valid is None or each.valid[row]}
            cells = {name: repr(each.values.tolist()[row]) for name, each in columns.items()}
            rows.append((device, int(page.times[row]), cells))
    return rows


def expected_rows(model, scan):
    rows = []
    for device in scan.devices:
        series = {split_series(path)[1]: own for path, own in model.points.items() if split_series(path)[0] == device}
        readable = {name: own for name, own in series.items() if scan.readable is None or name in scan.readable}
        chosen = {name: own for name, own in readable.items() if scan.measurements is None or name in scan.measurements}
        counting = chosen if scan.rows is RowChoice.WITH_VALUES else readable
        times = sorted({time for own in counting.values() for time in own if scan.first <= time <= scan.last})
        for time in times[-1:] if scan.rows is RowChoice.NEWEST else times:
            rows.append((device, time, {name: repr(own[time]) for name, own in chosen.items() if time in own}))
    return rows


class ScannedWorld(World):
    def check(self):
        for rows in RowChoice:
            self.check_scan(rows)
        self.check_last_points()

    def some_names(self):
        return self.random.choice([None, frozenset(self.random.sample(NAMES, self.random.randrange(4)))])

    def some_times(self):
        return self.random.choice([EVER, sorted(self.random.choices(TIMES, k=2))])

    def check_scan(self, rows):
        random = self.random
        devices = random.sample([*DEVICES[:3], "root.a.unknown"], random.randint(1, 4))
        scan = DeviceScan(devices, self.some_names(), *self.some_times(), rows, readable=self.some_names())
        limits = PageLimits(random.choice([1, 30, 100, 10_000]), text_bytes=random.choice([50, 10_000]))
        assert expected_rows(self.model, scan) == scanned_rows(self.store, scan, limits), (scan, limits)

    def check_last_points(self):
        paths, (first, last) = sorted(self.model.types, key=lambda path: self.random.random()), self.some_times()
        if not paths:
            return
        own_keys = [(split_series(path)[1], self.model.types[path]) for path in paths]
        keys = sorted(set(own_keys))
        device_of = np.array([DEVICES.index(split_series(path)[0]) for path in paths])
        series = decode_series(
            encode_series(SeriesTable(DEVICES, keys, device_of, np.array([*map(keys.index, own_keys)])))
        )
        found = LastPoints(series)
        LastPointSearch(found, self.store.reads.open_devices, first, last, lambda: None).run(np.arange(len(paths)))
        points = decode_last_points(encode_last_points(found, 1 << 20), series)
        for at, path in enumerate(paths):
            own = self.model.points.get(path, {})
            time = max((time for time in own if first <= time <= last), default=None)
            point = int(points.times[at]), points.values[self.model.types[path]].tolist()[at]
            assert repr(None if time is None else (time, own[time])) == repr(point if points.is_found[at] else None)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [*range(8), *(pytest.param(seed, marks=pytest.mark.long) for seed in range(8, 120))])
def test_scans_and_last_points_agree_with_the_model(seed):
    ScannedWorld(Random(seed)).run(steps=80)


def test_a_file_that_begins_with_the_last_time_of_another_gives_that_row_once(bench):
    bench.device("root.sg.d", s=DataType.INT64)
    for times, value in (([1, 2], 10), ([2, 3], 20)):
        bench.write(tablet("root.sg.d", {"s": (DataType.INT64, [value, value])}, times))
        bench.flush()
    rows = scanned_rows(bench.store, DeviceScan(["root.sg.d"], None, 1, 3, RowChoice.ALL), PageLimits(100, 1))
    assert [(1, "10"), (2, "20"), (3, "20")] == [(time, cells["s"]) for _, time, cells in rows]


def test_a_deleted_value_in_the_last_row_of_a_file_does_not_return_from_statistics(bench_over):
    bench = bench_over(statistics_rows=2)
    bench.device("root.sg.d", kept=DataType.INT32, deleted=DataType.INT32)
    values = DataType.INT32, [10, 20, 30]
    bench.write(tablet("root.sg.d", {"kept": values, "deleted": values}, [1, 2, 3]))
    bench.flush()
    bench.write(DeletePlan(3, "root.sg.d.deleted"))
    last_row = DeviceScan(["root.sg.d"], None, 3, 3, RowChoice.ALL)
    assert [("root.sg.d", 3, {"kept": "30"})] == scanned_rows(bench.store, last_row, PageLimits(100, 1_000))


@pytest.fixture
def long_strings():
    world = World(Random(0))
    for device in ("root.a.m", "root.a.n"):
        world.write(create(f"{device}.log", DataType.TEXT))
        world.write(tablet(device, {"log": (DataType.TEXT, [b"x" * 100] * 20)}, list(range(20))))
    return world


@pytest.mark.parametrize(("rows", "count"), [(RowChoice.ALL, 40), (RowChoice.NEWEST, 2)])
def test_long_strings_make_pages_shorter(long_strings, rows, count):
    scan = DeviceScan(["root.a.m", "root.a.n"], None, *EVER, rows)
    pages = pages_of(long_strings.store, scan, PageLimits(10_000, text_bytes=150))
    assert [1] * count == [len(page.times) for _, page in pages if len(page.times)]


@pytest.mark.parametrize("is_flushed", [False, True])
def test_strings_that_are_not_in_a_page_do_not_travel_with_it(bench, is_flushed):
    bench.device("root.sg.d", n=DataType.INT32, log=DataType.TEXT)
    logs = [b"deleted", b"kept", b"replaced", b"later"]
    bench.write(tablet("root.sg.d", {"n": (DataType.INT32, [0] * 4), "log": (DataType.TEXT, logs)}, [1, 2, 3, 4]))
    if is_flushed:
        bench.flush()
    bench.write(DeletePlan(1, "root.sg.d.log"))
    bench.write(tablet("root.sg.d", {"log": (DataType.TEXT, [b"new"])}, [3]))
    scanner = bench.store.reads.scanner(DeviceScan(["root.sg.d"], None, 1, 3, RowChoice.ALL), lambda: None)
    data = encode_page(scanner.page(PageLimits(100, 1_000)))
    assert [b"kept"] == [log for log in logs if log in data]
    assert [b"", b"kept", b"new"] == decode_page(data).columns["log", DataType.TEXT].values.tolist()


def test_the_strings_of_a_file_reach_arrow_without_becoming_objects(bench, monkeypatch):
    bench.device("root.sg.d", log=DataType.TEXT)
    logs = [b"line %d" % (time % 40) for time in range(100)]
    bench.write(tablet("root.sg.d", {"log": (DataType.TEXT, logs)}, list(range(100))))
    bench.flush()
    monkeypatch.delattr(TextDictionary, "entries")
    monkeypatch.delattr(TextDictionary, "decode")
    scanner = bench.store.reads.scanner(DeviceScan(["root.sg.d"], None, 70, 99, RowChoice.ALL), lambda: None)
    (column,) = decode_page(encode_page(scanner.page(PageLimits(1_000, 1_000)))).columns.values()
    assert logs[70:] == column_to_arrow(column, DataType.TEXT, binary=True).to_pylist()


def test_a_scan_of_two_databases_must_be_routed_again(long_strings):
    long_strings.write(create("root.b.c.d.s", DataType.INT32))
    scan = DeviceScan(["root.a.m", "root.b.c.d"], None, *EVER, RowChoice.ALL)
    with pytest.raises(SlotMoving):
        long_strings.store.reads.scanner(scan, lambda: None).page(PageLimits(100, 1_000))


def test_a_response_has_as_many_last_points_as_fit(long_strings):
    series = SeriesTable(["root.a.m", "root.a.n"], [("log", DataType.TEXT)], np.arange(2), np.zeros(2, int))
    found = LastPoints(series)
    LastPointSearch(found, long_strings.store.reads.open_devices, *EVER, lambda: None).run(np.arange(2))
    assert [19] == decode_last_points(encode_last_points(found, 10), series).times.tolist()


def test_a_page_that_is_cut_off_is_refused(long_strings):
    scan = DeviceScan(["root.a.m"], None, 0, 1, RowChoice.ALL)
    data = encode_page(long_strings.store.reads.scanner(scan, lambda: None).page(PageLimits(100, 1_000)))
    for length in range(len(data)):
        with pytest.raises(MalformedInput):
            decode_page(data[:length])
