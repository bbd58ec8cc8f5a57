"""Chooses the scan for each table of a query."""

from collections.abc import Sequence
from dataclasses import replace

from sqlglot import exp

from iotdb_cluster.standard_sql.engine.pushdown.aggregates import push_aggregates
from iotdb_cluster.standard_sql.engine.pushdown.conditions import conditions_on
from iotdb_cluster.standard_sql.engine.pushdown.expressions import (
    clauses_of,
    is_plain_relation,
    only_reader_of,
    where_of,
)
from iotdb_cluster.standard_sql.engine.pushdown.newest_rows import needs_only_newest
from iotdb_cluster.standard_sql.engine.pushdown.selections import is_selecting, selection_of
from iotdb_cluster.standard_sql.engine.scans import RowScan, Scan
from iotdb_cluster.standard_sql.engine.statement import Statement
from iotdb_cluster.standard_sql.engine.tables import TIME, Table


def plan_scans(
    tree: exp.Expr, tables: Sequence[tuple[exp.Table, Table]], statement: Statement, zone: str
) -> list[Scan]:
    """A scan for each table. A SELECT whose aggregates are pushed down is changed in the tree."""
    nodes = [node for node, _ in tables]
    names = {identifier.name.lower() for identifier in tree.find_all(exp.Identifier)}
    scans: list[Scan] = []
    for node, table in tables:
        selection, is_exact = selection_of(table, conditions_on(node, nodes), statement)
        rows = RowScan(selection, _columns_of(node, table, names))
        select = only_reader_of(node)
        if select is None or not is_exact or not _has_only_own_columns(select, node):
            scans.append(rows)
        elif (partials := push_aggregates(select, selection, statement, zone)) is not None:
            scans.append(partials)
        else:
            applies_where = all(is_selecting(each, table) for each in where_of(select))
            scans.append(replace(rows, only_newest=applies_where and needs_only_newest(select, table)))
    return scans


def _has_only_own_columns(select: exp.Select, node: exp.Table) -> bool:
    """False if the SELECT names a table of an outer query."""
    qualifiers = {each.table.lower() for clause in clauses_of(select) for each in clause.find_all(exp.Column)}
    return qualifiers <= {"", node.alias_or_name.lower()}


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
