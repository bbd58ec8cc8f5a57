"""Describes the stored data of one store by periods and checksums, for copies and comparisons between replicas.

A *period* is a set of data files of one database whose time ranges overlap. Replicas compare the checksums of their
periods to find out where they differ, and copy only those periods. A *dispute* is a time range in which two replicas
have been found to differ.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace

import numpy as np

from iotdb_cluster.columns.values import TIME
from iotdb_cluster.columns.widening import WidenedSeries
from iotdb_cluster.errors import Corruption
from iotdb_cluster.storage.timeseries.history.checksum_cache import ChecksumCache
from iotdb_cluster.storage.timeseries.history.checksums import PeriodChecksums
from iotdb_cluster.storage.timeseries.history.disputes import Disputes
from iotdb_cluster.storage.timeseries.history.periods import Period, deletions_of, periods_from, periods_of
from iotdb_cluster.storage.timeseries.history.tested_files import TestedFiles
from iotdb_cluster.storage.timeseries.history.undecided import UndecidedNotes
from iotdb_cluster.storage.timeseries.jobs.job import StoreDirectory
from iotdb_cluster.storage.timeseries.jobs.leftovers import SEEN_LOSSES_FILE
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion, DeletionList
from iotdb_cluster.storage.timeseries.memory.memtable import MemoryBlock, WaitingRows
from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile, Manifest
from iotdb_cluster.storage.timeseries.pins import Pin
from iotdb_cluster.storage.timeseries.read.database import Database
from iotdb_cluster.storage.timeseries.state import StoreState
from iotdb_cluster.types.damage import may_exist, read_stored
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.precision import GREATEST_TIME
from iotdb_cluster.types.spans import Span, SpanLike
from iotdb_cluster.types.unknown_ranges import UnknownCause, UnknownRange

RECENT_DELETIONS = 128
"""The number of deletions that are remembered for replicas that have missed them.

