"""Finds the compactions that one partition needs.

If two files have a point of the same series and timestamp, the file with the greater *version* counts. A *flush* here
means all files of one version, even if a merge has written them. Merged files get the greatest version of their inputs.
So if versions 1 and 3 were merged without 2, a value that 2 had overwritten would return.

Therefore a merge takes all files of its partition from its least to its greatest version, and none of them may cross a
border of the partition. It may leave out only files that share no device with its own. Files that may be merged with
each other form a *family*. A file that is split or written again alone keeps its version.

A tile takes part in no merge here. `ordering/` puts late points into their tiles.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import groupby, islice, takewhile
from math import ceil, inf
from typing import NamedTuple

from iotdb_cluster.storage.timeseries.jobs.folds import FoldPolicy, IndexOf, span_of
from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.parquet.partitions import ORDERING_DAYS_MAX, Partition, load_of
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.helpers.connected_sets import connected_sets
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.spans import Span

_OLDER_FLUSH_FACTOR = 1.5
"""A flush joins a merge if it has at most this many times the cells of all newer ones in it."""
_REGION_BUCKETS = 8
_REGION_SHARE = 1 / 16
"""Files count as a region of their own if they have so many buckets, and this share of a full partition's cells."""
_COUNTED_BORDERS = 2
"""More borders change no choice, and a file may cross those of all history."""
_EXPIRED_WEIGHT = 1 / 3
"""Rows count less for an urgent rewrite if a TTL has removed them, or a deletion of a database's oldest points.

The next such deletion will remove more of the same file. A fold frees their room, unless all of it expires soon.
"""
_DROPPED_SOON_DAYS = 32
"""A file that a TTL will drop within this time is not worth a fold for its room."""
_IMPORT_ROWS_SHARE = 1 / 4
"""Flushes that are about to be ordered are in order with so much of `many_device_rows`.

A merge would serve their readers for minutes. With fewer rows, it saves ordering from decoding them many times.
"""


class DatabaseTimes(NamedTuple):
    """The times of a database that tell which files other work will soon drop or replace."""

    expired: float = -inf
    """All devices have expired up to this time."""
    expiry_times: frozenset[int] = frozenset()
    ordered_before: float = -inf
    """Earlier times are old enough to be ordered."""


_NO_TIMES = DatabaseTimes()


@dataclass(frozen=True, slots=True)
class Choice:
    """The files of a database to be rewritten, oldest first."""

    database: str
    files: tuple[DataFile, ...]
    flushes: int = 1
    """The number of versions among the files."""
    partitioned_by: FileSet | None = None
    """The new files end at the borders of this set. With None, they keep the times of the old ones."""
    is_split: bool = False
    """True if a move waits for it."""
    is_fold: bool = False
    """True if it is for late or deleted points (`folds.py`)."""
    makes_tiles: bool = False
    """True if the files are ordered by series (`ordering/`)."""

    @property
    def spans(self) -> tuple[Span, ...]:
        """The times of the new files. A file may cross all borders of the history, so no turn asks for them."""
        span = span_of(self.files)
        return (span,) if self.partitioned_by is None else tuple(self.partitioned_by.spans_over(*span))


@dataclass(slots=True)
class _Flush:
    """The files of one version that have times of one partition."""

    files: list[DataFile] = field(default_factory=list)
    borders: int = 0
    """The most borders that one of the files crosses, up to `_COUNTED_BORDERS`."""
    size: int = 0
    cells: int = 0
    rows: int = 0
    deleted: float = 0
    """About how many of the rows are deleted."""
    deletions: int = 0
    """The greatest number of deletions in one of the files."""
    has_released_rows: bool = False
    left_bytes: float = 0
    """At most about so many bytes are left without the deleted rows."""

    def add(self, file: DataFile, borders: int) -> None:
        assert file.facts is not None and file.facts.deleted is not None, "a survey comes before any choice"
        deleted = file.facts.deleted
        self.files.append(file)
        self.borders = max(self.borders, borders)
        self.size += file.size
        self.cells += file.facts.cells
        self.rows += file.rows
        self.deleted += deleted.rows - (1 - _EXPIRED_WEIGHT) * deleted.expired
        # The file keeps all of them in the catalog, as long as one has deleted some of its rows.
        self.deletions = max(self.deletions, deleted.deletions)
        self.has_released_rows |= deleted.released > 0
        self.left_bytes += file.size * (1 - deleted.greatest / file.rows)


