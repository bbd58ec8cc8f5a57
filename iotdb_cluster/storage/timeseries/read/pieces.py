"""Reads a series piece by piece, in order of time: merged points, or parts of files that need not be read."""

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

import numpy as np

from iotdb_cluster.storage.columns.filters import may_match
from iotdb_cluster.storage.columns.frames import Column, Points, merged_points
from iotdb_cluster.storage.columns.runs import Runs, RunStatistics
from iotdb_cluster.storage.columns.values import Times, Value, Values, python_value
from iotdb_cluster.storage.timeseries.parquet.format import Part
from iotdb_cluster.storage.timeseries.parquet.reader import FileReader
from iotdb_cluster.types.filters import Filter
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.spans import Span


@dataclass(frozen=True, slots=True)
class WholePart:
    """A part of a file in which the series has points. A reader returns it if all of them count."""

    reader: FileReader
    part: Part
    measurement: str

    @property
    def min_time(self) -> int:
        return self.part.min_time

    @property
    def max_time(self) -> int:
        return self.part.max_time

    def statistics(self, names: Sequence[str]) -> RunStatistics:
        """The points as one run, with the named partial aggregates. Decode only what index and statistics lack."""
        reader, part = self.reader, self.part
        _, data_type = reader.index.columns[self.measurement]
        is_text = data_type is DataType.TEXT
        is_filled = reader.is_filled(part, self.measurement)
        if (names or not is_filled) and reader.has_statistics(part.rows) and not (names and is_text):
            return reader.statistics(np.array([part.number]), (self.measurement, data_type), names)
        start, rows, first, last = np.array([[0], [part.rows], [part.min_time], [part.max_time]])
        runs = Runs(start, rows)
        if not is_filled:
            return runs.statistics(reader.times(part, keep=True), reader.column(part, self.measurement), names)
        partials = runs.partials(reader.column(part, self.measurement), names) if names else {}
        return RunStatistics(start, rows, first, last, partials)

    def bounds(self) -> tuple[Values, ...] | None:
        """The least and the greatest value. None without statistics."""
        is_known = self.reader.has_statistics(self.part.rows)
        return tuple(self.statistics(("least", "greatest")).partials.values()) if is_known else None

    def points(self) -> Points:
        return self.reader.column(self.part, self.measurement).present(self.reader.times(self.part, keep=True))

    def rows_between(self, first: int, last: int, *, keep: bool) -> tuple[Times, Column]:
        """The rows between two times, both included. The times stay cached, because other series have the same."""
        times = self.reader.times(self.part, keep=True)
        low = int(times.searchsorted(max(first, self.min_time), "left"))
        high = int(times.searchsorted(min(last, self.max_time), "right"))
        return times[low:high], self.reader.column(self.part, self.measurement, keep=keep).slice(low, high)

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
    """Points of one source with times from `first` to `last`, loaded on demand. A greater `age` means newer ones."""

    first: int
    last: int
    age: int
    source: Points | WholePart

    @property
    def whole(self) -> WholePart | None:
        """The part of a file, if the segment has all of it."""
        part = self.source
        return (
            part if isinstance(part, WholePart) and (part.min_time, part.max_time) == (self.first, self.last) else None
        )

    def load(self) -> Points:
        if isinstance(self.source, Points):
            return self.source
        if self.whole:
            return self.source.points()
        # Other devices of the row group, or the next range of time, may follow. A slice would keep the whole column.
        times, column = self.source.rows_between(self.first, self.last, keep=True)
        points = column.present(times)
        return Points(points.times.copy(), points.values.copy())


def matching_spans(segments: Sequence[Segment], condition: Filter, data_type: DataType) -> list[Span]:
    """Spans outside of which no point of these segments matches a filter, according to their statistics."""
    known = [each.whole.bounds() if each.whole and data_type is not DataType.TEXT else None for each in segments]
    if not any(known):
        return [(each.first, each.last) for each in segments]
    least, greatest = map(np.concatenate, zip(*filter(None, known), strict=True))
    matches = iter(may_match(condition, least, greatest, data_type).tolist())
    return [
        (each.first, each.last) for each, bounds in zip(segments, known, strict=True) if not bounds or next(matches)
    ]


def pieces_in_order(segments: Iterable[Segment]) -> Iterator[Points | WholePart]:
    """Merge segments into ascending pieces that do not overlap. Pieces may be empty."""
    waiting = sorted(segments, key=lambda segment: (segment.first, segment.age))
    begin = 0
    while begin < len(waiting):
        end, last = begin + 1, waiting[begin].last
        while end < len(waiting) and waiting[end].first <= last:
            last = max(last, waiting[end].last)
            end += 1
        if end > begin + 1:
            yield from _merged(waiting[begin:end])
        else:
            yield waiting[begin].whole or waiting[begin].load()
        begin = end


def _merged(segments: Sequence[Segment]) -> Iterator[Points]:
    """Merge overlapping segments, sorted by their first times.

    Points before the first time of the next segment are complete, so they are returned first. So only segments that
    overlap at one time are in memory together.
    """
    waiting = deque(segments)
    loaded: list[tuple[int, Points]] = []
    while waiting or loaded:
        following = waiting[0].first if waiting else None
        if loaded and (following is None or min(int(points.times[0]) for _, points in loaded) < following):
            parts, loaded = _cut(loaded, following)
            yield merged_points(parts)
            continue
        segment = waiting.popleft()
        points = segment.load()
        if len(points):
            loaded.append((segment.age, points))
            loaded.sort(key=lambda entry: entry[0])


def _cut(loaded: list[tuple[int, Points]], following: int | None) -> tuple[list[Points], list[tuple[int, Points]]]:
    """Divide the loaded points into those before `following` and the rest."""
    parts: list[Points] = []
    rest: list[tuple[int, Points]] = []
    for age, points in loaded:
        at = len(points) if following is None else int(np.searchsorted(points.times, following, "left"))
        if at:
            parts.append(points.slice(0, at))
        if at < len(points):
            rest.append((age, points.slice(at, len(points))))
    return parts, rest
