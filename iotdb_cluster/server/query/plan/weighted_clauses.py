"""Checks which clauses can be combined with time-weighted aggregates. Each refusal explains its reason."""

from collections.abc import Iterator

from iotdb_cluster.server.query.functions.cells import QueryRange
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.functions.weighted import TOTALLED, holding_of, weighted_calls
from iotdb_cluster.server.query.plan.scopes import Scope
from iotdb_cluster.server.query.predicates import AllOf, Never, Predicate, TimeTest, all_of
from iotdb_cluster.sql.expressions import Call, paths_in
from iotdb_cluster.sql.tree import Query, TimeGroups, VariationGroups
from iotdb_cluster.types.filters import CompareOp
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME

_NO_RANGE = (
    "time-weighted aggregates need one range of time, such as WHERE time >= a AND time < b. Other conditions "
    "choose points, and do not say which time counts. Use GROUP BY with a step, or a query for each range"
)


def calls_of(query: Query) -> list[Call]:
    """Return the calls of time-weighted aggregates in a query."""
    return weighted_calls(*[item.expression for item in query.items], query.having, *query.sort_expressions)


def check_clauses(query: Query) -> None:
    """Raise an SQL error (401) for a clause that has no clear meaning with the time-weighted aggregates of a query."""
    calls = calls_of(query)
    if not calls:
        return
    for call in calls:
        holding_of(call)
    name = calls[0].written
    if paths_in(query.where):
        raise ExpressionRefused(
            f"{name} does not go with a condition on values: the value before a point that WHERE leaves out would seem "
            "to hold on. Put the condition into the argument, as in time_in_state(s > 5, 'value'='true'). A CASE "
            "without ELSE leaves out bad readings: time_weighted_avg(CASE WHEN s != -9999 THEN s END), or for a meter "
            "that never restarts, increase(CASE WHEN s > 0 THEN s END)"
        )
    without_total = [call.written for call in calls if call.name not in TOTALLED]
    if without_total and (query.levels or query.tags):
        raise ExpressionRefused(
            f"{without_total[0]} does not go with GROUP BY {'LEVEL' if query.levels else 'TAGS'}: each series holds "
            "its own value, and only the results of increase and time_weighted_sum are added up. Use ALIGN BY DEVICE, "
            "or store the results with SELECT INTO and group those"
        )
    if query.grouping is not None and not isinstance(query.grouping, TimeGroups | VariationGroups):
        raise ExpressionRefused(
            f"{name} needs windows of time, such as GROUP BY ([start, end), 1h), or GROUP BY VARIATION, whose groups "
            "last until the next one begins. Other groups of rows have no clear end, because the time between two of "
            "them belongs to neither"
        )


def range_of(scope: Scope, times: Predicate | None) -> QueryRange:
    """Return the time range that WHERE describes.

    Raises an SQL error (401) if the condition is not a single time range.
    """
    pushed, residual = scope.pushed
    if residual is not None:
        raise ExpressionRefused(_NO_RANGE)
    first = start = LEAST_TIME
    last = end = GREATEST_TIME
    for op, time in _comparisons(all_of(times, pushed)):
        if op in (CompareOp.GT, CompareOp.GTEQ, CompareOp.EQ):
            first, start = max(first, time + (op is CompareOp.GT)), max(start, time)
        if op in (CompareOp.LT, CompareOp.LTEQ, CompareOp.EQ):
            last, end = min(last, time - (op is CompareOp.LT)), min(end, time)
    return QueryRange(first, last, start, end)


def _comparisons(condition: Predicate | None) -> Iterator[tuple[CompareOp, int]]:
    match condition:
        case TimeTest(test) if test.op is not CompareOp.NEQ and isinstance(test.constant.value, int):
            yield test.op, test.constant.value
        case AllOf(terms):
            for term in terms:
                yield from _comparisons(term)
        case Never():
            yield CompareOp.GT, GREATEST_TIME
        case _ if condition is not None:
            raise ExpressionRefused(_NO_RANGE)
