"""Rewrite rules for date and time arithmetic and functions.

Most of them concern daylight saving time: around a clock change, DuckDB computes with the local calendar where
PostgreSQL uses the elapsed time."""

import re
from collections.abc import Callable

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings import type_names
from iotdb_cluster.apps.standard_sql.engine.meanings.common_types import convert
from iotdb_cluster.apps.standard_sql.engine.meanings.constants import typed_constant
from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import Types, is_untyped
from iotdb_cluster.apps.standard_sql.engine.meanings.rules import NUMBER, Rules, named_arguments, string_in, unsupported
from iotdb_cluster.apps.standard_sql.engine.meanings.time_formats import formatted_interval, formatted_time, parsed_time
from iotdb_cluster.apps.standard_sql.engine.meanings.time_literals import checked_zone, duckdb_interval_string
from iotdb_cluster.apps.standard_sql.engine.templates import (
    call,
    cast,
    evaluated_once,
    filled,
    find_all,
    function_name,
    without_parentheses,
)

_MACROS = """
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

_INTERVAL_PARTS = {
    **{name: f"to_{name}" for name in ("years", "months", "weeks", "days", "hours")},
    "mins": "to_minutes",
    "secs": "to_seconds",
}
"""The arguments of `make_interval`, and DuckDB's function for each."""

_SECONDS = {"second": "1e6", "millisecond": "1e3", "microsecond": "1"}
"""The fields that include the fraction of a second, each with the number of microseconds in its unit."""

_FRACTION_SCALES = {"epoch": 6, "second": 6, "millisecond": 3, "microsecond": 0, "julian": None}
"""The fields that `extract` computes as doubles, each with its number of decimal places."""

_ONLY_TIMES = "to_char formats only times: use round(value, digits) for a number"

_LOCAL_TYPES = {"current_date": "DATE", "localtimestamp": "TIMESTAMP", "localtime": "TIME"}
"""The functions that give the current time in the zone of the session, with their types."""

_LONG_UNITS = ("century", "centuries", "millennium", "millennia")

_SHORT_UNITS = {
    **dict.fromkeys(("h", "hr", "hrs"), "hour"),
    **dict.fromkeys(("m", "min", "mins"), "minute"),
    **dict.fromkeys(("s", "sec", "secs"), "second"),
    **dict.fromkeys(("ms", "msec", "msecs"), "millisecond"),
    **dict.fromkeys(("us", "usec", "usecs"), "microsecond"),
}


def with_fixed_now(tree: exp.Expr, now_for: Callable[[exp.Expr], exp.Expr]) -> exp.Expr:
    """Replace the current time by a constant, so that the nodes and DuckDB test rows against the same time.

    `now_for` returns that time as a string literal, given the function call that asks for it.
    """

    def fixed(node: exp.Expr) -> exp.Expr:
        name = function_name(node)
        if name in ("current_timestamp", "transaction_timestamp", "statement_timestamp", "clock_timestamp"):
            return cast(now_for(node), "TIMESTAMPTZ")
        if name == "current_time":
            raise unsupported(
                "current_time is a time of day with a zone, which is not supported: use localtime or now()"
            )
        if name in _LOCAL_TYPES:
            instant = cast(now_for(node), "TIMESTAMPTZ")
            local = cast(instant, "TIMESTAMP") if name == "localtime" else instant
            return cast(local, _LOCAL_TYPES[name])
        return node

    for function in find_all(tree, exp.Anonymous):
        if function_name(function) == "age" and len(function.expressions) == 1:
            # DuckDB would count from the date in UTC.
            function.set("expressions", [exp.CurrentDate(), *function.expressions])
    for node in find_all(tree, exp.Func):
        if (constant := fixed(node)) is not node:
            node.replace(constant)
    return tree


def operation(node: exp.Expr, types: Types) -> exp.Expr:
    """Translate an arithmetic operator that has a non-numeric operand, such as a timestamp or an interval."""
    if isinstance(node, exp.Add | exp.Sub):
        return _sum_or_difference(node, types)
    return _product(node, types) if isinstance(node, exp.Mul) else _division(node, types)


def _product(node: exp.Mul, types: Types) -> exp.Expr:
    """Cast a bigint factor to a double, because DuckDB multiplies an interval only by 32-bit integers."""
    for factor in (node.this, node.expression):
        if types.of(factor) in (type_names.BIGINT, type_names.HUGEINT):
            convert(factor, type_names.DOUBLE)
    return node


