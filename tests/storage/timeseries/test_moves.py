"""Databases move from one store to another that has others, over restarts, power cuts and repeated steps."""

import contextlib
from dataclasses import replace
from random import Random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.cluster.transfer.pull import PART_SUFFIX, pull_file, pulled_bytes
from iotdb_cluster.errors import Corruption, MalformedInput, RequestError
from iotdb_cluster.pending import drive
from iotdb_cluster.storage.timeseries import store_moves
from iotdb_cluster.storage.timeseries.jobs.check import set_aside
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent, narrowed
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.plans import DeletePlan, DeleteTimeseriesPlan, ExpirePlan, InsertPlan, SetStorageGroupPlan
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.schema import DataType
from tests.sim.disk import SimDisk, SimulatedCrash
from tests.storage.timeseries.content_hash import content_hash
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import Model, apply_both, comparable, create, read_all, tablet

I, D = DataType.INT32, DataType.DOUBLE  # noqa: E741
MOVE = 7
SETTINGS = StoreSettings(rows_per_row_group=4, compact_at_tiers=2, compact_at_deletions=2)


class Side:
    """One of the two stores: a log, a model of it, and a disk that may be asked to fail."""

    def __init__(self, directory: str, disk: Any = None) -> None:
        self.directory = directory
        self.disk = MemoryDisk() if disk is None else disk
        self.log: list[Any] = []
        self.model = Model()
        self.store = self.opened()

    def opened(self) -> GroupStore:
        return GroupStore.open(self.disk, self.directory, SETTINGS, lambda action: action())

    @property
    def last(self) -> EntryId:
        return EntryId(1, len(self.log))

    def write(self, *plans: Any) -> None:
        for plan in plans:
            self.log.append(plan)
            apply_both(self.store, self.model, self.last, plan)

    def enter(self, step: Any) -> None:
        """Log a step of a move: something that is called with the store and its own place in the log."""
        self.log.append(step)
        step(self.store, self.last)

    def flush(self) -> None:
        self.finish(self.store.jobs.begin_flush(self.last, b""))

    def compact(self) -> bool:
        job = self.store.jobs.begin_compaction()
        if job is not None:
            self.finish(job)
        return job is not None

    @staticmethod
    def finish(job: Any) -> None:
        job.run()
        job.finish()

    def restart(self) -> None:
        self.store = self.opened()
        for index in range(self.store.covered.index + 1, len(self.log) + 1):
            entry = self.log[index - 1]
            if callable(entry):
                entry(self.store, EntryId(1, index))
            else:
                with contextlib.suppress(RequestError):
                    self.store.apply(EntryId(1, index), entry)

    def check(self) -> None:
        assert sorted(self.model.databases) == self.store.schema.databases()
        assert sorted(self.model.types) == [schema.path for schema in self.store.schema.series("root")]
        for path, points in self.model.points.items():
            assert comparable(sorted(points.items())) == comparable(read_all(self.store, path)), path

    def receive(self, model: Model, paths: tuple[str, ...]) -> None:
        """What the model of a target is behind an install."""
        self.model.databases |= set(paths)
        self.model.expired.update((path, until) for path, until in model.expired.items() if path in paths)
        for path, data_type in model.types.items():
            if any(path.startswith(f"{database}.") for database in paths):
                self.model.types[path], self.model.props[path] = data_type, model.props[path]
                self.model.points[path] = dict(model.points[path])

    def lose(self, paths: tuple[str, ...]) -> None:
        """What the model is behind a release."""
        self.model.databases -= set(paths)
        self.model.expired = {path: until for path, until in self.model.expired.items() if path not in paths}
        for path in [p for p in self.model.types if any(p.startswith(f"{database}.") for database in paths)]:
            del self.model.types[path], self.model.props[path], self.model.points[path]

    def files(self) -> set[str]:
        databases = [name for name in self.disk.list_directory(self.directory) if name.startswith("root.")]
        return {
            f"{database}/{name}"
            for database in databases
            for name in self.disk.list_directory(f"{self.directory}/{database}")
        }

    def named(self) -> set[str]:
        snapshot = self.store.snapshots.take()
        self.store.snapshots.release(snapshot)
        return {file.directory_path for file in snapshot.files}


