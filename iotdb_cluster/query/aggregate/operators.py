"""The two operators for aggregates: one combines partial results, the other one aggregates rows.

Both give a row for each group. The columns are the results of the calls, then the last time of the group (`__endTime`).
"""

from collections.abc import Callable, Sequence
from contextlib import closing
from functools import partial
from math import inf
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.values import Times
from iotdb_cluster.query.aggregate.aggregate_plan import AggregatePlan, StoredCall
from iotdb_cluster.query.aggregate.aggregate_scan import aggregate_once, aggregator_of
from iotdb_cluster.query.context import Guard
from iotdb_cluster.query.functions.aggregates import accumulator, arguments_of, check_exact, prefer_numbers
from iotdb_cluster.query.functions.evaluation import Batch, Layout
from iotdb_cluster.query.functions.partial_aggregates import merged
from iotdb_cluster.query.functions.sql_types import stored_type
from iotdb_cluster.query.functions.windows import Grid, Groups
from iotdb_cluster.query.operators.streams import Computed, RowStream
from iotdb_cluster.query.predicates import Predicate, all_of, value_test
from iotdb_cluster.query.rows import Rows
from iotdb_cluster.query.scan.sources import Sources
from iotdb_cluster.sql.expressions import Call, Expression
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.types.filters import CompareOp
from iotdb_cluster.types.schema import DataType


def combine_aggregates(
    sources: Sources, plan: AggregatePlan, condition: Predicate | None, grid: Grid, rules: Rules, *, shows_last: bool
) -> RowStream:
    """Aggregate points where they are stored, and combine the partial results. The windows must not overlap.

    With `shows_last`, the time of a row is the last one of its window.
    """
    aggregator = aggregator_of(sources, plan, condition, grid.windows)

    async def of_numbers(call: StoredCall, block: Grid) -> Column:
        """Compute a call again without NaN. Partial results cannot tell: NaN is the greatest value on all nodes."""
        parts = []
        for at in call.positions:
            is_number = value_test(at, plan.series[at].data_type, CompareOp.LTEQ, inf)
            alone = AggregatePlan(plan.series, [StoredCall(call.function, (at,))])
            parts.append((await aggregate_once(sources, alone, all_of(condition, is_number), block))[at])
        return merged(parts).result(call.function)

    async def rows_of(block: Grid) -> Rows:
        sources.context.check()
        found, columns = await aggregator.aggregate(block), []
        for function, at, is_exact in plan.calls:
            together = found[at[0]] if len(at) == 1 else merged([found[each] for each in at])
            if is_exact:
                check_exact(together, function, plan.series[at[0]].path)
            columns.append(together.result(function, rules.empty_sum_is_zero))
        if not rules.nan_is_greatest:
            for number in plan.greatest_decimals:
                if np.isnan(columns[number].values).any():
                    columns[number] = prefer_numbers(columns[number], await of_numbers(plan.calls[number], block))
        lasts = block.lasts()
        return Rows(lasts if shows_last else block.starts(), (*columns, Column(lasts)))

    steps = (partial(rows_of, block) for block in grid.blocks(len(plan.calls)))
    return Computed((*plan.data_types, DataType.INT64), steps, aggregator.close)


class Input(NamedTuple):
    """Rows to aggregate. `open` returns those between two times, and maybe more.

    `feeds` are the numbers of the calls that take them, each with its arguments. With GROUP BY LEVEL or TAGS, a call
    has a feed for each of its series.
    """

    open: Callable[[int, int], RowStream]
    layout: Layout
    feeds: Sequence[tuple[int, Sequence[Expression]]]


async def aggregate_rows(
    inputs: Sequence[Input], calls: Sequence[Call], rules: Rules, guard: Guard, groups: Groups, times: Times
) -> Rows:
    """Aggregate rows batch by batch. `times` are those that the answer shows for the groups."""
    guard.check()
    types = [[stored_type(each, inputs[0].layout.kinds) for each in arguments_of(call)] for call in calls]
    found = [accumulator(*each, groups, rules) for each in zip(calls, types, strict=True)]
    for number, (open_rows, layout, feeds) in enumerate(inputs):
        with closing(open_rows(groups.first, groups.last)) as stream:
            while len(rows := await stream.next_rows()):
                batch = Batch(rows, layout)
                for feed, (call, arguments) in enumerate(feeds):
                    guard.check()
                    found[call].add(Rows(rows.times, tuple(map(batch.column, arguments, types[call]))), (number, feed))
                    guard.track_memory(found[call], found[call].size_bytes)
    columns = tuple([each.result() for each in found])
    for each in found:
        guard.track_memory(each, 0)
    return Rows(times, (*columns, Column(groups.lasts)))
