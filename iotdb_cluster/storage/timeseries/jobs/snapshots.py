"""Snapshots of a store: its state after the log entry `covered`, and the files that belong to it."""

from dataclasses import dataclass, field, replace

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.storage.timeseries.memory.deletions import concerns
from iotdb_cluster.storage.timeseries.parquet.format import FileIndex
from iotdb_cluster.storage.timeseries.parquet.manifest import (
    MANIFEST_VERSION,
    DataFile,
    Manifest,
)
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess
from iotdb_cluster.storage.timeseries.pins import Pin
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
        """The index of the file, which may have to be read from the disk. Raise `FileDamaged`."""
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
        """The path `{database}/{name}` within the store's directory. `install` uses it to find the staged file."""
        return self.file.directory_path


@dataclass(frozen=True, slots=True)
class StoreSnapshot:
    """Some or all databases of a store, as they were at the log entry `covered`."""

    manifest: Manifest
    files: tuple[SnapshotFile, ...]
    pins: tuple[Pin, ...] = field(default=(), compare=False)
    """The holds that keep the snapshot's files on the disk until it is released."""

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


def decode_snapshot(data: bytes) -> Manifest:
    """Decode a snapshot that is a plain manifest. Raise `MalformedInput` if it is damaged."""
    manifest = Manifest.decode(data)
    if manifest.version != MANIFEST_VERSION:
        raise MalformedInput(f"a snapshot of version {manifest.version}, which its sender should have converted")
    if manifest.schema is not None:
        raise MalformedInput("a snapshot refers to a schema file, which it does not contain")
    return manifest


def snapshot_of(manifest: Manifest, directory: str, access: FileAccess, pins: tuple[Pin, ...]) -> StoreSnapshot:
    """Make a snapshot of a durable manifest. `pins` must already keep its files from being removed."""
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
    """Return a manifest with only these databases, and the deletions that concern them."""
    kept = tuple(database for database in manifest.databases if database.path in databases)
    deletions = tuple(d for d in manifest.deletions if any(concerns(d, database.path) for database in kept))
    return replace(manifest, databases=kept, deletions=deletions)
