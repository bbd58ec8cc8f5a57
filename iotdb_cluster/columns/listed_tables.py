"""Holds the rows of a wide database as lists of their values, until `publish` writes them to a file.

A *listed table* has the columns `device` and `time`, and for each type a list of each row's values with the numbers of
their published columns. Its size follows from the points, however many columns are empty.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import repeat
from operator import itemgetter
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.columns.arrow_arrays import CELL_FIELDS, cells_from_arrow, cells_to_arrow
from iotdb_cluster.columns.blocks import ColumnKey, DeviceRows
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.mixed_numbers import in_common_type
from iotdb_cluster.columns.runs import Positions, equal_numbers
from iotdb_cluster.columns.sparse import COLUMNS_MAX, Cells, SparseColumns, cells_of, concatenated_cells
from iotdb_cluster.columns.values import blank, native, object_array
from iotdb_cluster.columns.wide_arrays import most_wide_rows, wide_arrays
from iotdb_cluster.columns.widening import are_rounded
from iotdb_cluster.types.schema import DataType

_POINT_BYTES = 8
_NO_COLUMN = -1


class ListedColumns:
    """Converts between rows and the lists of a listed table, and between these and the published columns.

    `columns` has the published columns in their order, each with the types of its series. `kinds` has their Arrow
    types.
    """

    def __init__(self, columns: Mapping[ColumnKey, Sequence[DataType]], kinds: Sequence[Any]) -> None:
        self._kinds = kinds
        self._names = [name for name, _ in columns]
        self._type_of = np.array([data_type for _, data_type in columns], np.int64)
        self._is_string = np.array([kind == pa.string() for kind in kinds])
        self._types = sorted({data_type for _, data_type in columns})
        self._numbers: dict[DataType, dict[str, int]] = {}
        """For each type of series, the number of the published column of each measurement."""
        for number, ((name, common), own_types) in enumerate(columns.items()):
            for data_type in (common, *own_types):
                self._numbers.setdefault(data_type, {})[name] = number
        self.most_rows = most_wide_rows(len(columns))
        self.fields = [pa.field(of.name, self._list_of([], of, 0).type) for of in self._types]

    @staticmethod
    def are_needed_for(column_count: int) -> bool:
        """Tell whether a table has so many columns that it must be listed."""
        return column_count > COLUMNS_MAX

    def lists_of(self, rows: DeviceRows) -> list[Any]:
        """Convert the values of some rows to a list column for each of `fields`. Raises `IntegerRounded`."""
        parts: dict[DataType, list[Cells]] = {data_type: [] for data_type in self._types}
        for own, stored in sorted(cells_of(rows.columns, len(rows)), key=itemgetter(0)):
            table = np.fromiter(map(self._numbers.get(own, {}).get, stored.names, repeat(_NO_COLUMN)), np.int32)
            cells = Cells(self._names, stored.rows, table[stored.columns], native(stored.values, own))
            cells = cells.where(cells.columns != _NO_COLUMN)
            for common, positions in equal_numbers(self._type_of[cells.columns]):
                converted = self._converted(cells.where(positions), own, DataType(common))
                # The last value of a cell counts: the one in the column's own type, and otherwise the narrowest.
                known = parts[DataType(common)]
                known.insert(len(known) if common == own else 0, converted)
        return [self._list_of(own_parts, data_type, len(rows)) for data_type, own_parts in parts.items()]

    def _converted(self, cells: Cells, own: DataType, common: DataType) -> Cells:
        values = cells.values
        if own is DataType.TEXT:
            pairs = zip(values.tolist(), self._is_string[cells.columns].tolist(), strict=True)
            values = object_array([_as_utf8(text) if is_string else text for text, is_string in pairs])
        elif own is not common:
            named = int(are_rounded(Column(values)).argmax()) if own is DataType.INT64 else 0
            values = in_common_type(Column(values), own, common, self._names[cells.columns[named]]).values
        return Cells(cells.names, cells.rows, cells.columns, values)

    def _list_of(self, parts: Sequence[Cells], data_type: DataType, row_count: int) -> Any:
        none = Cells(self._names, np.empty(0, np.intp), np.empty(0, np.int32), blank(0, data_type))
        return cells_to_arrow(concatenated_cells([none, *parts]).in_order(), row_count, data_type, binary=True)

    def _cells_in(self, table: Any) -> dict[DataType, Cells]:
        return {of: cells_from_arrow(table[of.name], self._names, of) for of in self._types}

    def columns_of(self, table: Any) -> SparseColumns:
        """Convert the lists of a table back to columns, which have the published types."""
        return SparseColumns.of(len(table), self._cells_in(table).items())

    def sizes_in(self, table: Any) -> Positions:
        """Return the bytes that the values of each row take in memory."""
        sizes = np.zeros(len(table), np.int64)
        for data_type in self._types:
            lists = table[data_type.name].combine_chunks()
            sizes += _POINT_BYTES * pc.list_value_length(lists).to_numpy()
            if data_type is DataType.TEXT:
                lengths = pc.binary_length(lists.flatten().field(CELL_FIELDS[1])).to_numpy()
                np.add.at(sizes, pc.list_parent_indices(lists).to_numpy(), lengths)
        return sizes

    def wide_arrays_of(self, table: Any) -> Iterator[tuple[int, int, list[Any]]]:
        """Divide a table into row groups, and yield the begin, the end and the published columns of each."""
        for low, high, arrays in wide_arrays(SparseColumns(len(table), self._cells_in(table)), self.most_rows):
            empty = {kind: pa.nulls(high - low, kind) for kind in set(self._kinds)}
            columns = list(map(empty.__getitem__, self._kinds))
            for (number, _), array in arrays.items():
                columns[number] = array.view(pa.string()) if self._is_string[number] else array
            yield low, high, columns


def _as_utf8(text: bytes) -> bytes:
    return text.decode("utf-8", "backslashreplace").encode()
