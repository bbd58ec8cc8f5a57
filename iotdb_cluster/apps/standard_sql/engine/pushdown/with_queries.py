"""Puts a WITH query in the place of its name, so that conditions and other rules reach its tables."""

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.pushdown.bindings import Bindings
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import has_only, is_repeatable, is_scalar, where_of
from iotdb_cluster.apps.standard_sql.engine.relations import cte_of
from iotdb_cluster.apps.standard_sql.engine.tables import Table


def inline_with_queries(tree: exp.Expr, bindings: Bindings) -> None:
    """One that summarizes rows stays if it has several readers, because all of them must see the same result."""
    for clause in reversed(list(tree.find_all(exp.With))):
        owner = clause.parent
        if clause.recursive or owner is None:
            continue
        for cte in list(clause.expressions):
            uses = [node for node in owner.find_all(exp.Table) if cte_of(node) is cte]
            if not uses or (len(uses) > 1 and not only_filters(cte.this)):
                continue
            if all(_can_move_to(use, cte, bindings) for use in uses):
                _inline(cte, uses, bindings)
        if not clause.expressions:
            clause.pop()


def only_filters(query: exp.Expr) -> bool:
    """True if a new row of a table changes no other row of a query. It would with a sum or a LIMIT."""
    if not isinstance(query, exp.Select) or not has_only(query, "expressions", "from_", "where"):
        return False
    if not all(map(is_scalar, [*query.expressions, *where_of(query)])):
        return False
    source = query.args["from_"].this if query.args.get("from_") else None
    return not isinstance(source, exp.Subquery) or (has_only(source, "this", "alias") and only_filters(source.this))


def _can_move_to(use: exp.Table, cte: exp.CTE, bindings: Bindings) -> bool:
    """True if each name in the WITH query means the same in its new place, and its rows are the same in each run."""
    if not has_only(use, "this", "alias") or not isinstance(use.parent, exp.From | exp.Join):
        return False
    if not isinstance(cte.this, exp.Query) or not is_repeatable(cte.this) or not bindings.is_self_contained(cte):
        return False
    # DuckDB lets a WITH query have more names than columns, but not a subquery.
    if cte.alias_column_names and (use.alias_column_names or bindings.outputs(use) is None):
        return False
    own = {id(inner) for inner in cte.this.find_all(exp.CTE)}
    for node in cte.this.find_all(exp.Table):
        is_bare_name = isinstance(node.this, exp.Identifier) and not node.db
        if not is_bare_name or id(cte_of(node)) in own or isinstance(bindings.source_of(node), Table):
            continue
        namesake = exp.Table(this=node.this.copy())
        namesake.parent = use.parent
        if cte_of(namesake) is not cte_of(node):
            return False
    return True


def _inline(cte: exp.CTE, uses: list[exp.Table], bindings: Bindings) -> None:
    for node in cte.this.find_all(exp.Table):
        if isinstance(table := bindings.source_of(node), Table):
            # In its new place, the bare name could be that of a WITH query.
            node.set("db", exp.to_identifier(table.schema_name, quoted=True))
    for use in uses:
        columns = use.alias_column_names or cte.alias_column_names
        alias = exp.TableAlias(
            this=exp.to_identifier(use.alias_or_name, quoted=True),
            columns=[exp.to_identifier(name, quoted=True) for name in columns],
        )
        use.replace(exp.Subquery(this=cte.this.copy(), alias=alias))
    cte.pop()
