"""Recognizes expressions such as `date_trunc('hour', time)`, which have one value for whole windows of time."""

import re
from math import gcd
from typing import NamedTuple

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.rules import string_in
from iotdb_cluster.apps.standard_sql.engine.meanings.type_names import TIMESTAMP, TIMESTAMPTZ
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import field_of, is_constant, zone_in
from iotdb_cluster.apps.standard_sql.engine.pushdown.trends import fixed_length_us, has_months
from iotdb_cluster.apps.standard_sql.engine.scans.partials import Windows
from iotdb_cluster.apps.standard_sql.engine.statement import Statement
from iotdb_cluster.apps.standard_sql.engine.tables import TIME, Table
from iotdb_cluster.apps.standard_sql.engine.templates import call, cast, function_name, without_parentheses
from iotdb_cluster.apps.standard_sql.engine.times import DAY_US, HOUR_US, SECOND_US
from iotdb_cluster.apps.standard_sql.engine.zones import zone_step_us

_CALENDAR_DAYS = {"day": 1, "week": 7, "month": 31, "quarter": 92, "year": 366}
_LONGEST_US = {
    "second": SECOND_US,
    "minute": 60 * SECOND_US,
    "hour": HOUR_US,
    **{unit: days * DAY_US for unit, days in _CALENDAR_DAYS.items()},
}
_OTHER_FIELDS_OF_DAYS = ("dow", "isodow", "doy", "isoyear")

_FORMAT_UNITS = {
    "second": "SS",
    "minute": "MI",
    "hour": "HH24|HH12|HH|AM|PM",
    "day": r'IYYY|YYYY|YY|MONTH|MON|MM|DAY|DY|DDD|DD|D|IW|WW|Q|FM|"[^"\\]*"|[-/.,: ]',
}
_FORMAT_PART = re.compile("|".join(f"(?P<{unit}>{parts})" for unit, parts in _FORMAT_UNITS.items()), re.IGNORECASE)
"""Matches one part of a `to_char` format. The group name is the unit of time within which the part is constant."""

_SAMPLE_TIME = "2020-01-15 12:00:00"
"""A timestamp whose bucket is computed to find where all buckets begin. No zone changed its clocks near it."""
_MONTH_US = 30 * DAY_US
"""DuckDB's length of a month in an interval."""
_WIDTH_MAX_US = 100 * 366 * DAY_US
"""The greatest width of a window. Wider windows could exceed 64 bits in nanoseconds."""


class Bucket(NamedTuple):
    """A time bucket: an expression of the `time` column, such as `date_trunc('hour', time)`, that is constant within
    each of the `windows`."""

    expression: exp.Expr
    windows: Windows
    span_us: int | None = None
    """The greatest length of one bucket: a timestamp that is later by this much is sure to give a greater value.

    It is None unless the expression is known to round timestamps down."""


def bucket_in(node: exp.Expr, table: Table, statement: Statement) -> Bucket | None:
    """Return the `Bucket` if the whole expression maps a table's `time` to time buckets, as `date_trunc('hour', time)`
    does, or else None."""
    time = node.find(exp.Column)
    if time is None or table.column_named(time.name) != TIME:
        return None
    bucket = bucket_around(time, statement)
    return bucket if bucket is not None and bucket.expression is without_parentheses(node) else None


