"""A node returns although its copy does not fit beside its old files (docs/internals/storage.md, "Copies in steps")."""

from contextlib import closing
from copy import deepcopy

import pytest

from iotdb_cluster.apps.backup.stopped_nodes import StoppedNodes
from iotdb_cluster.cli.check import check_node
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.logstore.earlier_node import set_node_aside
from iotdb_cluster.storage.logstore.identity import Identity
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.status.needed_members import group_that_needs
from tests.sim.cluster.history_scene import DATABASE, DAY_MS, DEVICES
from tests.sim.cluster.moving_scene import new_session
from tests.sim.cluster.return_scene import ReturnScene
from tests.sim.scenes.consensus.test_regression_scenes import exported
from tests.sim.scenes.membership.test_health_scenes import Operator
from tests.storage.timeseries.conftest import Bench
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import read_all

pytestmark = pytest.mark.slow


def test_deleted_files_go_first_and_the_replica_serves_nothing_until_it_is_complete():
    scene = ReturnScene().begin()
    scene.miss_an_expiry()
    scene.come_back()
    with scene.counting_reads() as served:
        assert scene.until_a_step_is_installed()
    assert 0 == served.bytes

    scene.crash(scene.absent)
    capacity_bytes = scene.absent.disk.capacity_bytes
    scene.come_back(spare_days=0)
    operator = Operator(scene)
    operator.watch_until(lambda found: "in steps" in operator.messages and "Make room" in operator.messages)
    session = new_session()
    scene.attempt("SET CONSISTENCY LEVEL WEAK", scene.absent, session)
    rows = scene.attempt(f"SELECT v FROM {DEVICES[0]}", scene.absent, session)
    assert sorted(scene.points[DEVICES[0]]) == rows.times.tolist()

    scene.absent.disk.capacity_bytes = capacity_bytes
    scene.compare_all_replicas()


@pytest.mark.long
@pytest.mark.parametrize("victim", ["receiver", pytest.param("source", marks=pytest.mark.long)])
def test_either_side_is_killed_after_each_step(victim):
    scene = ReturnScene().begin()
    scene.miss_prices()
    scene.come_back()
    scene.until_a_step_is_installed()
    kill_count = 0
    while scene.store.awaited is not None:
        node = scene.absent if victim == "receiver" else scene.leader(scene.group)
        scene.crash(node)
        node.start()
        kill_count += 1
        scene.until_a_step_is_installed()
    assert kill_count >= 3
    scene.compare_all_replicas()


@pytest.mark.long
@pytest.mark.parametrize("group_count", [1, 3], ids=["whole", "spread"])
def test_the_receiver_loses_its_power_at_ever_later_writes(group_count):
    scene = ReturnScene().begin(group_count)
    scene.miss_prices(DEVICES)
    scene.come_back(spare_days=4)
    was_incomplete = False
    for steps in range(5, 200, 3):
        scene.absent.crash_at_step(steps)
        # After each failed copy, a leader pauses longer. A cut after a fixed time would fall into that pause.
        scene.until(lambda: not scene.absent.is_alive or scene.has_caught_up())
        if scene.absent.is_alive:
            break
        scene.absent.crash(power_loss=True)
        scene.absent.start()
        was_incomplete |= any(member.store.awaited for member in scene.absent.node.groups)
    assert was_incomplete
    scene.crash(scene.absent)
    scene.absent.start()
    scene.compare_all_replicas()


@pytest.mark.long
@pytest.mark.parametrize("step_count", [1, *(pytest.param(count, marks=pytest.mark.long) for count in (2, 3))])
def test_the_copy_ends_from_a_restarted_survivor_that_cannot_commit(step_count, monkeypatch):
    """The survivor has never flushed the missed entries, so it would rather send those."""
    scene = ReturnScene().begin()
    monkeypatch.setattr(scene.member(scene.survivor, scene.group).flushing, "after_turn", lambda: None)
    scene.miss_prices()
    scene.come_back()
    for _ in range(step_count):
        assert scene.until_a_step_is_installed()
    scene.crash(scene.source)
    scene.crash(scene.survivor)
    scene.survivor.start()
    member = scene.member(scene.absent, scene.group)
    last = member.raft.last_id
    assert scene.member(scene.survivor, scene.group).store.covered < scene.store.awaited
    scene.until(lambda: member.raft.last_id != last)
    assert scene.store.awaited is None
    scene.absent.empty_disk()
    scene.write(DEVICES[1], [7])
    scene.source.start()
    scene.compare_all_replicas()


