"""Finds the conditions that a row of a table must meet to have an effect on the result.

They come from WHERE and ON of the SELECT that reads the table, and from outer queries that get its rows unchanged.
"""

from collections.abc import Iterator, Sequence

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import (
    conjuncts,
    has_only,
    is_constant,
    is_plain_relation,
    is_scalar,
    where_of,
)
from iotdb_cluster.apps.standard_sql.engine.relations import cte_of
from iotdb_cluster.apps.standard_sql.engine.tables import TIME
from iotdb_cluster.apps.standard_sql.engine.templates import column, without_parentheses

_NULL_REJECTING = (exp.EQ, exp.NEQ, exp.GT, exp.GTE, exp.LT, exp.LTE, exp.Between, exp.In, exp.Like, exp.RegexpLike)


def conditions_on(relation: exp.Expr, tables: Sequence[exp.Table]) -> list[exp.Expr]:
    """The conditions on a table or subquery in FROM. `tables` are the nodes of all the user's tables.

    The qualifiers of their columns do not count. A condition with a column that the relation lacks is about another
    relation. Those of the relation's own SELECT are nodes of the tree, and no copies.
    """
    clause = relation.parent
    select = clause.parent if isinstance(clause, exp.From | exp.Join) else None
    if not isinstance(select, exp.Select) or not is_plain_relation(relation):
        return []
    joins: list[exp.Join] = select.args.get("joins") or []
    if not joins:
        own = [each for each in where_of(select) if _is_about(each, relation, allows_bare=True)]
        return [*own, *_inherited(select, tables)]
    if not all(map(is_known_join, joins)) or (isinstance(clause, exp.Join) and clause.method == "ASOF"):
        # An ASOF join chooses the nearest row. Without that row, it would choose another one.
        return []

    # With USING, a name without a qualifier may mean the column of two other tables.
    allows_bare = len(joins) == 1 or not any(join.args.get("using") or join.method == "NATURAL" for join in joins)
    has_right_join = any(join.side in ("RIGHT", "FULL") for join in joins)
    is_optional = has_right_join or (isinstance(clause, exp.Join) and clause.side == "LEFT")

    found = [each for each in where_of(select) if _is_about(each, relation, allows_bare=allows_bare)]
    if not has_right_join:
        inner_joins = [join for join in joins if not join.side and join.method != "ASOF"]
        for join in inner_joins:
            found += [each for each in conjuncts(join.args.get("on")) if _is_about(each, relation, allows_bare=False)]
    if is_optional:
        # An outer join fills in nulls for a row that is not read. The condition must reject these, too.
        found = [each for each in found if _rejects_null(each)]
    if is_optional and not has_right_join:
        assert clause is not None
        found += [each for each in conjuncts(clause.args.get("on")) if _is_about(each, relation, allows_bare=False)]
    if not has_right_join and any(relation is table for table in tables):
        found += _of_equal_times(relation, select, tables)
    return found


def is_known_join(join: exp.Join) -> bool:
    return (
        has_only(join, "this", "on", "using", "side", "kind", "method")
        and join.kind in ("", "INNER", "OUTER", "CROSS")
        and (join.method in ("", "NATURAL") or (join.method == "ASOF" and join.side in ("", "LEFT")))
    )


def _is_about(condition: exp.Expr, relation: exp.Expr, *, allows_bare: bool) -> bool:
    qualifiers = {each.table.lower() for each in condition.find_all(exp.Column)}
    allowed = {relation.alias_or_name.lower(), ""} if allows_bare else {relation.alias_or_name.lower()} - {""}
    return bool(qualifiers) and qualifiers <= allowed and is_scalar(condition)


def _rejects_null(condition: exp.Expr) -> bool:
    if not isinstance(condition, _NULL_REJECTING) or not isinstance(condition.this, exp.Column):
        return False
    others = [each for each in condition.iter_expressions() if each.arg_key != "this"]
    # `<> ALL` of an empty array is true even for null.
    return all(is_constant(each) and not isinstance(each, exp.All) for each in others)


def _of_equal_times(relation: exp.Expr, select: exp.Select, tables: Sequence[exp.Table]) -> Iterator[exp.Expr]:
    """With `a.time = b.time`, the bounds of `a.time` in WHERE also hold for `b.time`."""
    joins: list[exp.Join] = select.args["joins"]
    relations = [select.args["from_"].this, *[join.this for join in joins]]
    partners = [each for each in relations if each is not relation and any(each is table for table in tables)]
    usable = [join for join in joins if join.method != "ASOF" and (not join.side or join.this is relation)]
    equalities = [*where_of(select), *[each for join in usable for each in conjuncts(join.args.get("on"))]]
    pairs = [_equated_tables(each) for each in equalities]
    is_using_time = len(joins) == 1 and any(
        name.name.lower() == TIME for join in usable for name in join.args.get("using") or ()
    )

    for partner in filter(is_plain_relation, partners):
        if is_using_time or {relation.alias_or_name.lower(), partner.alias_or_name.lower()} in pairs:
            for condition in where_of(select):
                is_bound = _rejects_null(condition) and condition.this.name.lower() == TIME
                if is_bound and _is_about(condition, partner, allows_bare=False):
                    yield condition


def _equated_tables(condition: exp.Expr) -> set[str]:
    """The qualifiers in `a.time = b.time`."""
    sides = [condition.this, condition.expression] if isinstance(condition, exp.EQ) else []
    return {side.table.lower() for side in sides if isinstance(side, exp.Column) and side.name.lower() == TIME}


def _inherited(select: exp.Select, tables: Sequence[exp.Table]) -> Iterator[exp.Expr]:
    """The conditions of the outer query, if this SELECT only filters rows and computes columns."""
    if not has_only(select, "expressions", "from_", "where", "with_") or not all(map(is_scalar, select.expressions)):
        return
    outer = only_use_of(select)
    if outer is None:
        return
    for condition in conditions_on(outer, tables):
        origins = {each.name: origin_of(each.name, select) for each in condition.find_all(exp.Column)}
        if None not in origins.values():
            holder = exp.Paren(this=condition.copy())
            for each in list(holder.find_all(exp.Column)):
                each.replace(column(origins[each.name] or ""))
            yield holder.this


def only_use_of(select: exp.Select) -> exp.Expr | None:
    """The subquery around a SELECT, or the only reference to it if it is a WITH query."""
    parent = select.parent
    if isinstance(parent, exp.Subquery):
        return parent
    if not isinstance(parent, exp.CTE) or parent.alias_column_names:
        return None
    assert isinstance(parent.parent, exp.With)
    uses = [node for node in select.root().find_all(exp.Table) if cte_of(node) is parent]
    return uses[0] if len(uses) == 1 and not parent.parent.recursive else None


def origin_of(name: str, select: exp.Select) -> str | None:
    """The column of FROM that a SELECT returns unchanged under a name."""
    stars = [item for item in select.expressions if item.is_star]
    named = [item for item in select.expressions if item.alias_or_name.lower() == name.lower()]
    if len(stars) + len(named) != 1:
        return None
    if stars:
        star = stars[0].this if isinstance(stars[0], exp.Column) else stars[0]
        return name if isinstance(star, exp.Star) and has_only(star) else None
    value = without_parentheses(named[0].unalias())
    relation = select.args["from_"].this
    return value.name if isinstance(value, exp.Column) and _is_about(value, relation, allows_bare=True) else None
