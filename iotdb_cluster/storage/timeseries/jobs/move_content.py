"""Describes the databases that one store sends to another when slots move.

A member of the source offers its files and a `MoveContent`. The members of the target pull the files. They add the
databases to their own when they apply the install entry. Numbers of deletions, versions of files and the order of
creation are valid in one store only, so `translated` adapts them.
"""

from bisect import bisect_right
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache
from itertools import accumulate

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion, concerns
from iotdb_cluster.storage.timeseries.parquet.manifest import (
    MANIFEST_VERSION,
    OLDEST_FIRST,
    DatabaseContent,
    DataFile,
    Manifest,
)
from iotdb_cluster.types.buckets import Buckets, is_in
from iotdb_cluster.types.formats import MINIMUM_FORMAT, Feature, supports
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.paths import is_prefix, nodes_of


@dataclass(frozen=True, slots=True)
class MoveContent:
    """The databases that the source of a move sends, as they were after its log entry `covered`.

    If `covered` has reached the *fence*, the entry that stops writes to them, this is their final state. `deletions`
    affect only these databases and have the source's numbers. Backups describe their parts with this class, too.
    """

    covered: EntryId
    databases: tuple[DatabaseContent, ...] = ()
    deletions: tuple[Deletion, ...] = ()
    version: int = MANIFEST_VERSION
    """The version of the manifest's encoding. It is 1 only in a move that was begun in format 1."""
    format: int = field(default=MINIMUM_FORMAT, compare=False)
    """A format that the source's cluster has reached. It decides how lists of deleted time ranges are encoded."""

    @classmethod
    def of(cls, manifest: Manifest) -> MoveContent:
        return cls(manifest.covered, manifest.databases, manifest.deletions, manifest.version, manifest.format)

    @property
    def paths(self) -> tuple[str, ...]:
        """The databases, ascending."""
        return tuple(database.path for database in self.databases)

    @property
    def files(self) -> tuple[DataFile, ...]:
        """The files of all databases."""
        return tuple(file for database in self.databases for file in database.files)

    @property
    def size_bytes(self) -> int:
        return sum(file.size for file in self.files)

    def without_files(self) -> MoveContent:
        """Return the content without files and deletions, which may differ between the replicas of the source."""
        return replace(self, databases=tuple(replace(each, files=()) for each in self.databases), deletions=())

    def with_files_of(self, own: MoveContent) -> MoveContent | None:
        """Return this content with the files and deletions of `own`, the same move as another replica has it.

        Return None if that replica lacks one of the databases.
        """
        files = {(each.path, each.incarnation): each.files for each in own.databases}
        if any((each.path, each.incarnation) not in files for each in self.databases):
            return None
        databases = tuple(replace(each, files=files[each.path, each.incarnation]) for each in self.databases)
        deletions = tuple(each for each in own.deletions if any(is_prefix(path, each.path) for path in self.paths))
        return replace(self, databases=databases, deletions=deletions, format=own.format)

    def encode(self) -> bytes:
        """Encode the content for an install entry. Equal contents give equal bytes."""
        return self.as_manifest().encode()

    def as_manifest(self) -> Manifest:
        manifest = Manifest(self.covered, b"", self.databases, self.deletions, version=self.version)
        # Replicas may have reached different formats, which must not change the bytes of other contents.
        shares_lists = supports(self.format, Feature.SHARED_TIME_LISTS) and any(each.listed for each in self.deletions)
        return replace(manifest, format=self.format) if shares_lists else manifest

    @staticmethod
    @lru_cache(4)
    def decode(data: bytes) -> MoveContent:
        """Decode the result of `encode`. Raise `MalformedInput` if it is damaged.

        The result is cached, because several steps of a move decode the same log entry.
        """
        content = MoveContent.of(Manifest.decode(data))
        check_digests(content)
        return content


def check_digests(content: MoveContent) -> None:
    """Raise `MalformedInput` if two files would get the same name at the target."""
    for database in content.databases:
        digests = {file.digest for file in database.files}
        if len(digests) < len(database.files):
            raise MalformedInput(f"{database.path}: two files with one digest")


def move_content_of(manifest: Manifest, databases: Iterable[str]) -> MoveContent:
    """Return the content of a move of these databases: their entries in a durable manifest, and their deletions."""
    wanted = set(databases)
    found = tuple(database for database in manifest.databases if database.path in wanted)
    deletions = tuple(
        replace(deletion, path=narrowed(deletion.path, database.path))
        for deletion in manifest.deletions
        for database in found
        if concerns(deletion, database.path)
    )
    return MoveContent(manifest.covered, found, deletions, format=manifest.format)


