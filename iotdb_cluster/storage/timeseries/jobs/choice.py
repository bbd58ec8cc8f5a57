"""Chooses the files that are most worth compacting.

Merged files get the greatest of their versions. So a merge takes all files of its partition from its least to its
greatest version, and none of them may cross a border. Otherwise an overwritten point would return. A file that is split
or written again keeps its version.
"""

from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import groupby, takewhile

from iotdb_cluster.storage.timeseries.jobs.folds import SWEEP_EVERY_FLUSHES, FoldPolicy, span_of
from iotdb_cluster.storage.timeseries.jobs.partitions import Partitions, load_of
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion, Span
from iotdb_cluster.storage.timeseries.read.database import Indexed
from iotdb_cluster.storage.timeseries.read.deleted_rows import deleted_share, is_expiry_of
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.buckets import BucketSplit
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.precision import LEAST_TIME

_DOUBLINGS_MAX = 10
"""How often the wait of a rewrite that keeps being stopped is doubled."""
_OLDER_FLUSH_FACTOR = 1.5
"""A flush joins a merge if it has at most this many times the cells of all newer ones in it."""
_EXPIRED_WEIGHT = 1 / 3
"""Rows count less if a deletion removes the oldest points of a whole database, as a time to live does.

The next such deletion will remove more of the same file. It is written again only if some of its rows stay for long.
"""


@dataclass(frozen=True, slots=True)
class Choice:
    """The files of a database to be rewritten, oldest first, and the spans of the partitions that they cover."""

    database: str
    files: tuple[Indexed, ...]
    spans: tuple[Span, ...]
    flushes: int
    """The number of versions among the files."""
    is_split: bool = False
    """True if a move waits for it."""
    is_fold: bool = False
    """True if it is for late or deleted points (`folds.py`)."""


@dataclass(slots=True)
class _Flush:
    """The files of one version that have times of one partition."""

    files: list[Indexed] = field(default_factory=list)
    borders: int = 0
    """The most borders that one of the files crosses."""
    size: int = 0
    cells: int = 0
    rows: int = 0
    deleted: float = 0
    """About how many of the rows are deleted."""
    deletions: int = 0
    """The greatest number of deletions in one of the files."""
    left_bytes: float = 0
    """At most about so many bytes are left without the deleted rows."""

    def add(self, source: Indexed, deletions: Mapping[int, Deletion]) -> None:
        file, index = source
        self.files.append(source)
        self.size += file.size
        self.cells += load_of(source)[2]
        self.rows += file.rows
        # Several deletions may hide the same rows.
        for number, count in index.deleted.items():
            is_expiry = number in deletions and is_expiry_of(deletions[number], source)
            self.deleted += _EXPIRED_WEIGHT * count if is_expiry else count
        # The file keeps all of them in the manifest, as long as one has deleted some of its rows.
        self.deletions = max(self.deletions, len(index.deleted) if deleted_share(source) else 0)
        self.left_bytes += file.size * (1 - max(index.deleted.values(), default=0) / file.rows)

    @property
    def version(self) -> int:
        return self.files[0][0].version


