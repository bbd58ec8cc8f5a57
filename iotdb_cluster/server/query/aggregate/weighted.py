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
from dataclasses import replace
from functools import cached_property, partial
from itertools import accumulate, chain, pairwise, repeat
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.columns.frames import Column, ranges
from iotdb_cluster.columns.numbering import numbered
from iotdb_cluster.columns.runs import Positions, equal_numbers
from iotdb_cluster.columns.series_table import SeriesTable
from iotdb_cluster.columns.values import Times, Values
from iotdb_cluster.columns.widening import check_no_wider
from iotdb_cluster.pending import gather
from iotdb_cluster.server.query.aggregate.aggregate_plan import AggregatePlan
from iotdb_cluster.server.query.aggregate.aggregate_scan import aggregate_once, class_aggregator
from iotdb_cluster.server.query.aggregate.scan_plan import Members
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.functions.cells import CellRuns, Cells, QueryRange
from iotdb_cluster.server.query.functions.held_values import AFTER, BEFORE, AddReadings, HeldValues, PointRefused
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.server.query.functions.sql_types import stored_as
from iotdb_cluster.server.query.functions.weighted import Formula
from iotdb_cluster.server.query.functions.windows import Grid, Groups
from iotdb_cluster.server.query.predicates import time_range
from iotdb_cluster.server.query.rows import concat_columns, empty_column
from iotdb_cluster.server.query.scan.devices import DeviceCursor
from iotdb_cluster.server.query.scan.slot_checks import owners_of
from iotdb_cluster.server.query.scan.sources import Sources
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.storage.timeseries.read.last_points import LastPoints
from iotdb_cluster.storage.timeseries.read.ordered_chunks import OrderedChunks
from iotdb_cluster.types.devices import DeviceScan, RowChoice
from iotdb_cluster.types.identity import META_GROUP, GroupId
from iotdb_cluster.types.paths import series_path, split_series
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
"""The factor by which the time range grows in each step of a search beyond the cells. The first step covers a minute.

Such a search is needed if the function skips the last point before the first cell, and to judge the large steps of a
counter near the ends of the range.
"""


class WeightedCall(NamedTuple):
    series: KnownSeries
    formula: Formula


class CallOfDevices(NamedTuple):
    """A call that names the series of a sample, and the devices for whose series of that name it is computed."""

    call: WeightedCall
    devices: Sequence[str]


class _Piece(NamedTuple):
    """A call for a few devices, with the data group of each. `series` is that of the first device."""

    series: KnownSeries
    formula: Formula
    devices: Sequence[str]
    groups: Sequence[GroupId]


class WeightedAggregator:
    """Computes the time-weighted aggregates of one query."""

    def __init__(self, sources: Sources, within: QueryRange, *, is_left_open: bool) -> None:
        self._sources = sources
        self._state = sources.node.cluster.ready_state()
        self._within = within
        self._is_left_open = is_left_open

    async def columns(self, calls: Sequence[WeightedCall], windows: Groups) -> list[Column]:
        """Return a column for each call, with its results in the given windows."""
        pieces = [_Piece(series, formula, [split_series(series.path)[0]], [series.group]) for series, formula in calls]
        cells = self._cells_of(windows)
        if cells is None:
            return [empty_column(windows.count, DataType.DOUBLE)] * len(calls)
        return await self._columns_of(pieces, cells)

    async def columns_of_devices(self, calls: Sequence[CallOfDevices], windows: Groups) -> list[Column]:
        """Return a column for each call, with all windows of its first device, then those of the second, and so on.

        Two calls must have either the same list of devices, or no device in common.
        """
        cells = self._cells_of(windows)
        if cells is None:
            return [empty_column(windows.count * len(call.devices), DataType.DOUBLE) for call in calls]
        groups = {devices[0]: devices for _, devices in calls}
        groups_of = {
            first: [each or META_GROUP for each in owners_of(self._state, own)] for first, own in groups.items()
        }
        pieces = [list(_pieces_of(call, groups_of[call.devices[0]], _most_series(cells))) for call in calls]
        columns = iter(await self._columns_of(list(chain.from_iterable(pieces)), cells))
        return [concat_columns([next(columns) for _ in of_call]) for of_call in pieces]

    def _cells_of(self, windows: Groups) -> Cells | None:
        """Return the cells of some windows, or None if the windows have no time in the query's range."""
        if self._within.is_empty or windows.first > self._within.last + 1:
            return None
        return Cells(windows, self._within, is_left_open=self._is_left_open)

    async def _columns_of(self, pieces: Sequence[_Piece], cells: Cells) -> list[Column]:
        # Calls that differ only in their spelling are computed once.
        numbers: dict[tuple[str, Formula], int] = {}
        firsts = [numbers.setdefault((piece.series.path, piece.formula), at) for at, piece in enumerate(pieces)]
        # The series of a device stay together, because they share their rows.
        distinct = sorted(numbers.values(), key=lambda number: pieces[number].series.path)
        columns: dict[int, Column] = {}
        for some in _in_batches(distinct, pieces, _most_series(cells)):
            batch = _Batch(self._sources, [pieces[number] for number in some], cells)
            columns.update(zip(some, await batch.columns(), strict=True))
        return [columns[number] for number in firsts]


