"""SPREAD entries of the meta log, and the moves that their plans lead to."""

from dataclasses import replace
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from iotdb_cluster.cluster.metagroup.databases.placement import (
    PlacementPlan,
    SizeReport,
    Spread,
    placement_payload,
    read_placement_step,
)
from iotdb_cluster.cluster.metagroup.membership.bootstrap import Bootstrap
from iotdb_cluster.cluster.metagroup.snapshot import decode_state, encode_state
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import MalformedInput, UnreadableEntry
from iotdb_cluster.protocol.payloads.moves import MetaStep, intend_payload, progress_payload
from iotdb_cluster.protocol.payloads.reader import read_all
from iotdb_cluster.protocol.payloads.roster import add_node_payload, remove_node_payload
from iotdb_cluster.protocol.payloads.tables import encode_table, layout_of
from iotdb_cluster.topology.hashing import HASH_SEED, SLOT_COUNT, slot_of
from iotdb_cluster.topology.placement import ALL_GROUPS, WEIGHED_BYTES
from iotdb_cluster.topology.rebalancing import missing_transfers, next_moves, slots_to_move
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.buckets import BUCKETS, bucket_of
from iotdb_cluster.types.membership import Membership
from tests.cluster.metagroup.story import CLUSTER, Story, node

PLANT = "root.plant"
MB = 1 << 20


class Cluster(Story):
    """A meta log with the leader's part in moves, and data groups that do theirs at once."""

    def __init__(self, headers):
        super().__init__()
        self.enter(Bootstrap(CLUSTER, HASH_SEED, PartitionTable.initial(map(node, headers), replica_num=1)).payload())

    def step(self, step):
        return self.enter(placement_payload(step))

    def create(self, database, limit=ALL_GROUPS, devices=()):
        """`devices` are the bytes of each device. As in `Writes`, one group needs no SPREAD entry."""
        if limit != 1:
            assert 200 == self.step(Spread(database, limit, is_for_new=True))
        assert 200 == self.set(database)
        self.measure(database, devices)

    def measure(self, database, devices):
        sizes = dict.fromkeys(self.state.slot_map.slots_of(database), 0)
        for number, size in enumerate(devices):
            sizes[self.state.slot_map.slot_of(database, f"{database}.d{number}")] += size
        assert 200 == self.step(SizeReport({database: sizes}))

    def join(self, header):
        assert 200 == self.enter(add_node_payload(node(header)))
        assert 200 == self.members(Membership(self.state.table.identifiers | {header}))

    def leave(self, header):
        assert 200 == self.enter(remove_node_payload(node(header), is_urgent=True))

    def loads(self, *databases):
        found = dict.fromkeys(self.state.roster.staying, 0)
        for database in databases:
            for region in self.state.table.regions_of(database):
                found[region.group] += self.state.placement.bytes_in(database, region.slots)
        return found

    def turn(self, decision=MetaStep.FLIP):
        """Plan, start moves, and decide the oldest. Return its slots; None if nothing is left to do."""
        if (state := self.state).placement.due:
            plan = state.placement.plan(state.table, state.roster.staying, state.moves, {})
            assert 200 == self.step(PlacementPlan(state.placement.round, plan))
        state = self.state
        inputs = state.table, state.roster.staying, state.moves, state.placement.wanted
        missing = missing_transfers(*inputs)
        assert (0 == slots_to_move(*inputs)) == (not missing and not state.moves.records)
        for each in next_moves(missing, state.moves):
            assert 200 == self.enter(intend_payload(each.source, each.target, each.slots))
        if not self.state.moves.records:
            return None
        move = self.state.moves.records[0].move
        self.enter(progress_payload(decision, move.number))
        for group in (move.source, move.target):
            self.enter(progress_payload(MetaStep.ENDED, move.number, group))
        return move.slots

    def settle(self):
        """Carry out all moves, and return their bytes."""
        moved = 0
        for _ in range(1_000):
            if (slots := self.turn()) is None:
                return moved
            moved += sum(self.state.placement.bytes_in(database, slots) for database in self.state.databases)
        raise AssertionError("the moves do not end")


def assert_even(loads):
    mean = sum(loads.values()) / len(loads)
    assert all(0.7 * mean <= load <= 1.3 * mean for load in loads.values()), loads


def sizes_of_devices(is_skewed):
    """If skewed, a tenth of the devices have 85 % of the bytes."""
    return [MB * (50 if is_skewed and number % 10 == 0 else 1) for number in range(600)]


