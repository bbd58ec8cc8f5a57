"""Plans the aggregates of a query's scopes, which are its independently computed parts (see `scopes.py`).

If possible, points are aggregated where they are stored, and for many scopes at once.
"""

from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import replace
from functools import partial
from itertools import chain, groupby, islice, repeat

import numpy as np

from iotdb_cluster.columns.frames import Column
from iotdb_cluster.server.query.aggregate.aggregate_scan import aggregator_of
from iotdb_cluster.server.query.aggregate.operators import (
    Feed,
    Input,
    aggregate_rows,
    combine_aggregates,
    window_steps,
)
from iotdb_cluster.server.query.aggregate.source_choice import can_scan_aggregates
from iotdb_cluster.server.query.aggregate.weighted import WeightedAggregator
from iotdb_cluster.server.query.context import Guard
from iotdb_cluster.server.query.functions.calendar import Calendar
from iotdb_cluster.server.query.functions.evaluation import needs_all_rows
from iotdb_cluster.server.query.functions.evaluator import Evaluator
from iotdb_cluster.server.query.functions.groups import kept_rows, row_groups
from iotdb_cluster.server.query.functions.options import flag
from iotdb_cluster.server.query.functions.sql_types import kind_of
from iotdb_cluster.server.query.functions.value_memory import ValueBudget
from iotdb_cluster.server.query.functions.windows import Grid, Groups, block_size
from iotdb_cluster.server.query.operators.evaluate import filter_rows
from iotdb_cluster.server.query.operators.sort import materialize
from iotdb_cluster.server.query.operators.streams import Computed, Concat, RowStream, SharedRows, all_rows, in_memory
from iotdb_cluster.server.query.plan.merged_classes import MergedClasses
from iotdb_cluster.server.query.plan.scopes import BoundQuery, Scope, joined_scope
from iotdb_cluster.server.query.plan.weighted_clauses import range_of
from iotdb_cluster.server.query.predicates import Predicate, all_of, time_range
from iotdb_cluster.server.query.rows import Rows, concat_columns, empty_rows
from iotdb_cluster.server.query.scan.read_ahead import DeviceRead, ReadAhead
from iotdb_cluster.server.query.scan.row_scan import scan_rows
from iotdb_cluster.server.query.scan.scan_conditions import scan_condition
from iotdb_cluster.server.query.scan.sources import Sources
from iotdb_cluster.server.query.selection import BOUND_MATCHES
from iotdb_cluster.sql.expressions import paths_in
from iotdb_cluster.sql.tree import Grouping, TimeGroups, VariationGroups
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.precision import GREATEST_TIME
from iotdb_cluster.types.schema import DataType

_CELLS_TOGETHER = 131_072
"""The maximum number of windows times columns when several scopes, such as devices, are aggregated at once.

All their results wait in memory.
"""

_SERIES_TOGETHER = 16
"""The approximate number of series that are open at once when rows are aggregated. Each holds a batch in memory."""


def filtered_rows(scope: Scope, times: Predicate | None, sources: Sources, limit: int | None = None) -> RowStream:
    """Return a stream of the rows of a scope (an independent part of the query) that meet WHERE and `times`.

    The caller needs at most `limit` of them.
    """
    pushed, residual = scope.pushed
    condition = all_of(times, pushed)
    if not scope.aggregates and scope.scanned is not None:
        return scan_rows(sources, scope.series, condition, range(scope.scanned), limit)
    stream = scan_rows(sources, scope.series, condition, range(len(scope.series)))
    if residual is None:
        return stream
    stream = materialize(stream, sources.context) if needs_all_rows(residual) else stream
    return filter_rows(stream, scope.layout, residual, sources.context)


def groups_of_rows(
    scope: Scope, rows: Rows, grouping: Grouping, guard: Guard, budget: ValueBudget | None = None
) -> tuple[Rows, Groups]:
    """Find the groups whose borders depend on the rows, such as sessions. No group spans two devices.

    Returns the rows that count, and the groups as ranges of their positions.
    """
    control, kind = None, None
    if scope.control is not None and len(rows):
        with closing(Evaluator(rows, scope.layout, guard, budget)) as evaluator:
            control, kind = evaluator.column(scope.control), kind_of(scope.control, scope.kinds)
        if (is_kept := kept_rows(grouping, control)) is not None:
            rows, control = rows.where(is_kept), control.where(is_kept)
    return rows, row_groups(grouping, rows.times, control, kind, rows.device_ends)


