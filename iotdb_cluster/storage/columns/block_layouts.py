"""Where each value of a request belongs in a block. A layout serves again if a request repeats devices and fields."""

from collections.abc import Sequence
from dataclasses import dataclass
from operator import itemgetter
from typing import Protocol

import numpy as np

from iotdb_cluster.storage.columns.blocks import ENDS, Positions, packed
from iotdb_cluster.storage.columns.frames import COLUMN_BYTES, Mask
from iotdb_cluster.storage.columns.values import Times, Values
from iotdb_cluster.types.block import (
    WIDE_NUMBERS,
    Block,
    BlockColumn,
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
        """Native values, in the shape of `positions`. INT64 also returns the bits of DOUBLE values."""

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
        """The block for the times and values of the whole request."""
        return Block(self.devices, self.row_ends, times[self.rows].tobytes(), self._columns(values), rules)

    def _columns(self, values: ValueSource) -> Sequence[BlockColumn]:
        raise NotImplementedError


@dataclass(frozen=True, slots=True)
class TableLayout(BlockLayout):
    """`positions` has the shape (columns, rows). An empty cell repeats another position of its column."""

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
    ) -> "TableLayout":
        """`cells` have the row, the field and the position of each value.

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
        """The texts of each of some columns: their ends, then they themselves."""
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
