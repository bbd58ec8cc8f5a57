"""Implements FILL, which replaces nulls with constants, previous values, or interpolated values."""

from collections import deque
from collections.abc import Callable, Mapping, Sequence
from functools import partial

import numpy as np

from iotdb_cluster.columns.frames import Column, Points, ranges
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import CONVERTERS, NUMBERS, Times, Values
from iotdb_cluster.server.query.context import Guard
from iotdb_cluster.server.query.functions.constants import date_number
from iotdb_cluster.server.query.functions.numbers import distances, subtract
from iotdb_cluster.server.query.operators.streams import Mapped, RowStream
from iotdb_cluster.server.query.rows import Rows, append_batch, concat_rows, empty_rows
from iotdb_cluster.server.query.selection import OutputColumn
from iotdb_cluster.sql.expressions import Constant
from iotdb_cluster.sql.tree import FillMethod, GapFill
from iotdb_cluster.types.schema import EXACT_IN_DOUBLE, DataType, LogicalType

_FILLED_BY: dict[type, frozenset[DataType]] = {
    int: NUMBERS | {DataType.TEXT},
    float: frozenset({DataType.FLOAT, DataType.DOUBLE, DataType.TEXT}),
    str: frozenset({DataType.TEXT}),
    bool: frozenset({DataType.BOOLEAN, DataType.TEXT}),
}
"""The column types that each kind of constant can fill."""

_ROWS_AT_ONCE = 65_536
"""The maximum number of rows in a batch for interpolation.

Interpolation needs several copies of a column, so larger batches are divided.
"""


def fill_gaps(stream: RowStream, fill: GapFill, columns: Mapping[int, OutputColumn], guard: Guard) -> RowStream:
    """Return a stream in which the nulls in `columns` are filled, wherever the method yields a value.

    Timestamps must ascend for the method `previous`. For the others, they may also descend. No device gets a value
    from another.
    """
    if fill.method is FillMethod.LINEAR:
        return _Interpolated(stream, {at: each for at, each in columns.items() if each.data_type in NUMBERS}, guard)
    before: dict[int, Points | None] = dict.fromkeys(columns)  # The last point of each column in previous batches.

    def filled(rows: Rows) -> Rows:
        found = list(rows.columns)
        firsts = 0 if rows.ends is None else (rows.ends - rows.device_counts).repeat(rows.device_counts)
        for place, output in columns.items():
            if fill.constant is not None:
                found[place] = _fill_constant(found[place], output, fill.constant)
            else:
                found[place] = _fill_previous(found[place], rows.times, before[place], fill.within, firsts)
                before[place] = _point_of(rows.columns[place], rows.times, -1) or before[place]
        return rows.with_columns(found)

    return Mapped(stream, stream.data_types, filled)


async def fill_newest(stream: RowStream, count: int, places: Sequence[int], within: int | None, guard: Guard) -> Rows:
    """Return the first `count` rows of a stream whose timestamps descend, with nulls replaced by earlier values.

    Only the columns at `places` are filled. The stream is read on until each of them has a value for the oldest of
    these rows, but no more than `within` back.
    """
    parts: list[Rows] = []
    size_bytes = 0
    older = empty_rows(stream.data_types)
    try:
        while count and len(rows := await stream.next_rows()):
            part, older = rows.slice(0, min(count, len(rows))), rows.slice(min(count, len(rows)), len(rows))
            count -= len(part)
            size_bytes += part.size_bytes
            append_batch(parts, part)
            guard.track_memory(parts, size_bytes)
        newest = concat_rows(parts, stream.data_types)
        if not len(newest):
            return newest
        reverse = np.arange(len(newest))[::-1]
        rows = newest.take(reverse)
        before: dict[int, Points | None] = {}
        missing = [place for place in places if (valid := rows.columns[place].valid) is not None and not valid[0]]
        while missing and len(older := older if len(older) else await stream.next_rows()):
            before |= {place: _point_of(older.columns[place], older.times, 0) for place in missing}
            is_too_old = within is not None and int(rows.times[0]) - int(older.times[-1]) >= within
            missing = [] if is_too_old else [place for place in missing if before[place] is None]
            older = empty_rows(stream.data_types)
        filled = list(rows.columns)
        for place in places:
            filled[place] = _fill_previous(filled[place], rows.times, before.get(place), within)
        return Rows(rows.times, tuple(filled)).take(reverse)
    finally:
        guard.track_memory(parts, 0)


