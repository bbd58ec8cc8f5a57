"""Takes apart the conditions that compare an expression with constants."""

from typing import NamedTuple

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import has_only, is_constant
from iotdb_cluster.apps.standard_sql.engine.templates import without_parentheses
from iotdb_cluster.types.filters import CompareOp

_OPERATORS: dict[type[exp.Expr], tuple[CompareOp, CompareOp]] = {
    exp.EQ: (CompareOp.EQ, CompareOp.EQ),
    exp.NEQ: (CompareOp.NEQ, CompareOp.NEQ),
    exp.GT: (CompareOp.GT, CompareOp.LT),
    exp.GTE: (CompareOp.GTEQ, CompareOp.LTEQ),
    exp.LT: (CompareOp.LT, CompareOp.GT),
    exp.LTE: (CompareOp.LTEQ, CompareOp.GTEQ),
}
"""The operator if the constant stands on the right, and if it stands on the left."""


class Comparison(NamedTuple):
    """`subject operator constant` holds for all pairs of operators and constants, or with `is_choice` for one."""

    subject: exp.Expr
    operators: list[CompareOp]
    constants: list[exp.Expr]
    is_choice: bool = False


def comparison_in(condition: exp.Expr) -> Comparison | None:
    """A comparison, BETWEEN or IN, without any parentheses around its operands."""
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
    """A collation on a constant would change the comparison."""
    return isinstance(node, exp.Literal) or (is_constant(node) and node.find(exp.Any, exp.All, exp.Collate) is None)
