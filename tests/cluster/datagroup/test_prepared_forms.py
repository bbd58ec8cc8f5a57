"""A replica with prepared forms gives each entry of a random log the same outcome and effect as one without them."""

import struct
from collections import deque
from random import Random

import pytest

from iotdb_cluster.cluster.datagroup.entries import apply_change, decode_entry
from iotdb_cluster.cluster.datagroup.held_slots import HeldSlots
from iotdb_cluster.cluster.datagroup.planning.prepared_forms import PreparedForms
from iotdb_cluster.errors import RequestError, UnreadableEntry
from iotdb_cluster.protocol.payloads.incarnations import of_incarnations
from iotdb_cluster.protocol.payloads.moves import GroupStep, in_slots
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.storage.timeseries.device_expiry import DeviceExpiry
from iotdb_cluster.storage.timeseries.memory.deletions import NOTHING_DELETED
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.storage.timeseries.store_schema import StoreSchema
from iotdb_cluster.topology.hashing import SLOT_COUNT, slot_of
from iotdb_cluster.topology.moves import Adoption, MoveStep
from iotdb_cluster.types.block import Block, BlockColumn
from iotdb_cluster.types.buckets import BUCKETS, bucket_of
from iotdb_cluster.types.entries import Entry, EntryKind
from iotdb_cluster.types.helpers.versioned_cache import VersionedCache
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.plans import (
    BlockPlan,
    CreateSeriesPlan,
    DeletePlan,
    DeleteStorageGroupPlan,
    DeleteTimeseriesPlan,
    ExpirePlan,
    InsertPlan,
    SetStorageGroupPlan,
    WidenPlan,
    WidenStep,
    start_recording_plan,
)
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.schema import WIDTH_BYTES, DataType, Measurement
from tests.storage.timeseries.content_hash import content_hash
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import block, sparse_block

PLAIN, SPREAD = DATABASES = "root.plain", "root.spread"
DEVICES = ("d", "e", "größer")
NAMES = ("a", "b")
USUAL_TYPES = {"a": DataType.INT64, "b": DataType.INT32, "c": DataType.BOOLEAN, "t": DataType.TEXT}
TEXTS = ("1", "1", "1", "0", "0", "2.5", "'x'", str(2**53 + 1), None)
SEEDS = range(8)
LOG_ENTRIES = 700


class Replica:
    def __init__(self, *, prepares):
        self.store = GroupStore.open(MemoryDisk(), "data", StoreSettings(), lambda work: work())
        self.slots = HeldSlots(range(SLOT_COUNT), self.store.schema.has_database, self.store.schema.databases)
        self.rows = PreparedForms(self.store, self.slots)
        self.prepares = prepares
        self.hits = 0

    def outcome_of(self, change, found):
        """Apply an encoded plan, or a decoded change of the slots, and describe the outcome."""
        index = self.store.applied.index + 1
        try:
            if not isinstance(change, bytes):
                return apply_change(self.store, self.slots, EntryId(1, index), change)
            entry = Entry(1, index, EntryKind.PLAN_5, change)
            if self.rows.apply(entry, found):
                self.hits += 1
                return None
            apply_change(self.store, self.slots, entry.id, decoded := decode_entry(entry))
        except (RequestError, UnreadableEntry) as error:
            return type(error), str(error)
        return self.rows.prepare(entry, decoded) if self.prepares else None

    def counters(self):
        changes = {path: database.changes for path, database in self.store._state.databases.items()}
        return self.store.applied, self.store.applied_points, self.store.memory_bytes, changes


