"""All read paths agree with the model while summaries are written, outdated, damaged and lost."""

from dataclasses import replace
from math import inf, isnan
from random import Random

import pytest

from iotdb_cluster.columns.values import NUMBERS
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.server.query.scan.summaries.reader import VisibleSummary
from iotdb_cluster.server.query.scan.summaries.upkeep import write_next_summary
from iotdb_cluster.storage.timeseries.read import page_extent
from iotdb_cluster.storage.timeseries.read.page_reader import PageLimits
from iotdb_cluster.storage.timeseries.summaries import planning
from iotdb_cluster.types.devices import Aggregation, DeviceScan, Partial, PartialFunction, RowChoice
from iotdb_cluster.types.filters import Compare, CompareOp, FilterKind, Scalar, ValueClass
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.plans import DeletePlan
from iotdb_cluster.types.precision import GREATEST_TIME
from iotdb_cluster.types.schema import DataType
from tests.server.query.test_scan_clauses import EVER, QueriedWorld, answer_of, rows_of
from tests.storage.timeseries import test_bucket_moves, world
from tests.storage.timeseries.aggregates import PLAIN, aggregated
from tests.storage.timeseries.scan_oracle import OF_ROWS, OPERATORS, check_answer, scans_of_values
from tests.storage.timeseries.test_device_scan import ScannedWorld
from tests.storage.timeseries.timeseries_model import comparable, read_all, tablet
from tests.storage.timeseries.world import DEVICES, NAMES, TIMES, World

STEPS = {"summarize": 10, "damage_summary": 1, "delete_all_times": 1, "tablet": 3, "row": 3, "block": 3}


class SummarizedWorld(ScannedWorld):
    def __init__(self, random):
        super().__init__(random)
        # Series begin and fall silent at different times.
        lives = {path: sorted(random.sample(range(-12, 36), 2)) for path in self.model.types}
        for first in range(0, 24, 4):
            for path, (begin, end) in lives.items():
                times = [time for time in range(first, first + 4) if begin <= time <= end and random.random() < 0.8]
                device, name = split_series(path)
                data_type = self.model.types[path]
                if times:
                    self.write(tablet(device, {name: (data_type, self.values(data_type, len(times)))}, times))
            self.begin_flush()
            self.finish_job()
        self.summarize()
        # A few seeds give too few files for a summary.
        while not self.summary_paths():
            assert len(self.log) < 200, "no summary is written"
            self.tablet()
            self.begin_flush()
            self.summarize()

    def summary_paths(self):
        return sorted(path for path in self.disk.files if "/summaries/" in path)

    def finish_job(self):
        while self.job is not None:
            self.go_on()

    def summarize(self):
        self.finish_job()
        while (job := self.store.jobs.begin_compaction()) is not None:
            job.run()
            job.finish()
        for _ in range(self.random.choice([1, 20])):
            write_next_summary(self.store)

    def damage_summary(self):
        if paths := self.summary_paths():
            data = self.disk.files[self.random.choice(paths)]
            data[self.random.randrange(len(data))] ^= 1 << self.random.randrange(8)

    def delete_all_times(self):
        self.write(DeletePlan(GREATEST_TIME, self.random.choice([*DEVICES[:2], *sorted(self.model.types)])))

    def check(self):
        World.check(self)
        ScannedWorld.check(self)
        QueriedWorld.check(self)
        self.check_values()
        rows = rows_of(self.model)
        for _ in range(4):
            scan = self.scan_for_summaries()
            limits = PageLimits(self.random.choice([20, 10_000, 10_000]), text_bytes=10_000)
            for each in (scan, *scans_of_values(scan)):
                check_answer(each, rows, answer_of(self.store, each, limits))

    def check_values(self):
        for path, points in self.model.points.items():
            if self.model.types[path] in NUMBERS:
                op = self.random.choice(list(CompareOp))
                condition = Compare(op, FilterKind.VALUE, Scalar(ValueClass.INTEGER, self.random.choice([0, 1, -7])))
                passes = OPERATORS[op]
                expected = [
                    (t, v)
                    for t, v in sorted(points.items())
                    if passes(inf if isnan(v) else v, condition.constant.value)
                ]
                assert comparable(expected) == comparable(read_all(self.store, path, condition)), (path, condition)

    def scan_for_summaries(self):
        random = self.random
        partials = [Partial(function) for function in random.sample(OF_ROWS, random.choice([0, 0, 1, 3]))]
        edge_values = random.sample([PartialFunction.FIRST, PartialFunction.LAST], random.choice([0, 0, 1, 2]))
        for key in sorted({(split_series(path)[1], data_type) for path, data_type in self.model.types.items()}):
            functions = [*OF_ROWS, *edge_values]
            if key[1] is not DataType.TEXT:
                functions += [PartialFunction.LEAST, PartialFunction.GREATEST]
            if key[1] not in (DataType.TEXT, DataType.BOOLEAN):
                functions.append(PartialFunction.SUM)
            if key[1] is DataType.INT32:
                functions += [PartialFunction.SUM_HIGH, PartialFunction.SUM_LOW]
            partials += [Partial(function, key) for function in functions] if random.random() < 0.6 else []
        devices = random.sample(DEVICES[:3], random.randint(1, 3))
        width, origin = random.choice([(0, 0), (0, 0), (4, 0), (8, 4), (12, -4), (33, -19)])
        aggregation = Aggregation(random.choices(range(2), k=len(devices)), tuple(partials), width, origin)
        times = random.choice([EVER, (0, 23), sorted(random.choices(TIMES, k=2))])
        readable = random.choice([None, None, None, frozenset(random.sample(NAMES, 2))])
        return DeviceScan(devices, None, *times, RowChoice.ALL, readable=readable, aggregation=aggregation)


