"""Arithmetic and functions of times. Most rules concern clock changes, where DuckDB follows the calendar."""

import re
from datetime import datetime

from sqlglot import exp

from iotdb_cluster.standard_sql.engine.meanings.rules import NUMBER, Rules, string_in, unsupported
from iotdb_cluster.standard_sql.engine.meanings.time_formats import strftime_format
from iotdb_cluster.standard_sql.engine.templates import (
    call,
    cast,
    filled,
    function_name,
    rewritten,
    without_parentheses,
)

_MACROS = """
    -- DuckDB subtracts times by the calendar, so that a day of 23 hours would count as 24.
    CREATE MACRO pg_minus(a, b) AS CASE
        WHEN typeof(a - b) = 'INTERVAL' AND 'TIMESTAMP WITH TIME ZONE' IN (typeof(a), typeof(b))
        THEN cast_to_type(make_timestamp(epoch_us(a::TIMESTAMPTZ)) - make_timestamp(epoch_us(b::TIMESTAMPTZ)), a - b)
        ELSE a - b END;

    -- When the clocks go back, an hour comes twice. DuckDB would take both for the second one.
    CREATE MACRO pg_clock_trunc(unit, t) AS CASE
        WHEN typeof(t) = 'TIMESTAMP WITH TIME ZONE'
        THEN cast_to_type(
            make_timestamptz(
                epoch_us(t::TIMESTAMPTZ) - epoch_us(t::TIMESTAMP) + epoch_us(date_trunc(unit, t::TIMESTAMP))
            ),
            date_trunc(unit, t)
        )
        ELSE date_trunc(unit, t) END;

    -- The cast fails with its text. DuckDB's function error() may not stand in PARTITION BY.
    CREATE MACRO pg_date_bin(width, t, origin) AS CASE
        WHEN epoch_us(width) <= 0 OR date_part('month', width) <> 0 OR date_part('year', width) <> 0
        THEN cast_to_type('the stride of date_bin must be positive, and have no months or years', t)
        ELSE t - to_microseconds(
            ((epoch_us(t) - epoch_us(cast_to_type(origin, t))) % epoch_us(width) + epoch_us(width)) % epoch_us(width)
        ) END;
"""

_NO_TIMES = (exp.Literal, exp.Interval, exp.Mul, exp.Div, exp.Neg, exp.Sum, exp.Avg, exp.Count, exp.Abs, exp.Floor)
"""An expression of one of these classes is certainly no timestamp."""

_SECONDS = {"second": "1e6", "millisecond": "1e3", "microsecond": "1"}
"""These fields include the fraction of the second. The numbers are their microseconds."""

_SHORT_UNITS = {
    **dict.fromkeys(("h", "hr", "hrs"), "hour"),
    **dict.fromkeys(("m", "min", "mins"), "minute"),
    **dict.fromkeys(("s", "sec", "secs"), "second"),
    **dict.fromkeys(("ms", "msec", "msecs"), "millisecond"),
    **dict.fromkeys(("us", "usec", "usecs"), "microsecond"),
}


def with_fixed_now(tree: exp.Expr, now: datetime) -> exp.Expr:
    """Replace the current time by a constant, so that the nodes and DuckDB test rows against the same time."""

    def fixed(node: exp.Expr) -> exp.Expr:
        name = function_name(node)
        if name in ("current_timestamp", "transaction_timestamp", "statement_timestamp", "clock_timestamp"):
            return cast(exp.Literal.string(now.isoformat()), "TIMESTAMPTZ")
        if name in ("current_date", "localtimestamp"):
            instant = cast(exp.Literal.string(now.isoformat()), "TIMESTAMPTZ")
            return cast(instant, "DATE" if name == "current_date" else "TIMESTAMP")
        return node

    return rewritten(tree, fixed)


def _subtraction(node: exp.Sub) -> exp.Expr:
    left, right = without_parentheses(node.this), without_parentheses(node.expression)
    if isinstance(left, _NO_TIMES) or isinstance(right, _NO_TIMES):
        return node
    # The macro repeats its arguments. A long chain of subtractions would grow exponentially, and holds only numbers.
    is_chain = isinstance(left, exp.Sub) and not isinstance(left.expression, _NO_TIMES)
    if is_chain or (function_name(left) == "pg_minus" and function_name(left.expressions[0]) == "pg_minus"):
        return node
    return call("pg_minus", node.this, node.expression)


def _division(node: exp.Div) -> exp.Expr:
    """With integer division, DuckDB cannot divide an interval. Only a constant is known to be one."""
    if isinstance(without_parentheses(node.this), exp.Interval):
        return filled("to_microseconds(CAST(epoch_us(_0) / CAST(_1 AS DOUBLE) AS BIGINT))", node.this, node.expression)
    return node


def _interval(node: exp.Interval) -> exp.Expr:
    """sqlglot splits `'2 mons'` into a number and a keyword, but DuckDB knows more units in a string."""
    if node.this.is_string and isinstance(node.unit, exp.Var) and NUMBER.fullmatch(node.name):
        return exp.Interval(this=exp.Literal.string(f"{node.name} {node.unit.name}"))
    return node


