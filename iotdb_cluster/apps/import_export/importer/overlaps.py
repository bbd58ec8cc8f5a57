"""Counts the points that have the same series and time as another one, in bounded memory.

The first pass over the files marks the timestamps that may occur twice. Most files have none. Otherwise, one more pass
sorts the points at those timestamps.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.apps.import_export.importer.points import HASH_BITS, OF_TABLE, Names, Points, hashed, last_points
from iotdb_cluster.collisions.finding import are_ascending, find_replaced
from iotdb_cluster.sql.names import path_text
from iotdb_cluster.storage.columns.frames import Mask
from iotdb_cluster.storage.columns.values import Times
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME, Precision

_SPANS = 4
"""The number of time ranges that are kept for each device or series.

One would not do, because InfluxDB exports its shards in the order of their names (1, 10, 100, 11, 2), so later shards
fill the gaps.
"""


class Example(NamedTuple):
    """A point that a message names as an example."""

    series: str
    time: int

    def text(self, format_time: Callable[[int], str]) -> str:
        return f"{path_text(self.series)} at {format_time(self.time)}"


_NO_EXAMPLE = Example("", 0)


@dataclass(slots=True)
class Repeats:
    """Counts the points that a later point of the same import replaces, by cause."""

    points: int = 0
    rows: int = 0
    """An estimate of the table rows that lose a value, because the point that replaces it has another one.

    In each batch, only the measurement that loses the most values is counted.
    """
    row_example: Example = _NO_EXAMPLE
    rounded: int = 0
    """The number of points of line protocol that collide only because the cluster's unit shortens their timestamps."""
    rounded_example: Example = _NO_EXAMPLE
    finer_unit: Precision = Precision.US
    """The unit that would keep the points counted in `rounded` apart."""
    corrected: int = 0
    """The number of points of line protocol to which a later line with the very same timestamp gives another value."""
    corrected_example: Example = _NO_EXAMPLE

    def take(self, earlier: Points, later: Points, names: Names) -> None:
        self.points += len(earlier)
        differs = earlier["value"] != later["value"]
        of_lines = (earlier["rest_ns"] != OF_TABLE) & (later["rest_ns"] != OF_TABLE)
        is_rounded = of_lines & (earlier["rest_ns"] != later["rest_ns"])
        if len(lost := earlier[of_lines & differs & ~is_rounded]):
            if not self.corrected:
                self.corrected_example = Example(names.series_of(lost[0]), int(lost["time"][0]))
            self.corrected += len(lost)
        if len(lost := earlier[differs & ~of_lines]):
            if not self.rows:
                self.row_example = Example(names.series_of(lost[0]), int(lost["time"][0]))
            # A row has a point in each column, so count the column that loses most.
            self.rows += int(np.unique(lost["measurement"], return_counts=True)[1].max())
        if len(lost := earlier[is_rounded]):
            if not self.rounded:
                self.rounded_example = Example(names.series_of(lost[0]), int(lost["time"][0]))
            self.rounded += len(lost)
            if (lost["rest_ns"] // 1_000 == later["rest_ns"][is_rounded] // 1_000).any():
                self.finer_unit = Precision.NS


class Overlaps:
    """Marks the timestamps at which a series may get two points, so that only those points need an exact count.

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
            self._marks = np.zeros(1 << HASH_BITS, np.bool_) if self._marks is None else self._marks
            self._marks[hashed(times)] = True

    def are_marked(self, times: Times) -> Mask:
        """True for the times that may occur twice."""
        return np.zeros(len(times), np.bool_) if self._marks is None else self._marks[hashed(times)]

    def count(self, batches: Iterable[Points], names: Names, directory: Path) -> Repeats:
        """Count the replaced points exactly.

        `batches` has all points at marked timestamps, and is read only if there are such timestamps.
        """
        repeats = Repeats()
        if self._marks is not None:
            for _ in last_points(batches, self.points_max, directory, partial(repeats.take, names=names)):
                pass
        return repeats