def of_buckets(content: MoveContent, buckets: Mapping[str, Buckets | None]) -> MoveContent:
    """Keep only the series and deletions of some buckets (hash partitions) of each database. The files all stay."""
    databases: list[DatabaseContent] = []
    deletions: list[Deletion] = []
    for database in content.databases:
        kept = buckets[database.path]
        runs = [
            run._replace(devices=tuple([each for each in run.devices if is_in(each, kept)])) for run in database.runs
        ]
        databases.append(replace(database, runs=tuple([run for run in runs if run.devices])))
        for each in (each for each in content.deletions if is_prefix(database.path, each.path)):
            common = each.buckets if kept is None else kept if each.buckets is None else kept & each.buckets
            deletions += [] if common == frozenset() else [replace(each, buckets=common)]
    deletions.sort(key=lambda deletion: deletion.number)
    return replace(content, databases=tuple(databases), deletions=tuple(deletions))


def narrowed(pattern: str, database: str) -> str:
    """Restrict a path pattern to a database, by replacing the pattern's first names with the database's path."""
    below = nodes_of(pattern)[len(nodes_of(database)) :]
    return ".".join((database, *below))


def staged_name(move: int, file: DataFile) -> str:
    """Return the name that a moved file has at the target: the number of the move and the file's digest.

    Its original name would not do, because the members of the source use different names.
    """
    return f"{move_prefix(move)}{file.digest.hex()}.parquet"


def with_staged_names(move: int, content: MoveContent) -> MoveContent:
    """The same content, with the names that its files have at the target."""

    def renamed(file: DataFile) -> DataFile:
        name = staged_name(move, file)
        return file if file.name == name else replace(file, name=name)

    databases: list[DatabaseContent] = []
    for database in content.databases:
        files = sorted(map(renamed, database.files), key=OLDEST_FIRST)
        databases.append(replace(database, files=tuple(files)))
    return replace(content, databases=tuple(databases))


def move_prefix(move: int) -> str:
    return f"move-{move}-"


def move_of(name: str) -> int | None:
    """Return the number of the move that brought a file, complete or not. Return None for the group's own files."""
    word, _, rest = name.partition("-")
    number = rest.partition("-")[0]
    return int(number) if word == "move" and number.isascii() and number.isdigit() else None


@dataclass(frozen=True, slots=True)
class TranslatedMove:
    """The content of a move, with its versions, deletions and series renumbered for the target."""

    databases: tuple[DatabaseContent, ...]
    deletions: tuple[Deletion, ...]


def translated(content: MoveContent, move: int, next_deletion: int, next_created: int) -> TranslatedMove:
    """Renumber the content of a move for a store whose next deletion and next series get these numbers.

    Each deletion affects the same files as at the source. Files get versions up to 0, so they are older than all files
    that the target flushes itself.
    """
    deletions = sorted(content.deletions, key=lambda deletion: (deletion.number, deletion.path))
    numbers = [deletion.number for deletion in deletions]
    versions = sorted({file.version for file in content.files})
    ages = {version: place - len(versions) + 1 for place, version in enumerate(versions)}
    runs = sorted((run for database in content.databases for run in database.runs), key=lambda run: run.created)
    starts = accumulate([run.size for run in runs], initial=next_created)
    places = dict(zip([run.created for run in runs], starts, strict=False))

    def file_here(file: DataFile) -> DataFile:
        carried_out = bisect_right(numbers, file.clean)
        return replace(
            file,
            name=staged_name(move, file),
            version=ages[file.version],
            clean=next_deletion - 1 + carried_out,
        )

    databases: list[DatabaseContent] = []
    for database in content.databases:
        own = tuple([run._replace(created=places[run.created]) for run in database.runs])
        files = sorted(map(file_here, database.files), key=OLDEST_FIRST)
        databases.append(replace(database, runs=own, files=tuple(files)))
    renumbered = tuple(replace(deletion, number=next_deletion + place) for place, deletion in enumerate(deletions))
    return TranslatedMove(tuple(databases), renumbered)


def check_narrow(content: MoveContent) -> None:
    """Raise `MalformedInput` if a deletion affects more than the databases of the content."""
    for deletion in content.deletions:
        if not any(is_prefix(path, deletion.path) for path in content.paths):
            raise MalformedInput(f"a deletion of {deletion.path} in a move of {', '.join(content.paths)}")
