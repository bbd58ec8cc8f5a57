"""One list of measurement names for all sparse blocks of a memtable.

A PLC's block has about as many names as values. If each block kept its own list, the flush and its proof would visit
each name once per block. With a common list, they work on the numbers.
"""

from collections.abc import Sequence
from itertools import count, filterfalse

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.numbering import Coded
from iotdb_cluster.columns.sparse import Cells, SparseColumns

SHARED_MAX_NAMES = 1 << 15
"""The most names in the common list. A longer one would take too long to sort, and would slow down small blocks."""
_NAME_BYTES, _POINTER_BYTES = 160, 8

_Numbering = tuple[Sequence[str], NDArray[np.int32] | None]
"""A sorted list of names, and the position in it of each name of a block. It is None for a list of its own."""


class NameList:
    """Keeps each name once, and gives blocks a common, sorted list of them. Only one thread may use it.

    Readers rely on sorted names, so a new name needs a new list. That is made once blocks have brought as many names
    without fitting the list as it has, so each name costs a constant time on average. Until then, such a block gets a
    list of its own with the common strings.
    """

    def __init__(self) -> None:
        self.size_bytes = 0
        """The memory of the names, and of all lists that blocks have got."""
        self._numbers: dict[str, int] = {}
        """The position of each name in `_all`."""
        self._all: list[str] = []
        self._sorted: Sequence[str] = ()
        """The common list, which has the first names of `_all`."""
        self._places = np.empty(0, np.int32)
        """The position in `_sorted` of each of those names."""
        self._unfitted_count = 0

    def shared(self, columns: SparseColumns) -> SparseColumns:
        """Return the same columns with names that this list holds."""
        lists = {id(cells.names): cells.names for cells in columns.cells.values()}
        numberings = {key: self._numbering_of(names) for key, names in lists.items()}
        found = {}
        for data_type, cells in columns.cells.items():
            names, places = numberings[id(cells.names)]
            numbers = cells.columns if places is None else places.take(cells.columns)
            found[data_type] = Cells(names, cells.rows, numbers, cells.values)
        return SparseColumns(columns.count, found)

    def _numbering_of(self, names: Sequence[str]) -> _Numbering:
        numbers = self._numbers_of(names)
        if numbers.max(initial=-1) >= len(self._sorted):
            self._unfitted_count += len(names)
            if self._unfitted_count < len(self._sorted) or len(self._all) > SHARED_MAX_NAMES:
                self.size_bytes += _POINTER_BYTES * len(names)
                return tuple(map(self._all.__getitem__, numbers.tolist())), None
            self._renew()
        return self._sorted, self._places.take(numbers)

    def _numbers_of(self, names: Sequence[str]) -> NDArray[np.intp]:
        try:
            return np.fromiter(map(self._numbers.__getitem__, names), np.intp, len(names))
        except KeyError:
            new = list(filterfalse(self._numbers.__contains__, names))
        self._numbers.update(zip(new, count(len(self._all))))
        self._all += new
        self.size_bytes += _NAME_BYTES * len(new) + sum(map(len, new))
        return self._numbers_of(names)

    def _renew(self) -> None:
        ordered = Coded.of(self._all).in_order()
        self._sorted, self._places, self._unfitted_count = ordered.values, ordered.codes.astype(np.int32), 0
        self.size_bytes += _POINTER_BYTES * len(self._sorted)
