"""Rewrite rules for `sum`, `avg` and `percentile_cont` of intervals.

DuckDB has no sum of intervals, and its mean adds the remainder of the division. So months, days and microseconds are
summed as integers. As in PostgreSQL, they stay apart, and only what a division leaves over goes to the next unit.
"""

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import Types
from iotdb_cluster.apps.standard_sql.engine.meanings.rules import aggregated_value, function_in, is_wrapped
from iotdb_cluster.apps.standard_sql.engine.meanings.type_names import INTERVAL
from iotdb_cluster.apps.standard_sql.engine.templates import call, evaluated_once

_UNITS = ("interval_months", "interval_days", "interval_microseconds")
_DAY_US = 86_400_000_000

MACROS = f"""
    CREATE MACRO interval_months(value) AS invoke(lambda i: date_part('year', i) * 12 + date_part('month', i), value);
    CREATE MACRO interval_days(value) AS date_part('day', value);
    CREATE MACRO interval_microseconds(value) AS invoke(lambda i: epoch_us(i - date_trunc('day', i)), value);

    CREATE MACRO interval_sum(month_sum, day_sum, us_sum) AS
        to_months(month_sum::INTEGER) + to_days(day_sum::INTEGER) + to_microseconds(us_sum::BIGINT);

    -- A half is rounded to the even number.
    CREATE MACRO rounded_quotient(dividend, divisor) AS invoke(
        lambda x, n: x // n + CASE WHEN 2 * abs(x % n) + abs(x // n % 2) > n THEN sign(x) ELSE 0 END, dividend, divisor
    );
    CREATE MACRO interval_mean(month_sum, day_sum, us_sum, value_count) AS invoke(
        lambda m, d, us, n: invoke(
            lambda rest: interval_sum(
                m // n, d // n + m % n * 30 // n + rest // n, rounded_quotient(us + rest % n * {_DAY_US}, n)
            ),
            d % n + m % n * 30 % n
        ),
        month_sum, day_sum, us_sum, value_count
    );

    CREATE MACRO interval_of_length(value) AS invoke(
        lambda us: interval_sum(0, us // {_DAY_US}, us % {_DAY_US}), value::BIGINT
    );
"""


def of_intervals(node: exp.Expr, types: Types) -> exp.Expr | None:
    """Translate an aggregate of intervals together with its FILTER and OVER. Returns None for any other node."""
    function = function_in(node)
    if isinstance(function, exp.Sum | exp.Avg) and types.of(aggregated_value(function)) == INTERVAL:
        return node if is_wrapped(node) else _sum_or_mean(node)
    if isinstance(function, exp.PercentileCont) and not isinstance(node, exp.PercentileCont):
        group = node.find(exp.WithinGroup)
        if group is not None and types.of(group.expression.expressions[0].this) == INTERVAL:
            return node if is_wrapped(node) else _percentile(node, types)
    return None


def _sum_or_mean(node: exp.Expr) -> exp.Expr:
    function = function_in(node)
    value = aggregated_value(function)
    argument = function.this.this if isinstance(function.this, exp.Order) else function.this
    is_mean = isinstance(function, exp.Avg)
    if isinstance(argument, exp.Distinct):
        # Two distinct intervals may have the same number of days, so the units cannot be made distinct one by one.
        sums = ", ".join(f"list_sum(list_transform(v, lambda i: {unit}(i)))" for unit in _UNITS)
        template = f"interval_mean({sums}, list_count(v))" if is_mean else f"interval_sum({sums})"
        return evaluated_once(template, v=_with_function(node, call("list", argument.copy())))
    totals = [_with_function(node, exp.Sum(this=call(unit, value.copy()))) for unit in _UNITS]
    if is_mean:
        return call("interval_mean", *totals, _with_function(node, exp.Count(this=value.copy())))
    return call("interval_sum", *totals)


def _with_function(node: exp.Expr, function: exp.Expr) -> exp.Expr:
    """Return a call of another function with the same FILTER and OVER."""
    if function_in(node) is node:
        return function
    copy = node.copy()
    function_in(copy).replace(function)
    return copy


def _percentile(node: exp.Expr, types: Types) -> exp.Expr:
    """Interpolate between the lengths of the intervals, in which a month has 30 days."""
    has_list = (types.of(function_in(node).this) or "").endswith("]")
    group = node.find(exp.WithinGroup)
    assert group is not None, "the caller has found it"
    ordered = group.expression.expressions[0]
    ordered.set("this", call("epoch_us", ordered.this))
    template = "list_transform(v, lambda us: interval_of_length(us))" if has_list else "interval_of_length(v)"
    return evaluated_once(template, v=node)