def _sum_or_difference(node: exp.Add | exp.Sub, types: Types) -> exp.Expr:
    if isinstance(node.this, exp.Literal) or isinstance(node.expression, exp.Literal):
        return node
    left, right = node.this, node.expression
    kinds = types.of(left), types.of(right)
    if kinds == (type_names.INTERVAL, type_names.TIMESTAMPTZ) and isinstance(node, exp.Add):
        left, right, kinds = right, left, kinds[::-1]
    if kinds == (type_names.TIMESTAMPTZ, type_names.INTERVAL) and not _has_one_unit(right):
        # PostgreSQL always applies the days before the hours. DuckDB does not when it goes back in time.
        sign = "+" if isinstance(node, exp.Add) else "-"
        template = f"t {sign} \"date_trunc\"('day', i) {sign} (i - \"date_trunc\"('day', i))"
        return evaluated_once(template, t=left, i=right)
    if kinds == (type_names.DATE, type_names.DATE):
        return cast(node, "INTEGER")
    if kinds == (type_names.TIME, type_names.TIME) and isinstance(node, exp.Sub):
        return filled("to_microseconds(epoch_us(_0) - epoch_us(_1))", left, right)
    are_times = set(kinds) <= {type_names.DATE, *type_names.TIMESTAMPS}
    if isinstance(node, exp.Sub) and are_times and type_names.TIMESTAMPTZ in kinds:
        # DuckDB subtracts times by the calendar, so that a day of 23 hours would count as 24.
        left, right = [call("make_timestamp", call("epoch_us", cast(each, "TIMESTAMPTZ"))) for each in (left, right)]
        return exp.paren(exp.Sub(this=left, expression=right), copy=False)
    return node


def _has_one_unit(interval: exp.Expr) -> bool:
    constant = without_parentheses(interval)
    is_constant = isinstance(constant, exp.Interval | exp.Cast) and constant.this.is_string
    return is_constant and re.fullmatch(r"-?\d+ ?[A-Za-z]+", constant.this.name) is not None


def _division(node: exp.Expr, types: Types) -> exp.Expr:
    """Rewrite the division of an interval as a multiplication, which keeps its days apart from its hours.

    With integer division turned on, DuckDB cannot divide an interval.
    """
    if not isinstance(node, exp.Div) or types.of(node.this) != type_names.INTERVAL:
        return node
    factor = filled("1 / CAST(_0 AS DOUBLE)", node.expression)
    return exp.paren(exp.Mul(this=exp.paren(node.this, copy=False), expression=factor), copy=False)


def _make_interval(node: exp.Anonymous, types: Types) -> exp.Expr:
    total = cast(exp.Literal.string("0 s"), "INTERVAL")
    for name, value in named_arguments(node, list(_INTERVAL_PARTS)).items():
        kind = type_names.DOUBLE if name == "secs" else type_names.INTEGER
        count = typed_constant(value, kind, types) if is_untyped(value) else value
        total = exp.Add(this=total, expression=call(_INTERVAL_PARTS[name], count))
    return exp.paren(total, copy=False)


def _interval(node: exp.Interval) -> exp.Expr:
    """Translate an interval literal, putting its unit back into the string.

    sqlglot splits `'2 mons'` into a number and a keyword, but DuckDB knows more units inside a string.
    """
    if node.this is None:
        raise unsupported("a cast to an interval takes no field: put the unit in the string, as in '5 minutes'")
    if node.this.is_string and isinstance(node.unit, exp.Var) and NUMBER.fullmatch(node.name):
        return exp.Interval(this=exp.Literal.string(f"{node.name} {node.unit.name}"))
    if node.this.is_string:
        node.set("this", exp.Literal.string(duckdb_interval_string(node.name)))
    return node


def _field_of(field: exp.Expr, value: exp.Expr) -> exp.Expr:
    """Translate `date_part` so that it gives a double.

    DuckDB's result is an integer, so a division would drop the fraction.
    """
    name = string_in(field)
    if name is None:
        raise unsupported("the field of date_part must be a constant")
    if (micros := _SECONDS.get(_unit_named(name))) is not None:
        return filled(f"CAST(_0 AS DOUBLE) / {micros}", call("date_part", exp.Literal.string("microsecond"), value))
    return cast(call("date_part", exp.Literal.string(name), value), "DOUBLE")


def _extract(node: exp.Extract, types: Types) -> exp.Expr:
    """Translate `extract`, which gives a numeric, unlike `date_part`."""
    name, time = _unit_named(node.name), node.expression
    if name not in _FRACTION_SCALES:
        return cast(call("date_part", exp.Literal.string(node.name), time), "DECIMAL(18, 0)")
    scale = 0 if types.of(time) == type_names.DATE else _FRACTION_SCALES[name]
    return types.noted(_field_of(exp.Literal.string(node.name), time), type_names.inexact(scale))


def _date_trunc(unit: exp.Expr, time: exp.Expr) -> exp.Expr:
    if _is_shorter_than_day(unit):
        return call("pg_clock_trunc", unit, time)
    # DuckDB would turn a comparison with the bare call into a range, which is wrong where midnight comes twice.
    return call("coalesce", call("date_trunc", unit, time), exp.Null())


