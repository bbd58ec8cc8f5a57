"""Chooses the *span*, a time range of history, that is ordered next, and the files that its job takes.

*Ordering* rewrites the span's files into *tiles*, each of which has few series over the whole span.

A span must be long enough to help the readers of one series, but small enough for the free disk space, the memory and
the TTLs. The search starts with all time, and halves it until a piece fits these limits. Partitions come from the same
halving. So the spans of different replicas either nest or do not overlap, even if their limits differ.

A span is *due* if it has ended, gets no more points, is long and large enough, and has no tiles yet. An ordered
partition is due again once it has enough *late files*, which were flushed after its tiles. A *sweep*, the weekly pass
of compaction, lowers that threshold.

The new tiles get the greatest version of their inputs. So a job must take every file that may share a point with one of
its inputs, or an overwritten value could return.

The search looks at all partitions, so it must not run in a turn of the node's runtime.
"""

from bisect import bisect_left
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate
from math import inf
from typing import NamedTuple

from iotdb_cluster.storage.timeseries.jobs.folds import IndexOf, span_of
from iotdb_cluster.storage.timeseries.jobs.partition_work import Choice
from iotdb_cluster.storage.timeseries.ordering.rebuild import may_share_points
from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.parquet.manifest import OLDEST_FIRST, DataFile
from iotdb_cluster.storage.timeseries.parquet.partitions import (
    ORDERING_DAYS_MAX,
    PartitionState,
    all_time,
    halves,
    load_of,
)
from iotdb_cluster.storage.timeseries.read.database import Indexed
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.spans import Span

_LEAST_PARTITION_SHARE = 1 / 4
"""The least share of a full partition's cells that a time range needs to be rewritten sorted by series.

A smaller range costs its readers little. Stray timestamps make such ranges.
"""

_LATE_SHARE = 1 / 4
"""The share of a sorted partition's bytes from which its late files are merged in without waiting for a sweep."""

_SWEPT_LATE_SHARE = 1 / 64
"""The least cells that late files need for the weekly sweep to merge them into a partition's sorted files.

It is a share of the cells of the sorted files that they may have points in common with.
"""

_SMALL_TILE_SHARE = 1 / 4
"""The share of `tile_cells` below which a sorted file may be merged with later files that share no point with it."""

_OLDER_TILES_FACTOR = 2
"""The most cells with which the small sorted files of one version join a job, as a multiple of the job's cells."""

_INDEXES_MAX_BYTES = 128 * MIB
"""The memory limit for the indexes of a job's inputs. With very many devices, it shortens the job's time range."""


class TtlLimit(NamedTuple):
    """The limit that one TTL puts on sorting by series: the files of one job must cover less time than `longest`."""

    longest: float
    expired: float = -inf
    """The time up to which this TTL has deleted its points. It does not limit time ranges that have ended by then."""


@dataclass(frozen=True, slots=True)
class OrderingLimits:
    """The present limits for rewriting one database's history sorted by series. Times are in the cluster's unit."""

    most_bytes: float = inf
    room_bytes: float = inf
    """The most bytes that the inputs of a job may have. Only late points can make a job exceed `most_bytes`."""
    ttls: Collection[TtlLimit] = ()
    ended_before: float = inf
    """The time before which a range must have ended. A stray timestamp in the future must not make it look complete."""
    settled_version: float = inf
    """The file version from which files are so new that more points may follow, as during an import."""
    swept_version: float = -inf
    """The file version at the last sweep, the weekly pass of compaction. Files with a lower version existed by then."""


class DueSpan(NamedTuple):
    """A time range of whole partitions that should be rewritten sorted by series, with all files that overlap it.

    The oldest file comes first.
    """

    span: Span
    files: Sequence[DataFile]
    needs_bands: bool = False
    """True for one long partition, which is rewritten only if a device's columns would be divided among files.

    It is sorted by device already, and after the rewrite it could no longer be halved.
    """

    @property
    def unordered(self) -> list[DataFile]:
        return [file for file in self.files if not file.is_tile]

    @property
    def is_of_earlier_release(self) -> bool:
        """True if most bytes of the span are in files from before format 10. A late point does not change that."""
        return 2 * _size_of([file for file in self.files if file.series is None]) > _size_of(self.files)