class PartitionWork:
    """Lists the possible compactions of one partition. All of its `files` must be surveyed before it is asked for any.

    Most questions need only the facts of the files. `index_of` is called for the others, and may raise.
    """

    def __init__(
        self,
        files: FileSet,
        partition: Partition,
        least_version: float,
        settings: StoreSettings,
        index_of: IndexOf,
        times: DatabaseTimes = _NO_TIMES,
    ) -> None:
        """Look at the files of a partition from `least_version` on. `settings` have the current limits of a merge."""
        self.partition = partition
        self.database = partition.files[0].database
        self._all_files = files
        self._settings = settings
        self._times = times
        self._index_of = index_of
        overlapping = files.between(*partition.span)
        self.files = [file for file in overlapping if file.version >= least_version]
        """The files with times of the partition, oldest first. Some may begin in an earlier one."""
        self.is_whole = len(self.files) == len(overlapping)
        self.is_filling = overlapping[-1].version == files.newest_version
        if self._awaits_ordering(overlapping):
            self._settings = replace(settings, many_device_rows=ceil(_IMPORT_ROWS_SHARE * settings.many_device_rows))

    def _awaits_ordering(self, files: Sequence[DataFile]) -> bool:
        """True for the files of an import that will probably become tiles once it has ended."""
        first, last = span_of(files)
        is_short = last - first < ORDERING_DAYS_MAX * self._settings.precision.per_day
        is_due = self._times.expired < first and last < self._times.ordered_before
        return is_short and is_due and supports(self._settings.format, Feature.TILES)

    @cached_property
    def _families(self) -> list[list[_Flush]]:
        """The flushes that may be merged with each other, newest first. Usually, that is all of the partition."""
        families = [[file] for file in self.files if file.is_tile]
        for files in _between_tiles(self.files):
            is_large = sum([load_of(file).cells for file in files]) > self._settings.partition_cells
            for related in _families_of(files, self._index_of) if is_large else [files]:
                families += _regions_of(related, self._settings)
        return [self._flushes_of(files) for files in families if files]

    def _flushes_of(self, files: Sequence[DataFile]) -> list[_Flush]:
        flushes: dict[int, _Flush] = {}
        for file in reversed(files):
            flushes.setdefault(file.version, _Flush()).add(file, self._borders_of(file))
        return list(flushes.values())

    def _borders_of(self, file: DataFile) -> int:
        if self.partition.first <= file.min_time and file.max_time <= self.partition.last:
            return 0
        spans = self._all_files.spans_over(file.min_time, file.max_time)
        return len(list(islice(spans, 1 + _COUNTED_BORDERS))) - 1

    def _mergeable(self) -> Iterator[list[_Flush]]:
        """Yield the runs of neighbouring flushes in which no file crosses a border of the partition."""
        for flushes in self._families:
            for borders, adjacent in groupby(flushes, lambda flush: flush.borders):
                if not borders:
                    yield list(adjacent)

    def merges(self) -> Iterator[Choice]:
        """Yield a merge for each run of flushes with a similar size that is worth merging."""
        for flushes in self._mergeable():
            yield from map(self._choice, _runs(flushes, self._settings, self._index_of))

    def rewrites(self, most_bytes: float) -> Iterator[Choice]:
        """Yield a rewrite for each flush with many deleted rows or deletions.

        At most `most_bytes` of the flush may be left afterwards. Any rows of buckets that have moved away are reason
        enough, because people add a node to free that disk space.
        """
        settings = self._settings
        for flush in (flush for flushes in self._families for flush in flushes if flush.left_bytes <= most_bytes):
            if (
                flush.deleted > settings.compact_at_deleted * flush.rows
                or flush.deletions >= settings.compact_at_deletions
                or flush.has_released_rows
            ):
                yield self._choice([flush])

    def folds(self, policy: FoldPolicy, most_bytes: float) -> Iterator[Choice]:
        """Yield the jobs that write much for a small change.

        The change may be late or deleted points, a new border, or an earlier format.
        """
        for flushes in self._families:
            yield from self._folds_of(flushes, policy, most_bytes)

    def _folds_of(self, flushes: list[_Flush], policy: FoldPolicy, most_bytes: float) -> Iterator[Choice]:
        settings = self._settings
        size = sum([flush.size for flush in flushes])
        cells = sum([flush.cells for flush in flushes])
        fits = size <= settings.compacted_max_bytes and cells <= settings.compacted_max_cells
        has_many = not self.is_filling and len(flushes) > settings.compact_at_tiers
        files = [flush.files for flush in reversed(flushes)]
        is_wanted = policy.wants_merge(files, self._index_of, is_filling=self.is_filling, has_many=has_many)
        is_due = is_wanted and not _are_in_order(flushes, settings, self._index_of)
        if is_due and fits and not any(flush.borders for flush in flushes):
            yield replace(self._choice(flushes), is_fold=True)
        for flush in (flush for flush in flushes if flush.left_bytes <= most_bytes):
            if flush.borders > (0 if is_due else self._tolerated_borders(flush)) or self._has_earlier_format(flush):
                yield self._choice([flush])
            elif any(policy.wants_rewrite(file) or self._is_due_for_room(file, policy) for file in flush.files):
                yield replace(self._choice([flush]), is_fold=True)

    def _is_due_for_room(self, file: DataFile, policy: FoldPolicy) -> bool:
        settings, times = self._settings, self._times
        stays_long = file.max_time > times.expired + _DROPPED_SOON_DAYS * settings.precision.per_day
        is_wasteful = stays_long and file.deleted_share >= settings.compact_at_deleted
        return is_wasteful and policy.allows_freeing(file, times.expiry_times)

    def _tolerated_borders(self, flush: _Flush) -> int:
        """Return how many partition borders the files of a flush may cross without being split.

        Usually that is none, because such a file joins two partitions into one range of a copy. But neither an upgrade
        nor a move may write a whole history again. So one border is tolerated for files from before format 10, and in a
        partition with several families, which moves bring together.
        """
        is_earlier = any(file.series is None for file in flush.files)
        return 1 if is_earlier or len(self._families) > 1 else 0

    def _has_earlier_format(self, flush: _Flush) -> bool:
        lacks_statistics = any(file.facts is not None and not file.facts.has_statistics for file in flush.files)
        return lacks_statistics and supports(self._settings.format, Feature.FILE_STATISTICS)

    def _choice(self, flushes: Sequence[_Flush]) -> Choice:
        files = tuple([each for flush in flushes for each in flush.files][::-1])
        return Choice(self.database, files, len(flushes), self._all_files)


