"""Keeps the stored writes that still hold a latest value of some series, and drops the others.

A *latest* value of a series is its newest one, and the one that was written last. These differ if a value has come
late. A *key* is a hash of 64 bits that stands for a series. If two series ever had the same key, one of them would
only be forgotten early.
"""

from bisect import bisect_left, insort
from collections.abc import Iterable, Sequence
from itertools import chain, repeat
from operator import attrgetter

import numpy as np
import pyarrow as pa

from iotdb_cluster.collisions.sent_values import DEVICE_FACTOR, RowsWrite, RowWrite, Write
from iotdb_cluster.columns.numbering import hashes_of
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import Times

_TABLE_BYTES = 300
"""The estimated memory for the dictionary of a device's single rows."""
_NEWEST_OF = attrgetter("newest")


class LatestRows:
    """The stored writes of single rows that hold a latest value, by sender and device, and then by measurement."""

    def __init__(self) -> None:
        self._newest: dict[tuple[str, str], dict[str, RowWrite]] = {}
        self._late: dict[tuple[str, str], dict[str, RowWrite]] = {}
        """The last write of each series, if it is not the newest."""
        self.size_bytes = 0
        """An upper bound, which may still count writes that others have superseded."""

    def add(self, write: RowWrite, horizon: int) -> None:
        key, names = (write.sender, write.device), write.names
        if (newest := self._newest.get(key)) is None:
            newest = self._newest[key] = {}
            self.size_bytes += 2 * _TABLE_BYTES
        self.size_bytes += write.size_bytes
        if write.newest >= horizon and key not in self._late:
            if names and (before := newest.get(names[0])) and before.names == names:
                self.size_bytes -= before.size_bytes
            newest.update(zip(names, repeat(write)))
            return
        late = self._late.pop(key, {})
        for name in names:
            if name in newest and newest[name].newest > write.newest:
                late[name] = write
            else:
                newest[name] = write
                late.pop(name, None)
        if late:
            self._late[key] = late

    def of_series(self, sender: str, device: str, name: str) -> list[Write]:
        tables = self._newest.get((sender, device)), self._late.get((sender, device))
        return [table[name] for table in tables if table and name in table]

    def of_devices(self, sender: str, devices: Iterable[str]) -> set[RowWrite]:
        keys = list(zip(repeat(sender), devices)) if self._newest else []
        return _writes_in(filter(None, [*map(self._newest.get, keys), *map(self._late.get, keys)]))

    def measured(self) -> set[RowWrite]:
        """Return all writes, and make `size_bytes` exact."""
        writes = _writes_in([*self._newest.values(), *self._late.values()])
        self.size_bytes = 2 * _TABLE_BYTES * len(self._newest) + sum([write.size_bytes for write in writes])
        return writes

    def forget_before(self, number: int) -> None:
        for tables in (self._newest, self._late):
            for key, table in list(tables.items()):
                tables[key] = {name: write for name, write in table.items() if write.number >= number}
                if not tables[key]:
                    del tables[key]


def _writes_in(tables: Iterable[dict[str, RowWrite]]) -> set[RowWrite]:
    return set(chain.from_iterable(map(dict.values, tables)))


class LatestBatches:
    """The stored batches that hold a latest value, and those that were not examined for that yet."""

    def __init__(self) -> None:
        self.all: list[RowsWrite] = []
        """Sorted by their newest timestamp."""
        self._new: list[RowsWrite] = []
        self.index = _SeriesIndex()
        self.new_bytes = 0
        self.size_bytes = 0

    def add(self, write: RowsWrite) -> None:
        insort(self.all, write, key=_NEWEST_OF)
        self._new.append(write)
        self.new_bytes += write.size_bytes
        self.size_bytes += write.size_bytes

    def since(self, time: int) -> list[RowsWrite]:
        """Return the batches that have a row at or after a time."""
        return self.all[bisect_left(self.all, time, key=_NEWEST_OF) :]

    def drop_superseded(self, least_number: int = 0) -> None:
        """Keep only the batches that hold a latest value, and whose number is at least `least_number`."""
        if self._new:
            self._index(self._new)
        self.index.forget_before(least_number)
        needed = self.index.numbers
        self.all, self._new, self.new_bytes = [write for write in self.all if write.number in needed], [], 0
        self.size_bytes = self.index.size_bytes + sum([write.size_bytes for write in self.all])

    def _index(self, writes: Sequence[RowsWrite]) -> None:
        # Most rows repeat the measurements of their device, so whole rows are compared before single values.
        counts = np.array([len(write.times) for write in writes])
        devices = np.concatenate([hashes_of(write.devices) for write in writes]) * DEVICE_FACTOR
        devices += hashes_of([write.sender for write in writes]).repeat(counts)
        times = np.concatenate([write.times for write in writes], dtype=np.int64)
        rows = _latest_among(devices + np.concatenate([write.name_keys() for write in writes]), times)
        firsts = counts.cumsum() - counts
        all_keys, all_times, numbers = [], [], []
        bounds = [*rows.searchsorted(firsts).tolist(), len(rows)]
        for write, first, low, high in zip(writes, firsts.tolist(), bounds, bounds[1:], strict=False):
            if low < high:
                row_of, names = write.cells(rows[low:high] - first)
                all_keys.append(devices[first:].take(row_of) + names)
                all_times.append(times[first:].take(row_of))
                numbers.append(np.full(len(names), write.number))
        if any(map(len, all_keys)):
            self.index.add(all_keys, all_times, numbers)


def _latest_among(keys: Positions, times: Times) -> Positions:
    """Return the ascending positions of the newest item and of the last item with each key.

    Of several items with the greatest time, the last one counts as the newest.
    """
    given = pa.Array.from_buffers(pa.int64(), len(keys), [None, pa.py_buffer(keys)])
    # Arrow's hash table is several times faster than sorting the keys.
    encoded = given.dictionary_encode()
    key_of = np.frombuffer(encoded.indices.buffers()[1], np.int32, len(keys)).astype(np.intp)
    is_latest, last = np.zeros(len(keys), np.bool_), np.empty(len(encoded.dictionary), np.intp)
    last[key_of] = np.arange(len(keys))
    is_latest[last] = True
    # The last item is usually the newest, too, so few items remain to be compared.
    greatest = times[last]
    newer = (times > greatest.take(key_of)).nonzero()[0]
    np.maximum.at(greatest, key_of[newer], times[newer])
    newest = newer[times[newer] == greatest[key_of[newer]]]
    last[key_of[newest]] = newest
    is_latest[last] = True
    return is_latest.nonzero()[0]


class _SeriesIndex:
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

    def add(self, keys: Sequence[Positions], times: Sequence[Times], numbers: Sequence[Positions]) -> None:
        """Enter values that were written after all others, in their order, and drop those that are superseded.

        Each argument has an array for each write.
        """
        rows = [np.concatenate([old, *new]) for old, new in zip(self._table, (keys, times, numbers), strict=True)]
        latest = _latest_among(rows[0], rows[1])
        self._table = np.array([row.take(latest) for row in rows])

    def forget_before(self, number: int) -> None:
        self._table = self._table.compress(self._table[2] >= number, axis=1)
