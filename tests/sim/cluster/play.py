"""Which world a cluster seed is played in."""

from collections.abc import Callable
from contextlib import nullcontext
from unittest.mock import patch

from iotdb_cluster.columns import sparse
from tests.sim.cluster.access import AccessWorld
from tests.sim.cluster.crowd import CrowdWorld
from tests.sim.cluster.growth import MovingWorld, ReplacementWorld, ReplicaWorld
from tests.sim.cluster.spreading import MoveCrashWorld, SpreadWorld
from tests.sim.cluster.thresholds import thresholds_of
from tests.sim.cluster.widening import WideningWorld
from tests.sim.cluster.world import Result, World

MOVING_EVERY = 8
"""Of so many seeds one has nodes that join and leave among its faults, and slots that follow them."""

REPLICAS_EVERY = 16
"""Of so many seeds one changes the number of replicas besides."""

REPLACEMENTS_EVERY = 16
"""Of so many seeds one has new machines that replace members."""

SPREAD_EVERY = 4
"""Of so many seeds one has spread databases."""

MOVE_CRASHES_EVERY = 8
"""Of so many seeds one spends most of its time on crashes in moves, while one replica stays dead."""

CROWD_EVERY = 16
"""Of so many seeds one has clients that write at the same moment through one node."""

WIDENING_EVERY = 16
"""Of so many seeds one widens series while they are written."""

ACCESS_EVERY = 16
"""Of so many seeds one has users that get rights and lose them."""

SPARSE_EVERY = 3
"""Of so many seeds one stores all rows with a gap as sparse rows. Its few series would never be sparse otherwise."""


def world_of(seed: int) -> type[World]:
    """The world in which a seed is played."""
    world = MovingWorld if seed % MOVING_EVERY == 0 else World
    if seed % REPLICAS_EVERY == MOVING_EVERY // 2:
        world = ReplicaWorld
    if seed % REPLACEMENTS_EVERY == 3:
        world = ReplacementWorld
    if seed % SPREAD_EVERY == SPREAD_EVERY // 2:
        world = SpreadWorld
    if seed % MOVE_CRASHES_EVERY == MOVE_CRASHES_EVERY - 1:
        world = MoveCrashWorld
    if seed % CROWD_EVERY == CROWD_EVERY - 3:
        world = CrowdWorld
    if seed % WIDENING_EVERY == WIDENING_EVERY - 5:
        world = WideningWorld
    if seed % ACCESS_EVERY == ACCESS_EVERY - 7:
        world = AccessWorld
    return world


def play(seed: int, show: Callable[[str], None] | None = None) -> Result:
    """One cluster seed from its beginning to its judgement."""
    world = world_of(seed)
    sparse_rows = patch.object(sparse, "CELLS_PER_POINT", 1) if seed % SPARSE_EVERY == 0 else nullcontext()
    with sparse_rows, thresholds_of(seed):
        return world(str(seed), show).run()
