"""Opens the stores of fixtures."""

from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.storage.timeseries.store import GroupStore

FIXTURE = "format1-one-files-stopped"


def directory_of(disk):
    (header,) = disk.list_directory("data")
    return f"data/{header}"


def opened(disk, directory=None):
    return GroupStore.open(disk, directory or directory_of(disk), StoreSettings(), lambda work: work())


def stored(disk):
    return {path: disk.read(path) for path in disk.files()}
