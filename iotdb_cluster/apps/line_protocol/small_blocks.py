"""Arranges the lines of small bodies as one block, without arrays.

Lines with the same few fields become a table, and all others a sparse block (docs/internals/writes.md, "Blocks").
"""

import struct
from collections import Counter
from collections.abc import Callable, Sequence
from itertools import accumulate, chain, pairwise
from operator import itemgetter
from typing import Any, NamedTuple

from iotdb_cluster.apps.line_protocol.small_bodies import LineFields
from iotdb_cluster.columns.arrangement import FEW_COLUMNS
from iotdb_cluster.types.block import WIDE_NUMBERS, Block, BlockColumn, CellList, NumberColumns
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.schema import DataType

_CODES = {DataType.DOUBLE: "d", DataType.INT64: "q", DataType.BOOLEAN: "?"}
"""The format character of `struct` for each type of number in a table."""


type LineRow = tuple[str, int, LineFields, list[Any]]
"""The device of a line, its timestamp in the unit of the cluster, its fields and its values."""


class _SparseForm(NamedTuple):
    """A sparse block without its values, and how these are taken from one list of the values of all rows."""

    cells: CellList
    pick: Callable[[list[Any]], Sequence[Any]]
    pack: Callable[..., bytes]
    strings_at: Sequence[int]


_SPARSE_FORMS: BoundedCache[object, _SparseForm] = BoundedCache(8 * MIB)
_FORM_BYTES, _CELL_BYTES = 1_000, 500
"""The estimated memory of a form, and of each of its values. That includes the `LineFields` that it keeps alive."""


def block_of_rows(rows: Sequence[LineRow]) -> Block | None:
    """Return the block of some rows that are sorted by device.

    Return None if a series gets both integers and decimals. The arrangement of large bodies converts these.
    """
    devices, times, fields, values = zip(*rows, strict=True)
    counts = Counter(devices) if len(rows) > 1 else {devices[0]: 1}
    ends = tuple(accumulate(counts.values()))
    columns: Sequence[BlockColumn] | CellList
    if fields.count(fields[0]) == len(rows) and len(fields[0].names) <= FEW_COLUMNS:
        columns = _table(fields[0], values)
    elif form := _SPARSE_FORMS.get((fields, ends)) or _new_sparse_form(fields, ends):
        columns = _filled(form, list(chain.from_iterable(values)))
    else:
        return None
    return Block(tuple(counts), _i32s(ends), struct.pack(f"<{len(times)}q", *times), columns)


def _i32s(numbers: Sequence[int]) -> bytes:
    return struct.pack(f"<{len(numbers)}i", *numbers)


def _table(fields: LineFields, rows: Sequence[list[Any]]) -> Sequence[BlockColumn]:
    data_types, by_column = list(map(itemgetter(1), fields.fields)), zip(*rows, strict=True)
    if WIDE_NUMBERS.issuperset(data_types):
        length = str(len(rows))
        codes = length + length.join(map(_CODES.__getitem__, data_types))
        return NumberColumns(fields.fields, struct.pack(f"<{codes}", *chain.from_iterable(by_column)))
    return tuple(
        map(BlockColumn, fields.names, data_types, map(_packed, data_types, by_column, strict=True), strict=True)
    )


def _packed(data_type: DataType, values: Sequence[Any]) -> bytes:
    if data_type is DataType.TEXT:
        return b"".join([_i32s(list(accumulate(map(len, values)))), *values])
    return struct.pack(f"<{len(values)}{_CODES[data_type]}", *values)


def _filled(form: _SparseForm, values: list[Any]) -> CellList:
    cells, pick, pack, strings_at = form
    strings = list(map(values.__getitem__, strings_at))
    for at, string in zip(strings_at, strings, strict=True):
        values[at] = len(string)
    return CellList(cells.names, (), cells.ends, cells.name_of, cells.kind_of, pack(*pick(values)), b"".join(strings))


def _new_sparse_form(fields: tuple[LineFields, ...], device_ends: tuple[int, ...]) -> _SparseForm | None:
    for first, end in pairwise((0, *device_ends)):
        if end - first > 1 and _has_both_types_of_number(fields[first:end]):
            return None
    bounds = list(accumulate([len(own.names) for own in fields], initial=0))
    rows = [
        sorted(zip(own.fields, range(*span), strict=True)) for own, span in zip(fields, pairwise(bounds), strict=True)
    ]
    in_order, positions = zip(*chain.from_iterable(rows), strict=True)
    cell_names, data_types, _ = zip(*in_order, strict=True)
    names = tuple(sorted(set(cell_names)))
    name_of = _i32s(list(map(dict(zip(names, range(len(names)), strict=True)).__getitem__, cell_names)))
    cells = CellList(names, (), _i32s(bounds[1:]), name_of, bytes(data_types), b"", b"")
    codes = "".join(["d" if data_type is DataType.DOUBLE else "q" for data_type in data_types])
    strings_at = [at for at, data_type in zip(positions, data_types, strict=True) if data_type is DataType.TEXT]
    form = _SparseForm(cells, itemgetter(*positions), struct.Struct(f"<{codes}").pack, strings_at)
    return _SPARSE_FORMS.put((fields, device_ends), form, _FORM_BYTES + _CELL_BYTES * len(positions))


def _has_both_types_of_number(rows: Sequence[LineFields]) -> bool:
    numbers = {field for own in rows for field in own.fields if field.data_type in WIDE_NUMBERS}
    return len({field.name for field in numbers}) < len(numbers)
