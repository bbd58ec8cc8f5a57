"""Rewrites expressions that DuckDB lacks, or that mean something else there than in PostgreSQL.

Each rule gets a node whose children are rewritten already, and returns its replacement or the node itself.
"""

import re
from collections.abc import Callable
from datetime import datetime
from typing import Any

from sqlglot import exp

from iotdb_cluster.standard_sql.engine.array_literals import array_of
from iotdb_cluster.standard_sql.engine.templates import (
    call,
    cast,
    filled,
    function_name,
    rewritten,
    without_parentheses,
)
from iotdb_cluster.standard_sql.engine.time_formats import strftime_format
from iotdb_cluster.standard_sql.errors import PgError, SqlState

# The translation does not know the types of expressions, so rules that depend on a type are macros.
MACROS = """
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

    CREATE MACRO pg_time(t) AS CASE
        WHEN typeof(t) = 'TIMESTAMP WITH TIME ZONE' THEN t::TIMESTAMP::TIME ELSE t::TIME END;

    -- The sum of bigints is numeric, so that a division of it keeps the fraction. The sum of integers is an integer.
    CREATE MACRO pg_summand(x SMALLINT) AS x, (x INTEGER) AS x, (x BIGINT) AS x::DECIMAL(38, 0), (x DOUBLE) AS x,
        (x) AS x;

    -- DuckDB's numeric without a precision has three decimals.
    CREATE MACRO pg_numeric(x BIGINT) AS x::DECIMAL(38, 0), (x DOUBLE) AS x, (x) AS x::DOUBLE;

    -- The cast fails with its text. DuckDB's function error() may not stand in PARTITION BY.
    CREATE MACRO pg_date_bin(width, t, origin) AS CASE
        WHEN epoch_us(width) <= 0 OR date_part('month', width) <> 0 OR date_part('year', width) <> 0
        THEN cast_to_type('the stride of date_bin must be positive, and have no months or years', t)
        ELSE t - to_microseconds(
            ((epoch_us(t) - epoch_us(cast_to_type(origin, t))) % epoch_us(width) + epoch_us(width)) % epoch_us(width)
        ) END;
"""

_NUMBER = re.compile(r"-?\d+(\.\d+)?")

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


def with_postgres_meanings(tree: exp.Expr) -> exp.Expr:
    """Rewrite a tree in place, and return its new root."""
    return rewritten(tree, _meaning_of)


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


def _meaning_of(node: exp.Expr) -> exp.Expr:
    if isinstance(node, exp.Anonymous):
        rule = _FUNCTIONS.get((function_name(node), len(node.expressions)))
        if rule is not None:
            return rule(*node.expressions)
        name = function_name(node)
        node.set("this", _RENAMED.get(name, name))
        return node
    return _NODES[type(node)](node) if type(node) in _NODES else node


def _unsupported(message: str) -> PgError:
    return PgError(SqlState.FEATURE_NOT_SUPPORTED, message)


def _string_in(node: exp.Expr) -> str | None:
    """The text of a string constant, which may be cast to text."""
    node = without_parentheses(node)
    if isinstance(node, exp.Cast) and node.to.is_type(*exp.DataType.TEXT_TYPES):
        return _string_in(node.this)
    return node.name if node.is_string else None


# -- numbers -----------------------------------------------------------------------------------------------------------


def _sum(node: exp.Sum) -> exp.Expr:
    holder = node.this if isinstance(node.this, exp.Order) else node
    if isinstance(holder.this, exp.Distinct):
        holder.this.set("expressions", [_by_type("pg_summand", each) for each in holder.this.expressions])
    else:
        holder.set("this", _by_type("pg_summand", holder.this))
    return node


def _by_type(macro: str, value: exp.Expr) -> exp.Expr:
    """Call `pg_summand` or `pg_numeric`. DuckDB cannot choose an overload by the type of an aggregate."""
    if value.find(exp.AggFunc, exp.Window, exp.Select):
        return filled("_0 * CAST(1 AS DECIMAL(38, 0))", value)
    return call(macro, value)


def _cast(node: exp.Cast) -> exp.Expr:
    value = without_parentheses(node.this)
    if node.to.is_type("decimal") and not node.to.expressions:
        if isinstance(value, exp.Literal) and _NUMBER.fullmatch(value.name) and "." in value.name:
            return exp.paren(exp.Literal.number(value.name))
        return _by_type("pg_numeric", node.this)
    if node.to.is_type("array") and value.is_string and value.name.lstrip().startswith("{"):
        node.set("this", array_of(value.name))
    elif node.to.is_type("varbinary") and value.is_string and value.name.startswith("\\x"):
        return call("unhex", exp.Literal.string(value.name[2:]))
    elif node.to.is_type("varchar", "char") and node.to.expressions:
        return call("left", cast(node.this, "TEXT"), node.to.expressions[0].this)
    elif node.to.is_type("time"):
        return call("pg_time", node.this)
    elif node.to.is_type("jsonb"):
        return cast(node.this, "JSON")
    return node


