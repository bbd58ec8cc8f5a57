"""The layout of a sparse block: all that its `CellList` says besides the values.

A node decodes each block twice, before and after the log, and a layout may take more work than its values. So equal
layouts are one object, which works out each of its facts once, and a block carries that object with it.
"""

from functools import cached_property
from operator import lt
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.arrow_arrays import shared_texts
from iotdb_cluster.columns.cell_lists import Bits, values_of_bits
from iotdb_cluster.columns.coded_texts import TextDictionary
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.sparse import Cells, SparseColumns
from iotdb_cluster.columns.values import Values
from iotdb_cluster.types.block import PLAIN_KINDS, CellKind, CellList, Packed
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.schema import DataType

KEPT_MAX_BYTES = 1 << 20
"""The size of the largest layout that any cache keeps."""
_CACHE_BYTES = 4 << 20
_LAYOUT_BYTES = 3_000
_VALUE_BYTES = 40
_STRING_BYTES = 80


class TypedPlaces(NamedTuple):
    """The positions, rows and measurements of the values of one type in a sparse block.

    Many blocks share these arrays, so nobody may change them.
    """

    positions: Positions | slice
    rows: Positions
    name_of: NDArray[np.int32]


class CellLayout:
    """The rows, measurements and types of a sparse block, without its values.

    The arguments are the fields of `CellList`. If they come from outside, check `fault` before anything else.
    """

    def __init__(
        self,
        names: tuple[str, ...],
        special_kinds: tuple[CellKind, ...],
        ends: Packed,
        name_of: Packed,
        kind_of: Packed,
    ) -> None:
        self.names = names
        self._kinds = PLAIN_KINDS + special_kinds
        self._ends = np.frombuffer(ends, np.int32)
        self._name_of = np.frombuffer(name_of, np.int32)
        self._kind_of = np.frombuffer(kind_of, np.uint8)

    @cached_property
    def size_bytes(self) -> int:
        strings = [*self.names, *[text for _, props in self._kinds for pair in props for text in pair]]
        return _LAYOUT_BYTES + _VALUE_BYTES * len(self._kind_of) + _STRING_BYTES * len(strings) + len("".join(strings))

    @cached_property
    def fault(self) -> str | None:
        """The rule of `CellList` that this layout breaks, if any."""
        ends = self._ends
        name_of = self._name_of.view(np.uint32)
        if ends[0] <= 0 or (ends[1:] <= ends[:-1]).any():
            return "a row without values"
        if not all(map(lt, self.names, self.names[1:], strict=False)):
            return "the measurements are not sorted, or one comes twice"
        ascends = name_of[1:] > name_of[:-1]
        ascends[ends[:-1] - 1] = True
        if not ascends.all() or name_of.max() >= len(self.names):
            return f"the values of a row do not belong to ascending ones of {len(self.names)} measurements"
        # Memory keeps all names of a block. Only those with a value belong to a series, and so count towards a limit.
        if not np.bincount(name_of, minlength=len(self.names)).all():
            return "a measurement without a value"
        if self._kind_of.max() >= len(self._kinds):
            return f"a value of the kind {self._kind_of.max()}, but there are only {len(self._kinds)}"
        return None

    @cached_property
    def positions(self) -> dict[DataType, Positions | slice]:
        """The positions of the values of each type that occurs."""
        types = np.array([data_type for data_type, _ in self._kinds], np.uint8)[self._kind_of]
        numbers = np.bincount(types).nonzero()[0].tolist()
        if len(numbers) == 1:
            return {DataType(numbers[0]): slice(None)}
        return {DataType(number): (types == number).nonzero()[0] for number in numbers}

    def sparse_columns(self, cells: CellList) -> SparseColumns:
        """Convert the values of a sparse block with this layout to `SparseColumns`, as the memtable holds them."""
        all_bits = np.frombuffer(cells.values, np.int64)
        by_type: dict[DataType, Cells] = {}
        for data_type, (positions, rows, name_of) in self._places.items():
            bits = all_bits[positions]
            values = _texts(bits, cells.texts) if data_type is DataType.TEXT else values_of_bits(bits, data_type)
            by_type[data_type] = Cells(self.names, rows, name_of, values)
        return SparseColumns(len(self._ends), by_type)

    @cached_property
    def _places(self) -> dict[DataType, TypedPlaces]:
        counts = self._ends.astype(np.intp)
        counts[1:] -= self._ends[:-1]
        rows = np.arange(len(counts)).repeat(counts)
        return {data_type: TypedPlaces(own, rows[own], self._name_of[own]) for data_type, own in self.positions.items()}


_LAYOUTS: BoundedCache[object, CellLayout] = BoundedCache(_CACHE_BYTES)


def cell_layout(
    names: tuple[str, ...], special_kinds: tuple[CellKind, ...], ends: Packed, name_of: Packed, kind_of: Packed
) -> CellLayout:
    """Find the layout with these fields of a `CellList`, or create it. Any thread may call this."""
    if _VALUE_BYTES * len(kind_of) > KEPT_MAX_BYTES:
        return CellLayout(names, special_kinds, ends, name_of, kind_of)
    # The bytes are copied, because a view would keep its whole request in memory.
    key = names, special_kinds, bytes(ends), bytes(name_of), bytes(kind_of)
    layout = _LAYOUTS.get(key)
    if layout is None:
        layout = CellLayout(*key)
        if layout.size_bytes <= KEPT_MAX_BYTES:
            _LAYOUTS.put(key, layout, layout.size_bytes)
    return layout


def layout_of(cells: CellList) -> CellLayout:
    if isinstance(cells.layout, CellLayout):
        return cells.layout
    layout = cell_layout(cells.names, cells.special_kinds, cells.ends, cells.name_of, cells.kind_of)
    with_layout(cells, layout)
    return layout


def with_layout(cells: CellList, layout: CellLayout) -> CellList:
    """Let some cells carry their layout, so that `layout_of` need not look for it."""
    object.__setattr__(cells, "layout", layout)
    return cells


def _texts(sizes: Bits, texts: Packed) -> Values:
    offsets = np.zeros(len(sizes) + 1, np.int32)
    np.cumsum(sizes, out=offsets[1:])
    return shared_texts(TextDictionary(offsets, bytes(texts)))
