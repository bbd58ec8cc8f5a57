"""Keeps a node in the cluster that its setting `cluster_id` names.

An empty directory does not know whether it is new, or stands in for a volume that is not mounted. The configuration
lies elsewhere, so it can remember that a cluster exists.
"""

from iotdb_cluster.errors import StartRefused
from iotdb_cluster.settings import Settings


def is_other_cluster(settings: Settings, cluster_id: bytes | None) -> bool:
    """Return True if `cluster_id` differs from the setting of that name. It is False if either of them is unset."""
    return bool(settings.cluster_id) and cluster_id is not None and cluster_id.hex() != settings.cluster_id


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
        "To begin a new cluster on purpose, for example for a restore, clear cluster_id"
    )
