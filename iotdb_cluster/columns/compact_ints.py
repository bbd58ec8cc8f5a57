"""Many integers in little memory."""

from dataclasses import dataclass
from typing import Any

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.values import TIME, Times


@dataclass(frozen=True, slots=True)
class CompactInts:
    """Integers as differences from the least one, in the smallest type that holds them ("frame of reference")."""

    least: int
    differences: NDArray[np.unsignedinteger[Any]]

    @classmethod
    def of(cls, numbers: Times) -> CompactInts:
        """Create a compact copy of `numbers`, which must not be empty."""
        least = numbers.min()
        # The difference of two times may exceed int64, but not uint64.
        differences = (numbers - least).view(np.uint64)
        return cls(int(least), differences.astype(np.min_scalar_type(int(differences.max()))))

    def __getitem__(self, positions: slice | NDArray[np.integer[Any]] | NDArray[np.bool_]) -> Times:
        """The numbers at some positions."""
        found: Times = np.add(self.differences[positions], self.least, dtype=TIME)
        return found

    def at(self, position: int) -> int:
        """Return the number at one position. This is faster than indexing with an array of one position."""
        return self.least + self.differences.item(position)


LazyTimes = Times | CompactInts
"""Timestamps that can only be indexed. Indexing computes no others than those that it returns."""
