"""Reads one series in order of time, with one point per timestamp, in bounded memory.

The terms *part*, *segment* and *piece* are explained in `pieces.py`.
"""

from collections.abc import Callable, Iterable, Iterator

import numpy as np

from iotdb_cluster.storage.columns.coded_texts import text_lengths
from iotdb_cluster.storage.columns.filters import fulfilled, is_time_range, time_bounds
from iotdb_cluster.storage.columns.frames import Column, Points
from iotdb_cluster.storage.columns.values import NATIVE, TIME, Times, Values
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess
from iotdb_cluster.storage.timeseries.read.database import SeriesView
from iotdb_cluster.storage.timeseries.read.pieces import (
    POINT_BYTES,
    TEXT_POINT_BYTES,
    Segment,
    SegmentMerge,
    WholePart,
    matching_spans,
    retained_bytes,
)
from iotdb_cluster.storage.timeseries.read.series_segments import SeriesSegments, meets
from iotdb_cluster.types.filters import Filter
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.spans import Span, spans_without, union

BATCH_MAX_BYTES = 16 * 1024 * 1024
"""Limit on the values of one batch. It is below a quarter of the largest frame, so the rest of the frame fits, too."""

_WALK_BYTES = 6_000
"""The estimated memory of the objects by which a reader keeps its place in the files."""

_TESTED_SEGMENTS = 16
"""The approximate number of segments whose statistics are compared with a condition at once."""


class SeriesReader:
    """Reads a series in batches, as it was when the reader was opened. For one thread at a time.

    It keeps the decoded points that it has not returned yet, until `release`. Without `segments`, it is the empty
    reader of a series that does not exist.
    """

    def __init__(self, segments: SeriesSegments | None = None, condition: Filter | None = None) -> None:
        self.data_type = None if segments is None else segments.data_type
        self._condition = condition
        self._segments = segments
        self._needed: list[Span] | None = None
        """The ascending spans that the caller has not skipped. None stands for all times."""
        self._file_batches: Iterator[Iterator[Segment]] | None = None
        self._merge: SegmentMerge | None = None
        """The merge of the segments in the current batch of files."""
        self._ready: Points | Segment | None = None
        """The points, decoded or not, that were fetched but did not fit into the last result of `next_batch`."""
        self._ready_bytes = 0
        self._next_time = LEAST_TIME
        """The timestamp at which the next read begins. All matching points before it were returned."""
        self._on_close: list[Callable[[], None]] = []

    @property
    def held_bytes(self) -> int:
        """The memory that `release` would free."""
        if self._segments is None or self._merge is None:
            return 0
        return _WALK_BYTES + self._ready_bytes + self._merge.held_bytes + self._segments.held_bytes

    def when_closed(self, action: Callable[[], None]) -> None:
        """Call `action` once, at the end of the data or when the reader is closed."""
        self._on_close.append(action)

    def unmatched(self, condition: Filter) -> list[Span]:
        """Return the time ranges in which no point matches a filter, as far as that is known without reading points."""
        if self._segments is None:
            return []
        data_type = self._segments.data_type
        file_batches = map(list, self._segments.by_file_batch(condition))
        return spans_without([span for own in file_batches for span in matching_spans(own, condition, data_type)])

    def skip(self, spans: Iterable[Span]) -> None:
        """Allow the reader to skip these time ranges, because the caller will drop all points in them.

        Call it at most once, before the first read. Within these ranges, the reader may return replaced points.
        """
        self._needed = spans_without(spans)

    def next_batch(self, max_pairs: int, max_bytes: int = BATCH_MAX_BYTES) -> tuple[Times, Values]:
        """The next `max_pairs` points. There are fewer only at the end, or if their memory comes near `max_bytes`.

        Returns native arrays, which keep no other points in memory. They are empty only at the end.
        """
        taken: list[Points] = []
        count = size = 0
        while count < max_pairs and size < max_bytes and (piece := self._next(max_bytes)) is not None:
            # A batch rather ends before a part than within it, where `release` would have it decoded twice.
            if taken and size + _unread_rows(piece) * size // count > max_bytes:
                self._ready = piece
                break
            points = self._points_of(piece, max_bytes)
            fitting, fitting_bytes = _fitting(points, max_pairs - count, max_bytes - size, least=0 if taken else 1)
            if fitting:
                taken.append(points.slice(0, fitting))
            if fitting < len(points):
                self._ready = points.slice(fitting, len(points))
                self._ready_bytes = self._ready_bytes or retained_bytes(points)
                break
            self._ready_bytes = 0
            count += fitting
            size += fitting_bytes
        if not taken:
            self.close()
            return np.empty(0, TIME), np.empty(0, TIME if self.data_type is None else NATIVE[self.data_type])
        self._next_time = int(taken[-1].times[-1]) + 1
        return np.concatenate([p.times for p in taken]), np.concatenate([p.values for p in taken])

    def next_piece(self) -> Points | WholePart | None:
        """Return the next points, or None at the end.

        The series' points in a row group come undecoded, as a `WholePart`, if all of them are wanted, no other source
        overlaps them, and the reader has no condition beyond a time range.
        """
        while (piece := self._next(BATCH_MAX_BYTES)) is not None:
            if self._condition is None and isinstance(piece, Segment) and (whole := piece.whole):
                self._next_time = whole.max_time + 1
                return whole
            if len(points := self._points_of(piece, BATCH_MAX_BYTES)):
                self._next_time = int(points.times[-1]) + 1
                return points
        self.close()
        return None

    def release(self, resume: int | None = None) -> None:
        """Free everything that was decoded. The next read finds its place again, in the same state of the series.

        With `resume`, the next read begins at that timestamp, so that the caller gets points again that it has not
        used.
        """
        if resume is not None:
            self._next_time = resume
        if self._segments is not None:
            self._segments.restart_at(self._next_time)
        self._file_batches = self._merge = self._ready = None
        self._ready_bytes = 0

    def close(self) -> None:
        """Release files and memory. A second call does nothing."""
        self._segments = None
        self.release()
        actions, self._on_close = self._on_close, []
        for action in actions:
            action()

    def _next(self, max_bytes: int) -> Points | Segment | None:
        """Return the next matching points, which may be empty, or an unread segment, or None at the end."""
        if self._ready is not None:
            ready, self._ready = self._ready, None
            return ready
        while self._merge is None or (piece := self._merge.next_piece(max_bytes)) is None:
            self._merge = self._next_merge()
            if self._merge is None:
                self._segments = self._file_batches = None
                return None
        return self._matching(piece) if isinstance(piece, Points) else piece

    def _next_merge(self) -> SegmentMerge | None:
        if self._segments is None:
            return None
        if self._file_batches is None:
            self._file_batches = self._segments.by_file_batch(self._condition, self._needed)
        segments = next(self._file_batches, None)
        if segments is None:
            return None
        if self._condition is not None:
            segments = _candidates(segments, self._condition, self._segments.data_type)
        return SegmentMerge(segments)

    def _points_of(self, piece: Points | Segment, max_bytes: int) -> Points:
        if isinstance(piece, Points):
            return piece
        assert self._merge is not None, "it has returned the segment"
        return self._matching(self._merge.load(piece, max_bytes))

    def _matching(self, points: Points) -> Points:
        if self._condition is None:
            return points
        assert self.data_type is not None
        return points.where(fulfilled(self._condition, points, self.data_type))


