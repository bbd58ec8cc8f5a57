"""The partitions of a database's time, and the rule that halves them (docs/internals/storage.md, "Partitions").

All time is halved again and again, as long as a half holds too many cells. So a partition lasts minutes for a fast
machine, and years for a weather station. Two such spans either nest or share no time, also on different replicas.
Borders decide which files are written, never what a reader gets.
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
"""A partition that release 0.8 has joined, with files for each kind, may hold so many times `partition_cells`."""

ORDERING_DAYS_MAX = 32
"""An ordered partition is not longer, so that a slow plant does not wait for years. Only bands justify a longer one."""

ORDERING_AGE_MS = 26 * 3_600_000
"""A span waits so long after its end. A daily backup then has all its points, and need not copy the tiles."""


class PartitionState(IntEnum):
    """What compaction has left to do in a partition. The catalog stores the number."""

    CHANGED = 0
    """Its files have changed since compaction last looked at them."""
    DEFERRED = 1
    """It needs no merge now. It may need a fold or more room, or it is still being filled."""
    JOINED = 2
    """Only release 0.8 has set it, while it merged a joined partition kind by kind. It counts as `DEFERRED`."""
    AWAITS_SWEEP = 3
    """It has so few late or deleted points that only a sweep folds them."""
    TIDY = 4
    """Compaction does not look at it until its files change."""


@dataclass(frozen=True, slots=True, eq=False)
class Partition:
    """The files that begin within a span of time, by version and name. There is at least one.

    No job writes a file across a border, but an existing file crosses one if its partition is halved later.
    `first` and `last` may lie beyond the times that points can have.
    """

    first: int
    last: int
    files: tuple[DataFile, ...]
    state: PartitionState = PartitionState.CHANGED

    @property
    def span(self) -> Span:
        return self.first, self.last


class Load(NamedTuple):
    """The times and cells of a file, or of rows that will be written."""

    first: int
    last: int
    cells: int
    kind: int = 0
    is_tile: bool = False


def load_of(file: DataFile) -> Load:
    """Return the load of a file.

    Without facts, it is the least possible one, because a partition can be halved later.
    """
    if file.facts is None:
        return Load(file.min_time, file.max_time, file.rows, is_tile=file.is_tile)
    return Load(file.min_time, file.max_time, file.facts.cells, file.facts.kind, file.is_tile)


def ordered_before(wall_ns: int, precision: Precision) -> int:
    """Return the time before which a span must have ended to be ordered now."""
    return precision.from_ns(wall_ns) - ORDERING_AGE_MS * precision.per_ms


def shortest_length(settings: StoreSettings) -> int:
    return max(1, settings.precision.per_day // settings.partitions_per_day)


def all_time(settings: StoreSettings) -> Span:
    """The span from which all others come by halving."""
    half = shortest_length(settings) << 63
    return -half, half - 1


def halves(span: Span) -> tuple[Span, Span]:
    first, last = span
    middle = first + (last - first + 1) // 2
    return (first, middle - 1), (middle, last)


def span_around(first: int, last: int, settings: StoreSettings) -> Span:
    """The shortest span with both times that comes from halving."""
    span = all_time(settings)
    while span[1] - span[0] >= shortest_length(settings):
        left, right = halves(span)
        if first <= left[1] < last:
            break
        span = left if last <= left[1] else right
    return span


def possible_times(span: Span) -> Span:
    """The part of a span in which points can lie. It ends before it begins if there is none."""
    return max(span[0], LEAST_TIME), min(span[1], GREATEST_TIME)


def cells_by_kind(loads: Iterable[Load]) -> Counter[int]:
    cells: Counter[int] = Counter()
    for load in loads:
        cells[load.kind] += load.cells
    return cells


class _Loads:
    """Loads with their sum and extent. Most halvings leave all of them on one side, and then cost nothing."""

    def __init__(self, loads: list[Load]) -> None:
        self.loads = loads
        self.cells = sum([load.cells for load in loads])
        self.tiles = sum([load.is_tile for load in loads])
        self._first = min([load.first for load in loads], default=0)
        self._last = max([load.last for load in loads], default=0)

    def within(self, span: Span) -> "_Loads":
        first, last = span
        if not self.loads or (first <= self._first and self._last <= last):
            return self
        if last < self._first or self._last < first:
            return _Loads([])
        return _Loads([load for load in self.loads if first <= load.first and load.last <= last])


def divided(span: Span, own: list[Load], earlier: list[Load], settings: StoreSettings) -> list[Span]:
    """Divide a span into partitions for its loads, in order of time. Loads that cross a border count on neither side.

    A span is also halved if the equally long one before it is too full. So new data finds its borders before it is
    merged. `earlier` are the loads before the span.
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
    """Tell whether a span is filled by long files of several kinds, each of which fits into one merge.

    Halving such a span would only cause these files to be written again.
    """
    limit = settings.partition_cells
    if crossing_cells <= limit or own.cells > KINDS_MAX * limit:
        return False
    return max(cells_by_kind(own.loads).values()) <= limit
