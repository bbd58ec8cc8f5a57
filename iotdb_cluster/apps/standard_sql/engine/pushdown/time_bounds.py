"""Derives from a condition the time ranges that it allows."""

import re
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from functools import reduce
from operator import and_

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import plain_type
from iotdb_cluster.apps.standard_sql.engine.meanings.type_names import TIMESTAMPTZ
from iotdb_cluster.apps.standard_sql.engine.pushdown.comparisons import (
    NEGATED,
    Comparison,
    compared,
    comparison_in,
    sides_of,
)
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import column_in, is_constant
from iotdb_cluster.apps.standard_sql.engine.pushdown.normal_form import truth_of
from iotdb_cluster.apps.standard_sql.engine.pushdown.time_search import search_times
from iotdb_cluster.apps.standard_sql.engine.pushdown.trends import trend_of
from iotdb_cluster.apps.standard_sql.engine.statement import Statement
from iotdb_cluster.apps.standard_sql.engine.tables import TIME, Table
from iotdb_cluster.apps.standard_sql.engine.templates import call, cast, without_parentheses
from iotdb_cluster.apps.standard_sql.engine.times import HOUR_US, SECOND_US, BoundsUnion, TimeBounds, union_of
from iotdb_cluster.types.filters import CompareOp

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_NO_TIMES = TimeBounds(1, 0)
_ALL_TIMES: BoundsUnion = (TimeBounds(),)
_CONSTANTS_MAX_COUNT = 8
"""The longest IN list whose constants each get a time range of their own. Finding a range may take several statements
in DuckDB (see `time_search`)."""
_SEARCHES_MAX_COUNT = 16
"""The most comparisons in one OR for which a time range is searched (see `time_search`). Each search runs up to ten
statements in DuckDB."""

_PLAIN_INSTANT = re.compile(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d{1,6})?(Z|[-+](0\d|1[0-4])(:[0-5]\d)?)", re.ASCII)
"""Matches the timestamps that dashboards and drivers write, which mean the same to Python, DuckDB and PostgreSQL."""
_PLAIN_UNITS_US = {"SECOND": SECOND_US, "MINUTE": 60 * SECOND_US, "HOUR": HOUR_US}


def exact_times(comparison: Comparison, table: Table, statement: Statement) -> TimeBounds | None:
    """Return the exact time range in which a comparison holds, or None if it is not a finite bound on the time."""
    name = column_in(comparison.subject, table)
    if not table.is_time(name) or comparison.is_choice or CompareOp.NEQ in comparison.operators:
        return None
    if any(isinstance(each.this if isinstance(each, exp.Cast) else each, exp.Null) for each in comparison.constants):
        return _NO_TIMES
    if name != TIME:
        return _range_of(comparison, _integers([each.copy() for each in comparison.constants], statement))
    micros = _range_of(comparison, _micros_of(comparison.constants, statement))
    return micros and TimeBounds.of_micros(micros, table.precision)


def possible_times(condition: exp.Expr, table: Table, statement: Statement, *, is_negated: bool = False) -> BoundsUnion:
    """Return time ranges outside of which a condition cannot be true or, with `is_negated`, cannot be false."""
    condition = without_parentheses(condition)
    if isinstance(condition, exp.Not):
        return possible_times(condition.this, table, statement, is_negated=not is_negated)
    if is_constant(condition):
        return [] if truth_of(exp.not_(condition) if is_negated else condition, statement) is False else _ALL_TIMES
    if not any(table.is_time(column_in(each, table)) for each in condition.find_all(exp.Column)):
        return _ALL_TIMES
    if isinstance(condition, exp.And | exp.Or):
        is_choice = isinstance(condition, exp.Or) != is_negated
        if is_choice and _count_searches(condition, table) > _SEARCHES_MAX_COUNT:
            return _ALL_TIMES
        parts = [possible_times(part, table, statement, is_negated=is_negated) for part in condition.flatten()]
        return _combined(parts, is_choice=is_choice)
    comparison = comparison_in(condition if is_negated else _of_first_columns(condition, statement))
    if comparison is None:
        return _ALL_TIMES
    operators = [NEGATED[operator] if is_negated else operator for operator in comparison.operators]
    if len(operators) > _CONSTANTS_MAX_COUNT:
        return _ALL_TIMES if is_negated else _between_extremes(comparison, table, statement)
    parts = [
        [_times_of(Comparison(comparison.subject, [operator], [constant]), table, statement)]
        for operator, constant in zip(operators, comparison.constants, strict=True)
    ]
    return _combined(parts, is_choice=comparison.is_choice != is_negated)


def _count_searches(condition: exp.Expr, table: Table) -> int:
    """Count the comparisons that need a search for their time range, because they compare an expression of the time
    rather than the `time` column itself."""
    comparisons = filter(None, map(comparison_in, condition.find_all(exp.Predicate)))
    subjects = [each.subject for each in comparisons if not isinstance(each.subject, exp.Column)]
    return sum(any(column_in(each, table) == TIME for each in subject.find_all(exp.Column)) for subject in subjects)


def _combined(parts: Sequence[BoundsUnion], *, is_choice: bool) -> BoundsUnion:
    if is_choice:
        return union_of([times for part in parts for times in part])
    common = _ALL_TIMES
    for part in parts:
        common = union_of([first & second for first in common for second in part])
    return common