def _candidates(segments: Iterator[Segment], condition: Filter, data_type: DataType) -> Iterator[Segment]:
    """Yield the segments whose statistics allow a point that matches `condition`, and all that overlap those in time.

    An overlapping segment is needed because it may overwrite a matching point.
    """
    for together in _overlapping_together(segments):
        matching = union(matching_spans(together, condition, data_type))
        yield from [each for each in together if meets(matching, each.first, each.last)]


def _overlapping_together(segments: Iterator[Segment]) -> Iterator[list[Segment]]:
    """Group segments, which are sorted by their first timestamps, into short lists that do not overlap each other."""
    together: list[Segment] = []
    last = LEAST_TIME
    for segment in segments:
        if len(together) >= _TESTED_SEGMENTS and segment.first > last:
            yield together
            together = []
        together.append(segment)
        last = max(last, segment.last)
    yield together


def _unread_rows(piece: Points | Segment) -> int:
    """Return the number of a file's rows that must be decoded to get these points, or 0 if they are decoded."""
    return piece.source.part.rows if isinstance(piece, Segment) and isinstance(piece.source, WholePart) else 0


def _fitting(points: Points, most: int, room: int, *, least: int) -> tuple[int, int]:
    """Return how many of the first points fit into `room` bytes, up to `most`, and their size.

    The first `least` points always fit.
    """
    is_text = points.values.dtype.hasobject
    count = min(len(points), most, max(least, room // (TEXT_POINT_BYTES if is_text else POINT_BYTES)))
    if not is_text:
        return count, count * POINT_BYTES
    sizes = TEXT_POINT_BYTES + text_lengths(Column(points.values[:count]))
    count = min(count, max(least, int(sizes.cumsum().searchsorted(room, "right"))))
    return count, int(sizes[:count].sum())


def open_reader(view: SeriesView, access: FileAccess, condition: Filter | None) -> SeriesReader:
    """Open a reader for a view of a series. The filter must be checked already."""
    first, last = time_bounds(condition)
    segments = SeriesSegments(view, access, first, last)
    # Only points within the bounds are loaded, so a condition that is just a time range needs no further check.
    left = None if condition is None or is_time_range(condition) else condition
    return SeriesReader(segments, left)
