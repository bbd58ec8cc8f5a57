"""Long histories with late points, overwrites, deletes and expiry: partitions, folds and statistics."""

import math
from collections import Counter
from dataclasses import replace
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from iotdb_cluster.errors import JobFailed
from iotdb_cluster.protocol.payloads.plans import decode_plan
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.server.query.functions.windows import Windows
from iotdb_cluster.server.query.predicates import value_test
from iotdb_cluster.storage.timeseries.jobs import proof
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent
from iotdb_cluster.storage.timeseries.parquet.reader import FileReader
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.filters import And, CompareOp, Not, Or
from iotdb_cluster.types.plans import DeletePlan, DeleteTimeseriesPlan, ExpirePlan
from tests.sim.bugs.cluster.bugs import BUGS
from tests.storage.timeseries.aggregates import EVER, PLAIN, D, I, T, aggregated
from tests.storage.timeseries.conftest import DIRECTORY, Bench
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import comparable, create, fulfils, last_point, read_all, tablet
from tests.storage.timeseries.turning_world import TurningWorld
from tests.storage.timeseries.world import World
from tests.upgrade.old_stores import old_files, old_notes, old_store

pytestmark = pytest.mark.slow

TYPES = {"i": I, "d": D, "t": T}
DEVICES = ("root.a.p", "root.a.q", "root.a.r")
OF_HOURS = set(PLAIN) - {Function.FIRST_VALUE, Function.LAST_VALUE}
HOUR = 4
SMALL = StoreSettings(
    rows_per_row_group=16,
    statistics_rows=3,
    scaled_rows=3,
    hour_points=1,
    hours_per_day=86_400_000 // HOUR,
    kind_cells=2,
    partition_cells=150,
    partitions_per_day=86_400_000 // 8,
    compact_at_tiers=3,
)


