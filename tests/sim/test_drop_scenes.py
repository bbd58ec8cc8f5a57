"""A DROP DATABASE that is slow or cut short, and a new database of the same name."""

from contextlib import contextmanager
from unittest.mock import patch

import pytest

from iotdb_cluster.errors import OutcomeUnknown, Unreachable
from iotdb_cluster.payloads.plans import encode_plan
from iotdb_cluster.pending import Pending
from iotdb_cluster.replication.reach import Reach
from iotdb_cluster.requests.writes import Writes
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.plans import DeleteStorageGroupPlan
from tests.sim.cluster.spread_scene import SpreadScene
from tests.sim.test_deleted_groups import begin, delete, finish, group_led_by, insert, orphans
from tests.sim.test_spread_scenes import points

pytestmark = pytest.mark.slow

OLD, DURING, NEW = 1, 2, 3
GROUP_COUNTS = [(1, 1), (1, 3), pytest.param(3, 3, marks=pytest.mark.long)]


class Drop(SpreadScene):
    """The meta leader drops a database. Another node leads the group of its name."""

    def begin(self, groups):
        self.boot()
        self.run_ms(5 * self.short_ms)
        self.dropping = self.leader()
        self.home = next(node for node in self.nodes if node is not self.dropping)
        self.database = group_led_by(self, self.home)
        self.devices = [f"{self.database}.d{number}" for number in range(9)]
        self.create(groups)
        self.write_all(OLD)
        return self

    def create(self, groups):
        assert None is self.attempt(
            f"CREATE DATABASE {self.database} WITH DATA_REGION_GROUP_NUM={groups}", self.dropping
        )

    def write_all(self, time, node=None):
        for device in self.devices:
            assert None is finish(self, begin(node or self.dropping, insert(node or self.dropping, device, time)))

    def times(self):
        found = {tuple(points(self, f"{device}.d")) for device in self.devices}
        assert 1 == len(found), f"the devices differ: {found}"
        return found.pop()

    @contextmanager
    def before_the_meta_entry(self):
        """The groups have deleted their data when the block begins, and the DROP goes on when it ends."""
        delete_content, held, go_on = Writes._delete_content, [], Pending()

        async def hold(*arguments, **options):
            await delete_content(*arguments, **options)
            held.append(True)
            await go_on

        with patch.object(Writes, "_delete_content", hold):
            self.over = begin(self.dropping, delete(self.dropping, self.database))
            self.until(lambda: bool(held))
            yield
        self.dropping.now(lambda: go_on.resolve(None))

    @contextmanager
    def without_data_groups(self):
        """The DROP reaches only the meta group meanwhile, and the database is gone there."""
        propose = Reach._propose

        async def unreachable(reach, target, group, plans, *arguments, **options):
            if group != META_GROUP and plans[0].endswith(encode_plan(DeleteStorageGroupPlan(self.database))):
                raise Unreachable("no route")
            return await propose(reach, target, group, plans, *arguments, **options)

        with patch.object(Reach, "_propose", unreachable):
            self.until(lambda: self.database not in self.dropping.node.cluster.state.storage_groups)
            self.run_ms(100)
            yield


@pytest.mark.parametrize(("before", "after"), GROUP_COUNTS)
def test_a_slow_drop_deletes_nothing_of_a_new_database(before, after):
    scene = Drop().begin(before)
    with scene.before_the_meta_entry():
        pass
    with scene.without_data_groups():
        assert not scene.over
        scene.create(after)
        scene.write_all(NEW)
    assert None is finish(scene, scene.over)
    assert (NEW,) == scene.times()


@pytest.mark.parametrize(("before", "after"), GROUP_COUNTS)
def test_a_node_that_has_missed_a_drop_and_a_creation_loses_no_write(before, after):
    """Of the dropped database, only what was written during the unfinished DROP may stay."""
    scene = Drop().begin(before)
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