def due_spans(files: FileSet, limits: OrderingLimits) -> Iterator[DueSpan]:
    """Yield the time ranges that should be sorted by series, or whose sorted files should take in late points.

    The latest range comes first.
    """
    return _SpanSearch(files, limits).within(all_time(files.settings))


def choose_ordering(
    files: FileSet, limits: OrderingLimits, is_allowed: Callable[[DueSpan], bool], index_of: IndexOf
) -> Choice | None:
    """Choose the inputs of the next job that sorts history by series, or return None. Raise `FileDamaged`.

    The job is for the latest time range that is due, and that `is_allowed` accepts. A range is skipped while compaction
    has not looked at its changed partitions, while a file lacks its `FileFacts`, or if the inputs would exceed
    `limits.room_bytes`.
    """
    for due in due_spans(files, limits):
        is_compacted = all(each.state is not PartitionState.CHANGED for each in files.partitions_between(*due.span))
        if not (is_compacted and all(file.facts is not None for file in due.files) and is_allowed(due)):
            continue
        wanted = _with_small_tiles(due, files.settings)
        inputs = _first_files(wanted, min(limits.most_bytes, files.settings.ordering_bytes))
        index_bytes = accumulate(index_of(file).memory_bytes for file in inputs)
        if len(inputs) > 1 and any(size > _INDEXES_MAX_BYTES for size in index_bytes):
            return choose_ordering(files, replace(limits, most_bytes=_size_of(inputs) - 1), is_allowed, index_of)
        choice = _choice_in(due, inputs, files, index_of)
        if _size_of(choice.files) <= limits.room_bytes:
            return choice
    return None


def _choice_in(due: DueSpan, inputs: Sequence[DataFile], files: FileSet, index_of: IndexOf) -> Choice:
    """Return the next job for a time range: the split of a file that crosses its border, or else its sorting by series.

    Such a file is split first, because its points outside the range must keep their version.
    """
    first, last = due.span
    database = due.files[0].database
    for file in due.files:
        if file.min_time < first or last < file.max_time:
            return Choice(database, (file,), partitioned_by=files)
    chosen = _with_related(inputs, due.files, index_of)
    return Choice(database, tuple(chosen), len({file.version for file in chosen}), makes_tiles=True)


def _with_small_tiles(due: DueSpan, settings: StoreSettings) -> list[DataFile]:
    """Return the files of a range that are not sorted by series yet, then small sorted files to be merged with them.

    The sorted files are called tiles. An import of new series shares no point with any tile, so each import would add
    small tiles to the range for good. As in a merge, tiles are written again only beside files of a similar size. The
    tiles from the range's first sorting are never taken here.
    """
    tiles = [file for file in due.files if file.is_tile]
    by_version: dict[int, list[DataFile]] = {}
    for tile in tiles:
        if tile.version > tiles[0].version and load_of(tile).cells < _SMALL_TILE_SHARE * settings.tile_cells:
            by_version.setdefault(tile.version, []).append(tile)
    chosen = due.unordered
    for small in sorted(by_version.values(), key=_cells_of):
        if _cells_of(small) <= _OLDER_TILES_FACTOR * _cells_of(chosen):
            chosen += small
    return chosen


def _first_files(files: Sequence[DataFile], most_bytes: float) -> Sequence[DataFile]:
    """Return the first files that fit into `most_bytes` together, but at least one."""
    sizes = accumulate(file.size for file in files)
    return files[: max(1, sum(size <= most_bytes for size in sizes))]


def _with_related(inputs: Sequence[DataFile], files: Sequence[DataFile], index_of: IndexOf) -> list[DataFile]:
    """Return the inputs together with all `files` that may have a point in common with them, directly or indirectly.

    The new files get the greatest version of the inputs. That changes nothing for files without a common point.
    """
    names = {file.name for file in inputs}
    others = [(file, index_of(file)) for file in files if file.name not in names]
    chosen = list(inputs)
    waiting = list(inputs)
    while waiting and others:
        file = waiting.pop()
        related = _related_to((file, index_of(file)), others)
        names.update(each.name for each in related)
        others = [other for other in others if other[0].name not in names]
        chosen += related
        waiting += related
    return sorted(chosen, key=OLDEST_FIRST)


