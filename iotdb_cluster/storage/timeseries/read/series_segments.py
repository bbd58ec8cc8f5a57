"""Finds the points of one series in the files and the memory of a view, one batch of files after the other."""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from itertools import product
from math import inf
from operator import itemgetter

from iotdb_cluster.storage.columns.series_table import SeriesTable
from iotdb_cluster.storage.columns.values import Value
from iotdb_cluster.storage.timeseries.memory.deletions import spans_left
from iotdb_cluster.storage.timeseries.parquet.format import FileIndex, Fill, Part
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess, FileReader
from iotdb_cluster.storage.timeseries.read.database import SeriesView
from iotdb_cluster.storage.timeseries.read.pieces import Segment, WholePart
from iotdb_cluster.storage.timeseries.read.timeline import FileBatch, Timeline
from iotdb_cluster.storage.timeseries.read.widened_files import WideningReader
from iotdb_cluster.storage.timeseries.summaries.silence import WantedPoints
from iotdb_cluster.types.filters import Filter
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.spans import Span
from iotdb_cluster.types.widening import former_types

Point = tuple[int, Value]
"""Time and value."""

_FIRST_FILES = 2
"""Many readers want only the first or the last points of their range. So they begin with a short batch."""


class SeriesSegments:
    """The segments of a series between two times, both included."""

    def __init__(self, view: SeriesView, access: FileAccess, first: int, last: int) -> None:
        self.data_type = view.data_type
        self._view = view
        self._access = access
        self._span = first, last
        self._in_memory = [memory.points(first, last) for memory in view.memory]

    def by_file_batch(self, values: Filter | None, needed: Sequence[Span] | None = None) -> Iterator[list[Segment]]:
        """A list for each batch, with the segments that meet one of the ascending `needed` spans, or with all.

        Files are left out where summaries show that no point matches `values`.
        """
        for batch in file_batches_of(self._view, *self._span, values=values):
            files = batch.files
            if needed is not None:
                files = [file for file in files if meets(needed, file.min_time, file.max_time)]
            segments = list(file_segments(self._view, self._access, batch._replace(files=files)))
            for age, all_points in enumerate(self._in_memory, len(files)):
                if len(points := all_points.between(batch.first, batch.last)):
                    segments.append(Segment(int(points.times[0]), int(points.times[-1]), age, points))
            yield segments if needed is None else [each for each in segments if meets(needed, each.first, each.last)]


def meets(spans: Sequence[Span], first: int, last: int) -> bool:
    """True if a range shares a time with one of some ascending spans."""
    at = bisect_left(spans, first, key=itemgetter(1))
    return at < len(spans) and spans[at][0] <= last


def file_batches_of(
    view: SeriesView, first: int, last: int, *, values: Filter | None = None, newest_first: bool = False
) -> Iterator[FileBatch]:
    def series() -> SeriesTable:
        return SeriesTable.of_column([view.device], (view.measurement, view.data_type))

    timeline = Timeline(view.database, view.files, view.summaries, [view.device])
    timeline.choose_measurements([view.measurement])
    wanted = WantedPoints(series, values)
    return timeline.walk(first, last, wanted, newest_first=newest_first, first_files=_FIRST_FILES)


def file_segments(view: SeriesView, access: FileAccess, batch: FileBatch) -> Iterator[Segment]:
    """The parts of the files of a batch in which the series has points, each with the times of it that count."""
    for age, file in enumerate(batch.files):
        spans = spans_left(view.deletions, file.clean, batch.first, batch.last)
        if not meets(spans, file.min_time, file.max_time):
            continue
        index = access.index_of(file).for_device(view.device)
        if _has_series(view, index):
            reader = _reader_of(view, access, file, index)
            for (low, high), part in product(spans, _parts_with_values(view, index)):
                if part.max_time >= low and part.min_time <= high:
                    whole = WholePart(reader, part, view.measurement)
                    yield Segment(max(part.min_time, low), min(part.max_time, high), age, whole)


def last_in(view: SeriesView, access: FileAccess, first: int, last: int) -> Point | None:
    """The last point between two times, both included, or None. Usually reads only the end of one or two files."""
    found: Point | None = None
    for memory in reversed(view.memory):
        here = memory.last(first if found is None else found[0] + 1, last)
        found = found if here is None else here
    if found is not None:
        first = found[0] + 1
    if first <= min(last, view.files.max_time):
        for batch in file_batches_of(view, first, last, newest_first=True):
            if (point := _last_of_batch(view, access, batch)) is not None:
                return point
    return found


def _last_of_batch(view: SeriesView, access: FileAccess, batch: FileBatch) -> Point | None:
    """Late points give old partitions the newest versions. So files are searched by time, and versions break ties."""
    found: Point | None = None
    version = inf
    for file in sorted(batch.files, key=lambda file: -file.max_time):
        least = batch.first if found is None else found[0] + (file.version < version)
        if file.max_time >= least and (point := _last_of_file(view, access, file, least, batch.last)) is not None:
            found, version = point, file.version
    return found


def _last_of_file(view: SeriesView, access: FileAccess, file: DataFile, first: int, last: int) -> Point | None:
    spans = spans_left(view.deletions, file.clean, first, last)
    if not meets(spans, file.min_time, file.max_time):
        return None
    index = access.index_of(file).for_device(view.device)
    if not _has_series(view, index):
        return None
    reader = _reader_of(view, access, file, index)
    for span in reversed(spans):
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
