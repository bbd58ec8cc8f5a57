"""A store beside its model, under random steps."""

import contextlib
import math
import struct
from collections import Counter
from random import Random
from typing import Any

from iotdb_cluster.errors import RequestError
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.filters import And, Compare, CompareOp, FilterKind, GroupByWindows, Not, Or, Scalar, ValueClass
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.plans import (
    ChangePropertiesPlan,
    CreateSeriesPlan,
    DeletePlan,
    DeleteStorageGroupPlan,
    DeleteTimeseriesPlan,
    DeleteTimesPlan,
    ExpirePlan,
    InsertPlan,
    SetStorageGroupPlan,
    WidenPlan,
    WidenStep,
)
from iotdb_cluster.types.precision import GREATEST_TIME
from iotdb_cluster.types.schema import DataType, Measurement
from iotdb_cluster.types.span_lists import DeletedTimes, SpanList
from iotdb_cluster.types.spans import union
from iotdb_cluster.types.widening import keeping_widening
from tests.storage.timeseries.content_hash import content_hash
from tests.storage.timeseries.timeseries_disk import Crash, MemoryDisk
from tests.storage.timeseries.timeseries_model import (
    Model,
    apply_both,
    as_text,
    block,
    comparable,
    create,
    fulfils,
    last_point,
    read_all,
    sparse_block,
    tablet,
)

SETTINGS = StoreSettings(
    rows_per_row_group=4,
    piece_cells=8,
    least_group_rows=3,
    group_text_bytes=100,
    statistics_rows=2,
    scaled_rows=2,
    hour_points=1,
    hours_per_day=86_400_000 // 4,
    kind_cells=2,
    partition_cells=30,
    partitions_per_day=86_400_000 // 4,
    page_files=2,
    start_files=2,
    batch_files=2,
    index_cache_bytes=20_000,
    compact_at_tiers=2,
    compact_at_deletions=2,
    compacted_max_cells=40,
    column_cache_bytes=2000,
)
DATABASES = ("root.a", "root.b.c")
DEVICES = ("root.a.d", "root.a.e", "root.a.d.x", "root.b.c.d")
NAMES = ("s", "t", "S", "time")
PATTERNS = ("root", "root.a", "root.a.d", "root.*.d", "root.a.*.s", "root.a.d.s", "root.b.c.d.t", "root.*.*.*.s")
TIMES = (*range(25), -(1 << 63), -1, 10**12, (1 << 63) - 1)
SPECIAL: dict[DataType, tuple[Any, ...]] = {
    DataType.BOOLEAN: (True, False),
    DataType.INT32: (0, 1, -7, 2**31 - 1, -(2**31)),
    DataType.INT64: (0, -3, 2**53 + 1, 2**63 - 1, -(2**63)),
    DataType.FLOAT: (0.0, -0.0, 1.5, math.nan, math.inf, -math.inf, struct.unpack("<f", b"\x01\0\0\0")[0]),
    DataType.DOUBLE: (0.0, -0.0, 0.1, math.nan, math.inf, -math.inf, 5e-324, 1e308),
    DataType.TEXT: (b"", b"a", b"a\0", "é".encode(), b"\xff", b"long" * 20),
}
WEIGHTS = {
    "tablet": 12,
    "row": 12,
    "block": 12,
    "create_many": 2,
    "delete": 4,
    "delete_times": 4,
    "begin_flush": 8,
    "begin_compaction": 6,
    "go_on": 20,
    "filtered": 4,
    "create": 3,
    "change_properties": 2,
    "widen": 4,
    "delete_series": 1,
    "expire": 1,
    "expire_by_rules": 2,
    "delete_database": 1,
    "create_database": 1,
    "crash": 2,
    "install_elsewhere": 1,
}