def copy(staging: Any, file: Any, data: bytes, piece: int = 1 << 20) -> None:
    async def read(offset: int) -> bytes:
        return data[offset : offset + piece]

    drive(pull_file(staging.disk, file, staging.path_of(file), read), MonotonicClock())


def pull(source: Side, target: Side, content: MoveContent, piece: int = 1 << 20) -> int:
    """Bring the files of a content over, in pieces; returns how many bytes that took."""
    staging = target.store.moves.staging(MOVE)
    staging.begin(content)
    pulled = 0
    while files := staging.missing(content):
        data = source.disk.read(f"{source.directory}/{files[0].directory_path}")
        pulled += len(data) - pulled_bytes(staging.disk, staging.path_of(files[0]))
        # What a power cut tore is pulled from its beginning.
        with contextlib.suppress(MalformedInput):
            copy(staging, files[0], data, piece)
    assert staging.is_complete(content)
    return pulled


def installing(content: MoveContent) -> Any:
    return lambda store, entry_id: store.install_move(entry_id, MOVE, content)


def releasing(paths: tuple[str, ...]) -> Any:
    return lambda store, entry_id: store.release_databases(entry_id, paths)


def ending(store: GroupStore, entry_id: EntryId) -> None:
    store.end_move(entry_id, MOVE)


def offered(source: Side, *paths: str) -> MoveContent:
    """What a source gives behind the fence; as it is read by the target, and let go of at once."""
    source.flush()
    offer = source.store.snapshots.offer_move(dict.fromkeys(paths))
    source.store.snapshots.release(offer.snapshot)
    assert offer.content == MoveContent.decode(offer.content.encode())
    return offer.content


@pytest.fixture
def source() -> Side:
    """Three databases in several files, with deletions that reach over all of them, and points in memory."""
    side = Side("data/1")
    for database in ("root.a", "root.b", "root.stays"):
        side.write(SetStorageGroupPlan(database), create(f"{database}.d.t", D), create(f"{database}.d.s", I))
        side.write(tablet(f"{database}.d", {"s": (I, list(range(9)))}, list(range(9))))
    side.flush()
    side.write(DeletePlan(3, "root"), DeletePlan(5, "root.*.d.s"), DeleteTimeseriesPlan("root.b.d.t"))
    side.write(InsertPlan(2, "root.a.d", ("s",), ("22",)), InsertPlan(8, "root.a.d", ("s",), ("88",)))
    side.flush()
    side.write(DeletePlan(7, "root.b.d.s"), InsertPlan(1, "root.b.d", ("s",), ("11",)))
    return side


@pytest.fixture
def target() -> Side:
    """A store with a database of its own, in files whose numbers and deletions are others."""
    side = Side("data/2")
    side.write(SetStorageGroupPlan("root.own"), create("root.own.d.s", I))
    for time in range(4):
        side.write(tablet("root.own.d", {"s": (I, [time, time])}, [time, 4]))
        side.flush()
    side.write(DeletePlan(1, "root.own"), DeletePlan(0, "root"))
    side.flush()
    side.write(InsertPlan(-5, "root.own.d", ("s",), ("5",)))
    return side


def test_what_moves_is_at_the_target_as_it_was_behind_the_fence(source: Side, target: Side) -> None:
    content = offered(source, "root.a", "root.b")
    pull(source, target, content)
    target.store.moves.prepare(MOVE, content)
    target.enter(installing(content))
    target.receive(source.model, content.paths)
    for _ in range(2):
        target.check()
        assert content_hash(source.store, content.paths) == content_hash(target.store, content.paths)
        target.restart()
    target.flush()
    target.restart()
    target.check()
    assert target.store.covered == target.last
    assert ["root.own.d.s", "root.a.d.t", "root.a.d.s", "root.b.d.s"] == [
        schema.path for schema in target.store.schema.series("root", in_creation_order=True)
    ]


def test_later_writes_deletes_and_compactions_go_on_over_moved_files(source: Side, target: Side) -> None:
    content = offered(source, "root.a", "root.b")
    pull(source, target, content)
    target.enter(installing(content))
    target.receive(source.model, content.paths)
    target.write(InsertPlan(8, "root.a.d", ("s",), ("800",)), DeletePlan(6, "root.*.d.s"))
    assert not target.compact() or target.store.covered < target.last
    target.check()
    target.flush()
    target.write(DeletePlan(7, "root.a.d.s"), create("root.b.d.t", I), InsertPlan(3, "root.b.d", ("t",), ("3",)))
    target.flush()
    while target.compact():
        target.check()
    target.restart()
    target.check()


