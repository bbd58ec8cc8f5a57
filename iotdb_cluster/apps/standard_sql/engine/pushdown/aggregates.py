"""Rewrites a grouping SELECT so that it reads partial aggregates instead of rows.

The source then has a row for each group of devices and window, with the keys that the SELECT names and a time in the
window. The SELECT keeps its groups. Only its aggregates change: `avg(x)` becomes a sum of sums over a sum of counts.
"""

from typing import NamedTuple

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.pushdown.buckets import bucket_around
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import (
    clauses_of,
    column_in,
    has_only,
    is_about_keys,
    is_transparent,
    own_columns,
)
from iotdb_cluster.apps.standard_sql.engine.scans.limits import WindowLimit
from iotdb_cluster.apps.standard_sql.engine.scans.partials import PartialColumn, PartialScan, Windows
from iotdb_cluster.apps.standard_sql.engine.scans.rows import RowScan
from iotdb_cluster.apps.standard_sql.engine.scans.selection import Scan, Selection
from iotdb_cluster.apps.standard_sql.engine.statement import Statement
from iotdb_cluster.apps.standard_sql.engine.tables import TIME, Table
from iotdb_cluster.apps.standard_sql.engine.templates import cast, column, without_parentheses
from iotdb_cluster.apps.standard_sql.engine.times import SECOND_US
from iotdb_cluster.types.devices import SCAN_MAX_PARTIALS, PartialFunction, RowLimit

_CLAUSES = ("expressions", "from_", "where", "with_", "group", "having", "distinct", "order", "limit", "offset")

_OF_NUMBERS: dict[type[exp.Expr], tuple[PartialFunction, ...]] = {
    exp.Sum: (PartialFunction.SUM,),
    exp.Avg: (PartialFunction.SUM, PartialFunction.COUNT),
    exp.Min: (PartialFunction.LEAST,),
    exp.Max: (PartialFunction.GREATEST,),
}

_FIRST_TIME = PartialColumn(PartialFunction.MIN_TIME)
_LAST_TIME = PartialColumn(PartialFunction.MAX_TIME)


class _Call(NamedTuple):
    """An aggregate of the query, and the partial aggregates that give its value."""

    node: exp.Expr
    """It includes FILTER."""
    function: exp.Expr
    value: exp.Expr
    condition: exp.Expr | None
    """Only the rows that meet it count."""
    partials: tuple[PartialColumn, ...]


def push_aggregates(
    select: exp.Select, selection: Selection, limit: WindowLimit | None, statement: Statement
) -> Scan | None:
    """Rewrite the SELECT and return its new source. If the result might differ, change nothing and return None."""
    table = selection.table
    calls = _calls_in(select, table)
    if calls is None:
        return None
    grouping = _grouping_of(select, table, calls, statement)
    if grouping is None:
        return None
    keys, windows = grouping
    partials = list(dict.fromkeys(partial for each in calls for partial in each.partials))
    if windows.width_us % SECOND_US or any(table.column_named(partial.name) for partial in partials):
        return None
    if sum(len(partial.requested()) for partial in partials) > SCAN_MAX_PARTIALS:
        return None

    # The first or last time is that of a row at one end, which the nodes find without a look at the history.
    if not windows.width_us and not keys and partials in ([_FIRST_TIME], [_LAST_TIME]):
        return RowScan(selection, [TIME], limit=RowLimit(1, is_newest=partials == [_LAST_TIME]))
    if not windows.width_us and partials == [_LAST_TIME]:
        return RowScan(selection, [TIME, *keys], only_newest=True)

    for each in calls:
        each.node.replace(_combination(each))
    return PartialScan(selection, keys, partials, windows, limit)


def _calls_in(select: exp.Select, table: Table) -> list[_Call] | None:
    """The aggregates that must change. None if the SELECT needs single rows."""
    if not has_only(select, *_CLAUSES):
        return None
    clauses = clauses_of(select)
    functions = []
    for clause in clauses:
        for node in clause.find_all(exp.AggFunc, exp.Star, exp.WithinGroup, exp.IgnoreNulls, exp.RespectNulls):
            if isinstance(node, exp.AggFunc):
                functions += [] if _is_window_function(node) else [node]
            elif not isinstance(node.parent, exp.Count):
                return None
    if not (functions or _merges_rows(select)) or not all(map(is_transparent, clauses)):
        return None
    calls = [_call_of(function, table) for function in functions if not _ignores_duplicates(function, table)]
    known = [each for each in calls if each is not None]
    return known if len(known) == len(calls) else None


