"""Reads the manifest of a store that is not open."""

from iotdb_cluster.storage.timeseries.parquet.catalog import Catalog, load_stored
from iotdb_cluster.storage.timeseries.parquet.manifest import Manifest
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.disk import Disk


def load_manifest(disk: Disk, directory: str) -> Manifest | None:
    """Load the manifest of a group's directory with all files, or return None.

    Raise `Corruption` or `ReleaseTooOld`.
    """
    stored = load_stored(disk, directory, StoreSettings())
    return stored.plain() if isinstance(stored, Catalog) else stored