@pytest.mark.slow
@pytest.mark.parametrize(("groups", "is_skewed"), [(3, False), (4, True), (7, True), (11, False), (12, True)])
def test_a_database_ends_even_and_little_more_moves_than_must(groups, is_skewed):
    cluster, devices = Cluster(range(1, groups)), sizes_of_devices(is_skewed)
    cluster.create(PLANT, 1, devices)
    assert 200 == cluster.step(Spread(PLANT, ALL_GROUPS, is_for_new=False))
    assert cluster.state.placement.awaits_sizes(PLANT)
    cluster.measure(PLANT, devices)
    assert cluster.settle() <= 1.1 * sum(devices) * (groups - 2) / (groups - 1)
    assert_even(cluster.loads(PLANT))

    cluster.join(groups)
    assert cluster.settle() <= 1.3 * sum(devices) / groups
    assert_even(cluster.loads(PLANT))

    assert 200 == cluster.step(Spread(PLANT, ALL_GROUPS, is_for_new=False))
    assert None is cluster.turn(), "the same plan again moves nothing"

    own = cluster.loads(PLANT)[2]
    cluster.leave(2)
    assert own <= cluster.settle() <= 1.3 * own
    assert () == cluster.state.table.slots_of(2)
    assert_even(cluster.loads(PLANT))


