"""Rewrites a grouping SELECT so that it reads partial aggregates from the nodes instead of rows.

The source then has one or more rows for each group of devices and each time window, with the key columns (tags and
other columns that describe the device) that the SELECT names and a timestamp inside the window. The SELECT keeps its
groups. Only its aggregates change: `avg(x)` becomes a sum of sums divided by a sum of counts.

This also works in a join, if only the aggregates distinguish two rows of the same group and window. The partial row
then matches exactly the rows of the other side that each of its own rows would match, whether many or none.
"""

from typing import NamedTuple

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.casts import INEXACT_TYPE
from iotdb_cluster.apps.standard_sql.engine.pushdown.buckets import bucket_around
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import clauses_of, relations_of
from iotdb_cluster.apps.standard_sql.engine.pushdown.joins import is_optional
from iotdb_cluster.apps.standard_sql.engine.pushdown.table_uses import TableUse
from iotdb_cluster.apps.standard_sql.engine.scans.limits import NEWEST_ROW, WindowLimit
from iotdb_cluster.apps.standard_sql.engine.scans.partials import PartialColumn, PartialScan, Windows
from iotdb_cluster.apps.standard_sql.engine.scans.rows import RowScan
from iotdb_cluster.apps.standard_sql.engine.scans.selection import Scan, Selection
from iotdb_cluster.apps.standard_sql.engine.tables import TIME
from iotdb_cluster.apps.standard_sql.engine.templates import cast, find_all, has_only, qualified, without_parentheses
from iotdb_cluster.apps.standard_sql.engine.times import SECOND_US
from iotdb_cluster.types.devices import SCAN_MAX_PARTIALS, PartialFunction, RowLimit

_CLAUSES = (
    "expressions",
    "from_",
    "joins",
    "where",
    "with_",
    "group",
    "having",
    "distinct",
    "order",
    "limit",
    "offset",
)

_OF_NUMBERS: dict[type[exp.Expr], tuple[PartialFunction, ...]] = {
    exp.Sum: (PartialFunction.SUM,),
    exp.Avg: (PartialFunction.SUM, PartialFunction.COUNT),
    exp.Min: (PartialFunction.LEAST,),
    exp.Max: (PartialFunction.GREATEST,),
}

_UNKNOWN_FORMS = (
    exp.WithinGroup,
    exp.IgnoreNulls,
    exp.RespectNulls,
    exp.List,
    exp.UDTF,
    exp.GenerateSeries,
    exp.Explode,
)

_FIRST_TIME = PartialColumn(PartialFunction.MIN_TIME)
_ROW_COUNT = PartialColumn(PartialFunction.COUNT)
_LAST_TIME = PartialColumn(PartialFunction.MAX_TIME)


class _Call(NamedTuple):
    """An aggregate of the query, and the partial aggregates that give its value."""

    node: exp.Expr
    """The whole aggregate call, including its FILTER."""
    function: exp.Expr
    value: exp.Expr
    condition: exp.Expr | None
    """The condition that a row must meet to be aggregated, from FILTER or CASE."""
    partials: tuple[PartialColumn, ...]
    counts_joined_rows: bool = False
    """Whether the aggregate also counts rows in which an outer join has filled in nulls for this table."""


def push_aggregates(use: TableUse, selection: Selection, limit: WindowLimit | None) -> Scan | None:
    """Rewrite a table's SELECT to use aggregates that the nodes compute, and return the scan that delivers them.

    If the SELECT has no time windows, and needs only the last timestamp (overall or per group of devices) or only the
    overall first one, the SELECT stays as it is, and the scan reads just the rows at that end. If the query's result
    might differ, change nothing and return None."""
    table = selection.table
    calls = _calls_in(use)
    if calls is None:
        return None
    grouping = _grouping_of(use, calls)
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
        return RowScan(selection, [TIME, *keys], device_limit=NEWEST_ROW)

    for each in calls:
        each.node.replace(_combination(each, use))
    return PartialScan(selection, keys, partials, windows, limit)


