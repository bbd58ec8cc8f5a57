"""The two operators for aggregates: one combines partial results, the other one aggregates rows.

Both give a row for each group of GROUP BY, such as a time window. The columns are the results of the aggregate calls,
then the last time of the group (`__endTime`).
"""

from collections.abc import Awaitable, Callable, Hashable, Iterator, Mapping, Sequence
from contextlib import closing
from functools import partial
from math import inf
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.values import Times
from iotdb_cluster.server.query.aggregate.aggregate_plan import AggregatePlan, StoredCall
from iotdb_cluster.server.query.aggregate.aggregators import Aggregator
from iotdb_cluster.server.query.context import Guard
from iotdb_cluster.server.query.functions.aggregates import accumulator, arguments_of, check_exact, prefer_numbers
from iotdb_cluster.server.query.functions.evaluation import Batch, Layout
from iotdb_cluster.server.query.functions.evaluator import Evaluator, PartSize
from iotdb_cluster.server.query.functions.partial_aggregates import SeriesAggregates, merged
from iotdb_cluster.server.query.functions.sql_types import SqlType, stored_as, stored_type
from iotdb_cluster.server.query.functions.windows import Grid, Groups
from iotdb_cluster.server.query.operators.streams import Computed, RowStream, Step
from iotdb_cluster.server.query.operators.string_batches import fitting_steps
from iotdb_cluster.server.query.predicates import Predicate, all_of, time_range, value_test
from iotdb_cluster.server.query.rows import Rows, empty_column
from iotdb_cluster.sql.expressions import Call, Expression
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.types.filters import CompareOp
from iotdb_cluster.types.schema import DataType

AggregatorFor = Callable[[AggregatePlan, Predicate | None], Aggregator]
"""A function that creates an aggregator for the points at which a condition is true."""


def window_steps(guard: Guard, grid: Grid, columns: int, rows_of: Callable[[Grid], Awaitable[Rows]]) -> Iterator[Step]:
    """Yield async functions (steps) that each compute the result rows of the next batch of windows with `rows_of`.

    The batch size depends on the number of `columns`.
    """

    async def of_part(block: Grid, numbers: range) -> Rows:
        return await rows_of(block.part(numbers))

    for block in grid.blocks(columns):
        yield from fitting_steps(guard, block.count, partial(of_part, block))


def combine_aggregates(
    aggregator_for: AggregatorFor,
    plan: AggregatePlan,
    condition: Predicate | None,
    grid: Grid,
    rules: Rules,
    guard: Guard,
    *,
    shows_last: bool,
) -> RowStream:
    """Aggregate points where they are stored, and combine the partial results.

    With `shows_last`, a row shows the last timestamp of its window instead of the first.
    """
    aggregator = aggregator_for(plan, condition)

    async def rows_of(block: Grid) -> Rows:
        guard.check()
        found = await aggregator.aggregate(block)
        columns = await results_of(aggregator_for, plan, condition, block, rules, found)
        lasts = block.lasts()
        return Rows(lasts if shows_last else block.starts(), (*columns, Column(lasts)))

    return Computed((*plan.data_types, DataType.INT64), window_steps(guard, grid, len(plan.calls), rows_of))


async def results_of(
    aggregator_for: AggregatorFor,
    plan: AggregatePlan,
    condition: Predicate | None,
    grid: Grid,
    rules: Rules,
    found: Mapping[int, SeriesAggregates],
) -> list[Column]:
    """Return a result column for each aggregate call of a plan, computed from the partial aggregates in `found`.

    If a maximum or extreme is NaN and the rules prefer numbers, the points are aggregated again without NaN.
    """

    async def of_numbers(call: StoredCall) -> Column:
        """Compute a call again, leaving out NaN values.

        The partial results are not enough for this, because all nodes treat NaN as the greatest value.
        """
        parts = []
        for at in call.positions:
            is_number = value_test(at, plan.series[at].data_type, CompareOp.LTEQ, inf)
            alone = AggregatePlan(plan.series, [StoredCall(call.function, (at,))])
            within = time_range(grid.first, grid.last, all_of(condition, is_number))
            parts.append((await aggregator_for(alone, within).aggregate(grid))[at])
        return merged(parts).result(call.function)

    columns = []
    for number, (function, at, is_exact) in enumerate(plan.calls):
        together = found[at[0]] if len(at) == 1 else merged([found[each] for each in at])
        if is_exact:
            check_exact(together, function, plan.argument_text(number))
        columns.append(together.result(function, rules.empty_sum_is_zero))
    if not rules.nan_is_greatest:
        for number in plan.greatest_decimals:
            if np.isnan(columns[number].values).any():
                columns[number] = prefer_numbers(columns[number], await of_numbers(plan.calls[number]))
    return columns


