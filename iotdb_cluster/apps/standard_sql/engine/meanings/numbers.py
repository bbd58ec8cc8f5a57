"""Rewrite rules for sums, rounding and other functions of numbers."""

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings import type_names
from iotdb_cluster.apps.standard_sql.engine.meanings.common_types import convert
from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import Types
from iotdb_cluster.apps.standard_sql.engine.meanings.numerics import integer_in
from iotdb_cluster.apps.standard_sql.engine.meanings.rules import Rules, function_in, is_wrapped, unsupported
from iotdb_cluster.apps.standard_sql.engine.templates import call, cast, evaluated_once, filled, function_name

_ONE = cast(exp.Literal.number(1), "DECIMAL(38, 0)")
_ROUNDED_DIGITS_MAX = 18
_SIGNIFICANT_DIGITS = {type_names.REAL: 6, type_names.DOUBLE: 15}

_OF_TYPE_INTEGER = (
    exp.Length,
    exp.BitLength,
    exp.StrPosition,
    exp.ArraySize,
    exp.Ntile,
    exp.RegexpCount,
    exp.RegexpInstr,
)
_RESULT_TYPES = {
    **dict.fromkeys(("octet_length", "cardinality"), type_names.INTEGER),
    "factorial": type_names.decimal(0),
}


def with_result_type(original: exp.Expr, rewritten: exp.Expr) -> exp.Expr:
    """Cast a rewritten call to PostgreSQL's result type, if the function has a wider result in DuckDB."""
    function = function_in(original)
    kind = type_names.INTEGER if isinstance(function, _OF_TYPE_INTEGER) else _RESULT_TYPES.get(function_name(function))
    return rewritten if kind is None or is_wrapped(original) else cast(rewritten, kind)


def as_numeric(value: exp.Expr) -> exp.Expr:
    """Convert an integer to a decimal, so that dividing it keeps the fraction. Other numbers keep their type."""
    return exp.paren(exp.Mul(this=exp.paren(value, copy=False), expression=_ONE.copy()), copy=False)


def decimal_text(value: exp.Expr, type_name: str) -> exp.Expr:
    """Return an expression for the digits that PostgreSQL keeps when it converts a float to a numeric, as a string."""
    return call("printf", exp.Literal.string(f"%.{_SIGNIFICANT_DIGITS[type_name]}g"), value)


def _sum(node: exp.Sum, types: Types) -> exp.Expr:
    """Give `sum` PostgreSQL's result type: numeric for bigints, and an integer for smaller integers."""

    def summand(value: exp.Expr) -> exp.Expr:
        return as_numeric(value) if types.of(value) in (type_names.BIGINT, type_names.HUGEINT, None) else value

    holder = node.this if isinstance(node.this, exp.Order) else node
    if isinstance(holder.this, exp.Distinct):
        holder.this.set("expressions", [summand(each) for each in holder.this.expressions])
    else:
        holder.set("this", summand(holder.this))
    return node


def _round(node: exp.Round | exp.Trunc, types: Types) -> exp.Expr:
    """Translate `round` and `trunc` with PostgreSQL's rounding and result types.

    The result is never of an integer type, even for an integer argument.
    """
    kind, digits = types.of(node.this), node.args.get("decimals")
    if digits is None:
        if kind in type_names.FLOATS and isinstance(node, exp.Round):
            to_even = "CASE WHEN abs(x - trunc(x)) = 0.5 THEN 2 * round(x / 2) ELSE round(x) END"
            return evaluated_once(to_even, x=cast(node.this, "DOUBLE"))
        return cast(node, "DOUBLE") if kind in (*type_names.INTEGERS, type_names.REAL) else node
    if kind in type_names.INTEGERS or type_names.is_numeric(kind):
        if (count := integer_in(digits)) is not None and abs(count) <= _ROUNDED_DIGITS_MAX:
            exact = call(node.key, as_numeric(node.this), exp.Literal.number(count))
            return cast(exact, type_names.decimal(max(0, count)))
        # The type of a decimal depends on the number of its digits, so that must be a constant.
        convert(node.this, type_names.DOUBLE)
    elif kind != type_names.DOUBLE and not type_names.is_inexact(kind):
        return node
    # PostgreSQL rounds the decimal 1.005 up. The nearest double is a little smaller.
    nudged = f"{node.key}(CASE WHEN abs(x) * power(10, digits) < 1e13 THEN x * (1 + 1e-15) ELSE x END, digits)"
    return evaluated_once(nudged, x=node.this, digits=digits)


def _whole_number(node: exp.Floor | exp.Ceil, types: Types) -> exp.Expr:
    if types.of(node.this) == type_names.REAL:
        convert(node.this, type_names.DOUBLE)
    return node


