"""Aggregates many series with device scans, which are requests that aggregate many devices where they are stored."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import count, repeat
from math import gcd

import numpy as np

from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.columns.runs import Positions, Runs
from iotdb_cluster.columns.values import Values
from iotdb_cluster.columns.widening import check_no_wider
from iotdb_cluster.server.query.aggregate.scan_plan import PlannedScan, SimilarColumns
from iotdb_cluster.server.query.functions.partial_aggregates import PartialAggregates, SeriesAggregates
from iotdb_cluster.server.query.functions.windows import Grid, Groups
from iotdb_cluster.server.query.scan.devices import DeviceCursor
from iotdb_cluster.server.query.scan.group_tables import PARTIAL_NAMES
from iotdb_cluster.server.query.scan.scan_conditions import ScanCondition
from iotdb_cluster.types.devices import Aggregation, DeviceScan, PartialFunction, RowChoice


@dataclass(frozen=True, slots=True)
class ScanAggregator:
    """An `Aggregator` that runs device scans and keeps nothing open between calls. Its windows may overlap."""

    _open_cursor: Callable[[DeviceScan], DeviceCursor]
    _planned: Sequence[PlannedScan]
    _condition: ScanCondition
    _count_strings: Callable[[int], None] | None = None
    """A callback that is told by how many bytes the strings of the results grow."""

    async def aggregate(self, grid: Grid) -> Mapping[int, SeriesAggregates]:
        """Run the scans, and return the partial aggregates by series position.

        A series of a sample device may stand for the same measurement in several devices (see `Members`). If their
        results are kept apart, the result of that series has all windows of the first device, then those of the second
        one, and so on.
        """
        aggregates: dict[int, SeriesAggregates] = {}
        for planned in self._planned:
            tables = [_table_of(similar, grid, self._count_strings) for similar in planned.columns]
            for scan in self._scans(planned, grid):
                cursor = self._open_cursor(scan)
                while cursor.has_more:
                    positions, page = await cursor.next_page()
                    panes = _Panes(page, planned.group_of[positions], grid)
                    for similar, table in zip(planned.columns, tables, strict=True):
                        panes.add_to(table, similar)
            for similar, table in zip(planned.columns, tables, strict=True):
                aggregates.update(zip(similar.positions, map(SeriesAggregates, repeat(table), count()), strict=False))
        return aggregates

    def _scans(self, planned: PlannedScan, grid: Grid) -> Iterator[DeviceScan]:
        """Yield one scan for each time range of the condition."""
        aggregation = Aggregation(planned.group_of.tolist(), planned.partials, pane_width(grid), origin=grid.first)
        end = int(grid.lasts()[-1])
        # The rows of other measurements change no result, and may lie in other files. A condition skips them anyway.
        rows = RowChoice.ALL if self._condition.values else RowChoice.WITH_VALUES
        for first, last in self._condition.spans:
            yield DeviceScan(
                devices=planned.devices,
                measurements=planned.measurements,
                first=max(first, grid.first),
                last=min(last, end),
                rows=rows,
                condition=self._condition.values,
                aggregation=aggregation,
            )


def pane_width(grid: Grid) -> int:
    """Return the length of the *panes*, the adjacent windows that a scan computes for a grid.

    Each window of the grid consists of whole panes. 0 means a single window.
    """
    windows = grid.windows
    return 0 if windows is None or grid.count == 1 else gcd(windows.unit, windows.step)


def _table_of(similar: SimilarColumns, grid: Grid, count_strings: Callable[[int], None] | None) -> PartialAggregates:
    size = similar.groups_per_series
    cells = grid if size == 1 else Grid(size * grid.count)
    return PartialAggregates(similar.data_type, cells, similar.functions, len(similar.positions), count_strings)


class _Panes:
    """The rows of one response (page) of a device scan, mapped to the windows of the query.

    Each row has the partial aggregates of one group of devices in one *pane*, which is a window of the scan. Panes
    follow each other without gaps. If the windows of the query overlap or leave gaps, each of them consists of one or
    more panes. Otherwise a pane is a whole window.
    """

    def __init__(self, page: DevicePage, groups: Positions, grid: Grid) -> None:
        """Map the rows of a page to windows.

        `groups` has, for each device of the page, the number of its result group.
        """
        self._page = page
        self._window_count = grid.count
        self._group_of_row = groups.repeat(page.counts)
        self._rows_of_bins: Groups | None = None
        if grid.windows is None or grid.count == 1 or grid.windows.unit == grid.windows.step:
            self._group_of_bin = self._group_of_row
            self._window_of_bin = (grid if grid.count > 1 else Grid(1)).windows_of(page.times, page.times)
            return
        groups, counts = np.unique(self._group_of_row, return_counts=True)
        self._rows_of_bins = Groups.of(grid).in_parts(page.times, counts.cumsum())
        self._group_of_bin = groups.repeat(grid.count)
        self._window_of_bin = np.tile(np.arange(grid.count), len(groups))

    def add_to(self, table: PartialAggregates, similar: SimilarColumns) -> None:
        """Merge the page's results for some columns into their table."""
        columns = self._page.columns
        is_wanted = (similar.place_of >= 0).take(self._group_of_row, axis=1)
        for probes in similar.probes:
            for number, probe in enumerate(probes):
                if probe.series is not None and probe.column in columns:
                    check_no_wider({probe.series: columns[probe.column]}, similar.keys[number], is_wanted[number])
        some_cells = [columns.get(partial.column) for partial in next(iter(similar.partials.values()))]
        numbers = []
        for number, cells in enumerate(some_cells):
            if cells is not None:
                numbers.append(number)
                if cells.valid is not None:
                    is_wanted[number] &= cells.valid
        if not numbers:
            return
        values = {
            function: np.array([columns[partials[number].column].values for number in numbers])
            for function, partials in similar.partials.items()
        }
        is_wanted = is_wanted[numbers]
        places = similar.place_of[numbers].take(self._group_of_bin, axis=1) * self._window_count + self._window_of_bin
        if self._rows_of_bins is None:
            _merge(table, places[is_wanted], {function: own[is_wanted] for function, own in values.items()})
            return
        for at in np.flatnonzero(is_wanted.any(axis=1)).tolist():
            (rows,) = is_wanted[at].nonzero()
            bins, begins, ends = self._rows_of_bins.runs(rows)
            combined = {function: _combined(function, own[at][rows], begins, ends) for function, own in values.items()}
            _merge(table, places[at][bins], combined)


def _merge(table: PartialAggregates, places: Positions, partials: Mapping[PartialFunction, Values]) -> None:
    # A count that no function needs only has to show that there are points. Such times have no meaning.
    unneeded = np.ones(len(places), np.int64)
    table.merge(
        places,
        partials.get(PartialFunction.COUNT, unneeded),
        partials.get(PartialFunction.MIN_TIME, unneeded),
        partials.get(PartialFunction.MAX_TIME, unneeded),
        {name: partials[function] for function, name in PARTIAL_NAMES.items() if function in partials},
    )


def _combined(function: PartialFunction, values: Values, begins: Positions, ends: Positions) -> Values:
    """Combine the partial aggregates in each slice `values[begin:end]`, the panes of one window, into one value."""
    if not len(begins) or function is PartialFunction.MIN_TIME:
        return values[begins]
    if function is PartialFunction.MAX_TIME:
        return values[ends - 1]
    if function is PartialFunction.COUNT:
        before = np.append(0, values.cumsum())
        counts: Values = before[ends] - before[begins]
        return counts
    return Runs(begins, ends).reduced(PARTIAL_NAMES[function], values)
