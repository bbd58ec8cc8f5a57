"""The cluster simulator itself: deterministic, and able to see. `python -m tests.sim` plays its seeds."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.sim.batch import SHORT_SEED
from tests.sim.bugs.cluster.bugs import BUGS
from tests.sim.cluster.play import MOVING_EVERY
from tests.sim.cluster.world import run_seed
from tests.sim.hunt import cluster_fault, hunt

ROOT = Path(__file__).parent.parent.parent
QUICK_BUG = "spoken_before_the_sync"


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.parametrize("seed", [SHORT_SEED, pytest.param(MOVING_EVERY, marks=pytest.mark.long)])
def test_the_same_seed_in_two_processes_is_the_same(seed: int) -> None:
    code = f"from tests.sim.cluster.play import play; print(play({seed}).digest)"
    processes = [
        subprocess.Popen(
            [sys.executable, "-c", code],
            cwd=ROOT,
            env={**os.environ, "PYTHONHASHSEED": hash_seed},
            stdout=subprocess.PIPE,
            text=True,
        )
        for hash_seed in ("1", "2")
    ]
    digests = [process.communicate()[0] for process in processes]
    assert [0, 0] == [process.returncode for process in processes]
    assert digests[0] == digests[1] != ""


@pytest.mark.slow
@pytest.mark.long
def test_seeds_differ() -> None:
    assert run_seed("3").digest != run_seed("4").digest


def test_a_planted_mistake_is_found() -> None:
    """All others are looked for by `python -m tests.sim --bugs`, which `make sim-bugs` runs."""
    (bug,) = [each for each in BUGS if each.name == QUICK_BUG]
    found = hunt(bug, cluster_fault)
    assert found.is_found, found.line()
