"""Runs a node whose copies a test can hold: `scene_node.py HOLD_FILE CELLS NODE_ARGUMENTS...`.

While `HOLD_FILE` exists, a copy stops within its first file. So a kill hits even a small copy at the default rate.
Unless `CELLS` is 0, the node has partitions of so many cells, and orders its spans within seconds.
"""

import os
import sys
from dataclasses import replace
from pathlib import Path

from iotdb_cluster.__main__ import main
from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.transfer.pull import RateLimit
from iotdb_cluster.pending import pause
from iotdb_cluster.storage.timeseries.jobs.job import StoreDirectory
from tests.upgrade.quick_ordering import order_quickly

POLL_MS = 50


def held_mark(hold_file, pid):
    """The file by which a process shows that its copy has stopped."""
    return hold_file.with_suffix(f".{pid}")


def hold_copies_during(hold_file):
    limited = RateLimit.applied_to

    def applied_to(limit, read):
        async def held(offset):
            while offset and hold_file.exists():
                held_mark(hold_file, os.getpid()).touch()
                await pause(Deadline.after(limit.clock, POLL_MS))
            chunk = await read(offset)
            return chunk[: len(chunk) // 2] if hold_file.exists() else chunk

        return limited(limit, held)

    RateLimit.applied_to = applied_to


def write_distinct_files():
    """Replicas that order a span at the same entry get equal tiles, which a copy keeps.

    The size of a copy would then depend on the speed of the machine.
    """
    plan_of = StoreDirectory.plan

    def marked_plan(*arguments):
        plan = plan_of(*arguments)
        return replace(plan, origin={**plan.origin, "process": os.getpid()})

    StoreDirectory.plan = marked_plan


if __name__ == "__main__":
    hold_copies_during(Path(sys.argv[1]))
    if cells := int(sys.argv[2]):
        order_quickly(cells, tile_cells=2 * cells // 3)
        write_distinct_files()
    sys.exit(main(sys.argv[3:]))
