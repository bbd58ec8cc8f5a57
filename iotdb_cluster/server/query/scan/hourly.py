"""Computes long windows from the hourly statistics of data files, so that their points need not be decoded.

A *part* is the rows of one device in one row group. A *segment* is a block of a file's hourly statistics that is read
as a whole. A *run* is the hours of one part that lie in one window.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.frames import Mask, ranges
from iotdb_cluster.columns.runs import Positions, Runs, RunStatistics
from iotdb_cluster.columns.series_table import ROW
from iotdb_cluster.columns.values import Times
from iotdb_cluster.server.query.functions.windows import Grid
from iotdb_cluster.storage.timeseries.parquet.hours import HOUR_PARTIALS
from iotdb_cluster.storage.timeseries.parquet.reader import FileReader
from iotdb_cluster.types.schema import DataType

_KEPT_SHARE = 0.25
"""The share of a segment (a block of a file's hourly statistics) below which the segment is cached.

If a query needs less than this share, the next query probably needs more of the same segment.
"""

_HOUR_BYTES = 8 * (len(RunStatistics._fields) - 1 + len(HOUR_PARTIALS))
"""The maximum memory that one hour of a series takes in the cache."""


def hours_fit_cache(first: Times, last: Times, length: int, columns: int, limit_bytes: int) -> bool:
    """Tell whether a cache of `limit_bytes` can hold the hourly statistics of `columns` columns for some time ranges.

    The ranges go from `first` to `last`, and `length` is the length of an hour.
    """
    hours = float(np.sum(last // length - first // length + 1, dtype=np.float64))
    return _HOUR_BYTES * hours * columns <= limit_bytes


def hours_have(data_type: DataType, partials: Sequence[str]) -> bool:
    """Tell whether hourly statistics have these partial aggregates for a series of this type."""
    return not partials or (data_type is not DataType.TEXT and set(partials).issubset(HOUR_PARTIALS))


def hours_fit(reader: FileReader, grid: Grid) -> bool:
    """Tell whether a file has hourly statistics, and the grid is a single window or is aligned to whole hours."""
    hours, windows = reader.index.hours, grid.windows
    if hours is None:
        return False
    if windows is None or grid.count == 1:
        return True
    return not (windows.start % hours.length or windows.unit % hours.length or windows.step % hours.length)


@dataclass(frozen=True, slots=True)
class HourRuns:
    """One block (segment) of a file's hourly statistics, divided into a *run* of hours for each part and window.

    A part is the rows of one device in one row group. `begins` and `ends` are the positions of each run's hours in the
    segment.
    """

    reader: FileReader
    segment: int
    answered: Positions
    """The positions of the parts, among those that were asked for, whose wanted points all lie in these runs."""
    parts: Positions
    """The position of the part of each run."""
    windows: Positions
    begins: Positions
    ends: Positions
    keep: bool

    def statistics(self, key: ColumnKey, names: Sequence[str]) -> RunStatistics | None:
        """Return the named partial aggregates of a column for each run (the hours of one part in one window).

        Runs in which the column has no points are left out. Returns None if no run is left.
        """
        found = self._hours_of(key, names) if len(self.begins) else None
        if found is None:
            return None
        if len(found.runs) == len(self.begins) and np.array_equal(found.runs, self.begins):
            return found._replace(runs=np.arange(len(self.begins)))  # Each run has one hour with points.
        begins, ends = found.runs.searchsorted(self.begins), found.runs.searchsorted(self.ends)
        (filled,) = (ends > begins).nonzero()
        if not len(filled):
            return None
        begins, ends = begins[filled], ends[filled]
        runs = Runs(begins, ends)
        counts = runs.reduced("sum", found.counts).astype(np.int64)
        partials = {name: runs.reduced(name, found.partials[name]) for name in names}
        return RunStatistics(filled, counts, found.first[begins], found.last[ends - 1], partials)

    def _hours_of(self, key: ColumnKey, names: Sequence[str]) -> RunStatistics | None:
        if key != ROW:
            return self.reader.hour_statistics(self.segment, key, names, keep=self.keep)
        hours = self.reader.hours(self.segment)
        return RunStatistics(np.arange(len(hours.rows)), hours.rows, hours.first, hours.last, {})


def hour_runs(
    reader: FileReader, numbers: Positions, first: Times, last: Times, grid: Grid, *, fits_cache: bool = False
) -> Iterator[HourRuns]:
    """Yield hourly statistics, grouped by window, for the parts whose points they can replace.

    A part is the rows of one device in one row group. `hours_fit` must be true. `numbers` are ascending positions of
    parts in the file. All their points from `first` to `last` must count. With `fits_cache`, all hours of the query
    stay cached, because a dashboard repeats it.
    """
    index = reader.index.hours
    assert index is not None
    first, last = np.maximum(first, grid.first), np.minimum(last, grid.last if grid.count > 1 else grid.lasts()[0])
    (candidates,) = _has_whole_hours(reader, numbers, first, last, index.length).nonzero()
    for segment, low, high in index.segments_of(numbers[candidates]):
        hours, own = reader.hours(segment), candidates[low:high]
        begins = hours.parts.searchsorted(numbers[own])
        counts = hours.parts.searchsorted(numbers[own], "right") - begins
        at, parts = ranges(begins, counts), own.repeat(counts)
        hour_first, hour_last = hours.first[at], hours.last[at]
        windows = grid.windows_of(hour_first, hour_last)
        is_wanted = (windows >= 0) & (hour_first >= first[parts]) & (hour_last <= last[parts])
        at, parts, windows = at[is_wanted], parts[is_wanted], windows[is_wanted]
        is_border = np.ones(len(at) + 1, np.bool_)
        is_border[1:-1] = (parts[1:] != parts[:-1]) | (windows[1:] != windows[:-1])
        (borders,) = is_border.nonzero()
        starts = borders[:-1]
        yield HourRuns(
            reader,
            segment,
            answered=own[counts > 0],
            parts=parts[starts],
            windows=windows[starts],
            begins=at[starts],
            ends=at[borders[1:] - 1] + 1,
            keep=fits_cache or len(at) < _KEPT_SHARE * len(hours.parts),
        )


def _has_whole_hours(reader: FileReader, numbers: Positions, first: Times, last: Times, length: int) -> Mask:
    """Return a mask of the parts whose wanted range begins and ends at a border of the part or of an hour.

    A part is the rows of one device in one row group. Its wanted time range goes from `first` to `last`.
    """
    parts = reader.index.parts
    begins_well = (first <= parts.min_time[numbers]) | (first % length == 0)
    ends_well = (last >= parts.max_time[numbers]) | (last % length == length - 1)
    is_whole: Mask = begins_well & ends_well
    return is_whole
