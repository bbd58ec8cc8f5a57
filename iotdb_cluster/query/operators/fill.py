"""FILL: replaces null cells by constants, by previous values, or by interpolation."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import date
from typing import Any

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.query.context import Guard
from iotdb_cluster.query.functions.partial_aggregates import NUMERIC
from iotdb_cluster.query.operators.streams import RowStream
from iotdb_cluster.query.rows import Rows, concat_rows, empty_rows
from iotdb_cluster.sql.expressions import Constant
from iotdb_cluster.sql.statements import FillMethod, GapFill
from iotdb_cluster.timeseries.frames import Column
from iotdb_cluster.timeseries.values import CONVERTERS, Times, Values
from iotdb_cluster.types.schema import DataType, LogicalType

_FILLED_BY: dict[type, frozenset[DataType]] = {
    int: NUMERIC | {DataType.TEXT},
    float: frozenset({DataType.FLOAT, DataType.DOUBLE, DataType.TEXT}),
    str: frozenset({DataType.TEXT}),
    bool: frozenset({DataType.BOOLEAN, DataType.TEXT}),
}
"""The column types that each kind of constant can fill."""


@dataclass(slots=True)
class _Known:
    """The last value of a column in previous batches. `time` is None if there was none."""

    time: int | None = None
    value: Any = None

    def note(self, column: Column, times: Times) -> None:
        """Keep the last value of a batch, if it has one."""
        points = column.present(times)
        if len(points):
            self.time, self.value = int(points.times[-1]), points.values[-1]


class FillGaps:
    """Fills null cells in a stream of rows, if the method has a value for them. Times may ascend or descend."""

    def __init__(
        self, stream: RowStream, fill: GapFill, guard: Guard, logical_types: Sequence[LogicalType | None] = ()
    ) -> None:
        self.data_types = stream.data_types
        self._logical_types = logical_types or [None] * len(stream.data_types)
        self._stream = stream
        self._fill = fill
        self._guard = guard
        self._known = [_Known() for _ in stream.data_types]
        self._waiting = empty_rows(stream.data_types)
        """Rows that wait for a later value to interpolate."""

    async def next_rows(self) -> Rows:
        """The next rows; none at the end."""
        if self._fill.method is FillMethod.LINEAR:
            return await self._interpolated()
        rows = await self._stream.next_rows()
        return Rows(rows.times, tuple([self._filled(rows, place) for place in range(len(rows.columns))]))

    def close(self) -> None:
        """Close the source of the rows."""
        self._guard.track_memory(self, 0)
        self._stream.close()

    def _filled(self, rows: Rows, place: int) -> Column:
        column, known = rows.columns[place], self._known[place]
        if not len(rows):
            return column
        if self._fill.constant is not None:
            return _fill_constant(column, self.data_types[place], self._logical_types[place], self._fill.constant)
        filled = _fill_previous(column, rows.times, known, self._fill.within)
        known.note(column, rows.times)
        return filled

    async def _interpolated(self) -> Rows:
        """Interpolated rows, up to the first row that needs a value from a later batch."""
        while True:
            new = await self._stream.next_rows()
            rows = concat_rows([self._waiting, new], self.data_types)
            ready = len(rows)
            if len(new):
                # Columns of other types are not interpolated, so they need no later value.
                numeric = [each for each, kind in zip(rows.columns, self.data_types, strict=True) if kind in NUMERIC]
                ready = min(map(_end_of_values, numeric), default=ready)
            if ready or not len(new):
                break
            self._waiting = rows
            self._guard.track_memory(self, rows.size_bytes)
        columns: list[Column] = []
        kinds = zip(self.data_types, self._logical_types, strict=True)
        for column, (data_type, logical_type), known in zip(rows.columns, kinds, self._known, strict=True):
            if logical_type is LogicalType.DATE:
                filled = _fill_dates(column, rows.times, known)
            else:
                filled = _fill_linear(column, rows.times, known) if data_type in NUMERIC else column
            columns.append(filled.slice(0, ready))
            known.note(column.slice(0, ready), rows.times[:ready])
        self._waiting = rows.slice(ready, len(rows))
        return Rows(rows.times[:ready], tuple(columns))


def _end_of_values(column: Column) -> int:
    """The number of rows up to and including the last value of a column."""
    if column.valid is None:
        return len(column.values)
    places = np.flatnonzero(column.valid)
    return int(places[-1]) + 1 if len(places) else 0


def _fill_previous(column: Column, times: Times, known: _Known, within: int | None) -> Column:
    """Replace null cells by the previous value, if that is at most `within` older."""
    if column.valid is None:
        return column
    latest = np.maximum.accumulate(np.where(column.valid, np.arange(len(times)), -1))
    is_local = latest >= 0
    values, value_times = column.values[latest], times[latest]
    found = is_local
    if known.time is not None:
        values[~is_local], value_times[~is_local] = known.value, known.time
        found = np.ones(len(times), np.bool_)
    if within is not None:
        found = found & (np.abs(times - value_times) <= within)
    return Column(np.where(found, values, column.values), None if found.all() else found)


def _fill_linear(column: Column, times: Times, known: _Known) -> Column:
    """Replace null cells by linear interpolation between the last value before them and the next one behind them."""
    if column.valid is None:
        return column
    points = column.present(times)
    at, values = points.times, points.values
    if known.time is not None:
        at, values = np.concatenate(([known.time], at)), np.concatenate(([known.value], values))
    if not len(at):
        return column
    behind = np.cumsum(column.valid) + (known.time is not None)
    found = column.valid | ((behind > 0) & (behind < len(at)))
    low, high = np.maximum(behind - 1, 0), np.minimum(behind, len(at) - 1)
    # A floating-point number holds the distance of two close times, but not the nanoseconds since 1970.
    length, part = (_distances(at[low], each) for each in (at[high], times))
    share = np.divide(part, length, out=np.zeros(len(times)), where=length > 0)
    first, last = values[low].astype(np.float64), values[high].astype(np.float64)
    lines = first + (last - first) * share
    filled = np.where(column.valid, column.values, np.where(found, lines, 0).astype(column.values.dtype))
    return Column(filled, None if found.all() else found)


def _distances(some: Times, others: Times) -> NDArray[np.float64]:
    """How far times are apart, also if that exceeds 63 bits."""
    return (np.maximum(some, others) - np.minimum(some, others)).view(np.uint64).astype(np.float64)


def _fill_dates(column: Column, times: Times, known: _Known) -> Column:
    """As `_fill_linear`, for dates such as 20240229."""
    if column.valid is None:
        return column
    earlier = _Known(known.time, known.value and int(_days_of(np.array([known.value]))[0]))
    filled = _fill_linear(Column(_days_of(column.values), column.valid), times, earlier)
    days = filled.values.astype("M8[D]")
    months = days.astype("M8[M]")
    years = months.astype("M8[Y]")
    numbers = (years.astype(np.int64) + 1970) * 10_000 + ((months - years).astype(np.int64) + 1) * 100
    return Column((numbers + (days - months).astype(np.int64) + 1).astype(column.values.dtype), filled.valid)


def _days_of(dates: Values) -> Values:
    """The days from 1970 to some dates."""
    months = (dates // 10_000 - 1970) * 12 + dates // 100 % 100 - 1
    days: Values = months.astype("M8[M]").astype("M8[D]").astype(np.int64) + dates % 100 - 1
    return days


def _fill_constant(column: Column, data_type: DataType, logical_type: LogicalType | None, constant: Constant) -> Column:
    """Replace null cells by a constant. The column stays as it is if the constant does not fit its type."""
    is_date = logical_type is LogicalType.DATE
    if column.valid is None or logical_type is LogicalType.BLOB:
        return column
    kind = type(constant.value)
    if kind is not str if is_date else data_type not in _FILLED_BY[kind]:
        return column
    text = constant.value if isinstance(constant.value, str) else constant.text
    try:
        text = f"{date.fromisoformat(text):%Y%m%d}" if is_date else text
        value = text.encode() if data_type is DataType.TEXT else CONVERTERS[data_type](text)
    except ValueError:
        return column
    values = column.values.copy()
    values[~column.valid] = value
    return Column(values)