Every job writes them with the catalog.
"""

MEMORY_SPANS = 64
"""The maximum number of time ranges by which the rows in memory are described."""


def recent_deletions(manifest: Manifest, deletions: Sequence[Deletion]) -> tuple[Deletion, ...]:
    """Return the latest deletions, which the next flush after `manifest` saves for replicas that have missed them.

    Each expiry replaces the one before it, so expiries displace few other deletions. Lists of time ranges are left
    out, because every later catalog would have to repeat them.
    """
    new = [each for each in deletions if each.number >= manifest.next_deletion and each.listed is None]
    if not new:
        return manifest.recent_deletions
    candidates = list(enumerate([*manifest.recent_deletions, *new], 1))
    if len(new) >= RECENT_DELETIONS:
        candidates = candidates[-RECENT_DELETIONS:]  # The store has already dropped those that a later one includes.
    numbered = [replace(each, number=number) for number, each in candidates]
    return DeletionList(numbered).all()[-RECENT_DELETIONS:]


@dataclass(frozen=True, slots=True)
class PresentDatabase:
    """The state of a database after the last applied entry. It never changes, so any thread may use it."""

    owner: Database
    files: FileSet
    all_deletions: tuple[Deletion, ...]
    next_deletion: int
    widened: WidenedSeries
    memory: tuple[MemoryBlock | WaitingRows, ...]
    expiry_times: frozenset[int]

    def periods_from(self, time: int) -> Iterator[Period]:
        """Yield the database's periods (sets of files with overlapping times) that end at or after `time`.

        The first period may begin before that time, and then it may lack some of its files.
        """
        return periods_from(self.files, deletions_of(self.owner.path, self.all_deletions), time)

    def periods_within(self, first: int, last: int) -> list[Period]:
        """Return the periods (sets of files with overlapping times) that reach into a time range.

        Each period gets extra deletions that hide all its points outside of the range.
        """
        path = self.owner.path
        files = self.files.between(first, last)
        number = max([self.next_deletion, *(file.clean + 1 for file in files)])
        outside = Deletion(number, path, first - 1), Deletion(number + 1, path, GREATEST_TIME, since=last + 1)
        return list(periods_of(files, [*deletions_of(path, self.all_deletions), *outside]))

    def has_only_got_rows_since(self, earlier: PresentDatabase) -> bool:
        """Return True if the only changes since the `earlier` state are new rows that are still in memory."""
        is_same = self.owner is earlier.owner and self.files is earlier.files
        is_widened = self.widened.of_device != earlier.widened.of_device
        return is_same and self.next_deletion == earlier.next_deletion and not is_widened

    def has_rows_in_memory(self, first: int, last: int) -> bool:
        """Return True if rows in memory may lie in this time range, judging by `memory_spans`."""
        return any(since <= last and first <= until for since, until in self.memory_spans())

    def memory_spans(self) -> list[Span]:
        """Return ascending time ranges that cover all rows in memory.

        They leave out the longest gaps, so that a few late rows cover little time.
        """
        of_parts = [part.rows.times if isinstance(part, MemoryBlock) else part.times for part in self.memory]
        times = np.unique(np.concatenate([np.zeros(0, TIME), *of_parts], dtype=TIME))
        if not len(times):
            return []
        # Unsigned, because the difference of two times may exceed 63 bits.
        gaps = np.diff(times.view(np.uint64))
        ends = np.sort(np.argsort(gaps, kind="stable")[-(MEMORY_SPANS - 1) :])
        firsts = [int(times[0]), *times[ends + 1].tolist()]
        lasts = [*times[ends].tolist(), int(times[-1])]
        return list(zip(firsts, lasts, strict=True))


def _stored_ids(disk: Disk, path: str) -> frozenset[bytes]:
    """Read a file with ids in hex. If it is damaged, the work that it records is simply done again."""
    with suppress(Corruption, ValueError):
        if may_exist(disk, path):
            return frozenset(map(bytes.fromhex, read_stored(disk, path).decode().split()))
    return frozenset()


class StoreHistory:
    """Provides a store's periods, their checksums, and the time ranges in which other replicas differ from it.

    A period is a set of data files with overlapping times. Any thread may call this class. `present` is quick enough
    for the node's event loop, but computing checksums is not.
    """

    def __init__(self, place: StoreDirectory, state: StoreState, unpin: Callable[[Sequence[Pin]], None]) -> None:
        self._place = place
        self._state = state
        self._unpin = unpin
        self.cache = ChecksumCache(place.disk, place.directory)
        self.tested = TestedFiles(self.cache)
        self.disputes = Disputes(place.disk, place.directory)
        self.undecided = UndecidedNotes(place.disk, place.directory)
        self.knows_incarnations = True
        """True if the incarnation of each database is known: the number that tells it from earlier ones with its path.

        The incarnations are lost with the catalog, because no data file records them.
        """
        self.usable_earlier_files: dict[str, bool] = {}
        """The test result of each data file from before this node rejoined, by path.

        A copy may link such a file instead of fetching it only if it has passed.
        """
        self._copies: list[object] = []
        self.seen_losses = _stored_ids(place.disk, f"{place.directory}/{SEEN_LOSSES_FILE}")
        """The ids of other replicas' lost files for which this store's files of the same times were kept aside."""
        self.foreign_losses: set[bytes] = set()
        """The ids of lost files whose database was neither in this store nor in its log when they became known."""

    @property
    def directory(self) -> str:
        return self._place.directory

    def note_seen_loss(self, loss_id: bytes) -> None:
        """Add an id to `seen_losses`, durably. Only one thread may call this."""
        seen = self.seen_losses | {loss_id}
        lines = "".join(f"{each.hex()}\n" for each in sorted(seen))
        self._place.disk.write_durably(f"{self.directory}/{SEEN_LOSSES_FILE}", lines.encode())
        self.seen_losses = seen

    def has_rows_in_memory(self, database: str, spans: Iterable[SpanLike]) -> bool:
        """Tell whether a database may have rows in one of these time ranges that are in no file yet."""
        present = self.present(database)
        return present is not None and any(present.has_rows_in_memory(span.first, span.last) for span in spans)

    def checksums_of(self, database: str, widened: WidenedSeries) -> PeriodChecksums:
        return PeriodChecksums(self._place, self.cache, database, widened)

    def staged_checksums_of(self, directory: str, database: str, widened: WidenedSeries) -> PeriodChecksums:
        """Return the source of period checksums for a database's files that were fetched into another directory."""
        place = StoreDirectory(self._place.disk, directory, self._place.settings)
        return PeriodChecksums(place, self.cache, database, widened)

    def place_at(self, directory: str, file_format: int) -> StoreDirectory:
        """Return a `StoreDirectory` for a job that writes this store's files into another directory."""
        return StoreDirectory(self._place.disk, directory, replace(self._place.settings, format=file_format))

    def unknown_ranges(self, manifest: Manifest) -> tuple[UnknownRange, ...]:
        """Return the time ranges that other replicas must not copy from this store.

        Their files are damaged, or a majority of the replicas has other points there. An offer of a snapshot names
        these ranges.
        """
        outvoted = [
            UnknownRange(database.path, span.first, span.last, UnknownCause.OUTVOTED)
            for database in manifest.databases
            for span in self.disputes.verdict_on(database.path).outvoted
        ]
        return tuple(sorted([*self.damaged_ranges(manifest.files), *outvoted]))

    def damaged_ranges(self, files: Iterable[DataFile]) -> set[UnknownRange]:
        health = self._place.health
        ranges: set[UnknownRange] = set()
        for file in files if health.damaged else ():
            if file.directory_path in health.damaged:
                cause = UnknownCause.INVALID if file.directory_path in health.invalid else UnknownCause.DECAYED
                ranges.add(UnknownRange(file.database, file.min_time, file.max_time, cause, file.digest))
        return ranges

    def present(self, path: str) -> PresentDatabase | None:
        """Return the present state of a database, or None if it is not here.

        Its files may be removed at any time. Use `pinned` to keep them.
        """
        with self._state.lock:
            return self._present(path)

    @contextmanager
    def pinned(self, path: str) -> Iterator[PresentDatabase | None]:
        with self._state.lock:
            present = self._present(path)
            pins = [] if present is None else [present.files]
            self._state.pins.add(pins)
        try:
            yield present
        finally:
            self._unpin(pins)

    def _present(self, path: str) -> PresentDatabase | None:
        state = self._state
        database = state.databases.get(path)
        if database is None:
            return None
        memory = (*database.frozen.open_parts(), *database.active.open_parts())
        deletions = state.deletions.all()
        return PresentDatabase(
            database,
            database.files,
            deletions,
            state.next_deletion,
            state.schema.widened,
            memory,
            database.expiry_times,
        )

    @property
    def is_copying(self) -> bool:
        """True while a copy from another replica relies on the present files.

        Compaction waits then, except to split files for a move that has stopped writes.
        """
        return bool(self._copies)

    @contextmanager
    def copying(self) -> Iterator[None]:
        copy = object()
        self._copies.append(copy)
        try:
            yield
        finally:
            self._copies.remove(copy)

    def close(self) -> None:
        self.cache.close()
        self.disputes.close()
