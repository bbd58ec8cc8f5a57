"""Finds the columns of a data file in which release 0.8.0 has stored a measurement with several types.

Such a file has all its points, and each device has values in only one of these columns. But the footer lists each
measurement once, with the type of its last column. Columns are sorted by name and type, so the types of the stored
values tell where the unlisted ones are (docs/internals/formats.md, "Doubled columns").
"""

from collections.abc import Iterator, Sequence
from itertools import combinations
from typing import Any

import numpy as np
import pyarrow as pa

from iotdb_cluster.columns.arrow_arrays import ARROW, CELL_FIELDS
from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.parquet_leaves import read_leaves
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.storage.timeseries.parquet.format import FIXED_COLUMNS, Fill, Signature
from iotdb_cluster.types.schema import DataType

_TYPE_OF_ARROW = {arrow: data_type for data_type, arrow in ARROW.items()} | {pa.binary(): DataType.TEXT}

_Run = tuple[DataType, ...]
"""The ascending types of the adjacent columns of one measurement."""


def whole_signature(parquet: Any, listed: Signature, fills: Sequence[str]) -> Signature:
    """Find the measurement and type of each column in a file whose footer lists too few columns.

    `listed` has the footer's measurements. Each string in `fills` says, with one character per column, in which columns
    some device has values. Raise `MalformedInput` unless the measurement of every value is certain.
    """
    fields = list(parquet.schema_arrow)[len(FIXED_COLUMNS) :]
    types: Sequence[DataType | None]
    if pa.types.is_list(fields[0].type):
        stored = [DataType[field.name] for field in fields]
        types = _types_of_cells(parquet, stored, len(fills[0]))
    else:
        types = stored = [_type_of_field(field.type) for field in fields]
    all_types = sorted(set(stored))
    runs = [list(_runs_at(at, types, all_types, fills)) for at in range(len(types))]
    return _with_types(_names(listed, types, runs), types, all_types)


def _type_of_field(arrow: Any) -> DataType:
    """Return the data type of an Arrow column. In a scaled column, it is the type of the last field, `plain`."""
    return _TYPE_OF_ARROW[arrow[arrow.num_fields - 1].type if pa.types.is_struct(arrow) else arrow]


def _types_of_cells(parquet: Any, stored: Sequence[DataType], count: int) -> list[DataType | None]:
    """Find the type of each column of a sparse file. Only its values show it, so an empty column gets None."""
    types: list[DataType | None] = [None] * count
    for row_group in range(parquet.num_row_groups):
        for at, data_type in enumerate(stored):
            leaf = len(FIXED_COLUMNS) + len(CELL_FIELDS) * at
            lists = read_leaves(parquet, row_group, [leaf]).column(0)
            for chunk in lists.chunks:
                for column in np.unique(chunk.values.field(0).to_numpy()).tolist():
                    types[column] = data_type
    return types


def _runs_at(
    first: int, types: Sequence[DataType | None], all_types: Sequence[DataType], fills: Sequence[str]
) -> Iterator[_Run]:
    """Yield the possible types of the adjacent columns that belong to one measurement, if these begin at `first`.

    A device has only one type for a measurement. So no pattern in `fills` may show values in two of these columns.
    """
    for end in range(first + 1, min(first + len(all_types), len(types)) + 1):
        length = end - first
        if any(length - fill.count(Fill.NONE, first, end) > 1 for fill in fills):
            return
        for run in combinations(all_types, length):
            if all(known in (None, own) for known, own in zip(types[first:end], run, strict=True)):
                yield run


def _names(listed: Signature, types: Sequence[DataType | None], runs: Sequence[Sequence[_Run]]) -> list[str]:
    """Return the measurement of each column, by giving each listed measurement a run of adjacent columns.

    `runs` has the possible runs that begin at each column. All ways to divide the columns must agree on those whose
    type is known.

    A set of measurements is an integer, with a bit for each position in `listed`.
    """
    ending_with = dict.fromkeys(DataType, 0)
    for at, (_, data_type) in enumerate(listed):
        ending_with[data_type] |= 1 << at
    # For each column, the measurements from which on all the rest fits, if they begin there.
    fitting = [0] * len(types) + [1 << len(listed)]
    for column in reversed(range(len(types))):
        for run in runs[column]:
            fitting[column] |= ending_with[run[-1]] & (fitting[column + len(run)] >> 1)
    beginning = [1] + [0] * len(types)
    owners = [0] * len(types)
    for column in range(len(types)):
        for run in runs[column]:
            end = column + len(run)
            possible = beginning[column] & ending_with[run[-1]] & (fitting[end] >> 1)
            beginning[end] |= possible << 1
            for at in range(column, end):
                owners[at] |= possible
    if not fitting[0] & 1:
        raise MalformedInput("fill patterns that do not suit the columns or parts")
    if any(own.bit_count() > 1 and known is not None for own, known in zip(owners, types, strict=True)):
        raise MalformedInput("release 0.8.0 has merged it, and its footer does not tell the series of all its values")
    return [listed[own.bit_length() - 1][0] for own in owners]


def _with_types(names: Sequence[str], types: Sequence[DataType | None], all_types: Sequence[DataType]) -> Signature:
    """Pair each name with its type, and choose a type for each empty column.

    Any type suits an empty column, as long as all columns differ, and each type of the file has a column.
    """
    taken = set(zip(names, types, strict=True))
    unused = [data_type for data_type in all_types if data_type not in types]
    keys: list[ColumnKey] = []
    for name, known in zip(names, types, strict=True):
        if known is not None:
            key = name, known
        elif unused:
            key = name, unused.pop()
        else:
            key = name, min(data_type for data_type in all_types if (name, data_type) not in taken)
        taken.add(key)
        keys.append(key)
    return tuple(keys)
