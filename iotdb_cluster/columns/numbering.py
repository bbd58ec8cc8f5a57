"""Numbers the different values of a column, so that later work is done once for each value instead of for each row."""

from collections.abc import Hashable, Iterable, Iterator, Sequence
from itertools import compress
from operator import eq
from typing import Any, overload

import numpy as np

from iotdb_cluster.columns.runs import Positions


class Coded[T: Hashable](Sequence[T]):
    """A list whose items often repeat, stored as a list of `values` and the position of each item in it.

    A value may occur more than once in `values`, unless the list comes from `in_order`.
    """

    __slots__ = ("codes", "values")

    def __init__(self, values: Sequence[T], codes: Positions) -> None:
        self.values, self.codes = values, codes

    @classmethod
    def of(cls, items: Sequence[T]) -> Coded[T]:
        """View any list as a coded one, without looking for equal items."""
        return items if isinstance(items, Coded) else cls(items, np.arange(len(items)))

    def in_order(self) -> Coded[T]:
        """Return the same items with `values` that are sorted and distinct."""
        values: Sequence[Any] = self.values
        order = sorted(range(len(values)), key=values.__getitem__)
        ordered = tuple(map(values.__getitem__, order))
        places = np.empty(len(order), np.intp)
        if any(map(eq, ordered, ordered[1:], strict=False)):
            different, places[order] = numbered(ordered)
            ordered = tuple(different)
        else:
            places[np.fromiter(order, np.intp, len(order))] = np.arange(len(order))
        return Coded(ordered, places[self.codes])

    def take(self, positions: Positions) -> Coded[T]:
        """Return the items at some positions, without the values that none of them has."""
        return Coded(self.values, self.codes[positions]).without_unused()

    def without_unused(self) -> Coded[T]:
        """Return the same items with only those `values` that they use, in the same order."""
        counts = np.bincount(self.codes, minlength=len(self.values))
        if np.count_nonzero(counts) == len(counts):
            return self
        is_used = counts > 0
        return Coded(tuple(compress(self.values, is_used.tolist())), (is_used.cumsum() - 1)[self.codes])

    def __len__(self) -> int:
        return len(self.codes)

    @overload
    def __getitem__(self, at: int) -> T: ...

    @overload
    def __getitem__(self, at: slice) -> Coded[T]: ...

    def __getitem__(self, at: int | slice) -> T | Coded[T]:
        return Coded(self.values, self.codes[at]) if isinstance(at, slice) else self.values[self.codes.item(at)]

    def __iter__(self) -> Iterator[T]:
        return map(self.values.__getitem__, self.codes.tolist())


def hashes_of(items: Iterable[Hashable]) -> Positions:
    """Return Python's hash of each item. It differs between processes, so it must never be stored or sent."""
    if isinstance(items, Coded):
        return hashes_of(items.values)[items.codes]
    return np.fromiter(map(hash, items), np.int64)


def numbered[T: Hashable](values: Sequence[T]) -> tuple[list[T], Positions]:
    """Return the different values in the order of their first occurrence, and the position of each value among them."""
    different = list(dict.fromkeys(values))
    if len(different) <= 1:
        return different, np.zeros(len(values), np.int64)
    numbers = dict(zip(different, range(len(different)), strict=True))
    return different, np.fromiter(map(numbers.__getitem__, values), np.int64, len(values))


def numbered_rows(first: Positions, *others: Positions) -> tuple[Positions, Positions]:
    """Number the different rows of some columns, whose values lie between 0 and 2^31.

    Returns the position of the first occurrence of each different row, ascending, and the number of each row.
    """
    keys = first
    for column in others:
        if column.any():
            keys = np.unique(keys.astype(np.int64) << 32 | column, return_inverse=True)[1]
    _, firsts, numbers = np.unique(keys, return_index=True, return_inverse=True)
    order = firsts.argsort()
    return firsts[order], order.argsort()[numbers]
