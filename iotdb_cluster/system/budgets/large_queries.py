"""Accounts for the memory that all large queries of a node hold together."""

import threading
from collections.abc import Callable
from weakref import WeakKeyDictionary

from iotdb_cluster.system.machine_memory import PLENTY, Memory


class LargeQueries:
    """The total memory of a node's large queries, which is tracked because they may all grow at the same moment.

    Any thread may use it. A query leaves the sum when it holds nothing, or when it is collected as garbage.
    """

    def __init__(self, read_memory: Callable[[], Memory] = lambda: PLENTY) -> None:
        self.read_memory = read_memory
        self._lock = threading.Lock()
        self._held_mb: WeakKeyDictionary[object, int] = WeakKeyDictionary()

    def note(self, query: object, held_mb: int) -> int:
        """Record what a query holds now. Returns the sum over all queries."""
        with self._lock:
            self._held_mb[query] = held_mb
            return sum(self._held_mb.values())
