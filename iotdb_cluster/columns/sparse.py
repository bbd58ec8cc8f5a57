"""Columns in which most rows have no value. Only the values are kept, so memory and time follow from the points."""

from bisect import bisect_left, bisect_right
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import repeat
from operator import lt

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.frames import Column, Mask, Points, selection_of_latest
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import Times, Values, blank, native
from iotdb_cluster.types.schema import DataType

COLUMNS_MAX = 256
"""The most columns up to which different devices share a data file.

In a wider file, each row group has few rows, but still pays the overhead of each column.
"""
CELLS_PER_POINT, WIDE_CELLS_PER_POINT = 32, 4
"""The number of cells per point above which rows are stored in sparse form.

The second number applies to rows with more than `COLUMNS_MAX` columns.
"""

_CELL_BYTES = 32
"""The estimated memory per value for its row number, its column number and its share of the index by column."""


def is_sparse(points: int, rows: int, columns: int) -> bool:
    """Tell whether so few cells have a value that a cell for each row and column would cost too much."""
    return rows * columns > points * (CELLS_PER_POINT if columns <= COLUMNS_MAX else WIDE_CELLS_PER_POINT)


@dataclass(frozen=True)
class Cells:
    """Values of one type, each with its row and the position of its measurement in `names`.

    Many `Cells` may share one list of names, so it may be far longer than their values.
    """

    names: Sequence[str]
    rows: Positions
    columns: NDArray[np.int32]
    values: Values

    def where(self, keep: Mask | Positions | slice) -> Cells:
        return Cells(self.names, self.rows[keep], self.columns[keep], self.values[keep])

    def of_rows(self, low: int, high: int) -> Cells:
        """Return the values in the rows from `low` up to `high`, which then count from 0. `rows` must ascend."""
        own = slice(*self.rows.searchsorted((low, high)).tolist())
        return Cells(self.names, self.rows[own] - low, self.columns[own], self.values[own])

    def of_names(self, names: Container[str]) -> Cells:
        """Return the values of these measurements."""
        is_wanted, used = np.ones(len(self.names), np.bool_), self.used
        is_wanted[used] = list(map(names.__contains__, map(self.names.__getitem__, used)))
        return self if is_wanted.all() else self.where(is_wanted[self.columns])

    def has_name(self, name: str) -> bool:
        """Tell whether a measurement is in `names`, which must be sorted. It need not have a value."""
        at = bisect_left(self.names, name)
        return at < len(self.names) and self.names[at] == name

    @property
    def cell_numbers(self) -> Positions:
        """A number for the cell of each value, which ascends with the row and then with the column."""
        return self.rows * len(self.names) + self.columns

    def are_valid(self, row_count: int) -> bool:
        """Check untrusted cells: the names are sorted, and the values lie in distinct, ascending cells that exist."""
        if not all(map(lt, self.names, self.names[1:], strict=False)):
            return False
        if not len(self.rows):
            return True
        has_rows = self.rows.min() >= 0 and self.rows.max() < row_count
        has_columns = self.columns.min() >= 0 and self.columns.max() < len(self.names)
        return bool(has_rows and has_columns and (np.diff(self.cell_numbers) > 0).all())

    def by_column(self) -> Cells:
        """Sort the values by column. Those of one column keep their order."""
        # numpy sorts 16-bit numbers fastest.
        return self.where(np.argsort(self.columns.astype(np.min_scalar_type(len(self.names))), kind="stable"))

    def in_order(self) -> Cells:
        """Sort the values by row and column. Of several values for one cell, the last one counts."""
        latest = selection_of_latest(self.cell_numbers)
        return self if latest is None else self.where(latest)

    def moved(self, targets: Positions) -> Cells:
        """Return the cells with the values of row i moved to row `targets[i]`. A negative target drops them."""
        rows = targets[self.rows]
        moved = Cells(self.names, rows, self.columns, self.values)
        return moved if rows.min(initial=0) >= 0 else moved.where(rows >= 0)

    @property
    def used(self) -> list[int]:
        """The positions of the names that have a value."""
        used: list[int] = np.flatnonzero(np.bincount(self.columns)).tolist()
        return used

    def columns_in(self, places: Mapping[str, int]) -> NDArray[np.int32]:
        """For each value, the number that `places` has for its measurement."""
        table, used = np.zeros(len(self.names), np.int32), self.used
        table[used] = [places[self.names[at]] for at in used]
        return table[self.columns]

    def positions_of(self, name: str) -> Positions:
        """Where the values of a measurement are, in ascending order. `names` must be sorted."""
        at = bisect_left(self.names, name)
        order, columns = self._by_column
        if at == len(self.names) or self.names[at] != name:
            return order[:0]
        low = bisect_left(columns, at)
        return order[low : bisect_right(columns, at, low)]

    @cached_property
    def _by_column(self) -> tuple[Positions, Sequence[int]]:
        """The order that sorts the values by their column, and the columns in that order.

        The columns are no array, because numpy's search releases the interpreter lock. Concurrent queries of thousands
        of series would spend most of their time passing that lock around.
        """
        # numpy sorts 16-bit numbers fastest.
        columns = self.columns.astype(np.min_scalar_type(len(self.names)))
        order = np.argsort(columns, kind="stable")
        return order, columns[order].data


