"""One storage group: its files and points in memory, and consistent views of them for readers."""

from dataclasses import dataclass, field

from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.timeseries.marks import Marks
from iotdb_cluster.timeseries.memory.deletions import LEAST_TIME, NOTHING_DELETED, Deletion
from iotdb_cluster.timeseries.memory.memtable import MemoryTable, Row, SeriesMemory
from iotdb_cluster.timeseries.parquet.format import FileIndex
from iotdb_cluster.timeseries.parquet.manifest import SealedFile
from iotdb_cluster.types.schema import DataType, TimeseriesSchema

Indexed = tuple[SealedFile, FileIndex]


@dataclass(slots=True)
class StorageGroup:
    """The points of one storage group. If it is deleted and created again, it gets a new object.

    Files are sorted by version. From oldest to newest: files, `frozen` (being sealed), `active`.
    """

    path: str
    files: tuple[Indexed, ...] = ()
    frozen: MemoryTable = field(default_factory=MemoryTable)
    active: MemoryTable = field(default_factory=MemoryTable)
    expired: int = NOTHING_DELETED
    """Points up to this time have expired: existing ones are deleted, and new ones are refused."""
    marks: Marks = field(default_factory=Marks)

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
    storage_group: str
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
        return [file.folder_path for file, _ in self.files]


@dataclass(frozen=True, slots=True)
class GroupView:
    """A consistent state of some devices of a storage group: files and rows in memory, oldest first."""

    storage_group: str
    devices: tuple[str, ...]
    files: tuple[Indexed, ...]
    memory: tuple[tuple[DeviceRows | tuple[Row, ...], int], ...]
    """Each with the number of the last deletion before it."""
    deletions: tuple[Deletion, ...]
    """Those that may affect the storage group."""

    @property
    def pinned(self) -> list[str]:
        """The paths of the files that a reader of this view may open."""
        return [file.folder_path for file, _ in self.files]