class RandomLog:
    """Mostly writes that fit their series, between all kinds of entries that change what fits."""

    def __init__(self, seed):
        self._random = Random(seed)
        self._incarnations = dict.fromkeys(DATABASES, 1)
        self._moves = 0

    def changes(self):
        yield Adoption(0, (SPREAD,), tuple(range(SLOT_COUNT, SLOT_COUNT + BUCKETS)))
        for database in DATABASES:
            yield from self._create(database)
        for _ in range(LOG_ENTRIES):
            database = self._random.choice(DATABASES)
            device = f"{database}.{self._random.choice(DEVICES)}"
            if self._random.random() < 0.9:
                yield self._row(database, device)
            else:
                yield from self._random.choice(self._CHANGES)(self, database, device)

    def _encoded(self, database, device, plan, age=0):
        slots = [SLOT_COUNT + bucket_of(device)] if database == SPREAD and device else []
        return in_slots(slots, of_incarnations((max(1, self._incarnations[database] - age),), encode_plan(plan)))

    def _row(self, database, device):
        random = self._random
        names = random.choice([("a",), ("a",), ("b",), ("a", "b"), ("b", "a"), ("c", "a")])
        time = random.choice([LEAST_TIME, *range(30)])
        if random.random() < 0.4:
            plan = self._block(database, device, time)
        elif random.random() < 0.5:
            plan = InsertPlan(time, device, names, tuple(random.choice(TEXTS) for _ in names))
        else:
            types = [self._type_of(name) for name in names]
            values = [random.randbytes(WIDTH_BYTES.get(each, 0)) or bytes(4) for each in types]
            values = [bytes([value[0] % 3]) if len(value) == 1 else value for value in values]
            block = Block(
                (device,),
                struct.pack("<i", 1),
                struct.pack("<q", time),
                tuple(map(BlockColumn, names, types, values, strict=True)),
            )
            plan = BlockPlan(random.choice([database, database, "root"]), block)
        body = self._encoded(database, device, plan, age=random.random() < 0.1)
        return self._damaged(body) if random.random() < 0.05 else body

    def _block(self, database, device, time):
        """Several rows, some of which may be of another device, or of another database."""
        random = self._random
        make, lists = random.choice(
            [(block, ["a", "a"]), (block, ["tb", "tb"]), (block, ["a", "b"]), (sparse_block, ["ac", "t"])]
        )
        other = random.choices([device, f"{database}.e", f"{SPREAD}.d"], [6, 3, 1])[0]
        values = {"a": random.choice([1, 2**53 + 1]), "b": 7, "c": True, "t": b"x" * random.randrange(3)}
        rows = [
            (path, at, {(name, USUAL_TYPES[name]): values[name] for name in names})
            for path, at, names in zip((device, other), (time, random.randrange(30)), lists, strict=True)
        ]
        return make(database if other.startswith(database) else "root", rows)

    def _type_of(self, name):
        return USUAL_TYPES[name] if self._random.random() < 0.8 else self._random.choice(list(DataType))

    def _damaged(self, body):
        at = self._random.randrange(len(body))
        return self._random.choice([body[:at], body + b"\0", body[:at] + bytes([body[at] ^ 1]) + body[at + 1 :]])

    def _create(self, database):
        yield self._encoded(database, "", SetStorageGroupPlan(database))
        series = tuple(Measurement(name, USUAL_TYPES[name]) for name in USUAL_TYPES)
        yield self._encoded(
            database, "", CreateSeriesPlan(database, tuple(f"{database}.{each}" for each in DEVICES), series)
        )

    def _create_again(self, database, device):
        yield self._encoded(database, "", DeleteStorageGroupPlan(database))
        self._incarnations[database] += 1
        yield from self._create(database)

    def _retype(self, database, device):
        name = self._random.choice(NAMES)
        yield self._encoded(database, device, DeleteTimeseriesPlan(f"{device}.{name}"))
        yield self._row(database, device)
        series = Measurement(name, self._random.choice([USUAL_TYPES[name], *DataType]))
        yield self._encoded(database, device, CreateSeriesPlan(database, (device,), (series,)))

    def _widen(self, database, device):
        path = f"{device}.{self._random.choice(NAMES)}"
        for step in (WidenStep.WATCH, WidenStep.FINISH):
            yield self._encoded(database, device, WidenPlan(path, DataType.DOUBLE, step, "token"))
            yield from [self._row(database, device) for _ in range(4)]

    def _expire(self, database, device):
        own = self._random.choice([(), ((device, 9),)])
        plan = ExpirePlan(database, self._random.choice([LEAST_TIME, 4]), own)
        yield self._encoded(database, "", plan)

    def _fence(self, database, device):
        self._moves += 1
        slots = (SLOT_COUNT + bucket_of(device) if database == SPREAD else slot_of(database),)
        yield GroupStep(MoveStep.FENCE, self._moves, slots)
        yield from [self._row(database, device) for _ in range(3)]
        yield GroupStep(MoveStep.UNFENCE, self._moves, slots)

    def _delete(self, database, device):
        yield self._encoded(database, device, DeletePlan(self._random.randrange(30), device))

    def _record_changes(self, database, device):
        yield self._encoded(database, "", start_recording_plan(database))

    _CHANGES = (_create_again, _retype, _retype, _widen, _expire, _fence, _delete, _record_changes)


