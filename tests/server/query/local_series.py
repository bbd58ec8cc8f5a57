"""Aggregators for the series of a store, without a node around it."""

from functools import partial

import numpy as np

from iotdb_cluster.columns.frames import Points
from iotdb_cluster.columns.scan_progress import ScanProgress
from iotdb_cluster.server.query.aggregate.aggregators import SequentialAggregator
from iotdb_cluster.server.query.aggregate.scan_aggregator import ScanAggregator
from iotdb_cluster.server.query.aggregate.scan_plan import planned_scans
from iotdb_cluster.server.query.functions.partial_aggregates import PartialAggregates, SeriesAggregates
from iotdb_cluster.server.query.scan.devices import PAGE_CELLS
from iotdb_cluster.server.query.scan.scan_conditions import ScanCondition
from iotdb_cluster.server.query.scan.store_pages import page_of_store
from iotdb_cluster.storage.timeseries.read.page_reader import PageLimits
from iotdb_cluster.types.filters import And, Compare, CompareOp, FilterKind, Scalar, ValueClass
from iotdb_cluster.types.paths import is_prefix
from tests.server.query.guards import Unguarded

GUARD = Unguarded()


def within(first: int, last: int) -> And:
    low, high = (Scalar(ValueClass.LONG, time) for time in (first, last))
    return And(Compare(CompareOp.GTEQ, FilterKind.TIME, low), Compare(CompareOp.LTEQ, FilterKind.TIME, high))


def path_of(series) -> str:
    return f"{series.device}.{series.key[0]}"


class StoreCursor:
    """A `DeviceCursor` for one database of a store."""

    def __init__(self, store, database, cells, scan):
        self._read = partial(page_of_store, store, database, limits=PageLimits(cells, 1 << 30), check=GUARD.check)
        self._progress = ScanProgress(scan)

    @property
    def has_more(self):
        return self._progress.has_more

    async def next_page(self):
        page = self._read(self._progress.request())
        return self._progress.advance(np.arange(len(page.counts)), page, is_full=False), page


def by_scans(store, wanted, bounds, page_cells=PAGE_CELLS):
    condition = ScanCondition((bounds,), (), is_whole=True)
    aggregators = []
    for database in store.schema.databases():
        scans = planned_scans(series for series in wanted if is_prefix(database, series.device))
        open_cursor = partial(StoreCursor, store, database, page_cells)
        aggregators.append(ScanAggregator(open_cursor, scans, condition))
    return SequentialAggregator(aggregators)


class ByPoints:
    """An aggregator that reads all points of each series, and so uses no statistics."""

    def __init__(self, store, wanted, bounds):
        self._store, self._wanted, self._bounds = store, wanted, bounds

    async def aggregate(self, grid):
        found = {}
        for series in self._wanted:
            aggregates = PartialAggregates(series.key[1], grid, series.functions)
            scan = self._store.reads.open_series(path_of(series), within(*self._bounds))
            while len(points := Points(*scan.next_batch(10**6))):
                aggregates.add(points.times, points.values)
            found[series.position] = SeriesAggregates(aggregates)
        return found
