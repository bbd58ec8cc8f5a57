"""Computes the FILL of IoTDB 0.10, which has a rule per data type (docs/internals/wire/client-2020.md, "SELECT").

Its result is one row at a given time. A missing value is computed from the points around that time.
"""

from collections.abc import Sequence
from contextlib import closing
from typing import Any

import numpy as np

from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.values import TIME, array_of
from iotdb_cluster.server.query.aggregate.aggregate_plan import AggregatePlan
from iotdb_cluster.server.query.aggregate.aggregate_scan import Point, last_points
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.server.query.predicates import time_range
from iotdb_cluster.server.query.rows import Rows, empty_column
from iotdb_cluster.server.query.scan.row_scan import scan_rows
from iotdb_cluster.server.query.scan.sources import Sources
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.sql.tree import Fill, FillMethod, FillRule
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType


async def filled_row(series: Sequence[KnownSeries], fill: Fill, sources: Sources) -> Rows:
    """Return the row of the given series at the time that FILL names, with missing values filled in.

    A value stays null if its rule finds no suitable points within the allowed distance.
    """
    at, rules = fill.at, {rule.data_type: rule for rule in fill.rules}
    columns: dict[str, Column] = {}
    for data_type in dict.fromkeys(each.data_type for each in series):
        rule = rules.get(data_type, FillRule(data_type, FillMethod.PREVIOUS, 0))
        plan = AggregatePlan.of_each([each for each in series if each.data_type is data_type], Function.LAST_VALUE)
        earliest = LEAST_TIME if rule.before is None else max(LEAST_TIME, at - rule.before)
        latest = GREATEST_TIME if rule.after is None else min(GREATEST_TIME, at + rule.after)
        for each, before in zip(plan.series, await last_points(sources, plan, time_range(earliest, at)), strict=True):
            value = None if before is None else before[1]
            if before is not None and before[0] < at and rule.method is FillMethod.LINEAR:
                after = await _first_point(each, at, latest, sources)
                value = None if after is None else _interpolate(before, after, at, data_type)
            columns[each.path] = empty_column(1, data_type) if value is None else Column(array_of([value], data_type))
    return Rows(np.array([at], TIME), tuple([columns[each.path] for each in series]))


async def _first_point(series: KnownSeries, first: int, last: int, sources: Sources) -> Point | None:
    with closing(scan_rows(sources, [series], time_range(first, last), [0], limit=1)) as stream:
        rows = await stream.next_rows()
    return (int(rows.times[0]), rows.columns[0].values[0]) if len(rows) else None


def _interpolate(before: Point, after: Point, at: int, data_type: DataType) -> Any:
    """Interpolate linearly. For integers, the difference to `before` is truncated toward zero."""
    (start, low), (end, high) = before, after
    if data_type in (DataType.INT32, DataType.INT64):
        difference = int(high) - int(low)
        share = abs(difference) * (at - start) // (end - start)
        return int(low) + (share if difference >= 0 else -share)
    return float(low) + (float(high) - float(low)) / (end - start) * (at - start)