def rescued(directory, *nodes):
    """The points that `backup --from-dir` saves, and what it calls lost or uncertain."""
    (directory / "scratch").mkdir(parents=True)
    with closing(RealDisk(directory / "scratch")) as scratch:
        source = StoppedNodes([exported(node, directory) for node in nodes], scratch, lambda text: None)
        (part,) = source.use(DATABASE, lambda part: None)
        bench = Bench(MemoryDisk(), StoreSettings())
        staged = {file.directory_path: f"staged/{file.name}" for file in part.content.files}
        for file in part.content.files:
            bench.disk.write_durably(staged[file.directory_path], part.read(file, 0))
    bench.store.jobs.install(part.content.as_manifest(), staged)
    return {device: dict(read_all(bench.store, f"{device}.v")) for device in DEVICES}, source.findings.losses


@pytest.mark.long
def test_check_and_the_rescue_read_an_incomplete_directory(tmp_path):
    scene = ReturnScene().begin()
    scene.absent.start()
    scene.write(DEVICES[1], [day * DAY_MS + 1 for day in (0, 4)])
    scene.settle()
    scene.crash(scene.absent)
    acknowledged = deepcopy(scene.points)
    scene.miss_prices()
    scene.come_back()
    assert scene.until_a_step_is_installed()
    member = scene.member(scene.absent, scene.group)
    assert scene.store.covered < member.raft.last_id
    assert not member.may_copy_in_steps(member.raft.last_id)
    reports = [node.node.report() for node in scene.nodes]
    assert group_that_needs([scene.source.node.context.me.identifier], reports[0], reports) is not None
    for node in scene.nodes:
        scene.crash(node)

    findings = check_node(exported(scene.absent, tmp_path))
    assert not any(finding.is_damage for finding in findings)
    assert any("incomplete" in finding.what for finding in findings)

    points, losses = rescued(tmp_path / "alone", scene.absent)
    assert all(
        acknowledged[device].items() <= points[device].items() <= scene.points[device].items() for device in DEVICES
    )
    assert b"price" in points[DEVICES[0]].values()
    assert ["was catching up" in line for line in losses] == [True]
    assert (scene.points, []) == rescued(tmp_path / "both", scene.absent, scene.survivor)


@pytest.mark.long
@pytest.mark.parametrize("seed", ["1", *(pytest.param(seed, marks=pytest.mark.long) for seed in "23")])
@pytest.mark.parametrize("is_header", [True, pytest.param(False, marks=pytest.mark.long)])
def test_a_node_rejoins_with_room_only_for_what_differs(is_header, seed):
    scene = ReturnScene(seed).begin()
    scene.absent.start()
    scene.settle()
    node = next(node for node in scene.nodes if (node.node.context.me.identifier == scene.group) == is_header)
    old, address = node.node.context.me, node.node.identity.address
    scene.crash(node)
    scene.write_until_the_log_is_dropped()
    disk = node.disk
    aside = set_node_aside(disk, old.identifier, Identity(old.identifier + 1, address, joins=True))
    kept = {path: disk.read(path) for path in disk.files() if path.startswith(aside)}
    scene.put_disk(node, disk)
    node.joins = True
    scene.absent = node
    scene.come_back(spare_days=5)
    scene.until(lambda: scene.is_known(node))
    scene.growing.operator.remove(old)
    scene.balanced(minutes=1)
    scene.compare_all_replicas()
    assert kept == {path: disk.read(path) for path in kept}