def _most_series(cells: Cells) -> int:
    return max(1, BATCH_CELLS // cells.count)


def _pieces_of(call: CallOfDevices, groups: Sequence[GroupId], most: int) -> Iterator[_Piece]:
    """Divide the devices of a call into pieces of at most `most` devices."""
    (sample, formula), devices = call
    for low in range(0, len(devices), most):
        schema = replace(sample.schema, path=series_path(devices[low], split_series(sample.path)[1]))
        yield _Piece(KnownSeries(schema, groups[low]), formula, devices[low : low + most], groups[low : low + most])


def _in_batches(numbers: Sequence[int], pieces: Sequence[_Piece], most: int) -> Iterator[list[int]]:
    """Divide the pieces with these numbers into batches of at most `most` series."""
    batch: list[int] = []
    series_count = 0
    for number in numbers:
        if batch and series_count + len(pieces[number].devices) > most:
            yield batch
            batch = []
            series_count = 0
        batch.append(number)
        series_count += len(pieces[number].devices)
    if batch:
        yield batch


class _Table:
    """The running state of a batch's time-weighted calls that have the same formula, and so differ only in series.

    `values` has a row for each device of each piece.
    """

    def __init__(self, pieces: Sequence[_Piece], cells: Cells, context: QueryContext) -> None:
        self.pieces = pieces
        self.starts = list(accumulate([len(piece.devices) for piece in pieces], initial=0))
        """The first row of each piece, followed by the number of rows."""
        self.devices = list(chain.from_iterable(piece.devices for piece in pieces))
        self.groups = np.array(list(chain.from_iterable(piece.groups for piece in pieces)), np.int64)
        names = [repeat(split_series(piece.series.path)[1], len(piece.devices)) for piece in pieces]
        self.measurements = list(chain.from_iterable(names))
        self.data_type = stored_as(pieces[0].formula.series_kind)
        self.values = HeldValues(
            pieces[0].formula, len(self.devices), cells, context.precision, context.rise_gap, context
        )

    def path(self, row: int) -> str:
        return series_path(self.devices[row], self.measurements[row])

    @cached_property
    def series(self) -> SeriesTable:
        devices, device_of = numbered(self.devices)
        names, key_of = numbered(self.measurements)
        return SeriesTable(devices, [(name, self.data_type) for name in names], device_of, key_of)


_Feed = tuple[ColumnKey, int]
"""A measurement with its data type, and the index of the `_Table` that takes its points."""


class _Batch:
    """A batch of distinct time-weighted calls that are computed together.

    It is small enough that the state of all calls, for all intervals between window borders, fits into memory.
    """

    def __init__(self, sources: Sources, pieces: Sequence[_Piece], cells: Cells) -> None:
        self._sources = sources
        self._cells = cells
        self._first, self._last = int(cells.firsts[0]), int(cells.firsts[-1]) - 1
        """The first and the last timestamp that a point in the cells can have."""
        by_formula: dict[Formula, list[int]] = {}
        for position, piece in enumerate(pieces):
            by_formula.setdefault(piece.formula, []).append(position)
        self._positions = list(by_formula.values())
        """For each table, the positions of its pieces in the batch."""
        self._tables = [_Table([pieces[at] for at in own], cells, sources.context) for own in self._positions]

    async def columns(self) -> list[Column]:
        """Return a column for each piece."""
        for feeds, rows in self._similar_devices().items():
            devices = list(map(self._tables[feeds[0][1]].devices.__getitem__, rows[:, 0].tolist()))
            left = await self._read_local(feeds, devices, rows)
            await self._scan(feeds, [devices[at] for at in left], rows[left])
        found: dict[int, Column] = {}
        for table, positions in zip(self._tables, self._positions, strict=True):
            await self._find_previous(table)
            if table.values.formula.holding.is_linear:
                await self._find_next(table)
            with self._naming_series(table):
                table.values.add_step_into_range()
                await self._find_earlier_changes(table)
                await self._find_later_changes(table)
                results = table.values.results()
            window_count = len(results.values) // len(table.devices)
            for position, (low, high) in zip(positions, pairwise(table.starts), strict=True):
                found[position] = results.slice(low * window_count, high * window_count)
            self._report(table)
        return [found[position] for position in range(len(found))]

    def _report(self, table: _Table) -> None:
        context, formula = self._sources.context, table.values.formula
        for assumption, row, first, last in table.values.assumptions():
            context.assumptions.add(assumption, table.path(row), first, last, is_decided=formula.holding.names_restarts)
        context.assumptions.earlier_doubts += table.values.earlier_doubts
        context.assumptions.check()
        if table.values.is_counter and context.rise_gap is not None:
            is_found, times = table.values.previous_times
            for row in np.flatnonzero(is_found).tolist():
                context.assumptions.add_base(table.path(row), formula.argument, int(times[row]))

    @contextmanager
    def _naming_series(self, table: _Table) -> Iterator[None]:
        try:
            yield
        except PointRefused as refusal:
            formula = table.values.formula
            path = formula.rules.path_text(table.path(refusal.row))
            raise ExpressionRefused(f"{formula.function} of {path[:200]}: {refusal}") from None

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
                await self._read_points(table, rows, start, last, partial(table.values.add_neighbours, BEFORE))
                rows = table.values.without_previous(rows)
                last = start - 1
                length *= _SEARCH_GROWTH

    async def _last_points(self, table: _Table, wanted: Positions, first: int, last: int) -> LastPoints:
        points, groups = LastPoints(table.series), table.groups[wanted]
        searches = [
            self._sources.find_last_points(GroupId(group), points, wanted[groups == group], first, last)
            for group in np.unique(groups).tolist()
        ]
        await gather(searches)
        return points

    async def _add_last_points(self, table: _Table, wanted: Positions, first: int, last: int) -> LastPoints:
        points = await self._last_points(table, wanted, first, last)
        (rows,) = points.is_found.nonzero()
        if len(rows):
            values = points.values[table.data_type]
            with self._naming_series(table):
                table.values.add_neighbours(BEFORE, rows, points.times[rows], values[rows])
        return points

    async def _read_points(self, table: _Table, rows: Positions, first: int, last: int, add: AddReadings) -> None:
        """Pass all points from `first` to `last` of the series at some `rows` to `add`, a page at a time."""
        data_type = table.data_type
        by_name: dict[str, dict[str, int]] = {}
        for row in rows.tolist():
            by_name.setdefault(table.measurements[row], {})[table.devices[row]] = row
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
                    add(row_of_point[filled], page.times[filled], column.values[filled])

    async def _find_earlier_changes(self, table: _Table) -> None:
        """Read back from the range until the first large steps of each counter can be judged, or no point is left."""
        values = table.values
        has_previous, previous = values.previous_times
        rows, _ = values.undecided()
        rows = rows[has_previous[rows]]
        if not len(rows):
            return

        def add_unknown(add: AddReadings, of_points: Positions, times: Times, readings: Values) -> None:
            is_new = times < previous[of_points]
            add(of_points[is_new], times[is_new], readings[is_new])

        last = int(previous[rows].max()) - 1
        length = 60 * self._sources.context.precision.per_second
        while len(rows) and last >= LEAST_TIME:
            points = await self._last_points(table, rows, LEAST_TIME, last)
            if not len(rows := np.flatnonzero(points.is_found)):
                return
            first = max(LEAST_TIME, int(points.times[rows].max()) - length)
            with values.earlier_readings() as add:
                await self._read_points(table, rows, first, last, partial(add_unknown, add))
            rows = np.intersect1d(rows, values.undecided()[0])
            last = first - 1
            length *= _SEARCH_GROWTH

    async def _find_later_changes(self, table: _Table) -> None:
        """Read on after the range until the last large steps of each counter can be judged, or no point is left."""
        _, rows = table.values.undecided()
        if not len(rows):
            return
        first = self._last + 1
        newest = await self._last_points(table, rows, first, GREATEST_TIME)
        rows = np.flatnonzero(newest.is_found)
        length = 60 * self._sources.context.precision.per_second
        while len(rows):
            last = min(GREATEST_TIME, first + length)
            await self._read_points(table, rows, first, last, table.values.add_later_readings)
            rows = np.intersect1d(rows[newest.times[rows] > last], table.values.undecided()[1])
            first = last + 1
            length *= _SEARCH_GROWTH

    async def _find_next(self, table: _Table) -> None:
        first = self._last + 1
        last = min(GREATEST_TIME, int(self._cells.edges[-1]) + table.values.max_gap)
        plan = AggregatePlan.of_each([piece.series for piece in table.pieces], Function.FIRST_VALUE)
        if len(table.pieces) == len(table.devices):
            found = await aggregate_once(self._sources, plan, time_range(first, last), Grid(1))
        else:
            members = Members({piece.devices[0]: piece.devices for piece in table.pieces}, {}, keeps_apart=True)
            aggregator = class_aggregator(self._sources.finder, members, plan, time_range(first, last))
            found = await aggregator.aggregate(Grid(1))
        of_pieces = [found[position].alone for position in range(len(table.pieces))]
        (rows,) = np.concatenate([partials.count for partials in of_pieces]).nonzero()
        times = np.concatenate([partials.min_time for partials in of_pieces])
        values = np.concatenate([partials.partials["first"] for partials in of_pieces])
        with self._naming_series(table):
            table.values.add_neighbours(AFTER, rows, times[rows], values[rows])

    # ---- the points in the range

    def _similar_devices(self) -> dict[tuple[_Feed, ...], Positions]:
        """Group the devices by their feeds, so that one scan can read each group.

        A feed is a measurement and the `_Table` that takes its points. A group is given as a matrix that has, for each
        of its devices and each feed, the device's row in the table of that feed.
        """
        of_devices: dict[tuple[str, int], list[tuple[_Feed, int]]] = {}
        for number, table in enumerate(self._tables):
            for piece, start in zip(table.pieces, table.starts, strict=False):
                feed = (table.measurements[start], table.data_type), number
                of_devices.setdefault((piece.devices[0], len(piece.devices)), []).append((feed, start))
        first_rows: dict[tuple[_Feed, ...], list[tuple[int, ...]]] = {}
        for (_, count), own in of_devices.items():
            own.sort(key=lambda pair: pair[0][0][0])
            for low in range(0, len(own), _SCAN_COLUMNS):
                feeds, starts = zip(*own[low : low + _SCAN_COLUMNS], strict=True)
                first_rows.setdefault(feeds, []).append((count, *starts))
        found = {}
        for feeds, pieces in first_rows.items():
            counts, *of_feeds = np.array(pieces).T
            found[feeds] = np.column_stack([ranges(starts_of_feed, counts) for starts_of_feed in of_feeds])
        return found

    async def _read_local(self, feeds: Sequence[_Feed], devices: Sequence[str], rows: Positions) -> list[int]:
        """Add the points of the local devices whose rows are stored in order, without a scan.

        Returns the positions of the other devices, which need `_scan`.
        """
        positions = dict(zip(devices, range(len(devices)), strict=True))
        local = {
            GroupId(group): list(map(devices.__getitem__, own.tolist()))
            for group, own in equal_numbers(self._tables[feeds[0][1]].groups[rows[:, 0]])
            if self._sources.is_local(GroupId(group))
        }
        is_read = np.zeros(len(devices), np.bool_)
        with ExitStack() as stack:
            for reader in [stack.enter_context(closing(each)) for each in self._sources.open_devices(local)]:
                own = np.fromiter(map(positions.__getitem__, reader.devices), np.int64)
                for key, _ in feeds:
                    reader.widened.check_current(key, reader.devices)
                reader.choose_measurements(name for (name, _), _ in feeds)
                chunks = OrderedChunks(reader, self._first, self._last, self._sources.context.check)
                for places, page in chunks.pages(list(dict.fromkeys(key for key, _ in feeds))):
                    self._add(page, feeds, rows[own[places]])
                is_read[np.delete(own, chunks.unordered)] = True
        await self._sources.check_opened(local)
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
