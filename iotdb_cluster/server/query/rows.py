"""Batches of rows, stored as an array of timestamps and a column for each series."""

from collections.abc import Iterable, Sequence
from functools import cache, partial

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.columns.values import NATIVE, TIME, Times, blank
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.schema import DataType

DataTypes = tuple[DataType, ...]

TEXT_BYTES = 50
"""The memory overhead of a TEXT value beyond its bytes: the Python object and the reference to it."""
CELL_BYTES = 9
"""The maximum memory that a number takes in a column, including its validity flag."""

_SHORT_BATCH_ROWS = 64


@value
class Rows:
    """A batch of rows: timestamps, and columns of the same length. A row may be null in every column.

    Timestamps ascend and are unique in the rows that are read from series. That need not hold after ORDER BY, or in
    results such as those of GROUP BY DEVICE, SELECT LAST and SHOW.
    """

    times: Times
    columns: tuple[Column, ...]
    ends: NDArray[np.int64] | None = None
    """None, unless these are all rows of several devices, one after the other: then the position after each device.

    A device may have no rows. No operator looks beyond these borders, or divides such a batch. `slice` and `take` drop
    the borders.
    """

    def __len__(self) -> int:
        return len(self.times)

    @property
    def device_ends(self) -> NDArray[np.int64]:
        """Return `ends`, where rows without borders count as those of one device."""
        return np.array([len(self)]) if self.ends is None else self.ends

    @property
    def device_counts(self) -> NDArray[np.int64]:
        return np.diff(self.device_ends, prepend=0)

    @property
    def size_bytes(self) -> int:
        """Return the approximate size in memory."""
        return self.times.nbytes + sum(map(_size_of, self.columns))

    def slice(self, low: int, high: int) -> Rows:
        """Return the rows from `low` up to but not including `high`, without copying."""
        if low == 0 and high >= len(self.times):
            return self
        return Rows(self.times[low:high], tuple([column.slice(low, high) for column in self.columns]))

    def where(self, keep: Mask) -> Rows:
        """Return the rows at which `keep` is true."""
        if keep.all():
            return self
        ends = None if self.ends is None else np.flatnonzero(keep).searchsorted(self.ends)
        return Rows(self.times[keep], tuple([column.where(keep) for column in self.columns]), ends)

    def take(self, places: NDArray[np.intp]) -> Rows:
        """Return the rows at these positions, in this order."""
        return Rows(self.times[places], tuple([column.where(places) for column in self.columns]))

    def select(self, positions: Sequence[int]) -> Rows:
        """Return the same rows with only the columns at `positions`, in this order."""
        return self.with_columns([self.columns[position] for position in positions])

    def with_columns(self, columns: Iterable[Column]) -> Rows:
        """Return rows with the same times and devices, and other columns."""
        return Rows(self.times, tuple(columns), self.ends)

    def has_value(self) -> Mask:
        """Return a mask of the rows that have a value in at least one column."""
        if any(column.valid is None for column in self.columns):
            return np.ones(len(self.times), np.bool_)
        masks = [column.valid for column in self.columns if column.valid is not None]
        return np.logical_or.reduce(masks) if masks else np.zeros(len(self.times), np.bool_)


def empty_rows(data_types: Sequence[DataType]) -> Rows:
    """Return a batch without rows, with columns of these types."""
    return Rows(_NO_TIMES, tuple(map(_EMPTY.__getitem__, data_types)))


_NO_TIMES = np.empty(0, TIME)
_EMPTY = {data_type: Column(np.empty(0, NATIVE[data_type])) for data_type in DataType}
"""An empty column of each type. Callers may share these columns, because an empty array cannot be changed."""


def empty_column(count: int, data_type: DataType) -> Column:
    """Return a column of `count` nulls."""
    return Column(blank(count, data_type), np.zeros(count, np.bool_))


def scattered(column: Column, places: NDArray[np.intp] | Mask, count: int, data_type: DataType) -> Column:
    """Return a column of `count` rows that has the cells of `column` at `places`, and nulls elsewhere."""
    values, valid = blank(count, data_type), np.zeros(count, np.bool_)
    values[places], valid[places] = column.values, True if column.valid is None else column.valid
    return Column(values, valid)


def concat_rows(parts: Sequence[Rows], data_types: Sequence[DataType]) -> Rows:
    """Concatenate batches."""
    filled = [part for part in parts if len(part)]
    if len(filled) == 1:
        return filled[0]
    if not filled:
        return empty_rows(data_types)
    columns = map(concat_columns, zip(*[part.columns for part in filled], strict=True))
    return Rows(np.concatenate([part.times for part in filled]), tuple(columns))


def concat_columns(pieces: Sequence[Column]) -> Column:
    """Concatenate the pieces of a column."""
    if len(pieces) == 1:
        return pieces[0]
    values = np.concatenate([piece.values for piece in pieces])
    if all(piece.valid is None for piece in pieces):
        return Column(values)
    masks = [np.ones(len(piece.values), np.bool_) if piece.valid is None else piece.valid for piece in pieces]
    return Column(values, np.concatenate(masks))


def append_batch(parts: list[Rows], rows: Rows) -> None:
    """Append a batch to a list of batches that will be concatenated, and join short batches at once.

    Each column of a batch has Python objects of its own. With thousands of columns, these objects would take more
    memory than a few rows.
    """
    if parts and 0 < len(parts[-1]) < _SHORT_BATCH_ROWS and len(rows) < _SHORT_BATCH_ROWS:
        rows = concat_rows([parts.pop(), rows], ())
    parts.append(rows)


def join_by_time(parts: Iterable[Rows], data_types: Sequence[DataTypes], times: Times) -> Rows:
    """Join batches on their timestamps (a full outer join).

    `times` must be the union of the timestamps of all parts. Where a part lacks a timestamp, its columns are null.
    """
    columns: list[Column] = []
    empty = cache(partial(empty_column, len(times)))
    for part, types in zip(parts, data_types, strict=True):
        if len(part) == len(times):
            columns.extend(part.columns)
        elif not len(part):
            columns.extend(map(empty, types))
        else:
            at = np.searchsorted(times, part.times)
            columns += [scattered(each, at, len(times), kind) for each, kind in zip(part.columns, types, strict=True)]
    return Rows(times, tuple(columns))


def _size_of(column: Column) -> int:
    size = column.values.nbytes + (0 if column.valid is None else column.valid.nbytes)
    if column.values.dtype == object:
        size += sum(map(len, column.values)) + TEXT_BYTES * len(column.values)
    return size