def test_moved_files_are_compacted_only_after_a_manifest_names_them() -> None:
    """Otherwise a manifest would lose the merged file, because it does not have the database yet."""
    source, target = Side("data/1"), Side("data/2")
    source.write(SetStorageGroupPlan("root.a"), create("root.a.d.s", I))
    for time in (1, 2):
        source.write(tablet("root.a.d", {"s": (I, [time])}, [time]))
        source.flush()
    content = offered(source, "root.a")
    pull(source, target, content)
    target.enter(installing(content))
    assert not target.compact()
    target.flush()
    assert target.compact()
    assert [(1, 1), (2, 2)] == read_all(target.store, "root.a.d.s")


def test_deletions_of_a_source_touch_nothing_else_at_the_target(source: Side, target: Side) -> None:
    content = offered(source, "root.a")
    assert all(deletion.path.startswith("root.a") for deletion in content.deletions)
    pull(source, target, content)
    target.enter(installing(content))
    target.receive(source.model, content.paths)
    target.check()


@pytest.mark.parametrize(
    ("pattern", "expected"),
    [("root", "root.a.b"), ("root.*", "root.a.b"), ("root.*.b.d.*", "root.a.b.d.*"), ("root.a.b.d.'x.y'", None)],
)
def test_a_pattern_is_narrowed_to_a_database(pattern: str, expected: str | None) -> None:
    assert (expected or pattern) == narrowed(pattern, "root.a.b")


def test_what_was_pulled_before_the_fence_is_not_pulled_again(source: Side, target: Side) -> None:
    first = offered(source, "root.a", "root.b")
    everything = pull(source, target, first)
    assert first.size_bytes == everything
    source.write(InsertPlan(100, "root.a.d", ("s",), ("1",)))
    target.restart()
    rest = offered(source, "root.a", "root.b")
    assert 0 < pull(source, target, rest) < everything / 2
    target.enter(installing(rest))
    target.receive(source.model, rest.paths)
    target.check()


def test_a_file_is_pulled_further_behind_a_restart_and_a_damaged_part_from_its_beginning(
    source: Side, target: Side
) -> None:
    content = offered(source, "root.a")
    staging = target.store.moves.staging(MOVE)
    staging.begin(content)
    file = content.files[0]
    data = source.disk.read(f"{source.directory}/{file.directory_path}")
    staging.disk.append(staging.path_of(file) + PART_SUFFIX).write(data[:100])
    target.disk.durable = {path: bytes(found) for path, found in target.disk.files.items()}
    target.restart()
    staging = target.store.moves.staging(MOVE)
    assert (100, content) == (pulled_bytes(staging.disk, staging.path_of(file)), staging.content())
    with pytest.raises(MalformedInput, match="checksums"):
        copy(staging, file, data[:100] + b"x" + data[101:])
    assert 0 == pulled_bytes(staging.disk, staging.path_of(file))
    assert file in staging.missing(content)
    pull(source, target, content, piece=50)


def test_the_files_on_offer_outlive_compactions_and_the_release_until_the_offer_ends(source: Side) -> None:
    source.flush()
    offer = source.store.snapshots.offer_move({"root.a": None, "root.b": None})
    reader = source.store.reads.open_series("root.a.d.s")
    expected = comparable(sorted(source.model.points["root.a.d.s"].items()))
    source.enter(releasing(offer.content.paths))
    source.lose(offer.content.paths)
    assert source.store.jobs.wants_flush()
    source.flush()
    assert all(source.disk.exists(file.path) for file in offer.snapshot.files)
    source.store.snapshots.release(offer.snapshot)
    times, values = reader.next_batch(1000)
    assert expected == comparable(list(zip(times.tolist(), values.tolist(), strict=True)))
    reader.close()
    source.store.snapshots.release(source.store.snapshots.take())
    assert source.files() == source.named() == {path for path in source.files() if path.startswith("root.stays")}
    source.check()
    source.restart()
    source.check()


