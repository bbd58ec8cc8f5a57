"""Reads one series in order of time, each time once, in bounded memory."""

from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator
from itertools import product
from math import inf

import numpy as np

from iotdb_cluster.storage.columns.filters import fulfilled, is_time_range, time_bounds
from iotdb_cluster.storage.columns.frames import Points
from iotdb_cluster.storage.columns.values import NATIVE, TIME, Times, Value, Values
from iotdb_cluster.storage.timeseries.memory.deletions import Span, spans_left, spans_without
from iotdb_cluster.storage.timeseries.parquet.format import FileIndex, Fill, Part
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess, FileReader
from iotdb_cluster.storage.timeseries.read.database import SeriesView
from iotdb_cluster.storage.timeseries.read.pieces import Segment, WholePart, matching_spans, pieces_in_order
from iotdb_cluster.storage.timeseries.read.widened_files import WideningReader
from iotdb_cluster.types.filters import Filter
from iotdb_cluster.types.precision import GREATEST_TIME
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.widening import former_types

Point = tuple[int, Value]
"""Time and value."""

BATCH_MAX_BYTES = 16 * 1024 * 1024
"""Limit on the values of one batch. It is below a quarter of the largest frame, so the rest of the frame fits, too."""


class SeriesReader:
    """Reads a series in batches, as it was when the reader was opened. For one thread at a time."""

    def __init__(self, data_type: DataType | None, segments: list[Segment], condition: Filter | None) -> None:
        self.data_type = data_type
        self._condition = condition
        self._segments = segments
        self._pieces: Iterator[Points | WholePart] | None = None
        self._ready: Points | None = None
        self._on_close: list[Callable[[], None]] = []

    def when_closed(self, action: Callable[[], None]) -> None:
        """Call `action` once, at the end of the data or when the reader is closed."""
        self._on_close.append(action)

    def unmatched(self, condition: Filter) -> list[Span]:
        """Spans in which no point matches a filter, as far as that is known without reading points."""
        return (
            [] if self.data_type is None else spans_without(matching_spans(self._segments, condition, self.data_type))
        )

    def skip(self, spans: Iterable[Span]) -> None:
        """Before the first read: the caller will drop all points in these spans. Replaced ones may come there."""
        needed = spans_without(spans)
        ends = [last for _, last in needed]
        starts = [*(first for first, _ in needed), GREATEST_TIME + 1]
        self._segments = [each for each in self._segments if starts[bisect_left(ends, each.first)] <= each.last]

    def next_batch(self, max_pairs: int, max_bytes: int = BATCH_MAX_BYTES) -> tuple[Times, Values]:
        """The next `max_pairs` points. There are fewer only at the end, or if long texts reach `max_bytes`.

        Returns native arrays. They are empty only at the end.
        """
        taken: list[Points] = []
        missing, room = max_pairs, max_bytes
        while missing > 0 and room > 0 and (piece := self._next()) is not None:
            points = piece.points() if isinstance(piece, WholePart) else piece
            fitting, size = _fitting(points, missing, room)
            if fitting < len(points):
                self._ready = points.slice(fitting, len(points))
                taken.append(points.slice(0, fitting))
                break
            missing -= fitting
            room -= size
            taken.append(points)
        if not taken:
            self.close()
            return np.empty(0, TIME), np.empty(0, TIME if self.data_type is None else NATIVE[self.data_type])
        if len(taken) == 1:
            return taken[0].times, taken[0].values
        return np.concatenate([p.times for p in taken]), np.concatenate([p.values for p in taken])

    def next_piece(self) -> Points | WholePart | None:
        """The next points, or a part of a file that was not read yet; None at the end."""
        piece = self._next()
        if piece is None:
            self.close()
        return piece

    def close(self) -> None:
        """Release files and memory. A second call does nothing."""
        self._pieces, self._segments = iter(()), []
        self._ready = None
        actions, self._on_close = self._on_close, []
        for action in actions:
            action()

    def _next(self) -> Points | WholePart | None:
        """The next points that match the condition; None at the end."""
        if self._ready is not None:
            ready, self._ready = self._ready, None
            return ready
        if self._pieces is None:
            if self._condition is not None:
                self.skip(self.unmatched(self._condition))
            self._pieces = pieces_in_order(self._segments)
        for piece in self._pieces:
            if self._condition is None and isinstance(piece, WholePart):
                return piece
            points = piece.points() if isinstance(piece, WholePart) else piece
            if self._condition is not None:
                assert self.data_type is not None
                points = points.where(fulfilled(self._condition, points, self.data_type))
            if len(points):
                return points
        return None