def _percentile(node: exp.WithinGroup) -> exp.Expr:
    """DuckDB would round an interpolated value to the digits of its input."""
    if isinstance(node.this, exp.PercentileCont):
        for ordered in node.expression.expressions:
            ordered.set("this", filled("_0 * CAST(1 AS DOUBLE)", ordered.this))
    return node


def _division(node: exp.Div) -> exp.Expr:
    """With integer division, DuckDB cannot divide an interval. Only a constant is known to be one."""
    if isinstance(without_parentheses(node.this), exp.Interval):
        return filled("to_microseconds(CAST(epoch_us(_0) / CAST(_1 AS DOUBLE) AS BIGINT))", node.this, node.expression)
    return node


def _width_bucket(node: exp.WidthBucket) -> exp.Expr:
    arguments = [node.args.get(key) for key in ("this", "min_value", "max_value", "num_buckets")]
    if None in arguments:
        raise _unsupported("width_bucket takes a value, two bounds and a number of buckets")
    value, low, high, count = [cast(each, "DOUBLE") for each in arguments if each is not None]
    position = filled("floor(_3 * (_0 - _1) / (_2 - _1)) + 1", value, low, high, count)
    return filled("CAST(CASE WHEN _0 < 0 THEN 0 WHEN _0 > _1 THEN _1 + 1 ELSE _0 END AS INTEGER)", position, count)


# -- times -------------------------------------------------------------------------------------------------------------


def _subtraction(node: exp.Sub) -> exp.Expr:
    left, right = without_parentheses(node.this), without_parentheses(node.expression)
    if isinstance(left, _NO_TIMES) or isinstance(right, _NO_TIMES):
        return node
    # The macro repeats its arguments. A long chain of subtractions would grow exponentially, and holds only numbers.
    is_chain = isinstance(left, exp.Sub) and not isinstance(left.expression, _NO_TIMES)
    if is_chain or (function_name(left) == "pg_minus" and function_name(left.expressions[0]) == "pg_minus"):
        return node
    return call("pg_minus", node.this, node.expression)


def _field_of(field: exp.Expr, value: exp.Expr) -> exp.Expr:
    """`extract` and `date_part`. DuckDB's result is an integer, so a division would drop the fraction."""
    name = _string_in(field)
    if name is None:
        raise _unsupported("the field of date_part must be a constant")
    if (micros := _SECONDS.get(_unit_named(name))) is not None:
        return filled(f"CAST(_0 AS DOUBLE) / {micros}", call("date_part", exp.Literal.string("microsecond"), value))
    return cast(call("date_part", exp.Literal.string(name), value), "DOUBLE")


def _extract(node: exp.Extract) -> exp.Expr:
    return _field_of(exp.Literal.string(node.name), node.expression)


def _date_trunc(unit: exp.Expr, time: exp.Expr) -> exp.Expr:
    return call("pg_clock_trunc" if _is_shorter_than_day(unit) else "date_trunc", unit, time)


def _is_shorter_than_day(unit: exp.Expr) -> bool:
    name = _string_in(unit)
    if name is None:
        raise _unsupported("the unit of date_trunc must be a constant")
    return _unit_named(name) in ("hour", "minute", *_SECONDS)


def _unit_named(name: str) -> str:
    return _SHORT_UNITS.get(name.lower(), name.lower().removesuffix("s"))


def _date_trunc_in_zone(unit: exp.Expr, time: exp.Expr, zone: exp.Expr) -> exp.Expr:
    local = call("timezone", zone.copy(), cast(time.copy(), "TIMESTAMPTZ"))
    start = call("date_trunc", unit, local.copy())
    if _is_shorter_than_day(unit):
        # When the clocks go back, an hour comes twice. Its start keeps the offset of the time.
        return filled("_0 - (_1 - _2)", cast(time, "TIMESTAMPTZ"), local, start)
    return call("timezone", zone, start)


def _date_bin(width: exp.Expr, time: exp.Expr, origin: exp.Expr) -> exp.Expr:
    return call("pg_date_bin", cast(width, "INTERVAL"), time, origin)


def _format(node: exp.Expr) -> exp.Expr:
    text = _string_in(node)
    if text is None:
        raise _unsupported("the format of a time must be a constant")
    if re.search("[09]", text) and "%" not in strftime_format(text.replace("FM", "").replace("D9", "9")):
        raise _unsupported("to_char formats only times: use round(value, digits) for a number")
    return exp.Literal.string(strftime_format(text))