class SparseColumn(Column):
    """A column that makes its cells for all rows only when `values` or `valid` are used."""

    def __init__(self, count: int, data_type: DataType, rows: Positions, own: Values) -> None:
        self._count, self._data_type, self._rows, self._own = count, data_type, rows, own

    @property
    def values(self) -> Values:  # type: ignore[override]
        values = blank(self._count, self._data_type)
        values[self._rows] = self._own
        return values

    @property
    def valid(self) -> Mask:  # type: ignore[override]
        valid = np.zeros(self._count, np.bool_)
        valid[self._rows] = True
        return valid

    def present(self, times: Times) -> Points:
        return Points(times[self._rows], self._own)

    def filled(self) -> tuple[Positions, Column]:
        return self._rows, Column(self._own)

    def values_before(self, rows: Positions) -> Positions:
        return self._rows.searchsorted(rows)

    def without(self, hidden: Mask | None) -> Column:
        if hidden is None:
            return self
        is_kept = ~hidden[self._rows]
        return SparseColumn(self._count, self._data_type, self._rows[is_kept], self._own[is_kept])

    def slice(self, low: int, high: int) -> Column:
        if (low, high) == (0, self._count):
            return self
        begin, end = bisect_left(self._rows, low), bisect_left(self._rows, high)
        return SparseColumn(high - low, self._data_type, self._rows[begin:end] - low, self._own[begin:end])


class SparseColumns(Mapping[tuple[str, DataType], Column]):
    """The columns of `count` rows, of which only the filled cells are stored. Columns without values are left out.

    `cells` has the values of each data type, sorted by row. The list of measurement names in each `Cells` is sorted
    alphabetically.
    """

    def __init__(self, count: int, cells: Mapping[DataType, Cells]) -> None:
        self.count, self.cells = count, cells
        self.points = sum([len(each.rows) for each in cells.values()])

    @classmethod
    def of(cls, count: int, parts: Iterable[tuple[DataType, Cells]]) -> SparseColumns:
        """Join cells in any order. Of several values for one row, measurement and type, the last one counts."""
        by_type: dict[DataType, list[Cells]] = {}
        for data_type, cells in parts:
            by_type.setdefault(data_type, []).append(cells)
        return cls(count, {data_type: _joined(own) for data_type, own in by_type.items()})

    @property
    def size_bytes(self) -> int:
        return _CELL_BYTES * self.points + sum([Column(each.values).size_bytes for each in self.cells.values()])

    def __getitem__(self, key: tuple[str, DataType]) -> Column:
        cells = self.cells.get(key[1])
        if cells is None or not len(at := cells.positions_of(key[0])):
            raise KeyError(key)
        return SparseColumn(self.count, key[1], cells.rows[at], cells.values[at])

    def column(self, name: str, data_type: DataType) -> Column:
        """Return the column of a measurement, which may be entirely empty. `data_type` must be a key of `cells`."""
        cells = self.cells[data_type]
        at = cells.positions_of(name)
        return SparseColumn(self.count, data_type, cells.rows[at], cells.values[at])

    def __iter__(self) -> Iterator[tuple[str, DataType]]:
        return ((cells.names[at], data_type) for data_type, cells in self.cells.items() for at in cells.used)

    def __len__(self) -> int:
        return sum([int(np.count_nonzero(np.bincount(cells.columns))) for cells in self.cells.values()])

    def has_value(self) -> Mask:
        """Return a mask of the rows that have a value."""
        anywhere = np.zeros(self.count, np.bool_)
        for cells in self.cells.values():
            anywhere[cells.rows] = True
        return anywhere

    def where(self, keep: Mask) -> SparseColumns:
        targets = np.where(keep, keep.cumsum() - 1, -1)
        return SparseColumns(int(keep.sum()), {of: cells.moved(targets) for of, cells in self.cells.items()})

    def only(self, keys: Iterable[tuple[str, DataType]]) -> SparseColumns:
        """Return the same rows with only these columns."""
        wanted: dict[DataType, set[str]] = {}
        for name, data_type in keys:
            wanted.setdefault(data_type, set()).add(name)
        found = {of: cells.of_names(wanted[of]) for of, cells in self.cells.items() if of in wanted}
        return SparseColumns(self.count, found)

    def slice(self, low: int, high: int) -> SparseColumns:
        return SparseColumns(high - low, {of: cells.of_rows(low, high) for of, cells in self.cells.items()})

    def without(self, gone: Sequence[tuple[str | None, int, Mask]]) -> SparseColumns:
        """Return the columns without the values that `gone` marks.

        Each item of `gone` has a measurement (None for all), a first row, and a mask over the rows from there on.
        """
        left: dict[DataType, Cells] = {}
        for data_type, cells in self.cells.items():
            keep = np.ones(len(cells.rows), np.bool_)
            for name, low, is_gone in gone:
                begin, end = cells.rows.searchsorted((low, low + len(is_gone))).tolist()
                if name is None:
                    at = np.arange(begin, end)
                else:
                    own = cells.positions_of(name)
                    at = own[own.searchsorted(begin) : own.searchsorted(end)]
                keep[at[is_gone[cells.rows[at] - low]]] = False
            left[data_type] = cells.where(keep)
        return SparseColumns(self.count, left)