def _of_first_columns(condition: exp.Expr, statement: Statement) -> exp.Expr:
    """Reduce a comparison of rows to its first columns: `(time, id) > (a, b)` implies `time >= a`.

    Tools page through a table in this way. Any other condition is returned unchanged, and so are `<>` and a comparison
    in which a row begins with a constant that may be null.
    """
    for left, operator, right in sides_of(condition):
        if isinstance(left, exp.Tuple) and isinstance(right, exp.Tuple) and left.expressions and right.expressions:
            firsts = left.expressions[0], right.expressions[0]
            # For BETWEEN of rows, null is the greatest value.
            if any(is_constant(first) and _may_be_null(first, statement) for first in firsts):
                return condition
            including = {CompareOp.GT: CompareOp.GTEQ, CompareOp.LT: CompareOp.LTEQ}.get(operator, operator)
            return compared(firsts[0], including, firsts[1])
    return condition


def _may_be_null(constant: exp.Expr, statement: Statement) -> bool:
    if _plain_micros(constant) is not None:
        return False
    return not truth_of(exp.NullSafeNEQ(this=exp.paren(constant), expression=exp.Null()), statement)


def _between_extremes(choice: Comparison, table: Table, statement: Statement) -> BoundsUnion:
    """Return one range from the earliest to the latest timestamp of a long IN list, or all times if that fails."""
    micros = _micros_of(choice.constants, statement) if column_in(choice.subject, table) == TIME else None
    return (
        _ALL_TIMES if micros is None else [TimeBounds.of_micros(TimeBounds(min(micros), max(micros)), table.precision)]
    )


def _times_of(comparison: Comparison, table: Table, statement: Statement) -> TimeBounds:
    """Return a time range outside of which a comparison with one constant cannot hold."""
    if (exact := exact_times(comparison, table, statement)) is not None:
        return exact
    subject, (operator,), (constant,), _ = comparison
    trend = None if operator is CompareOp.NEQ else trend_of(subject, table, statement)
    if trend is None:
        return TimeBounds()
    micros = TimeBounds()
    for bound in (CompareOp.GTEQ, CompareOp.LTEQ) if operator is CompareOp.EQ else (operator,):
        holds_late = (bound in (CompareOp.GT, CompareOp.GTEQ)) != trend.is_falling
        micros &= search_times(compared(subject, bound, constant), trend, statement, holds_late=holds_late)
    return TimeBounds.of_micros(micros, table.precision)


def _range_of(comparison: Comparison, numbers: Sequence[int] | None) -> TimeBounds | None:
    if numbers is None:
        return None
    return reduce(and_, map(_compared, comparison.operators, numbers, strict=False), TimeBounds())


def _compared(operator: CompareOp, number: int) -> TimeBounds:
    match operator:
        case CompareOp.EQ:
            return TimeBounds(number, number)
        case CompareOp.GT:
            return TimeBounds(first=number + 1)
        case CompareOp.GTEQ:
            return TimeBounds(first=number)
        case CompareOp.LT:
            return TimeBounds(last=number - 1)
        case CompareOp.LTEQ:
            return TimeBounds(last=number)
        case CompareOp.NEQ:
            return TimeBounds()


def _micros_of(constants: Sequence[exp.Expr], statement: Statement) -> Sequence[int] | None:
    plain = [micros for each in constants if (micros := _plain_micros(each)) is not None]
    if len(plain) == len(constants):
        return plain
    return _integers([call("epoch_us", cast(each.copy(), "TIMESTAMPTZ")) for each in constants], statement)


def _plain_micros(node: exp.Expr) -> int | None:
    """Compute a common form of time bound in Python, in microseconds, or return None for other forms.

    Such bounds change with each run, and asking DuckDB for them would cost as much as a small query.
    """
    if isinstance(node, exp.Sub) and isinstance(node.this, exp.Cast) and isinstance(node.expression, exp.Interval):
        # This is `now() - interval '1 hour'`.
        instant_us = _plain_micros(node.this)
        unit_us = _PLAIN_UNITS_US.get(node.expression.text("unit").upper().removesuffix("S"))
        count = node.expression.this
        if instant_us is None or unit_us is None or not (count.is_string and re.fullmatch("[0-9]{1,6}", count.name)):
            return None
        return instant_us - int(count.name) * unit_us
    while isinstance(node, exp.Cast) and plain_type(node.to) == TIMESTAMPTZ:
        node = node.this
    if not node.is_string or not _PLAIN_INSTANT.fullmatch(node.name):
        return None
    try:
        return (datetime.fromisoformat(node.name) - _EPOCH) // timedelta(microseconds=1)
    except ValueError:
        # DuckDB knows 24:00, and has the message for a day that does not exist.
        return None


def _integers(expressions: list[exp.Expr], statement: Statement) -> Sequence[int] | None:
    """Evaluate constant expressions to integers. Returns None if one is not an integer, as with null and infinity."""
    rows = statement.evaluate_once(exp.Select(expressions=expressions))
    return rows[0] if rows is not None and all(type(number) is int for number in rows[0]) else None