def _field_of(field: exp.Expr, value: exp.Expr) -> exp.Expr:
    """`extract` and `date_part`. DuckDB's result is an integer, so a division would drop the fraction."""
    name = string_in(field)
    if name is None:
        raise unsupported("the field of date_part must be a constant")
    if (micros := _SECONDS.get(_unit_named(name))) is not None:
        return filled(f"CAST(_0 AS DOUBLE) / {micros}", call("date_part", exp.Literal.string("microsecond"), value))
    # As a double, the year would become the string '2024.0'.
    result_type = "DOUBLE" if name.lower() in ("epoch", "julian") else "DECIMAL(38, 0)"
    return cast(call("date_part", exp.Literal.string(name), value), result_type)


def _extract(node: exp.Extract) -> exp.Expr:
    return _field_of(exp.Literal.string(node.name), node.expression)


def _date_trunc(unit: exp.Expr, time: exp.Expr) -> exp.Expr:
    return call("pg_clock_trunc" if _is_shorter_than_day(unit) else "date_trunc", unit, _date_as_instant(time))


def _date_trunc_in_zone(unit: exp.Expr, time: exp.Expr, zone: exp.Expr) -> exp.Expr:
    _check_zone(zone)
    local = call("timezone", zone.copy(), cast(time.copy(), "TIMESTAMPTZ"))
    start = call("date_trunc", unit, local.copy())
    if _is_shorter_than_day(unit):
        # When the clocks go back, an hour comes twice. Its start keeps the offset of the time.
        return filled("_0 - (_1 - _2)", cast(time, "TIMESTAMPTZ"), local, start)
    return call("timezone", zone, start)


def _is_shorter_than_day(unit: exp.Expr) -> bool:
    name = string_in(unit)
    if name is None:
        raise unsupported("the unit of date_trunc must be a constant")
    return _unit_named(name) in ("hour", "minute", *_SECONDS)


def _unit_named(name: str) -> str:
    return _SHORT_UNITS.get(name.lower(), name.lower().removesuffix("s"))


def _date_bin(width: exp.Expr, time: exp.Expr, origin: exp.Expr) -> exp.Expr:
    return call("pg_date_bin", cast(width, "INTERVAL"), time, origin)


def _series(node: exp.GenerateSeries) -> exp.Expr:
    for end in ("start", "end"):
        node.set(end, _date_as_instant(node.args[end]))
    return node


def _date_as_instant(node: exp.Expr) -> exp.Expr:
    """Where a function needs a time, PostgreSQL takes a date's midnight in the zone, and DuckDB one without a zone."""
    is_date = isinstance(value := without_parentheses(node), exp.Cast) and value.to.is_type(exp.DType.DATE)
    return cast(node, "TIMESTAMPTZ") if is_date else node


def _format(node: exp.Expr) -> exp.Expr:
    text = string_in(node)
    if text is None:
        raise unsupported("the format of a time must be a constant")
    if re.fullmatch(r"(FM)?[.,DGS ]*[09][09.,DGS ]*", text):
        raise unsupported("to_char formats only times: use round(value, digits) for a number")
    return exp.Literal.string(strftime_format(text))


def _at_time_zone(node: exp.AtTimeZone) -> exp.Expr:
    _check_zone(node.args["zone"])
    return node


def _timezone(zone: exp.Expr, time: exp.Expr) -> exp.Expr:
    _check_zone(zone)
    return call("timezone", zone, time)


def _check_zone(node: exp.Expr) -> None:
    """PostgreSQL counts an offset to the west, and gives abbreviations such as CET no summer time. DuckDB does not."""
    zone = string_in(node)
    if zone is not None and "/" not in zone and zone.upper() not in ("UTC", "GMT"):
        raise unsupported(f"the time zone \"{zone}\" is not supported: use a name, such as 'Europe/Berlin' or 'UTC'")


def _first_or_last(node: exp.First | exp.Last) -> exp.Expr:
    """TimescaleDB's `first(value, time)` and `last(value, time)`."""
    if node.expression is None:
        return node
    return (exp.ArgMin if isinstance(node, exp.First) else exp.ArgMax)(this=node.this, expression=node.expression)


RULES = Rules(
    nodes={
        exp.Sub: _subtraction,
        exp.Div: _division,
        exp.Interval: _interval,
        exp.Extract: _extract,
        exp.ExplodingGenerateSeries: _series,
        exp.AtTimeZone: _at_time_zone,
        exp.First: _first_or_last,
        exp.Last: _first_or_last,
    },
    functions={
        ("date_part", 2): _field_of,
        ("date_trunc", 2): _date_trunc,
        ("date_trunc", 3): _date_trunc_in_zone,
        ("date_bin", 3): _date_bin,
        ("timezone", 2): _timezone,
        ("to_char", 2): lambda time, text: call("strftime", time, _format(text)),
        ("to_date", 2): lambda value, text: cast(call("strptime", value, _format(text)), "DATE"),
        ("to_timestamp", 2): lambda value, text: cast(call("strptime", value, _format(text)), "TIMESTAMPTZ"),
    },
    macros=_MACROS,
)