def bucket_around(time: exp.Expr, statement: Statement) -> Bucket | None:
    """Return the time bucket expression, such as `date_trunc('hour', time)`, that encloses a use of the column `time`
    or of another timestamp with a zone.

    Returns None if there is no such expression of a known form. The query then gets exact timestamps there.
    """
    parent = _around(time)
    if parent is None:
        return None
    if _is_cast(parent, exp.DType.TIMESTAMPTZ):
        return bucket_around(parent, statement)
    if (shift_us := _shift_of(parent, time, statement)) is not None:
        return _shifted(bucket_around(parent, statement), shift_us)
    if _is_cast(parent, exp.DType.TIMESTAMP):
        return _without_span(_in_zone(_of_clock(parent, statement), statement.zone))
    if isinstance(parent, exp.AtTimeZone):
        return _without_span(_in_zone(_of_clock(parent, statement), zone_in(parent.args["zone"])))
    if field_of(parent) == "epoch":
        return _of_epoch(parent)
    if function_name(parent) == "date_trunc" and len(parent.expressions) == 3 and _is_second(time, parent):
        return _in_zone(_truncated(parent, string_in(parent.expressions[0])), zone_in(parent.expressions[2]))
    if function_name(parent) == "date_bin" and _is_second(time, parent):
        return _bins(parent, TIMESTAMPTZ, statement)
    if function_name(parent) == "time_bucket" and _is_second(time, parent):
        zone = _zone_of_time_bucket(parent, statement)
        bucket = _in_zone(_bins(parent, TIMESTAMPTZ, statement), zone) if zone is not None else None
        return bucket if zone == "UTC" else _without_span(bucket)
    return _in_zone(_of_calendar(parent), statement.zone)


def _of_clock(clock: exp.Expr, statement: Statement) -> Bucket | None:
    """Return the time bucket expression, such as `date_trunc('day', ...)`, that encloses a local (wall-clock) time, or
    None. The bucket's windows are in local time."""
    parent = _around(clock)
    if parent is None:
        return None
    if (shift_us := _shift_of(parent, clock, statement)) is not None:
        return _shifted(_of_clock(parent, statement), shift_us)
    if function_name(parent) == "time_bucket" and _is_second(clock, parent):
        is_plain = all(isinstance(argument, exp.Interval) for argument in parent.expressions[2:])
        return _bins(parent, TIMESTAMP, statement) if is_plain and _zone_of_time_bucket(parent, statement) else None
    return _of_calendar(parent)


def _of_calendar(node: exp.Expr) -> Bucket | None:
    """Return the bucket for a calendar function, such as `date_trunc`, `extract` or `to_char`.

    These apply both to instants and to local times. The windows are in local time.
    """
    if _is_cast(node, exp.DType.DATE) or (isinstance(node, exp.Date) and len(list(node.iter_expressions())) == 1):
        return _truncated(node, "day")
    if (field := field_of(node)) is not None:
        # The field of the seconds has their fraction.
        unit = "day" if field in _OTHER_FIELDS_OF_DAYS else field
        return None if unit.startswith("second") else _without_span(_truncated(node, unit))
    if function_name(node) == "date_trunc" and len(node.expressions) == 2:
        return _truncated(node, string_in(node.expressions[0]))
    if function_name(node) == "to_char" and len(node.expressions) == 2:
        return _without_span(_truncated(node, _unit_of_format(string_in(node.expressions[1]) or "")))
    return None


def _truncated(expression: exp.Expr, unit: str | None) -> Bucket | None:
    span_us = _LONGEST_US.get((unit or "").lower().removesuffix("s"))
    return None if span_us is None else Bucket(expression, Windows(gcd(span_us, DAY_US)), span_us)


def _unit_of_format(text: str) -> str | None:
    parts = list(_FORMAT_PART.finditer(text))
    if sum(len(part[0]) for part in parts) < len(text):
        return None
    return next((unit for unit in _FORMAT_UNITS if any(part.lastgroup == unit for part in parts)), None)


def _in_zone(bucket: Bucket | None, zone: str | None) -> Bucket | None:
    """Convert a bucket whose windows are in a zone's local time to one whose windows are in absolute time."""
    if bucket is None or zone is None:
        return None
    if zone == "UTC":
        return bucket
    span_us = bucket.span_us
    if span_us is not None and span_us >= DAY_US:
        # No zone has ever set its clocks back by more than a day.
        span_us += DAY_US
    return Bucket(bucket.expression, bucket.windows & Windows(zone_step_us(zone), depend_on_zone=True), span_us)


def _without_span(bucket: Bucket | None) -> Bucket | None:
    """Return the time bucket without `span_us`, the distance after which its value is sure to be greater. This is for a
    value that may decrease again, such as the day of the week."""
    return bucket and Bucket(bucket.expression, bucket.windows)


