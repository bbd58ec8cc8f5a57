"""Reads a batch of devices for ALIGN BY DEVICE: their rows after WHERE, or the results of their aggregates."""

from collections.abc import Sequence
from functools import partial

import numpy as np

from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.runs import Positions, equal_numbers
from iotdb_cluster.columns.values import Values, text_bytes_of
from iotdb_cluster.server.query.aggregate.aggregate_scan import class_aggregator
from iotdb_cluster.server.query.aggregate.operators import aggregate_batch, results_of
from iotdb_cluster.server.query.aggregate.scan_plan import Members
from iotdb_cluster.server.query.aggregate.source_choice import can_scan_aggregates
from iotdb_cluster.server.query.aggregate.weighted import CallOfDevices, WeightedAggregator
from iotdb_cluster.server.query.functions.calendar import Calendar
from iotdb_cluster.server.query.functions.evaluation import Batch
from iotdb_cluster.server.query.functions.value_memory import ValueBudget
from iotdb_cluster.server.query.functions.windows import Grid, Groups
from iotdb_cluster.server.query.plan.aggregate_planner import groups_of_rows
from iotdb_cluster.server.query.plan.class_rows import ClassReader, ClassRows, DeviceBatch
from iotdb_cluster.server.query.plan.device_scopes import DeviceScopes
from iotdb_cluster.server.query.plan.scopes import BoundQuery, Scope, joined_scope
from iotdb_cluster.server.query.predicates import all_of, time_range
from iotdb_cluster.server.query.rows import Rows, concat_columns
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.sql.tree import Grouping, TimeGroups


