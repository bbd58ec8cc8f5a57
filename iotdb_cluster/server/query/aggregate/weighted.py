"""The operator of the time-weighted aggregates (docs/internals/reads.md, "Time-weighted aggregates").

They need the points of each series in order of time, which partial aggregates of files cannot give: a late point
changes the steps around it. So the points come from scans of devices, which merge all sources, on any node. Local
devices that need no merge are read without the copy that a scan makes.

A *cell* is the interval between two neighbouring borders of windows (`functions/cells.py`). A *table* holds the state
of the calls of one batch that differ only in their series, with a row for each series. The *range* is the time that the
cells cover.
"""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from itertools import islice
from typing import NamedTuple

import numpy as np

from iotdb_cluster.pending import gather
from iotdb_cluster.server.query.aggregate.aggregate_plan import AggregatePlan
from iotdb_cluster.server.query.aggregate.aggregate_scan import aggregate_once
from iotdb_cluster.server.query.functions.cells import CellRuns, Cells, QueryRange
from iotdb_cluster.server.query.functions.held_values import AFTER, BEFORE, HeldValues, PointRefused
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.server.query.functions.sql_types import stored_as
from iotdb_cluster.server.query.functions.weighted import Formula
from iotdb_cluster.server.query.functions.windows import Grid, Groups
from iotdb_cluster.server.query.predicates import time_range
from iotdb_cluster.server.query.rows import empty_column
from iotdb_cluster.server.query.scan.devices import DeviceCursor
from iotdb_cluster.server.query.scan.sources import Sources
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.storage.columns.blocks import ColumnKey
from iotdb_cluster.storage.columns.device_pages import DevicePage
from iotdb_cluster.storage.columns.frames import Column
from iotdb_cluster.storage.columns.runs import Positions
from iotdb_cluster.storage.columns.series_table import SeriesTable
from iotdb_cluster.storage.columns.widening import check_no_wider
from iotdb_cluster.storage.timeseries.read.last_points import LastPoints
from iotdb_cluster.storage.timeseries.read.ordered_chunks import OrderedChunks
from iotdb_cluster.types.devices import DeviceScan, RowChoice
from iotdb_cluster.types.formats import Feature
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType

BATCH_CELLS = 65_536
"""The maximum number of series times cells (intervals between window borders) in one batch.

Each pair of series and cell takes about 200 bytes while the results are computed.
"""

_SCAN_COLUMNS = 15
"""The maximum number of columns in one scan.

A page with more columns has fewer rows than a row group, which would then be decoded for several pages.
"""

_SEARCH_GROWTH = 8
"""The factor by which the time range grows in each step of the backward search for a series' previous point.

The search is needed if the function skips the last point before the first cell. Its first step covers the minute
before that point.
"""


class WeightedCall(NamedTuple):
    series: KnownSeries
    formula: Formula


