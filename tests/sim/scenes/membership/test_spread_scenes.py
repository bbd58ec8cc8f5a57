"""Databases that are spread over data groups, told step by step."""

from collections import Counter
from dataclasses import replace
from itertools import count, islice
from unittest.mock import AsyncMock, patch

import numpy as np
import pytest

from iotdb_cluster.cluster.controllers.continuous.controller import ContinuousQueryController
from iotdb_cluster.cluster.controllers.moves.controller import MoveController
from iotdb_cluster.columns.blocks import DeviceRows, block_of
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.protocol.payloads.moves import MetaStep
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.server.requests.ingest.layout import PlacedBlock, RowBlocks
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.topology import placement
from iotdb_cluster.topology.hashing import slot_of
from iotdb_cluster.topology.moves import Decision, MoveStep
from iotdb_cluster.types.buckets import BUCKETS, bucket_of
from iotdb_cluster.types.entries import PLAN_FORMATS
from iotdb_cluster.types.formats import FORMAT_2
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.plans import DeleteStorageGroupPlan, InsertPlan, PlanKind
from iotdb_cluster.types.schema import DataType
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.network import Weather
from tests.sim.cluster.spread_scene import SpreadScene, fault_of_old_tables

pytestmark = pytest.mark.slow

WINDOW_MS = 10_000


def replicas(scene):
    return [member for node in scene.nodes if node.is_alive for member in node.node.groups]


def has_step(step):
    return lambda scene: any(scene.has_step(node, step) for node in scene.nodes)


def in_meta_log(holds):
    return lambda scene: any(holds(node.node.cluster.state) for node in scene.nodes)


MOMENTS = {
    "spread": in_meta_log(lambda state: state.slot_map.spread),
    "adopted": lambda scene: any(member.slots.states.slot_map.spread for member in replicas(scene)),
    "planned": in_meta_log(lambda state: state.placement.wanted),
    "in a split": lambda scene: any(
        member.store.files.has_splits and member.flushing.is_busy for member in replicas(scene)
    ),
    "pulled": lambda scene: any(map(scene.is_pulling, scene.nodes)),
    "fenced": has_step(MoveStep.FENCE),
    "installed": has_step(MoveStep.INSTALL),
    "flipped": in_meta_log(lambda state: any(each.decision is Decision.FLIPPED for each in state.moves.records)),
    "opened": has_step(MoveStep.OPEN),
    "released": has_step(MoveStep.RELEASE),
}


@pytest.mark.long
@pytest.mark.parametrize(
    "moment", [pytest.param(each, marks=() if each == "installed" else pytest.mark.long) for each in MOMENTS]
)
def test_a_database_is_spread_while_clients_write_and_all_nodes_lose_their_power(moment):
    scene = SpreadScene().begin()
    scene.sql("FLUSH")
    with scene.writing():
        scene.run_ms(200)
        scene.start_alter(scene.nodes[0], 3)
        scene.until(lambda: MOMENTS[moment](scene))
        scene.restart_all()
        scene.until(lambda: scene.table is not None and len(set(scene.bucket_owners())) == 3)
    scene.balanced()
    scene.check_everything()


def test_a_batch_is_one_entry_for_each_group():
    scene = SpreadScene(devices=30).boot()
    scene.sql(f"CREATE DATABASE {scene.database} WITH DATA_REGION_GROUP_NUM=3")
    scene.fill()

    def plans():
        logs = [watch.entries() for group, watch in scene.watch.groups.items() if group != META_GROUP]
        return [sum(entry.kind in PLAN_FORMATS for entry in log) for log in logs]

    before = plans()
    scene.fill()
    assert [each + 1 for each in before] == plans()


def test_a_database_is_gathered_again_though_a_move_away_follows_the_order_in_the_log():
    """The leader starts the moves of the first plan before it has applied the second order."""
    scene = SpreadScene(inflight_appends_max=1).begin()
    leader = scene.leader()
    meta = scene.member(leader)
    scene.network.weather = Weather(delay_min_us=100_000, delay_max_us=100_000)
    scene.start_alter(leader, 3)
    scene.until(lambda: bool(meta.state.placement.due) and meta.raft.last_id != meta.applied)
    scene.run_ms(100)
    scene.start_alter(leader, 1)
    scene.until(lambda: meta.state.placement.round == 4)
    scene.network.weather = Weather()
    scene.balanced(minutes=1)
    assert {scene.owner(scene.database)} == set(scene.bucket_owners())


