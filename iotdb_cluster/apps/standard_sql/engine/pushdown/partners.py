"""Narrows the scan of a table to the rows that can find a match in a join, or in an outer query.

The table or subquery on the other side is the *partner*, and a *link* is a comparison between the table and its
partner. In `alarm a JOIN pump p ON p.id = a.id AND p.time BETWEEN a.time - interval '5 min' AND a.time`, only some
minutes of some pumps count. The small side runs first, and its rows tell which. If the partner is a large table, its
list of devices and its own range of time still bound the scan."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

import pyarrow as pa
import pyarrow.compute as pc
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.pushdown.bindings import Bindings
from iotdb_cluster.apps.standard_sql.engine.pushdown.comparisons import compared
from iotdb_cluster.apps.standard_sql.engine.pushdown.conditions import Link, Requirements, requirements_of
from iotdb_cluster.apps.standard_sql.engine.pushdown.early_queries import ROWS_MAX_COUNT, Runner, needed_ctes, run_first
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import column_in, is_about_keys, moved_to
from iotdb_cluster.apps.standard_sql.engine.pushdown.partner_rows import (
    GIVE_FIRST,
    GIVE_LAST,
    bounded_by_rows,
    values_for,
)
from iotdb_cluster.apps.standard_sql.engine.pushdown.selections import selection_of
from iotdb_cluster.apps.standard_sql.engine.pushdown.subqueries import constants_of
from iotdb_cluster.apps.standard_sql.engine.pushdown.table_uses import TableUse, needed_columns
from iotdb_cluster.apps.standard_sql.engine.pushdown.time_bounds import possible_times
from iotdb_cluster.apps.standard_sql.engine.pushdown.trends import trend_of
from iotdb_cluster.apps.standard_sql.engine.scans.selection import ScanRange, Selection
from iotdb_cluster.apps.standard_sql.engine.statement import Statement
from iotdb_cluster.apps.standard_sql.engine.tables import TIME, Table
from iotdb_cluster.apps.standard_sql.engine.templates import call, column, find_all, identifier
from iotdb_cluster.apps.standard_sql.engine.times import SECOND_US
from iotdb_cluster.types.filters import CompareOp

TABLE_ROWS_MAX_COUNT = 10_000
"""The most rows of a table that is read in advance, to narrow the scan of the table that it is joined with.

A table's size is not known beforehand, so this many rows may be read in vain.
"""

_KEYS_MAX_COUNT = 200
"""The most rows whose values are compared as constants with an expression of tags. Each costs time to translate."""

_RUNS_MAX_COUNT = 8
"""The most join partners (tables or subqueries on the other side of a join) that a statement tries to run in advance.
Each may have partners of its own."""

Selections = Mapping[int, Selection]
"""The selection of each table, by the `id` of the table's node."""


def run_small_sides(tree: exp.Expr, bindings: Bindings, statement: Statement, runner: Runner) -> None:
    """Run in advance the small tables and subqueries whose rows could narrow the scan of a table that they are joined
    with, and replace them by their rows.

    At most `_RUNS_MAX_COUNT` are tried, starting with the one that is probably cheapest."""
    tried: list[exp.Expr] = []
    while len(tried) < _RUNS_MAX_COUNT:
        required = _Required(bindings)
        promising = _promising(tree, required, bindings, statement)
        untried = [each for each in promising if not any(each is old for old in tried)]
        if not untried:
            return
        partner = min(untried, key=lambda relation: _likely_size(relation, required, bindings))
        tried.append(partner)
        _replace_by_its_rows(partner, bindings, runner)


