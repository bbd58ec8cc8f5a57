"""Keeps an aggregate from computing its arguments for the rows that its FILTER leaves out.

DuckDB computes them for all rows. So `avg(a / b) FILTER (WHERE b > 0)` would fail with a division by zero.
"""

from collections.abc import Iterator

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.function_kinds import has_random_part
from iotdb_cluster.apps.standard_sql.engine.templates import find_all, without_parentheses

_AROUND_ARGUMENTS = (exp.WithinGroup, exp.IgnoreNulls, exp.RespectNulls, exp.Distinct, exp.Order, exp.Ordered)


def guard_filtered_arguments(tree: exp.Expr) -> None:
    """Rewrite `agg(a / b) FILTER (WHERE c)` so that it aggregates `CASE WHEN c THEN a / b END`, throughout a tree.

    Only arguments that are computed from columns change, and only if the condition is not random. Call this before the
    other rewrite rules."""
    for node in reversed(find_all(tree, exp.Filter)):
        condition = node.expression.this
        if has_random_part(condition):
            continue
        for argument in list(_arguments_of(node.this, is_call=True)):
            is_computed = not isinstance(without_parentheses(argument), exp.Column)
            if is_computed and argument.find(exp.Column) is not None:
                branch = exp.If(this=condition.copy())
                argument.replace(exp.Case(ifs=[branch]))
                branch.set("true", argument)


def _arguments_of(node: exp.Expr, *, is_call: bool) -> Iterator[exp.Expr]:
    """Yield the values that an aggregate call aggregates or sorts by."""
    if isinstance(node, _AROUND_ARGUMENTS):
        for part in node.iter_expressions():
            yield from _arguments_of(part, is_call=is_call and part.arg_key == "this")
    elif is_call or isinstance(node, exp.Tuple):
        for argument in node.iter_expressions():
            yield from _arguments_of(argument, is_call=False)
    else:
        yield node