def test_a_follower_with_a_full_disk_refuses_rows_of_a_spread_database_and_takes_deletes():
    scene = SpreadScene().boot()
    scene.sql(f"CREATE DATABASE {scene.database} WITH DATA_REGION_GROUP_NUM=3")
    scene.fill()
    group = scene.data_groups()[0]
    leader = scene.member(scene.leader(group), group)
    full = next(node for node in scene.nodes if node is not scene.leader(group))
    follower = scene.member(full, group)
    full.disk.capacity_bytes = full.disk.used_bytes + (1 << 19)
    scene.run_ms(1_500)
    scene.sql(f"DELETE FROM {scene.database}.**")
    scene.until(lambda: follower.applied == leader.applied)
    before = follower.raft.last_id
    scene.fill()
    scene.run_ms(500)
    assert before == follower.raft.last_id != leader.raft.last_id


def test_a_leader_that_does_not_know_the_format_yet_writes_no_entry_that_others_cannot_read():
    scene = SpreadScene().boot()
    scene.sql(f"CREATE DATABASE {scene.database} WITH DATA_REGION_GROUP_NUM=3")
    scene.fill()
    for member in replicas(scene):
        member._hooks = replace(member._hooks, cluster_format=lambda: FORMAT_2)
    scene.write_everywhere()
    scene.settle()


def test_a_drop_at_a_node_that_has_not_heard_of_the_database_leaves_nothing():
    """The node leads the group of the name, so that group has not adopted the database, either."""
    scene = SpreadScene().boot()
    scene.run_ms(5 * scene.short_ms)
    late = next(node for node in scene.nodes if node is not scene.leader())
    names = (f"root.n{number}" for number in count())
    database = next(name for name in names if scene.leader(scene.owner(name)) is late)
    over = []

    def start(node, kind, path, plan):
        work = node.node.parts().writes.execute(kind, path, encode_plan(plan), node.node.context.write_deadline())
        node.run(work, lambda _, error: over.append(error))

    with scene.old_meta_log(late):
        assert None is scene.attempt(f"CREATE DATABASE {database} WITH DATA_REGION_GROUP_NUM=3", scene.leader())
        devices = (f"{database}.d{number}" for number in count())
        device = next(each for each in devices if scene.table.region_of(database, each).group != scene.owner(database))
        start(scene.leader(), PlanKind.INSERT, device, InsertPlan(1, device, ("s",), ("1",)))
        scene.until(lambda: bool(over))
        start(late, PlanKind.DELETE_STORAGE_GROUP, database, DeleteStorageGroupPlan(database))
        scene.run_ms(100)
    with patch.object(MoveController, "check_data_group"):
        scene.run_ms(300)
    scene.until(lambda: len(over) == 2)
    assert [None, None] == over
    scene.sql(f"CREATE DATABASE {database} WITH DATA_REGION_GROUP_NUM=3")
    assert {} == points(scene, device)


@pytest.mark.long
def test_a_node_that_has_missed_a_move_writes_and_deletes_nothing_in_the_wrong_group():
    assert None is fault_of_old_tables(0)


@pytest.mark.long
def test_growing_to_six_nodes_and_removing_one_keeps_the_groups_even_with_few_moves():
    """Placement weighs bytes. In the simulator's tiny partitions, those would count footers rather than points."""
    scene = SpreadScene(devices=100)
    scene.hardware.store_settings = StoreSettings()
    scene.boot()
    scene.sql(f"CREATE DATABASE {scene.database} WITH DATA_REGION_GROUP_NUM={BUCKETS}")
    devices, node = tuple(sorted(scene.space.devices)), scene.nodes[0]
    ends, count = np.arange(1, len(devices) + 1, dtype=np.int32) * 2_000, len(devices) * 2_000
    values = {("bulk", DataType.DOUBLE): Column(np.random.default_rng(1).random(count))}
    block = PlacedBlock(block_of(DeviceRows(devices, ends, np.arange(count) % 2_000, values)), np.arange(count))
    refused = []
    insert = node.node.parts().writes.insert_rows(RowBlocks(count, [block], []), node.node.context.write_deadline())
    node.run(insert, lambda found, error: refused.append(error or found))
    scene.until(lambda: bool(refused))
    assert [{}] == refused
    scene.sql("FLUSH")

    def moved_by(change):
        """The old and the new owner of each bucket that has moved. None has moved twice."""
        before, moves = scene.bucket_owners(), {}
        scene.run_ms(3_000)
        header = change()

        def is_over():
            moves.update({each.move.number: each.move for each in scene.nodes[0].node.cluster.state.moves.records})
            return scene._objection()

        scene.run_until(is_over, 300_000, "the buckets do not come to rest")
        found = [pair for pair in zip(before, scene.bucket_owners(), strict=True) if pair[0] != pair[1]]
        own = scene.table.slot_map.slots_of(scene.database)
        assert len(found) >= sum(slot in own for move in moves.values() for slot in move.slots)
        owners = scene.bucket_owners()
        loads = Counter(owners[bucket_of(device)] for device in scene.space.devices)
        mean = len(scene.space.devices) / len(scene.table.nodes)
        assert all(0.7 * mean <= loads[each] <= 1.3 * mean for each in scene.table.headers), loads
        return header.node.context.me.identifier if header in scene.nodes else header.identifier, found

    for nodes in (4, 5, 6):
        before = scene.bucket_owners()
        new, found = moved_by(scene.add)
        # All devices have the same size. Many buckets are empty, and cost nothing to move.
        after = scene.bucket_owners()
        targets = [after[bucket] for bucket in map(bucket_of, devices) if before[bucket] != after[bucket]]
        assert {new} == set(targets)
        assert len(targets) <= 1.3 * len(devices) / nodes
        # An old group that has given a little too much may get an empty bucket for it.
        assert sum(target != new for _, target in found) <= 1
    gone, found = moved_by(lambda: scene.remove(scene.nodes[1]))
    assert {gone} == {source for source, _ in found}
    assert count == sum(len(scene.sql(f"SELECT bulk FROM {device}")) for device in devices)