def with_partners(
    selection: Selection, links: Sequence[Link], selections: Selections, use: TableUse, runner: Runner
) -> Selection:
    """Narrow a table's selection of devices and times by what is known about the other sides of its joins.

    `links` are the join conditions. `selections` holds the selection of each table after only that table's own
    conditions."""
    for partner, own_links in _by_partner(_usable(links, use.table, use.statement)):
        if not _reads_tables(partner, use.bindings):
            query = _select_matching(partner, values_for(own_links, use.table), use.bindings)
            rows = None
            if use.bindings.is_self_contained(partner):
                rows = run_first(query, partner, ROWS_MAX_COUNT, use.bindings, runner)
            if rows is not None:
                selection = bounded_by_rows(selection, own_links, rows, use.statement)
            continue
        for link in own_links:
            selection = _with_listed_keys(selection, link, selections, use.bindings)
            selection = _within_its_times(selection, link, selections, use.statement)
    return _with_computed_keys(selection, links, use, runner)


def _usable(links: Sequence[Link], table: Table, statement: Statement) -> list[Link]:
    """Return the join conditions that can narrow the table's devices or time range."""
    return [link for link in links if _is_of_key(link, table) or trend_of(link.own, table, statement) is not None]


def _with_computed_keys(selection: Selection, links: Sequence[Link], use: TableUse, runner: Runner) -> Selection:
    """Narrow the devices by join conditions such as `asset::int = machines.id`, whose other side is in memory.

    A tag is a string, whereas a list of machines often has numbers.
    """
    table, bindings = use.table, use.bindings
    for link in links:
        if link.operator is not CompareOp.EQ or _is_of_key(link, table) or not is_about_keys(link.own, table):
            continue
        if _reads_tables(link.partner, bindings) or not bindings.is_self_contained(link.partner):
            continue
        query = _select_matching(link.partner, values_for([link], table), bindings)
        rows = run_first(query, link.partner, _KEYS_MAX_COUNT, bindings, runner)
        is_exact = rows is not None and (
            pa.types.is_integer(rows.schema.types[0]) or rows.schema.types[0] == pa.string()
        )
        if rows is not None and is_exact and (constants := constants_of(rows)) is not None:
            condition = exp.In(this=exp.paren(link.own), expressions=constants)
            devices = selection_of(table, [condition], use.statement)[0].devices
            selection = selection.in_pieces([ScanRange(selection.times, devices)])
    return selection


def _is_of_key(link: Link, table: Table) -> bool:
    return link.operator is CompareOp.EQ and column_in(link.own, table) in table.keys


def _by_partner(links: Sequence[Link]) -> Iterator[tuple[exp.Expr, list[Link]]]:
    for partner in {id(link.partner): link.partner for link in links}.values():
        yield partner, [link for link in links if link.partner is partner]


# -- which partners run first


class _Required:
    """A cache of the conditions that the rows of each relation must meet (`requirements_of`), valid until the tree
    changes.

    In a large join, the same relations are looked up for every join condition."""

    def __init__(self, bindings: Bindings) -> None:
        self._bindings = bindings
        self._known: dict[int, Requirements] = {}

    def of(self, relation: exp.Expr) -> Requirements:
        if id(relation) not in self._known:
            self._known[id(relation)] = requirements_of(relation, self._bindings)
        return self._known[id(relation)]


def _promising(tree: exp.Expr, required: _Required, bindings: Bindings, statement: Statement) -> Iterator[exp.Expr]:
    """Yield the tables and subqueries that are worth running in advance, because their rows would narrow the scan of a
    table that they are joined with."""
    for node in find_all(tree, exp.Table):
        table = bindings.table_of(node)
        if table is None:
            continue
        requirements = required.of(node)
        has_own_times = _names_the_time(requirements.conditions)
        for link in _usable(requirements.links, table, statement):
            if not _reads_tables(link.partner, bindings) or _is_summed(link.partner, bindings):
                continue
            if _is_of_key(link, table):
                is_promising = len(table.devices) > 1 and not _lists_its_keys(link, required, bindings)
            else:
                is_promising = not has_own_times and not _passes_its_times(link, required, bindings)
            if is_promising and bindings.is_self_contained(link.partner):
                yield link.partner


def _names_the_time(conditions: Sequence[exp.Expr]) -> bool:
    return any(each.name.lower() == TIME for condition in conditions for each in condition.find_all(exp.Column))


