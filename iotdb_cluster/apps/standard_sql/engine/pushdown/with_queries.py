"""Puts a WITH query in the place of its name, so that conditions and other rules reach its tables."""

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.pushdown.bindings import Bindings
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import is_repeatable, is_scalar, where_of
from iotdb_cluster.apps.standard_sql.engine.relations import cte_of
from iotdb_cluster.apps.standard_sql.engine.templates import find_all, has_only


def inline_with_queries(tree: exp.Expr, bindings: Bindings) -> None:
    """Replace the names of WITH queries by their definitions, where that is safe.

    A WITH query that summarizes rows stays if it has several readers, because all of them must see the same result.
    """
    for clause in reversed(find_all(tree, exp.With)):
        owner = clause.parent
        if clause.recursive or owner is None:
            continue
        for cte in list(clause.expressions):
            uses = [node for node in find_all(owner, exp.Table) if cte_of(node) is cte]
            if not uses or (len(uses) > 1 and not only_filters(cte.this)):
                continue
            if all(_can_move_to(use, cte, bindings) for use in uses):
                _inline(cte, uses)
        if not clause.expressions:
            clause.pop()


def only_filters(query: exp.Expr) -> bool:
    """Tell whether a query only filters and projects, so that a new row in a table changes none of its other rows.

    That is not so with a sum or a LIMIT. A WITH query that it names in FROM counts as a table, and is not examined.
    """
    if not isinstance(query, exp.Select) or not has_only(query, "expressions", "from_", "where"):
        return False
    if not all(map(is_scalar, [*query.expressions, *where_of(query)])):
        return False
    source = query.args["from_"].this if query.args.get("from_") else None
    return not isinstance(source, exp.Subquery) or (has_only(source, "this", "alias") and only_filters(source.this))


def _can_move_to(use: exp.Table, cte: exp.CTE, bindings: Bindings) -> bool:
    """Tell whether a WITH query's definition can replace its name at `use`. The query must give the same rows however
    often and wherever it runs."""
    if not has_only(use, "this", "alias") or not isinstance(use.parent, exp.From | exp.Join):
        return False
    return isinstance(cte.this, exp.Query) and is_repeatable(cte.this) and bindings.is_self_contained(cte)


def _inline(cte: exp.CTE, uses: list[exp.Table]) -> None:
    for use in uses:
        columns = use.alias_column_names or cte.alias_column_names
        alias = exp.TableAlias(
            this=exp.to_identifier(use.alias_or_name, quoted=True),
            columns=[exp.to_identifier(name, quoted=True) for name in columns],
        )
        use.replace(exp.Subquery(this=cte.this.copy(), alias=alias))
    cte.pop()
