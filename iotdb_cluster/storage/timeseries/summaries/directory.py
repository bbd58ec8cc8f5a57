"""Keeps the summaries of a store in `summaries/DATABASE/`. Each has the statistics of many data files, by series."""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from threading import Lock, RLock

import structlog

from iotdb_cluster.errors import Corruption, MalformedInput
from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.parquet.read_caches import ReadCache
from iotdb_cluster.storage.timeseries.summaries.coverage import NO_COVERAGE, Coverage
from iotdb_cluster.storage.timeseries.summaries.format import digest_of
from iotdb_cluster.storage.timeseries.summaries.summary import Summary, load_summary_index
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.spans import overlaps

log = structlog.get_logger()

SUMMARIES_DIRECTORY = "summaries"
"""The subdirectory of a store that holds its summaries. No database can have this name."""


@dataclass(slots=True)
class _DatabaseSummaries:
    usable: tuple[Summary, ...] = ()
    """The usable summaries in ascending order of time. They do not overlap."""
    unusable: list[str] = field(default_factory=list)
    """The paths of damaged files, and of those that overlap a usable summary after a crash, until they are removed."""
    compared: tuple[FileSet, Coverage] | None = None
    """The files and the result of the last call of `coverage`, from which the next result is derived."""


class SummaryDirectory:
    """The summaries (files of statistics by series) of all databases of a store.

    Any thread may call `coverage`, and one thread changes the files.

    No catalog names a summary, and no other node gets it. Each one names its data files by their content instead, so it
    can be outdated or missing, but never wrong. The name of a summary is the digest of its bytes, so a reader never
    finds other bytes under a path that it knows.
    """

    def __init__(self, disk: Disk, store_directory: str, cache: ReadCache) -> None:
        self._disk = disk
        self._directory = f"{store_directory}/{SUMMARIES_DIRECTORY}"
        self._cache = cache
        self._lock = RLock()
        self._databases: dict[str, _DatabaseSummaries] = {}
        self._disk_lock = Lock()
        """The lock that is held while a file is written or removed. Readers never wait for it."""
        self.is_closed = False
        self.refused_bytes = 0
        """The size of the last summary if it did not fit on the disk.

        No other summary is computed until that much space is free.
        """

    def close(self) -> None:
        """Stop writing and removing files, because the directory of the store will be removed."""
        with self._disk_lock:
            self.is_closed = True

    def coverage(self, database: str, files: FileSet) -> Coverage:
        """Return at which times the summaries of a database still describe these data files correctly.

        The first call for a database reads the index of each of its summaries.
        """
        with self._lock:
            own = self._loaded(database)
            earlier, coverage = own.compared or (files, NO_COVERAGE)
            if earlier is not files or coverage.summaries is not own.usable:
                coverage = coverage.updated(own.usable, earlier, files)
            own.compared = files, coverage
            return coverage

    def add(self, database: str, data: bytes) -> None:
        """Write a summary, and remove the summaries whose time ranges it overlaps.

        Nothing is written once the directory is closed. If the new summary cannot be opened, the overlapped ones stay.
        """
        path = f"{self._directory}/{database}/{digest_of(data).hex()}"
        self.remove_unusable(database)
        with self._disk_lock:
            if self.is_closed:
                return
            self._disk.write_durably(path, data)
        summary = self._opened(database, path)
        with self._lock:
            own = self._loaded(database)
            if summary is None:
                own.unusable.append(path)
                return
            replaced = [each for each in own.usable if overlaps(each.index, summary.index)]
            kept = [each for each in own.usable if each not in replaced]
            own.usable = tuple(sorted([*kept, summary], key=lambda each: each.index.first))
        for each in replaced:
            if each.path != path:
                self._remove(self._disk.remove, each.path)

    def remove(self, database: str, summary: Summary) -> None:
        with self._lock:
            own = self._loaded(database)
            own.usable = tuple([each for each in own.usable if each is not summary])
        self._remove(self._disk.remove, summary.path)

    def remove_unusable(self, database: str) -> None:
        with self._lock:
            own = self._loaded(database)
            paths, own.unusable = own.unusable, []
        for path in paths:
            self._remove(self._disk.remove, path)

    def keep_only(self, databases: list[str]) -> None:
        """Remove the summaries of all databases except these, because the others were dropped or have moved away."""
        with self._lock:
            self._databases = {name: self._databases[name] for name in databases if name in self._databases}
        for database in sorted(set(self._disk.list_directory(self._directory)).difference(databases)):
            self._remove(self._disk.remove_directory, f"{self._directory}/{database}")

    def _remove(self, remove: Callable[[str], None], path: str) -> None:
        with self._disk_lock:
            if not self.is_closed:
                remove(path)

    def _loaded(self, database: str) -> _DatabaseSummaries:
        own = self._databases.get(database)
        if own is None:
            own = self._databases[database] = self._load(database)
        return own

    def _load(self, database: str) -> _DatabaseSummaries:
        directory = f"{self._directory}/{database}"
        paths = [f"{directory}/{name}" for name in self._disk.list_directory(directory)]
        opened = filter(None, map(partial(self._opened, database), paths))
        usable: list[Summary] = []
        for summary in sorted(opened, key=lambda each: each.index.first):
            # A crash may have left a summary beside the one that replaces it. Either of them is right.
            if not usable or not overlaps(usable[-1].index, summary.index):
                usable.append(summary)
        unusable = set(paths).difference([summary.path for summary in usable])
        return _DatabaseSummaries(tuple(usable), sorted(unusable))

    def _opened(self, database: str, path: str) -> Summary | None:
        try:
            index = load_summary_index(self._disk, path)
        except (Corruption, MalformedInput, FileNotFoundError) as error:
            _log_damage(path, error)
            return None
        return Summary(self._disk, path, index, self._cache, partial(self._stop_using, database))

    def _stop_using(self, database: str, summary: Summary, error: Exception) -> None:
        with self._lock:
            own = self._loaded(database)
            if summary in own.usable:  # Otherwise it was removed while a query read it.
                _log_damage(summary.path, error)
                own.usable = tuple([each for each in own.usable if each is not summary])
                own.unusable.append(summary.path)


def _log_damage(path: str, error: Exception) -> None:
    # The advice of a `Corruption` is meant for files that cannot be made again.
    why = error.what if isinstance(error, Corruption) else str(error)
    log.warning("summary_damaged", path=path, why=why, remedy="none is needed: the node writes it again")
