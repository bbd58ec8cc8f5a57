"""Rewrite rules for the operators `+`, `-`, `*`, `/` and `%`. The types of the operands choose the rule."""

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings import times, type_names
from iotdb_cluster.apps.standard_sql.engine.meanings.common_types import convert
from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import Types
from iotdb_cluster.apps.standard_sql.engine.meanings.numerics import computed_with_doubles
from iotdb_cluster.apps.standard_sql.engine.meanings.rules import Rules
from iotdb_cluster.apps.standard_sql.engine.meanings.type_names import DOUBLE, FLOATS, INTEGER, REAL, SMALLINT
from iotdb_cluster.apps.standard_sql.engine.templates import cast

_SHORT_DIGITS = 18
"""The most digits of a short decimal.

DuckDB keeps the product of two short decimals within this size, and fails if it does not fit.
"""
_PRODUCT_SCALE_MAX = 18
"""The most decimal places of an exact product. More would leave too few digits before the point."""


def _operation(node: exp.Expr, types: Types) -> exp.Expr:
    if isinstance(node, exp.Div):
        # DuckDB is set to divide integers itself. sqlglot would cast the quotient of two casts to bigint.
        node.set("typed", False)
    operands = node.this, node.expression
    kinds = [types.of(operand) for operand in operands]
    if not all(map(type_names.is_number, kinds)):
        return times.operation(node, types)
    if any(kind in FLOATS for kind in kinds):
        if kinds.count(REAL) == 1:
            convert(operands[kinds.index(REAL)], DOUBLE)
    elif any(map(type_names.is_any_numeric, kinds)):
        return _of_numerics(node, kinds, types)
    else:
        _widen_smallint(node, types)
    return node


def _of_numerics(node: exp.Expr, kinds: list[str | None], types: Types) -> exp.Expr:
    if isinstance(node, exp.Div) or any(map(type_names.is_inexact, kinds)):
        return computed_with_doubles(node, types)
    scales = [type_names.scale_of(kind) or 0 for kind in kinds]
    whole_digits = [type_names.whole_digits_of(kind) for kind in kinds]
    if isinstance(node, exp.Mul):
        if sum(scales) > _PRODUCT_SCALE_MAX:
            return computed_with_doubles(node, types)
        if sum(scales) + sum(whole_digits) > _SHORT_DIGITS:
            convert(node.this, type_names.decimal(scales[0]))
    elif isinstance(node, exp.Mod) and max(scales) + max(whole_digits) > type_names.DIGITS_MAX:
        # DuckDB would compute the remainder with doubles.
        for operand in (node.this, node.expression):
            convert(operand, type_names.decimal(max(scales)))
    return node


def _widen_smallint(node: exp.Expr, types: Types) -> exp.Expr:
    """Cast a smallint operand to integer if the other operand is an integer.

    Next to a smallint, DuckDB would treat an integer constant as a smallint too.
    """
    operands = node.this, node.expression
    kinds = [types.of(operand) for operand in operands]
    if set(kinds) == {SMALLINT, INTEGER}:
        convert(operands[kinds.index(SMALLINT)], INTEGER)
    return node


def _shift(node: exp.BitwiseLeftShift | exp.BitwiseRightShift, types: Types) -> exp.Expr:
    """Give the result of a bit shift the type of the shifted number."""
    kind = types.of(node.this)
    return cast(node, kind) if kind in (SMALLINT, INTEGER) else node


RULES = Rules(
    nodes={},
    typed={
        **dict.fromkeys((exp.Add, exp.Sub, exp.Mul, exp.Div, exp.Mod), _operation),
        **dict.fromkeys((exp.BitwiseAnd, exp.BitwiseOr, exp.BitwiseXor), _widen_smallint),
        **dict.fromkeys((exp.BitwiseLeftShift, exp.BitwiseRightShift), _shift),
    },
)
