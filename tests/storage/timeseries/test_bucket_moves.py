"""Buckets move back and forth between groups, amid all other changes. Each replica holds what the model holds."""

import contextlib
from collections import Counter
from dataclasses import dataclass, replace
from functools import partial
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from iotdb_cluster.errors import Busy
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent
from iotdb_cluster.storage.timeseries.schema.listing import Kind, Listing, total
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.buckets import BUCKETS, bucket_of, is_in
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.plans import (
    DeletePlan,
    DeleteTimeseriesPlan,
    DeleteTimesPlan,
    ExpirePlan,
    InsertPlan,
    SetStorageGroupPlan,
)
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.span_lists import DeletedTimes, SpanList
from tests.storage.timeseries.aggregates import PLAIN, aggregated
from tests.storage.timeseries.timeseries_disk import Crash, MemoryDisk
from tests.storage.timeseries.timeseries_model import block, create, last_point, path_matches, read_all

pytestmark = pytest.mark.slow

DATABASE = "root.a"
DEVICES = (DATABASE, "root.a.d", "root.a.d.x", "root.a.e", "root.a.f", "root.a.g.x")
USED = sorted({bucket_of(device) for device in DEVICES})
NAMES, RARE_NAMES = ("s", "t"), tuple(f"r{number}" for number in range(40))
PATTERNS = (DATABASE, "root.a.d", "root.a.*.s", "root.a.*.t", "root.a.*.x", "root.a.e")
TYPES = (DataType.INT32, DataType.INT64)
SETTINGS = StoreSettings(
    rows_per_row_group=6,
    statistics_rows=2,
    partition_cells=120,
    partitions_per_day=86_400_000 // 4,
    compact_at_tiers=2,
    compact_at_deletions=4,
)
DIRECTORY = "data/7"


class Replica:
    """A store that applies the log of its group at once, and runs its jobs when it is told to."""

    def __init__(self, log):
        self.log, self.disk, self.splits = log, MemoryDisk(), {}
        self.restart()

    def restart(self):
        self.disk, self.job, self.has_run = self.disk.after_crash(), None, False
        self.store = GroupStore.open(self.disk, DIRECTORY, SETTINGS, lambda action: action())
        for index in range(self.store.covered.index + 1, len(self.log) + 1):
            self.log[index - 1](self.store, EntryId(1, index))

    def begin(self, *, flushes, **how):
        if self.job is None:
            self.store.files.use_splits(self.splits)
            last = EntryId(1, len(self.log))
            self.job = self.store.jobs.begin_flush(last, b"") if flushes else self.store.jobs.begin_compaction(**how)
        return self.job is not None

    def go_on(self):
        if self.job is not None and not self.has_run:
            self.job.run()
            self.has_run = True
        elif self.job is not None:
            self.job.finish()
            self.job, self.has_run = None, False

    def finish(self):
        while self.job is not None:
            self.go_on()

    def flush(self):
        self.finish()
        self.begin(flushes=True)
        self.finish()

    def compact(self, **how):
        self.finish()
        for _ in range(200):
            if not self.begin(flushes=False, **how):
                return
            self.finish()
        raise AssertionError("compactions are chosen for ever")

    @contextlib.contextmanager
    def snapshot(self):
        snapshot = self.store.snapshots.take()
        yield snapshot
        self.store.snapshots.release(snapshot)


class Group:
    """Two replicas and their model: the type and the points of each series."""

    def __init__(self, buckets):
        self.log, self.series, self.held, self.expired = [], {}, set(buckets), LEAST_TIME
        self.replicas = [Replica(self.log), Replica(self.log)]
        self.apply(SetStorageGroupPlan(DATABASE))

    def enter(self, step):
        self.log.append(step)
        for replica in self.replicas:
            step(replica.store, EntryId(1, len(self.log)))

    def apply(self, plan, buckets=None):
        self.enter(lambda store, entry_id: store.apply(entry_id, plan, buckets))

    def matching(self, pattern, buckets):
        return [path for path in self.series if path_matches(pattern, path) and is_in(split_series(path)[0], buckets)]

    def release(self, buckets):
        self.held -= buckets
        for path in self.matching(DATABASE, buckets):
            del self.series[path]
        if self.held:
            self.enter(lambda store, entry_id: store.release_buckets(entry_id, DATABASE, buckets))
        else:
            self.enter(lambda store, entry_id: store.release_databases(entry_id, [DATABASE]))


