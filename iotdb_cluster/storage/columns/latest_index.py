"""Finds out, for many writes at once, which of them still hold a latest value of some series.

A *latest* value of a series is its newest one, and the one that was written last. These differ if a value has come
late. A *key* is a hash of 64 bits that stands for a series. If two series ever had the same key, one of them would
only be forgotten early.
"""

import numpy as np
import pyarrow as pa

from iotdb_cluster.storage.columns.runs import Positions
from iotdb_cluster.storage.columns.values import Times
from iotdb_cluster.types.precision import LEAST_TIME


def latest_among(keys: Positions, times: Times) -> Positions:
    """Return the ascending positions of the newest item and of the last item with each key.

    Of several items with the greatest time, the last one counts as the newest.
    """
    given = pa.Array.from_buffers(pa.int64(), len(keys), [None, pa.py_buffer(keys)])
    # Arrow's hash table is several times faster than sorting the keys.
    encoded = given.dictionary_encode()
    key_of = np.frombuffer(encoded.indices.buffers()[1], np.int32, len(keys)).astype(np.intp)
    greatest = np.full(len(encoded.dictionary), LEAST_TIME)
    np.maximum.at(greatest, key_of, times)
    is_latest, last = np.zeros(len(keys), np.bool_), np.empty(len(greatest), np.intp)
    for positions in (np.arange(len(keys)), (times == greatest[key_of]).nonzero()[0]):
        last[key_of[positions]] = positions
        is_latest[last] = True
    return is_latest.nonzero()[0]


class LatestIndex:
    """The key, the timestamp and the number of the write for each latest value."""

    def __init__(self) -> None:
        self._table = np.empty((3, 0), np.int64)

    @property
    def size_bytes(self) -> int:
        return self._table.nbytes

    @property
    def numbers(self) -> set[int]:
        """The numbers of the writes that hold a latest value."""
        numbers = self._table[2]
        # The values of a write are adjacent.
        return set(numbers[np.diff(numbers, prepend=-1) != 0].tolist())

    def add(self, keys: Positions, times: Times, numbers: Positions) -> None:
        """Enter values that were written after all others, in their order, and drop those that are superseded."""
        table = np.concatenate([self._table, [keys, times, numbers]], axis=1)
        self._table = table.take(latest_among(table[0], table[1]), axis=1)

    def forget_before(self, number: int) -> None:
        self._table = self._table.compress(self._table[2] >= number, axis=1)
