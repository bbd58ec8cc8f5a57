"""Divides the memory of the process among its large queries (docs/internals/standard-sql.md, "Memory")."""

import sys
from collections.abc import Collection

from iotdb_cluster.apps.standard_sql.engine.memory import DuckMemory
from iotdb_cluster.settings import Settings

LARGE_MB = 16
"""The memory use from which a connection counts as large, and gets a share of the common memory pool.

The value is low enough for the connection's limit to be raised before its query reaches that limit."""

_GROWTH_FACTOR = 4
"""The largest share of the memory pool that a query gets while a larger query runs, as a multiple of the memory that it
uses.

This keeps a small query from taking half of the pool. However, no share is smaller than a connection's own memory
limit."""

PROCESS_MB = 256
"""The approximate memory that the process needs for its libraries and connections."""


def pool_mb(settings: Settings) -> int:
    """Return the size of the memory pool that large queries share.

    A quarter is left for what DuckDB does not count: rows in transit, lists of devices, and small queries.
    """
    return (settings.pg_memory_limit_mb - PROCESS_MB) * 3 // 4


class SharedMemory:
    """A memory pool from which large queries borrow.

    Each connection may use `own_mb` whatever the others do, and borrows more while the pool has enough.
    """

    def __init__(self, pool_mb: int, own_mb: int) -> None:
        self._pool_mb = pool_mb
        self._own_mb = own_mb
        self._large: list[DuckMemory] = []
        """The connections that have a share of the memory pool.

        They need not be running a query: an open cursor keeps its memory between fetches."""

    def divide(self, running: Collection[DuckMemory], spare_mb: int = sys.maxsize) -> list[DuckMemory]:
        """Recompute the memory limits, and return the queries that must stop.

        A query must stop if it keeps borrowed memory that others now need. `spare_mb` is how much the process may still
        grow, since lists of devices and idle connections take memory too.
        """
        used_mb = {memory: memory.used_mb() for memory in dict.fromkeys([*self._large, *running])}
        # A query keeps its share while it uses little between two of its phases.
        going_on = set(running).intersection(self._large)
        large = [memory for memory, size_mb in used_mb.items() if size_mb >= LARGE_MB or memory in going_on]
        shares_mb = dict.fromkeys(self._large, self._own_mb) | self._shares_mb(large, used_mb)
        for memory, share_mb in shares_mb.items():
            memory.try_limit(min(share_mb, memory.limit_mb))
        self._large = [memory for memory in shares_mb if memory in large or memory.limit_mb > self._own_mb]
        # Only the memory that was really given back is lent again.
        available_mb = min(self._pool_mb, spare_mb + sum(used_mb[memory] for memory in large))
        for memory in large:
            free_mb = max(0, available_mb - sum(each.limit_mb for each in self._large))
            if memory.limit_mb < shares_mb[memory]:
                memory.try_limit(min(shares_mb[memory], memory.limit_mb + free_mb))
        for memory in used_mb:
            memory.is_contested = memory.limit_mb < self._pool_mb and any(other is not memory for other in self._large)
        keeping = [memory for memory in large if memory.limit_mb > shares_mb[memory]]
        is_short = bool(keeping) and sum(memory.used_mb() for memory in large) > self._pool_mb
        return keeping if is_short else []

    def _shares_mb(self, large: list[DuckMemory], used_mb: dict[DuckMemory, int]) -> dict[DuckMemory, int]:
        """Divide the pool into equal shares, but also give the largest query what the smaller ones cannot use."""
        shares_mb = {}
        left_mb = self._pool_mb
        for position, memory in enumerate(sorted(large, key=used_mb.__getitem__)):
            count = len(large) - position
            share_mb = left_mb if count == 1 else min(left_mb // count, _GROWTH_FACTOR * used_mb[memory])
            shares_mb[memory] = max(self._own_mb, share_mb)
            left_mb -= shares_mb[memory]
        return shares_mb
