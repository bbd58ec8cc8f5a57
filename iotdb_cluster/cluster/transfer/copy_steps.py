"""Divides a copy that does not fit beside the old files (docs/internals/storage.md, "Copies in steps").

A step is a manifest with the new files of some time ranges, and with the old files of the others. It is marked as
incomplete. `tests/models/stepwise_copy.py` searches the rules for a replica with that mark.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Container, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate

from iotdb_cluster.storage.timeseries.history.joining import ChosenPeriod, joined
from iotdb_cluster.storage.timeseries.history.periods import Period, deletions_of, periods_of
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion
from iotdb_cluster.storage.timeseries.parquet.manifest import DatabaseContent, DataFile, Manifest
from iotdb_cluster.types.spans import pair_up


@dataclass(frozen=True, slots=True, eq=False)
class _ReplacedRange:
    """A time range of one database that a step replaces as a whole. No file crosses its borders, before or after the
    copy.
    """

    old: tuple[Period, ...]
    new: tuple[Period, ...]
    fetched_bytes: int
    freed_bytes: int

    @property
    def rank(self) -> tuple[int, int]:
        """The sort key of the order that needs the least disk space.

        Ranges that shrink come first, and those without old files come last.
        """
        return (0, self.fetched_bytes) if self.fetched_bytes < self.freed_bytes else (1, -self.freed_bytes)


class CopySteps:
    """Divides a copy into steps that each replace the files of some time ranges, so that it needs less disk space.

    The steps lead from the store's manifest `own` to `target`, the manifest of a `CopyPlan`.

    The files in `kept_aside` stay on the disk when the store drops them, so they free nothing.
    """

    def __init__(self, own: Manifest, target: Manifest, kept_aside: Container[DataFile] = ()) -> None:
        self._own = own
        self._target = target
        self._own_databases = {(database.path, database.incarnation): database for database in own.databases}
        self._own_paths = {file.directory_path for file in own.files}
        kept = {file.directory_path for file in target.files}
        self._freed = {file for file in own.files if file.directory_path not in kept and file not in kept_aside}
        self._ranges = {database.path: list(self._ranges_of(database)) for database in target.databases}
        differing = [each for ranges in self._ranges.values() for each in ranges if each.fetched_bytes]
        self._in_order = sorted(differing, key=lambda each: each.rank)

    @property
    def needed_bytes(self) -> int:
        """The least free disk space with which all ranges can be replaced, one after the other."""
        needed_bytes = 0
        grown_bytes = 0
        for each in self._in_order:
            needed_bytes = max(needed_bytes, grown_bytes + each.fetched_bytes)
            grown_bytes += each.fetched_bytes - each.freed_bytes
        return needed_bytes

    def with_next_ranges(self, most_bytes: int) -> Manifest:
        """Return the step that replaces the next range, and as many more as fit into `most_bytes` of fetched files."""
        sizes = list(accumulate(each.fetched_bytes for each in self._in_order))
        count = max(1, bisect_right(sizes, most_bytes))
        return self._step(set(self._in_order[:count]))

    def without_deleted_files(self) -> Manifest | None:
        """Return the manifest of a step that only drops files, and fetches none. Return None if it would free nothing.

        It drops the files in whose times the offer has no file. The offer decides that, and not its list of deletions:
        the source forgets a deletion with its last file, and later writes may have filled its times again.
        """
        step = self._step(())
        kept = {file.directory_path for file in step.files}
        return step if any(file.directory_path not in kept for file in self._freed) else None

    def _ranges_of(self, database: DatabaseContent) -> Iterator[_ReplacedRange]:
        new = list(periods_of(database.files, deletions_of(database.path, self._target.deletions)))
        own = self._own_databases.get((database.path, database.incarnation))
        files = [file for file in (own.files if own else ()) if _has_times_of(new, file)]
        old = list(periods_of(files, deletions_of(database.path, self._own.deletions)))
        for pair in pair_up(old, new):
            fetched = [file for file in _files_in(pair.other) if file.directory_path not in self._own_paths]
            freed = [file for file in _files_in(pair.own) if file in self._freed]
            yield _ReplacedRange(
                pair.own, pair.other, sum(file.size for file in fetched), sum(file.size for file in freed)
            )

    def _step(self, replaced: Container[_ReplacedRange]) -> Manifest:
        """Return the manifest of a step that replaces the given ranges, and all those that need no fetched file.

        It keeps the old log entry, but takes the offer's schema, because the old schema may lack the series of the new
        files.
        """
        databases: list[DatabaseContent] = []
        deletions: list[Deletion] = []
        for database in self._target.databases:
            chosen: list[ChosenPeriod] = []
            for each in self._ranges[database.path]:
                is_new = each in replaced or not each.fetched_bytes
                chosen += [ChosenPeriod(period, origin=is_new) for period in (each.new if is_new else each.old)]
            files, of_database = joined(chosen, first_number=len(deletions) + 1)
            databases.append(replace(database, files=tuple(files)))
            deletions += of_database
        return replace(
            self._target,
            covered=self._own.covered,
            context=self._own.context,
            awaited=self._target.covered,
            databases=tuple(databases),
            deletions=tuple(deletions),
            next_deletion=len(deletions) + 1,
        )


def _files_in(periods: Sequence[Period]) -> Iterator[DataFile]:
    return (file for period in periods for file in period.files)


def _has_times_of(periods: Sequence[Period], file: DataFile) -> bool:
    position = bisect_left(periods, file.min_time, key=lambda period: period.last)
    return position < len(periods) and periods[position].first <= file.max_time