def compare_replicas(seed):
    """Apply one log to a leader and a follower that prepare rows, and to a replica that does not. Return the hits."""
    plain, follower, leader = replicas = [Replica(prepares=each) for each in (False, True, True)]
    logged = deque()
    for number, change in enumerate(RandomLog(seed).changes()):
        # A leader finds a row when it logs it, and other entries may be applied before that one.
        logged.append((change, leader.rows.find(change) if isinstance(change, bytes) else None))
        if len(logged) > 2:
            change, found = logged.popleft()
            expected = plain.outcome_of(change, None), plain.counters()
            assert expected == (follower.outcome_of(change, None), follower.counters()), change
            assert expected == (leader.outcome_of(change, found), leader.counters()), change
        if number % 100 == 99:
            assert 1 == len({content_hash(each.store) for each in replicas})
    return follower.hits, leader.hits


@pytest.mark.parametrize("seed", SEEDS)
def test_prepared_forms_change_no_outcome_and_no_store(seed):
    assert min(compare_replicas(seed)) > LOG_ENTRIES // 50


def without_part_of_version(position):
    original = StoreSchema.target_of

    def target_of(self, paths):
        target = original(self, paths)
        return target and (target[0], target[1][:position] + target[1][position + 1 :])

    return StoreSchema, "target_of", target_of


MISSED_EXPIRIES = {
    "incarnation": without_part_of_version(1),
    "series": without_part_of_version(2),
    "slots": (VersionedCache, "get", lambda self, version, key: self._content.values.get(key)),
    "TTL of several rows": (DeviceExpiry, "latest", lambda self, until: NOTHING_DELETED),
    "entries in between": (PreparedForms, "_still_holds", lambda self, checked: True),
}


@pytest.mark.parametrize("missed", MISSED_EXPIRIES)
def test_the_comparison_notices_a_missed_expiry(monkeypatch, missed):
    monkeypatch.setattr(*MISSED_EXPIRIES[missed])
    with pytest.raises((AssertionError, KeyError)):
        list(map(compare_replicas, SEEDS))


def test_a_new_series_expires_only_the_rows_of_its_device():
    replica = Replica(prepares=True)
    series = (Measurement("a", DataType.INT64),)
    rows = {device: encode_plan(InsertPlan(1, device, ("a",), ("1",))) for device in ("root.p.d", "root.p.e")}
    for plan in (SetStorageGroupPlan("root.p"), CreateSeriesPlan("root.p", tuple(rows), series)):
        replica.outcome_of(encode_plan(plan), None)
    replica.outcome_of(rows["root.p.d"], None)
    assert all(map(replica.rows.find, rows.values())), "devices with the same series share a prepared form"

    replica.outcome_of(encode_plan(CreateSeriesPlan("root.p", ("root.p.d",), (Measurement("b", DataType.TEXT),))), None)

    assert [False, True] == [replica.rows.find(row) is not None for row in rows.values()]


def warmed_up(*plans):
    """Return a replica that has applied these blocks twice. Its devices have the INT64 series `a`."""
    replica, series = Replica(prepares=True), (Measurement("a", DataType.INT64),)
    for database in ("root.p", "root.q"):
        replica.outcome_of(encode_plan(SetStorageGroupPlan(database)), None)
        replica.outcome_of(encode_plan(CreateSeriesPlan(database, (f"{database}.d", f"{database}.e"), series)), None)
    assert [None] * 2 * len(plans) == [replica.outcome_of(plan, None) for plan in plans * 2]
    return replica


@pytest.mark.parametrize("devices", [b"root.p.e\nroot.p.d", b"root.p.d\nroot.p.d", b"root.p.d\nroot.q.e"])
def test_a_prepared_form_takes_only_sorted_devices_of_one_database(devices):
    plan = encode_plan(
        block("root.p", [(device, 1, {("a", DataType.INT64): 1}) for device in ("root.p.d", "root.p.e")])
    )
    replica = warmed_up(plan)
    assert replica.rows.find(plan) is not None
    assert replica.rows.find(plan.replace(b"root.p.d\nroot.p.e", devices)) is None


def test_a_table_with_gaps_is_not_prepared_because_its_form_does_not_say_which_series_it_needs():
    rows = [("root.p.d", 1, {("a", DataType.INT64): 1}), ("root.p.d", 2, {("b", DataType.INT64): 1})]
    replica = warmed_up()
    replica.outcome_of(
        encode_plan(CreateSeriesPlan("root.p", ("root.p.d",), (Measurement("b", DataType.INT64),))), None
    )
    plan = encode_plan(block("root.p", rows))
    assert [None] * 3 == [replica.outcome_of(plan, None) for _ in range(3)]
    assert replica.rows.find(plan) is None
