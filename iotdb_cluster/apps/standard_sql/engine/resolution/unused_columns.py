"""Removes unused columns from the subqueries of a resolved tree.

A star may stand for thousands of columns, and each later step would spend time on each of them.
"""

from collections.abc import Iterator, Sequence

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.function_kinds import is_aggregate
from iotdb_cluster.apps.standard_sql.engine.relations import cte_of, parts_of
from iotdb_cluster.apps.standard_sql.engine.resolution.keys import sort_keys
from iotdb_cluster.apps.standard_sql.engine.templates import find_all, has_only, nodes_in

_CLAUSES = (
    *("with_", "expressions", "from_", "joins", "where", "windows", "qualify"),
    *("distinct", "order", "limit", "offset"),
)
"""The clauses that a subquery's SELECT may have, if its unused columns are to be removed.

GROUP BY is not among them, because DuckDB must still refuse a column that is not grouped.
"""


def drop_unused_columns(tree: exp.Expr) -> None:
    """Remove the columns of subqueries that nothing reads.

    Only plain column references are removed, because an expression may fail or, like `unnest`, return several rows.
    """
    queries = [(selects, aliases) for query, aliases in _read_by_name(tree) if (selects := _narrowable_parts(query))]
    has_changed = bool(queries)
    while has_changed:
        # A dropped column may have been the only reader of another one.
        has_changed = False
        used = {(column.table, column.name) for column in find_all(tree, exp.Column)}
        for selects, aliases in queries:
            has_changed |= _narrow(selects, {name for alias, name in used if alias in aliases})


def _read_by_name(tree: exp.Expr) -> Iterator[tuple[exp.Expr, set[str]]]:
    """Yield the subqueries and WITH queries whose columns are read by name rather than by position, each with the
    aliases under which outer queries read it."""
    nodes = find_all(tree, exp.Subquery, exp.Lateral, exp.CTE, exp.Table, exp.Exists)
    tables = [node for node in nodes if isinstance(node, exp.Table)]
    for node in nodes:
        if isinstance(node, exp.Exists):
            yield node.this, set()
        is_relation = node.alias and isinstance(node.parent, exp.From | exp.Join | exp.With)
        if isinstance(node, exp.Table) or not is_relation:
            continue
        readers = [table for table in tables if cte_of(table) is node] if isinstance(node, exp.CTE) else [node]
        if not any(each.alias_column_names for each in (node, *readers)):
            yield node.this, {reader.alias for reader in readers}


def _narrowable_parts(query: exp.Expr) -> list[exp.Expr]:
    """Return the SELECTs from which unused columns may be removed: the query itself, or the operands of a UNION ALL.

    The list is empty if the rows may depend on a column that nothing reads.
    """
    while isinstance(query, exp.Subquery) and has_only(query, "this"):
        query = query.this
    parts = parts_of(query)
    unions = [part.parent for part in parts[1:]]
    if not all(isinstance(union, exp.Union) and has_only(union, "this", "expression") for union in unions):
        return []
    has_one_width = len({len(part.expressions) for part in parts}) == 1
    return parts if has_one_width and all(map(_keeps_its_rows, parts)) else []


def _keeps_its_rows(select: exp.Expr) -> bool:
    if not isinstance(select, exp.Select) or not has_only(select, *_CLAUSES):
        return False
    distinct = select.args.get("distinct")
    if distinct is not None and not distinct.args.get("on"):
        return False
    # ORDER BY ALL reads each column.
    if any(isinstance(key, exp.Var) for key in sort_keys(select)):
        return False
    computed = [item for item in select.expressions if not isinstance(item, exp.Column)]
    return not any(is_aggregate(part) for item in computed for part in nodes_in(item))


def _narrow(selects: Sequence[exp.Expr], used_names: set[str]) -> bool:
    """Remove the unused plain columns of the SELECTs, and tell whether any was removed. A SELECT keeps at least one."""
    columns = list(zip(*[select.expressions for select in selects], strict=True))
    keys = [key for select in selects for key in sort_keys(select) if key.is_int]
    positions = {int(key.to_py()) for key in keys}
    if not all(1 <= position <= len(columns) for position in positions):
        return False
    kept = [
        position
        for position, items in enumerate(columns, 1)
        if position in positions or items[0].alias_or_name in used_names or not all(map(_is_plain, items))
    ] or [1]
    if len(kept) == len(columns):
        return False
    for key in keys:
        key.replace(exp.Literal.number(kept.index(int(key.to_py())) + 1))
    for select in selects:
        select.set("expressions", [select.expressions[position - 1] for position in kept])
    return True


def _is_plain(item: exp.Expr) -> bool:
    return isinstance(item.unalias(), exp.Column)
