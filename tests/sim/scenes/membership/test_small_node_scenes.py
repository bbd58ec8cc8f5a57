"""A change waits for a node that lacks disk or memory, and ends when that node gets more, or is removed."""

from dataclasses import replace
from random import Random

import pytest

from iotdb_cluster.types.helpers.sizes import MIB
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.scenes.databases.test_series_limit_scenes import restart_with_limit
from tests.sim.scenes.membership.test_health_scenes import Operator, kinds, subject

pytestmark = pytest.mark.slow

WAIT_MS = 7_000
HALLS = [f"root.hall{number}" for number in range(12)]


class HallScene(MovingScene):
    """Each group has some of the halls, and each hall has one point."""

    def __init__(self, nodes, **knobs):
        super().__init__(nodes, "halls", databases=1, **knobs)
        self.points = {}

    def _settings(self, number):
        return replace(super()._settings(number), disk_reserve_mb=16)

    def begin(self, series_bytes=1, point_bytes=2):
        self.boot()
        for hall in HALLS:
            self.points[hall] = Random(hall).randbytes(point_bytes // 2).hex()
            self.sql(f"CREATE TIMESERIES {hall}.d.s TEXT ATTRIBUTES(note='{hall} {'x' * (series_bytes // 4)}')")
            self.sql(f"INSERT INTO {hall}.d(time, s) VALUES (1, '{self.points[hall]}')")
        self.sql("FLUSH")
        self.run_ms(2_000)
        return self

    def add_with_limit(self, limit_mb):
        node = self.add()
        node.settings = replace(node.settings, series_memory_limit_mb=limit_mb)
        self.until(lambda: self.is_known(node))
        return node

    def check_waits(self):
        self.run_ms(WAIT_MS)
        assert self._objection() is not None

    def check_ends(self, node_count):
        self.balanced(minutes=1)
        assert node_count == len(self.table.nodes)
        for hall, value in self.points.items():
            assert [(1, value)] == self.rows(f"SELECT s FROM {hall}.d")


def test_a_new_node_whose_disk_is_too_small_is_removed_while_it_runs():
    scene = HallScene(3, log_keep_entries=2).begin(point_bytes=200_000)
    full = scene.add()
    full.disk.capacity_bytes = 8 * MIB + 100_000
    scene.check_waits()
    scene.remove(full)
    scene.check_ends(3)


@pytest.mark.long
@pytest.mark.parametrize("node_count", [4, 5])
def test_a_full_node_for_which_another_removal_waits_is_removed_while_it_runs(node_count):
    scene = HallScene(node_count, log_keep_entries=2).begin()
    leaving, full, *_ = sorted(scene.nodes, key=lambda node: node.node.context.me.identifier)
    full.disk.capacity_bytes = full.disk.used_bytes + 4 * MIB
    scene.run_ms(2_000)
    scene.remove(leaving)
    scene.check_waits()
    if node_count == 4:
        scene.add_with_limit(100)
    scene.remove(full)
    scene.check_ends(3)


@pytest.mark.long
@pytest.mark.parametrize(
    ("replicas", "series_bytes", "way_out"),
    [
        pytest.param(3, 170_000, "removal", id="new replicas, of which each alone would fit"),
        pytest.param(1, 900_000, "more memory", id="moves"),
        pytest.param(3, 170_000, "more memory", marks=pytest.mark.long),
        pytest.param(1, 900_000, "removal", marks=pytest.mark.long),
    ],
)
def test_a_change_waits_for_a_node_whose_memory_is_too_small(replicas, series_bytes, way_out):
    scene = HallScene(3, replica_num=replicas).begin(series_bytes)
    small = scene.add_with_limit(1)
    scene.check_waits()
    assert small.node.report().series.size_bytes < MIB
    operator = Operator(scene)
    assert ("series_do_not_fit", subject(small)) in operator.look()
    assert "its series_memory_limit_mb is 1, so the change" in operator.messages
    if way_out == "removal":
        scene.remove(small)
    else:
        restart_with_limit(scene, small, 100)
    scene.check_ends(3 if way_out == "removal" else 4)
    operator.watch_until(lambda found: "series_do_not_fit" not in kinds(found), WAIT_MS)