def _between_values(column: Column, rows: Rows, interpolate: Callable[[Column, Times], Column]) -> Column:
    """Interpolate only in the rows between the first and the last value of each device.

    No gap in these rows spans two devices.
    """
    assert column.valid is not None, "there are gaps"
    (known,) = column.valid.nonzero()
    borders = known.searchsorted(np.append([0], rows.device_ends))
    has_values = borders[1:] > borders[:-1]
    firsts, lasts = known[borders[:-1][has_values]], known[borders[1:][has_values] - 1]
    inner = ranges(firsts, lasts - firsts + 1)
    filled = interpolate(column.where(inner), rows.times[inner])
    values, valid = column.values.copy(), column.valid.copy()
    values[inner] = filled.values
    valid[inner] = True
    return Column(values, None if valid.all() else valid)


class _Interpolated:
    """A stream that fills nulls by linear interpolation.

    A batch is held back while it ends with a gap that follows a value, and whose next value has not been read.
    """

    def __init__(self, stream: RowStream, columns: Mapping[int, OutputColumn], guard: Guard) -> None:
        self.data_types = stream.data_types
        self._stream = stream
        self._columns = columns
        self._guard = guard
        self._before: dict[int, Points] = {}
        """The last point of each column in the batches that were returned."""
        self._waiting: deque[Rows] = deque()
        self._waiting_bytes = 0
        self._has_ended = False
        self._firsts: dict[int, deque[Points]] = {place: deque() for place in columns}
        """The first point of each column in each waiting batch that has one."""

    async def next_rows(self) -> Rows:
        if not self._waiting and not await self._read():
            return empty_rows(self.data_types)
        rows = self._waiting.popleft()
        filled = list(rows.columns)
        for place, output in self._columns.items():
            column, firsts, before = rows.columns[place], self._firsts[place], self._before.get(place)
            if last := _point_of(column, rows.times, -1):
                firsts.popleft()
                self._before[place] = last
            if column.valid is None or not (before or last):
                continue
            fill = _fill_dates if output.logical_type is LogicalType.DATE else _fill_linear
            if rows.ends is not None:
                filled[place] = _between_values(column, rows, partial(fill, before=None, after=None))
                continue
            while not column.valid[-1] and not firsts and await self._read():
                pass
            if not (last or firsts):
                continue  # The series has ended.
            filled[place] = fill(column, rows.times, before, firsts[0] if firsts else None)
        self._waiting_bytes -= rows.size_bytes
        self._guard.track_memory(self, self._waiting_bytes)
        return rows.with_columns(filled)

    def close(self) -> None:
        self._waiting.clear()
        self._guard.track_memory(self, 0)
        self._stream.close()

    async def _read(self) -> bool:
        """Read one more batch into the waiting queue. Returns False at the end of the stream."""
        # Each column that ends with a gap asks again, and even an empty batch costs time for all columns.
        if self._has_ended:
            return False
        rows = await self._stream.next_rows()
        self._has_ended = not len(rows)
        count = _ROWS_AT_ONCE if rows.ends is None else max(1, len(rows))
        for begin in range(0, len(rows), count):
            part = rows.slice(begin, begin + count)
            self._waiting.append(part)
            self._waiting_bytes += part.size_bytes
            for place, firsts in self._firsts.items():
                if point := _point_of(part.columns[place], part.times, 0):
                    firsts.append(point)
        self._guard.track_memory(self, self._waiting_bytes)
        return not self._has_ended


def _point_of(column: Column, times: Times, which: int) -> Points | None:
    """Return a copy of the first (0) or last (-1) point of a column, or None if it has no points."""
    places = range(len(times)) if column.valid is None else column.valid.nonzero()[0]
    if not len(places):
        return None
    chosen = [int(places[which])]
    return Points(times[chosen], column.values[chosen])


