"""The DROP DATABASE of format 4: slow or cut short, with a new database of its name, and while the format rises."""

from contextlib import contextmanager
from itertools import count
from unittest.mock import patch

import pytest

from iotdb_cluster.client.admin.health.checks import find_problems
from iotdb_cluster.client.admin.health.survey import HealthSurvey
from iotdb_cluster.cluster.controllers import purges
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.metagroup.databases.generations import Generations
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.errors import OutcomeUnknown, Unreachable
from iotdb_cluster.pending import Pending
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.server.requests import old_drop
from iotdb_cluster.types.formats import FORMAT_4, NEWEST_FORMAT
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.plans import InsertPlan, PlanKind
from tests.sim.cluster.drop_scene import DEVICES, DURING, NEW, DropScene
from tests.sim.drop_steps import begin, delete, finish, orphans, soon

pytestmark = pytest.mark.slow

GROUP_COUNTS = [(1, 1), (1, 3), pytest.param(3, 3, marks=pytest.mark.long)]


class OldDrop(DropScene):
    def begin(self, groups=1):
        self.with_format_4()
        return super().begin(groups)

    def upgrade(self):
        """The nodes go on running, and so do their calls."""
        for node in self.nodes:
            node.old_starts = 0
            node.node.introductions.newest_format = NEWEST_FORMAT
        for node in self.nodes:
            for other in self.nodes:
                if other is not node:
                    node.now(
                        lambda node=node, other=other: node.node.introductions.believe(other.node.introductions.own())
                    )
        self.until(lambda: all(node.node.cluster.state.format == NEWEST_FORMAT for node in self.nodes))

    @contextmanager
    def before_the_meta_entry(self):
        """The groups have deleted their data when the block begins, and the DROP goes on when it ends."""
        delete_content, held, go_on = old_drop._delete_content, [], Pending()

        async def hold(*arguments, **options):
            await delete_content(*arguments, **options)
            held.append(True)
            await go_on

        with patch.object(old_drop, "_delete_content", hold):
            self.over = begin(self.dropping, delete(self.dropping, self.database))
            self.until(lambda: bool(held))
            yield
        self.dropping.now(lambda: go_on.resolve(None))

    @contextmanager
    def without_data_groups(self):
        """The DROP reaches only the meta group meanwhile, and the database is gone there."""
        propose = GroupClient._propose

        async def unreachable(group_client, target, group, plans, *arguments, **options):
            if group != META_GROUP and self.is_drop(plans[0]):
                raise Unreachable("no route")
            return await propose(group_client, target, group, plans, *arguments, **options)

        with patch.object(GroupClient, "_propose", unreachable):
            self.until(lambda: self.database not in self.dropping.node.cluster.state.databases)
            self.run_ms(100)
            yield


@pytest.mark.parametrize(("before", "after"), GROUP_COUNTS)
def test_a_slow_drop_deletes_nothing_of_a_new_database(before, after):
    scene = OldDrop().begin(before)
    with scene.before_the_meta_entry():
        pass
    with scene.without_data_groups():
        assert not scene.over
        scene.create(after)
        scene.write_all(NEW)
    assert None is finish(scene, scene.over)
    assert (NEW,) == scene.times()


@pytest.mark.long
@pytest.mark.parametrize(("before", "after"), GROUP_COUNTS)
def test_a_node_that_has_missed_a_drop_and_a_creation_loses_no_write(before, after):
    """Of the dropped database, only what was written during the unfinished DROP may stay."""
    scene = OldDrop().begin(before)
    with scene.before_the_meta_entry():
        scene.write_all(DURING)
    with scene.old_meta_log(scene.home):
        with scene.without_data_groups():
            assert isinstance(finish(scene, scene.over), OutcomeUnknown)
        assert {scene.database} == orphans(scene)
        scene.create(after)
        scene.write_all(NEW, scene.home)
    scene.balanced()
    assert after == len(scene.table.regions_of(scene.database))
    assert scene.times() in {(NEW,), (DURING, NEW)}


def test_a_cluster_of_format_4_stores_no_generation():
    scene = OldDrop().begin()
    assert None is scene.drop()
    scene.write_all(NEW)
    scene.sql("FLUSH")
    for node in scene.nodes:
        assert (FORMAT_4, Generations()) == (node.node.identity.format, node.node.cluster.state.generations)
        assert not any(member.store.schema.has_generations for member in node.node.groups)


