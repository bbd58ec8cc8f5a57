"""Recognizes expressions such as `date_trunc('hour', time)`, which have one value for whole windows of time."""

from math import gcd
from typing import NamedTuple

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.rules import string_in
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import is_constant
from iotdb_cluster.apps.standard_sql.engine.scans.partials import Windows
from iotdb_cluster.apps.standard_sql.engine.statement import Statement
from iotdb_cluster.apps.standard_sql.engine.tables import TIME, Table
from iotdb_cluster.apps.standard_sql.engine.templates import call, cast, function_name, without_parentheses
from iotdb_cluster.apps.standard_sql.engine.times import DAY_US, HOUR_US, SECOND_US
from iotdb_cluster.apps.standard_sql.engine.zones import known_zone, zone_step_us

_CALENDAR_DAYS = {"day": 1, "week": 7, "month": 31, "quarter": 92, "year": 366}
_LONGEST_US = {
    "minute": 60 * SECOND_US,
    "hour": HOUR_US,
    **{unit: days * DAY_US for unit, days in _CALENDAR_DAYS.items()},
}
_OTHER_FIELDS_OF_DAYS = ("dow", "isodow", "doy", "isoyear")

_MONDAY_US = 946_857_600 * SECOND_US
"""`time_bucket` counts from 3 January 2000, in UTC."""
_MONTH_US = 30 * DAY_US
"""DuckDB's length of a month in an interval."""
_WIDTH_MAX_US = 100 * 366 * DAY_US
"""Wider windows could exceed 64 bits in nanoseconds."""


class Bucket(NamedTuple):
    """An expression of the time that has one value in each of the `windows`."""

    expression: exp.Expr
    windows: Windows
    span_us: int | None = None
    """If the expression rounds times down: a time that is at least so much later has a greater value."""
    is_time: bool = False
    """True if it has a span, and its value is a time or a date in the zone of the session."""


def bucket_in(node: exp.Expr, table: Table, statement: Statement) -> Bucket | None:
    """The bucket that an expression is as a whole."""
    time = node.find(exp.Column)
    if time is None or table.column_named(time.name) != TIME:
        return None
    bucket = bucket_around(time, statement)
    return bucket if bucket is not None and bucket.expression is without_parentheses(node) else None


def bucket_around(time: exp.Expr, statement: Statement) -> Bucket | None:
    """The bucket around one use of the column `time`. None if the query needs exact times there."""
    parent = _around(time)
    if isinstance(parent, exp.Cast) and parent.to.is_type(exp.DType.TIMESTAMPTZ) and not parent.to.expressions:
        return bucket_around(parent, statement)
    if isinstance(parent, exp.Cast) and parent.to.is_type(exp.DType.TIMESTAMP) and not parent.to.expressions:
        return _of_clock(parent, statement.zone)
    if isinstance(parent, exp.AtTimeZone):
        return _of_clock(parent, _zone_in(parent.args["zone"]))
    if parent is not None and _field_of(parent) == "epoch":
        return _of_epoch(parent)
    return _of_calendar(time, statement.zone) or _of_call(time, statement)


def _of_calendar(time: exp.Expr, zone: str) -> Bucket | None:
    """The forms that apply both to an instant and to the clock of a zone."""
    parent = _around(time)
    if parent is None:
        return None
    is_date = isinstance(parent, exp.Cast) and parent.to.is_type(exp.DType.DATE)
    if is_date or (isinstance(parent, exp.Date) and len(list(parent.iter_expressions())) == 1):
        return _truncated(parent, "day", zone)
    if (field := _field_of(parent)) is not None:
        bucket = _truncated(parent, "day" if field in _OTHER_FIELDS_OF_DAYS else field, zone)
        return bucket and Bucket(parent, bucket.windows)
    if function_name(parent) == "date_trunc" and len(parent.expressions) == 2:
        return _truncated(parent, string_in(parent.expressions[0]), zone)
    return None


def _of_clock(clock: exp.Expr, zone: str | None) -> Bucket | None:
    """A clock goes back at times, so its buckets have no span."""
    bucket = None if zone is None else _of_calendar(clock, zone)
    return bucket and Bucket(bucket.expression, bucket.windows)


