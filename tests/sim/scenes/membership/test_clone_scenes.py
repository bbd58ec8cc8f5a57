"""A copy of a node's directory runs on another machine, while the node's address still leads to the original."""

from dataclasses import replace
from unittest.mock import MagicMock

import pytest

from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.node import SimNode

pytestmark = pytest.mark.slow


def start_clone(scene, original):
    """The invariants are about the cluster's nodes, so the clone is not watched."""
    clone = SimNode(len(scene.nodes) + 1, original.settings, replace(scene.hardware, watch=MagicMock()))
    scene.put_disk(clone, original.disk.copy())
    clone.may_be_refused = True
    clone.start()
    return clone


@pytest.mark.parametrize("is_original_off", [False, True])
def test_a_clone_is_refused_and_its_original_can_start_again(is_original_off):
    scene = MovingScene(databases=3).boot()
    scene.write_everywhere()
    witness, original, _ = scene.nodes
    identifier = original.node.context.me.identifier
    if is_original_off:
        scene.crash(original)
    clone = start_clone(scene, original)
    scene.run_ms(5_000)
    scene.write_everywhere()
    refusals = witness.node.introductions.refusals
    assert [identifier] == list(refusals.reasons if is_original_off else refusals.clones)

    if not is_original_off:
        scene.crash(original)
    original.start()
    scene.until(lambda: not clone.is_alive)
    assert "If the newer directory still exists, run only that one" in clone.refusal
    assert {} == refusals.reasons
    scene.check_everything()
