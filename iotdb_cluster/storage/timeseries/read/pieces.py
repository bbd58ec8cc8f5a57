"""Reads a series piece by piece, in order of time: merged points, or parts of files that need not be read.

A *part* is the rows of one device in one row group. A *segment* is the series' points in a time range of one part or
one memtable. A *piece* is what the merge of segments returns next: decoded points, or a segment that overlaps no other
and is still unread.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from heapq import heappop, heappush
from typing import NamedTuple

import numpy as np

from iotdb_cluster.storage.columns.coded_texts import text_lengths
from iotdb_cluster.storage.columns.filters import may_match
from iotdb_cluster.storage.columns.frames import Column, Points, merged_points
from iotdb_cluster.storage.columns.runs import Runs, RunStatistics
from iotdb_cluster.storage.columns.sparse import SparseColumn
from iotdb_cluster.storage.columns.time_lists import are_listed
from iotdb_cluster.storage.columns.values import Times, Value, Values, blank, python_value
from iotdb_cluster.storage.timeseries.parquet.format import DevicePart
from iotdb_cluster.storage.timeseries.parquet.reader import FileReader
from iotdb_cluster.types.filters import Filter
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.span_lists import SpanList
from iotdb_cluster.types.spans import Span

POINT_BYTES = 16
TEXT_POINT_BYTES = 66
"""The memory of a decoded point of a text series, without the content of its string."""


@dataclass(frozen=True, slots=True)
class WholePart:
    """The rows of one device in a row group of a file, seen as the points of one series, and not decoded yet.

    A reader returns it in place of points only if all of its points are wanted, and none is deleted or replaced.
    """

    reader: FileReader
    part: DevicePart
    measurement: str

    @property
    def min_time(self) -> int:
        return self.part.min_time

    @property
    def max_time(self) -> int:
        return self.part.max_time

    @property
    def is_text(self) -> bool:
        return self.reader.index.columns[self.measurement][1] is DataType.TEXT

    def statistics(self, names: Sequence[str]) -> RunStatistics:
        """Return the count, first and last time and the named partial aggregates of these points, as a single result.

        Values are decoded only for what the file's index and its stored statistics lack.
        """
        reader, part = self.reader, self.part
        _, data_type = reader.index.columns[self.measurement]
        is_filled = reader.is_filled(part, self.measurement)
        if (names or not is_filled) and reader.has_statistics(part.rows) and not (names and self.is_text):
            return reader.statistics(np.array([part.number]), (self.measurement, data_type), names)
        start, rows, first, last = np.array([[0], [part.rows], [part.min_time], [part.max_time]])
        runs = Runs(start, rows)
        if not is_filled:
            return runs.statistics(reader.times(part, keep=True), reader.column(part, self.measurement), names)
        partials = runs.partials(reader.column(part, self.measurement), names) if names else {}
        return RunStatistics(start, rows, first, last, partials)

    def bounds(self) -> tuple[Values, ...] | None:
        """Return the least and the greatest value of the series in this part, or None if it has no statistics."""
        is_known = self.reader.has_statistics(self.part.rows)
        return tuple(self.statistics(("least", "greatest")).partials.values()) if is_known else None

    def points(self) -> Points:
        return self.reader.column(self.part, self.measurement).present(self.reader.times(self.part, keep=True))

    def rows_between(self, first: int, last: int, *, keep: bool) -> tuple[Times, Column]:
        """The rows between two times, both included."""
        times, low = self._times_between(first, last)
        return times, self.reader.column(self.part, self.measurement, keep=keep).slice(low, low + len(times))

    def texts_between(self, first: int, last: int, max_bytes: int) -> tuple[Points, int | None]:
        """The first strings between two times, up to `max_bytes`. If rows are left, also the time of the next one.

        The first row of the range is taken even if its string exceeds `max_bytes`.
        """
        times, low = self._times_between(first, last)
        if not len(times):
            return Points(times, blank(0, DataType.TEXT)), None
        column = self.reader.first_texts(self.part, self.measurement, low, low + len(times), max_bytes)
        if isinstance(column, SparseColumn):
            # It would otherwise make a cell for each row.
            present = column.present(times)
            times, column = present.times, Column(present.values)
        sizes = (text_lengths(column) + TEXT_POINT_BYTES) * (True if column.valid is None else column.valid)
        count = max(1, int(sizes.cumsum().searchsorted(max_bytes, "right")))
        return column.slice(0, count).present(times[:count]), int(times[count]) if count < len(times) else None

    def _times_between(self, first: int, last: int) -> tuple[Times, int]:
        """Return the part's timestamps within a range, and the row of the first one.

        They stay cached, because other series have the same timestamps.
        """
        times = self.reader.times(self.part, keep=True)
        low = int(times.searchsorted(max(first, self.min_time), "left"))
        high = int(times.searchsorted(min(last, self.max_time), "right"))
        return times[low:high], low

    def last_between(self, first: int, last: int, *, keep: bool) -> tuple[int, Value] | None:
        """The last point between two times, both included. They must overlap with the part."""
        if self.max_time <= last and self.reader.is_filled(self.part, self.measurement):
            # The last row has a value, and the index contains its time. So the times need not be read.
            time, row = self.max_time, self.part.rows - 1
            column = self.reader.column(self.part, self.measurement, keep=keep)
        else:
            times, column = self.rows_between(first, last, keep=keep)
            rows = range(len(times)) if column.valid is None else column.valid.nonzero()[0]
            if not len(rows):
                return None
            row = int(rows[-1])
            time = int(times[row])
        return time, python_value(column.slice(row, row + 1).values, 0)


@dataclass(frozen=True, slots=True)
class Segment:
    """The points of a series from `first` to `last` in one row group or memtable, which are decoded on demand.

    Where segments have the same timestamp, the one with the greater `age` is newer, and wins.
    """

    first: int
    last: int
    age: int
    source: Points | WholePart
    kept: SpanList | None = None
    """The time ranges that are left, if deletions have cut holes into the segment of a row group."""

    @property
    def whole(self) -> WholePart | None:
        """The device's rows in the file's row group if this segment covers all of them, and otherwise None."""
        part = self.source
        if not isinstance(part, WholePart) or self.kept is not None:
            return None
        return part if (part.min_time, part.max_time) == (self.first, self.last) else None

    def load(self, max_bytes: int) -> tuple[Points, Segment | None]:
        """Decode the segment's points, and return them with the undecoded rest of the segment, if any.

        There is a rest only if the strings of a file exceed `max_bytes`.
        """
        source = self.source
        if isinstance(source, Points):
            return source, None
        rest = None
        if source.is_text:
            points, next_time = source.texts_between(self.first, self.last, max_bytes)
            rest = None if next_time is None else replace(self, first=next_time)
        elif self.whole:
            return source.points(), None
        else:
            # Other devices of the row group, or the next range of time, may follow.
            times, column = source.rows_between(self.first, self.last, keep=True)
            points = column.present(times)
        if self.kept is not None:
            is_kept = are_listed(points.times, self.kept)
            return Points(points.times[is_kept], points.values[is_kept]), rest
        # A slice would keep the whole column.
        return Points(points.times.copy(), points.values.copy()), rest


def retained_bytes(points: Points) -> int:
    """The memory that some points keep in use. A slice keeps the whole array from which it was cut."""
    arrays = [each.base if isinstance(each.base, np.ndarray) else each for each in (points.times, points.values)]
    size = sum([array.nbytes for array in arrays])
    if points.values.dtype.hasobject:
        size += sum(map(len, points.values)) + (TEXT_POINT_BYTES - POINT_BYTES) * len(points)
    return size


def matching_spans(segments: Sequence[Segment], condition: Filter, data_type: DataType) -> list[Span]:
    """Return the time ranges of the segments that may have a point matching the filter, by their statistics."""
    known = [each.whole.bounds() if each.whole and data_type is not DataType.TEXT else None for each in segments]
    if not any(known):
        return [(each.first, each.last) for each in segments]
    least, greatest = map(np.concatenate, zip(*filter(None, known), strict=True))
    matches = iter(may_match(condition, least, greatest, data_type).tolist())
    return [
        (each.first, each.last) for each, bounds in zip(segments, known, strict=True) if not bounds or next(matches)
    ]


class _Loaded(NamedTuple):
    age: int
    points: Points
    size_bytes: int


class SegmentMerge:
    """Merges the segments (time ranges of a series in files and memtables) into ascending pieces without overlap.

    No unread segment can change the points before its first timestamp, so those points are returned before it is
    loaded. Therefore only segments that overlap at one time are in memory together.
    """

    def __init__(self, segments: Iterator[Segment]) -> None:
        """Begin to merge `segments`, which must be sorted by their first timestamps.

        Segments with the same `age` come from one file or memtable, and must not overlap.
        """
        self._segments = segments
        self._waiting: list[tuple[int, int, Segment]] = []
        """A heap, by first timestamp and age, of the next of `_segments` and the rests of partly loaded segments."""
        self._loaded: list[_Loaded] = []
        """The decoded points that have not been returned yet, with the oldest source first."""
        self._wait(next(segments, None))

    @property
    def held_bytes(self) -> int:
        return sum([each.size_bytes for each in self._loaded])

    def next_piece(self, max_bytes: int) -> Points | Segment | None:
        """Merged points, or an unread segment that overlaps no other one; None at the end.

        `max_bytes` limits the strings that are loaded of a segment.
        """
        while self._waiting and not self._has_complete_points():
            _, _, segment = heappop(self._waiting)
            self._wait(next(self._segments, None))
            if not self._loaded and (not self._waiting or segment.last < self._waiting[0][0]):
                return segment
            if len(points := self.load(segment, max_bytes // (1 + len(self._loaded)))):
                self._loaded.append(_Loaded(segment.age, points, retained_bytes(points)))
                self._loaded.sort(key=lambda each: each.age)
        return merged_points(self._take_complete_points()) if self._loaded else None

    def load(self, segment: Segment, max_bytes: int) -> Points:
        """Decode and return the first points of the next segment. Its other points come as a later piece."""
        points, rest = segment.load(max_bytes)
        self._wait(rest)
        return points

    def _wait(self, segment: Segment | None) -> None:
        if segment is not None:
            heappush(self._waiting, (segment.first, segment.age, segment))

    def _has_complete_points(self) -> bool:
        return any(each.points.times[0] < self._waiting[0][0] for each in self._loaded)

    def _take_complete_points(self) -> list[Points]:
        complete: list[Points] = []
        rest: list[_Loaded] = []
        for each in self._loaded:
            points = each.points
            count = int(points.times.searchsorted(self._waiting[0][0], "left")) if self._waiting else len(points)
            complete.append(points.slice(0, count))
            if count < len(points):
                rest.append(each._replace(points=points.slice(count, len(points))))
        self._loaded = rest
        return complete
