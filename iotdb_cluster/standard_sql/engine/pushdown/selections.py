"""Turns conditions into the devices and the range of time that a scan reads. DuckDB evaluates their constants."""

from collections.abc import Sequence

import numpy as np
import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.standard_sql.engine.pushdown.expressions import is_constant, is_scalar
from iotdb_cluster.standard_sql.engine.scans import Positions, Selection
from iotdb_cluster.standard_sql.engine.statement import Statement
from iotdb_cluster.standard_sql.engine.tables import TIME, FreeNames, Table
from iotdb_cluster.standard_sql.engine.templates import call, cast, column, without_parentheses
from iotdb_cluster.standard_sql.engine.times import NO_TIMES, TimeRange

_OPERATORS: dict[type[exp.Expr], str] = {exp.EQ: "=", exp.GT: ">", exp.GTE: ">=", exp.LT: "<", exp.LTE: "<="}
_MIRRORED = {"=": "=", ">": "<", ">=": "<=", "<": ">", "<=": ">="}


def selection_of(table: Table, conditions: Sequence[exp.Expr], statement: Statement) -> tuple[Selection, bool]:
    """The rows that may meet the conditions, and whether the selection applies all of them exactly."""
    times = TimeRange()
    on_keys = []
    is_exact = True
    for condition in conditions:
        if is_about_keys(condition, table):
            on_keys.append(condition)
        elif (bounds := _times_of(condition, table, statement)) is not None:
            times &= bounds
        else:
            is_exact = False

    devices = _devices_of(on_keys, table, statement) if on_keys else None
    if devices is None:
        devices = np.arange(len(table.devices))
        is_exact = is_exact and not on_keys
    return Selection(table, devices, times), is_exact


def is_about_keys(node: exp.Expr, table: Table) -> bool:
    """True if an expression has columns, and its value is the same for all rows of a device."""
    names = [table.column_named(each.name) for each in node.find_all(exp.Column)]
    return bool(names) and all(name in table.keys for name in names) and is_scalar(node)


def is_time_bound(condition: exp.Expr, table: Table) -> bool:
    """True if a condition compares the time with constants."""
    return _comparisons(condition, table) is not None


def _comparisons(condition: exp.Expr, table: Table) -> tuple[str, list[tuple[str, exp.Expr]]] | None:
    """The column of time in a condition, and each operator with its constant."""
    if isinstance(condition, exp.Between) and not condition.args.get("symmetric"):
        subject, tests = condition.this, [(">=", condition.args["low"]), ("<=", condition.args["high"])]
    elif (operator := _OPERATORS.get(type(condition))) is None:
        return None
    elif is_constant(condition.expression):
        subject, tests = condition.this, [(operator, condition.expression)]
    else:
        subject, tests = condition.expression, [(_MIRRORED[operator], condition.this)]

    subject = without_parentheses(subject)
    name = table.column_named(subject.name) if isinstance(subject, exp.Column) else None
    if name is None or not table.is_time(name):
        return None
    are_values = all(is_constant(value) and not isinstance(value, exp.Any | exp.All) for _, value in tests)
    return (name, tests) if are_values else None


def _times_of(condition: exp.Expr, table: Table, statement: Statement) -> TimeRange | None:
    """Exactly the times that meet a condition, if it is a bound."""
    comparisons = _comparisons(condition, table)
    if comparisons is None:
        return None
    name, tests = comparisons
    values = [value.copy() for _, value in tests]
    if name == TIME:
        # An infinite time has no number, and would pass for null.
        numbers = [call("epoch_us", cast(value.copy(), "TIMESTAMPTZ")) for value in values]
    else:
        numbers = [value.copy() for value in values]
    are_null = [exp.Is(this=exp.paren(value), expression=exp.Null()) for value in values]
    rows = statement.evaluate(exp.Select(expressions=[*numbers, *are_null]))
    if rows is None:
        return None
    if any(rows[0][len(tests) :]):
        return NO_TIMES

    times = TimeRange()
    for (operator, _), number in zip(tests, rows[0], strict=False):
        if not isinstance(number, int):
            return None
        times &= _compared(operator, number)
    return TimeRange.of_micros(times, table.precision) if name == TIME else times


def _compared(operator: str, number: int) -> TimeRange:
    ranges = {
        "=": TimeRange(number, number),
        ">": TimeRange(first=number + 1),
        ">=": TimeRange(first=number),
        "<": TimeRange(last=number - 1),
        "<=": TimeRange(last=number),
    }
    return ranges[operator]


def _devices_of(conditions: Sequence[exp.Expr], table: Table, statement: Statement) -> Positions | None:
    position = FreeNames(map(str.lower, table.keys)).take("position")
    keys = pa.table({position: np.arange(len(table.devices)), **table.keys})
    where = exp.and_(*conditions).transform(lambda node: column(node.name) if isinstance(node, exp.Column) else node)
    rows = statement.evaluate(exp.select(column(position)).from_("given").where(where), keys)
    return None if rows is None else np.array(sorted(row[0] for row in rows), np.int64)