def _of_call(time: exp.Expr, statement: Statement) -> Bucket | None:
    parent = _around(time)
    if not isinstance(parent, exp.Anonymous) or len(parent.expressions) < 2:
        return None
    first, second, *more = parent.expressions
    if without_parentheses(second) is not time:
        return None
    match function_name(parent), more:
        case "date_trunc", [zone]:
            return _truncated(parent, string_in(first), _zone_in(zone))
        case "date_bin", [origin] if is_constant(origin):
            bins = _bins(first, call("epoch_us", cast(origin.copy(), "TIMESTAMPTZ")), statement)
            return bins and Bucket(parent, bins, bins.width_us, is_time=True)
        case "time_bucket", []:
            bins = _bins(first, exp.Literal.number(_MONDAY_US), statement)
            if bins is not None and bins.width_us >= _MONTH_US:
                # The width may have months, whose lengths differ.
                return Bucket(parent, bins & Windows(DAY_US), bins.width_us * 31 // 30, is_time=True)
            return bins and Bucket(parent, bins, bins.width_us, is_time=True)
        case "time_bucket", [zone] if (day := _truncated(parent, "day", _zone_in(zone))) is not None:
            bins = _bins(first, exp.Literal.number(_MONDAY_US), statement)
            return bins and Bucket(parent, bins & day.windows)
    return None


def _truncated(expression: exp.Expr, unit: str | None, zone: str | None) -> Bucket | None:
    span_us = _LONGEST_US.get((unit or "").lower().removesuffix("s"))
    if span_us is None or zone is None:
        return None
    windows = Windows(gcd(span_us, zone_step_us(zone)), depend_on_zone=zone != "UTC")
    if windows.depend_on_zone and span_us >= DAY_US:
        # No zone has ever set its clocks back by more than a day.
        span_us += DAY_US
    return Bucket(expression, windows, span_us, is_time=True)


def _field_of(node: exp.Expr) -> str | None:
    """The field that `extract` or `date_part` takes."""
    if isinstance(node, exp.Extract):
        return node.name.lower()
    if function_name(node) == "date_part" and len(node.expressions) == 2:
        return (string_in(node.expressions[0]) or "").lower()
    return None


def is_epoch_of_time(node: exp.Expr, table: Table) -> bool:
    """True for `extract(epoch FROM time)`."""
    if _field_of(node) != "epoch":
        return False
    time = without_parentheses(node.expression or node.expressions[1])
    return isinstance(time, exp.Column) and table.column_named(time.name) == TIME


def _of_epoch(extraction: exp.Expr) -> Bucket | None:
    """Grafana's macro gives `floor(extract(epoch from time) / 300) * 300`."""
    division = _around(extraction)
    if not isinstance(division, exp.Div) or (seconds := _positive_integer(division.expression)) is None:
        return None
    rounded = _around(division)
    if not isinstance(rounded, exp.Floor) or rounded.args.get("decimals") or seconds * SECOND_US > _WIDTH_MAX_US:
        return None
    expression: exp.Expr = rounded
    if isinstance(product := _around(expression), exp.Mul) and _positive_integer(product.expression):
        expression = product
    outer = _around(expression)
    if outer is not None and function_name(outer) == "to_timestamp" and len(outer.expressions) == 1:
        expression = outer
    return Bucket(expression, Windows(seconds * SECOND_US), seconds * SECOND_US)


def _positive_integer(node: exp.Expr) -> int | None:
    return int(node.name) if isinstance(node, exp.Literal) and node.is_int and int(node.name) > 0 else None


def _bins(width: exp.Expr, origin_us: exp.Expr, statement: Statement) -> Windows | None:
    if not is_constant(width):
        return None
    width_us = call("epoch_us", cast(width.copy(), "INTERVAL"))
    match statement.evaluate_once(exp.Select(expressions=[width_us, origin_us])):
        case [(int(length), int(origin))] if 0 < length <= _WIDTH_MAX_US:
            return Windows(length, origin % length)
    return None


def _zone_in(node: exp.Expr) -> str | None:
    return known_zone(string_in(node) or "")


def _around(node: exp.Expr) -> exp.Expr | None:
    parent = node.parent
    while isinstance(parent, exp.Paren):
        parent = parent.parent
    return parent
