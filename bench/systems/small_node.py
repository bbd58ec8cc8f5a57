"""Runs a node that orders the history of twenty series as any other node orders that of 5,000.

Its partitions have fewer cells, in the same proportion. So they last as long as that plant's, and so do the row groups
of its tiles. It also waits for nothing before its background work, so its times mean nothing.
"""

import runpy
from functools import partial
from unittest.mock import patch

from iotdb_cluster.storage.timeseries.settings import StoreSettings

PARTITION_CELLS = StoreSettings().partition_cells // 256

if __name__ == "__main__":
    small_settings = partial(StoreSettings, partition_cells=PARTITION_CELLS)
    with (
        patch("iotdb_cluster.cluster.controllers.startup.group_maker.StoreSettings", small_settings),
        patch("iotdb_cluster.server.node.ordering_keeper.IDLE_MS", 1_000),
        patch("iotdb_cluster.server.node.ordering_keeper.ROUND_MS", 1_000),
        patch("iotdb_cluster.system.background_time.TIME_SHARE", 100),
    ):
        runpy.run_module("iotdb_cluster", run_name="__main__", alter_sys=True)
