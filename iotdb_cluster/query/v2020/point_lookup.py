"""Finds single points for FILL: the last one before a time, and the first one after it."""

from iotdb_cluster.query.aggregate.fill_at_time import Point
from iotdb_cluster.query.context import QueryContext
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.query.operators.merge import BATCH_ROWS
from iotdb_cluster.query.predicates import time_range
from iotdb_cluster.query.rows import Rows
from iotdb_cluster.query.scan.sources import Sources
from iotdb_cluster.query.selection import KnownSeries
from iotdb_cluster.timeseries.values import python_value

FIRST_SPAN_MS = 3_600_000
SPAN_FACTOR = 16
"""Series on other nodes can only be read forward. To find the last point before a time, time ranges are read backward.

The first one has `FIRST_SPAN_MS`. Each further one is `SPAN_FACTOR` times as long.
"""


class PointLookup:
    """Finds single points for one query."""

    def __init__(self, node: NodeParts, context: QueryContext, sources: Sources) -> None:
        self._node = node
        self._context = context
        self._sources = sources

    async def last(self, series: KnownSeries, first: int, last: int) -> Point | None:
        """The last point between two times, both included."""
        self._context.check()
        if self._sources.is_local(series):
            return self._sources.last_point(series, first, last)
        span = FIRST_SPAN_MS
        while last >= first:
            begin = max(first, last - span)
            found = await self._last_forward(series, begin, last)
            if found is not None:
                return found
            last, span = begin - 1, span * SPAN_FACTOR
        return None

    async def first(self, series: KnownSeries, first: int, last: int) -> Point | None:
        """The first point between two times, both included."""
        self._context.check()
        source = self._sources.open(series, time_range(first, last), limit=1)
        rows = await source.next_rows(1)
        source.close()
        return _point(rows, 0, series) if len(rows) else None

    async def _last_forward(self, series: KnownSeries, first: int, last: int) -> Point | None:
        source = self._sources.open(series, time_range(first, last))
        found = None
        while len(rows := await source.next_rows(BATCH_ROWS)):
            self._context.check()
            found = _point(rows, len(rows) - 1, series)
        return found


def _point(rows: Rows, position: int, series: KnownSeries) -> Point:
    return int(rows.times[position]), python_value(rows.columns[0].values, position)