class _Candidates:
    """Finds work among the files of one database."""

    def __init__(
        self, path: str, files: Sequence[Indexed], settings: StoreSettings, deletions: Mapping[int, Deletion]
    ) -> None:
        self._path = path
        self._deletions = deletions
        self._settings = settings
        self._partitions = Partitions(map(load_of, files), settings)
        found: dict[int, dict[int, _Flush]] = {}
        for file, index in reversed(files):
            numbers = self._partitions.numbers(file.min_time, file.max_time)
            for number in numbers:
                flush = found.setdefault(number, {}).setdefault(file.version, _Flush())
                flush.add((file, index), deletions)
                flush.borders = max(flush.borders, len(numbers) - 1)
        self._flushes = [list(found[number].values()) for number in sorted(found, reverse=True)]
        """The flushes of each partition. The latest partition and the newest flush come first."""

    def merges(self) -> Iterator[Choice]:
        """Runs of flushes with a similar size."""
        for flushes in self._flushes:
            for borders, adjacent in groupby(flushes, lambda flush: flush.borders):
                if not borders:
                    yield from map(self._choice, _runs(list(adjacent), self._settings))

    def rewrites(self, most_bytes: float) -> Iterator[Choice]:
        """Flushes with many deleted rows or many deletions, of which at most `most_bytes` would be left."""
        settings = self._settings
        for flush in (flush for flushes in self._flushes for flush in flushes if flush.left_bytes <= most_bytes):
            if (
                flush.deleted > settings.compact_at_deleted * flush.rows
                or flush.deletions >= settings.compact_at_deletions
            ):
                yield self._choice([flush])

    def folds(self, policy: FoldPolicy, most_bytes: float) -> Iterator[Choice]:
        """Work that writes much for a small change: late or deleted points, a new border, an earlier format."""
        settings = self._settings
        newest_version = max((flushes[0].version for flushes in self._flushes), default=0)
        for flushes in self._flushes:
            size = sum([flush.size for flush in flushes])
            cells = sum([flush.cells for flush in flushes])
            fits = size <= settings.compacted_max_bytes and cells <= settings.compacted_max_cells
            is_filling = flushes[0].version == newest_version
            has_many = not is_filling and len(flushes) > settings.compact_at_tiers
            files = [flush.files for flush in reversed(flushes)]
            is_wanted = policy.wants_merge(files, is_filling=is_filling, has_many=has_many)
            is_due = is_wanted and not _are_in_order(flushes, settings)
            if is_due and fits and not any(flush.borders for flush in flushes):
                yield replace(self._choice(flushes), is_fold=True)
            for flush in (flush for flush in flushes if flush.left_bytes <= most_bytes):
                # One border does no harm, unless it prevents a merge.
                if flush.borders > (0 if is_due else 1) or self._has_earlier_format(flush):
                    yield self._choice([flush])
                elif any(policy.wants_rewrite(source, self._deletions.values()) for source in flush.files):
                    yield replace(self._choice([flush]), is_fold=True)

    def _has_earlier_format(self, flush: _Flush) -> bool:
        lacks_statistics = any(index.statistics_rows is None for _, index in flush.files)
        return lacks_statistics and supports(self._settings.format, Feature.FILE_STATISTICS)

    def _choice(self, flushes: Sequence[_Flush]) -> Choice:
        files = tuple([each for flush in flushes for each in flush.files][::-1])
        numbers = self._partitions.numbers(*span_of(files))
        return Choice(self._path, files, tuple(map(self._partitions.span, numbers)), len(flushes))


