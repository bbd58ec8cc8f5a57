"""Like `short_partitions.py`, for a node that orders its small spans within seconds."""

import sys

from iotdb_cluster.__main__ import main
from iotdb_cluster.cluster.controllers.repairs import history_checks
from iotdb_cluster.server.node import ordering_keeper
from tests.upgrade.short_partitions import shorten_partitions


def order_quickly(cells, tile_cells):
    shorten_partitions(cells, tile_cells=tile_cells, band_points=cells // 32)
    history_checks.ROUND_MS = 2_000
    ordering_keeper.ROUND_MS = 2_000
    ordering_keeper.IDLE_MS = 200


if __name__ == "__main__":
    cells = int(sys.argv[1])
    order_quickly(cells, tile_cells=2 * cells)
    sys.exit(main(sys.argv[2:]))
