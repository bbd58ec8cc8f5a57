"""A replica with a wrong value spreads it nowhere, and only a person decides which side stays."""

from datetime import UTC, datetime
from unittest.mock import Mock

import pyarrow.parquet as pq
import pytest

from iotdb_cluster.apps.backup.archive import open_archive
from iotdb_cluster.apps.backup.backups import back_up
from iotdb_cluster.apps.backup.places import open_place, scratch_disk
from iotdb_cluster.apps.backup.published_copy import RECORDS, PublishedCopy
from iotdb_cluster.apps.backup.publishing import Publisher
from iotdb_cluster.apps.backup.sources import RunningCluster
from iotdb_cluster.errors import RequestError
from tests.sim.cluster.backup_calls import BackupCalls
from tests.sim.cluster.disputes import plant_wrong_value, shown_differences, take_side
from tests.sim.cluster.history_scene import DATABASE, DAY_MS, DEVICES, HistoryScene
from tests.sim.scenes.membership.test_health_scenes import Operator
from tests.storage.timeseries.timeseries_model import read_all

pytestmark = pytest.mark.slow

DEVICE = DEVICES[0]
SERIES = f"{DEVICE}.v"
TIME = DAY_MS + 10
WRONG = b"flipped"


class PatientCalls(BackupCalls):
    """Like the command, it goes on at another node if one fails. `meanwhile` runs before each pause."""

    def __init__(self, scene, meanwhile=lambda: None):
        super().__init__(scene)
        self._meanwhile = meanwhile

    def call(self, method, *arguments, timeout_ms=0):
        for _ in range(20):
            try:
                return super().call(method, *arguments)
            except RequestError:
                super().pause(0.5)
        return super().call(method, *arguments)

    def pause(self, seconds):
        self._meanwhile()
        super().pause(seconds)


class DisputeScene(HistoryScene):
    """`flipped` leads the group of `DEVICE` at first."""

    def begin(self, *, is_spread=False):
        self.boot()
        if is_spread:
            self.sql(f"CREATE DATABASE {DATABASE} WITH DATA_REGION_GROUP_NUM=3")
        self.write_days(3)
        self.sql("FLUSH")
        self.settle()
        self.group = self.replica_at(self.nodes[0]).group
        self.flipped = self.leader(self.group)
        self.others = [node for node in self.nodes if node is not self.flipped]
        self.ids = {node: node.node.context.me.identifier for node in self.nodes}
        self.right = self.points[DEVICE][TIME]
        self.calls = PatientCalls(self)
        return self

    def flip(self, node=None, time=TIME, absent=None):
        """Some days pass after the fault. `absent` then dies, before any comparison."""
        plant_wrong_value(self, node or self.flipped, DEVICE, "v", time, f"'{WRONG.decode()}'")
        self.replica_at(node or self.flipped).flush_soon()
        self.write_days(4)
        self.sql("FLUSH")
        if absent is not None:
            assert not self.replica_at(absent).store.history.disputes.by_database()
            self.crash(absent)
        self.eventually(lambda: all(each.node.report().differences for each in self.nodes if each.is_alive))
        return self

    def replica_at(self, node):
        return next((member for member in self.replicas_at(node) if member.store.schema.find(SERIES)), None)

    def is_outvoted(self, node):
        return any(difference.is_outvoted for difference in node.node.report().differences)

    def values(self):
        return [self.replica_at(node).store.reads.value_at(SERIES, TIME) for node in (self.flipped, *self.others)]

    def return_by_snapshot(self, node):
        self.write_until_the_log_is_dropped()
        with self.counting_reads() as served:
            node.start()
            self.settle()
        assert served.bytes

    def check_end(self, value):
        """Every point on every replica, and no trace of the dispute but the files that were kept."""
        self.points[DEVICE][TIME] = value
        Operator(self).watch_until(lambda found: all(kind == "zone_holds_majority" for kind, _ in found))
        self.settle()
        for device, points in self.points.items():
            stores = [member.store for node in self.nodes for member in self.replicas_at(node)]
            found = [read_all(store, f"{device}.v") for store in stores if store.schema.find(f"{device}.v")]
            assert [sorted(points.items())] * min(3, len(self.nodes)) == found
        running = [node for node in self.nodes if node.is_alive]
        self.until(lambda: not any(path.endswith("/disputes") for node in running for path in node.disk.files()))