def _shift_of(node: exp.Expr, time: exp.Expr, statement: Statement) -> int | None:
    """Return the microseconds that an expression such as `time - interval '6 hours'` adds. Returns None for other
    forms, and unless the interval is a constant of at most 24 hours without days and months.

    Factories use this form to set the start of their days and shifts.
    """
    if not isinstance(node, exp.Add | exp.Sub) or without_parentheses(node.this) is not time:
        return None
    length_us = fixed_length_us(node.expression, statement) if is_constant(node.expression) else None
    if length_us is None or abs(length_us) > DAY_US:
        return None
    return length_us if isinstance(node, exp.Add) else -length_us


def _shifted(bucket: Bucket | None, shift_us: int) -> Bucket | None:
    if bucket is None:
        return None
    windows = bucket.windows
    return bucket._replace(windows=windows._replace(origin_us=(windows.origin_us - shift_us) % windows.width_us))


def _zone_of_time_bucket(function: exp.Expr, statement: Statement) -> str | None:
    """Return the time zone of a `time_bucket` call, which is UTC by default.

    Returns None if the zone is unknown, or if months in the offset make the buckets uneven.
    """
    zone: str | None = "UTC"
    for position, argument in enumerate(function.expressions[2:]):
        is_named = isinstance(argument, exp.Kwarg | exp.PropertyEQ)
        value = argument.expression if is_named else argument
        name = argument.name.lower() if is_named else _name_by_position(position, value)
        if name == "timezone":
            zone = zone_in(value)
        elif name != "origin" and has_months(cast(value.copy(), "INTERVAL"), statement):
            return None
    return zone


def _name_by_position(position: int, value: exp.Expr) -> str:
    """Return the name of an optional positional argument of `time_bucket`.

    The type of the first optional argument shows which one it is. The second one counts as the origin unless it is an
    interval literal. Any other argument counts as an offset.
    """
    if position == 0 and string_in(value) is not None:
        return "timezone"
    is_time = isinstance(value, exp.Cast) and value.to.is_type(*exp.DataType.TEMPORAL_TYPES)
    return (
        "origin" if (position == 0 and is_time) or (position == 1 and not isinstance(value, exp.Interval)) else "offset"
    )


def _bins(function: exp.Expr, time_type: str, statement: Statement) -> Bucket | None:
    """Return the bucket for a call of `date_bin` or `time_bucket`. Returns None if, for example, the width is not a
    constant.

    DuckDB computes a sample bucket, so the origin and the offset may be constants of any form.
    """
    width, _, *options = function.expressions
    values = [each.expression if isinstance(each, exp.Kwarg | exp.PropertyEQ) else each for each in options]
    if not all(map(is_constant, [width, *values])):
        return None
    sample = function.copy()
    sample.expressions[1].replace(cast(exp.Literal.string(_SAMPLE_TIME), time_type))
    items = [call("epoch_us", cast(width.copy(), "INTERVAL")), call("epoch_us", sample)]
    match statement.evaluate_once(exp.Select(expressions=items)):
        case [(int(width_us), int(start_us))] if 0 < width_us <= _WIDTH_MAX_US:
            if width_us < _MONTH_US or not has_months(cast(width.copy(), "INTERVAL"), statement):
                return Bucket(function, Windows(width_us, start_us % width_us), width_us)
            return Bucket(function, Windows(DAY_US, start_us % DAY_US), width_us * 31 // 30)
    return None


def _is_cast(node: exp.Expr, kind: exp.DType) -> bool:
    return isinstance(node, exp.Cast) and node.to.is_type(kind) and not node.to.expressions


def _is_second(argument: exp.Expr, function: exp.Expr) -> bool:
    return len(function.expressions) > 1 and without_parentheses(function.expressions[1]) is argument


def _of_epoch(extraction: exp.Expr) -> Bucket | None:
    """Return the time bucket for the form that Grafana's macro produces, `floor(extract(epoch from time) / 300) * 300`,
    or None if `extraction` is not part of that form. The multiplication is optional."""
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


def _around(node: exp.Expr) -> exp.Expr | None:
    parent = node.parent
    while isinstance(parent, exp.Paren):
        parent = parent.parent
    return parent