def _between_tiles(files: Sequence[DataFile]) -> Iterator[list[DataFile]]:
    """Divide the files that are no tiles, so that no merge reaches across the version of a tile."""
    versions = [file.version for file in files if file.is_tile]

    def place_of(file: DataFile) -> tuple[int, int]:
        return bisect_left(versions, file.version), bisect_right(versions, file.version)

    for _, run in groupby((file for file in files if not file.is_tile), place_of):
        yield list(run)


def _families_of(files: Sequence[DataFile], index_of: IndexOf) -> list[list[DataFile]]:
    """Divide files so that those with a common device or of the same kind stay together, in their order."""
    kinds = {load_of(file).kind for file in files}
    if len(kinds) < 2:
        return [list(files)]
    devices_of: dict[int, set[str]] = {kind: set() for kind in sorted(kinds)}
    for file in files:
        devices_of[load_of(file).kind].update(index_of(file).devices)
    families = connected_sets(list(devices_of), devices_of.__getitem__)
    return [[file for file in files if load_of(file).kind in members] for members, _ in families]


def _regions_of(files: list[DataFile], settings: StoreSettings) -> list[list[DataFile]]:
    """Set apart the large sets of files that share no bucket with others, in their order.

    Moves have brought these from several groups. A merge would write all moved data again on every replica, and no
    device would have fewer files afterwards.
    """
    buckets_of = {file: b"" if file.facts is None else file.facts.shares.buckets for file in files}
    distinct = list(dict.fromkeys(buckets_of.values()))
    regions = [region for _, region in connected_sets(distinct, lambda buckets: buckets)]
    apart: list[list[DataFile]] = []
    rest = files
    for region in (region for region in regions if len(regions) > 1 and len(region) >= _REGION_BUCKETS):
        own = [file for file in files if not region.isdisjoint(buckets_of[file])]
        if sum([load_of(file).cells for file in own]) >= _REGION_SHARE * settings.partition_cells:
            apart.append(own)
            rest = [file for file in rest if region.isdisjoint(buckets_of[file])]
    return [*apart, rest]