class Plant(World):
    """Time goes on. Most rows arrive in order, but some are late, replace others, or come from a wrong clock."""

    now = 0

    def __init__(self, random):
        super().__init__(random)
        self.write(DeleteTimeseriesPlan("root"))
        for device in DEVICES:
            for name, kind in TYPES.items():
                self.write(create(f"{device}.{name}", kind))
        if old_format := random.choice([None, None, 3, 4, 8, 10]):
            self.continue_old_history(f"plant-format{old_format}")

    def continue_old_history(self, name):
        """Take over the files of an earlier release, whose log begins as this one does."""
        notes = old_notes(name)
        for plan in notes["log"][len(self.log) :]:
            self.write(decode_plan(bytes.fromhex(plan)))
        self.now, self.disk = notes["now"], MemoryDisk(old_files(name))
        self.store = self.opened()
        assert len(self.log) == self.store.covered.index
        self.check()

    def opened(self):
        return GroupStore.open(self.disk, DIRECTORY, SMALL, lambda work: work())

    def play(self, steps):
        actions = {
            self.go_ahead: 10, self.late: 6, self.delete: 1.5, self.expire: 0.3, self.flush: 8, self.begin_flush: 1,
            self.begin_compaction: 6, self.go_on: 8, self.fold: 1, self.crash: 1, self.ask: 4,
        }  # fmt: skip
        for action in self.random.choices(list(actions), list(actions.values()), k=steps):
            action()
        self.check()

    def value(self, kind):
        number = self.random.randrange(-20, 20) + self.now
        return {I: number, D: math.nan if self.random.random() < 0.02 else number / 4, T: b"%d" % number}[kind]

    def send(self, device, times, names):
        self.write(
            tablet(device, {name: (TYPES[name], [self.value(TYPES[name]) for _ in times]) for name in names}, times)
        )

    def some_names(self):
        return self.random.sample(list(TYPES), self.random.choice((1, 2, 3, 3, 3)))

    def go_ahead(self):
        before, self.now = self.now, self.now + self.random.randint(2, 14)
        for device in DEVICES:
            self.send(device, [time for time in range(before, self.now) if time % 5], self.some_names())

    def late(self):
        times = [self.random.randint(0, self.now) for _ in range(self.random.randint(1, 12))]
        times += [self.random.choice((-(10**9), 10**12))] * (self.random.random() < 0.05)
        self.send(
            self.random.choice(DEVICES), sorted({*times}) if self.random.random() < 0.7 else times, self.some_names()
        )

    def delete(self):
        first = self.random.randint(0, self.now)
        path = self.random.choice(["root.a", "root.a.p", "root.a.*.d", "root.a.q.i"])
        self.write(DeletePlan(first + self.random.randint(0, 20), path, first))

    def expire(self):
        self.write(ExpirePlan("root.a", self.now // 4))

    def finish(self):
        while self.job is not None:
            self.go_on()

    def flush(self):
        self.finish()
        self.begin_flush()
        self.finish()

    def fold(self):
        self.finish()
        self.store.jobs.begin_sweep()
        for _ in range(200):
            if (job := self.store.jobs.begin_compaction(may_fold=True)) is None:
                return
            job.run()
            job.finish()
            choice = job._task.choice
            self.happened["split" if len(choice.spans) > 1 else "merge" if choice.flushes > 1 else "rewrite"] += 1
        raise AssertionError("compaction never ends")

    def ask(self):
        random, types, windows = self.random, self.model.types, None
        bounds = EVER if random.random() < 0.6 else tuple(sorted(random.randint(0, self.now) for _ in range(2)))
        spans = [bounds]
        if random.random() < 0.5:
            step, bounds = random.randint(3, 60), (max(0, bounds[0]), min(self.now, bounds[1]))
            gap = random.choice((0, 2))
            if random.random() < 0.6:
                step, gap, bounds = HOUR * random.randint(2, 4), 2 * gap, (bounds[0] // HOUR * HOUR, bounds[1])
            windows = Windows(*bounds, step - gap, step)
            spans = [(at, min(bounds[1], at + windows.unit - 1)) for at in range(bounds[0], bounds[1] + 1, step)]
        functions = random.choice(
            [{Function.LAST_VALUE, Function.MAX_TIME}, {Function.COUNT}, set(PLAIN), OF_HOURS, OF_HOURS]
        )
        found = aggregated(self.store, types, functions, bounds, windows)
        for (path, function), results in found.items():
            points = sorted(self.model.points[path].items())
            groups = [[point for point in points if first <= point[0] <= last] for first, last in spans]
            expected = [PLAIN[function](group) for group in groups if group]
            expected = [float(each) for each in expected] if function is Function.SUM else expected
            assert repr(expected) == repr(results), (path, function, bounds, windows)
        self.ask_with_filters()

    def ask_with_filters(self):
        random, device = self.random, self.random.choice(DEVICES)
        paths = [f"{device}.{name}" for name in TYPES]
        points = [self.model.points[path] for path in paths]

        def test_of(at):
            value = random.choice([*points[at].values(), self.value(self.model.types[paths[at]])])
            return value_test(at, self.model.types[paths[at]], random.choice(list(CompareOp)), value)

        at = random.randrange(2)
        own = random.choice((And, Or))(test_of(at).test, Not(test_of(at).test))
        own = random.choice((own, Not(own), own.left))
        expected = [point for point in sorted(points[at].items()) if fulfils(own, *point)]
        assert comparable(expected) == comparable(read_all(self.store, paths[at], own)), (device, own)


def played(seed, steps=70):
    plant = Plant(Random(seed))
    plant.play(steps)
    plant.flush()
    plant.fold()
    plant.ask()
    plant.check()
    assert all(file.index.statistics_rows for file in plant.store.snapshots.take().files)
    TurningWorld.check_files_alone(plant)
    return plant.happened


@settings(max_examples=settings().max_examples // 10)
@given(seed=st.integers(0, 2**32))
def test_a_plant_answers_what_the_model_answers(seed):
    played(seed)


@pytest.mark.long
def test_the_plants_reach_every_kind_of_compaction():
    happened = sum(map(played, range(8)), Counter())
    assert {"split", "merge", "rewrite", "CompactionJob", "crash"} <= set(happened), happened


@pytest.mark.parametrize("name", ["merge_skips_a_version", "split_file_gets_a_new_version"])
@pytest.mark.parametrize("error", [JobFailed, AssertionError], ids=["by the proof", "by the model"])
def test_a_broken_rule_of_versions_is_found(name, error, monkeypatch):
    if error is AssertionError:
        monkeypatch.setattr(proof, "_passed_files", lambda *_: [])
    (bug,) = [each for each in BUGS if each.name == name]
    with bug.planted(), pytest.raises(error, match="root.a"):
        for seed in range(20):
            played(seed)


# -- 1,000 times of three devices, in partitions of 128 times

SERIES = {f"root.sg.{device}.{name}": I for device in "def" for name in "st"}


def rows(device, times, shift=0):
    values = [time + shift for time in times]
    return tablet(f"root.sg.{device}", {"s": (I, values), "t": (I, values)}, list(times))


def fold(bench):
    while (job := bench.store.jobs.begin_compaction(may_fold=True)) is not None:
        job.run()
        job.finish()


def files_of(bench):
    """The name of the file for each first and last time."""
    with bench.store_snapshot() as snapshot:
        found = {(each.file.min_time, each.file.max_time): each.file.name for each in snapshot.files}
        assert len(found) == len(snapshot.files)
        return found


LOADED = replace(SMALL, rows_per_row_group=128, partition_cells=1000)


def loaded():
    bench = Bench(MemoryDisk(), LOADED)
    for device in "def":
        bench.device(f"root.sg.{device}", s=I, t=I)
    for first in range(0, 1000, 128):
        bench.write(*[rows(device, range(first, min(1000, first + 128))) for device in "def"])
        bench.flush()
    fold(bench)
    return bench


@pytest.fixture
def decoded(monkeypatch):
    """The first time of the file of each row group that is decoded."""
    found, read = [], FileReader._read
    monkeypatch.setattr(FileReader, "_read", lambda self, *rest: found.append(self.file.min_time) or read(self, *rest))
    return found


def test_late_points_and_deletions_are_folded_into_their_partition_alone():
    bench = loaded()
    before = files_of(bench)
    assert [(first, first + 127) for first in range(0, 896, 128)] == sorted(before)[:7]
    bench.write(rows("d", [5, 300], shift=7), DeletePlan(530, "root.sg.e", 520), rows("f", [1000]))
    bench.flush()
    assert {(5, 5), (300, 300), (1000, 1000)} == files_of(bench).keys() - before.keys()
    fold(bench)
    after = files_of(bench)
    assert [(0, 127), (256, 383), (512, 639)] == [span for span in sorted(before)[:7] if before[span] != after[span]]
    assert (307, ()) == (
        bench.store.reads.value_at("root.sg.d.s", 300),
        bench.store.snapshots.take().manifest.deletions,
    )


def test_expired_partitions_are_dropped_whole_and_nothing_is_written(decoded):
    bench = loaded()
    before = files_of(bench)
    decoded.clear()
    bench.write(ExpirePlan("root.sg", 300))
    assert bench.store.jobs.wants_flush(worth_bytes=1000)
    bench.flush()
    fold(bench)
    assert ({span: name for span, name in before.items() if span[0] >= 256}, []) == (files_of(bench), decoded)


@pytest.mark.parametrize("is_flushed", [False, True])
def test_statistics_answer_aggregates_except_where_points_overlap(decoded, is_flushed):
    bench = loaded()
    decoded.clear()
    assert [499_500] == aggregated(bench.store, SERIES, set(PLAIN))["root.sg.d.s", Function.SUM]
    assert [] == decoded
    bench.write(rows("d", [5, 700], shift=7))
    if is_flushed:
        bench.flush()
    assert [499_514] == aggregated(bench.store, SERIES, set(PLAIN))["root.sg.d.s", Function.SUM]
    assert {0, 640} == {first - first % 128 for first in decoded}


def test_a_value_filter_decodes_only_the_parts_that_may_match(decoded):
    bench, test = loaded(), value_test(0, I, CompareOp.EQ, 300)
    decoded.clear()
    assert [(300, 300)] == read_all(bench.store, "root.sg.d.s", test.test)
    assert {256} == set(decoded)


def test_the_last_point_needs_no_old_partition_even_if_that_has_the_newest_version(decoded):
    bench = loaded()
    bench.write(rows("d", range(0, 800, 50)))
    bench.flush()
    decoded.clear()
    assert (999, 999) == last_point(bench.store, "root.sg.d.s", I, *EVER)
    assert [] == decoded, "the statistics have the last value"


def test_files_of_format_3_get_statistics():
    bench = old_store("loaded-format3", LOADED)
    assert not any(b"statistics" in data for data in bench.disk.files.values())
    expected = aggregated(bench.store, SERIES, set(PLAIN))
    fold(bench)
    assert all(b"statistics" in bench.disk.files[name] for name in bench.files if name.endswith(".parquet"))
    assert expected == aggregated(bench.store, SERIES, set(PLAIN))


def test_files_with_equal_rows_can_be_moved():
    """A move names files by their digest. These two are written again at the same entry of the log."""
    bench = old_store("equal-rows-format3", replace(SMALL, compacted_max_cells=1))
    fold(bench)
    content = bench.store.snapshots.offer_move({"root.sg": None}).content
    assert 2 == len(MoveContent.decode(content.encode()).files)