def _related_to(source: Indexed, others: Sequence[Indexed]) -> list[DataFile]:
    file, index = source
    devices = set(index.devices)
    return [
        other
        for other, other_index in others
        if file.min_time <= other.max_time and other.min_time <= file.max_time
        if not devices.isdisjoint(other_index.devices) and not index.columns.keys().isdisjoint(other_index.columns)
    ]


class _SpanSearch:
    """Finds the time ranges to be rewritten sorted by series, by halving all time until a range fits the limits.

    Partitions come from the same halving, so the ranges of different replicas either nest or do not overlap.
    """

    def __init__(self, files: FileSet, limits: OrderingLimits) -> None:
        self._files = files
        self._limits = limits
        self._settings = files.settings
        self._partitions = list(files.partitions())
        self._firsts = [partition.first for partition in self._partitions]

    def within(self, span: Span) -> Iterator[DueSpan]:
        first, last = span
        members = self._partitions[bisect_left(self._firsts, first) : bisect_left(self._firsts, last + 1)]
        if not members:
            return
        is_single = members[0].first == first and last <= members[0].last
        is_short = last - first < ORDERING_DAYS_MAX * self._settings.precision.per_day
        if is_single or is_short:
            own = [file for partition in members for file in partition.files]
            tiles = sum(file.is_tile for file in own)
            if tiles == len(own):
                return
            if tiles and is_single and self._has_late_work(own):
                yield DueSpan(span, self._files.between(first, last))
            if not tiles and self._fits(own):
                if self._is_ready(span, own, len(members)):
                    yield DueSpan(span, self._files.between(first, last), needs_bands=not is_short)
                return
        if not is_single:
            for half in reversed(halves(span)):
                yield from self.within(half)

    def _fits(self, files: Sequence[DataFile]) -> bool:
        settings, limits = self._settings, self._limits
        first, last = span_of(files)
        return (
            _size_of(files) <= min(settings.ordering_bytes, limits.most_bytes, limits.room_bytes)
            and _cells_of(files) <= settings.ordering_partitions * settings.partition_cells
            and all(last - first < ttl.longest for ttl in limits.ttls if ttl.expired < last)
        )

    def _is_ready(self, span: Span, files: Sequence[DataFile], partition_count: int) -> bool:
        """Tell whether a time range has ended, gets no more points, and is long and large enough to sort by series.

        A range of a few short partitions is left as it is, because a series would hardly get more consecutive rows.
        """
        settings = self._settings
        first, last = span
        is_long = (
            partition_count >= settings.least_ordering_partitions or last - first + 1 >= settings.precision.per_day
        )
        is_large = _cells_of(files) >= _LEAST_PARTITION_SHARE * settings.partition_cells
        has_ended = last < self._limits.ended_before
        return is_long and is_large and has_ended and self._have_settled(files)

    def _has_late_work(self, files: Sequence[DataFile]) -> bool:
        """Tell whether a partition that is sorted by series has enough late data to write its files again."""
        late = [file for file in files if not file.is_tile]
        if any(file.version < self._limits.swept_version for file in late):
            touched = [tile for tile in files if tile.is_tile and any(may_share_points(tile, file) for file in late)]
            return _cells_of(late) >= _SWEPT_LATE_SHARE * _cells_of(touched)
        return _size_of(late) >= _LATE_SHARE * _size_of(files) and self._have_settled(late)

    def _have_settled(self, files: Sequence[DataFile]) -> bool:
        return all(file.series is None or file.version < self._limits.settled_version for file in files)


def _size_of(files: Sequence[DataFile]) -> int:
    return sum([file.size for file in files])


def _cells_of(files: Sequence[DataFile]) -> int:
    return sum([load_of(file).cells for file in files])