@pytest.fixture
def answers(monkeypatch):
    """It gets an item whenever a summary answers."""
    runs, found = VisibleSummary.runs, []
    monkeypatch.setattr(VisibleSummary, "runs", lambda *some, **more: found.append(1) or runs(*some, **more))
    return found


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 60))])
def test_reads_with_summaries_agree_with_the_model(seed, monkeypatch, answers):
    settings = replace(
        world.SETTINGS,
        partition_cells=4,
        index_cache_bytes=1 << 20,
        batch_files=1 + seed % 2,
        summary_files=2 + seed % 3,
        summary_runs=20 if seed % 4 == 3 else 1_000,
        summary_hour_points=1,
    )
    monkeypatch.setattr(world, "SETTINGS", settings)
    monkeypatch.setattr(world, "WEIGHTS", world.WEIGHTS | STEPS)
    if seed % 2:
        monkeypatch.setattr(page_extent, "INDEXES_MAX_BYTES", 1)
    summarized = SummarizedWorld(Random(seed))
    for _ in range(3):
        summarized.check()
    summarized.run(steps=30)
    assert answers, "no summary has answered"


class SummarizedMoves(test_bucket_moves.World):
    def check(self, group, replica):
        """First with the summaries that earlier checks have left, then with current ones."""
        super().check(group, replica)
        self.check_aggregates(group, replica)
        while write_next_summary(replica.store):
            pass
        self.check_aggregates(group, replica)

    def check_aggregates(self, group, replica):
        types = {path: data_type for path, (data_type, _) in group.series.items()}
        functions = {Function.COUNT, Function.SUM, Function.MAX_VALUE, Function.MIN_TIME}
        expected = {
            (path, function): [PLAIN[function](sorted(points.items()))] if points else []
            for path, (_, points) in group.series.items()
            for function in functions
        }
        assert not types or expected == aggregated(replica.store, types, functions)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.parametrize("seed", range(12))
def test_summaries_agree_with_the_model_while_buckets_move(seed, monkeypatch, answers):
    settings = replace(
        test_bucket_moves.SETTINGS,
        partition_cells=8,
        hours_per_day=86_400_000 // 2,
        batch_files=1,
        summary_files=1 + seed % 2,
        summary_hour_points=1,
    )
    monkeypatch.setattr(test_bucket_moves, "SETTINGS", settings)
    # Summaries do not wait for compaction here, so they also describe the rows that a release has hidden.
    monkeypatch.setattr(planning, "_UNSETTLED", ())
    SummarizedMoves(Random(seed)).run(steps=150)
    assert answers, "no summary has answered"
