"""Chooses the scan for each table of a query."""

from collections.abc import Sequence
from dataclasses import replace

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.pushdown.aggregates import push_aggregates
from iotdb_cluster.apps.standard_sql.engine.pushdown.conditions import conditions_on
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import (
    clauses_of,
    is_constant,
    is_plain_relation,
    only_reader_of,
    set_where,
    where_of,
)
from iotdb_cluster.apps.standard_sql.engine.pushdown.flattening import flatten_around
from iotdb_cluster.apps.standard_sql.engine.pushdown.joined_keys import with_partners
from iotdb_cluster.apps.standard_sql.engine.pushdown.limits import window_limit, with_row_limit
from iotdb_cluster.apps.standard_sql.engine.pushdown.newest_rows import needs_only_newest
from iotdb_cluster.apps.standard_sql.engine.pushdown.selections import selection_of
from iotdb_cluster.apps.standard_sql.engine.scans.rows import RowScan
from iotdb_cluster.apps.standard_sql.engine.scans.selection import Scan, Selection
from iotdb_cluster.apps.standard_sql.engine.statement import Statement
from iotdb_cluster.apps.standard_sql.engine.tables import TIME, Table


def plan_scans(tree: exp.Expr, tables: Sequence[tuple[exp.Table, Table]], statement: Statement) -> list[Scan]:
    """A scan for each table. The tree loses the conditions that the scans apply, and its aggregates may change."""
    if not tables:
        return []
    takes_clauses = statement.reader.takes_clauses()
    for node, table in tables:
        flatten_around(node, table)

    nodes = [node for node, _ in tables]
    selections: dict[int, Selection] = {}
    for node, table in tables:
        tests_values = takes_clauses and not _may_merge_fields(node, table)
        selection, applied = selection_of(table, conditions_on(node, nodes), statement, tests_values=tests_values)
        selections[id(node)] = selection
        if (select := only_reader_of(node)) is not None:
            removed = set(map(id, applied))
            kept = [each for each in where_of(select) if id(each) not in removed and not _is_true(each, statement)]
            set_where(select, kept)

    names = {identifier.name.lower() for identifier in tree.find_all(exp.Identifier)}
    plain_scans = [RowScan(with_partners(node, selections), _columns_of(node, table, names)) for node, table in tables]
    scans = []
    for node, rows in zip(nodes, plain_scans, strict=True):
        select = only_reader_of(node)
        scans.append(rows if select is None else _scan_for(select, rows, statement, takes_clauses=takes_clauses))
    return scans


def _is_true(condition: exp.Expr, statement: Statement) -> bool:
    """Tools write `1 = 1` for a filter that is not set."""
    return is_constant(condition) and statement.evaluate_once(exp.Select(expressions=[condition.copy()])) == [(True,)]


def _scan_for(select: exp.Select, rows: RowScan, statement: Statement, *, takes_clauses: bool) -> Scan:
    """The smallest scan for a SELECT of one table."""
    table = rows.selection.table
    correlated = _correlated_clauses(select)
    if correlated - {"where"}:
        return rows
    if takes_clauses and not correlated and (limited := with_row_limit(rows, select, statement)) is not None:
        return limited
    if needs_only_newest(select, table):
        return replace(rows, only_newest=True)
    if not takes_clauses:
        return rows
    limit = window_limit(select, table, statement)
    return push_aggregates(select, rows.selection, limit, statement) or replace(rows, limit=limit)


def _may_merge_fields(node: exp.Table, table: Table) -> bool:
    """After USING, the name of a field may stand for a column of another type, which rounds constants differently."""
    select = node.parent_select
    while select is not None:
        for join in select.args.get("joins") or ():
            names = [table.column_named(each.name) for each in join.args.get("using") or ()]
            if join.method == "NATURAL" or any(name in table.fields for name in names):
                return True
        select = select.parent_select
    return False


def _correlated_clauses(select: exp.Select) -> set[str | None]:
    """The clauses that name a table of an outer query."""
    own = ("", select.args["from_"].this.alias_or_name.lower())
    columns = ((clause, each) for clause in clauses_of(select) for each in clause.find_all(exp.Column))
    return {clause.arg_key for clause, each in columns if each.table.lower() not in own}


def _columns_of(node: exp.Table, table: Table, names: set[str]) -> list[str]:
    """The columns whose `names` occur anywhere in the query, or all if the query can reach them without a name."""
    select = node.parent_select
    if select is None or not is_plain_relation(node) or _uses_whole_rows(select, node, table):
        return list(table.schema.names)
    return [name for name in table.schema.names if name.lower() in names] or [TIME]


def _uses_whole_rows(select: exp.Select, node: exp.Table, table: Table) -> bool:
    name = node.alias_or_name.lower()
    for each in select.walk():
        if isinstance(each, exp.Columns | exp.PositionalColumn | exp.Pivot):
            return True
        if isinstance(each, exp.Join) and each.method == "NATURAL":
            return True
        if (
            isinstance(each, exp.Column)
            and not each.table
            and each.name.lower() == name
            and not table.column_named(name)
        ):
            return True
        if isinstance(each, exp.Star) and not isinstance(each.parent, exp.Count):
            qualifier = each.parent.table.lower() if isinstance(each.parent, exp.Column) else ""
            is_in_parentheses = not isinstance(node.parent, exp.From | exp.Join) or node.parent.parent is not select
            if qualifier == name or is_in_parentheses or (not qualifier and each.parent_select is select):
                return True
    return False