def _is_window_function(node: exp.Expr) -> bool:
    if isinstance(node.parent, exp.Filter):
        node = node.parent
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


def _call_of(function: exp.Expr, table: Table) -> _Call | None:
    if not isinstance(function.this, exp.Expr):
        return None
    node = function
    value = without_parentheses(function.this)
    condition = None
    if isinstance(function.parent, exp.Filter):
        node = function.parent
        condition = node.expression.this
    elif isinstance(value, exp.Case) and has_only(value, "ifs") and len(value.args["ifs"]) == 1:
        # Dashboards make a column for each device with `avg(CASE WHEN id = 'a' THEN flow END)`.
        condition = value.args["ifs"][0].this
        value = value.args["ifs"][0].args["true"]
    elif isinstance(function, exp.Count) and column_in(value, table) in table.keys:
        condition = exp.Is(this=value.copy(), expression=exp.Null(), negate=True)
        value = exp.Star()
    partials = _partials_for(function, value, table)
    return _Call(node, function, value, condition, partials) if partials else None


def _partials_for(function: exp.Expr, value: exp.Expr, table: Table) -> tuple[PartialColumn, ...]:
    name = column_in(value, table)
    field = table.fields.get(name or "")
    if isinstance(function, exp.First | exp.Last):
        if field is None or column_in(function.expression, table) != TIME:
            return ()
        if isinstance(function, exp.First):
            return PartialColumn(PartialFunction.FIRST, field), PartialColumn(PartialFunction.MIN_TIME, field)
        return PartialColumn(PartialFunction.LAST, field), PartialColumn(PartialFunction.MAX_TIME, field)
    if not has_only(function, "this", "big_int"):
        return ()
    if isinstance(function, exp.Count):
        counts_rows = table.is_time(name) or isinstance(value, exp.Star | exp.Literal)
        return (PartialColumn(PartialFunction.COUNT, field),) if field or counts_rows else ()
    if name == TIME and isinstance(function, exp.Min | exp.Max):
        return (_FIRST_TIME if isinstance(function, exp.Min) else _LAST_TIME,)
    if field is None or not (pa.types.is_integer(field.type) or pa.types.is_floating(field.type)):
        return ()
    return tuple(PartialColumn(each, field) for each in _OF_NUMBERS.get(type(function), ()))


def _combination(call: _Call) -> exp.Expr:
    """The aggregate as an expression of its partial aggregates."""

    def over(function: type[exp.Expr], *partials: PartialColumn) -> exp.Expr:
        arguments = zip(("this", "expression"), [column(each.name) for each in partials], strict=False)
        aggregate = function(**dict(arguments))
        if call.condition is None:
            return aggregate
        return exp.Filter(this=aggregate, expression=exp.Where(this=call.condition.copy()))

    first = call.partials[0]
    match call.function:
        case exp.Count():
            return cast(exp.Coalesce(this=over(exp.Sum, first), expressions=[exp.Literal.number(0)]), "BIGINT")
        case exp.Avg():
            return exp.Paren(this=exp.Div(this=over(exp.Sum, first), expression=over(exp.Sum, call.partials[1])))
        case exp.Sum() if first.field is not None and first.field.type == pa.int32():
            return cast(over(exp.Sum, first), "HUGEINT")
    return over(type(call.function), *call.partials)


def _grouping_of(
    select: exp.Select, table: Table, calls: list[_Call], statement: Statement
) -> tuple[tuple[str, ...], Windows] | None:
    """The keys and the windows within which all expressions but the values of the aggregates are constant."""
    arguments = [node for each in calls for node in (each.value, each.function.expression) if node is not None]
    aggregated = {id(without_parentheses(node)) for node in arguments}
    aliases = {item.alias.lower() for item in select.expressions}
    keys = set()
    windows = Windows()
    for each in [each for clause in clauses_of(select) for each in own_columns(clause, select)]:
        name = table.column_named(each.name)
        is_alias = not each.table and each.name.lower() in aliases
        # ORDER BY prefers an alias to a column of the same name. Other clauses prefer the column.
        is_order = isinstance(each.parent, exp.Ordered) and each.parent.parent is select.args.get("order")
        if id(each) in aggregated or (is_alias and (is_order or name is None)):
            continue
        if name in table.keys:
            keys.add(name)
        elif name == TIME and (bucket := bucket_around(each, statement)) is not None:
            windows &= bucket.windows
        else:
            return None
    return tuple(name for name in table.keys if name in keys), windows
