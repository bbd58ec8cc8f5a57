"""Reads a batch of devices for ALIGN BY DEVICE: their rows after WHERE, or the results of their aggregates."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import NamedTuple

import numpy as np

from iotdb_cluster.server.query.aggregate.aggregate_scan import class_aggregator
from iotdb_cluster.server.query.aggregate.operators import aggregate_batch, results_of
from iotdb_cluster.server.query.aggregate.scan_plan import Members
from iotdb_cluster.server.query.aggregate.source_choice import can_scan_aggregates
from iotdb_cluster.server.query.functions.calendar import Calendar
from iotdb_cluster.server.query.functions.evaluation import Batch, needs_all_rows
from iotdb_cluster.server.query.functions.groups import kept_rows, row_groups
from iotdb_cluster.server.query.functions.sql_types import kind_of
from iotdb_cluster.server.query.functions.windows import Grid, Groups
from iotdb_cluster.server.query.plan.aggregate_planner import joined_scope
from iotdb_cluster.server.query.plan.device_scopes import DeviceScopes
from iotdb_cluster.server.query.plan.scopes import BoundQuery, Scope
from iotdb_cluster.server.query.predicates import Predicate, all_of, holds, time_range
from iotdb_cluster.server.query.rows import Rows, RowsByDevice, concat_columns
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.server.query.scan.scan_conditions import ScanCondition, scan_condition
from iotdb_cluster.server.query.scan.whole_devices import read_whole_devices, rows_in
from iotdb_cluster.sql.tree import Grouping, TimeGroups
from iotdb_cluster.storage.columns.frames import Column
from iotdb_cluster.storage.columns.runs import Positions, equal_numbers
from iotdb_cluster.storage.columns.values import Values, text_bytes_of
from iotdb_cluster.types.devices import DeviceScan, RowChoice


class ClassRows(NamedTuple):
    """The rows of some devices that share one scope, because the query treats them alike.

    The rows have the columns of `Scope.result_layout`.
    """

    scope: Scope
    places: Positions
    """The ascending positions of the devices in their batch."""
    rows: RowsByDevice


class DeviceBatch(NamedTuple):
    device_count: int
    """How many of the requested devices were read. 0 if the first one has too much data for a batch."""
    parts: Sequence[ClassRows]
    share: float = 0.0
    """How full the batch was, as a fraction."""


class DeviceSource:
    """Reads the rows or the aggregates of a batch of devices.

    Aggregates come from partial aggregates if possible. Otherwise everything is computed from the rows of a scan.
    """

    def __init__(self, finder: RouteFinder, bound: BoundQuery, scopes: DeviceScopes, calendar: Calendar | None) -> None:
        self._finder = finder
        self._scopes = scopes
        self._grouping = grouping = bound.query.grouping
        self._shows_last = isinstance(grouping, TimeGroups) and grouping.left_open
        self._grids = [Grid(1)] if calendar is None else list(calendar.grids(range(calendar.count)))
        self._windows = Groups.of_all(self._grids)
        self._has_windows = grouping is None or calendar is not None
        self._conditions = {
            number: _condition_of(scope, bound.times, calendar) for number, scope in scopes.samples.items()
        }
        self._has_partials = self._has_windows and all(
            scope.pushed_calls is not None and can_scan_aggregates(scope.pushed_calls, self._conditions[number])
            for number, scope in scopes.samples.items()
        )
        self._untested: dict[int, Predicate | None] = {}
        """The condition that remains to be tested for each class of similar devices.

        It is None if the scan of the class tests the whole condition.
        """
        self.scans: list[DeviceScan] = []
        """The scans that read rows. Classes of devices with the same condition share a scan."""
        self._scan_of_class = np.zeros(max(scopes.samples) + 1, np.int64)
        if not self._has_partials:
            self._plan_scans()

    @property
    def window_count(self) -> int:
        return self._windows.count

    async def read(self, offered: slice) -> DeviceBatch:
        """Read as many devices as fit into one batch, from the start of the slice `offered` of the query's devices."""
        devices, class_of = self._scopes.devices[offered], self._scopes.class_of[offered]
        if self._has_partials:
            results_by_class = await self._from_partials(devices, class_of)
            columns = [column for part in results_by_class for column in part.rows.rows.columns]
            share = sum([text_bytes_of(column.values) for column in columns]) / self._finder.node.result_page_bytes
            return DeviceBatch(len(devices), results_by_class, share)
        whole = await read_whole_devices(self._finder, devices.tolist(), self.scans, self._scan_of_class[class_of])
        parts: list[ClassRows] = []
        for places, page in whole.pages:
            for number, in_page in equal_numbers(class_of[places]):
                self._finder.context.check()
                scope = self._scopes.samples[number]
                rows = _passing(scope, rows_in(page, in_page, scope.columns), self._untested[number])
                results = self._results(scope, rows) if scope.aggregates else rows
                parts.append(ClassRows(scope, places[in_page], results))
        return DeviceBatch(whole.device_count, parts, whole.share)

    # ---- from rows

    def _plan_scans(self) -> None:
        alike: dict[str, tuple[ScanCondition, list[int]]] = {}
        for number, scope in self._scopes.samples.items():
            scanned = scan_condition(self._conditions[number], scope.series)
            is_tested = scanned.is_whole and len(scanned.spans) <= 1
            self._untested[number] = None if is_tested else self._conditions[number]
            # Python takes the constants 1 and true as equal, but a scan does not.
            alike.setdefault(repr((scanned.bounds, scanned.values)), (scanned, []))[1].append(number)
        for scanned, numbers in alike.values():
            names = frozenset(name for number in numbers for name, _ in self._scopes.samples[number].columns)
            choice = RowChoice.ALL if scanned.values else RowChoice.WITH_VALUES
            self._scan_of_class[numbers] = len(self.scans)
            self.scans.append(DeviceScan((), names, *scanned.bounds, choice, condition=scanned.values))

    def _results(self, scope: Scope, rows: RowsByDevice) -> RowsByDevice:
        if self._grouping is not None and not self._has_windows:
            return self._of_row_groups(scope, rows, self._grouping)
        groups = self._windows.in_parts(rows.rows.times, rows.ends)
        columns = aggregate_batch(rows, scope.layout, scope.aggregates, scope.rules, self._finder.context, groups)
        return self._of_windows(columns, len(rows.ends))

    def _of_row_groups(self, scope: Scope, rows: RowsByDevice, grouping: Grouping) -> RowsByDevice:
        """Aggregate sessions and other groups whose borders depend on the rows."""
        control, kind = None, None
        if scope.control is not None and len(rows):
            control = Batch(rows.rows, scope.layout, rows.ends).column(scope.control)
            kind = kind_of(scope.control, scope.kinds)
            if (is_kept := kept_rows(grouping, control)) is not None:
                rows, control = rows.where(is_kept), control.where(is_kept)
        times = rows.rows.times
        groups = row_groups(grouping, times, control, kind, rows.ends)
        columns = aggregate_batch(rows, scope.layout, scope.aggregates, scope.rules, self._finder.context, groups)
        results = Rows(times[groups.starts], (*columns, Column(times[groups.lasts])))
        return RowsByDevice(results, groups.starts.searchsorted(rows.ends))

    def _of_windows(self, results: Sequence[Column], device_count: int) -> RowsByDevice:
        """Build rows from result columns that have all windows of the first device, then of the second, and so on."""
        windows = self._windows
        starts = np.zeros(1, np.int64) if self._grouping is None else windows.starts
        lasts = np.tile(windows.lasts, device_count)
        rows = Rows(lasts if self._shows_last else np.tile(starts, device_count), (*results, Column(lasts)))
        return RowsByDevice(rows, windows.count * np.arange(1, device_count + 1))

    # ---- from partial aggregates

    async def _from_partials(self, devices: Values, class_of: Positions) -> list[ClassRows]:
        """Compute the results of `devices` from partial aggregates, for each class of similar devices in `class_of`.

        Without a condition on values, one scan serves all classes.
        """
        places_of = dict(equal_numbers(class_of))
        samples = self._scopes.samples
        members = {str(samples[number].device): devices[places].tolist() for number, places in places_of.items()}
        has_conditions = any(samples[number].where is not None for number in places_of)
        parts: list[ClassRows] = []
        for numbers in [(number,) for number in places_of] if has_conditions else [tuple(places_of)]:
            scopes = tuple([samples[number] for number in numbers])
            of_grids = [await self._in_grid(scopes, members, self._conditions[numbers[0]], one) for one in self._grids]
            of_calls = iter(zip(*of_grids, strict=True))
            for number, scope in zip(numbers, scopes, strict=True):
                count = len(places_of[number])
                columns = [_by_device(next(of_calls), count) for _ in scope.aggregates]
                parts.append(ClassRows(scope, places_of[number], self._of_windows(columns, count)))
        return parts

    async def _in_grid(
        self, scopes: tuple[Scope, ...], members: Mapping[str, Sequence[str]], condition: Predicate | None, grid: Grid
    ) -> list[Column]:
        """Return a column for each aggregate of each scope, with its results in the windows of one grid."""
        joined = scopes[0] if len(scopes) == 1 else joined_scope(scopes)
        plan = joined.pushed_calls
        assert plan is not None, "each scope has one"
        aggregator_for = partial(class_aggregator, self._finder, Members(members, keeps_apart=True))
        partials = await aggregator_for(plan, condition).aggregate(grid)
        return await results_of(aggregator_for, plan, condition, grid, joined.rules, partials)


