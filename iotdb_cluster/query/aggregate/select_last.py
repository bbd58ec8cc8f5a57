"""SELECT LAST: a row for each series with its last point."""

from typing import Any

import numpy as np

from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.values import TIME, array_of
from iotdb_cluster.query.aggregate.aggregate_plan import AggregatePlan
from iotdb_cluster.query.aggregate.aggregate_scan import last_points
from iotdb_cluster.query.functions.cast import decimal_text
from iotdb_cluster.query.predicates import Predicate
from iotdb_cluster.query.rows import Rows
from iotdb_cluster.query.scan.sources import Sources
from iotdb_cluster.query.selection import OutputColumn
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.types.schema import DataType, LogicalType

TEXT = DataType.TEXT
COLUMNS = (OutputColumn("Timeseries", TEXT), OutputColumn("Value", TEXT), OutputColumn("DataType", TEXT))
"""The column names of Apache IoTDB. The time of a row is the time of the point."""


async def last_point_rows(sources: Sources, plan: AggregatePlan, condition: Predicate | None, rules: Rules) -> Rows:
    """A row for each series of a plan that has a point."""
    times: list[int] = []
    cells: list[tuple[bytes, bytes, bytes]] = []
    for series, point in zip(plan.series, await last_points(sources, plan, condition), strict=True):
        if point is not None:
            times.append(point[0])
            text = _text_of(point[1])
            if series.schema.logical_type is LogicalType.BLOB:
                text = b"0x" + text.hex().encode()  # Clients decode the column as UTF-8.
            name = rules.path_text(series.path).encode("utf-8", "surrogateescape")
            cells.append((name, text, series.schema.type_name.encode()))
    columns = [Column(array_of([row[place] for row in cells], TEXT)) for place in range(len(COLUMNS))]
    return Rows(np.array(times, TIME), tuple(columns))


def _text_of(value: Any) -> bytes:
    """A value as text, as INSERT accepts it. Only the quotes of TEXT are missing."""
    if isinstance(value, bytes):
        return value
    if isinstance(value, np.floating):
        return decimal_text(float(value), DataType.FLOAT if value.dtype == np.float32 else DataType.DOUBLE).encode()
    return str(value).lower().encode()
