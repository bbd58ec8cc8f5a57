"""Translates a SELECT of the grammar of 2020 to the tree that the engine runs."""

from functools import lru_cache

from iotdb_cluster.sql import conditions
from iotdb_cluster.sql.expressions import Call, Constant, Expression, Path, Time
from iotdb_cluster.sql.statements import Select
from iotdb_cluster.sql.times import CalendarDuration
from iotdb_cluster.sql.tree import Item, Query, TimeGroups
from iotdb_cluster.types.filters import CompareOp
from iotdb_cluster.types.precision import Precision

_NAMES = {
    CompareOp.EQ: "=", CompareOp.NEQ: "!=", CompareOp.LT: "<", CompareOp.LTEQ: "<=", CompareOp.GT: ">",
    CompareOp.GTEQ: ">=",
}  # fmt: skip


@lru_cache(64)
def query_of(select: Select, precision: Precision) -> Query:
    """The same statement as a `Query`."""
    items = [
        Call(str(item.function), (Path(item.path),), (), item.function_text)
        if item.function and not select.fill
        else Path(item.path)
        for item in select.items
    ]
    grouping = None
    if (windows := select.windows) is not None:
        unit, step = (
            CalendarDuration(0, 0, length // precision.per_day) if in_days else CalendarDuration(0, length)
            for length, in_days in ((windows.unit, windows.unit_in_days), (windows.step, windows.step_in_days))
        )
        grouping = TimeGroups(windows.start, windows.end + 1, unit, step)
    return Query(
        tuple(map(Item, items)),
        select.prefixes,
        None if select.where is None else _expression(select.where),
        grouping,
        fill=select.gap_fill,
        limit=select.limit,
        offset=select.offset,
        series_limit=select.series_limit,
        series_offset=select.series_offset,
        by_device=select.by_device,
        last=select.last,
        fill_at=select.fill,
        aligned=select.aligned,
    )


def _expression(condition: conditions.Condition) -> Expression:
    match condition:
        case conditions.TimeComparison(op, time):
            return Call(_NAMES[op], (Time(), Constant(time, str(time))))
        case conditions.Comparison(path, op, literal):
            return Call(_NAMES[op], (Path(path), literal.constant))
        case conditions.Not(term):
            return Call("not", (_expression(term),))
    return Call("and" if isinstance(condition, conditions.And) else "or", tuple(map(_expression, condition.terms)))
