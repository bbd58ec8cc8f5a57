"""Emulates PostgreSQL's `numeric` with doubles, where DuckDB's decimals cannot hold the values.

A decimal of DuckDB has a fixed number of digits and no NaN, so it cannot hold a quotient, a mean or a converted float.
Those are doubles, with the type `INEXACT`. They must still round, compare and print as decimals do. So each operation
removes the error of binary arithmetic from its result: `29 / 100.0 * 100` is 29, and not 28.999999999999996.
"""

from collections.abc import Sequence
from decimal import Decimal

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings import type_names
from iotdb_cluster.apps.standard_sql.engine.meanings.common_types import alternatives_of
from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import Types
from iotdb_cluster.apps.standard_sql.engine.meanings.rules import Rules, aggregated_value, function_in, is_wrapped
from iotdb_cluster.apps.standard_sql.engine.meanings.type_names import DOUBLE, inexact, is_inexact, scale_of
from iotdb_cluster.apps.standard_sql.engine.templates import call, cast, filled, without_parentheses

_MACROS = """
    -- The number of 13 digits next to x, if only the rounding errors of values of that size separate the two.
    CREATE MACRO numeric_near(x, size) AS invoke(
        lambda short: CASE WHEN size < 1e13 AND abs(short - x) <= size * 5e-16 THEN short ELSE x END,
        round(x, 12 - floor(log10(least(greatest(size, 1e-9), 1e13)))::INTEGER)
    );
    CREATE MACRO numeric_result(value) AS invoke(lambda v: numeric_near(v, abs(v)), value);
    CREATE MACRO numeric_sum(one, other) AS invoke(
        lambda a, b: numeric_near(a + b, greatest(abs(a), abs(b))), one, other
    );
    CREATE MACRO numeric_remainder(one, other) AS invoke(
        lambda a, b: numeric_near(a - trunc(numeric_result(a / b)) * b, abs(a)), one, other
    );

    -- PostgreSQL keeps 15 digits of a double.
    CREATE MACRO numeric_of_double(value) AS invoke(
        lambda v: CASE WHEN abs(v) BETWEEN 1e-8 AND 1e15 THEN round(v, 14 - floor(log10(abs(v)))::INTEGER) ELSE v END,
        value
    );
"""

SCALE_MAX = 15
"""The most decimal places that a double can represent."""

_ARITHMETIC = (exp.Add, exp.Sub, exp.Mul, exp.Div, exp.Mod)
_TO_WHOLE_NUMBERS = (exp.Ceil, exp.Floor, exp.Sign, exp.Round, exp.Trunc)
_OF_ANY_SCALE = (exp.Sqrt, exp.Exp, exp.Ln, exp.Log, exp.Pow)
_STATISTICS = (exp.Avg, exp.Stddev, exp.StddevPop, exp.StddevSamp, exp.Variance, exp.VariancePop)
_SELECTIONS = (exp.Min, exp.Max, exp.AnyValue, exp.First, exp.Last, exp.ArgMin, exp.ArgMax)
_OF_ONE_INPUT = (*_SELECTIONS, exp.FirstValue, exp.LastValue, exp.NthValue, exp.Sum, exp.Neg, exp.Abs)


def stand_in_type(node: exp.Expr, types: Types) -> str | None:
    """Return the `INEXACT` type (a double that stands in for a numeric) that an expression gets if DuckDB computes it
    as a double.

    The result is None unless the expression is a numeric in PostgreSQL. Its operands must already be rewritten, but not
    the expression itself."""
    if is_wrapped(node):
        return None
    function = function_in(node)
    if isinstance(function, _ARITHMETIC):
        return _of_arithmetic(function, types)
    if isinstance(function, _TO_WHOLE_NUMBERS):
        return _of_rounding(function, types)
    if isinstance(function, _OF_ANY_SCALE):
        kinds = [types.of(operand) for operand in function.iter_expressions()]
        takes_only_numerics = isinstance(function, exp.Log) and len(kinds) == 2
        return inexact() if _are_numeric(kinds, counts_integers=takes_only_numerics) else None
    if isinstance(function, _STATISTICS):
        return inexact() if _are_numeric([types.of(aggregated_value(function))], counts_integers=True) else None
    if isinstance(function, exp.PercentileDisc | exp.Mode) and (group := node.find(exp.WithinGroup)) is not None:
        kind = types.of(group.expression.expressions[0].this)
    elif isinstance(function, _OF_ONE_INPUT):
        kind = types.of(aggregated_value(function))
    elif isinstance(function, exp.Nullif):
        kind = types.of(function.this)
        kind = None if types.of(function.expression) in type_names.FLOATS else kind
    else:
        kind = types.common(values) if (values := alternatives_of(function)) else None
    return kind if is_inexact(kind) else None


