"""Finds the replicas with an undamaged log in the directories of stopped nodes, and sorts them newest first.

The one with the highest term and index comes first: Raft would elect it. Logs are never merged. So replicas that have
committed different entries are refused together: each may have writes that the other lacks.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import combinations, takewhile

from iotdb_cluster.apps.backup.rescue.directory import NodeDirectory
from iotdb_cluster.apps.backup.rescue.findings import RescueFindings
from iotdb_cluster.cluster.controllers.startup.group_maker import last_dropped, log_of, store_directory, stored_image
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.raft.log import RaftLog
from iotdb_cluster.errors import CommandRefused, Corruption
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.logstore.snapshots import META_SNAPSHOT_FILE, MetaSnapshotFile
from iotdb_cluster.storage.timeseries.jobs.check import current_manifest
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.history import CommittedHistory, contradict, history_of_snapshot, history_up_to
from iotdb_cluster.types.identity import BEFORE_FIRST, META_GROUP, EntryId, GroupId, LogIndex, NodeId
from iotdb_cluster.types.status.report import group_name


@dataclass(frozen=True, slots=True, eq=False)
class StoppedReplica:
    """A replica with an undamaged log in the directory of a stopped node.

    `covered` is the last log entry that its data files, or its meta snapshot, include.
    """

    disk: RealDisk
    node: NodeId
    log: RaftLog
    covered: EntryId
    stored_commit_index: LogIndex

    @property
    def committed(self) -> CommittedHistory:
        known = max(self.stored_commit_index, self.covered.index, self.log.snapshot.index)
        # The files are ahead of the log if the node stopped after it had installed a snapshot.
        is_replaced = self.covered.index > self.log.snapshot.index and not self.log.contains(self.covered)
        if is_replaced:
            return CommittedHistory(history_of_snapshot((), self.covered), self.covered.index)
        return CommittedHistory(self.log.history, known)

    @property
    def last(self) -> EntryId:
        return max(self.log.last_id, self.covered)

    def unapplied(self) -> Sequence[Entry]:
        if self.covered.index > self.log.snapshot.index and not self.log.contains(self.covered):
            return ()  # the node stopped after it had installed a snapshot, which replaces its log
        return self.log.entries(max(self.covered.index, self.log.snapshot.index) + 1, self.log.last_index)

    def unapplied_beside(self, newest: StoppedReplica) -> Sequence[Entry]:
        """Return this replica's unapplied log entries, before the first uncommitted one that `newest` contradicts.

        A rescue takes a time range from another replica if no entry between the two replicas' log positions has changed
        that range. This test is valid only if both replicas have applied the beginning of one and the same log.
        """
        commit_index, newest_history = self.committed.commit_index, newest.committed.history

        def is_common(entry: Entry) -> bool:
            history = history_up_to(self.log.history, entry.index)
            return entry.index <= commit_index or not contradict(history, newest_history, entry.index)

        return list(takewhile(is_common, self.unapplied()))


def replicas_in(directories: Sequence[NodeDirectory], findings: RescueFindings) -> dict[GroupId, list[StoppedReplica]]:
    """Return the replicas with an undamaged log in these directories, by Raft group and newest first.

    Empty replicas are left out, and so are those whose manifest or meta snapshot is missing or damaged. Raises
    `CommandRefused` if the directories belong to different clusters, or have committed different entries.
    """
    clusters = {each.identity.cluster_id: each.disk.root for each in directories if each.identity is not None}
    clusters.pop(None, None)
    if len(clusters) > 1:
        raise CommandRefused(f"{' and '.join(map(str, clusters.values()))} belong to different clusters")
    found: dict[GroupId, list[StoppedReplica]] = {}
    for directory in directories:
        for group, log in directory.whole_logs.items():
            try:
                covered = covered_entry(directory.disk, group, log.snapshot)
            except Corruption as damage:
                findings.note_damage(directory.disk.root, damage)
                continue
            replica = StoppedReplica(directory.disk, directory.node, log_of(log), covered, log.commit_index)
            # A new replica is empty until its leader fills it.
            if replica.last > BEFORE_FIRST:
                found.setdefault(group, []).append(replica)
    return {group: _newest_first(group, replicas) for group, replicas in found.items()}


def _newest_first(group: GroupId, replicas: Sequence[StoppedReplica]) -> list[StoppedReplica]:
    """Sort the replicas of a group, newest first. One whose log contradicts another's committed entries comes last.

    Raises `CommandRefused` if two replicas have committed different entries.
    """
    for one, other in combinations(replicas, 2):
        if one.committed.contradicts(other.committed):
            raise CommandRefused(
                f"{one.disk.root} and {other.disk.root} have committed different entries in group "
                f"{group_name(None if group == META_GROUP else group)}, so each may have writes that the other lacks. "
                "Back them up separately, each into a destination of its own"
            )

    def is_outdated(replica: StoppedReplica) -> bool:
        known = [other.committed for other in replicas]
        return any(contradict(replica.committed.history, each.history, each.commit_index) for each in known)

    return sorted(replicas, key=lambda each: (not is_outdated(each), each.last), reverse=True)


def covered_entry(disk: RealDisk, group: GroupId, dropped: EntryId) -> EntryId:
    """Return the last log entry that a replica's files include.

    Raises `Corruption` if the files lack entries that the replica's log has already dropped (those up to `dropped`).
    """
    if group != META_GROUP:
        return current_manifest(disk, store_directory(NodeId(group)), last_dropped(dropped)).covered
    image = stored_image(MetaSnapshotFile(disk))
    covered = BEFORE_FIRST if image is None else image.last
    if covered.index < dropped.index:
        raise Corruption(META_SNAPSHOT_FILE, 0, f"it is missing, or lacks the entries up to {dropped.index}")
    return covered


def furthest_log(directories: Sequence[NodeDirectory], group: GroupId) -> tuple[NodeDirectory, EntryId]:
    """Return the directory, damaged or not, that has the latest log entry of a Raft group, and the id of that entry.

    At least one directory must have the group.
    """

    def last_entry(directory: NodeDirectory) -> EntryId:
        last = directory.salvaged[group].last
        # Without a readable manifest or snapshot, only the log counts.
        with suppress(Corruption):
            last = max(last, covered_entry(directory.disk, group, BEFORE_FIRST))
        return last

    return max(((each, last_entry(each)) for each in directories if group in each.salvaged), key=lambda pair: pair[1])


def meta_state_of(replica: StoppedReplica) -> MetaState:
    image = stored_image(MetaSnapshotFile(replica.disk))
    state = MetaState() if image is None else image.state
    for entry in replica.unapplied():
        state, _ = state.apply(entry)
    return state