def test_a_move_that_is_aborted_leaves_nothing_behind(source: Side, target: Side) -> None:
    content = offered(source, "root.a", "root.b")
    pull(source, target, content)
    target.enter(installing(content))
    target.enter(releasing(content.paths))
    target.enter(ending)
    target.check()
    target.restart()
    target.check()
    assert target.store.jobs.wants_flush()
    target.flush()
    assert [] == target.store.moves.staged()
    assert target.files() == target.named()
    target.restart()
    target.check()


def test_the_end_of_a_move_removes_what_was_pulled_in_vain_and_nothing_else(source: Side, target: Side) -> None:
    first = offered(source, "root.a")
    pull(source, target, first)
    source.write(DeleteTimeseriesPlan("root.a.d.s"), InsertPlan(50, "root.a.d", ("t",), ("0.5",)))
    source.flush()
    while source.compact():
        pass
    content = offered(source, "root.a")
    assert set(first.files) - set(content.files)
    pull(source, target, content)
    target.enter(installing(content))
    target.receive(source.model, content.paths)
    target.enter(ending)
    target.flush()
    assert target.files() == target.named()
    assert len(content.files) == len([path for path in target.files() if path.startswith("root.a/")])
    target.restart()
    target.check()


def test_an_install_that_comes_twice_changes_nothing(source: Side, target: Side) -> None:
    content = offered(source, "root.a")
    pull(source, target, content)
    target.enter(installing(content))
    target.receive(source.model, content.paths)
    target.write(InsertPlan(8, "root.a.d", ("s",), ("1234",)))
    target.enter(installing(content))
    target.check()
    target.flush()
    target.enter(installing(content))
    target.restart()
    target.check()


def test_a_database_may_come_back(source: Side, target: Side) -> None:
    content = offered(source, "root.a")
    pull(source, target, content)
    target.enter(installing(content))
    target.receive(source.model, content.paths)
    source.enter(releasing(content.paths))
    source.lose(content.paths)
    target.enter(ending)
    target.write(DeletePlan(4, "root.a"), InsertPlan(77, "root.a.d", ("s",), ("7",)))
    back = offered(target, "root.a")
    pull(target, source, back)
    source.enter(installing(back))
    source.receive(target.model, back.paths)
    source.check()
    source.flush()
    source.restart()
    source.check()


def test_behind_the_fence_only_the_last_files_are_read(source: Side, target: Side, monkeypatch) -> None:
    bulk = offered(source, "root.a", "root.b")
    pull(source, target, bulk)
    target.store.moves.prepare(MOVE, bulk)
    source.write(create("root.a.late.s", I), InsertPlan(900, "root.a.late", ("s",), ("5",)))
    content = offered(source, "root.a", "root.b")
    pull(source, target, content)
    read, verify_file = [], store_moves.verify_file
    monkeypatch.setattr(store_moves, "verify_file", lambda *args: read.append(args[2].digest) or verify_file(*args))
    target.store.moves.prepare(MOVE, content)
    target.enter(installing(content))
    assert len(bulk.files) > len(read) > 0
    assert sorted({file.digest for file in content.files} - {file.digest for file in bulk.files}) == sorted(read)
    assert content_hash(source.store, content.paths) == content_hash(target.store, content.paths)


def test_sealed_files_outlast_a_restart_and_end_with_their_move(source: Side, target: Side) -> None:
    content = offered(source, "root.a")
    pull(source, target, content)
    assert target.store.moves.staging(MOVE).sealed() is None
    target.store.moves.staging(MOVE).seal(content)
    target.restart()
    staging = target.store.moves.staging(MOVE)
    assert content == content.without_files().with_files_of(staging.sealed())
    target.disk.files[staging.sealed_path][20] ^= 1
    assert staging.sealed() is None
    target.enter(lambda store, entry_id: store.end_move(entry_id, MOVE))
    target.flush()
    assert [] == target.disk.list_directory("data/2/moves")


def bulk_and_rest(source: Side, target: Side) -> tuple[MoveContent, MoveContent]:
    """The rest has one file more in `root.a`, one less in `root.b`, and other numbers of deletions."""
    bulk = offered(source, "root.a", "root.b")
    pull(source, target, bulk)
    source.write(InsertPlan(50, "root.a.d", ("s",), ("50",)))
    rest = offered(source, "root.a", "root.b")
    first, second = rest.databases
    renumbered = tuple(replace(file, clean=file.clean + 1) for file in second.files[1:])
    return bulk, replace(rest, databases=(first, replace(second, files=renumbered)))


