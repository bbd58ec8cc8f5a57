"""SELECT LAST: a row for each series with its last point."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

import numpy as np

from iotdb_cluster.query.aggregate.aggregate_scan import AggregateScan
from iotdb_cluster.query.functions.cast import decimal_text
from iotdb_cluster.query.operators.streams import RowStream
from iotdb_cluster.query.rows import DataTypes, Rows, empty_rows
from iotdb_cluster.query.selection import KnownSeries, OutputColumn, Selection, Target
from iotdb_cluster.sql.statements import Function
from iotdb_cluster.timeseries.frames import Column
from iotdb_cluster.timeseries.values import TIME, array_of
from iotdb_cluster.types.schema import DataType, LogicalType

TEXT = DataType.TEXT
COLUMNS = (OutputColumn("Timeseries", TEXT), OutputColumn("Value", TEXT), OutputColumn("DataType", TEXT))
"""The column names of Apache IoTDB. The time of a row is the time of the point."""

_FUNCTIONS = (Function.MAX_TIME, Function.LAST_VALUE)


def last_point_rows(selection: Selection, aggregates: AggregateScan, path_text: Callable[[str], str]) -> RowStream:
    """A row for each target of a selection, with the last point of its series. `path_text` quotes names in paths."""
    series = [selection.series[target.position] for target in selection.targets]
    targets = tuple([Target(target.position, function) for target in selection.targets for function in _FUNCTIONS])
    return LastPointRows(aggregates.rows(replace(selection, targets=targets), None), series, path_text)


class LastPointRows:
    """Turns one row with time and value of each series into a row for each series that has a point."""

    data_types: DataTypes = (TEXT, TEXT, TEXT)

    def __init__(self, stream: RowStream, series: Sequence[KnownSeries], path_text: Callable[[str], str]) -> None:
        """`path_text` writes the name of a series in the dialect of the client."""
        self._stream = stream
        self._path_text = path_text
        self._series = series

    async def next_rows(self) -> Rows:
        """All rows in one batch; none in later calls."""
        row = await self._stream.next_rows()
        if not len(row):
            return empty_rows(self.data_types)
        times: list[int] = []
        cells: list[tuple[bytes, bytes, bytes]] = []
        for series, time, value in zip(self._series, row.columns[::2], row.columns[1::2], strict=True):
            if time.valid is None or time.valid[0]:
                times.append(int(time.values[0]))
                name = self._path_text(series.path).encode("utf-8", "surrogateescape")
                text = _text_of(value.values[0])
                if series.schema.logical_type is LogicalType.BLOB:
                    text = b"0x" + text.hex().encode()  # Clients decode the column as UTF-8.
                cells.append((name, text, series.schema.type_name.encode()))
        columns = [Column(array_of(list(texts), TEXT)) for texts in zip(*cells, strict=True)]
        return Rows(np.array(times, TIME), tuple(columns))

    def close(self) -> None:
        """Close the source of the row."""
        self._stream.close()


def _text_of(value: Any) -> bytes:
    """A value as text, as INSERT accepts it. Only the quotes of TEXT are missing."""
    if isinstance(value, bytes):
        return value
    if isinstance(value, np.floating):
        return decimal_text(float(value), DataType.FLOAT if value.dtype == np.float32 else DataType.DOUBLE).encode()
    return str(value).lower().encode()