class DeviceSource:
    """Reads the rows or the aggregates of a batch of devices. The rows have the columns of `Scope.result_layout`.

    Time-weighted aggregates read their points by themselves. The other aggregates come from partial aggregates if
    possible. Otherwise everything is computed from the rows of a scan.
    """

    def __init__(
        self,
        finder: RouteFinder,
        bound: BoundQuery,
        scopes: DeviceScopes,
        calendar: Calendar | None,
        weighted: WeightedAggregator | None,
    ) -> None:
        self._finder = finder
        self._scopes = scopes
        self._times = bound.times
        self._weighted = weighted
        self._grouping = grouping = bound.query.grouping
        self._shows_last = isinstance(grouping, TimeGroups) and grouping.left_open
        self._grids = [Grid(1)] if calendar is None else list(calendar.grids(range(calendar.count)))
        self._windows = Groups.of_all(self._grids)
        self._has_windows = grouping is None or calendar is not None
        self._unweighted = {number: scope.unweighted for number, scope in scopes.samples.items() if scope.unweighted}
        """The scope of each class without its time-weighted aggregates, unless it has only those."""
        span = None if calendar is None else calendar.span
        within = bound.times if span is None else time_range(*span, bound.times)
        self._has_partials = self._has_windows and all(
            scope.pushed_calls is not None and can_scan_aggregates(scope.pushed_calls, all_of(within, scope.pushed[0]))
            for scope in self._unweighted.values()
        )
        read = {} if self._has_partials else {number: (scope,) for number, scope in self._unweighted.items()}
        self.reader = ClassReader(finder, read, bound.times, span)

    @property
    def window_count(self) -> int:
        return self._windows.count

    async def read(self, offered: slice, budget: ValueBudget) -> DeviceBatch:
        """Read as many devices as fit into one batch, from the start of the slice `offered` of the query's devices."""
        devices, class_of = self._scopes.devices[offered], self._scopes.class_of[offered]
        if self._weighted is None:
            return await self._read_unweighted(devices, class_of, budget)
        (places,) = np.isin(class_of, list(self._unweighted)).nonzero()
        others = DeviceBatch(0, ())
        if len(places):
            others = await self._read_unweighted(devices[places], class_of[places], budget)
        count = len(devices) if others.device_count == len(places) else int(places[others.device_count])
        known = [part._replace(places=places[part.places]) for part in others.parts]
        parts = await self._with_weighted(self._weighted, devices[:count], class_of[:count], known) if count else []
        return DeviceBatch(count, parts, others.share)

    async def _read_unweighted(self, devices: Values, class_of: Positions, budget: ValueBudget) -> DeviceBatch:
        if self._has_partials:
            results_by_class = await self._from_partials(devices, class_of)
            columns = [column for part in results_by_class for column in part.rows.columns]
            share = sum([text_bytes_of(column.values) for column in columns]) / self._finder.node.result_page_bytes
            return DeviceBatch(len(devices), results_by_class, share)
        batch = await self.reader.read(devices, class_of, budget)
        parts = [
            part._replace(rows=self._results(part.scope, part.rows, budget)) if part.scope.aggregates else part
            for part in batch.parts
        ]
        return batch._replace(parts=parts)

    # ---- time-weighted aggregates

    async def _with_weighted(
        self, aggregator: WeightedAggregator, devices: Values, class_of: Positions, others: Sequence[ClassRows]
    ) -> list[ClassRows]:
        """Return the results of all aggregates. `others` has those that are not time-weighted, where there are any."""
        samples = self._scopes.samples
        known = [(samples[int(class_of[part.places[0]])], part.places, part.rows.columns) for part in others]
        known += [
            (samples[number], own, ()) for number, own in equal_numbers(class_of) if number not in self._unweighted
        ]
        calls = [
            CallOfDevices(call, devices[places].tolist())
            for scope, places, _ in known
            for (call,) in scope.weighted.values()
        ]
        weighted = iter(await aggregator.columns_of_devices(calls, self._windows))
        parts = []
        for scope, places, columns in known:
            unweighted = iter(columns)
            results = [next(weighted if at in scope.weighted else unweighted) for at in range(len(scope.aggregates))]
            parts.append(ClassRows(scope, places, self._of_windows(results, len(places))))
        return parts

    # ---- from rows

    def _results(self, scope: Scope, rows: Rows, budget: ValueBudget) -> Rows:
        if self._grouping is not None and not self._has_windows:
            return self._of_row_groups(scope, rows, self._grouping, budget)
        groups = self._windows.in_parts(rows.times, rows.device_ends)
        batch = Batch(rows, scope.layout, budget)
        columns = aggregate_batch(batch, scope.layout, scope.aggregates, scope.rules, self._finder.context, groups)
        return self._of_windows(columns, len(rows.device_ends))

    def _of_row_groups(self, scope: Scope, rows: Rows, grouping: Grouping, budget: ValueBudget) -> Rows:
        """Aggregate sessions and other groups whose borders depend on the rows."""
        rows, groups = groups_of_rows(scope, rows, grouping, self._finder.context, budget)
        batch = Batch(rows, scope.layout, budget)
        columns = aggregate_batch(batch, scope.layout, scope.aggregates, scope.rules, self._finder.context, groups)
        ends = groups.starts.searchsorted(rows.device_ends)
        return Rows(rows.times[groups.starts], (*columns, Column(rows.times[groups.lasts])), ends)

    def _of_windows(self, results: Sequence[Column], device_count: int) -> Rows:
        """Build rows from result columns that have all windows of the first device, then of the second, and so on."""
        windows = self._windows
        starts = np.zeros(1, np.int64) if self._grouping is None else windows.starts
        lasts = np.tile(windows.lasts, device_count)
        ends = windows.count * np.arange(1, device_count + 1)
        return Rows(lasts if self._shows_last else np.tile(starts, device_count), (*results, Column(lasts)), ends)

    # ---- from partial aggregates

    async def _from_partials(self, devices: Values, class_of: Positions) -> list[ClassRows]:
        """Compute the results of `devices` from partial aggregates, for each class of similar devices in `class_of`."""
        places_of = {self._unweighted[number]: places for number, places in equal_numbers(class_of)}
        members = Members(
            {str(scope.device): devices[places].tolist() for scope, places in places_of.items()},
            {str(scope.device): scope.scanned_where for scope in places_of},
            keeps_apart=True,
        )
        joined = joined_scope(tuple(places_of))
        of_calls = iter(zip(*[await self._in_grid(joined, members, grid) for grid in self._grids], strict=True))
        parts: list[ClassRows] = []
        for scope, places in places_of.items():
            columns = [_by_device(next(of_calls), len(places)) for _ in scope.aggregates]
            parts.append(ClassRows(scope, places, self._of_windows(columns, len(places))))
        return parts

    async def _in_grid(self, joined: Scope, members: Members, grid: Grid) -> list[Column]:
        """Return a column for each aggregate of some joined scopes, with its results in the windows of one grid."""
        plan = joined.plain_calls
        assert plan is not None, "each scope has one"
        aggregator_for = partial(class_aggregator, self._finder, members)
        within = time_range(grid.first, grid.last, self._times)
        partials = await aggregator_for(plan, within).aggregate(grid)
        return await results_of(aggregator_for, plan, within, grid, joined.rules, partials)


def _by_device(of_grids: Sequence[Column], device_count: int) -> Column:
    """Join the result columns of consecutive sets of windows into one column, sorted by device and then by window.

    Each given column has all its windows for the first device, then for the second one, and so on.
    """
    if len(of_grids) == 1:
        return of_grids[0]
    devices = [np.arange(device_count).repeat(len(column.values) // device_count) for column in of_grids]
    return concat_columns(of_grids).where(np.argsort(np.concatenate(devices), kind="stable"))