def test_a_seal_names_only_the_files_that_the_bulk_lacks(source: Side, target: Side) -> None:
    bulk, rest = bulk_and_rest(source, target)
    staging = target.store.moves.staging(MOVE)
    staging.begin(rest, is_urgent=True)
    staging.seal(rest)
    assert (bulk, rest) == (staging.content(), staging.sealed())
    assert [50] == [file.min_time for file in MoveContent.decode(target.disk.read(staging.sealed_path)).files]


def test_a_bulk_after_the_seal_leaves_the_sealed_files_as_they_are(source: Side, target: Side) -> None:
    _, rest = bulk_and_rest(source, target)
    staging = target.store.moves.staging(MOVE)
    staging.seal(rest)
    staging.begin(offered(source, "root.a"))
    assert rest == staging.sealed()


def test_a_seal_counts_only_with_its_own_record(source: Side, target: Side) -> None:
    bulk, rest = bulk_and_rest(source, target)
    staging = target.store.moves.staging(MOVE)
    staging.seal(rest)
    first, second = bulk.databases
    other = replace(bulk, databases=(replace(first, files=first.files[::-1]), second))
    for record in (other.encode(), bulk.encode()[:-1]):
        target.disk.write_durably(f"data/2/moves/{MOVE}", record)
        assert staging.sealed() is None
    staging.seal(rest)
    assert rest == staging.sealed()


def test_files_of_other_databases_do_not_stand_in_for_those_of_an_install(source: Side) -> None:
    one, both = offered(source, "root.a"), offered(source, "root.a", "root.b")
    assert both.without_files().with_files_of(one) is None
    assert one == one.without_files().with_files_of(both)
    later = replace(one, databases=tuple(replace(each, incarnation=each.incarnation + 1) for each in one.databases))
    assert one.without_files().with_files_of(later) is None


def test_what_is_not_what_the_source_held_is_refused(source: Side, target: Side) -> None:
    content = offered(source, "root.a")
    pull(source, target, content)
    wide = DeletePlan(1, "root")
    broad = MoveContent(content.covered, content.databases, (replaced_path(content, wide.path),))
    with pytest.raises(MalformedInput, match="a deletion of root in a move of root.a"):
        target.store.moves.staging(MOVE).begin(broad)
    path = target.store.moves.staging(MOVE).path_of(content.files[0])
    target.disk.files[path][20] ^= 1
    with pytest.raises(Corruption, match="move-7-"):
        target.store.moves.prepare(MOVE, content)
    target.disk.remove(path)
    target.restart()
    with pytest.raises(Corruption, match="missing"):
        target.enter(installing(content))


def replaced_path(content: MoveContent, path: str) -> Any:
    deletion = content.deletions[0]
    return type(deletion)(deletion.number, path, deletion.until)


@pytest.mark.slow
@pytest.mark.long
@settings(max_examples=12)
@given(seed=st.integers(0, 2**32))
def test_random_histories_on_both_sides_move_as_they_are(seed: int) -> None:
    random = Random(seed)
    source, target = Side("data/1"), Side("data/2")
    live(source, random, ("root.a", "root.b", "root.stays"), steps=40)
    live(target, random, ("root.own",), steps=20)
    if random.random() < 0.5:
        pull(source, target, offered(source, "root.a", "root.b"))
        live(source, random, ("root.a", "root.b"), steps=10)
    content = offered(source, "root.a", "root.b")
    pull(source, target, content)
    flush = target.store.jobs.begin_flush(target.last, b"") if random.random() < 0.5 else None
    target.enter(installing(content))
    target.receive(source.model, content.paths)
    if flush is not None:
        target.finish(flush)
    target.check()
    assert content_hash(source.store, content.paths) == content_hash(target.store, content.paths)
    if random.random() < 0.5:
        target.restart()
        target.check()
    target.enter(ending)
    live(target, random, ("root.own", "root.a", "root.b"), steps=30)
    target.flush()
    assert target.files() == target.named()
    target.restart()
    target.check()