class WeightedAggregator:
    """Computes the time-weighted aggregates of one query."""

    def __init__(self, sources: Sources, within: QueryRange, *, is_left_open: bool) -> None:
        self._sources = sources
        self._within = within
        self._is_left_open = is_left_open

    async def columns(self, calls: Sequence[WeightedCall], windows: Groups) -> list[Column]:
        """Return a column for each call, with its results in the given windows."""
        if self._within.is_empty or windows.first > self._within.last + 1:
            return [empty_column(windows.count, DataType.DOUBLE)] * len(calls)
        if not all(map(self._sources.is_local, {call.series.group for call in calls})):
            self._sources.node.cluster.state.require(Feature.DEVICE_SCANS)
        cells = Cells(windows, self._within, is_left_open=self._is_left_open)
        # Calls that differ only in their spelling are computed once.
        numbers_of_calls: dict[tuple[str, Formula], int] = {}
        firsts = [numbers_of_calls.setdefault((call.series.path, call.formula), at) for at, call in enumerate(calls)]
        # The series of a device stay together, because they share their rows.
        waiting = iter(sorted(numbers_of_calls.values(), key=lambda number: calls[number].series.path))
        found: dict[int, Column] = {}
        while numbers := list(islice(waiting, max(1, BATCH_CELLS // cells.count))):
            batch = _Batch(self._sources, [calls[number] for number in numbers], cells)
            found.update(zip(numbers, await batch.columns(has_end=self._within.has_end), strict=True))
        return [found[number] for number in firsts]


class _Table(NamedTuple):
    """The running state of a batch's time-weighted calls that have the same formula, and so differ only in series.

    `calls` has, for each row of `values`, the position of its call in the batch.
    """

    values: HeldValues
    calls: Positions


_Feed = tuple[ColumnKey, int]
"""A measurement with its data type, and the index of the `_Table` that takes its points."""


class _Batch:
    """A batch of distinct time-weighted calls that are computed together.

    It is small enough that the state of all calls, for all intervals between window borders, fits into memory.
    """

    def __init__(self, sources: Sources, calls: Sequence[WeightedCall], cells: Cells) -> None:
        self._sources = sources
        self._calls = calls
        self._cells = cells
        self._first, self._last = int(cells.firsts[0]), int(cells.firsts[-1]) - 1
        """The first and the last timestamp that a point in the cells can have."""
        by_formula: dict[Formula, list[int]] = {}
        for position, call in enumerate(calls):
            by_formula.setdefault(call.formula, []).append(position)
        self._places = [split_series(call.series.path) for call in calls]
        """The device and the measurement of each call."""
        context = sources.context
        self._tables = [
            _Table(HeldValues(formula, len(own), cells, context.precision, context.rise_gap), np.array(own))
            for formula, own in by_formula.items()
        ]

    async def columns(self, *, has_end: bool) -> list[Column]:
        found: dict[int, Column] = {}
        for feeds, rows_of_devices in self._similar_devices().items():
            devices, rows = list(rows_of_devices), np.array(list(rows_of_devices.values()))
            left = self._read_local(feeds, devices, rows)
            await self._scan(feeds, [devices[at] for at in left], rows[left])
        for table in self._tables:
            await self._find_previous(table)
            if table.values.formula.holding.is_linear:
                await self._find_next(table)
            with self._naming_series(table):
                found.update(zip(table.calls.tolist(), table.values.results(has_end=has_end), strict=True))
            self._report(table)
        return [found[position] for position in range(len(self._calls))]

    def _report(self, table: _Table) -> None:
        context, series = self._sources.context, self._series_of(table)
        for assumption, row, first, last in table.values.assumptions():
            context.assumptions.add(assumption, series[row].path, first, last)
        if table.values.is_counter and context.rise_gap is not None:
            is_found, times = table.values.previous_times
            for row in np.flatnonzero(is_found).tolist():
                context.assumptions.add_base(series[row].path, table.values.formula.argument, int(times[row]))

    @contextmanager
    def _naming_series(self, table: _Table) -> Iterator[None]:
        try:
            yield
        except PointRefused as refusal:
            series, formula = self._calls[table.calls[refusal.row]]
            path = formula.rules.path_text(series.path)
            raise ExpressionRefused(f"{formula.function} of {path[:200]}: {refusal}") from None

    def _series_of(self, table: _Table) -> list[KnownSeries]:
        return [self._calls[position].series for position in table.calls.tolist()]

    # ---- the points next to the range

    async def _find_previous(self, table: _Table) -> None:
        """Find the last point before the first cell for each series in `table`.

        Most series are searched only as far back as a value is held. A counter with a reading in the range needs its
        previous reading at any age, if only to report the gap between them.
        """
        held_from = max(LEAST_TIME, int(self._cells.edges[0]) - table.values.max_gap)
        has_rise = table.values.has_points & table.values.is_counter
        await self._search_back(table, np.flatnonzero(has_rise), LEAST_TIME)
        await self._search_back(table, np.flatnonzero(~has_rise), held_from)

    async def _search_back(self, table: _Table, rows: Positions, first: int) -> None:
        """Find the last point before the first cell, but not before `first`, for the series at some `rows`.

        Points that the function skips do not count.
        """
        last = self._first - 1
        length = 60 * self._sources.context.precision.per_second
        while len(rows) and first <= last:
            points = await self._add_last_points(table, rows, first, last)
            rows = table.values.without_previous(np.flatnonzero(points.is_found))
            if len(rows):
                start = max(first, int(points.times[rows].max()) - length)
                await self._add_earlier_points(table, rows, start, last)
                rows = table.values.without_previous(rows)
                last = start - 1
                length *= _SEARCH_GROWTH

    async def _add_last_points(self, table: _Table, wanted: Positions, first: int, last: int) -> LastPoints:
        data_type = stored_as(table.values.formula.series_kind)
        points = LastPoints(_series_table([self._places[position] for position in table.calls.tolist()], data_type))
        groups = np.array([each.group for each in self._series_of(table)])[wanted]
        searches = [
            self._sources.find_last_points(GroupId(group), points, wanted[groups == group], first, last)
            for group in np.unique(groups).tolist()
        ]
        await gather(searches)
        (rows,) = points.is_found.nonzero()
        if len(rows):
            values = points.values[data_type]
            with self._naming_series(table):
                table.values.add_neighbours(BEFORE, rows, points.times[rows], values[rows])
        return points

    async def _add_earlier_points(self, table: _Table, rows: Positions, first: int, last: int) -> None:
        """Add all points from `first` to `last` as candidates for the last point before the range."""
        data_type = stored_as(table.values.formula.series_kind)
        by_name: dict[str, dict[str, int]] = {}
        for row in rows.tolist():
            device, name = self._places[table.calls[row]]
            by_name.setdefault(name, {})[device] = row
        for name, by_device in by_name.items():
            row_of_device = np.array(list(by_device.values()))
            scan = DeviceScan(list(by_device), frozenset({name}), first, last, RowChoice.WITH_VALUES)
            cursor = DeviceCursor(self._sources.finder, scan)
            while cursor.has_more:
                self._sources.context.check()
                positions, page = await cursor.next_page()
                check_no_wider(page.columns, (name, data_type))
                column = page.columns.get((name, data_type))
                if column is None:
                    continue
                filled = slice(None) if column.valid is None else column.valid
                row_of_point = row_of_device[positions].repeat(page.counts)
                with self._naming_series(table):
                    table.values.add_neighbours(BEFORE, row_of_point[filled], page.times[filled], column.values[filled])

    async def _find_next(self, table: _Table) -> None:
        first = self._last + 1
        last = min(GREATEST_TIME, int(self._cells.edges[-1]) + table.values.max_gap)
        plan = AggregatePlan.of_each(self._series_of(table), Function.FIRST_VALUE)
        found = await aggregate_once(self._sources, plan, time_range(first, last), Grid(1))
        points = [
            (row, each.together.min_time[each.number], each.together.partials["first"][each.number])
            for row, each in found.items()
            if each.together.count[each.number]
        ]
        if points:
            rows, times, values = map(np.array, zip(*points, strict=True))
            with self._naming_series(table):
                table.values.add_neighbours(AFTER, rows, times, values)

    # ---- the points in the range

    def _similar_devices(self) -> dict[tuple[_Feed, ...], dict[str, list[int]]]:
        """Group the devices by their feeds, so that one scan can read each group.

        A feed is a measurement and the `_Table` that takes its points. Within a group, each device maps to its row
        number in the table of each feed.
        """
        of_device: dict[str, list[tuple[_Feed, int]]] = {}
        for number, table in enumerate(self._tables):
            data_type = stored_as(table.values.formula.series_kind)
            for row, position in enumerate(table.calls.tolist()):
                device, name = self._places[position]
                of_device.setdefault(device, []).append((((name, data_type), number), row))
        found: dict[tuple[_Feed, ...], dict[str, list[int]]] = {}
        for device, own in of_device.items():
            own.sort(key=lambda pair: pair[0][0][0])
            for low in range(0, len(own), _SCAN_COLUMNS):
                feeds, rows = zip(*own[low : low + _SCAN_COLUMNS], strict=True)
                found.setdefault(feeds, {})[device] = list(rows)
        return found

    def _read_local(self, feeds: Sequence[_Feed], devices: Sequence[str], rows: Positions) -> list[int]:
        """Add the points of the local devices whose rows are stored in order, without a scan.

        Returns the positions of the other devices, which need `_scan`.
        """
        positions = {device: at for at, device in enumerate(devices)}
        by_group: dict[GroupId, list[str]] = {}
        for device, call in zip(devices, self._tables[feeds[0][1]].calls[rows[:, 0]].tolist(), strict=True):
            by_group.setdefault(self._calls[call].series.group, []).append(device)
        local = {group: own for group, own in by_group.items() if self._sources.is_local(group)}
        is_read = np.zeros(len(devices), np.bool_)
        with ExitStack() as stack:
            for reader in [stack.enter_context(closing(each)) for each in self._sources.open_devices(local)]:
                own = np.array([positions[device] for device in reader.devices])
                for key, _ in feeds:
                    reader.widened.check_current(key, reader.devices)
                reader.timeline.choose_measurements(name for (name, _), _ in feeds)
                chunks = OrderedChunks(reader, self._first, self._last, self._sources.context.check)
                for places, page in chunks.pages(list(dict.fromkeys(key for key, _ in feeds))):
                    self._add(page, feeds, rows[own[places]])
                is_read[np.delete(own, chunks.unordered)] = True
        left: list[int] = np.flatnonzero(~is_read).tolist()
        return left

    async def _scan(self, feeds: Sequence[_Feed], devices: Sequence[str], rows: Positions) -> None:
        """Read the points of some devices with a scan, and add them to the `_Table` of each feed.

        `rows[device, feed]` is the row of that device's series in the table of that feed.
        """
        names = frozenset(name for (name, _), _ in feeds)
        scan = DeviceScan(devices, names, self._first, self._last, RowChoice.WITH_VALUES)
        cursor = DeviceCursor(self._sources.finder, scan)
        while cursor.has_more:
            positions, page = await cursor.next_page()
            self._add(page, feeds, rows[positions])

    def _add(self, page: DevicePage, feeds: Sequence[_Feed], rows: Positions) -> None:
        ends, of_all_rows = page.counts.cumsum(dtype=np.int64), None
        for place, (key, number) in enumerate(feeds):
            self._sources.context.check()
            check_no_wider(page.columns, key)
            column = page.columns.get(key)
            if column is None or not len(page.times):
                continue
            if column.valid is None:
                runs = of_all_rows = of_all_rows or CellRuns(self._cells, page.times, ends)
                values = column.values
            else:
                (filled,) = column.valid.nonzero()
                if not len(filled):
                    continue
                runs, values = (
                    CellRuns(self._cells, page.times[filled], filled.searchsorted(ends)),
                    column.values[filled],
                )
            with self._naming_series(self._tables[number]):
                self._tables[number].values.add(rows[:, place], runs, values)


def _series_table(places: Sequence[tuple[str, str]], data_type: DataType) -> SeriesTable:
    """Build a `SeriesTable` from pairs of device and measurement that all have one type."""
    devices: dict[str, int] = {}
    names: dict[str, int] = {}
    device_of = np.array([devices.setdefault(device, len(devices)) for device, _ in places], np.int64)
    key_of = np.array([names.setdefault(name, len(names)) for _, name in places], np.int64)
    return SeriesTable(list(devices), [(name, data_type) for name in names], device_of, key_of)