def as_stand_in(original: exp.Expr, rewritten: exp.Expr, kind: str, types: Types) -> exp.Expr:
    """Mark a rewritten expression as a double that stands in for a numeric, and remove binary rounding errors from sums
    and similar results.

    `kind` is the type from `stand_in_type`. If DuckDB does not compute the expression as a double, it is returned
    unchanged."""
    if types.of(rewritten) != DOUBLE:
        return rewritten
    function = function_in(original)
    if isinstance(function, exp.Sum) and scale_of(kind) is not None:
        rewritten = _rounded(rewritten, scale_of(kind))
    elif isinstance(function, (exp.Sum, *_STATISTICS, *_OF_ANY_SCALE)):
        rewritten = call("numeric_result", rewritten)
    elif isinstance(function, exp.Round | exp.Trunc | exp.Ceil):
        # A numeric has no negative zero.
        rewritten = exp.paren(exp.Add(this=rewritten, expression=cast(exp.Literal.number(0), DOUBLE)), copy=False)
    return types.noted(rewritten, kind)


def computed_with_doubles(node: exp.Expr, types: Types) -> exp.Expr:
    """Translate an arithmetic operation on numerics with doubles, for cases that DuckDB's decimals cannot handle."""
    scales = [_needed_scale(operand, types) for operand in (node.this, node.expression)]
    left, right = cast(node.this, DOUBLE), cast(node.expression, DOUBLE)
    known = [scale for scale in scales if scale is not None]
    scale = max(0, sum(known) if isinstance(node, exp.Mul) else max(known, default=0))
    is_known = len(known) == 2 and scale <= SCALE_MAX
    if is_known and isinstance(node, exp.Div | exp.Mod):
        # Doubles hold whole numbers exactly, so their quotient is the double next to the true one.
        left, right = [filled(f"round(_0 * 1e{scale})", side) if scale else side for side in (left, right)]
        return filled("_0 / _1" if isinstance(node, exp.Div) else f"_0 % _1 / 1e{scale}", left, right)
    if is_known:
        return _rounded(type(node)(this=left, expression=right), scale)
    if isinstance(node, exp.Mod):
        return call("numeric_remainder", left, right)
    if isinstance(node, exp.Add | exp.Sub):
        return call("numeric_sum", left, right if isinstance(node, exp.Add) else exp.Neg(this=right))
    return call("numeric_result", filled("_0 * _1" if isinstance(node, exp.Mul) else "_0 / _1", left, right))


def _rounded(value: exp.Expr, scale: int | None) -> exp.Expr:
    return call("round", value, exp.Literal.number(scale)) if scale else exp.paren(value, copy=False)


def _needed_scale(operand: exp.Expr, types: Types) -> int | None:
    """Return the number of decimal places that an operand contributes, which may be negative.

    Trailing zeros of a constant need no digits: seconds with six decimal places, multiplied by 1000, have three.
    """
    constant = without_parentheses(operand)
    if isinstance(constant, exp.Literal) and constant.is_number and len(constant.name) <= SCALE_MAX:
        return -int(Decimal(constant.name).normalize().as_tuple().exponent)
    return scale_of(types.of(operand))


def _are_numeric(kinds: Sequence[str | None], *, counts_integers: bool = False) -> bool:
    if not all(kind in type_names.INTEGERS or type_names.is_any_numeric(kind) for kind in kinds):
        return False
    return counts_integers or any(map(type_names.is_any_numeric, kinds))


def _of_arithmetic(node: exp.Expr, types: Types) -> str | None:
    kinds = [types.of(node.this), types.of(node.expression)]
    if not _are_numeric(kinds):
        return None
    scales = [scale for kind in kinds if (scale := scale_of(kind)) is not None]
    if len(scales) < 2 or isinstance(node, exp.Div):
        return inexact()
    return inexact(sum(scales) if isinstance(node, exp.Mul) else max(scales))


def _of_rounding(node: exp.Expr, types: Types) -> str | None:
    digits = node.args.get("decimals")
    if not _are_numeric([types.of(node.this)], counts_integers=digits is not None):
        return None
    count = 0 if digits is None else integer_in(digits)
    return inexact(None if count is None else max(0, count))


def integer_in(node: exp.Expr) -> int | None:
    """Return the value of an integer constant of at most 9 characters, which may have a sign or come from a parameter,
    or else None."""
    node = without_parentheses(node)
    if isinstance(node, exp.Cast) and node.to.is_type(*exp.DataType.INTEGER_TYPES):
        return integer_in(node.this)
    if isinstance(node, exp.Neg):
        return None if (value := integer_in(node.this)) is None else -value
    is_whole = isinstance(node, exp.Literal) and node.name.isascii() and node.name.removeprefix("-").isdigit()
    return int(node.name) if is_whole and len(node.name) < 10 else None


def _constant(node: exp.Literal, types: Types) -> exp.Expr:
    """Mark a constant such as `1e3` as a numeric. DuckDB reads it as a double."""
    if node.is_number and "e" in node.name.lower() and len(node.name) < 50:
        return types.noted(node, inexact(max(0, -int(Decimal(node.name).as_tuple().exponent))))
    return node


RULES = Rules(nodes={}, typed={exp.Literal: _constant}, macros=_MACROS)