def _calls_in(use: TableUse) -> list[_Call] | None:
    """Return the aggregates of a table's SELECT that must be rewritten to use the nodes' partial aggregates, or None if
    the SELECT needs individual rows."""
    select = use.select
    functions = _aggregates_of(use) if has_only(select, *_CLAUSES) else None
    if functions is None or not (functions or _merges_rows(select)):
        return None
    calls = []
    for function in functions:
        if (call := _call_of(function, use)) is not None:
            calls.append(call)
        elif not _ignores_duplicates(function):
            return None
    return calls


def _aggregates_of(use: TableUse) -> list[exp.Expr] | None:
    """Return the aggregates of the SELECT, or None if one has an unknown form or might belong to another query."""
    select = use.select
    relations = set(map(id, relations_of(select)))
    functions: list[exp.Expr] = []
    for clause in clauses_of(select):
        for node in find_all(clause, exp.AggFunc, *_UNKNOWN_FORMS):
            is_own = node.parent_select is select
            if not isinstance(node, exp.AggFunc):
                if is_own and not isinstance(clause, exp.Join):
                    return None
                continue
            if _is_window_function(node):
                continue
            # An aggregate belongs to the innermost query that one of its columns belongs to.
            whole = node.parent if isinstance(node.parent, exp.Filter) else node
            owners = [id(use.bindings.relation_of(each)) for each in whole.find_all(exp.Column)]
            if owners and is_own == relations.isdisjoint(owners):
                return None
            functions += [node] if is_own else []
    return functions


def _is_window_function(node: exp.Expr) -> bool:
    if isinstance(node.parent, exp.Filter):
        node = node.parent
    return isinstance(node.parent, exp.Window) and node.arg_key == "this"


def _merges_rows(select: exp.Select) -> bool:
    """Tell whether a SELECT without aggregates gives the same result however often a row occurs."""
    if select.args.get("group"):
        return True
    if isinstance(select.parent, exp.Exists):
        return not select.args.get("offset")
    distinct = select.args.get("distinct")
    return distinct is not None and not distinct.args.get("on") and select.find(exp.Window) is None


def _ignores_duplicates(function: exp.Expr) -> bool:
    """Tell whether an aggregate ignores duplicate rows, as `count(DISTINCT tag)` does. It then needs no change."""
    argument = function.this.this if isinstance(function.this, exp.Order) else function.this
    is_extreme = isinstance(function, exp.Min | exp.Max | exp.LogicalAnd | exp.LogicalOr) and has_only(function, "this")
    return is_extreme or isinstance(argument, exp.Distinct)


def _call_of(function: exp.Expr, use: TableUse) -> _Call | None:
    if not isinstance(function.this, exp.Expr) or isinstance(function.this, exp.Distinct | exp.Order):
        return None
    node = function
    value = without_parentheses(function.this)
    conditions: list[exp.Expr] = []
    if isinstance(function.parent, exp.Filter):
        node = function.parent
        conditions.append(node.expression.this)
    if isinstance(value, exp.Case) and has_only(value, "ifs") and len(value.args["ifs"]) == 1:
        # Dashboards make a column for each device with `avg(CASE WHEN id = 'a' THEN flow END)`.
        conditions.append(value.args["ifs"][0].this)
        value = value.args["ifs"][0].args["true"]
    if partials := _partials_for(function, value, use):
        return _Call(node, function, value, _all_of(conditions), partials)
    if not isinstance(function, exp.Count) or not has_only(function, "this", "big_int"):
        return None
    # Any other count needs only the number of rows, and its value is tested like a condition.
    if not isinstance(value, exp.Star | exp.Literal):
        # IS NOT NULL would look at each member of a row.
        conditions.append(exp.NullSafeNEQ(this=exp.paren(value), expression=exp.Null()))
    return _Call(node, function, exp.Star(), _all_of(conditions), (_ROW_COUNT,), counts_joined_rows=True)