@dataclass
class Move:
    number: int
    source: Group
    target: Group
    buckets: frozenset
    is_installed: bool = False

    def split(self):
        return tuple(self.number * (bucket in self.buckets) for bucket in range(BUCKETS))


class World:
    def __init__(self, random):
        self.random, self.happened, self.moves, self.count = random, Counter(), [], 0
        self.groups = [Group(USED[:4]), Group(USED[4:5]), Group(USED[5:])]

    def run(self, steps):
        actions = {
            self.write: 16, self.write_rare: 0.5, self.delete: 3, self.delete_series: 3, self.expire: 0.5,
            self.begin_flush: 6, self.begin_compaction: 6, self.go_on: 10, self.plan_move: 4, self.go_on_moving: 9,
            self.restart: 1, self.install_snapshot: 0.5, self.check_one: 3,
        }  # fmt: skip
        for action in self.random.choices(list(actions), list(actions.values()), k=steps):
            action()
        while self.moves:
            self.go_on_moving()
        for group in self.groups:
            self.check(group, replica := self.random.choice(group.replicas))
            self.check_cleaned(group, replica)

    def next_number(self):
        self.count += 1
        return self.count

    def served(self, group):
        return group.held.difference(*(move.buckets for move in self.moves if move.is_installed))

    def replica(self):
        return self.random.choice(self.random.choice(self.groups).replicas)

    def devices(self):
        """A group, and the devices that it takes rows of."""
        group = self.random.choice(self.groups)
        return group, [device for device in DEVICES if bucket_of(device) in self.served(group)]

    def send(self, group, rows):
        """Write rows, each a device, a time and names. Missing series get a random type."""
        cells = []
        for device, time, names in rows:
            cells.append((device, time, {}))
            for name in names:
                if (path := f"{device}.{name}") not in group.series:
                    group.series[path] = self.random.choice(TYPES), {}
                    group.apply(create(path, group.series[path][0]))
                data_type, points = group.series[path]
                points[time] = cells[-1][2][name, data_type] = self.next_number()
        if len(cells) == 1:
            ((device, time, values),) = cells
            group.apply(InsertPlan(time, device, tuple(name for name, _ in values), tuple(map(str, values.values()))))
        elif cells:
            group.apply(block(DATABASE, cells))

    def time(self, group):
        return self.random.randint(max(0, group.expired + 1), 12)

    def write(self):
        group, devices = self.devices()
        chosen = self.random.choices(devices, k=self.random.choice((1, 4, 12))) if devices else []
        names = partial(self.random.choice, (NAMES, NAMES, NAMES[:1], NAMES[1:]))
        self.send(group, [(device, self.time(group), names()) for device in chosen])

    def write_rare(self):
        """So many columns with one value each make a sparse file."""
        group, devices = self.devices()
        self.send(group, [(self.random.choice(devices), self.time(group), [name]) for name in RARE_NAMES if devices])

    def deleted(self):
        """A group, a pattern, and its buckets. None if the delete needs no buckets; empty if it must wait."""
        group = self.random.choice(self.groups)
        served = frozenset(bucket for bucket in self.served(group) if self.random.random() < 0.8)
        pattern = self.random.choice([*PATTERNS, *(path for path in group.series if split_series(path)[1] in NAMES)])
        return group, pattern, None if served and served == group.held else served

    def delete(self):
        group, pattern, buckets = self.deleted()
        first, last = sorted(self.random.choices((LEAST_TIME, *range(12), GREATEST_TIME), k=2))
        if buckets != frozenset() and self.random.random() < 0.4:
            self.delete_times(group, pattern, buckets)
        elif buckets != frozenset():
            group.apply(DeletePlan(last, pattern, first), buckets)
            self.forget(group, group.matching(pattern, buckets), first, last)

    def delete_times(self, group, pattern, buckets):
        """The plan also lists the series of other buckets, which must keep their points."""
        if not group.held:
            return
        spans = SpanList.of((time, time) for time in sorted(self.random.sample(range(12), 4)))
        names = {}
        for device, name in map(split_series, group.matching(pattern, None)):
            names[device] = (*names.get(device, ()), name)
        deleted = tuple(DeletedTimes(device, own, spans) for device, own in names.items())
        group.apply(DeleteTimesPlan(DATABASE, deleted), buckets)
        for first, last in spans:
            self.forget(group, group.matching(pattern, buckets), first, last)

    @staticmethod
    def forget(group, paths, first, last):
        for path in paths:
            data_type, points = group.series[path]
            group.series[path] = data_type, {time: value for time, value in points.items() if not first <= time <= last}

    def delete_series(self):
        group, pattern, buckets = self.deleted()
        if buckets != frozenset():
            group.apply(DeleteTimeseriesPlan(pattern), buckets)
            for path in group.matching(pattern, buckets):
                del group.series[path]

    def expire(self):
        group, until = self.random.choice(self.groups), self.random.randint(0, 5)
        if group.held and group.held == self.served(group):
            group.apply(ExpirePlan(DATABASE, until))
            group.expired = until
            self.forget(group, list(group.series), LEAST_TIME, until)

    def begin_flush(self):
        self.replica().begin(flushes=True)

    def begin_compaction(self):
        self.replica().begin(flushes=False, may_fold=self.random.random() < 0.3)

    def go_on(self):
        self.replica().go_on()

    def restart(self):
        replica = self.replica()
        if replica.job is not None and not replica.has_run:
            replica.disk.crash_in = self.random.randint(0, 12)
            with contextlib.suppress(Crash):
                replica.job.run()
        replica.restart()

    def install_snapshot(self):
        sender, receiver = self.random.sample(self.random.choice(self.groups).replicas, 2)
        sender.flush()
        receiver.finish()
        with sender.snapshot() as snapshot:
            staged = {
                file.directory_path: f"{receiver.store.snapshots.stage_directory('s')}/{id(file)}"
                for file in snapshot.files
            }
            for file in snapshot.files:
                receiver.disk.write_durably(staged[file.directory_path], sender.disk.read(file.path))
            receiver.store.jobs.install(type(snapshot.manifest).decode(snapshot.manifest.encode()), staged)
        self.happened["snapshot"] += 1

    def plan_move(self):
        source, target = self.random.sample(self.groups, 2)
        free = sorted(source.held.difference(*(move.buckets for move in self.moves)))
        if free:
            buckets = frozenset(self.random.sample(free, self.random.randint(1, min(3, len(free)))))
            self.moves.append(Move(self.next_number(), source, target, buckets))
            # The other replica has not heard of the move, and keeps mixed files.
            self.use_splits(source, self.random.choice(source.replicas))

    def use_splits(self, group, replica):
        splits = [move.split() for move in self.moves if move.source is group]
        replica.splits = {DATABASE: tuple(map(sum, zip(*splits, strict=True)))} if splits else {}

    def go_on_moving(self):
        if not self.moves:
            return
        move = self.random.choice(self.moves)
        if not move.is_installed:
            self.install(move, self.pulled(move))
            return
        loser = move.source if self.random.random() < 0.8 else move.target
        self.happened.update(f"release during {type(replica.job).__name__}" for replica in loser.replicas)
        loser.release(move.buckets)
        move.target.enter(lambda store, entry_id: store.end_move(entry_id, move.number))
        self.moves.remove(move)
        for replica in move.source.replicas:
            if replica.splits:
                self.use_splits(move.source, replica)

    def pulled(self, move):
        """The content of a move, whose files all replicas of the target now have."""
        giver, parts = self.random.choice(move.source.replicas), {DATABASE: move.buckets}
        giver.flush()
        try:
            offer = giver.store.snapshots.offer_move(parts)
        except Busy:
            self.use_splits(move.source, giver)
            giver.compact(only_splits=True)
            self.happened["split"] += 1
            offer = giver.store.snapshots.offer_move(parts)
        content = MoveContent.decode(offer.content.encode())
        self.happened["sparse"] += any(
            each.index.is_sparse and each.file in content.files for each in offer.snapshot.files
        )
        for replica in move.target.replicas:
            staging = replica.store.moves.staging(move.number)
            staging.begin(content)
            for file in content.files:
                replica.disk.write_durably(staging.path_of(file), giver.disk.read(f"{DIRECTORY}/{file.directory_path}"))
        giver.store.snapshots.release(offer.snapshot)
        return content

    def install(self, move, content):
        source, target = move.source, move.target
        self.happened.update(f"install during {type(replica.job).__name__}" for replica in target.replicas)
        target.enter(lambda store, entry_id: store.install_move(entry_id, move.number, content, [DATABASE]))
        target.expired = min(target.expired, source.expired) if target.held else source.expired
        target.held |= move.buckets
        for path in source.matching(DATABASE, move.buckets):
            target.series[path] = source.series[path][0], dict(source.series[path][1])
        move.is_installed = True
        self.check(target, self.random.choice(target.replicas))

    def check_one(self):
        group = self.random.choice(self.groups)
        self.check(group, self.random.choice(group.replicas))

    def check(self, group, replica):
        store, types = replica.store, {path: data_type for path, (data_type, _) in sorted(group.series.items())}
        assert types == {schema.path: schema.data_type for schema in store.schema.series("root")}
        listing = Listing("root.**", False, Kind.SERIES, in_creation_order=self.random.random() < 0.5)
        assert list(types) == sorted(row.path for row in store.schema.listed(DATABASE, listing))
        assert len(types) == total(store.schema.listed(DATABASE, replace(listing, summed_level=1)))
        first, last = self.random.choice([(LEAST_TIME, GREATEST_TIME), sorted(self.random.choices(range(13), k=2))])
        of_last = frozenset({Function.LAST_VALUE, Function.MAX_TIME})
        functions = self.random.choice([frozenset(PLAIN), of_last, frozenset({Function.COUNT})])
        expected = {}
        for path, (data_type, points) in group.series.items():
            assert sorted(points.items()) == read_all(store, path), path
            inside = sorted(point for point in points.items() if first <= point[0] <= last)
            assert max(inside, default=None) == last_point(store, path, data_type, first, last), path
            expected |= {(path, function): [PLAIN[function](inside)] if inside else [] for function in functions}
        assert not types or expected == aggregated(store, types, functions, (first, last))

    def check_cleaned(self, group, replica):
        """When all work is done, the disk has nothing of other buckets, and no release is remembered."""
        replica.splits = {}
        for _ in range(2):
            replica.flush()
            replica.compact(may_fold=True)
        with replica.snapshot() as snapshot:
            assert group.held >= {bucket_of(device) for file in snapshot.files for device in file.index.devices}
            assert len(snapshot.files) == len({file.file.digest for file in snapshot.files})
            assert {file.path for file in snapshot.files} == {name for name in replica.disk.files if ".parquet" in name}
            # The oldest points of a file may stay until more of them expire, and keep the deletions behind them.
            if not any(each.since == LEAST_TIME and each.until < 12 for each in snapshot.manifest.deletions):
                assert () == snapshot.manifest.deletions
        assert [] == replica.store.moves.staged()
        self.check(group, replica)


