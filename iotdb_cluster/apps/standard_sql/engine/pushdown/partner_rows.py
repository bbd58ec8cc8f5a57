"""Turns the rows of the small side of a join into the devices and time ranges that the table on the other side must
read.

The small side is called the *partner*, and a *link* is a join condition between the table and the partner."""

from collections.abc import Sequence

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.pushdown.comparisons import compared
from iotdb_cluster.apps.standard_sql.engine.pushdown.conditions import Link
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import column_in
from iotdb_cluster.apps.standard_sql.engine.pushdown.subqueries import constants_of
from iotdb_cluster.apps.standard_sql.engine.pushdown.time_bounds import possible_times
from iotdb_cluster.apps.standard_sql.engine.scans.selection import Positions, ScanRange, Selection
from iotdb_cluster.apps.standard_sql.engine.statement import Statement
from iotdb_cluster.apps.standard_sql.engine.tables import TIME, Table
from iotdb_cluster.apps.standard_sql.engine.templates import call, cast
from iotdb_cluster.apps.standard_sql.engine.times import TimeBounds, joined_ranges
from iotdb_cluster.types.filters import CompareOp
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME

GIVE_FIRST = (CompareOp.EQ, CompareOp.GT, CompareOp.GTEQ)
"""The operators with which a join condition `time operator value` puts a lower bound on a table's time."""
GIVE_LAST = (CompareOp.EQ, CompareOp.LT, CompareOp.LTEQ)


def values_for(links: Sequence[Link], table: Table) -> list[exp.Expr]:
    """Return the expressions to select from the other side of a join: one column for each join condition in `links`,
    with the value that `table` is compared with."""
    items: list[exp.Expr] = []
    for number, link in enumerate(links):
        value = link.other.copy()
        if column_in(link.own, table) == TIME:
            value = call("epoch_us", cast(value, "TIMESTAMPTZ"))
        items.append(exp.alias_(value, f"<{number}>", quoted=True))
    return items


def bounded_by_rows(selection: Selection, links: Sequence[Link], rows: pa.Table, statement: Statement) -> Selection:
    """Narrow a table's selection to the devices and time ranges that can match `rows`, which come from the other side
    of a join.

    `rows` has one column for each join condition in `links`. If the links bound the time on both sides, rows that lie
    far apart in time give separate ranges (see `joined_ranges`). An old row for one device, such as one that has
    stopped writing, then does not make the scan read the whole history of the other devices."""
    table = selection.table
    firsts = np.full(len(rows), LEAST_TIME)
    lasts = np.full(len(rows), GREATEST_TIME)
    keys: list[tuple[pa.Array, pa.Array]] = []
    for link, values in zip(links, rows.columns, strict=True):
        name = column_in(link.own, table)
        if name in table.keys:
            keys += [(table.keys[name], values.combine_chunks())] if values.type == pa.string() else []
        elif name == TIME:
            # An infinite time has no number, so a null bounds nothing.
            if link.operator in GIVE_FIRST:
                firsts = np.maximum(firsts, values.fill_null(LEAST_TIME).to_numpy())
            if link.operator in GIVE_LAST:
                lasts = np.minimum(lasts, values.fill_null(GREATEST_TIME).to_numpy())
        else:
            selection = _between_extremes(selection, link, values, statement)

    pieces = []
    for micros, members in joined_ranges(firsts, lasts):
        pieces.append(ScanRange(TimeBounds.of_micros(micros, table.precision), _devices_with(keys, members, table)))
    return selection.in_pieces(pieces)


def _devices_with(keys: Sequence[tuple[pa.Array, pa.Array]], members: NDArray[np.int64], table: Table) -> Positions:
    has_partner = np.ones(len(table.devices), np.bool_)
    for own, values in keys:
        has_partner &= pc.is_in(own, values.take(members).drop_null()).to_numpy(zero_copy_only=False)
    return np.flatnonzero(has_partner)


def _between_extremes(selection: Selection, link: Link, values: pa.ChunkedArray, statement: Statement) -> Selection:
    """Narrow a selection's time range by the least and greatest of `values`, which come from the other side of a join.

    This is for a join condition on an expression of the time, such as `date_trunc('hour', time)`. Only integers,
    timestamps, dates and finite floats narrow the range."""
    is_ordered = pa.types.is_integer(values.type) or pa.types.is_timestamp(values.type) or values.type == pa.date32()
    if not (is_ordered or (pa.types.is_floating(values.type) and pc.all(pc.is_finite(values)).as_py())):
        return selection
    for operators, operator, extreme in ((GIVE_FIRST, CompareOp.GTEQ, pc.min), (GIVE_LAST, CompareOp.LTEQ, pc.max)):
        constants = constants_of(pa.table([pa.repeat(extreme(values), 1)], ["extreme"]))
        if link.operator in operators and constants is not None:
            condition = compared(link.own, operator, constants[0])
            selection = selection.within_any(possible_times(condition, selection.table, statement))
    return selection