@pytest.mark.long
def test_whole_databases_of_different_sizes_are_evened_out_by_their_bytes(monkeypatch):
    monkeypatch.setattr(placement, "WEIGHED_BYTES", 4_096)
    scene = MovingScene(databases=1).boot()
    names = (f"root.n{number}" for number in count())
    crowded = islice((name for name in names if slot_of(name) < 1_000), 7)
    shares = dict(zip(crowded, (3, 3, 2, 1, 1, 1, 1), strict=True))
    for database, share in shares.items():
        rows = ", ".join(f"({time}, 1, 2, 3, 4)" for time in range(400 * share))
        scene.sql(f"INSERT INTO {database}.d(time, a, b, c, d) VALUES {rows}")
    scene.until(lambda: scene.nodes[0].node.cluster.state.placement.sizes.keys() == shares.keys())
    assert 1 == len({scene.owner(database) for database in shares})
    scene.add()
    scene.balanced()
    loads = Counter()
    for database, share in shares.items():
        loads[scene.owner(database)] += share
        assert 400 * share == len(scene.sql(f"SELECT a FROM {database}.d"))
    assert [3, 3, 3, 3] == list(loads.values())


def points(scene, device):
    rows = scene.sql(f"SELECT s FROM {device}")
    return dict(zip(rows.times.tolist(), rows.columns[0].values.tolist(), strict=True)) if len(rows) else {}


def slow_scene():
    return SpreadScene(heartbeat_interval_ms=500, election_timeout_min_ms=1_500, election_timeout_max_ms=3_000).boot()


@pytest.mark.long
@pytest.mark.parametrize(("before", "after"), [(1, 3), (3, 1)])
def test_points_expire_before_and_after_their_buckets_move(before, after):
    scene = slow_scene()
    database, devices, now = scene.database, scene.space.devices, scene.now
    expired, expiring = now - 200_000, now - 70_000
    scene.sql(f"CREATE DATABASE {database} WITH DATA_REGION_GROUP_NUM={before}")
    for device in devices:
        scene.sql(f"INSERT INTO {device}(time, s) VALUES ({expired}, 1), ({expiring}, 2), ({now + 100_000}, 3)")
    scene.sql("FLUSH")
    scene.sql(f"SET TTL TO {database} 100000ms")
    scene.sql(f"SET TTL TO {devices[0]} INF")
    scene.sql(f"INSERT INTO {devices[0]}(time, s) VALUES ({expired + 1}, 4)")
    scene.alter(after)
    scene.balanced()
    for device in devices[1:]:
        assert [2, 3] == list(points(scene, device).values())
        refusal = scene.attempt(f"INSERT INTO {device}(time, s) VALUES ({expired}, 5)", scene.nodes[0])
        assert isinstance(refusal, Exception)
    scene.run_ms(100_000)
    scene.sql(f"UNSET TTL TO {database}")
    assert [[4, 2, 3]] + [[3]] * len(devices[1:]) == [list(points(scene, device).values()) for device in devices]


