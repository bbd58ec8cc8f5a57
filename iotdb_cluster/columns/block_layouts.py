"""Layouts, which say where each value of a request belongs in a block.

A caller may cache a layout, and use it again if a later request repeats the same devices and fields.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from operator import itemgetter
from typing import Protocol

import numpy as np

from iotdb_cluster.columns.blocks import ENDS, Positions, packed
from iotdb_cluster.columns.cell_layouts import CellLayout
from iotdb_cluster.columns.cell_lists import bits_of
from iotdb_cluster.columns.frames import COLUMN_BYTES, Mask
from iotdb_cluster.columns.shapes import CodedFields
from iotdb_cluster.columns.values import Times, Values
from iotdb_cluster.types.block import (
    PLAIN_KINDS,
    WIDE_NUMBERS,
    Block,
    BlockColumn,
    CellKind,
    CellList,
    ColumnHead,
    NumberColumns,
    Packed,
)
from iotdb_cluster.types.schema import WIDTH_BYTES, DataType
from iotdb_cluster.types.write_rules import WriteRules

_NO_VALUE = -1
_LAYOUT_BYTES = 1_000

_TYPE_OF = itemgetter(1)


class ValueSource(Protocol):
    """The values of all rows of a request, by their positions."""

    def numbers(self, positions: Positions, data_type: DataType) -> Values:
        """Return the numbers at `positions` as a native array of the same shape.

        With the type INT64, DOUBLE values may be among them, and are returned as their bits.
        """

    def texts(self, positions: Positions) -> tuple[Positions, Packed]:
        """The sizes of some texts, and their bytes one after the other."""


@dataclass(frozen=True, slots=True)
class BlockLayout:
    """The devices and rows of a block, and which values its columns get."""

    devices: tuple[str, ...]
    row_ends: bytes
    rows: Positions
    """The position in the request of each row."""
    positions: Positions
    """The positions in the request of the values."""

    @property
    def points(self) -> int:
        return self.positions.size

    @property
    def size_bytes(self) -> int:
        """About the memory of the layout."""
        raise NotImplementedError

    def filled(self, times: Times, values: ValueSource, rules: WriteRules) -> Block:
        """Build the block from the times and values of the whole request."""
        return Block(self.devices, self.row_ends, times[self.rows].tobytes(), self._columns(values), rules)

    def _columns(self, values: ValueSource) -> Sequence[BlockColumn] | CellList:
        raise NotImplementedError


@dataclass(frozen=True, slots=True)
class TableLayout(BlockLayout):
    """The layout of a block with a cell for each row and column.

    `positions` has the shape (columns, rows). An empty cell repeats another position of its column.
    """

    heads: tuple[ColumnHead, ...]
    valid: Mask | None = None
    """True for each cell with a value; None if all have one."""

    @classmethod
    def of_cells(
        cls,
        devices: tuple[str, ...],
        row_ends: bytes,
        rows: Positions,
        fields: Sequence[ColumnHead],
        cells: tuple[Positions, Positions, Positions],
    ) -> TableLayout:
        """Build the layout from `cells`, which have the row, the field and the position of each value.

        The columns are sorted, so that their heads repeat from request to request. Fields that differ only in their
        properties share the column of the first one.
        """
        row_of, field_of, given = cells
        firsts = {field[:2]: field for field in reversed(fields)}
        heads = tuple(sorted(firsts.values(), key=lambda head: (head[0], head[1] or 0)))
        places = {head[:2]: place for place, head in enumerate(heads)}
        positions = np.full((len(heads), len(rows)), _NO_VALUE)
        positions[np.array([places[field[:2]] for field in fields])[field_of], row_of] = given
        if positions.size == len(given):
            return cls(devices, row_ends, rows, positions, heads)
        valid = positions != _NO_VALUE
        return cls(devices, row_ends, rows, np.where(valid, positions, positions.max(1, keepdims=True)), heads, valid)

    @property
    def points(self) -> int:
        return self.positions.size if self.valid is None else int(np.count_nonzero(self.valid))

    @property
    def size_bytes(self) -> int:
        return _LAYOUT_BYTES + COLUMN_BYTES * len(self.heads) + self.positions.nbytes + self.positions.size

    def _columns(self, values: ValueSource) -> Sequence[BlockColumn]:
        types = list(map(_TYPE_OF, self.heads))
        if self.valid is None and WIDE_NUMBERS.issuperset(types):
            return NumberColumns(self.heads, values.numbers(self.positions, DataType.INT64).tobytes())
        contents: dict[int, Packed] = {}
        for data_type in dict.fromkeys(types):
            own = [column for column, other in enumerate(types) if other is data_type]
            if data_type in WIDTH_BYTES:
                contents.update(zip(own, map(packed, values.numbers(self.positions[own], data_type)), strict=True))
            else:
                contents.update(zip(own, self._texts(own, values), strict=True))
        heads = enumerate(zip(self.heads, self._present(), strict=True))
        return tuple([BlockColumn(name, kind, contents[at], bits, props) for at, ((name, kind, props), bits) in heads])

    def _present(self) -> Sequence[bytes | None]:
        if self.valid is None:
            return [None] * len(self.heads)
        bits = np.packbits(self.valid, axis=1, bitorder="little")
        are_full = np.count_nonzero(self.valid, axis=1) == len(self.rows)
        return [None if is_full else own.tobytes() for own, is_full in zip(bits, are_full, strict=True)]

    def _texts(self, columns: Sequence[int], values: ValueSource) -> Sequence[Packed]:
        """Return the packed content of each of these TEXT or untyped columns: the end of each text, then all texts."""
        positions = self.positions[columns]
        if self.valid is None:
            sizes, content = values.texts(positions.reshape(-1))
        else:
            valid, sizes = self.valid[columns], np.zeros(positions.shape, np.intp)
            sizes[valid], content = values.texts(positions[valid])
        found: list[Packed] = []
        low = 0
        for ends in sizes.reshape(positions.shape).cumsum(1, dtype=ENDS):
            high = low + int(ends[-1])
            found.append(ends.tobytes() + content[low:high])
            low = high
        return found


@dataclass(frozen=True, slots=True)
class SparseLayout(BlockLayout):
    """The layout of a sparse block.

    `positions` has an item for each value, and the other fields are as in `CellList`.
    """

    names: tuple[str, ...]
    special_kinds: tuple[CellKind, ...]
    ends: bytes
    name_of: bytes
    kind_of: bytes
    cell_layout: CellLayout

    @classmethod
    def of_cells(
        cls,
        devices: tuple[str, ...],
        row_ends: bytes,
        rows: Positions,
        fields: CodedFields[ColumnHead],
        cells: tuple[Positions, Positions, Positions],
    ) -> SparseLayout:
        """Build the layout from `cells`, which have the row, the field and the position of each value.

        The cells must be sorted by row. Fields without a type are listed as TEXT (see `Block.has_sparse_texts`).
        """
        row_of, field_of, positions = cells
        names = tuple(fields.names.values)
        kinds = [(DataType.TEXT if given is None else given, props) for given, props in fields.kinds.values]
        special_kinds = tuple(sorted(set(kinds).difference(PLAIN_KINDS)))
        kind_numbers = np.array(list(map((PLAIN_KINDS + special_kinds).index, kinds)), np.uint8)
        name_of, kind_of = fields.names.codes.astype(ENDS)[field_of], kind_numbers[fields.kinds.codes][field_of]
        if len(positions) > len(rows):
            order = np.argsort(row_of * len(names) + name_of, kind="stable")
            positions, name_of, kind_of = positions[order], name_of[order], kind_of[order]
        ends = np.bincount(row_of).cumsum(dtype=ENDS).tobytes()
        layout = names, special_kinds, ends, name_of.tobytes(), kind_of.tobytes()
        return cls(devices, row_ends, rows, positions, *layout, CellLayout(*layout))

    @property
    def size_bytes(self) -> int:
        return _LAYOUT_BYTES + 8 * len(self.names) + len(self.ends) + 21 * len(self.positions)

    def _columns(self, values: ValueSource) -> CellList:
        layout = self.names, self.special_kinds, self.ends, self.name_of, self.kind_of
        bits = np.empty(len(self.positions), np.int64)
        texts: Packed = b""
        for data_type, own in self.cell_layout.positions.items():
            if data_type is DataType.TEXT:
                bits[own], texts = values.texts(self.positions[own])
            else:
                bits[own] = bits_of(values.numbers(self.positions[own], data_type), data_type)
        return CellList(*layout, bits.tobytes(), texts)
