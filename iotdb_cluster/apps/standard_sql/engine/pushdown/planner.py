"""Chooses the scan for each table of a query."""

from dataclasses import replace

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.pushdown.aggregates import push_aggregates
from iotdb_cluster.apps.standard_sql.engine.pushdown.bindings import Bindings
from iotdb_cluster.apps.standard_sql.engine.pushdown.conditions import Requirements, requirements_of
from iotdb_cluster.apps.standard_sql.engine.pushdown.early_queries import Runner
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import conjuncts, joins_of, set_on, set_where, where_of
from iotdb_cluster.apps.standard_sql.engine.pushdown.limits import window_limit, with_row_limit
from iotdb_cluster.apps.standard_sql.engine.pushdown.newest_rows import limit_of_each_device
from iotdb_cluster.apps.standard_sql.engine.pushdown.partners import run_small_sides, with_partners
from iotdb_cluster.apps.standard_sql.engine.pushdown.selections import selection_of
from iotdb_cluster.apps.standard_sql.engine.pushdown.table_uses import TableUse, needed_columns
from iotdb_cluster.apps.standard_sql.engine.relations import named_tables
from iotdb_cluster.apps.standard_sql.engine.scans.rows import RowScan
from iotdb_cluster.apps.standard_sql.engine.scans.selection import Scan, Selection
from iotdb_cluster.apps.standard_sql.engine.statement import Statement
from iotdb_cluster.apps.standard_sql.engine.tables import Table
from iotdb_cluster.apps.standard_sql.engine.templates import find_all


def plan_scans(tree: exp.Expr, bindings: Bindings, statement: Statement, runner: Runner) -> dict[int, Scan]:
    """Return a scan for each of the user's tables in a normalized tree, by the `id` of the table's node.

    The conditions that the scans apply are removed from the tree. Its aggregates may change, and its small parts may be
    replaced by their rows.
    """
    if len(find_all(tree, exp.Select)) > 1 or find_all(tree, exp.Join):
        run_small_sides(tree, bindings, statement, runner)
    sources = [(node, bindings.source_of(node)) for node in named_tables(tree)]
    uses = [TableUse(node, table, bindings, statement) for node, table in sources if isinstance(table, Table)]
    if not uses:
        return {}
    selections = _selections(uses, runner)
    plain_scans = [RowScan(selections[id(use.node)], needed_columns(use.node, use.table)) for use in uses]

    # Only one table of a join can count its rows for `count(*)`. That should be the large one.
    pairs = sorted(zip(uses, plain_scans, strict=True), key=lambda pair: _likely_size(pair[1].selection), reverse=True)
    return {id(use.node): _smallest_scan(use, rows) for use, rows in pairs}


def _selections(uses: list[TableUse], runner: Runner) -> dict[int, Selection]:
    """Return the devices, times and value tests to scan for each table, by the `id` of the table's node.

    The conditions that the scans apply exactly are removed from the query. That happens only at the end, because the
    conditions also determine which rows matter on the other side of a join."""
    required: list[Requirements] = [requirements_of(use.node, use.bindings) for use in uses]
    own: dict[int, Selection] = {}
    applied: list[exp.Expr] = []
    for use, requirements in zip(uses, required, strict=True):
        own[id(use.node)], exact = selection_of(use.table, requirements.conditions, use.statement)
        removable = set(map(id, requirements.removable))
        applied += [condition for condition in exact if id(condition) in removable]
    selections = {}
    for use, requirements in zip(uses, required, strict=True):
        selections[id(use.node)] = with_partners(own[id(use.node)], requirements.links, own, use, runner)
    _remove(applied)
    return selections


def _remove(conditions: list[exp.Expr]) -> None:
    removed = set(map(id, conditions))
    selects = {id(select): select for condition in conditions if (select := condition.parent_select) is not None}
    for select in selects.values():
        set_where(select, [condition for condition in where_of(select) if id(condition) not in removed])
        for join in joins_of(select):
            if (on := join.args.get("on")) is not None:
                set_on(join, [condition for condition in conjuncts(on) if id(condition) not in removed])


def _likely_size(selection: Selection) -> tuple[bool, int]:
    """Return a sort key that is greater for a selection that probably has more rows.

    A small lookup table, such as a list of machines, usually has no time range and few measurement columns."""
    return selection.times.has_first or selection.times.has_last, len(selection.table.fields)


def _smallest_scan(use: TableUse, rows: RowScan) -> Scan:
    if not use.is_plain:
        return rows
    if (limited := with_row_limit(rows, use)) is not None:
        return limited
    device_limit = limit_of_each_device(use)
    if device_limit is not None:
        return replace(rows, device_limit=device_limit)
    limit = window_limit(use)
    return push_aggregates(use, rows.selection, limit) or replace(rows, limit=limit)