def live(side: Side, random: Random, databases: tuple[str, ...], steps: int) -> None:
    """Some time in the life of a store."""
    for database in databases:
        side.write(SetStorageGroupPlan(database))
    for _ in range(steps):
        device = f"{random.choice(databases)}.d"
        known = {path.rpartition(".")[2]: of for path, of in side.model.types.items() if path.startswith(device)}
        kind = random.choice(("create", "tablet", "tablet", "row", "delete", "series", "expire", "flush", "compact"))
        times = random.choices(range(20), k=random.randint(1, 6))
        if kind == "create" or not known:
            side.write(create(f"{device}.{random.choice('stu')}", random.choice((I, D))))
        elif kind == "tablet":
            side.write(
                tablet(device, {name: (of, [random.randint(0, 99)] * len(times)) for name, of in known.items()}, times)
            )
        elif kind == "row":
            name = random.choice(sorted(known))
            side.write(InsertPlan(times[0], device, (name,), (str(random.randint(0, 99)),)))
        elif kind == "delete":
            first = random.choice((LEAST_TIME, min(times)))
            side.write(DeletePlan(times[0], random.choice(("root", "root.*.d.s", device, f"{device}.t")), first))
        elif kind == "series":
            side.write(DeleteTimeseriesPlan(f"{device}.{random.choice('stu')}"))
        elif kind == "expire":
            side.write(ExpirePlan(random.choice(databases), random.randint(-3, 6)))
        elif kind == "flush":
            side.flush()
        else:
            side.compact()


@pytest.mark.slow
def test_a_power_cut_at_any_step_of_a_move_leaves_what_the_log_says(source: Side) -> None:
    first = offered(source, "root.a", "root.b")
    source.write(InsertPlan(100, "root.a.d", ("s",), ("1",)), DeletePlan(8, "root.b", 5))
    content = offered(source, "root.a", "root.b")
    steps: list[Any] = [
        lambda side: pull(source, side, first, piece=1500),
        lambda side: pull(source, side, content, piece=1500),
        lambda side: side.flush(),
        installing(content),
        lambda side: side.flush(),
        ending,
        lambda side: side.flush(),
        releasing(("root.b",)),
        lambda side: side.flush(),
    ]
    at, has_crashed = 0, True
    while has_crashed:
        at += 1
        disk = SimDisk(Random(at))
        side = Side("data/2", disk)
        side.write(SetStorageGroupPlan("root.own"), create("root.own.d.s", I))
        side.write(InsertPlan(1, "root.own.d", ("s",), ("1",)))
        disk.crash_at(at)
        has_crashed = False
        for step in steps:
            if "store" in step.__code__.co_varnames:
                side.enter(step)
                if step is steps[3]:
                    side.receive(source.model, content.paths)
                if step is steps[7]:
                    side.lose(("root.b",))
            else:
                try:
                    step(side)
                except SimulatedCrash:
                    has_crashed = True
                    disk.crash()
                    side.restart()
                    side.check()
                    step(side)
            side.check()
        disk.crash()
        side.restart()
        side.check()
        assert [] == side.store.moves.staged()
        assert side.files() == side.named()
    assert at > 60


def test_a_damaged_file_that_came_by_a_move_is_not_compacted_again_and_again() -> None:
    source, target = Side("data/1"), Side("data/2")
    source.write(SetStorageGroupPlan("root.a"), create("root.a.d.s", I))
    source.write(tablet("root.a.d", {"s": (I, list(range(9)))}, list(range(9))))
    content = offered(source, "root.a")
    pull(source, target, content)
    target.enter(installing(content))
    target.receive(source.model, ("root.a",))
    target.enter(ending)
    target.flush()
    target.write(DeletePlan(7, "root.a.d.s"))
    target.flush()
    (path,) = target.named()
    target.store.health.note_damage(path, "a bad sector")
    assert not target.compact()


def test_the_record_of_a_lost_file_moves_with_its_database(source: Side) -> None:
    source.disk.remove(f"{source.directory}/{min(source.files())}")
    (lost,) = set_aside(source.disk, source.directory)
    source.restart()
    target = Side("data/2")
    content = offered(source, "root.a")
    pull(source, target, content)
    target.store.install_move(target.last, MOVE, content)
    target.flush()
    target.restart()
    assert [lost.digest] == [loss.id for loss in target.store.reads.losses_of("root.a")]
