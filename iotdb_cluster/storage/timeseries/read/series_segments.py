"""Finds the points of one series in the files and the memory of a view, one batch of files after the other.

A *segment* is the series' points in a time range of one row group or one memtable. It is decoded on demand.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from heapq import heappop, heappush
from math import inf
from operator import itemgetter

from iotdb_cluster.storage.columns.filters import may_match
from iotdb_cluster.storage.columns.frames import Points
from iotdb_cluster.storage.columns.series_table import SeriesTable
from iotdb_cluster.storage.columns.values import Value
from iotdb_cluster.storage.timeseries.memory.deletions import kept_times
from iotdb_cluster.storage.timeseries.parquet.format import DevicePart, FileIndex, Fill
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess, FileReader
from iotdb_cluster.storage.timeseries.read.database import SeriesView
from iotdb_cluster.storage.timeseries.read.pieces import Segment, WholePart
from iotdb_cluster.storage.timeseries.read.timeline import FileBatch, Timeline
from iotdb_cluster.storage.timeseries.read.widened_files import WideningReader
from iotdb_cluster.storage.timeseries.summaries.silence import WantedPoints
from iotdb_cluster.types.filters import Filter
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.spans import Span
from iotdb_cluster.types.widening import former_types

Point = tuple[int, Value]
"""A point of a series: its timestamp and its value."""

_Source = tuple[int, Iterator[Segment]]
"""A time before which a file or a memory table has no point, and its segments in order of time."""

_FIRST_FILES = 2
"""The number of files in a reader's first batch. It is small, as many readers want only the first or last points."""


class SeriesSegments:
    """Finds where a series has points between two timestamps, both included, as `Segment` objects.

    A file is opened only when its first timestamp is reached.
    """

    __slots__ = ("_access", "_first", "_in_memory", "_last", "_memory_first", "_view", "data_type")

    def __init__(self, view: SeriesView, access: FileAccess, first: int, last: int) -> None:
        self.data_type = view.data_type
        self._view = view
        self._access = access
        self._first = first
        self._last = last
        self._in_memory: list[Points] | None = None
        """The points of each memory table. None while they are not needed."""
        self._memory_first = LEAST_TIME
        """A lower bound on the timestamps of the series' points in the memory tables."""

    @property
    def held_bytes(self) -> int:
        """The memory of the points read from memory tables.

        The content of strings belongs to the tables, and is left out.
        """
        return sum([points.times.nbytes + points.values.nbytes for points in self._in_memory or ()])

    def restart_at(self, time: int) -> None:
        """Free what was read. The next call of `by_file_batch` leaves out the points before a time."""
        self._first = max(self._first, time)
        self._in_memory = None

    def by_file_batch(self, values: Filter | None, needed: Sequence[Span] | None = None) -> Iterator[Iterator[Segment]]:
        """Yield, for each batch of files, the series' segments in these files and in memory, sorted by first timestamp.

        With `needed`, only the segments that overlap one of these ascending time ranges are included. Files may be
        left out where the database's summaries show that no point matches the filter `values`.
        """
        for batch in file_batches_of(self._view, self._first, self._last, values=values):
            segments = _by_first_time(self._sources_of(batch, needed))
            yield segments if needed is None else (each for each in segments if meets(needed, each.first, each.last))

    def _sources_of(self, batch: FileBatch, needed: Sequence[Span] | None) -> Iterator[_Source]:
        files = batch.files
        starts = [file.min_time for file in files] + [self._memory_first] * len(self._view.memory)
        for age in sorted(range(len(starts)), key=starts.__getitem__):
            if age >= len(files):
                yield starts[age], self._memory_segments(age - len(files), age, batch)
            elif needed is None or meets(needed, files[age].min_time, files[age].max_time):
                yield starts[age], file_segments(self._view, self._access, files[age], (batch.first, batch.last), age)

    def _memory_segments(self, table: int, age: int, batch: FileBatch) -> Iterator[Segment]:
        if self._memory_first > batch.last:
            return
        if self._in_memory is None:
            self._in_memory = [memory.points(self._first, self._last) for memory in self._view.memory]
            firsts = [int(points.times[0]) for points in self._in_memory if len(points)]
            self._memory_first = min(firsts, default=self._last + 1)
        if len(points := self._in_memory[table].between(batch.first, batch.last)):
            yield Segment(int(points.times[0]), int(points.times[-1]), age, points)


def _by_first_time(sources: Iterable[_Source]) -> Iterator[Segment]:
    """Merge the segments of several sources by their first timestamps. The sources are sorted by their lower bounds.

    Unlike `heapq.merge`, this starts a source only when its lower bound is reached.
    """
    begun: list[tuple[int, int, Segment, Iterator[Segment]]] = []

    def advance(segments: Iterator[Segment]) -> None:
        if (segment := next(segments, None)) is not None:
            heappush(begun, (segment.first, segment.age, segment, segments))

    def before(time: float) -> Iterator[Segment]:
        while begun and begun[0][0] < time:
            _, _, segment, rest = heappop(begun)
            yield segment
            advance(rest)

    for start, segments in sources:
        yield from before(start)
        advance(segments)
    yield from before(inf)


