"""Takes comparisons apart, and knows which of them never hold for null."""

from collections.abc import Callable, Iterator
from typing import NamedTuple

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import field_of, is_constant
from iotdb_cluster.apps.standard_sql.engine.templates import function_name, has_only, without_parentheses
from iotdb_cluster.types.filters import CompareOp

_OPERATORS: dict[type[exp.Expr], tuple[CompareOp, CompareOp]] = {
    exp.EQ: (CompareOp.EQ, CompareOp.EQ),
    exp.NEQ: (CompareOp.NEQ, CompareOp.NEQ),
    exp.GT: (CompareOp.GT, CompareOp.LT),
    exp.GTE: (CompareOp.GTEQ, CompareOp.LTEQ),
    exp.LT: (CompareOp.LT, CompareOp.GT),
    exp.LTE: (CompareOp.LTEQ, CompareOp.GTEQ),
}
"""The operator for each node class if the constant is on the right, and if it is on the left."""

_NODES = {operator: kind for kind, (operator, _) in _OPERATORS.items()}

NEGATED = {
    CompareOp.EQ: CompareOp.NEQ,
    CompareOp.NEQ: CompareOp.EQ,
    CompareOp.GT: CompareOp.LTEQ,
    CompareOp.GTEQ: CompareOp.LT,
    CompareOp.LT: CompareOp.GTEQ,
    CompareOp.LTEQ: CompareOp.GT,
}
"""The negation of each operator. These also hold for NaN, which is greater than every number."""

_NULL_FOR_NULL = (exp.Paren, exp.Cast, exp.Neg, exp.Add, exp.Sub, exp.Mul, exp.Div, exp.Floor, exp.AtTimeZone, exp.Date)
_NULL_FOR_NULL_NAMES = ("date_trunc", "date_bin", "time_bucket", "timezone", "to_timestamp")


class Comparison(NamedTuple):
    """A comparison of an expression with constants.

    `subject operator constant` must hold for all pairs of operators and constants, or for at least one pair if
    `is_choice` is set.
    """

    subject: exp.Expr
    operators: list[CompareOp]
    constants: list[exp.Expr]
    is_choice: bool = False


def comparison_in(condition: exp.Expr) -> Comparison | None:
    """Return a comparison, BETWEEN or IN with constants as a `Comparison`. Returns None for any other condition, for
    BETWEEN SYMMETRIC, and for a constant with ANY, ALL or COLLATE.

    The operands lose their parentheses.
    """
    if isinstance(condition, exp.Between) and not condition.args.get("symmetric"):
        bounds = [condition.args["low"], condition.args["high"]]
        found = Comparison(condition.this, [CompareOp.GTEQ, CompareOp.LTEQ], bounds)
    elif isinstance(condition, exp.In) and condition.expressions and has_only(condition, "this", "expressions"):
        operators = [CompareOp.EQ] * len(condition.expressions)
        found = Comparison(condition.this, operators, condition.expressions, is_choice=True)
    elif type(condition) not in _OPERATORS:
        return None
    elif condition.this.find(exp.Column) is not None:
        found = Comparison(condition.this, [_OPERATORS[type(condition)][0]], [condition.expression])
    else:
        found = Comparison(condition.expression, [_OPERATORS[type(condition)][1]], [condition.this])
    if not all(map(_is_one_value, found.constants)):
        return None
    constants = [without_parentheses(each) for each in found.constants]
    return Comparison(without_parentheses(found.subject), found.operators, constants, found.is_choice)


def _is_one_value(node: exp.Expr) -> bool:
    """Tell whether a node is a single constant. It must have no collation, which would change the comparison."""
    return isinstance(node, exp.Literal) or (is_constant(node) and node.find(exp.Any, exp.All, exp.Collate) is None)


def has_cast_to_real(node: exp.Expr) -> bool:
    return any(kind.is_type(exp.DType.FLOAT) for kind in node.find_all(exp.DataType))


def sides_of(condition: exp.Expr) -> Iterator[tuple[exp.Expr, CompareOp, exp.Expr]]:
    """Yield each `<`, `<=`, `=`, `>=` or `>` that a comparison or BETWEEN states, as (left, operator, right). Each is
    yielded twice, the second time with its sides swapped. Comparisons with ANY, ALL or COLLATE are left out, and so is
    BETWEEN SYMMETRIC."""
    pairs: list[tuple[exp.Expr, type[exp.Expr], exp.Expr]] = []
    if isinstance(condition, exp.Between) and not condition.args.get("symmetric"):
        pairs = [(condition.this, exp.GTE, condition.args["low"]), (condition.this, exp.LTE, condition.args["high"])]
    elif type(condition) in _OPERATORS and not isinstance(condition, exp.NEQ):
        pairs = [(condition.this, type(condition), condition.expression)]
    for left, kind, right in pairs:
        if not any(side.find(exp.Any, exp.All, exp.Collate) for side in (left, right)):
            yield without_parentheses(left), _OPERATORS[kind][0], without_parentheses(right)
            yield without_parentheses(right), _OPERATORS[kind][1], without_parentheses(left)


def compared(left: exp.Expr, operator: CompareOp, right: exp.Expr) -> exp.Expr:
    """Return a new comparison of copies of the two operands."""
    return _NODES[operator](this=exp.paren(left), expression=exp.paren(right))


def rejects_null(condition: exp.Expr) -> bool:
    """Tell whether a condition is sure to be false or null when all its columns are null."""
    condition = without_parentheses(condition)
    if isinstance(condition, exp.Connector):
        parts = [rejects_null(part) for part in condition.flatten()]
        return any(parts) if isinstance(condition, exp.And) else isinstance(condition, exp.Or) and all(parts)
    is_negated = isinstance(condition, exp.Not)
    test = without_parentheses(condition.this) if is_negated else condition
    if isinstance(test, exp.Is) and isinstance(test.expression, exp.Null):
        return is_negated != bool(test.args.get("negate")) and is_null_with_column(test.this)
    # `<> ALL` of an empty array is true even for null.
    if is_negated or condition.find(exp.All) is not None:
        return False
    if isinstance(condition, exp.Between | exp.In | exp.Like | exp.RegexpLike):
        return is_null_with_column(condition.this)
    return type(condition) in _OPERATORS and any(map(is_null_with_column, (condition.this, condition.expression)))


def is_null_with_column(value: exp.Expr) -> bool:
    """Tell whether an expression is sure to be null when all its columns are null."""
    return is_null_with(value, lambda part: isinstance(part, exp.Column))


def is_null_with(value: exp.Expr, is_null: Callable[[exp.Expr], bool]) -> bool:
    """Tell whether an expression is sure to be null when the parts that `is_null` selects are null."""
    if is_null(value):
        return True
    passes_null = isinstance(value, _NULL_FOR_NULL) or function_name(value) in _NULL_FOR_NULL_NAMES or field_of(value)
    return bool(passes_null) and any(is_null_with(part, is_null) for part in value.iter_expressions())
