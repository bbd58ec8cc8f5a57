"""Turns a condition on the time into a range of time."""

import re
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from functools import reduce
from operator import and_

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import is_untyped, plain_type
from iotdb_cluster.apps.standard_sql.engine.meanings.type_names import TIMESTAMPTZ
from iotdb_cluster.apps.standard_sql.engine.pushdown.buckets import bucket_in, is_epoch_of_time
from iotdb_cluster.apps.standard_sql.engine.pushdown.comparisons import Comparison
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import column_in
from iotdb_cluster.apps.standard_sql.engine.statement import Statement
from iotdb_cluster.apps.standard_sql.engine.tables import TIME, Table
from iotdb_cluster.apps.standard_sql.engine.templates import call, cast
from iotdb_cluster.apps.standard_sql.engine.times import DAY_US, HOUR_US, SECOND_US, TimeRange
from iotdb_cluster.types.filters import CompareOp

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_NO_TIMES = TimeRange(1, 0)

_PLAIN_INSTANT = re.compile(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d{1,6})?(Z|[-+](0\d|1[0-4])(:[0-5]\d)?)", re.ASCII)
"""Dashboards and drivers write times in this form. It means the same to Python, DuckDB and PostgreSQL."""
_PLAIN_UNITS_US = {"SECOND": SECOND_US, "MINUTE": 60 * SECOND_US, "HOUR": HOUR_US}


def exact_times(comparison: Comparison, table: Table, statement: Statement) -> TimeRange | None:
    """Exactly the times for which a comparison holds. None if it is no bound of the time, or an infinite one."""
    name = column_in(comparison.subject, table)
    if not table.is_time(name) or comparison.is_choice or CompareOp.NEQ in comparison.operators:
        return None
    if any(isinstance(each.this if isinstance(each, exp.Cast) else each, exp.Null) for each in comparison.constants):
        return _NO_TIMES
    if name != TIME:
        return _range_of(comparison, _integers([each.copy() for each in comparison.constants], statement))
    micros = _range_of(comparison, _micros_of(comparison.constants, statement))
    return micros and TimeRange.of_micros(micros, table.precision)


def possible_times(comparison: Comparison, table: Table, statement: Statement) -> TimeRange:
    """A range outside of which a comparison such as `time::date = '2024-03-05'` cannot hold."""
    subject, constants = comparison.subject, comparison.constants
    if column_in(subject, table) == TIME:
        before_us = after_us = 0
    elif is_epoch_of_time(subject, table):
        constants = [call("to_timestamp", cast(each.copy(), "DOUBLE")) for each in constants]
        # A constant of the type real has steps of some minutes.
        before_us = after_us = 300 * SECOND_US
    elif (bucket := bucket_in(subject, table, statement)) is not None and bucket.is_time:
        assert bucket.span_us is not None
        if isinstance(subject, exp.Cast | exp.Date):
            constants = [cast(each.copy(), "DATE") if is_untyped(each) else each for each in constants]
        # If midnight comes twice, the value of a day may be the second one.
        before_us = DAY_US if bucket.windows.depend_on_zone and bucket.span_us >= DAY_US else 0
        after_us = bucket.span_us - 1
    else:
        return TimeRange()
    values = _range_of(comparison, _micros_of(constants, statement)) or TimeRange()
    first = values.first - before_us if values.has_first else values.first
    last = values.last + after_us if values.has_last else values.last
    return TimeRange.of_micros(TimeRange(first, last), table.precision)


def _range_of(comparison: Comparison, numbers: Sequence[int] | None) -> TimeRange | None:
    if numbers is None:
        return None
    if comparison.is_choice:
        return TimeRange(min(numbers), max(numbers))
    return reduce(and_, map(_compared, comparison.operators, numbers), TimeRange())


def _compared(operator: CompareOp, number: int) -> TimeRange:
    match operator:
        case CompareOp.EQ:
            return TimeRange(number, number)
        case CompareOp.GT:
            return TimeRange(first=number + 1)
        case CompareOp.GTEQ:
            return TimeRange(first=number)
        case CompareOp.LT:
            return TimeRange(last=number - 1)
        case CompareOp.LTEQ:
            return TimeRange(last=number)
        case CompareOp.NEQ:
            return TimeRange()


def _micros_of(constants: Sequence[exp.Expr], statement: Statement) -> Sequence[int] | None:
    plain = [micros for each in constants if (micros := _plain_micros(each)) is not None]
    if len(plain) == len(constants):
        return plain
    return _integers([call("epoch_us", cast(each.copy(), "TIMESTAMPTZ")) for each in constants], statement)


def _plain_micros(node: exp.Expr) -> int | None:
    """The usual bounds change with each run, and asking DuckDB for them would cost as much as a small query."""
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
    """None if a value is no whole number, as with null and infinity."""
    rows = statement.evaluate_once(exp.Select(expressions=expressions))
    return rows[0] if rows is not None and all(type(number) is int for number in rows[0]) else None
