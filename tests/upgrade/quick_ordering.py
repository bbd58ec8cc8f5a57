"""Like `short_partitions.py`, for a node that orders its small spans within seconds."""

import os
import sys

from iotdb_cluster.__main__ import main
from iotdb_cluster.cluster.controllers.repairs import history_checks
from iotdb_cluster.server.node import ordering_keeper
from iotdb_cluster.system import background_time
from tests.upgrade.short_partitions import shorten_partitions

WITHOUT_PAUSES = "BACKGROUND_WITHOUT_PAUSES"
"""With this variable, each kind of background work may run all the time."""
QUICK_COMPARISONS = "QUICK_COMPARISONS"
"""With this variable, the replicas are compared every few seconds."""


def order_quickly(cells, tile_cells):
    shorten_partitions(cells, tile_cells=tile_cells, band_points=cells // 32)
    history_checks.ROUND_MS = 2_000
    ordering_keeper.ROUND_MS = 2_000
    ordering_keeper.IDLE_MS = 200


if __name__ == "__main__":
    cells = int(sys.argv[1])
    order_quickly(cells, tile_cells=2 * cells)
    if WITHOUT_PAUSES in os.environ:
        background_time.TIME_SHARE = len(background_time.Work)
    if QUICK_COMPARISONS in os.environ:
        history_checks.FIRST_COMPARISON_MS = history_checks.COMPARE_AGAIN_MS = 3_000
    sys.exit(main(sys.argv[2:]))
