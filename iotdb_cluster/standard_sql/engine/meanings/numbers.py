"""Sums, rounding and other functions of numbers."""

from sqlglot import exp

from iotdb_cluster.standard_sql.engine.meanings.rules import Rules, unsupported
from iotdb_cluster.standard_sql.engine.templates import call, cast, filled

_MACROS = """
    -- The sum of bigints is numeric, so that a division of it keeps the fraction. The sum of integers is an integer.
    CREATE MACRO pg_summand(x SMALLINT) AS x, (x INTEGER) AS x, (x BIGINT) AS x::DECIMAL(38, 0), (x DOUBLE) AS x,
        (x) AS x;

    -- DuckDB's numeric without a precision has three decimals.
    CREATE MACRO pg_numeric(x BIGINT) AS x::DECIMAL(38, 0), (x DOUBLE) AS x, (x) AS x::DOUBLE;

    -- PostgreSQL rounds the decimal 1.005 up. The nearest double is a little smaller.
    CREATE MACRO pg_round(x, digits) AS CASE
        WHEN typeof(x) = 'DOUBLE' AND abs(x::DOUBLE) * power(10, digits) < 1e13
        THEN cast_to_type(round(x::DOUBLE * (1 + 1e-15), digits), round(x, digits))
        ELSE round(x, digits) END;
"""


def _sum(node: exp.Sum) -> exp.Expr:
    holder = node.this if isinstance(node.this, exp.Order) else node
    if isinstance(holder.this, exp.Distinct):
        holder.this.set("expressions", [by_type("pg_summand", each) for each in holder.this.expressions])
    else:
        holder.set("this", by_type("pg_summand", holder.this))
    return node


def by_type(macro: str, value: exp.Expr) -> exp.Expr:
    """Call `pg_summand` or `pg_numeric`. DuckDB cannot choose an overload by the type of an aggregate."""
    if value.find(exp.AggFunc, exp.Window, exp.Select):
        return filled("_0 * CAST(1 AS DECIMAL(38, 0))", value)
    return call(macro, value)


def _round(node: exp.Round) -> exp.Expr:
    digits = node.args.get("decimals")
    return node if digits is None else call("pg_round", node.this, digits)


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
    nodes={exp.Sum: _sum, exp.Round: _round, exp.WithinGroup: _percentile, exp.WidthBucket: _width_bucket},
    functions={("to_hex", 1): lambda number: call("lower", call("hex", number))},
    macros=_MACROS,
)
