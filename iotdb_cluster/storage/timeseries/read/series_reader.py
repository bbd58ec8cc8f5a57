"""Reads one series in order of time, each time once, in bounded memory."""

from collections.abc import Callable, Iterable, Iterator

import numpy as np

from iotdb_cluster.storage.columns.filters import fulfilled, is_time_range, time_bounds
from iotdb_cluster.storage.columns.frames import Points
from iotdb_cluster.storage.columns.values import NATIVE, TIME, Times, Values
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess
from iotdb_cluster.storage.timeseries.read.database import SeriesView
from iotdb_cluster.storage.timeseries.read.pieces import WholePart, matching_spans, pieces_in_order
from iotdb_cluster.storage.timeseries.read.series_segments import SeriesSegments, meets
from iotdb_cluster.types.filters import Filter
from iotdb_cluster.types.spans import Span, spans_without, union

BATCH_MAX_BYTES = 16 * 1024 * 1024
"""Limit on the values of one batch. It is below a quarter of the largest frame, so the rest of the frame fits, too."""


class SeriesReader:
    """Reads a series in batches, as it was when the reader was opened. For one thread at a time.

    It holds the segments of one batch of files. Without `segments`, it is the empty reader of an unknown series.
    """

    def __init__(self, segments: SeriesSegments | None = None, condition: Filter | None = None) -> None:
        self.data_type = None if segments is None else segments.data_type
        self._condition = condition
        self._segments = segments
        self._needed: list[Span] | None = None
        """The ascending spans that the caller has not skipped. None stands for all times."""
        self._pieces: Iterator[Points | WholePart] | None = None
        self._ready: Points | None = None
        self._on_close: list[Callable[[], None]] = []

    def when_closed(self, action: Callable[[], None]) -> None:
        """Call `action` once, at the end of the data or when the reader is closed."""
        self._on_close.append(action)

    def unmatched(self, condition: Filter) -> list[Span]:
        """Spans in which no point matches a filter, as far as that is known without reading points."""
        if self._segments is None:
            return []
        data_type = self._segments.data_type
        file_batches = self._segments.by_file_batch(condition)
        return spans_without([span for own in file_batches for span in matching_spans(own, condition, data_type)])

    def skip(self, spans: Iterable[Span]) -> None:
        """Once, before the first read: the caller will drop all points in these spans. Replaced ones may come there."""
        self._needed = spans_without(spans)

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
        self._pieces, self._segments = iter(()), None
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
            self._pieces = _pieces_of(self._segments, self._condition, self._needed)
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


def _pieces_of(
    segments: SeriesSegments | None, condition: Filter | None, needed: list[Span] | None
) -> Iterator[Points | WholePart]:
    """It is no method, because a reader in a cycle of references would release its files late."""
    if segments is None:
        return
    for own in segments.by_file_batch(condition, needed):
        if condition is None:
            yield from pieces_in_order(own)
        else:
            matching = union(matching_spans(own, condition, segments.data_type))
            yield from pieces_in_order([each for each in own if meets(matching, each.first, each.last)])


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
    segments = SeriesSegments(view, access, first, last)
    # Only points within the bounds are loaded, so a condition that is just a time range needs no further check.
    left = None if condition is None or is_time_range(condition) else condition
    return SeriesReader(segments, left)
