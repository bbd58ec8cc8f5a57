"""Leftovers: databases that an interrupted DROP of format 4 has left in a data group."""

from contextlib import contextmanager
from itertools import count
from unittest.mock import patch

import pytest

from iotdb_cluster.cluster.controllers import purges
from iotdb_cluster.cluster.metagroup import state as meta_state
from iotdb_cluster.health.checks import find_problems
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.plans import DeleteStorageGroupPlan, InsertPlan, PlanKind
from tests.sim.cluster.drop_scene import DEVICES, DURING, NEW, DropScene
from tests.sim.drop_steps import begin, delete, finish, orphans, soon

pytestmark = pytest.mark.slow


class LeftoverScene(DropScene):
    @contextmanager
    def without_incarnations(self):
        """The meta log is applied as before format 5: a database gets no incarnation, and a DROP records no purge."""

        def supports_others(format_number, feature):
            return feature is not Feature.DATABASE_INCARNATIONS and supports(format_number, feature)

        with patch.object(meta_state, "supports", supports_others), self.without_purges():
            yield self.begin()
            self.run_ms(1_000)

    def without_purges(self):
        return patch.object(purges, "leftovers_in", return_value=[])

    def drop_in_meta_log(self):
        """The data groups hear nothing of the DROP."""
        node, plan = self.dropping, encode_plan(DeleteStorageGroupPlan(self.database))
        assert None is finish(self, begin(node, node.node.parts().node.group_client.one(META_GROUP, plan, soon(node))))
        self.run_ms(1_000)
        assert self.database in orphans(self)

    def write_row_of_2020(self, device):
        """Without an incarnation, such a row finds its series by the path alone, also in a leftover."""
        node, row = self.dropping, encode_plan(InsertPlan(NEW, device, ("v",), ("1.5",)))
        write = node.node.parts().writes.plain.execute(PlanKind.INSERT, device, row, soon(node))
        assert None is finish(self, begin(node, write))


@pytest.mark.long
@pytest.mark.parametrize(
    ("below", "groups"),
    [("", 1), pytest.param("", 3, marks=pytest.mark.long), pytest.param(".line", 1, marks=pytest.mark.long)],
)
def test_what_a_drop_has_missed_is_deleted_after_the_upgrade(below, groups):
    with LeftoverScene().without_incarnations() as scene:
        scene.drop_in_meta_log()
    with scene.without_purges():
        scene.create(groups, scene.database + below)
    scene.write_all(NEW)
    scene.run_ms(2 * purges.LEFTOVER_CHECK_MS)
    assert ((NEW,), set()) == (scene.times(), orphans(scene))


def test_a_leftover_that_holds_rows_of_a_living_database_stays_until_that_one_is_dropped():
    with LeftoverScene().without_incarnations() as scene:
        home = scene.owner(scene.database)
        names = (f"root.p{number}" for number in count())
        living = next(name for name in names if scene.owner(name) == scene.owner(f"{name}.a") == home)
        scene.database = f"{living}.a"
        scene.create(1)
        scene.write_all(DURING)
        scene.drop_in_meta_log()
        device, node = f"{scene.database}.line.d0", scene.dropping
        scene.write_row_of_2020(device)
        assert living in node.node.cluster.state.databases

    scene.run_ms(3 * purges.LEFTOVER_CHECK_MS)
    assert NEW in scene.attempt(f"SELECT v FROM {device}", node).times.tolist()

    assert None is finish(scene, begin(node, delete(node, living)))
    scene.run_ms(3 * purges.LEFTOVER_CHECK_MS)
    assert set() == orphans(scene)


@pytest.mark.long
@pytest.mark.parametrize("moved", ["line", pytest.param("new", marks=pytest.mark.long)])
def test_a_move_waits_until_a_leftover_with_living_rows_is_gone(moved):
    """The rows of `line` are in the leftover above it. Its own move would leave them, and that of `new` delete them."""
    with LeftoverScene().without_incarnations() as scene:
        home, node = scene.owner(scene.database), scene.dropping
        names = (f"root.p{number}" for number in count())
        top = scene.database = next(
            name
            for name in names
            if scene.owner(name) == scene.owner(f"{name}.line") == home != scene.owner(f"{name}.new")
        )
        scene.create(1)
        scene.write_all(DURING)
        scene.drop_in_meta_log()
        scene.create(1, f"{top}.line")
        for number in range(DEVICES):
            scene.write_row_of_2020(f"{top}.line.d{number}")
    scene.create(1, f"{top}.new")
    scene.sql(f"INSERT INTO {top}.new.d(time, v) VALUES (1, 1.5)")

    scene.sql(f"ALTER DATABASE {top}.{moved} WITH DATA_REGION_GROUP_NUM=3")
    scene.run_ms(4_000)

    assert NEW in scene.times()
    problems = find_problems(HealthSurvey([each.node.report() for each in scene.nodes]))
    assert [("leftover_kept", f"group data {home}")] == [(each.kind, each.subject) for each in problems]
    assert None is finish(scene, begin(node, delete(node, f"{top}.line")))
    scene.balanced()
    scene.run_ms(2 * purges.LEFTOVER_CHECK_MS)
    assert set() == orphans(scene)
    assert [1] == scene.sql(f"SELECT v FROM {top}.new.d").times.tolist()