def _runs(flushes: Sequence[_Flush], settings: StoreSettings, index_of: IndexOf) -> Iterator[list[_Flush]]:
    """Neighbouring flushes that are worth merging."""
    small = sum(not _is_large(flush, settings) for flush in flushes)
    start = 0
    while start < len(flushes):
        run, is_full = _similar(flushes, start, settings)
        is_worth = is_full or len(run) >= settings.compact_at_tiers
        if is_worth and _are_in_order(run, settings, index_of):
            run = list(takewhile(lambda flush: not _is_large(flush, settings), run)) or run[:1]
            is_worth = small >= settings.ordered_at_tiers and len(run) >= settings.compact_at_tiers
        if is_worth:
            yield run
        start += len(run)


def _similar(flushes: Sequence[_Flush], start: int, settings: StoreSettings) -> tuple[list[_Flush], bool]:
    """Return the flush at `start` and the older ones that may be merged with it, and whether that merge is full.

    It is full if one more flush like the first would exceed the limits. No flush in it is much larger than all newer
    ones together, so a file must grow a lot before its points are written again.
    """
    first = flushes[start]
    run, size, cells = [first], first.size, first.cells

    def fits(flush: _Flush) -> bool:
        return size + flush.size <= settings.compacted_max_bytes and cells + flush.cells <= settings.compacted_max_cells

    for at in range(start + 1, len(flushes)):
        flush = flushes[at]
        if flush.cells > _OLDER_FLUSH_FACTOR * max(1, cells) or not fits(flush):
            break
        run.append(flush)
        size += flush.size
        cells += flush.cells
    return run, len(run) > 1 and not fits(first)


def _is_large(flush: _Flush, settings: StoreSettings) -> bool:
    return flush.size >= settings.large_flush_bytes or 2 * flush.cells >= settings.compacted_max_cells


def _are_in_order(run: Sequence[_Flush], settings: StoreSettings, index_of: IndexOf) -> bool:
    """Tell whether a merge would only append the files to each other, and so gain little.

    Each device then has many rows in each file, and those of newer files are later.
    """
    files = [each for flush in reversed(run) for each in flush.files]
    rows = sum([file.rows for file in files])
    # Each bucket has a device, so the facts alone rule out most runs.
    least_devices = sum([len(file.facts.shares.buckets) for file in files if file.facts is not None])
    if rows < settings.many_device_rows * least_devices:
        return False
    indexes = list(map(index_of, files))
    if rows < settings.many_device_rows * sum([len(index.devices) for index in indexes]):
        return False
    newest: dict[str, int] = {}
    for index in indexes:
        for device, first, last in index.time_ranges():
            if first <= newest.get(device, LEAST_TIME):
                return False
            newest[device] = last
    return True
