"""The values of a sparse block as arrays. No function has a Python loop over rows or values."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import chain

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.buffer_parts import joined_parts
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import Values
from iotdb_cluster.types.block import PLAIN_KINDS, CellKind, CellList, Packed
from iotdb_cluster.types.schema import DataType

Bits = NDArray[np.int64]


def bits_of(values: Values, data_type: DataType) -> Bits:
    """Convert native numbers or booleans to the 64 bits that `CellList.values` has for each."""
    if data_type is DataType.DOUBLE:
        return values.view(np.int64)
    return (values.view(np.uint32) if data_type is DataType.FLOAT else values).astype(np.int64, copy=False)


def values_of_bits(bits: Bits, data_type: DataType) -> Values:
    """Convert the 64 bits of each value in `CellList.values` back to native numbers or booleans."""
    match data_type:
        case DataType.DOUBLE:
            return bits.view(np.float64)
        case DataType.FLOAT:
            return bits.astype(np.uint32).view(np.float32)
        case DataType.INT32:
            return bits.astype(np.int32)
        case DataType.BOOLEAN:
            is_true: Values = bits == 1
            return is_true
    return bits


@dataclass(frozen=True)
class CellArrays:
    """A `CellList` with numpy arrays instead of bytes. The docstring of `CellList` describes the fields."""

    names: Sequence[str]
    special_kinds: tuple[CellKind, ...]
    ends: NDArray[np.int32]
    name_of: NDArray[np.int32]
    kind_of: NDArray[np.uint8]
    bits: Bits
    content: Packed
    """The bytes of all texts."""

    @classmethod
    def of(cls, cells: CellList) -> CellArrays:
        """View the bytes of a `CellList` as arrays, without copying them."""
        ends, name_of = np.frombuffer(cells.ends, np.int32), np.frombuffer(cells.name_of, np.int32)
        kind_of, bits = np.frombuffer(cells.kind_of, np.uint8), np.frombuffer(cells.values, np.int64)
        return cls(cells.names, cells.special_kinds, ends, name_of, kind_of, bits, cells.texts)

    @classmethod
    def joined(cls, parts: Sequence[CellArrays]) -> CellArrays:
        """Concatenate the rows of several `CellArrays`, and renumber their measurements and types to match."""
        if len(parts) == 1:
            return parts[0]
        all_names = list(chain.from_iterable([part.names for part in parts]))
        names = sorted(set(all_names))
        places = dict(zip(names, range(len(names)), strict=True))
        renumbered = np.array(list(map(places.__getitem__, all_names)), np.int32)
        cell_counts = np.array([len(part.bits) for part in parts], np.int32)
        name_counts = np.array([len(part.names) for part in parts], np.int32)
        first_cells = (cell_counts.cumsum(dtype=np.int32) - cell_counts).repeat([len(part.ends) for part in parts])
        first_names = (name_counts.cumsum() - name_counts).repeat(cell_counts)
        special_kinds = tuple(dict.fromkeys(chain.from_iterable([part.special_kinds for part in parts])))
        return cls(
            names=names,
            special_kinds=special_kinds,
            ends=np.concatenate([part.ends for part in parts]) + first_cells,
            name_of=renumbered[np.concatenate([part.name_of for part in parts]) + first_names],
            kind_of=np.concatenate([part.kinds_among(special_kinds) for part in parts]),
            bits=np.concatenate([part.bits for part in parts]),
            content=b"".join([part.content for part in parts]),
        )

    def packed(self) -> CellList:
        arrays = self.ends, self.name_of, self.kind_of, self.bits
        ends, name_of, kind_of, values = [array.tobytes() for array in arrays]
        return CellList(tuple(self.names), self.special_kinds, ends, name_of, kind_of, values, self.content)

    @property
    def kinds(self) -> tuple[CellKind, ...]:
        return PLAIN_KINDS + self.special_kinds

    @cached_property
    def counts(self) -> Positions:
        """The number of values of each row."""
        counts = self.ends.astype(np.intp)
        counts[1:] -= self.ends[:-1]
        return counts

    @cached_property
    def rows(self) -> Positions:
        """The row of each value."""
        return np.arange(len(self.ends)).repeat(self.counts)

    @cached_property
    def types(self) -> NDArray[np.uint8]:
        """The number of the `DataType` of each value."""
        if not self.special_kinds:
            return self.kind_of
        return np.array([data_type for data_type, _ in self.kinds], np.uint8)[self.kind_of]

    def kinds_among(self, special_kinds: tuple[CellKind, ...]) -> NDArray[np.uint8]:
        """Return `kind_of` renumbered for a list with other `special_kinds`, which must include those of this list.

        A *kind* is the data type and the series properties of a value. The special ones are those beyond `PLAIN_KINDS`.
        """
        if special_kinds[: len(self.special_kinds)] == self.special_kinds:
            return self.kind_of
        return np.array(list(map((PLAIN_KINDS + special_kinds).index, self.kinds)), np.uint8)[self.kind_of]

    def device_of(self, row_ends: Packed) -> Positions:
        """For each value, the position of its device in a block with these `row_ends`."""
        ends = np.frombuffer(row_ends, np.int32)
        if len(ends) == len(self.ends):
            return self.rows
        return np.arange(len(ends)).repeat(np.diff(self.ends[ends - 1], prepend=0))

    def numbers(self, positions: Positions, data_type: DataType) -> Values:
        """The values at some positions, which have this type."""
        return values_of_bits(self.bits[positions], data_type)

    def texts(self, positions: Positions) -> tuple[Positions, Packed]:
        """The sizes of the texts at some positions, and their bytes one after the other."""
        sizes = self.bits[positions]
        if not len(positions):
            return sizes, b""
        ends, content = joined_parts(np.frombuffer(self.content, np.uint8), self._text_starts[positions], sizes)
        return sizes, content[: ends[-1]]

    @cached_property
    def _text_starts(self) -> Positions:
        sizes = np.where(self.types == DataType.TEXT.value, self.bits, 0)
        starts: Positions = sizes.cumsum() - sizes
        return starts

    def chosen(self, positions: Positions, counts: Positions) -> CellArrays:
        """Select the values at `positions`, and form rows of which row i has `counts[i]` values.

        Measurements that lose all their values are left out.
        """
        name_of = self.name_of[positions]
        is_used = np.bincount(name_of, minlength=len(self.names)) > 0
        names = self.names
        if not is_used.all():
            names = list(map(names.__getitem__, is_used.nonzero()[0].tolist()))
            name_of = (is_used.cumsum(dtype=np.int32) - 1)[name_of]
        content = self.texts(positions[self.types[positions] == DataType.TEXT.value])[1] if self.content else b""
        ends, kind_of, bits = counts.cumsum(dtype=np.int32), self.kind_of[positions], self.bits[positions]
        return replace(self, names=names, ends=ends, name_of=name_of, kind_of=kind_of, bits=bits, content=content)
