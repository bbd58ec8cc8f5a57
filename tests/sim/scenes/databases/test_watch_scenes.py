"""A watched delete through new leaders, restarts, snapshots and moves. No write since its watch began may be lost."""

from unittest.mock import patch

import pytest

from iotdb_cluster.cluster.datagroup.copies.log_keeping import AWAITED_FACTOR
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.errors import ChangeRunning
from iotdb_cluster.server.requests.watches import DatabaseWatch
from iotdb_cluster.types.plans import DeleteTimeseriesPlan, WatchPlan, WatchStep
from tests.sim.cluster.moving_scene import MovingScene

DATABASE = "root.plant"
DEVICES = [f"{DATABASE}.old.d{number}" for number in range(8)]
KEPT_ENTRIES = 6


class Plant(MovingScene):
    def __init__(self, nodes=3, groups=1):
        super().__init__(nodes, "watches", log_keep_entries=KEPT_ENTRIES)
        self.boot()
        self.sql(f"CREATE DATABASE {DATABASE} WITH DATA_REGION_GROUP_NUM={groups}")
        self.balanced()
        self.insert(1)

    def insert(self, time, devices=DEVICES):
        for device in devices:
            self.sql(f"INSERT INTO {device}(time, v) VALUES ({time}, 1.5)")

    def send(self, plan, device=None):
        """Send a plan from a live node, and return its error or None."""
        node, over = next(node for node in self.nodes if node.is_alive), []
        node.run(
            DatabaseWatch(node.node.parts().node, DATABASE).send(plan, device), lambda _, error: over.append(error)
        )
        self.until(lambda: bool(over))
        return over[0]

    def begin_watch(self, path, token):
        assert self.send(WatchPlan(DATABASE, WatchStep.BEGIN, token, (path,))) is None

    def spread(self, groups):
        self.sql(f"ALTER DATABASE {DATABASE} WITH DATA_REGION_GROUP_NUM={groups}")
        self.until(lambda: len(self.table.regions_of(DATABASE)) == groups)
        self.balanced()

    def times_on_each_node(self, device):
        return [self.attempt(f"SELECT v FROM {device}", node).times.tolist() for node in self.nodes if node.is_alive]


def lose_leader(scene, write):
    write()
    leader = scene.leader(scene.owner(DATABASE))
    scene.crash(leader)
    scene.leader(scene.owner(DATABASE))
    leader.start()


def restart_from_log(scene, write):
    write()
    scene.restart_all()


def restart_from_files(scene, write):
    write()
    scene.sql("FLUSH")
    scene.run_ms(2_000)
    scene.restart_all()


def catch_up_by_snapshot(scene, write):
    late = scene.nodes[0]
    scene.crash(late)
    write()
    for time in range(2 * AWAITED_FACTOR * KEPT_ENTRIES):
        scene.insert(time, [f"{DATABASE}.other"])
    scene.sql("FLUSH")
    install = DataGroupMember._finish_install
    with patch.object(DataGroupMember, "_finish_install", autospec=True, side_effect=install) as installs:
        late.start()
        scene.settle()
    assert installs.called


@pytest.mark.parametrize("event", [lose_leader, restart_from_log, restart_from_files, catch_up_by_snapshot])
def test_every_replica_deletes_the_quiet_device_and_keeps_the_written_one(event):
    scene = Plant()
    written, quiet = DEVICES[:2]
    scene.begin_watch(written, "written")
    scene.begin_watch(quiet, "quiet")
    event(scene, lambda: scene.insert(2, [written]))
    scene.settle()
    assert isinstance(scene.send(DeleteTimeseriesPlan(written, watch="written")), ChangeRunning)
    assert scene.send(DeleteTimeseriesPlan(quiet, watch="quiet")) is None
    scene.settle()
    stores = [scene.member(node, scene.owner(DATABASE)).store for node in scene.nodes if node.is_alive]
    assert [(True, False)] * 3 == [(each.schema.has_match(written), each.schema.has_match(quiet)) for each in stores]
    assert [[1, 2]] * 3 == scene.times_on_each_node(written)


@pytest.mark.parametrize(("before", "after"), [(1, 3), (3, 1), (3, 3)])
def test_a_write_is_not_forgotten_when_its_device_moves(before, after):
    scene = Plant(groups=before)
    for device in DEVICES:
        scene.begin_watch(device, device)
    scene.insert(2)
    scene.spread(after)
    for device in DEVICES:
        assert isinstance(scene.send(DeleteTimeseriesPlan(device, watch=device), device), ChangeRunning)
        assert [[1, 2]] * 3 == scene.times_on_each_node(device)


@pytest.mark.parametrize(("before", "after"), [(1, 3), (3, 1)])
def test_a_seal_follows_its_database(before, after):
    scene = Plant(groups=before)
    scene.sql(f"DELETE TIMESERIES {DATABASE}.**")
    assert scene.send(WatchPlan(DATABASE, WatchStep.SEAL, "t")) is None
    scene.spread(after)
    for device in DEVICES:
        refusal = scene.attempt(f"INSERT INTO {device}(time, v) VALUES (2, 1.5)", scene.nodes[0])
        assert "about to be dropped" in str(refusal)
    scene.sql(f"DROP DATABASE {DATABASE}")
    scene.insert(3)