class Feed(NamedTuple):
    """An aggregate call, by its index, with the arguments for which it consumes rows.

    With GROUP BY LEVEL or TAGS, a call has a feed for each of its series.
    """

    call: int
    arguments: Sequence[Expression]


class Input(NamedTuple):
    """A source of rows to aggregate. `open` returns the rows between two timestamps, and possibly more."""

    open: Callable[[int, int], RowStream]
    layout: Layout
    feeds: Sequence[Feed]


class Accumulators:
    """The running state of some aggregate calls for each group, such as a window. `kinds` has the argument types."""

    def __init__(
        self, calls: Sequence[Call], kinds: Mapping[Expression, SqlType], rules: Rules, guard: Guard, groups: Groups
    ) -> None:
        self._guard = guard
        self._groups = groups
        self._types = [[stored_type(argument, kinds) for argument in arguments_of(call)] for call in calls]
        self._of_call = [
            accumulator(call, types, groups, rules, None, guard.count_strings)
            for call, types in zip(calls, self._types, strict=True)
        ]

    async def read(self, inputs: Sequence[Input]) -> None:
        """Add the rows of some inputs, one after the other and batch by batch."""
        for source in inputs:
            size = PartSize()
            with closing(source.open(self._groups.first, self._groups.last)) as stream:
                while len(rows := await stream.next_rows()):
                    with closing(Evaluator(rows, source.layout, self._guard, size)) as evaluator:
                        self._add_parts(evaluator, source)

    def _add_parts(self, evaluator: Evaluator, source: Input) -> None:
        def arguments_in(batch: Batch) -> list[Rows]:
            return [Rows(batch.times, self.arguments(batch, feed)) for feed in source.feeds]

        for of_feeds in evaluator.parts(arguments_in):
            for number, (feed, arguments) in enumerate(zip(source.feeds, of_feeds, strict=True)):
                self._guard.check()
                self.add(feed.call, arguments, (id(source), number))

    def arguments(self, batch: Batch, feed: Feed) -> tuple[Column, ...]:
        """Evaluate the arguments of a feed, in the types that its call takes."""
        self._guard.check()
        return tuple(map(batch.column, feed.arguments, self._types[feed.call], strict=True))

    def add(self, call: int, arguments: Rows, source: Hashable) -> None:
        """Add rows in order of time to the call with this index. `source` tells its series apart."""
        self._of_call[call].add(arguments, source)
        self._guard.track_memory(self._of_call[call], self._of_call[call].size_bytes)

    def results(self) -> list[Column]:
        return [of_call.result() for of_call in self._of_call]

    def close(self) -> None:
        """Stop counting the memory of the rows that calls such as `mode` keep."""
        for of_call in self._of_call:
            self._guard.track_memory(of_call, 0)


async def aggregate_rows(
    inputs: Sequence[Input], calls: Sequence[Call], rules: Rules, guard: Guard, groups: Groups, times: Times
) -> Rows:
    """Compute aggregate calls from the rows of all `inputs`, batch by batch, and return a row for each group.

    `times` has the timestamp that the result shows for each group.
    """
    guard.check()
    with closing(Accumulators(calls, inputs[0].layout.kinds, rules, guard, groups)) as accumulators:
        await accumulators.read(inputs)
        return Rows(times, (*accumulators.results(), Column(groups.lasts)))


def aggregate_batch(
    batch: Batch, layout: Layout, calls: Sequence[Call], rules: Rules, guard: Guard, groups: Groups
) -> list[Column]:
    """Aggregate all rows of several devices at once, like `aggregate_rows`.

    The `groups` are defined by row positions instead of timestamps.
    """
    if not groups.count:
        return [empty_column(0, stored_as(layout.kinds[call])) for call in calls]
    positions = np.arange(len(batch.times))
    columns: list[Column] = []
    for call in calls:
        guard.check()
        arguments = arguments_of(call)
        types = [stored_type(argument, layout.kinds) for argument in arguments]
        results = accumulator(call, types, groups, rules, batch.times)
        if len(positions):
            results.add(Rows(positions, tuple(map(batch.column, arguments, types, strict=True))), None)
        columns.append(results.result())
    return columns
