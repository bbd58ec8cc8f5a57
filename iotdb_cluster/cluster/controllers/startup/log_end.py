"""Detects a truncated Raft log by comparing it with the node's other files.

A log that was cut looks like one whose last write was torn. If the node went on with it, its meta group would not know
databases whose only copy lies in its data files.
"""

from collections.abc import Mapping
from contextlib import suppress

from iotdb_cluster.cluster.controllers.startup.group_maker import store_directory, stored_image
from iotdb_cluster.errors import Corruption
from iotdb_cluster.storage.logstore.group_log import RecoveredGroup
from iotdb_cluster.storage.logstore.identity import Identity
from iotdb_cluster.storage.logstore.snapshots import META_SNAPSHOT_FILE, MetaSnapshotFile
from iotdb_cluster.storage.timeseries.parquet.manifest import Manifest
from iotdb_cluster.types.damage import may_exist
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.identity import META_GROUP, GroupId, LogIndex, NodeId
from iotdb_cluster.types.membership import Membership


def check_log_end(
    disk: Disk, identity: Identity, manifests: Mapping[str, Manifest], logs: Mapping[GroupId, RecoveredGroup]
) -> None:
    """Raise `Corruption` if another file proves that the log had more entries. `manifests` are by directory.

    Files may be ahead of the log after a snapshot from another member. But the only voter of a group never gets one.
    """
    meta = logs.get(META_GROUP)
    has_bootstrap = meta is not None and (_last_index(meta) > 0 or may_exist(disk, META_SNAPSHOT_FILE))
    if identity.cluster_id is not None and not has_bootstrap:
        raise Corruption("raft", 0, f"node {identity.identifier} belongs to a cluster and has no log")
    log_of_path = {store_directory(NodeId(group)): log for group, log in logs.items()} | {META_SNAPSHOT_FILE: meta}
    for path, (covered, membership) in _covered_entries(disk, manifests).items():
        log = log_of_path.get(path)
        is_dropped = log is not None and not log.present
        if membership.all_voters == {identity.identifier} and not is_dropped and _last_index(log) < covered:
            what = f"the log has lost its end: it has {_last_index(log)} of the {covered} entries that {path} holds"
            raise Corruption("raft", 0, what)


def _covered_entries(disk: Disk, manifests: Mapping[str, Manifest]) -> dict[str, tuple[LogIndex, Membership]]:
    """Return the last log index that each store and the meta snapshot cover, with the membership at that index.

    A store whose manifest records no membership is left out, and so is a missing or damaged snapshot.
    """
    covered = {
        directory: (manifest.covered.index, Membership.decode(manifest.context)[0])
        for directory, manifest in manifests.items()
        if manifest.context
    }
    # A damaged snapshot is reported when the meta group is opened.
    with suppress(Corruption):
        if image := stored_image(MetaSnapshotFile(disk)):
            covered[META_SNAPSHOT_FILE] = image.last.index, image.membership
    return covered


def _last_index(log: RecoveredGroup | None) -> LogIndex:
    return 0 if log is None else log.snapshot.index + len(log.entries)
