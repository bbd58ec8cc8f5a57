"""Recognizes queries that need only the newest or the oldest rows or buckets: ORDER BY the time with LIMIT."""

from dataclasses import replace
from typing import NamedTuple

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import plain_type
from iotdb_cluster.apps.standard_sql.engine.meanings.type_names import INTEGERS
from iotdb_cluster.apps.standard_sql.engine.pushdown.buckets import bucket_in
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import (
    clauses_of,
    has_independent_rows,
    is_scalar,
    moved_to,
    sort_key,
    where_of,
)
from iotdb_cluster.apps.standard_sql.engine.pushdown.table_uses import TableUse
from iotdb_cluster.apps.standard_sql.engine.pushdown.trends import trend_of
from iotdb_cluster.apps.standard_sql.engine.scans.limits import WindowLimit
from iotdb_cluster.apps.standard_sql.engine.scans.rows import RowScan
from iotdb_cluster.apps.standard_sql.engine.scans.selection import Selection
from iotdb_cluster.apps.standard_sql.engine.statement import GIVEN, Statement
from iotdb_cluster.apps.standard_sql.engine.tables import TIME
from iotdb_cluster.apps.standard_sql.engine.templates import call, has_only, qualified, without_parentheses
from iotdb_cluster.apps.standard_sql.engine.times import SECOND_US, TimeBounds, first_time_from
from iotdb_cluster.types.devices import RowLimit
from iotdb_cluster.types.precision import Precision

COUNT_MAX = 1_000_000
"""The largest sum of LIMIT and OFFSET for which this module limits a scan. A larger one is usually just a tool's guard
against endless results."""

SAMPLE_ROWS = (2_000, 50_000)
"""The sizes of the samples that are taken at the newest or oldest end of a table.

The samples are searched for rows that meet a condition which the nodes cannot test.
"""
_SAMPLE_MAX_BYTES = 16_000_000

_CLAUSES = ("expressions", "from_", "where", "with_", "order", "limit", "offset")


class _Head(NamedTuple):
    """The rows that a SELECT needs: only the first `row_count`, in an order whose first sort key is `key`."""

    key: exp.Expr
    row_count: int
    is_descending: bool


class TimeOrder(NamedTuple):
    """A sort key that orders the rows of a table by their time."""

    is_newest: bool
    slack_us: int
    """The smallest distance between two timestamps, in microseconds, at which the sort key is sure to order them
    correctly."""
    has_ties: bool
    """Whether rows with different timestamps may have the same key, so that later sort keys choose among them."""


def time_order_of(key: exp.Expr, use: TableUse, *, is_descending: bool, is_last: bool) -> TimeOrder | None:
    name = use.column_in(key)
    if use.table.is_time(name):
        # Rows of one microsecond have the same `time`.
        return TimeOrder(is_descending, 0, name == TIME and use.table.precision is Precision.NS and not is_last)
    trend = trend_of(key, use.table, use.statement) if use.owns(key) else None
    return None if trend is None else TimeOrder(is_descending != trend.is_falling, trend.slack_us, not is_last)


def with_row_limit(rows: RowScan, use: TableUse) -> RowScan | None:
    """Try to narrow the scan `rows` for a SELECT that reads one table and needs only its newest or oldest rows (ORDER
    BY time with LIMIT). Returns None if this rule does not apply. Where samples are needed and contain too few matching
    rows, the returned scan reads as much as `rows`."""
    select = use.select
    head = _head_of(select)
    if head is None or not has_only(select, *_CLAUSES) or not all(map(is_scalar, clauses_of(select))):
        return None
    conditions = where_of(select)
    is_last = len(select.args["order"].expressions) == 1
    order = time_order_of(head.key, use, is_descending=head.is_descending, is_last=is_last)
    if order is None or not all(map(use.owns, conditions)) or (order.has_ties and use.column_in(head.key) is None):
        return None
    limit = RowLimit(head.row_count, is_newest=order.is_newest)
    if order.has_ties or order.slack_us or conditions:
        times = _sampled_times(rows.selection, conditions, limit, order.slack_us, use.statement)
        return replace(rows, selection=rows.selection.within(times))
    return replace(rows, limit=limit)