def _truncated_time(node: exp.Anonymous, types: Types) -> exp.Expr:
    """Adapt `date_trunc` for dates, and for centuries and millennia, which begin with their year 1 in PostgreSQL."""
    arguments = _dates_as_instants(node, types).expressions
    if len(arguments) != 2:
        return node
    unit, time = arguments
    if (string_in(unit) or "").lower() not in _LONG_UNITS or types.of(time) == type_names.INTERVAL:
        return node
    return filled("_0 + INTERVAL '1 year'", call("date_trunc", unit, filled("_0 - INTERVAL '1 year'", time)))


def _to_char(node: exp.Anonymous, types: Types) -> exp.Expr:
    if len(node.expressions) != 2:
        return node
    value, text = node.expressions
    kind = types.of(value)
    if type_names.is_number(kind):
        raise unsupported(_ONLY_TIMES)
    is_interval = kind in (type_names.INTERVAL, type_names.TIME)
    return (formatted_interval if is_interval else formatted_time)(value, _format(text))


def _date_add(node: exp.DateAdd, types: Types) -> exp.Expr:
    if node.args.get("unit") is not None:
        raise unsupported("date_add takes no zone: use AT TIME ZONE before and after the addition")
    return exp.paren(
        _sum_or_difference(exp.Add(this=cast(node.this, "TIMESTAMPTZ"), expression=node.expression), types)
    )


def _local_time(time: exp.Expr) -> exp.Expr:
    raise unsupported("timezone takes a zone and a time: for the offset of a time, use extract(timezone FROM time)")


def _date_trunc_in_zone(unit: exp.Expr, time: exp.Expr, zone: exp.Expr) -> exp.Expr:
    zone = checked_zone(zone)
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


def _dates_as_instants(node: exp.Expr, types: Types) -> exp.Expr:
    """Cast the date arguments of a function that needs timestamps.

    PostgreSQL takes a date as midnight in the session's zone, unless the other timestamps have no zone. DuckDB takes it
    as a timestamp without a zone.
    """
    arguments = list(node.iter_expressions())
    kinds = [types.of(argument) for argument in arguments]
    is_local = type_names.TIMESTAMP in kinds and type_names.TIMESTAMPTZ not in kinds
    for argument, kind in zip(arguments, kinds, strict=True):
        if kind == type_names.DATE:
            convert(argument, "TIMESTAMP" if is_local else "TIMESTAMPTZ")
    return node


def _format(node: exp.Expr) -> str:
    text = string_in(node)
    if text is None:
        raise unsupported("the format of a time must be a constant")
    if re.fullmatch(r"(FM)?[.,DGS ]*[09][09.,DGS ]*", text):
        raise unsupported(_ONLY_TIMES)
    return text


def _at_time_zone(node: exp.AtTimeZone) -> exp.Expr:
    return call("timezone", checked_zone(node.args["zone"]), node.this)


def _times_in_json(node: exp.Anonymous, types: Types) -> exp.Expr:
    """Format the timestamp arguments of a JSON constructor in ISO 8601."""

    def written(value: exp.Expr) -> exp.Expr:
        if types.of(value) not in type_names.TIMESTAMPS:
            return value
        return filled(r"regexp_replace(replace(CAST(_0 AS TEXT), ' ', 'T'), '([-+]\d\d)$', '\1:00')", value)

    node.set("expressions", [written(value) for value in node.expressions])
    return node


def _first_or_last(node: exp.First | exp.Last) -> exp.Expr:
    """Translate TimescaleDB's `first(value, time)` and `last(value, time)` to `arg_min` and `arg_max`."""
    if node.expression is None:
        return node
    return (exp.ArgMin if isinstance(node, exp.First) else exp.ArgMax)(this=node.this, expression=node.expression)


RULES = Rules(
    nodes={
        exp.Interval: _interval,
        exp.AtTimeZone: _at_time_zone,
        exp.First: _first_or_last,
        exp.Last: _first_or_last,
    },
    functions={
        ("date_part", 2): _field_of,
        ("date_trunc", 2): _date_trunc,
        ("date_trunc", 3): _date_trunc_in_zone,
        ("date_bin", 3): _date_bin,
        ("timezone", 2): lambda zone, time: call("timezone", checked_zone(zone), time),
        ("make_timestamptz", 7): lambda *parts: call("make_timestamptz", *parts[:6], checked_zone(parts[6])),
        ("timezone", 1): _local_time,
        ("to_date", 2): lambda value, text: cast(parsed_time(value, _format(text)), "DATE"),
        ("to_timestamp", 2): lambda value, text: cast(parsed_time(value, _format(text)), "TIMESTAMPTZ"),
    },
    typed={
        exp.Extract: _extract,
        exp.DateAdd: _date_add,
        "date_trunc": _truncated_time,
        "to_char": _to_char,
        "make_interval": _make_interval,
        "json_build_object": _times_in_json,
        "json_build_array": _times_in_json,
        exp.ExplodingGenerateSeries: _dates_as_instants,
        exp.AtTimeZone: _dates_as_instants,
        **dict.fromkeys(("age", "date_bin", "timezone"), _dates_as_instants),
    },
    macros=_MACROS,
)
