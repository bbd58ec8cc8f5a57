"""A plan affects only the incarnations that it names, and two incarnations are never mixed in one store."""

import pytest

from iotdb_cluster.cluster.datagroup.entries import apply_change, decode_entry
from iotdb_cluster.cluster.datagroup.held_slots import HeldSlots
from iotdb_cluster.cluster.datagroup.planning.plans import Planner
from iotdb_cluster.errors import MetadataRefused, SlotMoving, StorageGroupUnknown
from iotdb_cluster.protocol.payloads.incarnations import of_incarnations
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.topology.hashing import SLOT_COUNT
from iotdb_cluster.types.entries import Entry, EntryKind
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.incarnations import DatabaseChanged, named
from iotdb_cluster.types.plans import (
    ChangePropertiesPlan,
    CreateSeriesPlan,
    DeletePlan,
    DeleteStorageGroupPlan,
    DeleteTimeseriesPlan,
    ExpirePlan,
    InsertPlan,
    SetStorageGroupPlan,
    TakeChangesPlan,
    WidenPlan,
    WidenStep,
)
from iotdb_cluster.types.schema import DataType, Measurement
from tests.storage.timeseries.content_hash import content_hash
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import block, create, read_all

S = ("s", DataType.INT64)


class Replica:
    def __init__(self):
        self.disk = MemoryDisk()
        self.open()

    def open(self):
        self.store = GroupStore.open(self.disk, "data/1", StoreSettings(), lambda work: work())
        self.slots = HeldSlots(range(SLOT_COUNT), self.store.schema.has_database, self.store.schema.databases)

    def apply(self, plan, *incarnations):
        body = of_incarnations(named(incarnations), encode_plan(plan))
        entry = Entry(1, self.store.applied.index + 1, EntryKind.PLAN_5, body)
        apply_change(self.store, self.slots, entry.id, decode_entry(entry))

    def fill(self, database, incarnation):
        """One point, whose time is the incarnation."""
        self.apply(SetStorageGroupPlan(database), incarnation)
        self.apply(create(f"{database}.d.s", DataType.INT64), incarnation)
        self.apply(InsertPlan(incarnation, f"{database}.d", ("s",), ("1",)), incarnation)
        return self

    def flush(self):
        job = self.store.jobs.begin_flush(self.store.applied, b"")
        job.run()
        job.finish()
        return self


CHANGES = [
    InsertPlan(1, "root.a.d", ("s",), ("2",)),
    block("root.a", [("root.a.d", 1, {S: 2})]),
    create("root.a.d.t", DataType.INT64),
    CreateSeriesPlan("root.a", ("root.a.e",), (Measurement(*S),)),
    ChangePropertiesPlan("root.a.d.s", (), (("key", "value"),)),
    WidenPlan("root.a.d.s", DataType.DOUBLE, WidenStep.WATCH, "token"),
    DeletePlan(99, "root.a.d.s"),
    DeleteTimeseriesPlan("root.a"),
    ExpirePlan("root.a", 99),
    TakeChangesPlan("root.a", 0),
    DeleteStorageGroupPlan("root.a"),
]


@pytest.mark.parametrize("plan", CHANGES, ids=lambda plan: type(plan).__name__)
@pytest.mark.parametrize(("held", "other"), [(7, 0), (7, 5), (0, 7)])
def test_only_the_named_incarnation_is_changed_also_after_a_restart(plan, held, other):
    replica = Replica().fill("root.a", held).flush()
    replica.open()
    before = content_hash(replica.store)
    with pytest.raises(MetadataRefused if isinstance(plan, DeleteStorageGroupPlan) else SlotMoving):
        replica.apply(plan, other)
    assert before == content_hash(replica.store)
    replica.apply(plan, held)


@pytest.mark.parametrize("others", [(), (7,), (9,), (5, 9), (7, 9, 11)])
def test_a_block_for_several_databases_needs_all_their_incarnations(others):
    replica = Replica().fill("root.a", 7).fill("root.b", 0).fill("root.c", 9)
    rows = block("root", [(f"root.{name}.d", 50, {S: 2}) for name in "abc"])
    with pytest.raises(SlotMoving):
        replica.apply(rows, *others)
    assert [(0, 1)] == read_all(replica.store, "root.b.d.s")
    replica.apply(rows, 7, 9)
    assert [(0, 1), (50, 2)] == read_all(replica.store, "root.b.d.s")


@pytest.mark.parametrize(("here", "moved"), [("root.a", "root.a"), ("root.a", "root.a.b"), ("root.a.b", "root.a")])
@pytest.mark.parametrize(("own", "coming"), [(0, 7), (7, 0)])
def test_of_two_incarnations_that_meet_in_an_install_the_newer_one_stays(here, moved, own, coming):
    source, target = Replica().fill(moved, coming).flush(), Replica().fill(here, own).flush()
    content, staging = source.store.snapshots.offer_move({moved: None}).content, target.store.moves.staging(1)
    staging.begin(content)
    for file in content.files:
        target.disk.write_durably(staging.path_of(file), source.disk.read(f"data/1/{file.directory_path}"))
    target.store.install_move(EntryId(1, 9), 1, content, spread=[moved])
    target.flush().open()
    newer = here if own else moved
    assert [(newer, 7)] == [
        (path, target.store.schema.incarnation_of(path)) for path in target.store.schema.databases()
    ]
    assert [(7, 1)] == read_all(target.store, f"{newer}.d.s")


def prepared(plan, incarnation):
    """By a leader of format 4 that does not hold the database. Its meta log has incarnation 7."""
    planner = Planner(lambda _: False, lambda _: False, lambda _: "root.a", True, incarnation_of=lambda _: 7)
    return planner.prepare([of_incarnations(named([incarnation]), encode_plan(plan))])


def test_all_entries_for_a_row_name_its_incarnation():
    found = prepared(CHANGES[0], 7)
    assert [(7,)] * 3 == [decode_entry(Entry(1, 1, each.kind, each.body)).incarnations for each in found.payloads]


@pytest.mark.parametrize(
    ("plan", "error"), [(CHANGES[0], StorageGroupUnknown), (DeletePlan(9, "root.a"), DatabaseChanged)]
)
@pytest.mark.parametrize("incarnation", [0, 5])
def test_a_leader_enters_nothing_for_an_incarnation_that_its_meta_log_lacks(plan, error, incarnation):
    found = prepared(plan, incarnation)
    assert ([], [error]) == (found.payloads, list(map(type, found.results)))
