"""Turns conditions into the devices and the range of time that a scan reads. DuckDB evaluates their constants."""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.standard_sql.engine.pushdown.expressions import is_constant, is_scalar
from iotdb_cluster.standard_sql.engine.scans import Positions, Selection
from iotdb_cluster.standard_sql.engine.statement import Statement
from iotdb_cluster.standard_sql.engine.tables import TIME, Table
from iotdb_cluster.standard_sql.engine.templates import call, cast, column, without_parentheses
from iotdb_cluster.standard_sql.engine.times import TimeRange

_OPERATORS: dict[type[exp.Expr], str] = {exp.EQ: "=", exp.GT: ">", exp.GTE: ">=", exp.LT: "<", exp.LTE: "<="}
_MIRRORED = {"=": "=", ">": "<", ">=": "<=", "<": ">", "<=": ">="}


class _Bound(NamedTuple):
    """A comparison of a column of time with a constant."""

    column: str
    operator: str
    value: exp.Expr


def selection_of(table: Table, conditions: Sequence[exp.Expr], statement: Statement) -> tuple[Selection, bool]:
    """The rows that may meet the conditions, and whether it applies all those for which `is_selecting` is true."""
    bounds = [bound for each in conditions for bound in _bounds_in(each, table)]
    on_keys = [each for each in conditions if is_about_keys(each, table)]
    everything = Selection.of_all(table)
    times = _times_of(bounds, table, statement) if bounds else everything.times
    devices = _devices_of(on_keys, table, statement) if on_keys else everything.devices
    selection = Selection(table, everything.devices if devices is None else devices, times or everything.times)
    return selection, devices is not None and times is not None


def is_selecting(condition: exp.Expr, table: Table) -> bool:
    """True if a selection can apply the condition."""
    return is_about_keys(condition, table) or is_time_bound(condition, table)


def is_about_keys(node: exp.Expr, table: Table) -> bool:
    """True if an expression has columns, and its value is the same for all rows of a device."""
    names = [table.column_named(each.name) for each in node.find_all(exp.Column)]
    return bool(names) and all(name in table.keys for name in names) and is_scalar(node)


def is_time_bound(condition: exp.Expr, table: Table) -> bool:
    """True if a condition compares the time with constants."""
    return bool(_bounds_in(condition, table))


def _bounds_in(condition: exp.Expr, table: Table) -> list[_Bound]:
    """The bounds that together are the condition. Any other condition has none."""
    if isinstance(condition, exp.Between) and not condition.args.get("symmetric"):
        subject, tests = condition.this, [(">=", condition.args["low"]), ("<=", condition.args["high"])]
    elif (operator := _OPERATORS.get(type(condition))) is None:
        return []
    elif is_constant(condition.expression):
        subject, tests = condition.this, [(operator, condition.expression)]
    else:
        subject, tests = condition.expression, [(_MIRRORED[operator], condition.this)]

    subject = without_parentheses(subject)
    name = table.column_named(subject.name) if isinstance(subject, exp.Column) else None
    if name is None or not table.is_time(name):
        return []
    are_values = all(is_constant(value) and not isinstance(value, exp.Any | exp.All) for _, value in tests)
    return [_Bound(name, *test) for test in tests] if are_values else []


def _times_of(bounds: Sequence[_Bound], table: Table, statement: Statement) -> TimeRange | None:
    """Exactly the times within all bounds. None if a bound is no whole number, as with null and infinity."""
    values = [
        call("epoch_us", cast(each.value.copy(), "TIMESTAMPTZ")) if each.column == TIME else each.value.copy()
        for each in bounds
    ]
    rows = statement.evaluate(exp.Select(expressions=values))
    if rows is None or not all(isinstance(number, int) for number in rows[0]):
        return None
    times = TimeRange()
    for bound, number in zip(bounds, rows[0], strict=True):
        within = _compared(bound.operator, number)
        times &= TimeRange.of_micros(within, table.precision) if bound.column == TIME else within
    return times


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
    position = "position"
    while table.column_named(position):
        position += "_"
    keys = pa.table({position: np.arange(len(table.devices)), **table.keys})
    where = exp.and_(*conditions).transform(lambda node: column(node.name) if isinstance(node, exp.Column) else node)
    rows = statement.evaluate(exp.select(column(position)).from_("given").where(where), keys)
    return None if rows is None else np.array(sorted(row[0] for row in rows), np.int64)