def _fill_previous(
    column: Column, times: Times, before: Points | None, within: int | None, firsts: Positions | int = 0
) -> Column:
    """Replace null cells by the previous value, if that is at most `within` away.

    `firsts` has for each row the first row of its device.
    """
    if column.valid is None:
        return column
    latest = np.maximum.accumulate(np.where(column.valid, np.arange(len(times)), -1))
    found = latest >= firsts
    values, value_times = column.values[latest], times[latest]
    if before is not None:
        values[~found], value_times[~found] = before.values, before.times
        found = np.ones(len(times), np.bool_)
    if within is not None:
        found = found & (distances(times, value_times) <= within)
    return Column(np.where(found, values, column.values), None if found.all() else found)


def _fill_linear(column: Column, times: Times, before: Points | None, after: Points | None) -> Column:
    """Replace null cells by linear interpolation between the last value before them and the next one after them."""
    assert column.valid is not None, "there are gaps"
    known = [each for each in (before, column.present(times), after) if each is not None]
    at, values = np.concatenate([each.times for each in known]), np.concatenate([each.values for each in known])
    following = np.cumsum(column.valid) + (before is not None)
    gaps = np.flatnonzero(~column.valid & (following > 0) & (following < len(at)))
    high = following[gaps]
    # The line begins at its earlier point, so that the order of the rows changes neither rounding nor infinities.
    is_descending = at[high] < at[high - 1]
    earlier = np.where(is_descending, high, high - 1)
    later = np.where(is_descending, high - 1, high)
    first, last = values[earlier], values[later]
    length, part = distances(at[earlier], at[later]), distances(at[earlier], times[gaps])
    filled, valid = column.values.copy(), column.valid.copy()
    with np.errstate(over="ignore", invalid="ignore"):  # infinity and NaN are valid values
        filled[gaps] = first + subtract(last, first) * (part / length)
    if values.dtype == np.int64:
        # The two ways round differently. So only the ends of a gap decide, and no other rows of the batch.
        is_large = np.abs(values.astype(np.float64)) >= EXACT_IN_DOUBLE
        exact = is_large[earlier] | is_large[later]
        filled[gaps[exact]] = _exact_line(first[exact], last[exact], part[exact], length[exact])
    valid[gaps] = True
    return Column(filled, None if valid.all() else valid)


def _exact_line(first: Values, last: Values, part: Values, length: Values) -> Values:
    """Interpolate integers exactly: return the values at `part / length` of the way from `first` to `last`.

    The results are rounded towards 0.
    """
    first, last, part, length = (numbers.astype(object) for numbers in (first, last, part, length))
    scaled = first * length + (last - first) * part
    rounded: Values = np.where(scaled < 0, -(-scaled // length), scaled // length)
    return rounded


def _fill_dates(column: Column, times: Times, before: Points | None, after: Points | None) -> Column:
    """Interpolate like `_fill_linear`, for dates that are stored as numbers such as 20240229."""
    around = [each and Points(each.times, _days_of(each.values)) for each in (before, after)]
    filled = _fill_linear(Column(_days_of(column.values), column.valid), times, *around)
    days = filled.values.astype("M8[D]")
    months = days.astype("M8[M]")
    years = months.astype("M8[Y]")
    numbers = (years.astype(np.int64) + 1970) * 10_000 + ((months - years).astype(np.int64) + 1) * 100
    return Column((numbers + (days - months).astype(np.int64) + 1).astype(column.values.dtype), filled.valid)


def _days_of(dates: Values) -> Values:
    """Convert dates such as 20240229 to days since 1970."""
    months = (dates // 10_000 - 1970) * 12 + dates // 100 % 100 - 1
    days: Values = months.astype("M8[M]").astype("M8[D]").astype(np.int64) + dates % 100 - 1
    return days


def _fill_constant(column: Column, output: OutputColumn, constant: Constant) -> Column:
    """Replace null cells by a constant. The column stays as it is if the constant does not fit its type."""
    data_type, is_date = output.data_type, output.logical_type is LogicalType.DATE
    if column.valid is None or output.logical_type is LogicalType.BLOB:
        return column
    kind = type(constant.value)
    if kind is not str if is_date else data_type not in _FILLED_BY[kind]:
        return column
    text = constant.value if isinstance(constant.value, str) else constant.text
    try:
        text = str(date_number(text)) if is_date else text
        value = text.encode() if data_type is DataType.TEXT else CONVERTERS[data_type](text)
    except ValueError:
        return column
    values = column.values.copy()
    values[~column.valid] = value
    return Column(values)
