"""Snapshots of a store: its state after the log entry `covered`, and the files that belong to it."""

from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

from iotdb_cluster.errors import Corruption, MalformedInput
from iotdb_cluster.storage.timeseries.jobs.flush import Job, StoreDirectory, file_name
from iotdb_cluster.storage.timeseries.memory.deletions import concerns
from iotdb_cluster.storage.timeseries.parquet.catalog import Catalog, save_catalog
from iotdb_cluster.storage.timeseries.parquet.format import FileIndex
from iotdb_cluster.storage.timeseries.parquet.manifest import (
    MANIFEST_VERSION,
    DatabaseContent,
    DataFile,
    Manifest,
)
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess, load_index, verify_footer
from iotdb_cluster.storage.timeseries.pins import Pin
from iotdb_cluster.storage.timeseries.read.database import Indexed
from iotdb_cluster.storage.timeseries.read.deleted_rows import surveyed
from iotdb_cluster.storage.timeseries.schema.file import load_schema, whole_schema, write_schema
from iotdb_cluster.storage.timeseries.schema.tree import SchemaTree
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.schema import TimeseriesSchema


@dataclass(frozen=True, slots=True)
class SnapshotFile:
    """A data file of a snapshot. `path` is relative to the node's directory.

    `has_deletions` is true if the file may contain deleted points.
    """

    path: str
    file: DataFile
    has_deletions: bool
    access: FileAccess = field(compare=False, repr=False)

    @property
    def index(self) -> FileIndex:
        """It may have to be read from the disk. Raise `FileDamaged`."""
        return self.access.index_of(self.file)

    @property
    def start_times(self) -> tuple[tuple[str, int], ...]:
        """The first time of each device, sorted by device."""
        return tuple([(device, first) for device, first, _ in self.index.time_ranges()])

    @property
    def end_times(self) -> tuple[tuple[str, int], ...]:
        """The last time of each device, sorted by device."""
        return tuple([(device, last) for device, _, last in self.index.time_ranges()])

    @property
    def directory_path(self) -> str:
        """`{database}/{name}`. `install` uses it to find the staged file."""
        return self.file.directory_path


@dataclass(frozen=True, slots=True)
class StoreSnapshot:
    """Some or all databases of a store, as they were at the log entry `covered`."""

    manifest: Manifest
    files: tuple[SnapshotFile, ...]
    pins: tuple[Pin, ...] = field(default=(), compare=False)
    """They keep the files on the disk until the snapshot is released."""

    @property
    def covered(self) -> EntryId:
        return self.manifest.covered

    @property
    def databases(self) -> tuple[str, ...]:
        return tuple(database.path for database in self.manifest.databases)

    def schemas(self, database: str) -> tuple[TimeseriesSchema, ...]:
        """The series of one database, by path."""
        found = [each for each in self.manifest.databases if each.path == database]
        return tuple(series.schema for each in found for series in each.series)

    def files_of(self, database: str) -> tuple[SnapshotFile, ...]:
        """The files of one database, oldest first."""
        return tuple(file for file in self.files if file.file.database == database)

    def encode(self) -> bytes:
        """Encode the snapshot without its files, for `decode_snapshot` on another member."""
        return self.manifest.encode()


def decode_snapshot(data: bytes) -> Manifest:
    """Decode the result of `StoreSnapshot.encode`. Raise `MalformedInput` if it is damaged."""
    manifest = Manifest.decode(data)
    if manifest.version != MANIFEST_VERSION:
        raise MalformedInput(f"a snapshot of version {manifest.version}, which its sender should have converted")
    if manifest.schema is not None:
        raise MalformedInput("a snapshot refers to a schema file, which it does not contain")
    return manifest


def snapshot_of(manifest: Manifest, directory: str, access: FileAccess, pins: tuple[Pin, ...]) -> StoreSnapshot:
    """Make a snapshot of a durable manifest, whose files are pinned."""
    files: list[SnapshotFile] = []
    for file in manifest.files:
        files.append(
            SnapshotFile(
                path=f"{directory}/{file.directory_path}",
                file=file,
                access=access,
                has_deletions=any(
                    deletion.hides_in(file.clean, file.min_time, file.max_time) and concerns(deletion, file.database)
                    for deletion in manifest.deletions
                ),
            )
        )
    return StoreSnapshot(manifest, tuple(files), pins)


def restricted(manifest: Manifest, databases: set[str]) -> Manifest:
    kept = tuple(database for database in manifest.databases if database.path in databases)
    deletions = tuple(d for d in manifest.deletions if any(concerns(d, database.path) for database in kept))
    return replace(manifest, databases=kept, deletions=deletions)


@dataclass(slots=True)
class InstallTask:
    """Input and result of an install. `staged` maps the `directory_path` of each received file to its path here."""

    received: Manifest
    staged: Mapping[str, str]
    next_file: int
    ended_moves: tuple[int, ...]
    schema: SchemaTree | None = None
    catalog: Catalog | None = None


class InstallJob(Job):
    """Moves staged files into the group's directory, and makes a manifest durable that names them.

    The staged files must be synced and compared with their checksums. Reading all of them again would take minutes, in
    which the group lacks this member. If the end of one is missing or damaged, the job raises `MalformedInput` before
    it moves a file, and the store does not change.
    """

    def __init__(
        self,
        place: StoreDirectory,
        task: InstallTask,
        access: FileAccess,
        on_finish: Callable[[], None],
        on_end: Callable[[], None],
    ) -> None:
        super().__init__(on_finish, on_end)
        self._place = place
        self._task = task
        self._access = access

    def _work(self) -> None:
        task, disk, directory = self._task, self._place.disk, self._place.directory
        for file in task.received.files:
            path = task.staged.get(file.directory_path)
            if path is None or not disk.exists(path):
                raise MalformedInput(f"the file {file.directory_path} of the snapshot was not staged")
            try:
                verify_footer(disk, path, file)
            except Corruption as error:
                raise MalformedInput(f"a file of the snapshot is damaged: {error}") from error
        next_file = task.next_file
        databases: list[DatabaseContent] = []
        indexes: deque[Indexed] = deque(maxlen=self._place.settings.start_files)
        for database in task.received.databases:
            deletions = [deletion for deletion in task.received.deletions if concerns(deletion, database.path)]
            files: list[DataFile] = []
            for file in database.files:
                # The sender's name may belong to another file here.
                here = replace(file, name=file_name(next_file))
                next_file += 1
                disk.rename(task.staged[file.directory_path], f"{directory}/{here.directory_path}")
                index = _index(disk, directory, here)
                files.append(surveyed(replace(here, facts=None), index, deletions, task.received.next_deletion - 1))
                indexes.append((here, index))
            databases.append(replace(database, files=tuple(files)))
        series = {database.path: database.runs for database in databases}
        schema = write_schema(disk, directory, next_file, whole_schema(series))
        manifest = replace(
            task.received,
            databases=tuple(replace(database, runs=()) for database in databases),
            next_file=next_file + 1,
            ended_moves=task.ended_moves,
            schema=schema,
        )
        task.schema = load_schema(disk, directory, schema)
        task.catalog = save_catalog(disk, directory, Catalog.of(manifest, self._place.settings))
        for file, index in indexes:
            self._access.keep_index(file, index)


def _index(disk: Disk, directory: str, file: DataFile) -> FileIndex:
    try:
        return load_index(disk, directory, file)
    except Corruption as error:
        raise MalformedInput(f"a file of the snapshot is not a data file: {error}") from error
