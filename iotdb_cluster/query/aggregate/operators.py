"""The two operators for aggregates: one combines partial results, the other one aggregates rows.

Both give a row for each group. The columns are the results of the calls, then the last time of the group (`__endTime`).
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from math import inf
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.values import Times
from iotdb_cluster.query.aggregate.aggregate_plan import AggregatePlan, StoredCall
from iotdb_cluster.query.aggregate.aggregate_scan import AggregateScan
from iotdb_cluster.query.aggregate.aggregators import aggregate_all
from iotdb_cluster.query.context import Guard
from iotdb_cluster.query.functions.aggregates import accumulator, arguments_of, prefer_numbers
from iotdb_cluster.query.functions.evaluation import Batch, Layout
from iotdb_cluster.query.functions.partial_aggregates import merged
from iotdb_cluster.query.functions.sql_types import SqlType, stored_as, stored_type
from iotdb_cluster.query.functions.windows import Grid, Groups
from iotdb_cluster.query.operators.streams import RowStream
from iotdb_cluster.query.predicates import Predicate, all_of, value_test
from iotdb_cluster.query.rows import DataTypes, Rows, empty_rows
from iotdb_cluster.sql.expressions import Call, Expression
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.types.filters import CompareOp
from iotdb_cluster.types.schema import DataType


class CombineAggregates:
    """Aggregates points where they are stored, and combines the partial results. The windows must not overlap."""

    def __init__(
        self,
        scan: AggregateScan,
        plan: AggregatePlan,
        condition: Predicate | None,
        grid: Grid,
        rules: Rules,
        *,
        shows_last: bool,
    ) -> None:
        """With `shows_last`, the time of a row is the last one of its window."""
        self.data_types: DataTypes = (*plan.data_types, DataType.INT64)
        self._scan = scan
        self._plan = plan
        self._condition = condition
        self._rules = rules
        self._shows_last = shows_last
        self._aggregators = scan.of(plan, condition, grid.windows)
        self._grids = grid.blocks(len(plan.calls))

    async def next_rows(self) -> Rows:
        """The rows of the next windows; none at the end."""
        self._scan.context.check()
        grid = next(self._grids, None)
        if grid is None:
            return empty_rows(self.data_types)
        found, is_zero = await aggregate_all(self._aggregators, grid), self._rules.empty_sum_is_zero
        columns = [
            (found[at[0]] if len(at) == 1 else merged([found[each] for each in at])).result(function, is_zero)
            for function, at in self._plan.calls
        ]
        for number in self._plan.greatest_decimals if not self._rules.nan_is_greatest else ():
            if np.isnan(columns[number].values).any():
                columns[number] = prefer_numbers(columns[number], await self._of_numbers(number, grid))
        lasts = grid.lasts()
        return Rows(lasts if self._shows_last else grid.starts(), (*columns, Column(lasts)))

    def close(self) -> None:
        """Close all aggregators."""
        for aggregator in self._aggregators:
            aggregator.close()

    async def _of_numbers(self, number: int, grid: Grid) -> Column:
        """Compute a call again without NaN. Partial results cannot tell: NaN is the greatest value on all nodes."""
        function, positions = self._plan.calls[number]
        series, parts = self._plan.series, []
        for at in positions:
            is_number = value_test(at, series[at].data_type, CompareOp.LTEQ, inf)
            plan = AggregatePlan(series, [StoredCall(function, (at,))])
            parts.append((await self._scan.once(plan, all_of(self._condition, is_number), grid))[at])
        return merged(parts).result(function)


class Input(NamedTuple):
    """Rows to aggregate. `open` returns those between two times, and maybe more.

    `feeds` are the numbers of the calls that take them, each with its arguments. With GROUP BY LEVEL or TAGS, a call
    has a feed for each of its series.
    """

    open: Callable[[int, int], RowStream]
    layout: Layout
    feeds: Sequence[tuple[int, Sequence[Expression]]]


class AggregateRows:
    """Aggregates rows batch by batch. `blocks` has the groups, and the times that the answer shows for them."""

    def __init__(
        self,
        inputs: Sequence[Input],
        calls: Sequence[Call],
        kinds: Mapping[Expression, SqlType],
        blocks: Iterator[tuple[Groups, Times]],
        rules: Rules,
        guard: Guard,
    ) -> None:
        self.data_types: DataTypes = (*[stored_as(kinds[call]) for call in calls], DataType.INT64)
        self._inputs = inputs
        self._calls = calls
        self._types = [[stored_type(each, kinds) for each in arguments_of(call)] for call in calls]
        self._blocks = blocks
        self._rules = rules
        self._guard = guard

    async def next_rows(self) -> Rows:
        """The rows of the next groups; none at the end."""
        self._guard.check()
        groups, times = next(self._blocks, (None, None))
        if groups is None or times is None:
            return empty_rows(self.data_types)
        found = [accumulator(*each, groups, self._rules) for each in zip(self._calls, self._types, strict=True)]
        for number, (open_rows, layout, feeds) in enumerate(self._inputs):
            stream = open_rows(groups.first, groups.last)
            try:
                while len(rows := await stream.next_rows()):
                    batch = Batch(rows, layout)
                    for feed, (call, arguments) in enumerate(feeds):
                        self._guard.check()
                        columns = tuple(map(batch.column, arguments, self._types[call]))
                        found[call].add(Rows(rows.times, columns), (number, feed))
                        self._guard.track_memory(found[call], found[call].size_bytes)
            finally:
                stream.close()
        columns = tuple([each.result() for each in found])
        for each in found:
            self._guard.track_memory(each, 0)
        return Rows(times, (*columns, Column(groups.lasts)))

    def close(self) -> None:
        """Return no more rows."""
        self._blocks = iter(())
