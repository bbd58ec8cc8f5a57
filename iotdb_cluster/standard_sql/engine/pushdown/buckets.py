"""Finds windows of time in which an expression such as `date_trunc('hour', time)` has one value."""

from math import gcd
from typing import NamedTuple

from sqlglot import exp

from iotdb_cluster.standard_sql.engine.pushdown.expressions import is_constant
from iotdb_cluster.standard_sql.engine.statement import Statement
from iotdb_cluster.standard_sql.engine.templates import call, cast, function_name, without_parentheses
from iotdb_cluster.standard_sql.engine.times import DAY_US, HOUR_US, SECOND_US
from iotdb_cluster.standard_sql.engine.zones import zone_step_us

_CALENDAR_UNITS = ("day", "week", "month", "quarter", "year", "dow", "isodow", "doy", "isoyear")
_UNITS_US = {"minute": 60 * SECOND_US, "hour": HOUR_US, **dict.fromkeys(_CALENDAR_UNITS, DAY_US)}

_MONDAY_US = 946_857_600 * SECOND_US
"""`time_bucket` counts from 3 January 2000, in UTC."""


class Windows(NamedTuple):
    """Windows that begin at the multiples of `width_us` since 1970. The width 0 means one window for all times."""

    width_us: int = 0
    depend_on_zone: bool = False

    def __and__(self, other: "Windows") -> "Windows":
        """The widest windows that divide both."""
        return Windows(gcd(self.width_us, other.width_us), self.depend_on_zone or other.depend_on_zone)


def windows_around(time: exp.Expr, statement: Statement, zone: str) -> Windows | None:
    """The windows for the expression around one use of the column `time`. None if it needs exact times."""
    while isinstance(time.parent, exp.Paren):
        time = time.parent
    parent = time.parent
    if isinstance(parent, exp.Cast) and parent.to.is_type(exp.DType.DATE):
        return _of_unit("day", zone)
    if isinstance(parent, exp.Extract):
        return _of_field(parent.name, parent, zone)
    if not isinstance(parent, exp.Anonymous) or time.index != 1:
        return None

    first, _, *more = parent.expressions
    match function_name(parent), more:
        case "date_part", [] if first.is_string:
            return _of_field(first.name, parent, zone)
        case "date_trunc", [] if first.is_string:
            return _of_unit(first.name, zone)
        case "date_bin", [origin]:
            return _of_bins(first, call("epoch_us", cast(origin.copy(), "TIMESTAMPTZ")), statement)
        case "time_bucket", []:
            bins = _of_bins(first, exp.Literal.number(_MONDAY_US), statement)
            # Months count as 30 days here, so only their days are certain.
            return None if bins is None else bins & Windows(DAY_US)
    return None


def _of_unit(unit: str, zone: str) -> Windows | None:
    width_us = _UNITS_US.get(unit.lower().removesuffix("s"))
    return None if width_us is None else Windows(gcd(width_us, zone_step_us(zone)), depend_on_zone=zone != "UTC")


def _of_field(field: str, extraction: exp.Expr, zone: str) -> Windows | None:
    if field.lower() != "epoch":
        return _of_unit(field, zone)
    # Grafana's macro gives `floor(extract(epoch from time) / 300) * 300`.
    division = _around(extraction)
    if not isinstance(division, exp.Div) or without_parentheses(division.this) is not extraction:
        return None
    floor, seconds = _around(division), division.expression
    is_rounded = isinstance(floor, exp.Floor) and not floor.args.get("decimals")
    if is_rounded and isinstance(seconds, exp.Literal) and seconds.is_int and int(seconds.name) > 0:
        return Windows(int(seconds.name) * SECOND_US)
    return None


def _of_bins(width: exp.Expr, origin_us: exp.Expr, statement: Statement) -> Windows | None:
    if not is_constant(width) or origin_us.find(exp.Column) is not None:
        return None
    width_us = call("epoch_us", cast(width.copy(), "INTERVAL"))
    match statement.evaluate(exp.Select(expressions=[width_us, origin_us])):
        case [(int(length), int(origin))] if length > 0:
            return Windows(gcd(length, origin))
    return None


def _around(node: exp.Expr) -> exp.Expr | None:
    parent = node.parent
    while isinstance(parent, exp.Paren):
        parent = parent.parent
    return parent
