"""Replicas with a data file whose checksums are right, but whose content is wrong."""

import pytest

from iotdb_cluster.cluster.datagroup.flushing import Flusher
from tests.sim.cluster.moving_scene import MovingScene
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


def start_with(scene, mistake, nodes):
    for node in nodes:
        miswrite(node.disk, f"data/{scene.group}", "root.a", mistake)
    for node in scene.nodes:
        node.start()
    scene.run_ms(40_000)


def has_damage(scene):
    return [scene.member(node, scene.group).store.damage is not None for node in scene.nodes]


def files_aside(scene):
    return [sum(path.startswith("damaged/") for path in node.disk.files()) for node in scene.nodes]


@pytest.mark.parametrize("mistake", MISTAKES)
def test_two_replicas_find_their_files_and_take_the_right_one_of_the_third(scene, mistake):
    start_with(scene, mistake, scene.nodes[:2])
    assert ([False] * 3, [1, 1, 0]) == (has_damage(scene), files_aside(scene))
    assert [(1, 1), (2, 2)] == scene.rows("SELECT s FROM root.a.d")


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


def test_a_mistake_of_all_replicas_does_not_prevent_the_repair_of_a_decayed_file(scene):
    start_with(scene, wrong_page, scene.nodes)
    node = scene.nodes[0]
    decayed = min(path for path in node.disk.files() if path.startswith(f"data/{scene.group}/root.a/"))
    node.disk.flip(decayed, 10, 1)
    node.node.groups.note_damage(decayed, "a test")
    scene.until(lambda: not node.disk.exists(decayed), 120_000)
