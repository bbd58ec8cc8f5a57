"""All machines go back to copies of their disks from different moments."""

import pytest

from tests.sim.cluster.rollback_scene import DEVICES, PAUSE_MS, RollbackScene

pytestmark = pytest.mark.slow

PLANT = "root.plant"


def copied_while_a_client_writes(count, seed):
    scene = RollbackScene(count, f"writes/{seed}").boot()
    scene.create(PLANT, count)
    for node in scene.nodes:
        scene.insert(PLANT)
        scene.run_ms(PAUSE_MS)
        scene.copy(node)
    scene.go_back()
    return scene


def has_every_point(scene):
    return all(scene.possible[PLANT] == scene.times(PLANT, device, scene.nodes[0]) for device in range(DEVICES))


def test_three_nodes_that_start_together_go_on_from_the_newest_copy():
    scene = copied_while_a_client_writes(3, 0)
    scene.start_together()
    assert [] == scene.exited
    assert has_every_point(scene)
    assert {} == scene.problems()
