"""Replacements and DROPs that an older format has begun end after the upgrade. `interrupted_work.py` describes them."""

import json

import pytest

from iotdb_cluster.cluster.controllers.purges import LEFTOVER_CHECK_MS
from iotdb_cluster.cluster.controllers.startup.options import StartOptions
from iotdb_cluster.health.checks import find_problems
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.types.formats import MINIMUM_FORMAT
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.conftest import each_hash_once, no_garbage_collection
from tests.sim.drop_steps import orphans
from tests.upgrade.opened import files_of

__all__ = ["each_hash_once", "no_garbage_collection"]

pytestmark = pytest.mark.slow


class Interrupted(MovingScene):
    """This release on the disks of a fixture. The nodes have not started yet."""

    def __init__(self, name):
        files = files_of(name)
        self.facts = json.loads(files.pop("content.json"))
        super().__init__(3)
        # The invariants of Raft need the whole history of a group.
        self.watch.attach = lambda member, incarnation, **options: None
        if any(path.startswith("n4/") for path in files):
            successor = self.growing.new_machine()
            successor.joins = True
            successor.options = StartOptions(replaces=self.facts["replaced"], removes_replaced=True)
        for node in self.nodes:
            node.has_other_disk = True
        for path, data in files.items():
            place, _, inside = path.partition("/")
            self.nodes[int(place[1:]) - 1].disk.put(inside, data)

    def start(self, nodes):
        for node in nodes:
            node.start()
        self.eventually(lambda: all(node.node.cluster.state.format >= MINIMUM_FORMAT for node in nodes))
        return self

    def check_points(self):
        for database, points in self.facts["points"].items():
            assert {} != {(series, time): value for series, time, value in points} == self.points_below(database)

    def problems(self):
        problems = find_problems(HealthSurvey([node.node.report() for node in self.nodes if node.is_alive]))
        return [problem.kind for problem in problems]


@pytest.mark.parametrize(
    ("name", "is_running"),
    [("format10-replacing", False), ("format11-replacing", True), ("format11-replacing", False)],
)
def test_a_replacement_ends(name, is_running):
    scene = Interrupted(name)
    replaced = scene.nodes[scene.facts["replaced_machine"]]
    replaced.may_be_removed = True
    replaced.is_removed = not is_running
    scene.start([node for node in scene.nodes if not node.is_removed])
    scene.eventually(lambda: scene.facts["replaced"] in scene.newest_state().tombstones, 300_000)
    scene.balanced()
    assert 3 == len(scene.newest_state().roster.membership.voters)
    scene.check_points()


def test_a_drop_without_its_meta_entry_keeps_the_later_writes_and_can_be_repeated():
    scene = Interrupted("format4-dropping")
    scene.start(scene.nodes[1:]).check_points()
    scene.sql(f"DROP DATABASE {scene.facts['database']}")
    scene.start(scene.nodes[:1]).run_ms(2 * LEFTOVER_CHECK_MS)
    assert (set(), {}) == (orphans(scene), scene.points_below(scene.facts["database"]))


@pytest.mark.parametrize(("below", "groups"), [("", 1), ("", 3), pytest.param(".line", 1, marks=pytest.mark.long)])
def test_what_a_drop_has_missed_is_deleted_and_never_returns(below, groups):
    scene = Interrupted("format4-leftover")
    database = scene.facts["database"]
    scene.start(scene.nodes)
    scene.sql(f"CREATE DATABASE {database}{below} WITH DATA_REGION_GROUP_NUM={groups}")
    scene.sql(f"INSERT INTO {database}.line.d0(time, v) VALUES (9, 1.5)")
    scene.run_ms(2 * LEFTOVER_CHECK_MS)
    assert (set(), {("line.d0.v", 9): 1.5}) == (orphans(scene), scene.points_below(database))


@pytest.mark.parametrize("moved", ["line", pytest.param("new", marks=pytest.mark.long)])
def test_a_leftover_with_living_rows_stays_and_holds_moves_until_that_database_is_dropped(moved):
    """The rows of `line` are in the leftover above it. Its own move would leave them, and that of `new` delete them."""
    scene = Interrupted("format4-living-leftover")
    top = scene.facts["database"]
    scene.start(scene.nodes)
    scene.sql(f"CREATE DATABASE {top}.new WITH DATA_REGION_GROUP_NUM=1")
    scene.sql(f"INSERT INTO {top}.new.d(time, v) VALUES (1, 1.5)")
    scene.sql(f"ALTER DATABASE {top}.{moved} WITH DATA_REGION_GROUP_NUM=3")
    scene.run_ms(3 * LEFTOVER_CHECK_MS)
    scene.check_points()
    assert ["leftover_kept"] == scene.problems()

    scene.sql(f"DROP DATABASE {top}.line")
    scene.balanced()
    scene.run_ms(2 * LEFTOVER_CHECK_MS)
    assert (set(), {("d.v", 1): 1.5}) == (orphans(scene), scene.points_below(f"{top}.new"))
