"""Determines how the joins of a SELECT treat one of its relations, such as a table.

It finds the conditions of WHERE and ON that can drop the relation's rows, and whether an outer join may fill the
relation's columns with nulls. The pushdown needs both to decide which rows a scan may leave out.
"""

from collections.abc import Iterator
from typing import NamedTuple

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import conjuncts, joins_of, where_of
from iotdb_cluster.apps.standard_sql.engine.templates import has_only


class Filter(NamedTuple):
    """A condition that can drop the rows of a relation."""

    condition: exp.Expr
    must_reject_null: bool
    """Whether a scan may apply the condition only if the condition fails for nulls.

    This is so if an outer join would fill in nulls for the rows that the scan leaves out."""


def select_around(relation: exp.Expr) -> exp.Select | None:
    """Return the SELECT that has this relation in its FROM or in a JOIN. Returns None if there is none, or if the
    SELECT has a kind of join that the pushdown does not know."""
    clause = relation.parent
    select = clause.parent if isinstance(clause, exp.From | exp.Join) and clause.this is relation else None
    if not isinstance(select, exp.Select) or select.args.get("laterals"):
        return None
    return select if all(map(_is_known, joins_of(select))) else None


def _is_known(join: exp.Join) -> bool:
    return (
        has_only(join, "this", "on", "side", "kind", "method")
        and join.kind in ("", "INNER", "OUTER", "CROSS")
        and (not join.method or (join.method == "ASOF" and join.side in ("", "LEFT")))
    )


def keeps_right_rows(select: exp.Select) -> bool:
    return any(join.side in ("RIGHT", "FULL") for join in joins_of(select))


def is_optional(relation: exp.Expr) -> bool:
    """Tell whether an outer join may fill the columns of a relation with nulls."""
    select = select_around(relation)
    return select is None or keeps_right_rows(select) or _own_side(relation) == "LEFT"


def is_nearest_partner(relation: exp.Expr) -> bool:
    """Tell whether a relation is the right side of an ASOF join, which chooses the nearest of the relation's rows.

    If a scan left out that row, the join would choose another one.
    """
    return isinstance(relation.parent, exp.Join) and relation.parent.method == "ASOF"


def binding_joins(relation: exp.Expr, select: exp.Select) -> list[exp.Join]:
    """Return the joins that drop a row of the relation if the row has no match. If the SELECT has any RIGHT or FULL
    join, the list is empty. For the right side of an ASOF join, it has only that join."""
    if keeps_right_rows(select):
        return []
    if is_nearest_partner(relation):
        return [join for join in joins_of(select) if join is relation.parent]
    return [join for join in joins_of(select) if join is relation.parent or not join.side]


def filters_in(select: exp.Select, relation: exp.Expr) -> Iterator[Filter]:
    """Yield the conditions of WHERE and ON that a relation's row must pass to reach the result. They may also involve
    the columns of other relations.

    Only the ON of `binding_joins` counts, without the inequality of an ASOF join. WHERE is left out for the right side
    of an ASOF join."""
    may_be_null = is_optional(relation)
    if not is_nearest_partner(relation):
        for condition in where_of(select):
            yield Filter(condition, may_be_null)
    for join in binding_joins(relation, select):
        for condition in conjuncts(join.args.get("on")):
            # The one inequality of an ASOF join chooses the nearest row, and the join cannot do without it.
            if join.method != "ASOF" or isinstance(condition, exp.EQ):
                yield Filter(condition, may_be_null and join is not relation.parent)


def _own_side(relation: exp.Expr) -> str:
    return relation.parent.side if isinstance(relation.parent, exp.Join) else ""
