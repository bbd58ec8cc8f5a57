"""Replicas with a data file whose checksums are right, but whose content is wrong."""

from unittest.mock import AsyncMock, patch

import pytest

from iotdb_cluster.cluster.controllers.repairs import repair
from iotdb_cluster.cluster.datagroup.flushing.jobs import Flusher
from iotdb_cluster.cluster.transfer.offers import OfferedFiles
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.scenes.membership.test_health_scenes import Operator
from tests.storage.timeseries.miswritten import MISTAKES, miswrite, wrong_page

pytestmark = pytest.mark.slow


@pytest.fixture
def scene(monkeypatch):
    """Three stopped nodes. `root.a` has a file for the time 1, and another one for the time 2."""
    monkeypatch.setattr(Flusher, "_compact", lambda flusher: None)
    scene = MovingScene().boot()
    scene.watch.is_on = False
    for time in (1, 2):
        scene.sql(f"INSERT INTO root.a.d(time, s) VALUES ({time}, {time})")
        scene.sql("FLUSH")
        scene.run_ms(1_000)
    scene.group = scene.owner("root.a")
    for node in scene.nodes:
        node.crash(power_loss=False)
    return scene


def start_with(scene, mistake, nodes, run_ms=40_000):
    for node in nodes:
        miswrite(node.disk, f"data/{scene.group}", "root.a", mistake)
    for node in scene.nodes:
        node.start()
    scene.run_ms(run_ms)


def has_damage(scene):
    return [scene.member(node, scene.group).store.health.damage is not None for node in scene.nodes]


def files_aside(scene):
    return [sum(path.startswith("damaged/") for path in node.disk.files()) for node in scene.nodes]


@pytest.mark.long
@pytest.mark.parametrize("mistake", MISTAKES)
def test_two_replicas_find_their_files_and_take_the_right_one_of_the_third(scene, mistake):
    start_with(scene, mistake, scene.nodes[:2])
    assert ([False] * 3, [1, 1, 0]) == (has_damage(scene), files_aside(scene))
    assert [(1, 1), (2, 2)] == scene.rows("SELECT s FROM root.a.d")


@pytest.mark.long
@pytest.mark.parametrize("mistake", MISTAKES)
def test_replicas_with_the_same_mistake_keep_their_files_and_serve_the_rest(scene, mistake):
    start_with(scene, mistake, scene.nodes)
    assert ([True] * 3, [0] * 3) == (has_damage(scene), files_aside(scene))
    scene.sql("INSERT INTO root.a.d(time, s) VALUES (3, 3)")
    assert [(1, 1)] == scene.rows("SELECT s FROM root.a.d WHERE time < 2")
    assert [(3, 3)] == scene.rows("SELECT s FROM root.a.d WHERE time > 2")
    scene.sql("DROP DATABASE root.a")
    scene.sql("FLUSH")
    scene.run_ms(70_000)
    assert [False] * 3 == has_damage(scene)


@pytest.mark.long
@pytest.mark.parametrize("finders", [3, 1], ids=["all know it", "one knows it"])
def test_an_invalid_file_of_all_replicas_is_not_fetched_again_and_no_disk_is_blamed(scene, finders, monkeypatch):
    monkeypatch.setattr(repair, "checked_blocks", lambda context, groups: iter(()))
    monkeypatch.setattr(repair, "REPAIR_MAX_MS", 1_000)
    monkeypatch.setattr(repair.HistoryChecks, "step", AsyncMock())
    start_with(scene, wrong_page, scene.nodes, run_ms=3_000)
    for node in scene.nodes[:finders]:
        store = scene.member(node, scene.group).store
        store.health.note_damage(max(store.files.data_files(), key=lambda file: file.min_time).directory_path, "a test")
    scene.run_ms(10_000)
    operator = Operator(scene)
    with patch.object(OfferedFiles, "read", autospec=True, side_effect=OfferedFiles.read) as read:
        operator.watch(4_000)
    assert 0 == read.call_count
    assert finders == operator.messages.count("no disk is to blame")
    assert "Check its disk" not in operator.messages


@pytest.mark.long
def test_a_mistake_of_all_replicas_does_not_prevent_the_repair_of_a_decayed_file(scene):
    start_with(scene, wrong_page, scene.nodes)
    node = scene.nodes[0]
    decayed = min(path for path in node.disk.files() if path.startswith(f"data/{scene.group}/root.a/"))
    node.disk.flip(decayed, 10, 1)
    node.node.groups.note_damage(decayed, "a test")
    scene.until(lambda: not node.disk.exists(decayed), 120_000)