def test_no_query_reads_an_outvoted_replica():
    """The fourth node has no replica. It asks the outvoted one first, because that is the header of the group."""
    scene = DisputeScene(nodes=4).boot()
    scene.write_days(3)
    scene.sql("FLUSH")
    flipped = scene.leader(next(filter(None, map(scene.replica_at, scene.nodes))).group)
    plant_wrong_value(scene, flipped, DEVICE, "v", TIME, f"'{WRONG.decode()}'")
    scene.sql("FLUSH")
    scene.run_while(lambda: not scene.is_outvoted(flipped) or scene.replica_at(flipped).raft.is_leader, 60_000)
    scene.run_ms(1_000)
    assert WRONG == scene.replica_at(flipped).store.reads.value_at(SERIES, TIME)
    for text, rows in [(f"time = {TIME}", 1), (f"v = '{WRONG.decode()}'", 0)]:
        assert [rows] * 4 == [len(scene.attempt(f"SELECT v FROM {DEVICE} WHERE {text}", node)) for node in scene.nodes]


def has_files_aside(node):
    return any(path.startswith("damaged/") for path in node.disk.files())


@pytest.mark.long
@pytest.mark.parametrize("is_spread", [False, pytest.param(True, marks=pytest.mark.long)], ids=["whole", "spread"])
def test_an_outvoted_leader_hands_over_and_no_snapshot_changes_a_side(is_spread):
    scene = DisputeScene().begin(is_spread=is_spread).flip()
    flipped, (second, third) = scene.flipped, scene.others
    scene.until(lambda: not scene.replica_at(flipped).raft.is_leader)
    for node in (third, flipped):
        scene.crash(node)
        scene.return_by_snapshot(node)
    operator = Operator(scene)
    operator.watch(8_000)
    assert f"A majority disagrees with {flipped.host}" in operator.messages
    assert scene.leader(scene.group) is not flipped
    texts = {scene.ids[node]: repr((WRONG if node is flipped else scene.right).decode()) for node in scene.nodes}
    assert {(SERIES, TIME): texts} == shown_differences(scene.calls)

    assert {scene.ids[flipped]} == take_side(scene.calls, scene.ids[second])
    scene.check_end(scene.right)
    assert [True, False, False] == list(map(has_files_aside, (flipped, second, third)))


@pytest.mark.long
def test_a_replica_that_was_away_keeps_its_side_and_breaks_the_tie():
    scene = DisputeScene().begin()
    scene.flip(absent=scene.others[1])
    assert scene.leader(scene.group) is scene.flipped
    scene.return_by_snapshot(scene.others[1])
    assert [WRONG, scene.right, scene.right] == scene.values()
    scene.until(lambda: scene.is_outvoted(scene.flipped))


@pytest.mark.long
def test_a_replica_that_has_missed_a_write_to_the_disputed_range_gets_it_and_keeps_its_files_aside():
    scene = DisputeScene().begin().flip()
    absent = scene.others[0]
    scene.crash(absent)
    scene.write(DEVICE, [TIME + 1])
    scene.return_by_snapshot(absent)
    assert sorted(scene.points[DEVICE].items()) == read_all(scene.replica_at(absent).store, SERIES)
    assert has_files_aside(absent)
    scene.eventually(lambda: absent.node.report().undecided_disputes)
    take_side(scene.calls, scene.ids[absent])
    scene.check_end(scene.right)


@pytest.mark.long
@pytest.mark.parametrize(
    "victims", ["all", *(pytest.param(each, marks=pytest.mark.long) for each in ("source", "others"))]
)
def test_the_minority_is_taken_although_nodes_die_during_the_copy(victims):
    scene = DisputeScene().begin().flip()
    scene.until(lambda: scene.is_outvoted(scene.flipped))
    waiting = list({"all": scene.nodes, "source": [scene.flipped], "others": scene.others}[victims])

    def kill_at_first_read():
        with scene.counting_reads() as served:
            for _ in range(3_000 if waiting else 0):
                scene.run_ms(2)
                if served.bytes:
                    for node in waiting:
                        scene.crash(node)
                    while waiting:
                        waiting.pop().start()
                    return

    take_side(PatientCalls(scene, kill_at_first_read), scene.ids[scene.flipped])
    assert not waiting
    scene.check_end(WRONG)
    assert all(map(has_files_aside, scene.others))


