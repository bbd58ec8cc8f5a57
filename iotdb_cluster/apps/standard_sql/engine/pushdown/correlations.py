"""Turns `time = (SELECT max(time) FROM pump q WHERE q.id = p.id)` into a join with a grouped subquery.

That subquery has one row for each tag, and can run first. Its times then bound the scan of the outer table.
"""

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.pushdown.bindings import Bindings
from iotdb_cluster.apps.standard_sql.engine.pushdown.comparisons import is_null_with, sides_of
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import (
    column_in,
    is_constant,
    is_repeatable,
    is_scalar,
    relations_of,
    set_where,
    where_of,
)
from iotdb_cluster.apps.standard_sql.engine.tables import TIME
from iotdb_cluster.apps.standard_sql.engine.templates import has_only, qualified
from iotdb_cluster.types.filters import CompareOp


def join_correlated_bounds(select: exp.Select, bindings: Bindings) -> None:
    """Rewrite as joins the correlated minimum and maximum subqueries with which a SELECT's WHERE compares a `time`
    column. This applies only to a subquery of one table that is correlated by nothing but equal tags or devices.

    An outer row without a matching group would have compared its time with null, so the join may drop that row.
    """
    for condition in where_of(select):
        subqueries = list(condition.find_all(exp.Subquery))
        if len(subqueries) != 1 or not _bounds_a_time(condition, subqueries[0], select, bindings):
            continue
        equalities = _equalities_of(subqueries[0], select, bindings)
        if equalities:
            _join(subqueries[0], equalities, select, bindings)


def _bounds_a_time(condition: exp.Expr, subquery: exp.Subquery, select: exp.Select, bindings: Bindings) -> bool:
    for own, _, other in sides_of(condition):
        if _listed_name(own, select, bindings) == TIME and is_null_with(other, lambda part: part is subquery):
            return True
    return False


def _equalities_of(
    subquery: exp.Subquery, select: exp.Select, bindings: Bindings
) -> list[tuple[exp.Expr, exp.Expr, exp.Expr]]:
    """Return each condition that equates a tag of the subquery with a tag of the SELECT, together with both tags.

    The list is empty unless the subquery is a minimum or maximum that depends on the outer row in no other way.
    """
    inner = subquery.this
    if not has_only(subquery, "this") or not isinstance(inner, exp.Select) or not is_repeatable(inner):
        return []
    if not has_only(inner, "expressions", "from_", "where") or len(inner.expressions) != 1:
        return []
    relations = relations_of(inner)
    value = inner.expressions[0].unalias()
    if len(relations) != 1 or bindings.table_of(relations[0]) is None or not _is_one_extreme(value):
        return []
    if bindings.only_relation_of(value) is not relations[0]:
        return []
    equalities = []
    for condition in where_of(inner):
        if is_constant(condition) or (is_scalar(condition) and bindings.only_relation_of(condition) is relations[0]):
            continue
        pairs = [
            (condition, own, other)
            for own, operator, other in sides_of(condition)
            if operator is CompareOp.EQ and _is_key(own, inner, bindings) and _is_key(other, select, bindings)
        ]
        if not pairs:
            return []
        equalities += pairs
    return equalities


def _is_one_extreme(value: exp.Expr) -> bool:
    """Tell whether a value has a form like `max(x)` or `max(x) - interval '1 hour'`, which is null without rows."""
    functions = list(value.find_all(exp.AggFunc))
    if len(functions) != 1 or not isinstance(functions[0], exp.Min | exp.Max) or value.find(exp.Window) is not None:
        return False
    has_other_columns = len(list(value.find_all(exp.Column))) > len(list(functions[0].find_all(exp.Column)))
    return not has_other_columns and is_null_with(value, lambda part: part is functions[0])


def _listed_name(node: exp.Expr, select: exp.Select, bindings: Bindings) -> str | None:
    relation = bindings.relation_of(node) if isinstance(node, exp.Column) else None
    table = bindings.table_of(relation) if relation is not None and relation.parent_select is select else None
    return None if table is None else column_in(node, table)


def _is_key(node: exp.Expr, select: exp.Select, bindings: Bindings) -> bool:
    relation = bindings.only_relation_of(node)
    table = None if relation is None else bindings.table_of(relation)
    return table is not None and _listed_name(node, select, bindings) in table.keys


def _join(
    subquery: exp.Subquery,
    equalities: list[tuple[exp.Expr, exp.Expr, exp.Expr]],
    select: exp.Select,
    bindings: Bindings,
) -> None:
    inner = subquery.this
    alias = bindings.new_name("bounds")
    value_name = bindings.new_name("bound")
    items = [exp.alias_(inner.expressions[0].unalias(), value_name, quoted=True)]
    conditions: list[exp.Expr] = []
    for _, own, other in equalities:
        key_name = bindings.new_name("key")
        items.append(exp.alias_(own, key_name, quoted=True))
        conditions.append(exp.EQ(this=other.copy(), expression=qualified(alias, key_name)))
    moved = {id(condition) for condition, _, _ in equalities}
    set_where(inner, [condition for condition in where_of(inner) if id(condition) not in moved])
    inner.set("expressions", items)
    inner.set("group", exp.Group(expressions=[own.copy() for _, own, _ in equalities]))

    subquery.replace(qualified(alias, value_name))
    relation = exp.Subquery(this=inner, alias=exp.TableAlias(this=exp.to_identifier(alias, quoted=True)))
    select.append("joins", exp.Join(this=relation))
    set_where(select, [*where_of(select), *conditions])
