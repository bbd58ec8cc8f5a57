"""Readers of tiles agree with the model, also where bands share rows, and open only the files of their series."""

from dataclasses import replace
from random import Random
from unittest.mock import patch

import pytest

from iotdb_cluster.columns import sparse
from iotdb_cluster.server.query.scan.summaries.upkeep import write_next_summary
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess
from iotdb_cluster.storage.timeseries.read import page_reader
from iotdb_cluster.types.devices import (
    Aggregation,
    DeviceScan,
    MeasurementTest,
    Partial,
    PartialFunction,
    RowChoice,
    RowLimit,
)
from iotdb_cluster.types.filters import CompareOp
from iotdb_cluster.types.plans import DeletePlan
from iotdb_cluster.types.schema import DataType
from tests.server.query.test_scan_clauses import LARGE_PAGES, QueriedWorld, answer_of
from tests.storage.timeseries import world
from tests.storage.timeseries.ordered import (
    TAGS,
    all_points,
    all_times,
    begin_ordering,
    controller,
    order,
    own_time,
    pumps,
)
from tests.storage.timeseries.scan_oracle import check_answer, with_random_clauses
from tests.storage.timeseries.test_device_scan import ScannedWorld, scanned_rows
from tests.storage.timeseries.timeseries_model import read_all, tablet


class OrderedWorld(ScannedWorld):
    """Any other steps may come between the beginning of a span, its writing, and its switch."""

    writer = None

    def opened(self):
        self.writer = None
        return super().opened()

    def install_elsewhere(self):
        self.writer = None
        super().install_elsewhere()

    def order(self):
        if self.writer is not None:
            self.writer.run()
            self.writer.finish()
            self.writer = None
            return
        self._finish_job()
        if self.store.ordering.is_running:
            self.job, self.ran = self.store.ordering.begin_switch(), False
            return
        self.store.jobs.begin_sweep()
        self.begin_flush()
        while self.job is not None:
            self._finish_job()
            self.begin_compaction()
        self.writer = begin_ordering(self.store, "root.a")

    def _finish_job(self):
        while self.job is not None:
            self.go_on()

    def summarize(self):
        while write_next_summary(self.store):
            pass

    def check(self):
        if self.random.random() < 0.8 or not any(file.is_tile for file in self.store.files.data_files()):
            return
        super().check()
        QueriedWorld.check(self)
        if not self.store.ordering.is_running:
            world.World.check(self)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.long) for seed in (0, *range(2, 100)))])
def test_a_store_that_orders_its_history_agrees_with_the_model(seed, monkeypatch):
    random = Random(seed)
    settings = replace(
        world.SETTINGS,
        partition_cells=random.choice((8, 30)),
        least_ordering_partitions=1,
        ordering_partitions=random.choice((3, 32)),
        tile_cells=random.choice((8, 1_000)),
        band_columns=random.choice((1, 2)),
        sparse_band_columns=1,
        band_points=random.choice((1, 1, 4)),
        piece_cells=random.choice((8, 1_000)),
        summary_files=2,
        summary_runs=random.choice((30, 1_000)),
        summary_hour_points=1,
    )
    monkeypatch.setattr(world, "SETTINGS", settings)
    monkeypatch.setattr(world, "WEIGHTS", world.WEIGHTS | {"order": 40, "summarize": 4, "go_on": 5})
    monkeypatch.setattr(page_reader, "_NARROWED_PAGES", 2)
    if seed % 2:
        monkeypatch.setattr(sparse, "CELLS_PER_POINT", 1)
    ordered = OrderedWorld(random)
    for _ in range(12):
        ordered.tablet()
    while not ordered.happened["SwitchJob"]:
        ordered.tablet()
        ordered.order()
        assert len(ordered.log) < 200, "no span is ordered"
    ordered.run(steps=70)


@pytest.fixture
def opened(monkeypatch):
    """The files whose index a reader has asked for."""
    files = set()
    index_of = FileAccess.index_of
    monkeypatch.setattr(FileAccess, "index_of", lambda access, file: files.add(file) or index_of(access, file))
    return files