def _is_summed(relation: exp.Expr, bindings: Bindings) -> bool:
    """Tell whether the query sums or averages an expression whose columns all belong to this table.

    Such a table is most likely the large side of a join.
    """
    select = relation.parent_select
    if select is None or bindings.table_of(relation) is None:
        return False
    return any(bindings.only_relation_of(function) is relation for function in find_all(select, exp.Sum, exp.Avg))


def _lists_its_keys(link: Link, required: _Required, bindings: Bindings) -> bool:
    """Tell whether the list of devices on the other side of a join tells which tag values occur there, about as well as
    reading its rows would.

    That is assumed if the joined value is a table's tag or `device`, unless that table has a condition on measurement
    values that does not name the time. Such a condition is meant to exclude devices, whereas a condition on the time
    rarely does."""
    origin = _origin_of(link.partner, link.other, bindings)
    if origin is None:
        return False
    node, table, _ = origin
    conditions = required.of(node).conditions
    return all(is_about_keys(condition, table) or _names_the_time([condition]) for condition in conditions)


def _passes_its_times(link: Link, required: _Required, bindings: Bindings) -> bool:
    """Tell whether a join condition is an equality with the `time` of a table that has its own time condition. That
    time range then also applies to this side of the join."""
    table = bindings.table_of(link.partner)
    is_equal_time = table is not None and link.operator is CompareOp.EQ and column_in(link.other, table) == TIME
    return is_equal_time and _names_the_time(required.of(link.partner).conditions)


def _likely_size(relation: exp.Expr, required: _Required, bindings: Bindings) -> tuple[bool, bool, int]:
    """Return a sort key that puts first the sides of joins that are probably cheapest to run in advance.

    Tables come before queries, because trying a query may cost all its work. Tables with conditions come before other
    tables.
    """
    table = bindings.table_of(relation)
    if table is None:
        return True, False, 0
    return False, not required.of(relation).conditions, len(table.devices)


def _replace_by_its_rows(partner: exp.Expr, bindings: Bindings, runner: Runner) -> None:
    table = bindings.table_of(partner)
    if table is None:
        query = _select_from(partner, [column(output.name) for output in bindings.outputs(partner)], bindings)
        most = ROWS_MAX_COUNT
    else:
        assert isinstance(partner, exp.Table)
        query = _select_from(partner, [column(name) for name in needed_columns(partner, table)], bindings)
        most = TABLE_ROWS_MAX_COUNT
    rows = run_first(query, partner, most, bindings, runner, keeps_types=True)
    if rows is None:
        return
    node = runner.table_for(rows)
    if isinstance(partner.parent, exp.In):
        partner.set("this", bindings.select_all(node))
        return
    node.set("alias", exp.TableAlias(this=identifier(partner.alias)))
    partner.replace(node)


def _select_from(partner: exp.Expr, items: list[exp.Expr], bindings: Bindings) -> exp.Select:
    """Return a query that selects `items` from one side of a join, restricted to the rows that meet the statement's
    conditions on that side."""
    relation = partner.copy()
    if isinstance(relation, exp.Lateral):
        alias = relation.args.get("alias")
        relation = relation.this if isinstance(relation.this, exp.Subquery) else exp.Table(this=relation.this)
        relation.set("alias", alias)
    name = bindings.rename(relation)
    if isinstance(relation.unnest(), exp.Values):
        # After IN, VALUES has no alias that would name its columns.
        relation.args["alias"].set("columns", [identifier(output.name) for output in bindings.outputs(partner)])
    query = exp.Select(expressions=[moved_to(name, item) for item in items], from_=exp.From(this=relation))
    conditions = [moved_to(name, condition) for condition in requirements_of(partner, bindings).conditions]
    return query.where(*conditions, copy=False) if conditions else query


