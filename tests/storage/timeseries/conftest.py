"""A store over a disk in memory, and what fills it."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from iotdb_cluster.storage.timeseries.jobs.snapshots import StoreSnapshot
from iotdb_cluster.storage.timeseries.parquet.format import FileIndex
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.plans import SetStorageGroupPlan
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import create

DIRECTORY = "data/7"


def run(job: Any) -> None:
    try:
        job.run()
    finally:
        job.finish()


class Bench:
    """A store with its disk; `write` logs one plan after the other."""

    def __init__(self, disk: Any, settings: StoreSettings) -> None:
        self.disk = disk
        self.settings = settings
        self.index = 0
        self.store = self.opened()

    def opened(self) -> GroupStore:
        return GroupStore.open(self.disk, DIRECTORY, self.settings, lambda action: action())

    def reopen(self) -> None:
        self.store = self.opened()

    def write(self, *plans: Any) -> None:
        for plan in plans:
            self.index += 1
            self.store.apply(EntryId(1, self.index), plan)

    def device(self, path: str, **types: DataType) -> None:
        """A device in database `root.database`."""
        self.write(SetStorageGroupPlan("root.sg"), *(create(f"{path}.{name}", of) for name, of in types.items()))

    @property
    def files(self) -> set[str]:
        """The manifest and the files with points; the schema has a file besides, whose name changes."""
        schemas = {name for name in self.disk.files if "/schema-" in name}
        assert len(schemas) <= 1
        return set(self.disk.files) - schemas

    def flush(self) -> None:
        run(self.store.jobs.begin_flush(EntryId(1, self.index), b""))

    @property
    def indexes(self) -> list[FileIndex]:
        """The index of each data file, oldest first."""
        with self.store_snapshot() as snapshot:
            return [file.index for file in snapshot.files]

    @property
    def data_paths(self) -> list[str]:
        """The paths of the data files on the disk."""
        with self.store_snapshot() as snapshot:
            return [file.path for file in snapshot.files]

    @contextmanager
    def store_snapshot(self) -> Iterator[StoreSnapshot]:
        snapshot = self.store.snapshots.take()
        yield snapshot
        self.store.snapshots.release(snapshot)

    def compact(self) -> bool:
        job = self.store.jobs.begin_compaction()
        if job is None:
            return False
        run(job)
        return True


@pytest.fixture
def bench() -> Bench:
    return Bench(MemoryDisk(), StoreSettings(rows_per_row_group=100))


@pytest.fixture
def bench_over() -> Callable[..., Bench]:
    """A bench over a given disk, or with other settings."""

    def make(disk: Any = None, **settings: Any) -> Bench:
        return Bench(disk or MemoryDisk(), StoreSettings(**settings))

    return make