def test_a_drop_that_began_before_the_upgrade_ends_with_a_purge():
    scene = OldDrop().begin()
    with scene.before_the_meta_entry():
        scene.write_all(DURING)
        scene.upgrade()
    with scene.without_data_groups():
        scene.create(3)
        scene.write_all(NEW)
    assert None is finish(scene, scene.over)
    assert (NEW,) == scene.times()


def test_a_call_from_before_the_upgrade_deletes_nothing_of_a_database_of_format_5():
    scene = OldDrop().begin()
    with scene.held_call(DataGroupMember, scene.is_drop):
        assert isinstance(scene.drop(), OutcomeUnknown)
        scene.upgrade()
        assert None is scene.drop()
        scene.write_all(NEW)
    assert (NEW,) == scene.times()


@pytest.mark.long
@pytest.mark.parametrize(
    ("below", "groups"),
    [("", 1), pytest.param("", 3, marks=pytest.mark.long), pytest.param(".line", 1, marks=pytest.mark.long)],
)
def test_what_a_drop_has_missed_is_deleted_after_the_upgrade(below, groups):
    scene = OldDrop().begin()
    with scene.before_the_meta_entry():
        scene.write_all(DURING)
    with scene.without_data_groups():
        assert isinstance(finish(scene, scene.over), OutcomeUnknown)
    with patch.object(purges, "leftovers_in", return_value=[]):
        scene.upgrade()
        assert {scene.database} == orphans(scene)
        scene.create(groups, scene.database + below)
    scene.write_all(NEW)
    scene.run_ms(2 * purges.LEFTOVER_CHECK_MS)
    assert ((NEW,), set()) == (scene.times(), orphans(scene))


def test_a_leftover_that_holds_rows_of_a_living_database_stays_until_that_one_is_dropped():
    """Before format 5, a single row of 2020 finds its series by the path alone, also in a leftover."""
    scene = OldDrop().begin()
    home = scene.owner(scene.database)
    names = (f"root.p{number}" for number in count())
    living = next(name for name in names if scene.owner(name) == scene.owner(f"{name}.a") == home)
    scene.database = f"{living}.a"
    scene.create(1)
    with scene.before_the_meta_entry():
        scene.write_all(DURING)
    with scene.without_data_groups():
        assert isinstance(finish(scene, scene.over), OutcomeUnknown)
    device, node = f"{scene.database}.line.d0", scene.dropping
    row = encode_plan(InsertPlan(NEW, device, ("v",), ("1.5",)))
    write = node.node.parts().writes.plain.execute(PlanKind.INSERT, device, row, soon(node))
    assert None is finish(scene, begin(node, write))
    assert living in node.node.cluster.state.databases

    scene.upgrade()
    scene.run_ms(3 * purges.LEFTOVER_CHECK_MS)
    assert NEW in scene.attempt(f"SELECT v FROM {device}", node).times.tolist()

    assert None is finish(scene, begin(node, delete(node, living)))
    scene.run_ms(3 * purges.LEFTOVER_CHECK_MS)
    assert set() == orphans(scene)


@pytest.mark.long
@pytest.mark.parametrize("moved", ["line", pytest.param("new", marks=pytest.mark.long)])
def test_a_move_waits_until_a_leftover_with_living_rows_is_gone(moved):
    """The rows of `line` are in the leftover above it. Its own move would leave them, and that of `new` delete them."""
    scene = OldDrop().begin()
    home, node = scene.owner(scene.database), scene.dropping
    names = (f"root.p{number}" for number in count())
    top = scene.database = next(
        name for name in names if scene.owner(name) == scene.owner(f"{name}.line") == home != scene.owner(f"{name}.new")
    )
    scene.create(1)
    with scene.before_the_meta_entry():
        scene.write_all(DURING)
    with scene.without_data_groups():
        assert isinstance(finish(scene, scene.over), OutcomeUnknown)
    scene.create(1, f"{top}.line")
    for device in (f"{top}.line.d{number}" for number in range(DEVICES)):
        row = encode_plan(InsertPlan(NEW, device, ("v",), ("1.5",)))
        write = node.node.parts().writes.plain.execute(PlanKind.INSERT, device, row, soon(node))
        assert None is finish(scene, begin(node, write))
    scene.upgrade()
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