def _power(node: exp.Pow, types: Types) -> exp.Expr:
    """Make `power(1, NaN)` and `power(NaN, 0)` give 1 for a signalling NaN, too. Multiplying by 1 makes it quiet."""
    for key in ("this", "expression"):
        if types.of(node.args[key]) == type_names.DOUBLE:
            node.set(key, filled("_0 * CAST(1 AS DOUBLE)", node.args[key]))
    return node


def _null_if(node: exp.Nullif, types: Types) -> exp.Expr:
    """Cast the first argument of `nullif` to the type in which it is compared with the second, which PostgreSQL makes
    the result type. This is done only for an integer or numeric that is compared with a float, and for an integer that
    is compared with a numeric.

    As a result, `a / nullif(b, 0.0)` keeps its fraction even if `a` and `b` are integers."""
    first, second = types.of(node.this), types.of(node.expression)
    if first in type_names.FLOATS or not type_names.is_number(first):
        return node
    if second in type_names.FLOATS:
        convert(node.this, type_names.DOUBLE)
    elif first in type_names.INTEGERS and type_names.is_any_numeric(second):
        node.set("this", as_numeric(node.this))
    return node


def _of_two_integers(node: exp.Anonymous, types: Types) -> exp.Expr:
    """Cast `gcd` or `lcm` of integers or smallints to integer. DuckDB would return a bigint."""
    are_short = all(types.of(value) in (type_names.SMALLINT, type_names.INTEGER) for value in node.expressions)
    return cast(node, type_names.INTEGER) if are_short else node


def _hex(node: exp.Anonymous, types: Types) -> exp.Expr:
    """Translate `to_hex`, which gives 8 digits for a negative integer and 16 for a negative bigint."""
    if len(node.expressions) != 1:
        return node
    digits = call("lower", call("hex", node.expressions[0]))
    is_short = types.of(node.expressions[0]) in (type_names.SMALLINT, type_names.INTEGER)
    return call("right", digits, exp.Literal.number(8)) if is_short else digits


def _tile(node: exp.Ntile) -> exp.Expr:
    """Refuse an `ntile` whose number of groups depends on the row.

    PostgreSQL computes the number only for the first row, and DuckDB for each row. A number that contains a subquery is
    not checked.
    """
    if node.this is not None and node.this.find(exp.Column) and not node.this.find(exp.Query):
        raise unsupported("the number of groups of ntile must not depend on the row: use a constant or a subquery")
    return node


def _sign(node: exp.Sign) -> exp.Expr:
    return cast(node, "DOUBLE")


def _neighbour(node: exp.Lag | exp.Lead, types: Types) -> exp.Expr:
    """Cast the value of `lag` or `lead` to the type that it has in common with the default.

    DuckDB would round the default to fit the value.
    """
    if (default := node.args.get("default")) is not None:
        common = types.common([node.this, default])
        if common is not None and common != types.of(node.this):
            node.set("this", cast(node.this, type_names.duckdb_name(common)))
            types.noted(node.this, common)
    return node


def _percentile(node: exp.WithinGroup) -> exp.Expr:
    """Make `percentile_cont` compute with doubles.

    DuckDB would round an interpolated value to the digits of its input.
    """
    if isinstance(node.this, exp.PercentileCont):
        for ordered in node.expression.expressions:
            ordered.set("this", filled("_0 * CAST(1 AS DOUBLE)", ordered.this))
    return node


def _width_bucket(node: exp.WidthBucket) -> exp.Expr:
    arguments = [node.args.get(key) for key in ("this", "min_value", "max_value", "num_buckets")]
    if None in arguments:
        raise unsupported("width_bucket takes a value, two bounds and a number of buckets")
    value, low, high, count = [cast(each, "DOUBLE") for each in arguments if each is not None]
    position = filled("floor(_3 * (_0 - _1) / (_2 - _1)) + 1", value, low, high, count)
    return filled("CAST(CASE WHEN _0 < 0 THEN 0 WHEN _0 > _1 THEN _1 + 1 ELSE _0 END AS INTEGER)", position, count)


RULES = Rules(
    nodes={exp.Ntile: _tile, exp.Sign: _sign, exp.WithinGroup: _percentile, exp.WidthBucket: _width_bucket},
    typed={
        exp.Sum: _sum,
        exp.Nullif: _null_if,
        exp.Pow: _power,
        "to_hex": _hex,
        **dict.fromkeys((exp.Round, exp.Trunc), _round),
        **dict.fromkeys((exp.Floor, exp.Ceil), _whole_number),
        **dict.fromkeys((exp.Lag, exp.Lead), _neighbour),
        **dict.fromkeys(("gcd", "lcm"), _of_two_integers),
    },
)