def _condition_of(scope: Scope, times: Predicate | None, calendar: Calendar | None) -> Predicate | None:
    """Return the condition for scanning a scope, limited to the span of the windows if possible.

    A function such as `diff` also needs the rows outside of the windows.
    """
    condition = all_of(times, scope.pushed[0])
    if calendar is None or needs_all_rows(scope.where, *scope.aggregates):
        return condition
    return time_range(*calendar.span, condition)


def _passing(scope: Scope, rows: RowsByDevice, untested: Predicate | None) -> RowsByDevice:
    """Keep only the rows that meet WHERE and have a value for the scope, as `filtered_rows` does for one device.

    A scan that several classes of devices share also returns rows that only the other classes need.
    """
    making_count = len(scope.series) if scope.aggregates or scope.scanned is None else scope.scanned
    is_kept = rows.rows.select(range(making_count)).has_value()
    rows = rows.where(is_kept if untested is None else is_kept & holds(untested, rows.rows))
    residual = scope.pushed[1]
    if residual is None or not len(rows):
        return rows
    return rows.where(Batch(rows.rows, scope.layout, rows.ends).mask(residual))


def _by_device(of_grids: Sequence[Column], device_count: int) -> Column:
    """Join the result columns of consecutive sets of windows into one column, sorted by device and then by window.

    Each given column has all its windows for the first device, then for the second one, and so on.
    """
    if len(of_grids) == 1:
        return of_grids[0]
    devices = [np.arange(device_count).repeat(len(column.values) // device_count) for column in of_grids]
    return concat_columns(of_grids).where(np.argsort(np.concatenate(devices), kind="stable"))