def test_the_devices_have_different_buckets():
    assert len(DEVICES) == len(USED)


@settings(max_examples=settings().max_examples // 12)
@given(seed=st.integers(0, 2**32))
def test_replicas_hold_what_the_model_holds_while_buckets_move(seed):
    World(Random(seed)).run(steps=150)


@pytest.mark.long
def test_the_random_moves_reach_every_corner():
    happened = Counter()
    for seed in range(3):
        world = World(Random(seed))
        world.run(steps=150)
        happened += world.happened
    during = {f"{step} during {job}" for step in ("install", "release") for job in ("FlushJob", "CompactionJob")}
    assert during | {"split", "sparse", "snapshot"} <= set(happened), happened


def moved(world, source, target, buckets):
    move = Move(world.next_number(), source, target, frozenset(buckets))
    world.install(move, world.pulled(move))
    source.release(move.buckets)


def test_rows_of_a_series_that_was_deleted_before_a_release_hide_none_that_come_back():
    world = World(Random(0))
    home, away, _ = world.groups
    device, other = [device for device in DEVICES if bucket_of(device) in home.held][:2]
    world.random.choice = lambda choices: choices[0]
    world.send(home, [(each, time, ["s"]) for each in (device, other) for time in range(3)])
    home.replicas[1].flush()
    home.apply(DeleteTimeseriesPlan(f"{device}.s"))
    del home.series[f"{device}.s"]
    moved(world, home, away, [bucket_of(device)])
    world.send(away, [(device, 1, ["s"])])
    moved(world, away, home, [bucket_of(device)])
    world.check(home, home.replicas[1])


def both_series_and_device():
    """A group with the series `root.a.d.x` and, from another group, the device of that path."""
    world = World(Random(0))
    home, away = world.groups[:2] = Group([bucket_of("root.a.d")]), Group([bucket_of("root.a.d.x")])
    world.send(home, [("root.a.d", 1, ["x"]), ("root.a.d", 9, ["x"])])
    world.send(away, [("root.a.d.x", 1, ["s"]), ("root.a.d.x", 9, ["s"])])
    moved(world, away, home, away.held)
    return world, home


@pytest.mark.parametrize("in_creation_order", [True, False])
def test_a_series_and_a_device_of_one_path_are_each_listed_once(in_creation_order):
    _, group = both_series_and_device()
    rows = group.replicas[0].store.schema.listed(DATABASE, Listing("root.**", False, Kind.SERIES, in_creation_order))
    assert ["root.a.d.x", "root.a.d.x.s"] == [row.path for row in rows]


def test_a_series_and_a_device_of_one_path_both_expire_by_a_pattern():
    world, group = both_series_and_device()
    group.apply(ExpirePlan(DATABASE, 0, (("root.a", 0), ("root.a.**", 5), ("root.a.e", 0))))
    world.forget(group, list(group.series), LEAST_TIME, 5)
    world.check(group, group.replicas[0])


def test_a_file_without_room_or_with_damage_is_not_cut_and_the_move_waits():
    world = World(Random(0))
    group = world.groups[0]
    world.send(group, [(device, 1, [f"s{bucket_of(device)}"]) for device in DEVICES if bucket_of(device) in group.held])
    move, replica = Move(1, group, world.groups[1], frozenset(USED[:1])), group.replicas[0]
    replica.flush()
    replica.splits = {DATABASE: move.split()}
    assert not replica.begin(flushes=False, most_bytes=100, only_splits=True)
    (path,) = [name for name in replica.disk.files if name.endswith(".parquet")]
    replica.disk.files[path][10] ^= 1
    replica.compact(only_splits=True)
    assert replica.store.health.damage is not None
    with pytest.raises(Busy, match=r"still being divided for the move$"):
        replica.store.snapshots.offer_move({DATABASE: move.buckets})


def test_a_replica_that_has_not_split_a_file_gives_back_the_room_of_even_a_few_released_rows():
    group = Group(range(BUCKETS))
    for device, rows in (("root.a.e", 30), ("root.a.f", 1)):
        group.apply(create(f"{device}.s", DataType.INT32))
        for _ in range(rows):
            group.apply(InsertPlan(len(group.log) % 4, device, ("s",), ("1",)))
    for number in range(9):
        group.apply(create(f"root.a.o{number}.s", DataType.INT32))
        group.apply(InsertPlan(0, f"root.a.o{number}", ("s",), ("1",)))
    replica = group.replicas[0]
    replica.flush()
    group.release(frozenset({bucket_of("root.a.f")}))
    replica.flush()
    replica.compact()
    with replica.snapshot() as snapshot:
        stored = {bucket for file in snapshot.manifest.files for bucket in file.facts.shares.buckets}
    assert bucket_of("root.a.e") in stored
    assert bucket_of("root.a.f") not in stored


@pytest.mark.parametrize(("devices", "is_merged"), [(12, False), (2, True)])
def test_large_regions_without_a_common_bucket_are_not_merged(devices, is_merged):
    group = Group(range(BUCKETS))
    replica = group.replicas[0]
    by_bucket = {bucket_of(device): device for device in (f"root.a.n{number}" for number in range(99))}
    names = sorted(by_bucket.values())
    for region in range(4):
        for device in names[region * devices : (region + 1) * devices]:
            group.apply(create(f"{device}.s", DataType.INT32))
            group.apply(InsertPlan(0, device, ("s",), ("1",)))
        replica.flush()
    replica.compact(may_fold=True)
    with replica.snapshot() as snapshot:
        assert (1 if is_merged else 4) == len(snapshot.manifest.files)
