"""The cluster seeds that once found a bug still pass. Each of these bugs also has a cheaper test of its own."""

import pytest

from tests.sim.cluster.play import play
from tests.sim.kept_seeds import CLUSTER_SEEDS

pytestmark = pytest.mark.long


@pytest.mark.parametrize("seed", CLUSTER_SEEDS)
def test_a_kept_cluster_seed_passes(seed):
    assert play(seed).fault is None, f"make sim SEED={seed}"
