"""Chooses the scan for each table of a query."""

from dataclasses import replace
from typing import NamedTuple

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.pushdown.aggregates import push_aggregates
from iotdb_cluster.apps.standard_sql.engine.pushdown.bindings import Bindings
from iotdb_cluster.apps.standard_sql.engine.pushdown.conditions import Requirements, requirements_of
from iotdb_cluster.apps.standard_sql.engine.pushdown.early_queries import Runner
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import conjuncts, joins_of, set_on, set_where, where_of
from iotdb_cluster.apps.standard_sql.engine.pushdown.limits import window_limit, with_row_limit
from iotdb_cluster.apps.standard_sql.engine.pushdown.newest_rows import drop_needless_distinct, limit_of_each_device
from iotdb_cluster.apps.standard_sql.engine.pushdown.partners import run_small_sides, with_partners
from iotdb_cluster.apps.standard_sql.engine.pushdown.selections import selection_of
from iotdb_cluster.apps.standard_sql.engine.pushdown.table_uses import TableUse, needed_columns
from iotdb_cluster.apps.standard_sql.engine.relations import named_tables
from iotdb_cluster.apps.standard_sql.engine.scans.rows import RowScan
from iotdb_cluster.apps.standard_sql.engine.scans.selection import Scan, Selection
from iotdb_cluster.apps.standard_sql.engine.statement import Statement
from iotdb_cluster.apps.standard_sql.engine.tables import Table
from iotdb_cluster.apps.standard_sql.engine.templates import find_all, nodes_in


class OnlyScan(NamedTuple):
    """The scan of a query that reads one table, if nothing but the query's conditions has decided its selection."""

    scan: Scan
    removed: list[exp.Expr]
    """The conditions that the scan applies in place of the query."""
    kept: list[exp.Expr]
    """Copies of the other conditions from which the selection follows."""
    remaining_nodes: list[exp.Expr]
    """All nodes of the query that DuckDB will run."""


class Pushdown(NamedTuple):
    scans: dict[int, Scan]
    """The scan for each of the user's tables, by the `id` of the table's node."""
    only: OnlyScan | None = None


class _OwnSelection(NamedTuple):
    """What the conditions on one table select, without regard to the tables that it is joined with."""

    requirements: Requirements
    selection: Selection
    removable: list[exp.Expr]
    """The conditions that the selection applies exactly, and that the query can do without."""


def plan_scans(tree: exp.Expr, bindings: Bindings, statement: Statement, runner: Runner) -> Pushdown:
    """Choose a scan for each of the user's tables in a normalized tree.

    The conditions that the scans apply are removed from the tree. Its aggregates may change, and its small parts may be
    replaced by their rows.
    """
    if len(find_all(tree, exp.Select)) > 1 or find_all(tree, exp.Join):
        run_small_sides(tree, bindings, statement, runner)
    sources = [(node, bindings.source_of(node)) for node in named_tables(tree)]
    uses = [TableUse(node, table, bindings, statement) for node, table in sources if isinstance(table, Table)]
    if not uses:
        return Pushdown({})
    own = [_own_selection(use) for use in uses]
    selections = _selections(uses, own, runner)
    plain_scans = [RowScan(selections[id(use.node)], needed_columns(use.node, use.table)) for use in uses]

    # Only one table of a join can count its rows for `count(*)`. That should be the large one.
    pairs = sorted(zip(uses, plain_scans, strict=True), key=lambda pair: _likely_size(pair[1].selection), reverse=True)
    scans = {id(use.node): _smallest_scan(use, rows) for use, rows in pairs}
    first_scan = scans[id(uses[0].node)]
    if len(sources) > 1 or first_scan.selection is not own[0].selection:
        return Pushdown(scans)
    removed = set(map(id, own[0].removable))
    kept = [condition.copy() for condition in own[0].requirements.conditions if id(condition) not in removed]
    return Pushdown(scans, OnlyScan(first_scan, own[0].removable, kept, nodes_in(tree)))


def _own_selection(use: TableUse) -> _OwnSelection:
    requirements = requirements_of(use.node, use.bindings)
    selection, exact = selection_of(use.table, requirements.conditions, use.statement)
    removable = set(map(id, requirements.removable))
    return _OwnSelection(requirements, selection, [condition for condition in exact if id(condition) in removable])


def _selections(uses: list[TableUse], own: list[_OwnSelection], runner: Runner) -> dict[int, Selection]:
    """Return the devices, times and value tests to scan for each table, by the `id` of the table's node.

    The conditions that the scans apply exactly are removed from the query. That happens only at the end, because the
    conditions also determine which rows matter on the other side of a join."""
    unjoined = {id(use.node): each.selection for use, each in zip(uses, own, strict=True)}
    selections = {}
    for use, each in zip(uses, own, strict=True):
        selections[id(use.node)] = with_partners(each.selection, each.requirements.links, unjoined, use, runner)
    _remove([condition for each in own for condition in each.removable])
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
        limited = replace(rows, device_limit=device_limit)
        drop_needless_distinct(use, limited)
        return limited
    limit = window_limit(use)
    return push_aggregates(use, rows.selection, limit) or replace(rows, limit=limit)