@pytest.mark.parametrize("is_scan", [False, True])
@pytest.mark.parametrize(
    ("plant", "device", "name"), [(pumps, "root.sg.pump2", "v"), (lambda: controller(all_times), "root.sg.plc", "t5")]
)
def test_one_series_costs_one_file_of_each_span(plant, device, name, is_scan, opened):
    bench = plant()
    order(bench)
    opened.clear()
    scan = DeviceScan([device], frozenset({name}), 0, 99, RowChoice.WITH_VALUES)
    rows = scanned_rows(bench.store, scan, LARGE_PAGES) if is_scan else read_all(bench.store, f"{device}.{name}")
    assert (36, 3) == (len(rows), len(opened))


@pytest.mark.parametrize("times_of_tag", [all_times, own_time])
@pytest.mark.parametrize("limits", [{}, {"piece_cells": 4, "tile_group_rows": 3}, {"summary_runs": 20}])
def test_summaries_count_the_rows_of_all_bands_once(times_of_tag, limits, opened):
    bench = controller(times_of_tag, summary_files=2, batch_files=1, hours_per_day=86_400_000 // 4, **limits)
    order(bench)
    while write_next_summary(bench.store):
        pass
    opened.clear()
    count = Partial(PartialFunction.COUNT)
    scan = DeviceScan(["root.sg.plc"], None, 0, 31, RowChoice.ALL, aggregation=Aggregation([0], (count,)))
    assert [32] == [cells[count.column] for *_, cells in answer_of(bench.store, scan)]
    assert not opened


@pytest.mark.parametrize(
    ("clause", "time"),
    [
        ({"condition": ((MeasurementTest("t5", CompareOp.EQ, 507),),)}, 7),
        ({"limit": RowLimit(1, is_newest=True)}, 14),
        ({"limit": RowLimit(1, is_newest=False)}, 1),
    ],
)
def test_a_search_for_one_row_merges_few_rows_of_the_bands(clause, time):
    bench = controller(all_times)
    order(bench)
    scan = DeviceScan(["root.sg.plc"], None, 1, 14, RowChoice.ALL, **clause)
    with patch.object(page_reader, "_merged", side_effect=page_reader._merged) as merges:
        rows = scanned_rows(bench.store, scan, replace(LARGE_PAGES, cells=40))
    assert [("root.sg.plc", time, {f"t{number}": str(100 * number + time) for number in range(8)})] == rows
    assert {time} == {merged for call in merges.call_args_list for merged in call.args[2].tolist()}


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.parametrize("seed", range(4))
def test_clauses_over_bands_with_late_and_deleted_points_agree_with_the_series(seed):
    random = Random(seed)
    bench = controller(random.choice((all_times, own_time)), tile_group_rows=5, statistics_rows=2)
    order(bench)
    for _ in range(5):
        rows = {}
        for path, points in all_points(bench).items():
            for time, value in points:
                rows.setdefault(("root.sg.plc", time), {})[path.rpartition(".")[2], DataType.INT64] = value
        for _ in range(12):
            scan = DeviceScan(["root.sg.plc"], None, random.randrange(9), random.randrange(20, 40), RowChoice.ALL)
            scan = with_random_clauses(random, scan, rows)
            limits = replace(LARGE_PAGES, cells=random.choice((60, 10_000)))
            check_answer(scan, rows, answer_of(bench.store, scan, limits))
        tag, time = random.choice(TAGS), random.randrange(32)
        late = tablet("root.sg.plc", {tag: (DataType.INT64, [random.randrange(800)])}, [time])
        bench.write(random.choice((late, late, DeletePlan(time + 3, f"root.sg.plc.{tag}", time))))
        if random.random() < 0.6:
            bench.flush()


def windows_of_tag(bench, function, width, last=31):
    """As standard SQL asks: a window with any row has a result, which is None without a value of the tag."""
    partial = Partial(function, ("t5", DataType.INT64))
    scan = DeviceScan(["root.sg.plc"], None, 0, last, RowChoice.ALL, aggregation=Aggregation([0], (partial,), width))
    return {time: cells.get(partial.column) for _, time, cells in answer_of(bench.store, scan)}


def summarized_controller(times_of_tag):
    return controller(times_of_tag, summary_files=2, hours_per_day=86_400_000 // 4, summary_hour_points=1_000)


@pytest.mark.parametrize("has_summaries", [False, True])
@pytest.mark.parametrize(
    ("function", "width", "bands"),
    [(PartialFunction.COUNT, 4, {"t4"}), (PartialFunction.LAST, 0, {"t4"}), (PartialFunction.COUNT, 1, {"t0", "t4"})],
)
def test_other_bands_are_opened_only_until_each_window_has_a_row(function, width, bands, has_summaries, opened):
    bench = summarized_controller(lambda number, times: (own_time if number > 1 else all_times)(number, times))
    expected = windows_of_tag(bench, function, width, last=15)
    order(bench)
    while has_summaries and write_next_summary(bench.store):
        pass
    opened.clear()
    assert expected == windows_of_tag(bench, function, width, last=15)
    assert bands == {file.series.first_measurement for file in opened}


@pytest.mark.parametrize("has_summaries", [False, True])
def test_a_window_exists_as_long_as_any_band_has_a_row_in_it(has_summaries):
    bench = summarized_controller(all_times)
    order(bench)
    while has_summaries and write_next_summary(bench.store):
        pass
    bench.write(*[DeletePlan(11, f"root.sg.plc.{tag}") for tag in TAGS[:7]], DeletePlan(7, "root.sg.plc.t7", 4))
    counts = windows_of_tag(bench, PartialFunction.COUNT, 4, last=19)
    assert {0: 0, 8: 0, 12: 4, 16: 4} == {time: count or 0 for time, count in counts.items()}
    assert {0: None} == windows_of_tag(bench, PartialFunction.LAST, 0, last=11)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.parametrize("seed", [*range(2), *(pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 16))])
def test_groups_of_sparse_devices_keep_their_windows_without_values(seed):
    random = Random(seed)
    limits = {"partition_cells": 96, "tile_cells": random.choice((16, 999)), "batch_files": random.choice((2, 99))}
    summaries = {"summary_files": 2, "hours_per_day": 86_400_000 // 4, "summary_hour_points": random.choice((1, 99))}
    bench = controller(lambda _, times: [random.choice(times)], least_ordering_partitions=1, **limits, **summaries)
    devices = ["root.sg.plc", "root.sg.a", "root.sg.z"]
    for device in devices[1:]:
        bench.device(device, **dict.fromkeys(TAGS, DataType.INT64))
        for tag in TAGS:
            times = sorted(random.sample(range(80), 8))
            bench.write(tablet(device, {tag: (DataType.INT64, times)}, times))
    bench.flush()
    assert order(bench)
    while seed % 2 and write_next_summary(bench.store):
        pass
    for _ in range(4):
        rows = {}
        for path, points in all_points(bench).items():
            device, _, tag = path.rpartition(".")
            for time, value in points:
                rows.setdefault((device, time), {})[tag, DataType.INT64] = value
        for _ in range(12):
            function = random.choice((PartialFunction.COUNT, PartialFunction.FIRST, PartialFunction.LAST))
            partials = (Partial(function, (random.choice(TAGS), DataType.INT64)),)
            aggregation = Aggregation(random.choice(([0, 1, 2], [0, 1, 1])), partials, random.choice((0, 1, 3, 4)))
            scan = DeviceScan(devices, None, *sorted(random.sample(range(40), 2)), RowChoice.ALL)
            scan = replace(scan, aggregation=aggregation)
            pages = replace(LARGE_PAGES, cells=random.choice((4, 60, 10_000)))
            check_answer(scan, rows, answer_of(bench.store, scan, pages))
        device, time = random.choice(devices), random.randrange(32)
        bench.write(*[DeletePlan(time + 9, f"{device}.{tag}", time) for tag in random.sample(TAGS, 6)])
        bench.write(tablet(device, {random.choice(TAGS): (DataType.INT64, [-1])}, [time]))
        if random.random() < 0.5:
            bench.flush()


def test_an_aggregate_of_sparse_files_makes_no_empty_cells(monkeypatch):
    """With thousands of tags, these would be nearly all of its work."""
    monkeypatch.setattr(sparse, "CELLS_PER_POINT", 1)
    bench = controller(own_time)
    rows = {}
    for path, points in all_points(bench).items():
        device, _, tag = path.rpartition(".")
        for time, value in points:
            rows.setdefault((device, time), {})[tag, DataType.INT64] = value
    functions = PartialFunction.COUNT, PartialFunction.SUM, PartialFunction.MAX_TIME
    partials = tuple(Partial(function, (tag, DataType.INT64)) for function in functions for tag in TAGS)
    scan = DeviceScan(["root.sg.plc"], None, 1, 29, RowChoice.ALL, aggregation=Aggregation([0], partials, 3))
    monkeypatch.setattr(sparse.SparseColumn, "values", property(lambda _: pytest.fail("a cell for each row")))

    check_answer(scan, rows, answer_of(bench.store, scan, LARGE_PAGES))