def window_limit(use: TableUse) -> WindowLimit | None:
    """Return how many of the newest or oldest time windows a scan must read, for a SELECT that has a LIMIT and is
    ordered by the time or by a time bucket such as `date_trunc('hour', time)`.

    Returns None for other queries, and unless the SELECT gives at least one row for each bucket with data."""
    select, table, statement = use.select, use.table, use.statement
    head = _head_of(select)
    if head is None or not use.owns(head.key) or not _keeps_all_buckets(select):
        return None
    precision = table.precision
    if use.column_in(head.key) == TIME:
        return WindowLimit(head.row_count, precision.per_second, 0, is_newest=head.is_descending)
    bucket = bucket_in(head.key, table, statement)
    if bucket is None or bucket.span_us is None:
        return None
    windows = bucket.windows
    width = first_time_from(bucket.span_us, precision)
    if windows.width_us == bucket.span_us and not windows.depend_on_zone and not windows.width_us % SECOND_US:
        origin = first_time_from(windows.origin_us, precision) % width
        return WindowLimit(head.row_count, width, origin, is_newest=head.is_descending)
    # A bucket meets at most two windows of its span. So twice as many windows hold enough whole buckets.
    return WindowLimit(2 * head.row_count, width, 0, is_newest=head.is_descending)


def _keeps_all_buckets(select: exp.Select) -> bool:
    """Tell whether a SELECT keeps every time bucket that has data, and computes the rows of each bucket independently
    of other buckets."""
    if where_of(select) or not has_only(select, *_CLAUSES, "group", "distinct"):
        return False
    if (distinct := select.args.get("distinct")) is not None:
        # DuckDB also accepts an order by an expression that DISTINCT does not select.
        key = sort_key(select.args["order"].expressions[0].this, select)
        if distinct.args.get("on") or key not in [item.unalias() for item in select.expressions]:
            return False
    return has_independent_rows(select)


def _head_of(select: exp.Select) -> _Head | None:
    order = select.args.get("order")
    count = row_count_of(select)
    if order is None or count is None or not 0 < count <= COUNT_MAX:
        return None
    first = order.expressions[0]
    key = sort_key(first.this, select)
    return None if key is None else _Head(key, count, bool(first.args.get("desc")))


def row_count_of(select: exp.Select) -> int | None:
    """Return the sum of a SELECT's LIMIT and OFFSET. Returns None if there is no LIMIT, if it has an option such as
    WITH TIES, or if one of the two is not a plain number."""
    limit = select.args.get("limit")
    if limit is None or not has_only(limit, "expression", "count", "direction", "limit_options"):
        return None
    options = limit.args.get("limit_options")
    if options is not None and not has_only(options, "rows"):
        return None
    # FETCH FIRST ROW ONLY has no number.
    count = number_in(limit.expression or limit.args.get("count") or exp.Literal.number(1))
    offset = select.args.get("offset")
    skipped = 0 if offset is None else number_in(offset.expression)
    return None if count is None or skipped is None else count + skipped


def number_in(node: exp.Expr) -> int | None:
    node = without_parentheses(node)
    while isinstance(node, exp.Cast) and plain_type(node.to) in INTEGERS:
        node = node.this
    is_number = isinstance(node, exp.Literal) and node.name.isascii() and node.name.isdigit() and len(node.name) < 19
    return int(node.name) if is_number else None


def _sampled_times(
    selection: Selection, conditions: list[exp.Expr], limit: RowLimit, slack_us: int, statement: Statement
) -> TimeBounds:
    """Return a time range at the newest or oldest end of the table in which at least `limit.count` rows meet the
    conditions.

    The range is found by reading samples of rows from that end. It is unbounded if the samples contain too few such
    rows."""
    table = selection.table
    names = {TIME, *[table.column_named(each.name) for node in conditions for each in node.find_all(exp.Column)]}
    query = exp.select(call("epoch_us", qualified(GIVEN, TIME))).from_(GIVEN)
    query = query.where(*[moved_to(GIVEN, each) for each in conditions])
    query = query.order_by(exp.Ordered(this=qualified(GIVEN, TIME), desc=limit.is_newest))
    query = query.limit(1).offset(limit.count - 1)
    columns = [name for name in table.schema.names if name in names]
    for size in [size for size in SAMPLE_ROWS if size >= limit.count]:
        sample = _sample(RowScan(selection, columns, limit=replace(limit, count=size)), statement)
        if found := statement.evaluate(query, sample):
            edge_us = found[0][0]
            micros = TimeBounds(first=edge_us - slack_us) if limit.is_newest else TimeBounds(last=edge_us + slack_us)
            return TimeBounds.of_micros(micros, table.precision)
        if len(sample) < size:
            break
    return TimeBounds()


def _sample(scan: RowScan, statement: Statement) -> pa.Table:
    """Read the rows of a scan, stopping after `_SAMPLE_MAX_BYTES`.

    Stopping early is harmless, because the rows serve only to prove that a time range has enough rows for a LIMIT, and
    any subset of the rows can prove that."""
    batches = []
    size = 0
    for batch in scan.batches(statement.reader):
        batches.append(batch)
        size += batch.nbytes
        if size > _SAMPLE_MAX_BYTES:
            break
    return pa.Table.from_batches(batches, scan.schema)
