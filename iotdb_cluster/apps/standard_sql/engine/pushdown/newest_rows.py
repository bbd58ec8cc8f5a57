"""Recognizes queries that need only the newest rows of each device, or its oldest ones.

Such a query keeps the first rows of each group in an order of time. If joins, conditions and groups treat all rows of a
device alike, then a row can be among the first n only if it is among the first n of its device.
"""

from collections.abc import Sequence
from typing import NamedTuple

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.pushdown.comparisons import comparison_in
from iotdb_cluster.apps.standard_sql.engine.pushdown.conditions import requirements_of, use_of
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import is_scalar, joins_of, sort_key, where_of
from iotdb_cluster.apps.standard_sql.engine.pushdown.limits import number_in, row_count_of, time_order_of
from iotdb_cluster.apps.standard_sql.engine.pushdown.table_uses import TableUse
from iotdb_cluster.apps.standard_sql.engine.scans.limits import NEWEST_ROW
from iotdb_cluster.apps.standard_sql.engine.scans.rows import RowScan
from iotdb_cluster.apps.standard_sql.engine.templates import has_only, without_parentheses
from iotdb_cluster.types.devices import RowLimit
from iotdb_cluster.types.filters import CompareOp

_CLAUSES = ("expressions", "from_", "joins", "where", "with_", "distinct", "order", "limit", "offset")


class _Choice(NamedTuple):
    """The rows that a SELECT needs: only the first `row_count` of each group, in the given order.

    In `groups` and `order`, None stands for a key whose expression is unknown."""

    groups: Sequence[exp.Expr | None]
    order: Sequence[tuple[exp.Expr | None, bool]]
    """The sort keys, each with a flag that is true if it is descending."""
    row_count: int


def limit_of_each_device(use: TableUse) -> RowLimit | None:
    select = use.select
    if not has_only(select, *_CLAUSES):
        return None
    choice = _of_clauses(select) or _of_row_number(use)
    if choice is None:
        return None
    deciding = [*where_of(select), *joins_of(select), *choice.groups]
    if not all(part is not None and use.depends_only_on_device(part) for part in deciding):
        return None
    for number, (key, is_descending) in enumerate(choice.order, 1):
        if key is None:
            return None
        if not use.depends_only_on_device(key):
            order = time_order_of(key, use, is_descending=is_descending, is_last=number == len(choice.order))
            is_exact = order is not None and not order.slack_us and not order.has_ties
            return RowLimit(choice.row_count, is_newest=order.is_newest) if order is not None and is_exact else None
    return None


def drop_needless_distinct(use: TableUse, scan: RowScan) -> None:
    """Remove DISTINCT ON from a SELECT if the scan has one row for each device, and each device is a group of its own.

    DuckDB would aggregate each column, which costs more than the rest of such a query.
    """
    select, table = use.select, use.table
    distinct = select.args.get("distinct")
    has_one_row_each = scan.device_limit == NEWEST_ROW and not scan.selection.pieces and use.is_alone
    # The groups of a table also tell devices apart by the types of their series.
    if distinct is None or not has_one_row_each or table.mixed_measurements:
        return
    names = {use.column_in(sort_key(key, select)) for key in distinct.args["on"].expressions}
    groups = table.groups_by(tuple(name for name in table.keys if name in names))
    if groups.max(initial=-1) + 1 == len(groups):
        select.set("distinct", None)


def _of_clauses(select: exp.Select) -> _Choice | None:
    """Return which first rows a SELECT with DISTINCT ON or LIMIT needs, or None if it may need all."""
    order = select.args.get("order")
    distinct = select.args.get("distinct")
    if order is None or not all(map(is_scalar, [*select.expressions, order, *filter(None, [distinct])])):
        return None
    keys = [(sort_key(ordered.this, select), bool(ordered.args.get("desc"))) for ordered in order.expressions]
    if distinct is None:
        count = row_count_of(select)
        return _Choice([], keys, count) if count else None
    groups = distinct.args.get("on")
    return None if groups is None else _Choice([sort_key(key, select) for key in groups.expressions], keys, 1)


def _of_row_number(use: TableUse) -> _Choice | None:
    """Return how many first rows of which groups a SELECT needs, if its outer query has an upper bound on a row number.
    Otherwise return None, as also for a SELECT with clauses such as GROUP BY or LIMIT.

    For example, the SELECT computes `row_number() OVER (PARTITION BY tag ORDER BY time DESC) AS
    n`, and the outer query has `WHERE n <= 3`."""
    select = use.select
    numbered = [item.unalias() for item in select.expressions if not is_scalar(item)]
    if len(numbered) != 1 or not has_only(select, "expressions", "from_", "joins", "where", "with_"):
        return None
    window = numbered[0]
    if not isinstance(window, exp.Window) or not isinstance(window.this, exp.RowNumber):
        return None
    if not has_only(window, "this", "partition_by", "order", "over") or not window.args.get("order"):
        return None
    count = _greatest_number(window, use)
    if count is None or count < 1:
        return None
    keys = [(without_parentheses(key.this), bool(key.args.get("desc"))) for key in window.args["order"].expressions]
    return _Choice(window.args.get("partition_by") or [], keys, count)


def _greatest_number(window: exp.Window, use: TableUse) -> int | None:
    """Return the greatest row number that the outer query's first constant upper bound on it accepts, or None if no
    such bound is found."""
    outer = use_of(use.select)
    if outer is None:
        return None
    for condition in requirements_of(outer, use.bindings).conditions:
        comparison = comparison_in(condition)
        if comparison is None or not isinstance(comparison.subject, exp.Column):
            continue
        output = use.bindings.output(outer, comparison.subject.name)
        numbers = [number for constant in comparison.constants if (number := number_in(constant)) is not None]
        is_bounded = comparison.operators[-1] in (CompareOp.EQ, CompareOp.LT, CompareOp.LTEQ)
        if output is not None and output.item is window and is_bounded and len(numbers) == len(comparison.constants):
            return max(numbers) - (comparison.operators[-1] is CompareOp.LT)
    return None
