"""Reads a series piece by piece, in order of time: merged points, or parts of files that need not be read."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np

from iotdb_cluster.columns.frames import Points, merged_points
from iotdb_cluster.columns.values import Values
from iotdb_cluster.timeseries.parquet.format import Part
from iotdb_cluster.timeseries.parquet.reader import FileReader

KEPT_ROWS = 4_096
"""The aggregates of smaller parts are not cached, because computing them again is cheap."""

_BOUNDS = frozenset({"least", "greatest"})


@dataclass(frozen=True, slots=True)
class WholePart:
    """A part of a file in which every row has a value of the series, and all of them count.

    No other source has a time between its first and its last one.
    """

    reader: FileReader
    part: Part
    measurement: str

    @property
    def count(self) -> int:
        return self.part.rows

    @property
    def min_time(self) -> int:
        return self.part.min_time

    @property
    def max_time(self) -> int:
        return self.part.max_time

    def values(self) -> Values:
        """The values in order of time. Their times are not decoded."""
        return self.reader.column(self.part, self.measurement).values

    def partials(self, names: Iterable[str], reduce: Callable[[str, Values], Any]) -> dict[str, Any]:
        """The named partial aggregates: `sum`, `least`, `greatest`, `first` and `last`. `reduce` computes one.

        Files never change, so the aggregates of a large part are cached. The least and the greatest integer are in the
        file's statistics, so the values need not be read.
        """
        found = {name: self.reader.cached_aggregate(self.part, self.measurement, name) for name in names}
        missing = {name for name, value in found.items() if value is None}
        made: dict[str, Any] = {}
        if missing:
            bounds = self.reader.bounds(self.part, self.measurement) if missing <= _BOUNDS else None
            if bounds is None:
                values = self.values()
                made = {name: reduce(name, values) for name in missing}
            else:
                made = dict(zip(("least", "greatest"), bounds, strict=True))
            if self.part.rows >= KEPT_ROWS:
                for name, value in made.items():
                    self.reader.cache_aggregate(self.part, self.measurement, name, value)
        return {name: made[name] if name in missing else value for name, value in found.items()}

    def points(self) -> Points:
        return self.reader.points(self.part, self.measurement)


@dataclass(frozen=True, slots=True)
class Segment:
    """Points of one source with times from `first` to `last`, loaded on demand. A greater `age` means newer points.

    `whole` is set if the segment is a complete part of a file.
    """

    first: int
    last: int
    age: int
    load: Callable[[], Points]
    whole: WholePart | None = None


def pieces_in_order(segments: Iterable[Segment]) -> Iterator[Points | WholePart]:
    """Merge segments into ascending pieces that do not overlap. Pieces may be empty."""
    waiting = sorted(segments, key=lambda segment: (segment.first, segment.age))
    begin = 0
    while begin < len(waiting):
        end, last = begin + 1, waiting[begin].last
        while end < len(waiting) and waiting[end].first <= last:
            last = max(last, waiting[end].last)
            end += 1
        whole = waiting[begin].whole
        if end > begin + 1:
            yield from _merged(waiting[begin:end])
        elif whole is not None and whole.reader.is_filled(whole.part, whole.measurement):
            yield whole
        else:
            yield waiting[begin].load()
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
