"""Merges a subquery that only chooses rows and columns of a table into the SELECT that reads it.

BI tools wrap a table in this way. After the merge, the rules for aggregates and limits see the table itself.
"""

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.pushdown.conditions import only_use_of
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import (
    clauses_of,
    column_in,
    has_only,
    is_scalar,
    is_transparent,
    only_reader_of,
    set_where,
    unqualified,
    where_of,
)
from iotdb_cluster.apps.standard_sql.engine.tables import Table


def flatten_around(node: exp.Table, table: Table) -> None:
    """Move the node of a table outwards, as far as that changes no result."""
    while (inner := only_reader_of(node)) is not None and (use := only_use_of(inner)) is not None:
        outer = only_reader_of(use)
        names = _passed_columns(inner, node, table)
        if outer is None or names is None or not use.alias_or_name or not _names_only(names, outer, use, table):
            return
        set_where(outer, [*map(unqualified, where_of(inner)), *where_of(outer)])
        if isinstance(cte := inner.parent, exp.CTE):
            clause = cte.parent
            assert clause is not None
            (cte if len(clause.expressions) > 1 else clause).pop()
        if not inner.is_star:
            items = [map(unqualified, inner.expressions) if item.is_star else [item] for item in outer.expressions]
            outer.set("expressions", [each for expanded in items for each in expanded])
        node.set("alias", exp.TableAlias(this=exp.to_identifier(use.alias_or_name, quoted=True)))
        # In its new place, the bare name could be that of a WITH query.
        node.set("db", exp.to_identifier(table.schema_name, quoted=True))
        use.replace(node)


def _passed_columns(inner: exp.Select, node: exp.Table, table: Table) -> set[str] | None:
    """The columns that a SELECT returns. None if it does more than filter, or names anything but its table."""
    if not has_only(inner, "expressions", "from_", "where") or not all(map(is_scalar, where_of(inner))):
        return None
    for each in inner.find_all(exp.Column):
        if each.table.lower() not in ("", node.alias_or_name.lower()) or table.column_named(each.name) is None:
            return None
    items = inner.expressions
    if len(items) == 1 and _is_plain_star(items[0]):
        return set(table.schema.names)
    names = {item.alias_or_name for item in items if column_in(item.unalias(), table) == item.alias_or_name}
    return names if len(names) == len(items) else None


def _names_only(names: set[str], outer: exp.Select, use: exp.Expr, table: Table) -> bool:
    """True if nothing in the outer SELECT would find the other columns of the table."""
    for clause in clauses_of(outer):
        if not is_transparent(clause):
            return False
        for each in clause.find_all(exp.Column):
            name = table.column_named(each.name)
            if name not in names and (name is not None or each.name.lower() == use.alias_or_name.lower()):
                return False
        for star in clause.find_all(exp.Star):
            if not _is_plain_star(star) or not (star is clause or isinstance(star.parent, exp.Count)):
                return False
    return True


def _is_plain_star(node: exp.Expr) -> bool:
    return isinstance(node, exp.Star) and has_only(node)