def _select_matching(partner: exp.Expr, items: list[exp.Expr], bindings: Bindings) -> exp.Select:
    """Return a query like `_select_from` that also leaves out the rows without a match in a third table in memory.

    So a condition on a list of halls narrows the list of machines, and with it the devices.
    """
    query = _select_from(partner, items, bindings)
    name = query.args["from_"].this.alias
    for link in requirements_of(partner, bindings).links:
        if link.operator is CompareOp.EQ and isinstance(bindings.source_of(link.partner), pa.Table):
            values = _select_from(link.partner, [exp.alias_(link.other, "value")], bindings)
            condition = exp.In(this=exp.paren(moved_to(name, link.own)), query=exp.Subquery(this=values))
            query.where(condition, copy=False)
    return query


def _reads_tables(partner: exp.Expr, bindings: Bindings) -> bool:
    """Tell whether one side of a join may read stored data. If not, its rows are the same whenever the statement reads
    them."""
    ctes = needed_ctes(partner)
    if ctes is None:
        return True
    nodes = [node for part in (partner, *ctes) for node in find_all(part, exp.Table)]
    return any(isinstance(bindings.source_of(node), Table) for node in nodes)


# -- what is known of a partner that has not run


def _origin_of(relation: exp.Expr, value: exp.Expr, bindings: Bindings) -> tuple[exp.Expr, Table, str] | None:
    """Trace a value through subqueries that only pass it on, back to a tag or the `device` column of a table.

    Returns the table's node, the table and the column's name, or None if the value is anything else.
    """
    if not isinstance(value, exp.Column):
        return None
    if (table := bindings.table_of(relation)) is not None:
        name = table.column_named(value.name)
        return (relation, table, name) if name is not None and name in table.keys else None
    output = bindings.output(relation, value.name)
    if output is None or not isinstance(output.item, exp.Column):
        return None
    inner = bindings.relation_of(output.item)
    is_inside = inner is not None and inner.parent_select is output.item.parent_select
    return _origin_of(inner, output.item, bindings) if inner is not None and is_inside else None


def _with_listed_keys(selection: Selection, link: Link, selections: Selections, bindings: Bindings) -> Selection:
    """For a join on equal tags, narrow a selection to the devices whose tag value also occurs among the selected
    devices of the other table."""
    origin = _origin_of(link.partner, link.other, bindings) if _is_of_key(link, selection.table) else None
    if origin is None:
        return selection
    node, table, name = origin
    partner_keys: pa.Array = table.keys[name].take(selections[id(node)].devices)
    keys = selection.table.keys[column_in(link.own, selection.table) or ""].take(selection.devices)
    has_partner = pc.is_in(keys, partner_keys).to_numpy(zero_copy_only=False)
    return replace(selection, devices=selection.devices[has_partner])


def _within_its_times(selection: Selection, link: Link, selections: Selections, statement: Statement) -> Selection:
    """Narrow a selection by the time range of the table on the other side of a join.

    For example, with `a.time >= b.time - interval '1 hour'`, the start of b's range gives a start for a's.
    """
    partner = selections.get(id(link.partner))
    if partner is None or _is_of_key(link, selection.table):
        return selection
    trend = trend_of(link.other, partner.table, statement)
    if trend is None or trend.is_falling or partner.times.is_empty:
        return selection
    per_second = partner.table.precision.per_second
    bounds = []
    if partner.times.has_first and link.operator in GIVE_FIRST:
        bounds.append((CompareOp.GTEQ, partner.times.first * SECOND_US // per_second - trend.slack_us))
    if partner.times.has_last and link.operator in GIVE_LAST:
        bounds.append((CompareOp.LTEQ, partner.times.last * SECOND_US // per_second + trend.slack_us))
    for operator, micros in bounds:
        condition = compared(link.own, operator, _at_time(link.other, micros))
        selection = selection.within_any(possible_times(condition, selection.table, statement))
    return selection


def _at_time(expression: exp.Expr, micros: int) -> exp.Expr:
    instant = call("make_timestamptz", exp.Literal.number(micros))
    return expression.transform(lambda part: instant.copy() if isinstance(part, exp.Column) else part)
