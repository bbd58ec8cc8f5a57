"""Divides a range of times into batches of few files, so that no reader holds the indexes of all files."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.parquet.manifest import OLDEST_FIRST, DataFile
from iotdb_cluster.storage.timeseries.summaries.coverage import NO_COVERAGE, Coverage
from iotdb_cluster.storage.timeseries.summaries.directory import SummaryDirectory
from iotdb_cluster.storage.timeseries.summaries.silence import WantedPoints
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME


class FileBatch(NamedTuple):
    """A time range, and the files that may have wanted points in it, with the oldest version first."""

    first: int
    last: int
    files: Sequence[DataFile]

    @classmethod
    def of(cls, first: int, last: int, files: Iterable[DataFile]) -> FileBatch:
        """Create a batch from distinct files in any order."""
        return cls(first, last, sorted(files, key=OLDEST_FIRST))

    def narrowed(self, first: int, last: int) -> FileBatch:
        return FileBatch(first, last, [file for file in self.files if file.min_time <= last and first <= file.max_time])


class Timeline:
    """Selects a database's files by time range, and divides them into batches. It reads no index of a data file.

    Batches end at the borders of time partitions, because few of a device's row ranges cross those. Any other border
    would give correct results, too.
    """

    def __init__(
        self, database: str, files: FileSet, summaries: SummaryDirectory | None, devices: Sequence[str] | None = None
    ) -> None:
        """Set up the timeline.

        With the sorted `devices`, batches leave out each file whose range of device paths includes none of them.
        """
        self.files = files
        self._devices = devices
        self._measurements: Sequence[str] | None = None
        self._database = database
        self._summaries = summaries

    def choose_measurements(self, measurements: Iterable[str]) -> None:
        """Make batches also leave out each file whose range of measurement names includes none of `measurements`.

        A reader then misses the rows that exist only in such files.
        """
        self._measurements = sorted(measurements)

    def _chosen(self, files: list[DataFile]) -> list[DataFile]:
        if self._devices is None:
            return files
        return [file for file in files if file.series is None or file.series.meets(self._devices, self._measurements)]

    def coverage(self) -> Coverage:
        """Return where the database's summaries describe these files. Call it again after `SummaryUnusable`."""
        return NO_COVERAGE if self._summaries is None else self._summaries.coverage(self._database, self.files)

    def whole(self, first: int, last: int) -> FileBatch:
        """One batch for a whole range, which the caller knows to be short."""
        return FileBatch(first, last, self._chosen(self.files.between(first, last)) if first <= last else ())

    def at_times(self, times: Sequence[int]) -> FileBatch:
        """Return a batch with only the files that cover at least one of these ascending timestamps."""
        if not times:
            return FileBatch(GREATEST_TIME, LEAST_TIME, ())
        near = self.files.pages_between(times[0], times[-1])
        files = [
            file
            for page in near
            if _has_any(times, page.min_time, page.max_time)
            for file in page.files
            if _has_any(times, file.min_time, file.max_time)
        ]
        return FileBatch.of(times[0], GREATEST_TIME, self._chosen(files))

    def first_files(self, first: int, last: int) -> list[DataFile]:
        """Return the files that overlap a time range in the first partition that has any.

        All other files that overlap the range begin later.
        """
        for partition in self.files.partitions_between(first, last):
            if files := [file for file in partition.files if file.min_time <= last and first <= file.max_time]:
                return files
        return []

    def is_long(self, first: int, last: int, most_files: int | None = None) -> bool:
        """Return True if a time range has too many files for one batch. A range within one partition never has."""
        count = most_files or self.files.settings.batch_files
        return self._border(first, last, count, newest_first=False) is not None

    def gains_from_summaries(self, first: int, last: int) -> bool:
        """Tell whether summaries are worth using for a time range, because it has many files or a tile.

        A tile is a file with few series over a long time. Where a partition consists of tiles, even one hour overlaps
        all its files.
        """
        return self.is_long(first, last) or any(file.is_tile for file in self.files.between(first, last))

    def walk(
        self,
        first: int,
        last: int,
        wanted: WantedPoints | None = None,
        *,
        newest_first: bool = False,
        first_files: int | None = None,
        most_files: int | None = None,
    ) -> Iterator[FileBatch]:
        """Divide a time range into batches of files, which cover each timestamp exactly once.

        Where summaries rule out the wanted points, a batch may have no files. A batch ends with the partition in which
        it reaches `most_files`. For a reader that may stop early, that number is `first_files` for the first batch, and
        then doubles up to `most_files`. The few files of a young database are always one batch.
        """
        most_files = most_files or self.files.settings.batch_files
        count = first_files or most_files
        # The newest files have no summary yet, and mostly they end the search.
        may_skip = not newest_first
        while first <= last:
            border = self._border(first, last, count, newest_first=newest_first)
            if border is not None and may_skip and wanted is not None:
                silent = self._silent(wanted, first, last, newest_first=newest_first)
                if silent.first <= silent.last:
                    yield silent
                    first, last = (first, silent.first - 1) if newest_first else (silent.last + 1, last)
                    count = first_files or most_files
                    may_skip = False
                    continue
            if border is None:
                yield self.whole(first, last)
                return
            if newest_first:
                yield self.whole(border, last)
                last = border - 1
            else:
                yield self.whole(first, border - 1)
                first = border
            count = min(most_files, 2 * count)
            may_skip = True

    def _border(self, first: int, last: int, count: int, *, newest_first: bool) -> int | None:
        """Return the partition boundary at which the next batch of `count` files ends, or None if no more files follow.

        A boundary is given as the first timestamp after it. The result is also None, whatever `count` is, if all files
        of the database are on one page and number at most `batch_files`.
        """
        pages = self.files.pages
        if len(pages) == 1 and len(pages[0].files) <= self.files.settings.batch_files:
            return None  # All files of a young database are one batch.
        border = None
        for partition in self.files.partitions_between(first, last, newest_first=newest_first):
            if border is not None:
                return border
            count -= len(partition.files)
            edge = partition.first if newest_first else partition.last + 1
            if count <= 0 and first < edge <= last:
                border = edge
        return None

    def _silent(self, wanted: WantedPoints, first: int, last: int, *, newest_first: bool) -> FileBatch:
        """Return a batch without files for the time at one end of a range in which no file has a wanted point.

        Its time range may be empty.
        """
        if newest_first:
            time = self.coverage().last_possible(wanted, first, last)
            partition = self.files.partition_at(time) if time >= first else None
            return FileBatch(max(first, (time if partition is None else partition.last) + 1), last, ())
        time = self.coverage().first_possible(wanted, first, last)
        partition = self.files.partition_at(time) if time <= last else None
        return FileBatch(first, min(last, (time if partition is None else partition.first) - 1), ())


def _has_any(times: Sequence[int], first: int, last: int) -> bool:
    return bisect_left(times, first) < bisect_right(times, last)
