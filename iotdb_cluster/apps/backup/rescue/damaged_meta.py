"""Saves what is left of a meta group whose log or snapshot is damaged."""

from contextlib import suppress
from dataclasses import replace
from typing import NamedTuple

from iotdb_cluster.apps.backup.rescue.directory import NodeDirectory
from iotdb_cluster.apps.backup.rescue.findings import RescueFindings
from iotdb_cluster.apps.backup.rescue.logged_writes import written_times
from iotdb_cluster.cluster.controllers.startup.group_maker import store_directory, stored_image
from iotdb_cluster.cluster.metagroup.membership.bootstrap import Bootstrap
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import CommandRefused, Corruption
from iotdb_cluster.storage.logstore.snapshots import MetaSnapshotFile
from iotdb_cluster.storage.timeseries.jobs.check import data_files_in
from iotdb_cluster.storage.timeseries.jobs.found_files import describe_file
from iotdb_cluster.topology.hashing import HASH_SEED
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.entries import EntryKind
from iotdb_cluster.types.formats import NEWEST_FORMAT
from iotdb_cluster.types.identity import BEFORE_FIRST, CLUSTER_ID_BYTES, META_GROUP, Node, NodeId
from iotdb_cluster.types.precision import Precision

_RESTORED_KINDS = (
    EntryKind.PHYSICAL_PLAN,
    EntryKind.ACCOUNT,
    EntryKind.TAG_KEYS,
    EntryKind.BACKUP,
    EntryKind.CONTINUOUS_QUERY,
)
"""The kinds of meta log entries that are still applied after a gap in the log.

The other kinds depend on nodes and slots, which a restore does not need.
"""

_CONTENT = "users, privileges, TTLs, continuous queries, tag keys and empty databases"


class RescuedMeta(NamedTuple):
    state: MetaState
    is_whole: bool = True
    has_first_table: bool = True
    """False if the first partition table is lost and was made up, so that the groups' initial slots are unknown."""


def rescue_meta(directory: NodeDirectory, findings: RescueFindings) -> RescuedMeta:
    """Rebuild the meta state from the snapshot, or from an empty cluster, and the log entries that are left.

    After a gap in the log, only entries of the kinds in `_RESTORED_KINDS` are applied.
    """
    log = directory.salvaged[META_GROUP]
    image = None
    try:
        image = stored_image(MetaSnapshotFile(directory.disk))
    except Corruption as damage:
        findings.note_damage(directory.disk.root, damage)
    covered, state = (BEFORE_FIRST, MetaState()) if image is None else (image.last, image.state)
    after_gap = []
    for expected_index, entry in enumerate(log.after(covered), covered.index + 1):
        if entry.index == expected_index:
            state, _ = state.apply(entry)
        elif entry.kind in _RESTORED_KINDS:
            after_gap.append(entry)
    lost = log.lost_after(covered)
    if not (lost or log.may_lack_end):
        return RescuedMeta(state)
    has_first_table = state.is_bootstrapped
    if not has_first_table:
        state = _empty_cluster(directory, findings)
    state = replace(state, format=NEWEST_FORMAT if directory.identity is None else directory.identity.format)
    for entry in after_gap:
        state, _ = state.apply(entry)
    effect = f"Check {_CONTENT}: some may be missing, or have an earlier state"
    if lost:
        findings.note_lost(f"{lost} or more of the entries of the meta group, which holds no points. {effect}")
    else:
        findings.note_uncertain(f"the last entries of the meta group may be missing. It holds no points. {effect}")
    return RescuedMeta(state, is_whole=False, has_first_table=has_first_table)


def _empty_cluster(directory: NodeDirectory, findings: RescueFindings) -> MetaState:
    """Make up a cluster with one node for each data group of the directory.

    A backup needs a cluster, but no restore uses its nodes.
    """
    nodes = [Node("unknown", 1, NodeId(group), 1) for group in directory.salvaged if group != META_GROUP]
    if not nodes:
        raise CommandRefused(f"{directory.disk.root} has no data file, and no write is left in its log")
    table = PartitionTable.initial(nodes, replica_num=1)
    cluster_id = (directory.identity and directory.identity.cluster_id) or bytes(CLUSTER_ID_BYTES)
    bootstrap = Bootstrap(cluster_id, HASH_SEED, table, _precision(directory, findings))
    return MetaState(bootstrap, Roster.bootstrapped(table))


def _precision(directory: NodeDirectory, findings: RescueFindings) -> Precision:
    """Return the timestamp precision that a data file names, or else the coarsest that fits the logged timestamps."""
    logs = {group: log for group, log in directory.salvaged.items() if group != META_GROUP}
    for store in map(store_directory, map(NodeId, logs)):
        for path in data_files_in(directory.disk, store):
            # A damaged file is reported with its group.
            with suppress(Corruption):
                return describe_file(directory.disk, store, path).precision
    latest = max((time for log in logs.values() for time in written_times(log.entries)), default=0)
    precision = next((each for each in (Precision.MS, Precision.US) if latest <= each.latest), Precision.NS)
    findings.note_uncertain(f"no file names the unit of time. The timestamps look like {precision}")
    return precision
