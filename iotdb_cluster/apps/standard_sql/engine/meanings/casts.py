"""Casts to types that DuckDB lacks, and of values that it converts differently."""

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings import type_names
from iotdb_cluster.apps.standard_sql.engine.meanings.constants import typed_constant
from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import Types, is_untyped, plain_type
from iotdb_cluster.apps.standard_sql.engine.meanings.numbers import as_numeric, decimal_text
from iotdb_cluster.apps.standard_sql.engine.meanings.rules import Rules
from iotdb_cluster.apps.standard_sql.engine.meanings.time_literals import checked_time_texts
from iotdb_cluster.apps.standard_sql.engine.templates import call, cast, filled

_TIMESTAMPS = (exp.DType.TIMESTAMP, exp.DType.TIMESTAMPNTZ, exp.DType.TIMESTAMPTZ)

_WITHOUT_DECIMALS = r"regexp_replace({}, '^(.*[.eE].*)$', '\1 (no integer)')"
"""DuckDB would round a decimal in a string to an integer. With these words after it, the cast fails."""


def _cast(node: exp.Cast, types: Types) -> exp.Expr:
    target = _target_of(node.to)
    if is_untyped(node.this) and target is not None:
        typed = typed_constant(node.this, target, types)
        if typed is not node.this:
            return typed
    if node.to.is_type(exp.DType.VARCHAR, exp.DType.CHAR) and node.to.expressions:
        return call("left", cast(node.this, "TEXT"), node.to.expressions[0].this)
    if node.to.is_type(exp.DType.JSONB):
        return cast(node.this, "JSON")
    if target == type_names.NUMERIC:
        return _to_numeric(node.this, types)
    if target != type_names.TEXT:
        node.set("this", _convertible(node, target, types.of(node.this)))
    return node


def _target_of(to: exp.Expr) -> str | None:
    if to.this is exp.DType.ARRAY and to.expressions:
        element = _target_of(to.expressions[0])
        return element and f"{element}[]"
    if to.this is exp.DType.DECIMAL:
        return None if to.expressions else type_names.NUMERIC
    return plain_type(to)


def _to_numeric(value: exp.Expr, types: Types) -> exp.Expr:
    """DuckDB's numeric without a precision has three decimals."""
    if isinstance(value, exp.IntDiv):
        # This is how sqlglot reads `div(a, b)`.
        return filled("(_0 - _0 % _1) / _1", as_numeric(value.this), value.expression)
    source = types.of(value)
    if source == type_names.REAL:
        return cast(decimal_text(value, source), "DOUBLE")
    return cast(value, "DOUBLE") if source in (type_names.TEXT, type_names.DOUBLE) else as_numeric(value)


def _convertible(node: exp.Cast, target: str | None, source: str | None) -> exp.Expr:
    """The value in a form that DuckDB converts as PostgreSQL would, or refuses."""
    value: exp.Expr = node.this
    if node.to.is_type(exp.DType.DECIMAL) and source in (type_names.REAL, type_names.DOUBLE):
        return decimal_text(value, source)
    if target == type_names.TIME and source == type_names.TIMESTAMPTZ:
        return cast(value, "TIMESTAMP")
    if source == type_names.TEXT and target in type_names.INTEGERS:
        return filled(_WITHOUT_DECIMALS.format("_0"), value)
    if source == f"{type_names.TEXT}[]" and (target or "").removesuffix("[]") in type_names.INTEGERS:
        return filled(f"list_transform(_0, lambda s: {_WITHOUT_DECIMALS.format('s')})", value)
    if source == type_names.TEXT and (target == type_names.DATE or node.to.is_type(*_TIMESTAMPS)):
        return checked_time_texts(value)
    return value


RULES = Rules(nodes={}, typed={exp.Cast: _cast})