class Chooser:
    """Chooses the next compaction of a store. After one was stopped because it took too long, it asks for less."""

    def __init__(self, settings: StoreSettings) -> None:
        self._most_cells = self._merge_cells = settings.compacted_max_cells
        self._stopped_rewrites = 0
        self._flushes_until_rewrite = 0
        self.folds = FoldPolicy()

    def choose(
        self,
        databases: Mapping[str, Sequence[Indexed]],
        settings: StoreSettings,
        deletions: Sequence[Deletion],
        most_bytes: float,
        splits: Mapping[str, BucketSplit],
        *,
        may_fold: bool,
    ) -> Choice | None:
        """First choice is the longest merge, then a split, then the rewrite that has waited longest, then any fold."""
        size = int(min(settings.compacted_max_bytes, most_bytes))
        settings = replace(settings, compacted_max_cells=self._merge_cells, compacted_max_bytes=size)
        numbered = {deletion.number: deletion for deletion in deletions}
        found = [_Candidates(path, databases[path], settings, numbered) for path in sorted(databases)]
        best = max((choice for each in found for choice in each.merges()), key=lambda each: each.flushes, default=None)
        best = best or next_split(databases, splits, most_bytes)
        if best is None and not self._flushes_until_rewrite:
            rewrites = (choice for each in found for choice in each.rewrites(most_bytes))
            best = min(rewrites, key=lambda choice: min(file.clean for file, _ in choice.files), default=None)
            if best is None and may_fold:
                best = next((choice for each in found for choice in each.folds(self.folds, most_bytes)), None)
                if best is None:
                    self.folds.end_sweep()
        if best is None:
            self._allow_larger_merges()
        return best

    def note_flush(self, version: int) -> None:
        if version % SWEEP_EVERY_FLUSHES == 0:
            self.folds.begin_sweep()
        self._flushes_until_rewrite = max(0, self._flushes_until_rewrite - 1)

    def note_done(self, choice: Choice, written: Iterable[Indexed]) -> None:
        if choice.is_fold:
            self.folds.note_folded(written)
        if choice.flushes == 1:
            self._stopped_rewrites = 0
        self._allow_larger_merges()

    def note_stopped(self, choice: Choice, *, is_memory_full: bool) -> None:
        """The next merge is half as large. The next rewrite waits for twice as many flushes as the last one did."""
        if choice.flushes > 1:
            self._merge_cells = max(1, self._merge_cells // 2)
        elif is_memory_full:
            self._stopped_rewrites += 1
            self._flushes_until_rewrite = 1 << min(self._stopped_rewrites, _DOUBLINGS_MAX)

    def _allow_larger_merges(self) -> None:
        self._merge_cells = min(2 * self._merge_cells, self._most_cells)


def undamaged(files: Sequence[Indexed], damaged: Container[str]) -> Sequence[Indexed]:
    """The files of a database that may be compacted: those that are newer than all damaged ones."""
    newest = max((file.version for file, _ in files if file.directory_path in damaged), default=None)
    return files if newest is None else [entry for entry in files if entry[0].version > newest]


def next_split(
    databases: Mapping[str, Sequence[Indexed]], splits: Mapping[str, BucketSplit], most_bytes: float
) -> Choice | None:
    """The newest file that mixes buckets which go to different groups."""
    for path in sorted(splits):
        for file, index in reversed(databases.get(path, ())):
            if file.size <= most_bytes and len({splits[path][bucket] for bucket in index.buckets}) > 1:
                return Choice(path, ((file, index),), ((file.min_time, file.max_time),), 1, is_split=True)
    return None


def _runs(flushes: Sequence[_Flush], settings: StoreSettings) -> Iterator[list[_Flush]]:
    """Neighbouring flushes that are worth merging."""
    small = sum(not _is_large(flush, settings) for flush in flushes)
    start = 0
    while start < len(flushes):
        run, is_full = _similar(flushes, start, settings)
        is_worth = is_full or len(run) >= settings.compact_at_tiers
        if is_worth and _are_in_order(run, settings):
            run = list(takewhile(lambda flush: not _is_large(flush, settings), run)) or run[:1]
            is_worth = small >= settings.ordered_at_tiers and len(run) >= settings.compact_at_tiers
        if is_worth:
            yield run
        start += len(run)


def _similar(flushes: Sequence[_Flush], start: int, settings: StoreSettings) -> tuple[list[_Flush], bool]:
    """The flush at `start`, and older ones up to the limits of a merge. True if one more like the first would not fit.

    None is much larger than all newer ones together. So a file must grow a lot before its points are written again.
    Size is counted in cells, because values that repeat take as much work as others, but hardly any bytes.
    """
    first = flushes[start]
    run, size, cells = [first], first.size, first.cells

    def fits(flush: _Flush) -> bool:
        return size + flush.size <= settings.compacted_max_bytes and cells + flush.cells <= settings.compacted_max_cells

    for at in range(start + 1, len(flushes)):
        flush = flushes[at]
        if flush.cells > _OLDER_FLUSH_FACTOR * cells or not fits(flush):
            break
        run.append(flush)
        size += flush.size
        cells += flush.cells
    return run, len(run) > 1 and not fits(first)


def _is_large(flush: _Flush, settings: StoreSettings) -> bool:
    return flush.size >= settings.large_flush_bytes or 2 * flush.cells >= settings.compacted_max_cells


def _are_in_order(run: Sequence[_Flush], settings: StoreSettings) -> bool:
    """True if a merge would only put files one behind the other.

    Each device then has many rows in each file, and those of newer files are later.
    """
    files = [each for flush in reversed(run) for each in flush.files]
    if sum(file.rows for file, _ in files) < settings.many_device_rows * sum(len(index.devices) for _, index in files):
        return False
    newest: dict[str, int] = {}
    for _, index in files:
        for device, first, last in index.time_ranges():
            if first <= newest.get(device, LEAST_TIME):
                return False
            newest[device] = last
    return True