def _at_time_zone(node: exp.AtTimeZone) -> exp.Expr:
    zone = _string_in(node.args["zone"]) or ""
    if re.fullmatch(r"(UTC|GMT)?[+-]?[\d:]+", zone, re.IGNORECASE):
        # PostgreSQL counts such offsets to the west, and DuckDB to the east.
        raise _unsupported(f"the time zone \"{zone}\" is an offset: use a name, such as 'Europe/Berlin' or 'UTC'")
    return node


def _first_or_last(node: exp.First | exp.Last) -> exp.Expr:
    """TimescaleDB's `first(value, time)` and `last(value, time)`."""
    if node.expression is None:
        return node
    return (exp.ArgMin if isinstance(node, exp.First) else exp.ArgMax)(this=node.this, expression=node.expression)


# -- strings and arrays ------------------------------------------------------------------------------------------------


def _like(node: exp.Like | exp.ILike) -> exp.Expr:
    """In PostgreSQL, a backslash escapes by default."""
    pattern = _string_in(node.expression)
    is_plain = pattern is not None and "\\" not in pattern
    if is_plain or isinstance(node.parent, exp.Escape) or isinstance(node.expression, exp.Any | exp.All):
        return node
    return exp.paren(exp.Escape(this=node, expression=exp.Literal.string("\\")), copy=False)


def _similar_to(node: exp.SimilarTo) -> exp.Expr:
    raise _unsupported("SIMILAR TO is not supported: use LIKE, or ~ with a regular expression")


def _substring(node: exp.Substring) -> exp.Expr:
    start = node.args.get("start")
    if start is None:
        return node
    if (pattern := _string_in(start)) is not None and not node.args.get("length"):
        group = exp.Literal.number(1 if re.search(r"(?<!\\)\((?!\?)", pattern) else 0)
        match = call("regexp_extract", node.this.copy(), start.copy(), group)
        return filled("CASE WHEN regexp_matches(_0, _1) THEN _2 END", node.this, start, match)
    if isinstance(start, exp.Literal) and start.is_int and int(start.name) > 0:
        return node
    # DuckDB counts a negative start from the end of the string.
    first = filled("CASE WHEN _0 < 1 THEN 1 ELSE _0 END", start)
    if (length := node.args.get("length")) is None:
        return call("substring", node.this, first)
    end = filled("_0 + _1", start, length)
    return call("substring", node.this, first, filled("CASE WHEN _0 < _1 THEN 0 ELSE _0 - _1 END", end, first))


def _equality(node: exp.EQ | exp.NEQ) -> exp.Expr:
    """`= ANY('{1,2}')` and `<> ALL('{1,2}')`. In a list after IN, the strings take the type of the value."""
    is_equal = isinstance(node, exp.EQ)
    array = node.expression
    if not isinstance(array, exp.Any if is_equal else exp.All) or not without_parentheses(array.this).is_string:
        return node
    elements = array_of(without_parentheses(array.this).name).expressions
    is_member = exp.paren(exp.In(this=node.this, expressions=elements) if elements else exp.false(), copy=False)
    return is_member if is_equal else exp.paren(exp.Not(this=is_member), copy=False)


def _column(node: exp.Column) -> exp.Expr:
    """`works.press.time`. A table keeps its name as an alias, which has no schema."""
    node.set("db", None)
    node.set("catalog", None)
    return node


_NODES: dict[type[exp.Expr], Callable[[Any], exp.Expr]] = {
    exp.Sum: _sum,
    exp.Cast: _cast,
    exp.WidthBucket: _width_bucket,
    exp.WithinGroup: _percentile,
    exp.Div: _division,
    exp.Sub: _subtraction,
    exp.Extract: _extract,
    exp.AtTimeZone: _at_time_zone,
    exp.First: _first_or_last,
    exp.Last: _first_or_last,
    exp.Like: _like,
    exp.ILike: _like,
    exp.SimilarTo: _similar_to,
    exp.Substring: _substring,
    exp.EQ: _equality,
    exp.NEQ: _equality,
    exp.Column: _column,
}

_FUNCTIONS: dict[tuple[str, int], Callable[..., exp.Expr]] = {
    ("date_part", 2): _field_of,
    ("date_trunc", 2): _date_trunc,
    ("date_trunc", 3): _date_trunc_in_zone,
    ("date_bin", 3): _date_bin,
    ("to_char", 2): lambda time, text: call("strftime", time, _format(text)),
    ("to_date", 2): lambda value, text: cast(call("strptime", value, _format(text)), "DATE"),
    ("to_timestamp", 2): lambda value, text: cast(call("strptime", value, _format(text)), "TIMESTAMPTZ"),
}
"""Functions that sqlglot does not parse, by their name and the number of their arguments."""

_RENAMED = {"json_build_object": "json_object", "json_build_array": "json_array", "btrim": "trim"}
