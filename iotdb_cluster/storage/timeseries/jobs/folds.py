"""Decides when late or deleted points are worth a *fold*: a compaction that writes much for a small change.

Late points slow down only the readers of their own device. A device with a wrong clock sends some with each flush, for
years. So a fold must either change a fair share of what it writes, or be rare:

- A partition may be folded whenever half of its rows are late. It has then doubled since its last fold.
- Otherwise a file is folded at most once between two *sweeps*, and only if many readers gain from it.
- A sweep comes about once a week, and folds the rest. A deleted series leaves a few deleted points in all history, so
  one sweep rewrites only a share of a store for such points.
- A file of which a quarter is gone has no such limit. If a TTL keeps removing more of it, it waits for the sweep.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from itertools import accumulate
from typing import NamedTuple

import numpy as np

from iotdb_cluster.storage.timeseries.parquet.format import FileIndex
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.types.spans import Span

SWEEP_EVERY_FLUSHES = 168
"""The number of flushes between two sweeps, the thorough passes of compaction. With hourly flushes, that is a week.

Flushes are counted in the manifest, so a restart delays no sweep.
"""

_LATE_SHARE = 1 / 2
_SLOWED_SHARE = 1 / 4
_DELETED_SHARE = 1 / 64

SWEPT_SHARE = 1 / 16
"""The share of a store that one weekly sweep may write again, only to drop a few deleted points of each file."""

_EDGE = 64
"""The divisor of a partition's time range that gives the overlap which is ignored while the partition is filled.

Collectors often send their last rows again, which is no reason to merge yet.
"""

IndexOf = Callable[[DataFile], FileIndex]

Flushes = Sequence[Sequence[DataFile]]
"""The files of one partition, grouped by version, oldest first. One flush or merge has written each group."""


class Overlap(NamedTuple):
    """How much the flushes of a partition overlap in time, as shares of all its rows."""

    late: float
    """The share of rows that are late: in their file, their device begins before the end of its older rows."""
    slowed: float
    """The share of rows whose device has any late rows. Queries may be unable to use the statistics of these rows."""


class FoldPolicy:
    """Decides which folds are worthwhile. A fold is a compaction that writes much for a few late or deleted points.

    It remembers the files that were folded since the store's last sweep, the weekly pass with lower thresholds.
    """

    def __init__(self) -> None:
        self._folded: set[str] = set()
        self.is_sweeping = False
        self._sweep_bytes: float = 0
        """The bytes that the present sweep may still write only to drop a few deleted points."""

    def begin_sweep(self, most_bytes: float) -> None:
        self._folded.clear()
        self.is_sweeping = True
        self._sweep_bytes = most_bytes

    def end_sweep(self) -> None:
        self.is_sweeping = False

    def note_folded(self, written: Iterable[DataFile], *, is_merge: bool) -> None:
        for file in written:
            self._folded.add(file.directory_path)
            if not is_merge:
                self._sweep_bytes -= file.size

    def wants_merge(self, flushes: Flushes, index_of: IndexOf, *, is_filling: bool, has_many: bool) -> bool:
        """Tell whether all files of a partition should be merged, although that writes much for a small gain.

        `is_filling` says that the partition still gets new points. `has_many` says that it has so many flushes that
        their number alone slows readers.
        """
        spans = [span_of(files) for files in flushes]
        edge = (max(last for _, last in spans) - min(spans)[0]) // _EDGE if is_filling else 0
        if not (has_many or _reach_back(spans, edge)):
            return False
        overlap = _overlap_of(flushes, index_of, edge)
        if overlap.late >= _LATE_SHARE:
            return True
        if any(file.directory_path in self._folded for files in flushes for file in files):
            return False
        if self.is_sweeping:
            return overlap.late > 0 or not is_filling
        return has_many or overlap.slowed >= _SLOWED_SHARE

    def wants_rewrite(self, file: DataFile) -> bool:
        """Tell whether a file should be written again without its deleted rows.

        Expired rows do not count, because more of the file will expire soon.
        """
        if file.facts is None or file.facts.deleted is None or file.directory_path in self._folded:
            return False
        takes_any = self.is_sweeping and self._sweep_bytes > 0
        return file.facts.deleted.final > (0 if takes_any else _DELETED_SHARE * file.rows)

    def allows_freeing(self, file: DataFile, expiry_times: Iterable[int]) -> bool:
        """Tell whether a file with many deleted rows may be written again now."""
        is_expiring = any(file.min_time <= time < file.max_time for time in expiry_times)
        return file.directory_path not in self._folded and (self.is_sweeping or not is_expiring)


def span_of(files: Sequence[DataFile]) -> Span:
    return min(file.min_time for file in files), max(file.max_time for file in files)


def _reach_back(spans: Sequence[Span], edge: int) -> bool:
    """Tell whether any time range in `spans`, oldest flush first, begins at least `edge` before an older one ends.

    If none does, the times of the single devices need not be compared.
    """
    ends = accumulate((last for _, last in spans), max)
    return any(first <= end - edge for (first, _), end in zip(spans[1:], ends, strict=False))


def _overlap_of(flushes: Flushes, index_of: IndexOf, edge: int) -> Overlap:
    all_rows: Counter[str] = Counter()
    late_rows: Counter[str] = Counter()
    ends: dict[str, int] = {}
    for files in flushes:
        # Files of one flush may share a device, with different series. They do not overlap each other.
        older_ends = ends.copy()
        for index in map(index_of, files):
            device_rows = np.add.reduceat(index.parts.rows[:], index.part_starts[:-1]).tolist()
            for (device, first, last), rows in zip(index.time_ranges(), device_rows, strict=True):
                all_rows[device] += rows
                if device in older_ends and first <= older_ends[device] - edge:
                    late_rows[device] += rows
                ends[device] = max(last, ends.get(device, last))
    slowed_rows = sum([all_rows[device] for device in late_rows])
    return Overlap(late_rows.total() / all_rows.total(), slowed_rows / all_rows.total())
