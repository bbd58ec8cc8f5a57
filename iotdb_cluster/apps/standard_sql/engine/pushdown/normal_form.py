"""Brings a query into one form, so that the other rules need to know only one spelling of each thing."""

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.pushdown.bindings import Bindings
from iotdb_cluster.apps.standard_sql.engine.pushdown.comparisons import rejects_null
from iotdb_cluster.apps.standard_sql.engine.pushdown.correlations import join_correlated_bounds
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import (
    conjuncts,
    is_constant,
    is_scalar,
    joins_of,
    set_where,
    where_of,
)
from iotdb_cluster.apps.standard_sql.engine.pushdown.joins import keeps_right_rows
from iotdb_cluster.apps.standard_sql.engine.pushdown.merging import merge_subqueries
from iotdb_cluster.apps.standard_sql.engine.pushdown.with_queries import inline_with_queries
from iotdb_cluster.apps.standard_sql.engine.statement import Statement
from iotdb_cluster.apps.standard_sql.engine.templates import find_all, without_parentheses


def normalize(tree: exp.Expr, bindings: Bindings, statement: Statement) -> None:
    """Simplify a query's tree in place, without changing its result, so that the other pushdown rules meet fewer forms.

    Where possible, this inlines WITH queries, merges subqueries, turns outer joins into inner joins, evaluates constant
    conditions, and turns correlated time bounds into joins."""
    inline_with_queries(tree, bindings)
    for select in find_all(tree, exp.Select):
        _drop_columns_of_exists(select)
        _drop_needless_outer_joins(select, bindings)
    merge_subqueries(tree, bindings, statement)
    for select in find_all(tree, exp.Select):
        _fold_constant_conditions(select, statement)
        join_correlated_bounds(select, bindings)


def truth_of(constant: exp.Expr, statement: Statement) -> bool | None:
    """Tell whether a constant condition is true, counting null as false. Returns None if the constant is not a boolean,
    or if evaluating it raises an error."""
    match statement.evaluate_once(exp.Select(expressions=[constant.copy()])):
        case [(bool(truth),)]:
            return truth
        case [(None,)]:
            return False
    return None


def _drop_columns_of_exists(select: exp.Select) -> None:
    """Replace the selected columns of a subquery in EXISTS with a constant, because EXISTS needs none of them. This is
    done only if all are plain columns, and the subquery has no DISTINCT, GROUP BY or ORDER BY."""
    if not isinstance(select.parent, exp.Exists) or any(map(select.args.get, ("distinct", "group", "order"))):
        return
    if all(isinstance(item.unalias(), exp.Column) for item in select.expressions):
        select.set("expressions", [exp.alias_(exp.Literal.number(1), "one")])


def _drop_needless_outer_joins(select: exp.Select, bindings: Bindings) -> None:
    """Turn a LEFT JOIN into an inner join if WHERE is known to drop the rows that the join fills with nulls. ASOF joins
    stay as they are, and so does a SELECT with a RIGHT or FULL join."""
    joins = [join for join in joins_of(select) if join.side == "LEFT" and not join.method]
    if not joins or keeps_right_rows(select):
        return
    conditions = [condition for condition in where_of(select) if is_scalar(condition) and rejects_null(condition)]
    required = [bindings.only_relation_of(condition) for condition in conditions]
    for join in joins:
        if any(relation is join.this for relation in required):
            join.set("side", None)
            join.set("kind", None)


def _fold_constant_conditions(select: exp.Select, statement: Statement) -> None:
    """Evaluate the constant parts of WHERE, and remove some that have no effect.

    Tools write `1 = 1` or `$1 IS NULL OR time > $1` for a filter that may be unset.
    """
    conditions = where_of(select)
    if any(is_constant(condition) or isinstance(condition, exp.Or) for condition in conditions):
        set_where(select, [part for condition in conditions for part in _folded(condition, statement)])


def _folded(condition: exp.Expr, statement: Statement) -> list[exp.Expr]:
    """Return simpler conditions that together equal a condition. The list is empty if its constant parts show that it
    always holds."""
    choices = list(condition.flatten(unnest=False)) if isinstance(condition, exp.Or) else [condition]
    remaining = []
    for choice in choices:
        constants = [part for part in conjuncts(choice) if is_constant(part)]
        truths = [truth_of(constant, statement) for constant in constants]
        if len(truths) == len(conjuncts(choice)) and all(truths):
            return []
        if False not in truths:
            remaining.append(choice)
    if len(remaining) != 1 or len(choices) == 1:
        return [condition]
    return [folded for part in conjuncts(without_parentheses(remaining[0])) for folded in _folded(part, statement)]