class World:
    """A store, its log, and the model of everything that was logged."""

    def __init__(self, random: Random) -> None:
        self.random = random
        self.disk = MemoryDisk()
        self.log: list[Any] = []
        self.model = Model()
        self.job: Any = None
        self.ran = False
        self.happened: Counter[str] = Counter()
        self.store = self.opened()
        for path in DATABASES:
            self.write(SetStorageGroupPlan(path))
        for device in DEVICES[:2]:
            for name in NAMES[:3]:
                self.write(create(f"{device}.{name}", random.choice(list(DataType))))

    def run(self, steps: int) -> None:
        names, weights = zip(*WEIGHTS.items(), strict=True)
        for name in self.random.choices(names, weights, k=steps):
            getattr(self, name)()
            if name not in ("tablet", "row", "block", "create") or self.random.random() < 0.2:
                self.check()
        self.check()

    def opened(self) -> GroupStore:
        return GroupStore.open(self.disk, "data/7", SETTINGS, lambda action: action())

    def write(self, plan: Any) -> None:
        self.log.append(plan)
        apply_both(self.store, self.model, EntryId(1, len(self.log)), plan)

    def values(self, data_type: DataType, count: int) -> list[Any]:
        return self.random.choices(SPECIAL[data_type], k=count)

    def known(self, device: str) -> list[str]:
        return [path for path in sorted(self.model.types) if path.rpartition(".")[0] == device]

    def pattern(self) -> str:
        return self.random.choice([*PATTERNS, *(sorted(self.model.types) * 2)])

    def create_database(self) -> None:
        self.write(SetStorageGroupPlan(self.random.choice(DATABASES)))

    def create(self) -> None:
        path = f"{self.random.choice(DEVICES)}.{self.random.choice(NAMES)}"
        self.write(create(path, self.random.choice(list(DataType))))

    def tablet(self) -> None:
        device = self.random.choice(DEVICES)
        times = self.random.choices(TIMES, k=self.random.randint(1, 9))
        paths = [path for path in self.known(device) if self.random.random() < 0.8]
        types = {path.rpartition(".")[2]: self.model.types[path] for path in paths}
        if types:
            self.write(tablet(device, {name: (t, self.values(t, len(times))) for name, t in types.items()}, times))

    def row(self) -> None:
        device = self.random.choice(DEVICES)
        known = self.known(device)
        if known:
            paths = self.random.choices(known, k=self.random.randint(1, 3))
            texts = [as_text(self.values(self.model.types[p], 1)[0], self.model.types[p]) for p in paths]
            if self.random.random() < 0.1:
                texts[-1] = "nothing that converts"
            names = tuple(path.rpartition(".")[2] for path in paths)
            self.write(InsertPlan(self.random.choice(TIMES), device, names, tuple(texts)))

    def block(self) -> None:
        database = self.random.choice(DATABASES)
        devices = [device for device in DEVICES if device.startswith(database)]
        rows = []
        for _ in range(self.random.randint(1, 8)):
            device, cells = self.random.choice(devices), {}
            for name in self.random.sample(NAMES, self.random.randint(1, 3)):
                data_type = self.model.types.get(f"{device}.{name}")
                if data_type is None or self.random.random() < 0.05:
                    data_type = self.random.choice(list(DataType))
                if f"{device}.{name}" in self.model.types or self.random.random() < 0.05:
                    cells[name, data_type] = self.values(data_type, 1)[0]
            if cells:
                rows.append((device, self.random.choice(TIMES), cells))
        if rows:
            self.write((block if len(rows) % 2 else sparse_block)(database, rows))

    def create_many(self) -> None:
        database = self.random.choice(DATABASES)
        devices = tuple(device for device in DEVICES if device.startswith(database))
        names = self.random.sample(NAMES, 2)
        new = tuple(Measurement(name, self.random.choice(list(DataType))) for name in names)
        self.write(CreateSeriesPlan(database, devices, new))

    def delete(self) -> None:
        first, last = sorted(self.random.choices(TIMES, k=2))
        if self.random.random() < 0.5:
            self.write(DeletePlan(last, self.pattern()))
        else:
            self.write(DeletePlan(self.random.choice((last, GREATEST_TIME)), self.pattern(), first))

    def delete_times(self) -> None:
        random, deleted = self.random, []
        for device in random.sample(DEVICES[:3], random.randint(1, 3)):
            names = tuple(random.sample(NAMES, random.randint(1, len(NAMES))))
            times = random.sample(TIMES, random.randint(1, 12))
            deleted.append(DeletedTimes(device, names, SpanList.of(union((time, time) for time in times))))
        self.write(DeleteTimesPlan("root.a", tuple(deleted)))

    def expire(self) -> None:
        self.write(ExpirePlan(self.random.choice(DATABASES), self.random.choice((-2, 3, 5, 9, 14))))

    def expire_by_rules(self) -> None:
        rules = ["root.a", "root.a.**", *self.random.sample([*DEVICES[:3], "root.a.d.**"], self.random.randint(1, 3))]
        times = {rule: self.random.choice((-2, 3, 5, 9)) for rule in sorted(rules)}
        allows_exceptions = self.random.random() < 0.8
        self.write(ExpirePlan("root.a", min(times.values()), tuple(times.items()), allows_exceptions=allows_exceptions))

    def change_properties(self) -> None:
        """Of a series, now and then of none, and from what it does not have."""
        path = self.random.choice([*sorted(self.model.types), "root.a.d.none"])
        before = self.model.props.get(path, ()) if self.random.random() < 0.8 else (("tag:x", "other"),)
        after = (("alias", self.random.choice(NAMES)), ("tag:x", str(len(self.log))))
        self.write(ChangePropertiesPlan(path, before, after))

    def widen(self) -> None:
        """Often of a series that can be widened. A store leaves the check of its older integers to the sender."""
        types = self.model.types
        narrow = [path for path in sorted(types) if types[path] in (DataType.INT32, DataType.INT64, DataType.FLOAT)]
        path = self.random.choice([*narrow * 5, *sorted(types), "root.a.d.none"])
        before = types.get(path)
        data_type = self.random.choice((DataType.INT64, DataType.DOUBLE, DataType.DOUBLE))
        for step, share in ((WidenStep.WATCH, 0.7), (WidenStep.CANCEL, 0.1), (WidenStep.FINISH, 0.9)):
            if self.random.random() < share:
                self.write(WidenPlan(path, data_type, step, self.random.choice("aaaaab")))
                self.random.choice((self.row, self.block))()
        if types.get(path) is not before:
            self.happened["widening"] += 1

    def delete_series(self) -> None:
        self.write(DeleteTimeseriesPlan(self.pattern()))

    def delete_database(self) -> None:
        self.write(DeleteStorageGroupPlan(self.random.choice(DATABASES)))

    def begin_flush(self) -> None:
        if self.job is None:
            self.job, self.ran = (
                self.store.jobs.begin_flush(EntryId(1, len(self.log)), b"context %d" % len(self.log)),
                False,
            )

    def begin_compaction(self) -> None:
        if self.job is None:
            self.job, self.ran = self.store.jobs.begin_compaction(may_fold=self.random.random() < 0.5), False
            self.happened["compaction" if self.job else "nothing to compact"] += 1

    def go_on(self) -> None:
        if self.job is None:
            return
        if not self.ran:
            self.job.run()
            self.ran = True
        else:
            self.job.finish()
            self.happened[type(self.job).__name__] += 1
            self.job = None

    def crash(self) -> None:
        if self.job is not None and not self.ran:
            self.disk.crash_in = self.random.randint(0, 12)
            with contextlib.suppress(Crash):
                self.job.run()
        self.disk = self.disk.after_crash()
        self.job = None
        self.store = self.opened()
        self.happened["crash"] += 1
        if self.store.covered.index:
            assert b"context %d" % self.store.covered.index == self.store.context
        for number, plan in enumerate(self.log[self.store.covered.index :], self.store.covered.index + 1):
            with contextlib.suppress(RequestError):
                self.store.apply(EntryId(1, number), plan)

    def install_elsewhere(self) -> None:
        """Go on with another member, which was sent a snapshot and the log behind it."""
        snapshot = self.store.snapshots.take()
        disk = MemoryDisk()
        other = GroupStore.open(disk, "data/7", SETTINGS, lambda action: action())
        staged = {}
        for file in snapshot.files:
            staged[file.directory_path] = f"{other.snapshots.stage_directory('s')}/{len(staged)}"
            disk.write_durably(staged[file.directory_path], self.disk.read(file.path))
        self.store.snapshots.release(snapshot)
        other.jobs.install(snapshot, staged)
        assert snapshot.covered == other.covered == other.applied
        for number, plan in enumerate(self.log[other.covered.index :], other.covered.index + 1):
            with contextlib.suppress(RequestError):
                other.apply(EntryId(1, number), plan)
        assert content_hash(self.store) == content_hash(other)
        self.disk, self.store, self.job = disk, other, None
        self.happened["install"] += 1

    def filtered(self) -> None:
        condition, together = self.time_filter(3), self.random.randint(1, 7)
        for path, points in self.model.points.items():
            expected = [(t, v) for t, v in sorted(points.items()) if fulfils(condition, t, v)]
            assert comparable(expected) == comparable(read_all(self.store, path, condition, together)), condition

    def time_filter(self, depth: int) -> Any:
        kind = self.random.randint(0, 5 if depth else 2)
        match kind:
            case 0:
                start, end = self.random.choices(TIMES, k=2)
                return GroupByWindows(self.random.randint(1, 5), self.random.randint(1, 9), start, end)
            case 3:
                return Not(self.time_filter(depth - 1))
            case 4:
                return And(self.time_filter(depth - 1), self.time_filter(depth - 1))
            case 5:
                return Or(self.time_filter(depth - 1), self.time_filter(depth - 1))
        constant = Scalar(ValueClass.LONG, self.random.choice(TIMES))
        return Compare(self.random.choice(list(CompareOp)), FilterKind.TIME, constant)

    def check(self) -> None:
        assert sorted(self.model.databases) == self.store.schema.databases()
        assert self.model.types == {schema.path: schema.data_type for schema in self.store.schema.series("root")}
        assert self.model.props == {
            schema.path: keeping_widening(schema.props, ()) for schema in self.store.schema.series("root")
        }
        for path, points in self.model.points.items():
            assert comparable(sorted(points.items())) == comparable(read_all(self.store, path)), path
            for time in [*list(points)[:2], 5]:
                assert repr(points.get(time)) == repr(self.store.reads.value_at(path, time)), (path, time)
                last = max((pair for pair in points.items() if pair[0] <= time), default=None, key=lambda pair: pair[0])
                assert repr(last) == repr(last_point(self.store, path, self.model.types[path], -(1 << 63), time))
        if self.job is None:
            snapshot = self.store.snapshots.take()
            named = {file.path for file in snapshot.files}
            self.store.snapshots.release(snapshot)
            left = set(self.disk.files) - named - {"data/7/manifest", "data/7/checksums"}
            left -= {f"data/7/{page.name}" for page in self.store.files.catalog.page_files.values()}
            left = {name for name in left if not name.startswith("data/7/summaries/")}
            assert all(name.startswith("data/7/schema-") for name in left) and len(left) <= 1
