"""One database: its files and points in memory, and consistent views of them for readers."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

import numpy as np

from iotdb_cluster.storage.columns.widening import NONE_WIDENED, WidenedSeries
from iotdb_cluster.storage.timeseries.changed_ranges import ChangedRanges
from iotdb_cluster.storage.timeseries.device_expiry import DeviceExpiry
from iotdb_cluster.storage.timeseries.memory.deletions import NOTHING_DELETED, Deletion
from iotdb_cluster.storage.timeseries.memory.memtable import MemoryBlock, MemoryTable, SeriesMemory, WaitingRows
from iotdb_cluster.storage.timeseries.parquet.format import FileIndex
from iotdb_cluster.storage.timeseries.parquet.manifest import DatabaseContent, DataFile
from iotdb_cluster.types.buckets import BUCKETS
from iotdb_cluster.types.generations import OLD_GENERATION, Generation
from iotdb_cluster.types.lost_files import FileLoss
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.schema import DataType, TimeseriesSchema

Indexed = tuple[DataFile, FileIndex]


@dataclass(slots=True)
class Database:
    """The points of one database. If it is deleted and created again, it gets a new object.

    Files are sorted by version. From oldest to newest: files, `frozen` (being flushed), `active`.
    """

    path: str
    files: tuple[Indexed, ...] = ()
    frozen: MemoryTable = field(default_factory=MemoryTable)
    active: MemoryTable = field(default_factory=MemoryTable)
    expired: int = NOTHING_DELETED
    """Points up to this time have expired: existing ones are deleted, and new ones are refused."""
    device_expiry: DeviceExpiry = field(default_factory=DeviceExpiry)
    changes: ChangedRanges = field(default_factory=ChangedRanges)
    generation: Generation = OLD_GENERATION
    losses: tuple[FileLoss, ...] = ()
    _sizes: tuple[tuple[Indexed, ...], list[int]] | None = None

    @classmethod
    def of(cls, content: DatabaseContent, indexed: Mapping[str, Indexed]) -> "Database":
        """A database of a manifest or a move. `indexed` has its files by path."""
        files = tuple(indexed[file.directory_path] for file in content.files)
        return cls(
            content.path,
            files,
            expired=content.expired,
            device_expiry=content.device_expiry,
            changes=content.changes,
            generation=content.generation,
            losses=content.losses,
        )

    def bare_content(self) -> DatabaseContent:
        """What a manifest says about the database, except for its files and series."""
        return DatabaseContent(
            self.path,
            expired=self.expired,
            device_expiry=self.device_expiry,
            changes=self.changes,
            generation=self.generation,
            losses=self.losses,
        )

    def replace_files(self, before: Iterable[Indexed], after: Iterable[Indexed]) -> None:
        """The result of a job. Files that a move has added since it began stay."""
        known = {file.name for file, _ in before}
        added = [each for each in self.files if each[0].name not in known]
        self.files = tuple(sorted([*after, *added], key=lambda each: each[0].version))

    def bytes_by_bucket(self) -> list[int]:
        """How the bytes of the files are divided among the buckets, judged by their rows."""
        if self._sizes is None or self._sizes[0] is not self.files:
            sizes = [index.bucket_rows[:] * file.size // file.rows for file, index in self.files]
            self._sizes = self.files, sum(sizes, np.zeros(BUCKETS, np.int64)).tolist()
        return self._sizes[1]

    def has_points(self, until: int, since: int = LEAST_TIME) -> bool:
        """True if there may be points from `since` to `until`."""
        in_files = any(file.min_time <= until and since <= file.max_time for file, _ in self.files)
        return bool(self.active) or bool(self.frozen) or in_files

    def file_bytes_within(self, since: int, until: int) -> int:
        """The size of the files that have only points from `since` to `until`."""
        return sum(file.size for file, _ in self.files if since <= file.min_time and file.max_time <= until)


@dataclass(frozen=True, slots=True)
class SeriesView:
    """A consistent state of one series: files and memory tables, oldest first, and the deletions that affect it."""

    path: str
    database: str
    device: str
    measurement: str
    schema: TimeseriesSchema
    files: tuple[Indexed, ...]
    memory: tuple[SeriesMemory, ...]
    deletions: tuple[Deletion, ...]

    @property
    def data_type(self) -> DataType:
        return self.schema.data_type

    @property
    def pinned(self) -> list[str]:
        """The paths of the files that a reader of this view may open."""
        return [file.directory_path for file, _ in self.files]


@dataclass(frozen=True, slots=True)
class DatabaseView:
    """A consistent state of some devices of a database: files and rows in memory, oldest first."""

    database: str
    devices: tuple[str, ...]
    files: tuple[Indexed, ...]
    memory: tuple[MemoryBlock | WaitingRows, ...]
    deletions: tuple[Deletion, ...]
    """Those that may affect the database."""
    widened: WidenedSeries = NONE_WIDENED

    @property
    def pinned(self) -> list[str]:
        """The paths of the files that a reader of this view may open."""
        return [file.directory_path for file, _ in self.files]
