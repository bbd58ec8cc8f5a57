"""Sums, rounding and other functions of numbers."""

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings import type_names
from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import Types
from iotdb_cluster.apps.standard_sql.engine.meanings.rules import Rules, unsupported
from iotdb_cluster.apps.standard_sql.engine.templates import call, cast, evaluated_once, filled

_ONE = cast(exp.Literal.number(1), "DECIMAL(38, 0)")
_SIGNIFICANT_DIGITS = {type_names.REAL: 6, type_names.DOUBLE: 15}


def as_numeric(value: exp.Expr) -> exp.Expr:
    """An integer becomes a decimal, so that a division of it keeps the fraction. Other numbers keep their type."""
    return exp.paren(exp.Mul(this=exp.paren(value, copy=False), expression=_ONE.copy()), copy=False)


def decimal_text(value: exp.Expr, type_name: str) -> exp.Expr:
    """The digits that PostgreSQL keeps when it makes a numeric of a floating-point number."""
    return call("printf", exp.Literal.string(f"%.{_SIGNIFICANT_DIGITS[type_name]}g"), value)


def _sum(node: exp.Sum, types: Types) -> exp.Expr:
    """The sum of bigints is numeric. The sum of smaller integers is an integer."""

    def summand(value: exp.Expr) -> exp.Expr:
        return as_numeric(value) if types.of(value) in (type_names.BIGINT, type_names.HUGEINT, None) else value

    holder = node.this if isinstance(node.this, exp.Order) else node
    if isinstance(holder.this, exp.Distinct):
        holder.this.set("expressions", [summand(each) for each in holder.this.expressions])
    else:
        holder.set("this", summand(holder.this))
    return node


def _round(node: exp.Round | exp.Trunc, types: Types) -> exp.Expr:
    """`round` and `trunc` of an integer give no integer."""
    kind, digits = types.of(node.this), node.args.get("decimals")
    if kind in type_names.INTEGERS:
        return cast(node, "DOUBLE") if digits is None else as_numeric(node)
    if kind != type_names.DOUBLE or digits is None:
        return node
    # PostgreSQL rounds the decimal 1.005 up. The nearest double is a little smaller.
    nudged = f"{node.key}(CASE WHEN abs(x) * power(10, digits) < 1e13 THEN x * (1 + 1e-15) ELSE x END, digits)"
    return evaluated_once(nudged, x=node.this, digits=digits)


def _sign(node: exp.Sign) -> exp.Expr:
    return cast(node, "DOUBLE")


def _neighbour(node: exp.Lag | exp.Lead, types: Types) -> exp.Expr:
    """DuckDB would round the default to fit the value."""
    if (default := node.args.get("default")) is not None:
        common = types.common([node.this, default])
        if common is not None and common != types.of(node.this):
            node.set("this", cast(node.this, common))
    return node


def _percentile(node: exp.WithinGroup) -> exp.Expr:
    """DuckDB would round an interpolated value to the digits of its input."""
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
    nodes={exp.Sign: _sign, exp.WithinGroup: _percentile, exp.WidthBucket: _width_bucket},
    functions={("to_hex", 1): lambda number: call("lower", call("hex", number))},
    typed={exp.Sum: _sum, exp.Round: _round, exp.Trunc: _round, exp.Lag: _neighbour, exp.Lead: _neighbour},
)