def test_whole_databases_are_evened_by_their_bytes():
    cluster, databases = Cluster([1, 2, 3]), [f"root.line{number}" for number in range(24)]
    for number, database in enumerate(databases):
        cluster.create(database, 1, [(1 + number % 5) * WEIGHED_BYTES])
    cluster.join(4)
    cluster.settle()
    assert_even(cluster.loads(*databases))
    assert {SLOT_COUNT // 4} == {len(cluster.state.table.slots_of(header)) for header in range(1, 5)}


def test_the_limit_is_kept_and_one_group_is_that_of_the_name():
    cluster = Cluster(range(1, 6))
    cluster.create(PLANT, 2, sizes_of_devices(is_skewed=False))
    for limit in (2, 4, 3, 1):
        assert 200 == cluster.step(Spread(PLANT, limit, is_for_new=False))
        cluster.settle()
        assert limit == len(cluster.state.table.regions_of(PLANT))
    cluster.leave(cluster.state.table.header_of(slot_of(PLANT)))
    cluster.settle()
    table = cluster.state.table
    assert [table.header_of(slot_of(PLANT))] == [region.group for region in table.regions_of(PLANT)]


def test_more_weighed_databases_in_a_group_than_its_share_of_slots_leave_nothing_to_move():
    table = Cluster([1, 2, 3]).state.table.with_owner(range(4_000), 1).with_owner([9_999], 2)
    inputs = (1, 2, 3), MetaState().moves, dict.fromkeys(range(4_000), 1)
    assert () == missing_transfers(table, *inputs)
    assert 0 == slots_to_move(table, *inputs)


@pytest.mark.slow
@settings(max_examples=settings().max_examples // 20)
@given(seed=st.integers(0, 2**32))
def test_changes_amid_moves_end_with_drained_nodes_and_kept_limits(seed):
    random, cluster, headers = Random(seed), Cluster([-1, 0, 1, 2]), iter(range(3, 20))
    databases = [f"root.db{number}" for number in range(4)]
    for _ in range(30):
        state, database, limit = cluster.state, random.choice(databases), random.choice((ALL_GROUPS, 1, 2, 3))
        devices = [random.choice((0, 1_000, MB)) for _ in range(random.choice((1, 50)))]
        chance = random.random()
        if chance < 0.5:
            cluster.turn(random.choice((MetaStep.FLIP, MetaStep.ABORT)))
        elif chance < 0.55 and not state.roster.leaving:
            cluster.join(next(headers))
        elif chance < 0.65 and len(state.roster.staying) > 2:
            cluster.leave(random.choice(state.roster.staying))
        elif database not in state.databases:
            cluster.create(database, limit, devices)
        elif chance < 0.7:
            cluster.delete(database)
        else:
            cluster.step(Spread(database, limit, is_for_new=False))
            cluster.measure(database, devices)
        assert cluster.state == decode_state(encode_state(cluster.state))
    cluster.settle()
    state = cluster.state
    assert set(state.roster.staying) == set(state.table.owners)
    assert {} == state.splits
    for database, limit in state.placement.limits.items():
        assert min(limit or BUCKETS, len(state.roster.staying)) == len(state.table.regions_of(database))
        assert limit != 1 or state.table.header_of(slot_of(database)) == state.table.regions_of(database)[0].group


def test_each_way_of_a_bucket_has_its_own_number_in_a_cut():
    cluster = Cluster([-1, 0, 1])
    cluster.create(PLANT)
    first = cluster.state.table.regions_of(PLANT)[2].slots[0]
    assert 200 == cluster.step(PlacementPlan(cluster.state.placement.round, {first: -1, first + 1: -1, first + 2: 0}))
    assert 200 == cluster.enter(intend_payload(1, -1, [first]))
    split = cluster.state.splits[1][PLANT][first - SLOT_COUNT :]
    assert 4 == len(set(split[:4]))


def test_a_plan_for_an_earlier_state_has_no_effect():
    cluster = Cluster([1, 2])
    cluster.create(PLANT)
    earlier = cluster.state.placement.round
    cluster.join(3)
    before = cluster.state.placement
    assert 200 == cluster.step(PlacementPlan(earlier, {SLOT_COUNT: 3}))
    assert before == cluster.state.placement


@pytest.mark.parametrize(
    "step",
    [
        Spread(PLANT, -2, is_for_new=False),
        Spread(PLANT, BUCKETS + 1, is_for_new=False),
        Spread("root.none", 2, is_for_new=False),
        PlacementPlan(0, {SLOT_COUNT + BUCKETS: 1}),
        PlacementPlan(0, {-1: 1}),
        PlacementPlan(0, {0: 9}),
    ],
)
def test_a_step_that_does_not_fit_is_refused(step):
    cluster = Cluster([1, 2])
    cluster.create(PLANT)
    before = cluster.state
    assert 303 == cluster.step(step)
    assert before == replace(cluster.state, applied=before.applied)


def test_a_database_is_not_spread_while_its_name_moves():
    cluster = Cluster([1, 2])
    cluster.set(PLANT)
    source = cluster.state.table.header_of(slot_of(PLANT))
    cluster.enter(intend_payload(source, 3 - source, [slot_of(PLANT)]))
    assert 200 != cluster.step(Spread(PLANT, ALL_GROUPS, is_for_new=False))
    assert () == cluster.state.slot_map.spread


def test_sizes_of_other_slots_and_unknown_databases_are_ignored():
    cluster = Cluster([1, 2])
    cluster.create(PLANT)
    before = cluster.state.placement
    assert 200 == cluster.step(SizeReport({PLANT: {slot_of(PLANT): 5}, "root.none": {slot_of("root.none"): 5}}))
    assert before == cluster.state.placement


def test_the_table_on_the_wire_knows_no_buckets():
    cluster = Cluster([1, 2, 3])
    before = encode_table(layout_of(cluster.state.table))
    cluster.create(PLANT, 2)
    cluster.step(Spread(PLANT, ALL_GROUPS, is_for_new=False))
    cluster.settle()
    assert 3 == len(cluster.state.table.regions_of(PLANT))
    assert before == encode_table(layout_of(cluster.state.table))


@pytest.mark.parametrize(
    ("step", "body"),
    [
        (Spread("root.a", 3, is_for_new=True), "01 00000006726f6f742e61 00000003 01"),
        (SizeReport({"root.a": {10_001: 258}}), "02 00000001 00000006726f6f742e61 00000001 00002711 0000000000000102"),
        (PlacementPlan(5, {10_001: -2, 7: 1}), "03 0000000000000005 00000002 00000007 00000001 00002711 fffffffe"),
    ],
)
def test_the_bytes_of_a_step_never_change_and_no_others_are_read(step, body):
    payload, body = placement_payload(step), bytes.fromhex(body)
    assert body == payload.body
    assert step == read_all(read_placement_step, "test", body)
    for bad in [*(body[:length] for length in range(len(body))), body + b"\0", b"\4" + body[1:]]:
        with pytest.raises(UnreadableEntry):
            Story(1).enter(type(payload)(payload.kind, bad))


def test_a_snapshot_whose_placement_does_not_fit_its_table_is_refused():
    cluster = Cluster([1, 2])
    cluster.create(PLANT)
    state, placement = cluster.state, cluster.state.placement
    for bad in (
        replace(state, placement=replace(placement, wanted={SLOT_COUNT + BUCKETS: 1})),
        replace(state, placement=replace(placement, due=frozenset({"root.none"}))),
        replace(state, placement=replace(placement, limits={PLANT: -2})),
        replace(state, roster=replace(state.roster, table=replace(state.table, owners=state.table.owners[:-1]))),
    ):
        with pytest.raises(MalformedInput):
            decode_state(encode_state(bad))


def test_the_buckets_of_devices_never_change():
    assert [85, 118, 65, 96] == [
        bucket_of(device) for device in ("root.plant.d0", "root.a", "root.工厂.`a.b`", "root.\udcff")
    ]


@pytest.mark.parametrize(
    "devices",
    [
        [f"root.plant.d{number}" for number in range(4_000)],
        [f"root.plant.line{line}.m{number:02d}" for line in range(1, 21) for number in range(1, 61)],
        [f"root.plant.sensor_{number * 1_000:08d}" for number in range(2_000)],
    ],
)
def test_typical_devices_of_a_new_database_are_spread_evenly(devices):
    for groups in range(3, 13):
        table = PartitionTable.initial(map(node, range(groups)), replica_num=1).with_spread(PLANT, range(groups))
        found = [table.region_of(PLANT, device).group for device in devices]
        assert_even({header: found.count(header) for header in table.headers})