def cells_of(columns: Mapping[tuple[str, DataType], Column], count: int) -> Iterator[tuple[DataType, Cells]]:
    """Yield each data type with the filled cells of that type, sorted by row. The columns have `count` rows."""
    if isinstance(columns, SparseColumns):
        yield from columns.cells.items()
        return
    everywhere = np.ones(count, np.bool_)
    for data_type in sorted({data_type for _, data_type in columns}):
        own = {name: column for (name, of), column in columns.items() if of is data_type}
        rows, at = np.array([everywhere if each.valid is None else each.valid for each in own.values()]).T.nonzero()
        values = np.array([native(each.values, data_type) for each in own.values()])[at, rows]
        yield data_type, Cells(list(own), rows, at.astype(np.int32), values)


def concatenated_cells(parts: Sequence[Cells]) -> Cells:
    """Concatenate one or more `Cells`, which must have the same `names`."""
    if len(parts) == 1:
        return parts[0]
    rows = np.concatenate([part.rows for part in parts])
    columns = np.concatenate([part.columns for part in parts])
    return Cells(parts[0].names, rows, columns, np.concatenate([part.values for part in parts]))


def keys_of(parts: Iterable[SparseColumns]) -> set[tuple[str, DataType]]:
    """Return the measurement and type of each column that has a value in any of these `SparseColumns`.

    Slices of one block share its list of names, which is then visited only once.
    """
    alike: dict[tuple[DataType, int], list[Cells]] = {}
    for part in parts:
        for data_type, cells in part.cells.items():
            alike.setdefault((data_type, id(cells.names)), []).append(cells)
    keys: set[tuple[str, DataType]] = set()
    for (data_type, _), own in alike.items():
        keys.update(zip(_used_names(own).values(), repeat(data_type)))
    return keys


def _renumbered(parts: Sequence[Cells]) -> tuple[list[str], list[NDArray[np.int32]]]:
    """Return the sorted names that have a value in any of the `Cells`, and their column numbers within that list.

    The blocks of a memtable share their lists of names, so each list is visited once.
    """
    alike: dict[int, list[Cells]] = {}
    for part in parts:
        alike.setdefault(id(part.names), []).append(part)
    used = {key: _used_names(own) for key, own in alike.items()}
    names = sorted({name for own in used.values() for name in own.values()})
    places = {name: at for at, name in enumerate(names)}
    tables = {key: np.zeros(len(own[0].names), np.int32) for key, own in alike.items()}
    for key, own_names in used.items():
        tables[key][list(own_names)] = [places[name] for name in own_names.values()]
    return names, [tables[id(part.names)][part.columns] for part in parts]


def _used_names(parts: Sequence[Cells]) -> dict[int, str]:
    """Return the measurements that have a value, by position. All these `Cells` must share one list of names."""
    used = np.flatnonzero(np.bincount(np.concatenate([part.columns for part in parts]))).tolist()
    return dict(zip(used, map(parts[0].names.__getitem__, used), strict=True))


def _joined(parts: Sequence[Cells]) -> Cells:
    names = parts[0].names
    if all(part.names is names for part in parts) and all(map(lt, names, names[1:], strict=False)):
        # The pieces of one block keep its numbers. Otherwise each piece of a flush would sort thousands of names.
        columns = [part.columns for part in parts]
    else:
        names, columns = _renumbered(parts)
    rows, values = np.concatenate([part.rows for part in parts]), np.concatenate([part.values for part in parts])
    return Cells(names, rows, np.concatenate(columns), values).in_order()