def _all_of(conditions: list[exp.Expr]) -> exp.Expr | None:
    return exp.and_(*conditions) if conditions else None


def _partials_for(function: exp.Expr, value: exp.Expr, use: TableUse) -> tuple[PartialColumn, ...]:
    """Return the partial aggregates that the nodes must compute for an aggregate of the query, such as a sum and a
    count for `avg`.

    The result is empty if `value` is neither a measurement column nor the time, as in `count(*)`, or if the nodes
    cannot compute the aggregate."""
    table = use.table
    name = use.column_in(value)
    field = table.fields.get(name or "")
    if isinstance(function, exp.First | exp.Last):
        if field is None or use.column_in(function.expression) != TIME:
            return ()
        if isinstance(function, exp.First):
            return PartialColumn(PartialFunction.FIRST, field), PartialColumn(PartialFunction.MIN_TIME, field)
        return PartialColumn(PartialFunction.LAST, field), PartialColumn(PartialFunction.MAX_TIME, field)
    if not has_only(function, "this", "big_int"):
        return ()
    if isinstance(function, exp.Count):
        return (PartialColumn(PartialFunction.COUNT, field),) if field or table.is_time(name) else ()
    if name == TIME and isinstance(function, exp.Min | exp.Max):
        return (_FIRST_TIME if isinstance(function, exp.Min) else _LAST_TIME,)
    if field is None or not (pa.types.is_integer(field.type) or pa.types.is_floating(field.type)):
        return ()
    return tuple(PartialColumn(each, field) for each in _OF_NUMBERS.get(type(function), ()))


def _combination(call: _Call, use: TableUse) -> exp.Expr:
    """Return the expression that computes an aggregate from its partial aggregates."""

    def over(function: type[exp.Expr], *partials: PartialColumn) -> exp.Expr:
        values: list[exp.Expr] = [qualified(use.node.alias_or_name, each.name) for each in partials]
        if call.counts_joined_rows and is_optional(use.node):
            values = [exp.Coalesce(this=values[0], expressions=[exp.Literal.number(1)])]
        aggregate = function(**dict(zip(("this", "expression"), values, strict=False)))
        if call.condition is None:
            return aggregate
        return exp.Filter(this=aggregate, expression=exp.Where(this=call.condition.copy()))

    first = call.partials[0]
    match call.function:
        case exp.Count():
            return cast(exp.Coalesce(this=over(exp.Sum, first), expressions=[exp.Literal.number(0)]), "BIGINT")
        case exp.Avg():
            mean = exp.Paren(this=exp.Div(this=over(exp.Sum, first), expression=over(exp.Sum, call.partials[1])))
            is_numeric = first.field is not None and pa.types.is_integer(first.field.type)
            return exp.Cast(this=mean, to=exp.DataType(this=INEXACT_TYPE)) if is_numeric else mean
        case exp.Sum() if first.field is not None and first.field.type == pa.int32():
            return cast(over(exp.Sum, first), "HUGEINT")
    return over(type(call.function), *call.partials)


def _grouping_of(use: TableUse, calls: list[_Call]) -> tuple[tuple[str, ...], Windows] | None:
    """Return the key columns (those that describe the device, such as tags) and the time windows by which the nodes
    must group, or None if no grouping will do.

    Within such a group, every expression is constant except for the arguments of the aggregates.
    """
    table = use.table
    arguments = [node for each in calls for node in (each.value, each.function.expression) if node is not None]
    aggregated = {id(without_parentheses(node)) for node in arguments}
    keys = set()
    windows = Windows()
    for clause in clauses_of(use.select):
        columns = use.columns_in(clause)
        if columns is None:
            return None
        for each, name in columns:
            if id(each) in aggregated:
                continue
            if name == TIME and (bucket := bucket_around(each, use.statement)) is not None:
                windows &= bucket.windows
            else:
                keys.add(name)
    if not keys <= table.keys.keys():
        return None
    return tuple(name for name in table.keys if name in keys), windows