@pytest.mark.long
@pytest.mark.parametrize(("before", "after"), [(1, 3), (3, 1)])
def test_a_continuous_query_hears_of_changes_that_move_with_their_buckets(before, after):
    scene = slow_scene()
    database, devices, start = scene.database, scene.space.devices, scene.now // WINDOW_MS * WINDOW_MS - 20 * WINDOW_MS
    scene.sql(f"CREATE DATABASE {database} WITH DATA_REGION_GROUP_NUM={before}")
    for device in devices:
        scene.sql(f"INSERT INTO {device}(time, s) VALUES ({start}, 1)")
    query = f"SELECT sum(s) INTO root.sums.${{2}}(s) FROM {database}.* GROUP BY(10s) ALIGN BY DEVICE"
    scene.sql(f"CREATE CQ sums BEGIN {query} END")
    scene.run_ms(2 * WINDOW_MS)
    results = [device.replace(database, "root.sums") for device in devices]
    assert [{start: 1}] * len(devices) == [points(scene, each) for each in results]
    windows = [start + (number + 1) * WINDOW_MS for number in range(len(devices))]
    with patch.object(ContinuousQueryController, "_report", AsyncMock()):
        for device, window in zip(devices, windows, strict=True):
            scene.sql(f"INSERT INTO {device}(time, s) VALUES ({window}, 7)")
            scene.sql(f"DELETE FROM {device}.s WHERE time <= {start}")
        scene.alter(after)
        scene.balanced()
    scene.run_ms(2 * WINDOW_MS)
    assert [{window: 7} for window in windows] == [points(scene, each) for each in results]


def test_the_copy_of_an_aborted_move_brings_no_deleted_point_back_though_its_discard_is_lost():
    """A leader repeats a lost proposal only after a while, and the next move is faster."""
    scene = SpreadScene(election_timeout_max_ms=5_000).begin()
    scene.sql("FLUSH")
    propose, report, lost = MoveController._propose, MoveController._report, []

    def abort_the_first(self, step, move, group, now_ms):
        is_aborted = step is MetaStep.FLIP and move.number == 1
        report(self, MetaStep.ABORT if is_aborted else step, move, group, now_ms)

    def lose_a_discard(self, group, key, payload, now_ms):
        if MoveStep.DISCARD in key and not lost:
            lost.append(self._repeats.allows(key, now_ms))
        if MoveStep.FENCE not in key or key[2] == 1 or is_deleted:
            propose(self, group, key, payload, now_ms)

    is_deleted = False
    with patch.multiple(MoveController, _propose=lose_a_discard, _report=abort_the_first):
        scene.alter(2)
        scene.until(lambda: bool(lost))
        scene.sql(f"DROP DATABASE {scene.database}")
        scene.sql(f"CREATE DATABASE {scene.database} WITH DATA_REGION_GROUP_NUM=2")
        is_deleted = True
        scene.balanced()
    assert 0 == len(scene.sql(f"SELECT * FROM {scene.database}.**"))


def test_a_move_does_not_wait_for_a_source_that_has_no_room_to_cut_its_files():
    scene = SpreadScene().begin()
    scene.sql("FLUSH")
    asked_first = scene.nodes[0].node.cluster.state.members_of(scene.owner(scene.database))[1]
    full = next(node for node in scene.nodes if node.node.context.me == asked_first)
    scene.run_ms(500)
    with patch.object(scene.member(full, scene.owner(scene.database)).room, "copy_room_bytes", lambda: 0):
        scene.alter(2)
        scene.until(lambda: len(set(scene.bucket_owners())) == 2, 20_000)
    assert 1 == scene.leader().node.cluster.state.moves.newest


def test_the_status_names_the_group_whose_sizes_the_plan_waits_for():
    scene = SpreadScene(replica_num=1).begin()
    scene.run_ms(5 * scene.short_ms)
    names = (f"root.n{number}" for number in count())
    database = next(name for name in names if scene.leader(scene.owner(name)) is not scene.leader())
    scene.sql(f"CREATE DATABASE {database} WITH DATA_REGION_GROUP_NUM=1")
    scene.sql(f"INSERT INTO {database}.d(time, s) VALUES " + ", ".join(f"({time}, 1)" for time in range(2_000)))
    scene.until(lambda: database in scene.leader().node.cluster.state.placement.sizes)
    home = scene.leader(scene.owner(database))
    scene.crash(home)
    scene.sql(f"ALTER DATABASE {database} WITH DATA_REGION_GROUP_NUM=3")
    scene.run_ms(5_000)
    expected = f"all moves wait until data group {scene.owner(database)} reports the size of {database}"
    assert expected == scene.leader().node.report().change
    home.start()
    scene.until(lambda: len(scene.table.regions_of(database)) == 3)
