"""Rewrites a grouping SELECT so that it reads partial aggregates instead of rows.

The source then has a row for each device and window, with the keys of the device and a time in the window. The SELECT
keeps its conditions and groups. Only its aggregates change: `avg(x)` becomes a sum of sums over a sum of counts.
"""

from typing import NamedTuple

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.standard_sql.engine.pushdown.buckets import Windows, windows_around
from iotdb_cluster.standard_sql.engine.pushdown.expressions import clauses_of, has_only, is_transparent, where_of
from iotdb_cluster.standard_sql.engine.pushdown.partial_scan import PartialScan
from iotdb_cluster.standard_sql.engine.pushdown.partials import Partial
from iotdb_cluster.standard_sql.engine.pushdown.selections import is_about_keys, is_time_bound
from iotdb_cluster.standard_sql.engine.scans import Selection
from iotdb_cluster.standard_sql.engine.statement import Statement
from iotdb_cluster.standard_sql.engine.tables import TIME, Field, Table
from iotdb_cluster.standard_sql.engine.templates import column, filled, without_parentheses
from iotdb_cluster.standard_sql.engine.times import SECOND_US

_CLAUSES = ("expressions", "from_", "where", "with_", "group", "having", "distinct", "order", "limit", "offset")


class _Combination(NamedTuple):
    """An aggregate as an expression of partial aggregates. `_0` in the template is the first of them."""

    template: str
    partials: tuple[Partial, ...] = ()


def push_aggregates(select: exp.Select, selection: Selection, statement: Statement, zone: str) -> PartialScan | None:
    """Rewrite the SELECT and return its new source. If the result might differ, change nothing and return None.

    The selection must apply all bounds of time in WHERE.
    """
    table = selection.table
    clauses = clauses_of(select)
    if not has_only(select, *_CLAUSES) or not all(map(is_transparent, clauses)):
        return None
    if any(clause.find(exp.Star, exp.Filter, exp.WithinGroup, exp.IgnoreNulls) for clause in clauses):
        return None
    calls = [each for clause in clauses for each in clause.find_all(exp.AggFunc) if not _is_window_function(each)]
    if not calls and not _merges_rows(select):
        return None

    combinations = []
    for each in calls:
        if _ignores_duplicates(each, table):
            continue
        combination = _combination_for(each, table)
        if combination is None:
            return None
        combinations.append((each, combination))

    bounds = [each for each in where_of(select) if is_time_bound(each, table)]
    windows = _windows_of(select, table, [*bounds, *[each for each, _ in combinations]], statement, zone)
    if windows is None or windows.width_us % SECOND_US:
        return None
    partials = list(dict.fromkeys(partial for _, each in combinations for partial in each.partials))
    if any(table.column_named(partial.name) for partial in partials):
        return None

    for each, (template, used) in combinations:
        each.replace(filled(template, *[column(partial.name) for partial in used]))
    return PartialScan(selection, partials, windows)


def _is_window_function(node: exp.Expr) -> bool:
    return isinstance(node.parent, exp.Window) and node.arg_key == "this"


def _merges_rows(select: exp.Select) -> bool:
    """True if a SELECT without aggregates gives the same result however often a row occurs."""
    if select.args.get("group"):
        return True
    distinct = select.args.get("distinct")
    return distinct is not None and not distinct.args.get("on") and select.find(exp.Window) is None


def _ignores_duplicates(node: exp.Expr, table: Table) -> bool:
    """True for aggregates of keys such as `count(DISTINCT tag)`, which need no change."""
    if isinstance(node, exp.Count):
        return isinstance(node.this, exp.Distinct) and is_about_keys(node.this, table)
    return isinstance(node, exp.Min | exp.Max) and has_only(node, "this") and is_about_keys(node.this, table)


def _combination_for(node: exp.Expr, table: Table) -> _Combination | None:
    name = _column_in(node.this, table)
    if name == TIME and isinstance(node, exp.Min | exp.Max) and has_only(node, "this"):
        return _Combination(f"{node.key}(_0)", (Partial(f"{node.key}_time", None),))
    field = table.fields.get(name or "")
    if field is None:
        return None
    if isinstance(node, exp.First | exp.Last) and _column_in(node.expression, table) == TIME:
        end = "min" if isinstance(node, exp.First) else "max"
        partials = Partial(f"{node.key}_value", field), Partial(f"{end}_time", field)
        return _Combination(f"arg_{end}(_0, _1)", partials) if _is_plain_value(field) else None
    if not has_only(node, "this", "big_int"):
        return None
    if isinstance(node, exp.Count):
        return _Combination("CAST(coalesce(sum(_0), 0) AS BIGINT)", (Partial("count", field),))
    if not (pa.types.is_integer(field.type) or pa.types.is_floating(field.type)):
        return None
    if isinstance(node, exp.Sum):
        template = "CAST(sum(_0) AS HUGEINT)" if field.type == pa.int32() else "sum(_0)"
        return _Combination(template, (Partial("sum", field),))
    if isinstance(node, exp.Avg):
        # The sum of the counts is numeric, so this is no integer division.
        return _Combination("sum(_0) / sum(_1)", (Partial("sum", field), Partial("count", field)))
    if isinstance(node, exp.Min | exp.Max):
        return _Combination(f"{node.key}(_0)", (Partial(f"{node.key}_value", field),))
    return None


def _column_in(node: exp.Expr | None, table: Table) -> str | None:
    node = None if node is None else without_parentheses(node)
    return table.column_named(node.name) if isinstance(node, exp.Column) else None


def _is_plain_value(field: Field) -> bool:
    """False for the types that results of IoTDB's SQL give in another form."""
    return not (pa.types.is_temporal(field.type) or pa.types.is_binary(field.type))


def _windows_of(
    select: exp.Select, table: Table, handled: list[exp.Expr], statement: Statement, zone: str
) -> Windows | None:
    """Windows in which all expressions but the `handled` ones are constant for a device."""
    skipped = {id(each) for node in handled for each in node.find_all(exp.Column)}
    aliases = {item.alias.lower() for item in select.expressions}
    windows = Windows()
    for each in [each for clause in clauses_of(select) for each in clause.find_all(exp.Column)]:
        name = table.column_named(each.name)
        is_alias = not each.table and each.name.lower() in aliases
        # ORDER BY prefers an alias to a column of the same name. Other clauses prefer the column.
        is_order = isinstance(each.parent, exp.Ordered) and each.parent.parent is select.args.get("order")
        if id(each) in skipped or name in table.keys or (is_alias and (is_order or name is None)):
            continue
        around = windows_around(each, statement, zone) if name == TIME else None
        if around is None:
            return None
        windows &= around
    return windows
