"""Postpones the full garbage collections of a node while large requests hold many objects.

A full collection visits every object, and all threads wait meanwhile. Python starts one whenever the objects have grown
by a quarter. That is just when a large request is at work, which can make the pause last a second. And it frees next
to nothing, because these objects are in use, and their reference counts free them when the request ends.

So the node starts full collections itself, when it has about its usual number of objects. Python still collects the
young objects. Objects are counted by the *blocks* that the interpreter has allocated, which needs no visit.
"""

import gc
import sys
import threading
import time
from collections import deque
from collections.abc import Callable
from typing import NoReturn

from iotdb_cluster.system.machine_memory import read_memory

CHECK_INTERVAL_S = 1.0
SURPLUS_BLOCKS = 500_000
"""The blocks above the usual number at which a collection is postponed. They would lengthen it by about 70 ms."""
REMEMBERED_CHECKS = 300
"""The usual number of blocks is the lowest of so many checks. So a schema that has grown soon counts as usual."""
POSTPONED_CHECKS_MAX = 900

_YOUNG_COLLECTIONS = 10
"""The collections of the middle generation after which a full one is due, as by Python's default."""
_BLOCKS_PER_YOUNG_COLLECTION = 4 * gc.get_threshold()[0] * (gc.get_threshold()[1] + 1)
"""A node with more objects waits for more of them, until a quarter of its objects may be new."""
_NEVER = (1 << 31) - 1


class FullCollections:
    """Decides when a full collection runs."""

    def __init__(self, count_blocks: Callable[[], int], is_memory_short: Callable[[], bool]) -> None:
        self._count_blocks = count_blocks
        self._is_memory_short = is_memory_short
        self._recent_blocks = deque([count_blocks()], REMEMBERED_CHECKS)
        self._postponed_checks = 0

    def should_run(self, young_collections: int) -> bool:
        """Tell whether to collect now. `young_collections` counts those of the middle generation since the last time.

        The surplus may be garbage itself. So it postpones nothing for long, or while the machine is short of memory.
        """
        if young_collections < _YOUNG_COLLECTIONS:
            return False
        blocks = self._count_blocks()
        self._recent_blocks.append(blocks)
        if young_collections < blocks // _BLOCKS_PER_YOUNG_COLLECTION:
            return False
        has_surplus = blocks > min(self._recent_blocks) + SURPLUS_BLOCKS
        if has_surplus and self._postponed_checks < POSTPONED_CHECKS_MAX and not self._is_memory_short():
            self._postponed_checks += 1
            return False
        self._postponed_checks = 0
        return True

    def run(self) -> NoReturn:
        while True:
            time.sleep(CHECK_INTERVAL_S)
            if self.should_run(gc.get_count()[2]):
                gc.collect()


def take_over_full_collections() -> None:
    """Turn off Python's own full collections, and run `FullCollections` in a thread for the rest of the process."""
    young, middle, _ = gc.get_threshold()
    gc.set_threshold(young, middle, _NEVER)
    collections = FullCollections(sys.getallocatedblocks, lambda: read_memory().spare_mb <= 0)
    threading.Thread(target=collections.run, name="collections", daemon=True).start()
