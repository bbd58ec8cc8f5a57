"""Keeps a node in the cluster that its setting `cluster_id` names.

An empty directory does not know whether it is new, or stands in for a volume that is not mounted. The configuration
lies elsewhere, so it can remember that a cluster exists. With `cluster_id`, a node therefore bootstraps only if its
directory holds a *permit* with the same id. `init` and `install` leave one, and the bootstrap uses it up. A permit that
a mount has hidden does no harm when it reappears, because the one that was written in its place came with a new id.

The setting of a new cluster is only the first half of its id, and the bootstrap draws the rest. So two clusters that
were made from copies of the same files still have different ids, which backups and pipes rely on.
"""

from iotdb_cluster.errors import StartRefused
from iotdb_cluster.settings import Settings
from iotdb_cluster.storage.logstore.identity import PERMIT_FILE
from iotdb_cluster.types.disk import Disk


def is_other_cluster(settings: Settings, cluster_id: bytes | None) -> bool:
    """Return True if `cluster_id` does not begin with the setting of that name. It is False if either is unset."""
    return cluster_id is not None and not cluster_id.hex().startswith(settings.cluster_id)


def may_begin_cluster(settings: Settings, disk: Disk) -> bool:
    """Tell whether an empty node may bootstrap: it names no cluster, or has the permit for the one that it names."""
    if not settings.cluster_id:
        return True
    return disk.exists(PERMIT_FILE) and disk.read(PERMIT_FILE).strip() == settings.cluster_id.encode()


def check_named_cluster(settings: Settings, cluster_id: bytes | None) -> None:
    """Raise `StartRefused` if the directory of this node belongs to another cluster."""
    if cluster_id is not None and is_other_cluster(settings, cluster_id):
        raise StartRefused(
            f"cluster_id = {settings.cluster_id}, but {settings.data_dir} belongs to the cluster {cluster_id.hex()}: "
            "check data_dir, and that its volume is mounted. If this directory is the right one, correct cluster_id"
        )


def refusal_of_bootstrap(settings: Settings) -> str:
    return (
        f"the data directory {settings.data_dir} is empty, but cluster_id says that this node belongs to an existing "
        f"cluster: check data_dir, and that its volume is mounted, and start the other members. "
        "To begin a new cluster on purpose, for example for a restore, run 'iotdb-cluster set-cluster-id --new'"
    )