class AggregatePlanner:
    """Plans the aggregates of one query. Each stream has the columns of `Scope.result_layout`."""

    def __init__(self, bound: BoundQuery, sources: Sources) -> None:
        self._times = bound.times
        self._grouping = grouping = bound.query.grouping
        self._context = context = sources.context
        self._sources = sources
        self.calendar = (
            Calendar(grouping, context.zone, context.precision) if isinstance(grouping, TimeGroups) else None
        )
        self._shows_last = isinstance(grouping, TimeGroups) and grouping.left_open
        self._merged: MergedClasses | None = None
        """The operator for a GROUP BY LEVEL or TAGS that was bound to only one sample device of each class."""
        if bound.classes is not None and not bound.query.by_device:
            self._merged = MergedClasses(
                sources.finder, bound, bound.classes, self._inputs, shows_last=self._shows_last
            )
        self.weighted: WeightedAggregator | None = None
        if scope := next((each for each in bound.scopes if each.weighted), None):
            present = sources.node.now() if context.present is None else context.present
            within = range_of(scope, bound.times).until(present)
            self.weighted = WeightedAggregator(sources, within, is_left_open=self._shows_last)

    def streams(self, scopes: Sequence[Scope], offset: int, limit: int | None) -> Iterator[tuple[Scope, RowStream]]:
        """Yield each scope (independent part of the query) with a stream that has a row for each of its groups.

        With time windows, `offset` and `limit` select among the windows of all scopes. A scope without a selected
        window is left out.
        """
        count = 1 if self.calendar is None else self.calendar.count
        end = count * len(scopes) if limit is None else offset + limit
        if len(scopes) == 1 and offset < min(count, end):
            yield scopes[0], self._groups((scopes[0],), range(offset, min(count, end)))
            return
        chosen = (
            (scope, range(max(0, offset - at * count), min(count, end - at * count))) for at, scope in enumerate(scopes)
        )
        for numbers, run in groupby(chosen, key=lambda each: each[1]):
            if not numbers:
                continue
            for some in self._together([scope for scope, _ in run], numbers):
                if len(some) == 1:
                    yield some[0], self._groups(some, numbers)
                    continue
                shared = SharedRows(self._groups(some, numbers))
                end_of_group, at = sum(len(scope.aggregates) for scope in some), 0
                for scope in some:
                    yield scope, shared.columns([*range(at, at + len(scope.aggregates)), end_of_group])
                    at += len(scope.aggregates)

    def _together(self, scopes: Sequence[Scope], numbers: range) -> Iterator[tuple[Scope, ...]]:
        """Divide scopes into tuples of consecutive scopes that are aggregated at once, in the windows with `numbers`.

        The scopes of a tuple share the fixed costs of a read.
        """
        has_windows = self._grouping is None or self.calendar is not None
        most = min(BOUND_MATCHES, _CELLS_TOGETHER // (numbers.stop - numbers.start)) if has_windows else 0
        run: list[Scope] = []
        size = 0
        for scope in scopes:
            can_share = self._merged is not None or (
                scope.where is None and (scope.unweighted is None or scope.unweighted.stored is not None)
            )
            # Strings have no known size, so they must not wait in memory.
            can_share = can_share and DataType.TEXT not in scope.result_types
            own = max(len(scope.series), len(scope.aggregates)) if can_share else most + 1
            if run and size + own > most:
                yield tuple(run)
                run, size = [], 0
            run.append(scope)
            size += own
        yield tuple(run)

    def of_scope(self, scope: Scope) -> RowStream:
        """Return a stream with a row of aggregates for each group, such as a window, of one scope."""
        return self._groups((scope,), range(1 if self.calendar is None else self.calendar.count))

    def _groups(self, scopes: tuple[Scope, ...], numbers: range) -> RowStream:
        """Return a stream whose rows have the aggregates of all `scopes`, for the windows with `numbers`."""
        scope = scopes[0] if len(scopes) == 1 else joined_scope(scopes)
        if self.calendar is None and self._grouping is not None:
            of_rows = self._weighted_groups_of_rows if scope.weighted else self._groups_of_rows
            return Computed(scope.result_types, [partial(of_rows, scope, self._grouping)])
        grids = iter([Grid(1)]) if self.calendar is None else self.calendar.grids(numbers)
        if self._merged is not None:
            return Computed(scope.result_types, chain.from_iterable(map(self._merged.steps, repeat(scopes), grids)))
        others = scope.unweighted
        inputs = self._inputs(others) if others is not None and others.stored is None else None
        if self.calendar is None or self.calendar.is_regular:
            return self._windows(scope, next(grids), inputs)
        return Concat(scope.result_types, map(self._windows, repeat(scope), grids, repeat(inputs)))

    def _windows(self, scope: Scope, grid: Grid, inputs: Sequence[Input] | None) -> RowStream:
        if scope.weighted:
            blocks = grid.blocks(_column_count(scope))
            return Computed(scope.result_types, (partial(self._with_weighted, scope, each, inputs) for each in blocks))
        plan, condition = scope.pushed_calls, all_of(self._times, scope.pushed[0])
        if plan is not None and can_scan_aggregates(plan, condition):
            aggregators = partial(aggregator_of, self._sources.finder)
            return combine_aggregates(
                aggregators, plan, condition, grid, scope.rules, self._context, shows_last=self._shows_last
            )
        rows_of = partial(aggregate_rows, inputs or self._inputs(scope), scope.aggregates, scope.rules, self._context)

        async def of_block(block: Grid) -> Rows:
            return await rows_of(Groups.of(block), block.lasts() if self._shows_last else block.starts())

        return Computed(scope.result_types, window_steps(self._context, grid, len(scope.aggregates), of_block))

    async def _with_weighted(self, scope: Scope, block: Grid, inputs: Sequence[Input] | None) -> Rows:
        """Compute a block of windows for a scope with time-weighted aggregates.

        Its other aggregates are computed in the usual way.
        """
        weighted = await self._weighted_columns(scope, Groups.of(block))
        lasts = block.lasts()
        others: Iterator[Column] = iter(())
        if scope.unweighted is not None:
            unweighted = materialize(self._windows(scope.unweighted, block, inputs), self._context)
            others = iter((await all_rows(unweighted)).columns)
        columns = [weighted[place] if place in weighted else next(others) for place in range(len(scope.aggregates))]
        return Rows(lasts if self._shows_last else block.starts(), (*columns, Column(lasts)))

    async def _weighted_columns(self, scope: Scope, windows: Groups) -> dict[int, Column]:
        """Return the results of a scope's time-weighted aggregates, by their position among all aggregates."""
        assert self.weighted is not None, "the planner has seen the scope"
        found = iter(await self.weighted.columns(list(chain.from_iterable(scope.weighted.values())), windows))
        return {place: _total(list(islice(found, len(calls)))) for place, calls in scope.weighted.items()}

    async def _weighted_groups_of_rows(self, scope: Scope, grouping: Grouping) -> Rows:
        """Aggregate the groups of GROUP BY VARIATION for a scope with time-weighted aggregates.

        For these, a group lasts until the next one begins, and the last one until the query's time range ends.
        """
        assert isinstance(grouping, VariationGroups), "other groups of rows are refused"
        rows = await self._groups_of_rows(scope.for_row_groups(ignores_null=grouping.ignore_null), grouping)
        if not len(rows):
            return empty_rows(scope.result_types)
        starts, lasts = rows.times, np.append(rows.times[1:] - 1, GREATEST_TIME)
        size = block_size(_column_count(scope))
        blocks = [
            await self._weighted_columns(scope, Groups(starts[low : low + size], lasts[low : low + size]))
            for low in range(0, len(rows), size)
        ]
        others = iter(rows.columns)
        columns = [
            concat_columns([block[place] for block in blocks]) if place in scope.weighted else next(others)
            for place in range(len(scope.aggregates))
        ]
        return Rows(starts, (*columns, *others))

    async def _groups_of_rows(self, scope: Scope, grouping: Grouping) -> Rows:
        """Aggregate sessions and other groups whose borders depend on the rows. All rows are read into memory."""
        with closing(self._all_rows(scope)) as everything:
            rows, positions = groups_of_rows(scope, await everything.next_rows(), grouping, self._context)
            groups = Groups(rows.times[positions.starts], rows.times[positions.lasts])
            if not groups.count:
                return empty_rows(scope.result_types)
            inputs = [Input(lambda *_: in_memory(rows, everything.data_types), scope.layout, scope.feeds)]
            return await aggregate_rows(inputs, scope.aggregates, scope.rules, self._context, groups, groups.starts)

    def _all_rows(self, scope: Scope) -> RowStream:
        return materialize(filtered_rows(scope, self._times, self._sources), self._context)

    def _inputs(self, scope: Scope) -> list[Input]:
        """Return the sources of the rows to aggregate.

        If the scope has no condition of its own and each aggregate call needs only the rows of its own series, the
        series are divided among several sources, so that only a few series are open at a time.
        """
        if scope.devices:
            return [each for device in scope.devices for each in self._inputs(device)]
        feeds = scope.feeds
        if needs_all_rows(scope.where, *scope.aggregates):
            shared = SharedRows(self._all_rows(scope))
            places = range(len(scope.series) + len(scope.layout.carried))
            return [Input(lambda *_: shared.columns(places), scope.layout, feeds)]
        if scope.where is not None or not scope.ignores_other_rows:
            return [Input(partial(self._between, scope), scope.layout, feeds)]
        known = {series.path: series for series in scope.series}
        inputs: list[Input] = []
        parts: list[Scope] = []
        for paths, own in _divided_feeds(scope, feeds):
            part = replace(scope, series=tuple([known[path] for path in paths]))
            inputs.append(Input(partial(self._between, part), part.layout, own))
            parts.append(part)
        return self._read_ahead(inputs, parts)

    def _read_ahead(self, inputs: list[Input], parts: Sequence[Scope]) -> list[Input]:
        """Make the inputs read ahead with device scans, if there are several and each has the series of one device.

        The condition on time must also be a single range.
        """
        devices = [{split_series(series.path)[0] for series in part.series} for part in parts]
        scanned = scan_condition(self._times, ())
        if len(parts) < 2 or len(scanned.spans) != 1 or max(map(len, devices)) > 1:
            return inputs
        reads = [
            DeviceRead(device, part.columns, one.open)
            for (device,), part, one in zip(devices, parts, inputs, strict=True)
        ]
        ahead = ReadAhead(self._sources.finder, reads, scanned.bounds)
        return [one._replace(open=partial(ahead.open, number)) for number, one in enumerate(inputs)]

    def _between(self, scope: Scope, first: int, last: int) -> RowStream:
        return filtered_rows(scope, time_range(first, last, self._times), self._sources)


def _column_count(scope: Scope) -> int:
    """Return the number of columns that are computed for a scope, with one for each series of a time-weighted total."""
    return len(scope.aggregates) + sum(len(calls) - 1 for calls in scope.weighted.values())


def _total(columns: Sequence[Column]) -> Column:
    """Add up the results of several series in each window. The total is null only where all of them are null."""
    if len(columns) == 1:
        return columns[0]
    count = len(columns[0].values)
    total, has_value = np.zeros(count), np.zeros(count, np.bool_)
    with np.errstate(over="ignore", invalid="ignore"):
        for column in columns:
            valid = True if column.valid is None else column.valid
            np.add(total, column.values, out=total, where=valid)
            has_value |= valid
    return Column(total, None if has_value.all() else has_value)


def _divided_feeds(scope: Scope, feeds: Sequence[Feed]) -> Iterator[tuple[list[str], list[Feed]]]:
    """Divide aggregate calls (`feeds`) into lists whose series are read together, and yield each with their paths."""
    of_paths: dict[tuple[str, ...], list[Feed]] = {}
    of_devices: dict[frozenset[str], list[Feed]] = {}
    for feed in feeds:
        paths = tuple(paths_in(*feed.arguments))
        if flag(scope.numbered_calls[feed.call], "ignoreNull", default=True):
            of_paths.setdefault(paths, []).append(feed)
        else:
            of_devices.setdefault(frozenset(split_series(path)[0] for path in paths), []).append(feed)
    # Series of one device mostly have the same times, so their rows are joined at no cost.
    for _, run in groupby(of_paths, key=lambda paths: split_series(paths[0])[0]):
        while some := list(islice(run, _SERIES_TOGETHER)):
            own = [feed for each in some for feed in of_paths[each]]
            yield list(dict.fromkeys(path for each in some for path in each)), own
    # A null ends a run of `count_if`, and each selected series of its device can bring a row with a null.
    paths_of: dict[str, list[str]] = {}
    for series in scope.series if of_devices else ():
        paths_of.setdefault(split_series(series.path)[0], []).append(series.path)
    for devices, own in of_devices.items():
        yield list(dict.fromkeys(path for device in sorted(devices) for path in paths_of[device])), own
