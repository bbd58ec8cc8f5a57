"""Divides the time of a database into partitions. Flushes and compactions write no file that crosses a border.

All time is halved again and again, as long as a half holds too many cells. So a partition lasts minutes for a fast
machine, and years for a weather station. Borders follow from the files and are not stored: they only decide which
files are written, never what a reader gets.
"""

from bisect import bisect_right
from collections.abc import Iterable

from iotdb_cluster.storage.timeseries.memory.deletions import Span
from iotdb_cluster.storage.timeseries.read.database import Indexed
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME

Load = tuple[int, int, int]
"""The first and last time of a file or block, and its number of cells."""

_SPARSE_POINT_BYTES = 4
"""About the size of a point in a sparse file."""


def load_of(source: Indexed) -> Load:
    file, index = source
    # A sparse file has no empty cells, and its index does not count its points.
    return (
        file.min_time,
        file.max_time,
        file.size // _SPARSE_POINT_BYTES if index.is_sparse else file.rows * len(index.types),
    )


class Partitions:
    """The partitions for some files and blocks, numbered in order of time."""

    def __init__(self, loads: Iterable[Load], settings: StoreSettings) -> None:
        self._settings = settings
        self._shortest = max(1, settings.precision.per_day // settings.partitions_per_day)
        half = self._shortest << 63
        starts = self._divided(-half, 2 * half, list(loads))
        self._starts = [LEAST_TIME, *[at for at in starts if LEAST_TIME < at <= GREATEST_TIME], GREATEST_TIME + 1]

    def _divided(self, start: int, length: int, loads: list[Load]) -> list[int]:
        """Where the partitions of a span begin.

        It is also divided if the span before it is too full. So new data finds its borders before it is merged.
        """
        end = start + length
        loads = [load for load in loads if start - length <= load[0] and load[1] < end]
        own = sum([cells for first, _, cells in loads if first >= start])
        before = sum([cells for _, last, cells in loads if last < start])
        if length == self._shortest or max(own, before) <= self._settings.partition_cells:
            return [start]
        # These are lists, because a generator would pass each border up through some sixty levels.
        half = length // 2
        return self._divided(start, half, loads) + self._divided(start + half, half, loads)

    def numbers(self, first: int, last: int) -> range:
        """The partitions with times from `first` to `last`."""
        return range(bisect_right(self._starts, first) - 1, bisect_right(self._starts, last))

    def span(self, number: int) -> Span:
        """The first and last time of a partition."""
        return self._starts[number], self._starts[number + 1] - 1
