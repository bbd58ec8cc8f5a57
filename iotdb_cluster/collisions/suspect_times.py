"""Finds the timestamps at which points may collide, in input that is unsorted and too large for memory.

An import notes all its timestamps here in its first pass. Most files have no suspect ones, and need no other pass.
"""

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.collisions.finding import are_ascending, find_replaced
from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.values import Times
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME

_HASH_BITS = 22
_GOLDEN = np.uint64(0x9E3779B97F4A7C15)

_SPANS = 4
"""The number of time ranges that are kept for each device or series.

One would not do, because InfluxDB exports its shards in the order of their names (1, 10, 100, 11, 2), so later shards
fill the gaps.
"""


class SuspectTimes:
    """Marks the timestamps at which a series may get two points, so that only those points need to be compared.

    It keeps a few time spans for each *owner*, which is the number of a device or of a series.
    """

    def __init__(self) -> None:
        self.points_max = 0
        self._marks: Mask | None = None
        """By the hash of a time: whether it may occur twice."""
        self._firsts = np.zeros((0, _SPANS), np.int64)
        self._lasts = np.zeros((0, _SPANS), np.int64)
        """For each device or series, the ends of a few time ranges that cover all of its timestamps so far.

        `_firsts` has their starts. Without any timestamps, the ranges end before they begin.
        """

    @property
    def has_marks(self) -> bool:
        return self._marks is not None

    def take(self, times: Times, keys: NDArray[np.intp], owners: NDArray[np.intp], points: int) -> None:
        """Mark the timestamps of a batch that may collide with another point.

        `keys` has a number for each timestamp, which says what is written at that time: one series, or all series of a
        table row. Different keys have no series in common, but hold only within this batch. Across batches, time ranges
        are remembered by *owner*, which is the number of a device or a series. `owners` has a row with the owners of
        each key, since a table row may span several devices. `points` is the number of points in the batch, at most.

        A timestamp is marked if it occurs twice with one key, or if it lies within a time range that earlier batches
        have covered for one of the key's owners. Timestamps between such ranges may be marked, too.
        """
        self.points_max += points
        if not are_ascending(times, keys):
            order, is_replaced = find_replaced(times, keys)
            times, keys = times[order], keys[order]
            self.mark(times[is_replaced])
        begins = np.flatnonzero(np.diff(keys, prepend=-1))
        counts = np.diff(begins, append=len(keys))
        lows, highs = times[begins], times[begins + counts - 1]
        owners = owners[keys[begins]]
        self._make_room(int(owners.max()) + 1)
        firsts, lasts = (each[owners].reshape(len(owners), -1) for each in (self._firsts, self._lasts))
        is_touched = (lows[:, None] <= lasts) & (highs[:, None] >= firsts)
        if is_touched.any():
            first = firsts.min(axis=1, where=is_touched, initial=GREATEST_TIME).repeat(counts)
            last = lasts.max(axis=1, where=is_touched, initial=LEAST_TIME).repeat(counts)
            self.mark(times[(times >= first) & (times <= last)])
        self._add_spans(owners.ravel(), lows.repeat(owners.shape[1]), highs.repeat(owners.shape[1]))

    def _make_room(self, count: int) -> None:
        if count > len(self._firsts):
            more = (0, max(count - len(self._firsts), len(self._firsts) // 2)), (0, 0)
            self._firsts = np.pad(self._firsts, more, constant_values=GREATEST_TIME)
            self._lasts = np.pad(self._lasts, more, constant_values=LEAST_TIME)

    def _add_spans(self, owners: NDArray[np.intp], lows: Times, highs: Times) -> None:
        """Add a time range to each device or series in `owners`.

        The two closest ranges of each are then merged, so that the number of ranges stays fixed.
        """
        order = np.argsort(owners)
        owners, begins = np.unique(owners[order], return_index=True)
        low = np.minimum.reduceat(lows[order], begins)[:, None]
        high = np.maximum.reduceat(highs[order], begins)[:, None]
        is_new = self._firsts[owners] > self._lasts[owners]
        # Sorting the beginnings and the ends apart from each other keeps the covered times the same.
        firsts = np.sort(np.hstack([np.where(is_new, low, self._firsts[owners]), low]))
        lasts = np.sort(np.hstack([np.where(is_new, high, self._lasts[owners]), high]))
        closest = (firsts[:, 1:].astype(np.float64) - lasts[:, :-1]).argmin(axis=1)[:, None]
        self._firsts[owners] = firsts[np.arange(_SPANS + 1) != closest + 1].reshape(-1, _SPANS)
        self._lasts[owners] = lasts[np.arange(_SPANS + 1) != closest].reshape(-1, _SPANS)

    def mark(self, times: Times) -> None:
        """Note that these timestamps may occur twice."""
        if len(times):
            self._marks = np.zeros(1 << _HASH_BITS, np.bool_) if self._marks is None else self._marks
            self._marks[hashed(times)] = True

    def are_marked(self, times: Times) -> Mask:
        """True for the times that may occur twice."""
        return np.zeros(len(times), np.bool_) if self._marks is None else self._marks[hashed(times)]


def hashed(times: Times) -> NDArray[np.intp]:
    """Return a small hash of each timestamp, which spreads regular ones evenly."""
    return ((times.astype(np.uint64) * _GOLDEN) >> np.uint64(64 - _HASH_BITS)).astype(np.intp)