@pytest.mark.long
def test_the_leader_of_two_replicas_takes_the_other_side():
    scene = DisputeScene(nodes=2).begin().flip()
    assert [(SERIES, TIME)] == list(shown_differences(scene.calls))
    assert {scene.ids[scene.flipped]} == take_side(scene.calls, scene.ids[scene.others[0]])
    scene.check_end(scene.right)


@pytest.mark.long
def test_a_backup_warns_and_has_the_points_of_the_majority(tmp_path):
    scene = DisputeScene().begin().flip()
    scene.until(lambda: scene.is_outvoted(scene.flipped))
    progress = Mock()
    source = RunningCluster(scene.calls, {scene.group: scene.ids[scene.flipped]})
    with open_archive(str(tmp_path), to_write=True) as archive:
        back_up(source, archive, None, datetime.now(UTC), progress)
    assert any("'iotdb-cluster resolve'" in call.args[0] for call in progress.say.call_args_list)
    scene.calls.restore(tmp_path, DATABASE, "root.saved")
    assert [(TIME, scene.right.decode())] == scene.rows(f"SELECT v FROM root.saved.d0 WHERE time = {TIME}")


@pytest.mark.long
def test_publish_warns_and_has_the_points_of_the_majority(tmp_path):
    scene = DisputeScene().begin().flip()
    scene.until(lambda: scene.is_outvoted(scene.flipped))
    progress = Mock()
    source = RunningCluster(scene.calls, {scene.group: scene.ids[scene.flipped]})
    with open_place(str(tmp_path), "a published copy", (RECORDS,), to_write=True) as place, scratch_disk() as scratch:
        Publisher(source, PublishedCopy(place), scratch, progress).publish(DATABASE)
    assert any("'iotdb-cluster resolve'" in call.args[0] for call in progress.say.call_args_list)
    values = {value for path in tmp_path.rglob("*.parquet") for value in pq.read_table(path)["v"].to_pylist()}
    assert scene.right.decode() in values
    assert WRONG.decode() not in values


@pytest.mark.long
def test_a_move_takes_nothing_from_the_outvoted_replica():
    """Its node is the header of the group, so its removal moves the database."""
    scene = DisputeScene().begin().flip()
    scene.until(lambda: scene.is_outvoted(scene.flipped))
    assert has_files_aside(scene.flipped)
    scene.add()
    scene.balanced()
    scene.remove(scene.flipped)
    scene.balanced()
    assert scene.group != scene.owner(DATABASE)
    Operator(scene).watch_until(lambda found: any(kind == "dispute_undecided" for kind, _ in found))
    for node in scene.nodes:
        node.disk.remove_directory("damaged/undecided")
    scene.check_end(scene.right)


@pytest.mark.long
def test_two_leaders_that_are_outvoted_at_other_times_leave_the_group_to_the_third():
    scene = DisputeScene().begin().flip()
    second, third = scene.others
    scene.flip(second, time=50 * DAY_MS)
    scene.until(lambda: scene.is_outvoted(second) and scene.replica_at(third).raft.is_leader)
    term = scene.replica_at(third).raft.term
    scene.run_ms(15_000)
    assert term == scene.replica_at(third).raft.term
    assert shown_differences(scene.calls)[SERIES, 50 * DAY_MS][scene.ids[third]] is None
    take_side(scene.calls, scene.ids[third])
    scene.check_end(scene.right)


@pytest.mark.long
def test_a_node_that_has_missed_the_choice_is_outvoted_when_it_returns():
    scene = DisputeScene().begin().flip()
    second, third = scene.others
    scene.crash(third)
    assert {scene.ids[second]} == take_side(scene.calls, scene.ids[scene.flipped])
    third.start()
    scene.until(lambda: scene.is_outvoted(third))
    assert {scene.ids[third]} == take_side(scene.calls, scene.ids[second])
    scene.check_end(WRONG)
