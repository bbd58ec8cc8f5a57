"""The partitions of a database's time, and the rule that halves them (docs/internals/storage.md, "Partitions").

A *span* is a time range with both ends included. The span of all time is halved again and again, as long as it holds
too many cells (rows times columns). So a partition lasts minutes for a fast machine, and years for a weather station.
Two such spans either nest or share no time, also on different replicas. Borders decide which files are written, never
what a reader gets.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from enum import IntEnum
from typing import NamedTuple

from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME, Precision
from iotdb_cluster.types.spans import Span

KINDS_MAX = 32
"""How many times `partition_cells` a partition of release 0.8 may hold without being halved.

That release has joined partitions, with separate files for each set of columns.
"""

ORDERING_DAYS_MAX = 32
"""The most days in a partition that is rewritten sorted by series, so that slow data does not wait for years.

A longer partition is rewritten only if a device's columns would be divided among several files.
"""

ORDERING_AGE_MS = 26 * 3_600_000
"""How long after its end a time range waits before it is rewritten sorted by series.

A daily backup then has all its points, and need not copy the new files.
"""


class PartitionState(IntEnum):
    """What compaction has left to do in a partition. The catalog stores the number."""

    CHANGED = 0
    """Its files have changed since compaction last looked at them."""
    DEFERRED = 1
    """The partition needs no merge now, but compaction must look at it again.

    It may have late or deleted points to fold in, a job may lack disk space, or new points are still arriving.
    """
    JOINED = 2
    """A state that only release 0.8 has set, while it merged a joined partition. It counts as `DEFERRED`."""
    AWAITS_SWEEP = 3
    """The partition has so few late or deleted points that only a sweep, the weekly pass of compaction, rewrites it."""
    TIDY = 4
    """Compaction does not look at it until its files change."""


@dataclass(frozen=True, slots=True, eq=False)
class Partition:
    """A time range of a database with the files that begin in it, sorted by version and name. There is at least one.

    Flushes and merges write no file across a border. But a file may cross one, for example if its partition is halved
    later, and a job that only splits it for a move or frees disk space keeps its time range. `first` and `last` may lie
    beyond the times that points can have.
    """

    first: int
    last: int
    files: tuple[DataFile, ...]
    state: PartitionState = PartitionState.CHANGED

    @property
    def span(self) -> Span:
        return self.first, self.last


class Load(NamedTuple):
    """The time range and the number of cells of a file, or of rows that will be written.

    Partitions are halved by these numbers. `kind` is a fingerprint of the columns, as in `FileFacts`.
    """

    first: int
    last: int
    cells: int
    kind: int = 0
    is_tile: bool = False


def load_of(file: DataFile) -> Load:
    """Return the time range and the number of cells of a file.

    If the cells are not known yet, each row counts as one cell. Too low an estimate does no harm, because a partition
    can still be halved later.
    """
    if file.facts is None:
        return Load(file.min_time, file.max_time, file.rows, is_tile=file.is_tile)
    return Load(file.min_time, file.max_time, file.facts.cells, file.facts.kind, file.is_tile)


def ordered_before(wall_ns: int, precision: Precision) -> int:
    """Return the timestamp before which a time range must have ended to be rewritten sorted by series now."""
    return precision.from_ns(wall_ns) - ORDERING_AGE_MS * precision.per_ms


def shortest_length(settings: StoreSettings) -> int:
    return max(1, settings.precision.per_day // settings.partitions_per_day)


def all_time(settings: StoreSettings) -> Span:
    """Return the time range that includes every timestamp. All partitions come from it by repeated halving."""
    half = shortest_length(settings) << 63
    return -half, half - 1


def halves(span: Span) -> tuple[Span, Span]:
    first, last = span
    middle = first + (last - first + 1) // 2
    return (first, middle - 1), (middle, last)


def span_around(first: int, last: int, settings: StoreSettings) -> Span:
    """Return the shortest possible partition, a result of halving all time, that includes both `first` and `last`."""
    span = all_time(settings)
    while span[1] - span[0] >= shortest_length(settings):
        left, right = halves(span)
        if first <= left[1] < last:
            break
        span = left if last <= left[1] else right
    return span


def possible_times(span: Span) -> Span:
    """Clip a time range to the timestamps that points can have. The result ends before it begins if none is left."""
    return max(span[0], LEAST_TIME), min(span[1], GREATEST_TIME)


def cells_by_kind(loads: Iterable[Load]) -> Counter[int]:
    cells: Counter[int] = Counter()
    for load in loads:
        cells[load.kind] += load.cells
    return cells


class _Loads:
    """The time ranges and cells of some files, with their total cells and the time range that covers them all.

    Most halvings of a partition leave all files on one side, and then need not look at each file.
    """

    def __init__(self, loads: list[Load]) -> None:
        self.loads = loads
        self.cells = sum([load.cells for load in loads])
        self.tiles = sum([load.is_tile for load in loads])
        self._first = min([load.first for load in loads], default=0)
        self._last = max([load.last for load in loads], default=0)

    def within(self, span: Span) -> _Loads:
        first, last = span
        if not self.loads or (first <= self._first and self._last <= last):
            return self
        if last < self._first or self._last < first:
            return _Loads([])
        return _Loads([load for load in self.loads if first <= load.first and load.last <= last])


def divided(span: Span, own: list[Load], earlier: list[Load], settings: StoreSettings) -> list[Span]:
    """Divide a time range into partitions, in order of time, by halving each range that has too many cells.

    `own` has the times and cells of the files in the range. A file that crosses a border counts on neither side.

    A range is also halved if the equally long one before it is too full. So new data gets its final borders before it
    is merged. `earlier` describes the files before the range.

    A range stays whole if it has the shortest length, if halving would cut a tile (a file sorted by series), or if
    `_is_stored_by_kind` holds.
    """
    return _divided(span, _Loads(own).within(span), _Loads(earlier), settings)


def _divided(span: Span, own: _Loads, earlier: _Loads, settings: StoreSettings) -> list[Span]:
    first, last = span
    length = last - first + 1
    earlier = earlier.within((first - length, first - 1))
    if length < 2 * shortest_length(settings) or max(own.cells, earlier.cells) <= settings.partition_cells:
        return [span]
    left, right = halves(span)
    in_left = own.within(left)
    in_right = own.within(right)
    would_cut_tile = in_left.tiles + in_right.tiles < own.tiles
    if would_cut_tile or _is_stored_by_kind(own, own.cells - in_left.cells - in_right.cells, settings):
        return [span]
    # These are lists, because a generator would pass each border up through some sixty levels.
    return _divided(left, in_left, earlier, settings) + _divided(right, in_right, in_left, settings)


def _is_stored_by_kind(own: _Loads, crossing_cells: int, settings: StoreSettings) -> bool:
    """Tell whether a time range is filled by long files with different columns, so that it need not be halved.

    The files of each set of columns must fit into one merge, and all files into `KINDS_MAX` merges. `crossing_cells`
    are the cells of the files that cross the middle of the range. Halving such a range would only cause these files to
    be written again.
    """
    limit = settings.partition_cells
    if crossing_cells <= limit or own.cells > KINDS_MAX * limit:
        return False
    return max(cells_by_kind(own.loads).values()) <= limit
