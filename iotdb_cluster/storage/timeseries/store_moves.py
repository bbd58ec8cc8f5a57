"""Tracks the slot moves into one store: their staged files, and installed files that no manifest names yet.

A *move* transfers databases, or some *buckets* (hash partitions) of them, from one data group to another. The target
first *stages* the files, which means that it fetches them to its disk. An entry of its log then *installs* them, which
makes them part of the store.

An installed move is only in memory, but its files are durable and its entry is in the log. After a crash, the replay of
the entry finds the files again. The first manifest that covers the entry names them. The other files of a move are
removed only after a manifest covers its end, because a replay may need them until then.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from math import ceil, inf
from threading import Lock

from iotdb_cluster.columns.widening import WidenedSeries
from iotdb_cluster.errors import Busy, DiskNearlyFull
from iotdb_cluster.storage.timeseries.history.checksum_cache import ChecksumCache
from iotdb_cluster.storage.timeseries.history.checksums import PeriodChecksums
from iotdb_cluster.storage.timeseries.jobs.format_1 import converted_move
from iotdb_cluster.storage.timeseries.jobs.job import StoreDirectory
from iotdb_cluster.storage.timeseries.jobs.move_content import (
    MoveContent,
    TranslatedMove,
    check_narrow,
    move_content_of,
    of_buckets,
    staged_name,
    translated,
)
from iotdb_cluster.storage.timeseries.jobs.move_seal import decode_seal
from iotdb_cluster.storage.timeseries.jobs.move_staging import MOVES_DIRECTORY, MoveStaging, recorded_moves
from iotdb_cluster.storage.timeseries.jobs.snapshots import StoreSnapshot
from iotdb_cluster.storage.timeseries.parquet.file_facts import FileFacts
from iotdb_cluster.storage.timeseries.parquet.manifest import MANIFEST_VERSION, DatabaseContent, DataFile, Manifest
from iotdb_cluster.storage.timeseries.parquet.reader import verify_file
from iotdb_cluster.storage.timeseries.parquet.usable import check_footer
from iotdb_cluster.storage.timeseries.read.deleted_rows import hiding_in, surveyed, uncounted
from iotdb_cluster.storage.timeseries.schema.file import runs_in
from iotdb_cluster.storage.timeseries.schema.tree import SchemaTree
from iotdb_cluster.storage.timeseries.state import StoreState
from iotdb_cluster.types.buckets import Buckets, is_in
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import LogIndex
from iotdb_cluster.types.paths import is_prefix


@dataclass(frozen=True, slots=True)
class MoveOffer:
    """What a source store offers for a move: the content, and a snapshot that keeps its files until `release`."""

    content: MoveContent
    snapshot: StoreSnapshot

    @classmethod
    def of(cls, snapshot: StoreSnapshot, parts: Mapping[str, Buckets | None], schema: SchemaTree) -> MoveOffer:
        """Build the offer for some databases or buckets of a snapshot.

        `parts` gives the moving buckets (hash partitions) by database, or None for a whole database. Raises `Busy`
        while these buckets may share files with other buckets.
        """
        own = own_files(snapshot.manifest.files, parts).__contains__
        content = of_buckets(move_content_of(snapshot.manifest, snapshot.databases), parts)
        databases = tuple(
            replace(each, files=tuple(filter(own, each.files)), runs=runs_in(schema, each.path, parts[each.path]))
            for each in content.databases
        )
        return cls(replace(content, databases=databases), snapshot)


def own_files(files: Iterable[DataFile], parts: Mapping[str, Buckets | None], room: float = inf) -> set[DataFile]:
    """Return the files that hold the data of a move. Raises `Busy` if a file also holds buckets that do not move.

    `parts` gives the moving buckets (hash partitions) by database, or None for a whole database.

    `Busy` is also raised while the buckets of a file are unknown, unless its whole database moves. Raises
    `DiskNearlyFull` if a file with both moving and other buckets is larger than `room`. It will not be split then, so
    the move should take another source.
    """
    found = set()
    for file in (file for file in files if file.database in parts):
        buckets = parts[file.database]
        if buckets is None or (file.facts is not None and file.facts.shares.lie_in(buckets)):
            found.add(file)
        elif file.facts is None:
            raise Busy(f"the files of {file.database} are still being read to find their buckets")
        elif not buckets.isdisjoint(file.facts.shares.buckets):
            if file.size <= room:
                raise Busy(f"the files of {file.database} are still being divided for the move")
            raise DiskNearlyFull(
                f"a file of {file.database} must be divided for the move, "
                f"and the disk lacks {ceil((file.size - room) / MIB)} MB for that: make room"
            )
    return found


def widened_in(widened: WidenedSeries, parts: Mapping[str, Buckets | None]) -> WidenedSeries:
    """Return those series with a widened data type that belong to a move.

    `parts` gives the moving buckets (hash partitions) by database, or None for a whole database.

    The series of other buckets are left out, because their widening must not invalidate a saved checksum.
    """
    return WidenedSeries(
        {
            device: keys
            for device, keys in widened.of_device.items()
            if any(is_prefix(path, device) and is_in(device, buckets) for path, buckets in parts.items())
        }
    )


def _without_leftovers(moved: Iterable[DatabaseContent], here: StoreState) -> list[DatabaseContent]:
    """Return the moved databases that should be installed, and drop the store's older ones that they replace.

    A database's *incarnation* tells it from earlier ones with its path. Of two incarnations with overlapping paths,
    the older one was left behind by an interrupted DROP of format 4. If the two were mixed, the later removal of the
    older one would delete points of the newer one.
    """
    living = []
    for database in moved:
        near = here.incarnations_near(database.path)
        if all(incarnation <= database.incarnation for incarnation in near.values()):
            living.append(database)
            for path in (path for path, incarnation in near.items() if incarnation < database.incarnation):
                here.drop(path)
    return living


def _with_facts(move: TranslatedMove, facts: Mapping[tuple[str, bytes], FileFacts | None]) -> TranslatedMove:
    """Return the move with the `FileFacts` of each file attached, which `facts` has by database and digest.

    The rows that the move's deletions hide are not counted here. A background job (`SurveyJob`) does that later.
    """

    def completed(file: DataFile) -> DataFile:
        file = replace(file, facts=facts[file.database, file.digest])
        return uncounted(file) if hiding_in(file, move.deletions) else file

    databases = [replace(database, files=tuple(map(completed, database.files))) for database in move.databases]
    return replace(move, databases=tuple(databases))


class StoreMoves:
    """Keeps, verifies and installs the files that moves bring into one store from other data groups.

    Outside of a turn, callers may only work on staged files, such as to verify or compare them.
    """

    def __init__(self, place: StoreDirectory) -> None:
        self._place = place
        self._disk = place.disk
        self._directory = place.directory
        self._converted: dict[MoveContent, MoveContent] = {}
        self._conversion_lock = Lock()
        self._facts: dict[int, dict[tuple[str, bytes], FileFacts | None]] = {}
        """For each move, the `FileFacts` of the files that were verified since the start, by database and digest."""
        self._checksums: dict[int, ChecksumCache] = {}
        """For each move, the cached checksums of its staged files.

        These checksums are never saved. They are kept apart because the store's own cache forgets all checksums of
        files that are not in the store.
        """
        self._installed: dict[str, tuple[DataFile, LogIndex]] = {}
        """Files that no manifest names yet, by their paths in the directory, each with the index of its install entry.
        """
        self._ended: set[int] = set()

    @property
    def ended(self) -> tuple[int, ...]:
        """The moves that have ended and may still have files here."""
        return tuple(sorted(self._ended))

    def staging(self, move: int) -> MoveStaging:
        """Return access to the files that were fetched for a move, also before the node's last restart."""
        return MoveStaging(self._disk, self._directory, move, self._place.empty_directories.lock)

    def staged(self) -> list[int]:
        """Return the numbers of the moves for which files were fetched, also before the node's last restart."""
        return recorded_moves(self._disk, self._directory)

    def checksums_of(self, move: int, database: str, widened: WidenedSeries) -> PeriodChecksums:
        """Return the source of period checksums for a move's staged files of one database.

        Damage in these files is no damage of the store. Any thread but the runtime's may call this method.
        """
        cache = self._checksums.setdefault(move, ChecksumCache(self._disk, f"{self._directory}/{MOVES_DIRECTORY}"))
        place = StoreDirectory(self._disk, self._directory, self._place.settings)
        return PeriodChecksums(place, cache, database, widened)

    def prepare(self, move: int, content: MoveContent) -> None:
        """Verify a move's files that were not verified yet, so that the install need not read any.

        The files must have been fetched completely.

        Raise `MalformedInput` if a deletion affects other databases, and `Corruption` for a damaged file.
        """
        check_narrow(content)
        for file in self.unprepared(move, self._current(move, content)):
            self.prepare_file(move, file)

    def unprepared(self, move: int, content: MoveContent) -> list[DataFile]:
        known = self._facts.get(move, {})
        return [file for file in content.files if (file.database, file.digest) not in known]

    def prepare_file(self, move: int, file: DataFile) -> None:
        """Verify one fetched file of a move, and remember its `FileFacts`. The file must be in the present format.

        Raises `Corruption` if the file is missing or damaged.
        """
        staged = replace(file, name=staged_name(move, file), facts=None)
        verify_file(self._disk, f"{self._directory}/{staged.directory_path}", staged)
        index = check_footer(self._disk, self._directory, staged)
        self._facts.setdefault(move, {})[file.database, file.digest] = surveyed(staged, index).facts

    def _current(self, move: int, content: MoveContent) -> MoveContent:
        """Return the content of a move in the current format. The files of a move of format 1 are converted once."""
        if content.version == MANIFEST_VERSION:
            return content
        with self._conversion_lock:
            if content not in self._converted:
                self._converted[content] = converted_move(self._place, move, content)
            return self._converted[content]

    def install(self, move: int, content: MoveContent, here: StoreState, spread: Collection[str], at: LogIndex) -> None:
        """Apply the log entry with the index `at`, which adds the databases of a move to the state `here`.

        A database that is already here gets more data only if it is in `spread`, the sharded databases.

        Raise `Corruption` for a missing or damaged file, because the files had to be durable before the entry. Files
        that were verified before are not checked again.
        """
        living = _without_leftovers(content.databases, here)
        new = tuple(database for database in living if database.path in spread or database.path not in here.databases)
        deletions = tuple(d for d in content.deletions if any(is_prefix(database.path, d.path) for database in new))
        content = self._current(move, replace(content, databases=new, deletions=deletions))
        self.prepare(move, content)
        result = translated(content, move, here.next_deletion, here.schema.next_created)
        result = _with_facts(result, self._facts.get(move, {}))
        here.install(result)
        self._installed.update({file.directory_path: (file, at) for each in result.databases for file in each.files})

    @property
    def unnamed_databases(self) -> set[str]:
        """The databases with files that a move has installed, but that no saved manifest lists yet."""
        return {file.database for file, _ in self._installed.values()}

    def take_covered(self, manifest: Manifest) -> list[DataFile]:
        """Return the moved files whose install entry a new manifest covers, and stop tracking them as unsaved.

        The manifest names those of them that are still needed.
        """
        covered = [file for file, at in self._installed.values() if at <= manifest.covered.index]
        for file in covered:
            del self._installed[file.directory_path]
        return covered

    def end(self, move: int) -> None:
        """Record that the end of a move was applied. Its staged files are removed after the next flush."""
        self._facts.pop(move, None)
        self._checksums.pop(move, None)
        self._ended.add(move)
        MoveContent.decode.cache_clear()
        decode_seal.cache_clear()

    def remover(self, manifest: Manifest, kept: Callable[[], set[str]]) -> Callable[[], None] | None:
        """Return a function that removes the unused files of the moves whose end a durable manifest covers.

        `kept` returns the paths that are still in use. The result is None if no such move has ended.
        """
        over = sorted(self._ended.intersection(manifest.ended_moves))
        if not over:
            return None
        self._ended.difference_update(over)
        every = frozenset(kept() | self._installed.keys())

        def remove() -> None:
            for move in over:
                self.staging(move).remove(every)

        return remove