def meets(spans: Sequence[Span], first: int, last: int) -> bool:
    """Return True if the range from `first` to `last` overlaps one of the ascending `spans`."""
    at = bisect_left(spans, first, key=itemgetter(1))
    return at < len(spans) and spans[at][0] <= last


def file_batches_of(
    view: SeriesView, first: int, last: int, *, values: Filter | None = None, newest_first: bool = False
) -> Iterator[FileBatch]:
    def series() -> SeriesTable:
        return SeriesTable.of_column([view.device], (view.measurement, view.data_type))

    timeline = Timeline(view.database, view.files, view.summaries, [view.device])
    timeline.choose_measurements([view.measurement])
    wanted = WantedPoints(series, None if values is None else partial(may_match, values, data_type=view.data_type))
    return timeline.walk(first, last, wanted, newest_first=newest_first, first_files=_FIRST_FILES)


def file_segments(view: SeriesView, access: FileAccess, file: DataFile, span: Span, age: int = 0) -> Iterator[Segment]:
    """Yield a `Segment` for each row group of a file in which the series may have points within `span`.

    The segments leave out the deleted time ranges.
    """
    first, last = max(span[0], file.min_time), min(span[1], file.max_time)
    kept = kept_times(view.deletions, file.clean, first, last)
    if (extent := kept.extent(first, last)) is None:
        return
    index = access.index_of(file).for_device(view.device)
    if _has_series(view, index):
        reader = _reader_of(view, access, file, index)
        for part in _parts_with_values(view, index, _parts_between(view, index, *extent)):
            if (times := kept.extent(max(first, part.min_time), min(last, part.max_time))) is not None:
                whole = WholePart(reader, part, view.measurement)
                yield Segment(*times, age, whole, None if kept.covers(*times) else kept)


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
    """Return the series' last point in a batch of files, or None.

    Late points give old partitions the newest versions. So files are searched by time, and versions break ties.
    """
    found: Point | None = None
    version = inf
    for file in sorted(batch.files, key=lambda file: -file.max_time):
        least = batch.first if found is None else found[0] + (file.version < version)
        if file.max_time >= least and (point := _last_of_file(view, access, file, least, batch.last)) is not None:
            found, version = point, file.version
    return found


def _last_of_file(view: SeriesView, access: FileAccess, file: DataFile, first: int, last: int) -> Point | None:
    first, last = max(first, file.min_time), min(last, file.max_time)
    kept = kept_times(view.deletions, file.clean, first, last)
    if (extent := kept.extent(first, last)) is None:
        return None
    index = access.index_of(file).for_device(view.device)
    if not _has_series(view, index):
        return None
    reader = _reader_of(view, access, file, index)
    # A client that asks for one time usually asks for the next one, too. No statistics have the last string.
    keep = first == last or view.data_type is DataType.TEXT
    for part in _parts_with_values(view, index, reversed(_parts_between(view, index, *extent))):
        whole = WholePart(reader, part, view.measurement)
        while times := kept.extent(max(first, part.min_time), min(last, part.max_time)):
            if (point := whole.last_between(*times, keep=keep)) is None:
                break
            if kept.covers(point[0], point[0]):
                return point
            last = point[0] - 1
            keep = True
    return None


def _has_series(view: SeriesView, index: FileIndex) -> bool:
    """Return True if a file has a column for the series' measurement. It need not have rows of the series' device.

    A column of a type that the series never had does not count: it belongs to other devices or to a deleted series.
    """
    found = index.columns.get(view.measurement)
    if found is None:
        return False
    return found[1] is view.data_type or found[1] in former_types(view.data_type, view.schema.props)


def _reader_of(view: SeriesView, access: FileAccess, file: DataFile, index: FileIndex) -> FileReader:
    key = view.measurement, view.data_type
    if index.position_of(key) is None:
        return WideningReader(access, file, index, frozenset({key}))
    return FileReader(access, file, index)


def _parts_between(view: SeriesView, index: FileIndex, first: int, last: int) -> range:
    """Return the positions in a file's index of the device's row ranges that overlap a time range, in order of time."""
    at = bisect_left(index.devices, view.device)
    if index.devices[at : at + 1] != (view.device,):
        return range(0)
    own = range(index.part_starts.at(at), index.part_starts.at(at + 1))
    low = bisect_left(own, first, key=index.parts.max_time.at)
    high = bisect_right(own, last, key=index.parts.min_time.at)
    return own[low:high]


def _parts_with_values(view: SeriesView, index: FileIndex, positions: Iterable[int]) -> Iterator[DevicePart]:
    """Yield the device's row ranges at these positions of a file's index, if the series has a value in them.

    A device may write the series rarely, so many ranges may have none.
    """
    for position in positions:
        (part,) = index.parts.listed(position, position + 1)
        if index.fill_of(part, view.measurement) != Fill.NONE:
            yield part