def _fitting(points: Points, most: int, room: int) -> tuple[int, int]:
    """How many points fit, at least one, and the size of their texts. Numbers count as size 0."""
    count = min(len(points), most)
    if points.values.dtype != object:
        return count, 0
    ends = np.cumsum(np.fromiter(map(len, points.values[:count]), dtype=np.int64, count=count))
    fitting = max(1, int(np.searchsorted(ends, room, "right")))
    return fitting, int(ends[fitting - 1])


def open_reader(view: SeriesView, access: FileAccess, condition: Filter | None) -> SeriesReader:
    """Open a reader for a view of a series. The filter must be checked already."""
    first, last = time_bounds(condition)
    segments = [Segment(low, high, age, part) for age, part, low, high in parts_between(view, access, first, last)]
    for age, memory in enumerate(view.memory, segments[-1].age + 1 if segments else 0):
        points = memory.points(first, last)
        if len(points):
            segments.append(Segment(int(points.times[0]), int(points.times[-1]), age, points))
    # Only points within the bounds are loaded, so a condition that is just a time range needs no further check.
    left = None if condition is None or is_time_range(condition) else condition
    return SeriesReader(view.data_type, segments, left)


def parts_between(
    view: SeriesView, access: FileAccess, first: int, last: int
) -> Iterator[tuple[int, WholePart, int, int]]:
    """The parts with points between two times: the position of the file, the part, and the times of it that count."""
    for age, file in enumerate(view.files.between(first, last)):
        index = access.index_of(file)
        if _has_series(view, index):
            reader = _reader_of(view, access, file, index)
            spans = spans_left(view.deletions, file.clean, first, last)
            for (low, high), part in product(spans, _parts_with_values(view, index)):
                if part.max_time >= low and part.min_time <= high:
                    yield (
                        age,
                        WholePart(reader, part, view.measurement),
                        max(part.min_time, low),
                        min(part.max_time, high),
                    )


def last_in(view: SeriesView, access: FileAccess, first: int, last: int) -> tuple[int, Value] | None:
    """The last point between two times, both included, or None. Usually reads only the end of one or two files."""
    found: Point | None = None
    for memory in reversed(view.memory):
        here = memory.last(first if found is None else found[0] + 1, last)
        found = found if here is None else here
    # Late points give old partitions the newest versions. So files are searched by time, and the version breaks ties.
    newest = inf
    for partition in view.files.partitions_between(first, last, newest_first=True):
        for file in sorted(partition.files, key=lambda file: -file.max_time):
            least = first if found is None else found[0] + (file.version < newest)
            if file.max_time < least or file.min_time > last:
                continue
            point = _last_of_file(view, access, file, least, last)
            if point is not None:
                found, newest = point, file.version
        if found is not None and not view.files.reaches(found[0], begun_before=partition.first):
            break
    return found


def _last_of_file(view: SeriesView, access: FileAccess, file: DataFile, first: int, last: int) -> Point | None:
    index = access.index_of(file)
    if not _has_series(view, index):
        return None
    reader = _reader_of(view, access, file, index)
    for span in reversed(spans_left(view.deletions, file.clean, first, last)):
        point = _last_in_span(reader, _parts_with_values(view, index), view, span)
        if point is not None:
            return point
    return None


def _last_in_span(reader: FileReader, parts: list[Part], view: SeriesView, span: Span) -> Point | None:
    low, high = span
    for part in reversed(parts):
        if part.max_time < low:
            break
        if part.min_time <= high:
            # A client that asks for one time usually asks for the next one, too. No statistics have the last string.
            keep = low == high or view.data_type is DataType.TEXT
            point = WholePart(reader, part, view.measurement).last_between(low, high, keep=keep)
            if point is not None:
                return point
    return None


def _has_series(view: SeriesView, index: FileIndex) -> bool:
    """True if a file has the series. A column of a type that it never had belongs to a deleted one."""
    found = index.columns.get(view.measurement)
    if found is None:
        return False
    return found[1] is view.data_type or found[1] in former_types(view.data_type, view.schema.props)


def _reader_of(view: SeriesView, access: FileAccess, file: DataFile, index: FileIndex) -> FileReader:
    key = view.measurement, view.data_type
    if index.position_of(key) is None:
        return WideningReader(access, file, index, frozenset({key}))
    return FileReader(access, file, index)


def _parts_with_values(view: SeriesView, index: FileIndex) -> list[Part]:
    """The parts of the device in which the series has a value, in order of time. A device may write it rarely."""
    return [part for part in index.parts_of(view.device) if index.fill_of(part, view.measurement) != Fill.NONE]
