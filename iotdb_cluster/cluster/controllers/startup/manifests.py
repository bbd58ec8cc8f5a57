"""Reads the manifests of a node's directory before a start changes anything, and refuses a format that is too new."""

from contextlib import suppress

from iotdb_cluster.cluster.controllers.startup.group_maker import stored_image
from iotdb_cluster.errors import Corruption
from iotdb_cluster.storage.logstore.snapshots import MetaSnapshotFile
from iotdb_cluster.storage.timeseries.parquet.catalog import load_root
from iotdb_cluster.storage.timeseries.parquet.manifest import Manifest
from iotdb_cluster.types.disk import Disk


def read_manifests(disk: Disk) -> dict[str, Manifest]:
    """Return the manifests of all data groups, by directory.

    Raises `ReleaseTooOld` if a manifest or the meta snapshot has a later format. The returned manifests may lack their
    lists of files. Damaged manifests are left out; they are reported or repaired when their group is opened.
    """
    with suppress(Corruption):
        stored_image(MetaSnapshotFile(disk))
    manifests: dict[str, Manifest] = {}
    for header in disk.list_directory("data"):
        with suppress(Corruption):
            manifests[f"data/{header}"] = load_root(disk, f"data/{header}") or Manifest()
    return manifests
