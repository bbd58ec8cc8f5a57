"""Creates the members of groups: from the disk at a start, at the bootstrap, and for a new replica of this node."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, fields, replace

from iotdb_cluster.cluster.datagroup.copies.installs import last_install
from iotdb_cluster.cluster.datagroup.copies.moves import prepare_installs
from iotdb_cluster.cluster.datagroup.held_slots import slots_in
from iotdb_cluster.cluster.datagroup.member import DataGroupMember, NodeHooks
from iotdb_cluster.cluster.metagroup.member import MetaGroupMember, MetaListener
from iotdb_cluster.cluster.metagroup.membership.bootstrap import Bootstrap, bootstrap_of, nodes_named_by
from iotdb_cluster.cluster.metagroup.snapshot import MetaImage, decode_image
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.raft.core import Raft
from iotdb_cluster.cluster.raft.log import RaftLog
from iotdb_cluster.cluster.raft.settings import RaftSettings
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.errors import Corruption, UnknownVersion
from iotdb_cluster.settings import Settings
from iotdb_cluster.storage.logstore.archive import archive_directory
from iotdb_cluster.storage.logstore.group_log import RecoveredGroup
from iotdb_cluster.storage.logstore.snapshots import META_SNAPSHOT_FILE, MetaSnapshotFile
from iotdb_cluster.storage.timeseries.parquet.manifest import MANIFEST_VERSION, Manifest
from iotdb_cluster.storage.timeseries.parquet.node_caches import NodeCaches
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.topology.moves import GroupSlots
from iotdb_cluster.types.damage import is_known_to_exist
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.formats import release_too_old
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.history import CommittedHistory, history_up_to
from iotdb_cluster.types.identity import (
    BEFORE_FIRST,
    META_GROUP,
    EntryId,
    GroupId,
    HardState,
    LeftMark,
    LogIndex,
    Node,
    NodeId,
    Slot,
)
from iotdb_cluster.types.membership import Membership

BOOTSTRAP_ID = EntryId(0, 1)
"""The entry that bootstraps a data group. Every member derives the same one from the meta log."""


def raft_settings(settings: Settings) -> RaftSettings:
    return RaftSettings(**{item.name: getattr(settings, item.name) for item in fields(RaftSettings)})


def store_settings(settings: Settings) -> StoreSettings:
    limits = StoreSettings(memtable_limit_bytes=settings.memtable_limit_mb * MIB)
    return limits.with_cache_bytes(settings.read_cache_mb * MIB)


def store_directory(header: NodeId) -> str:
    return f"data/{header}"


def last_dropped(snapshot: EntryId) -> LogIndex:
    """Return the index of the last entry that a data group's log has dropped, if the log begins after `snapshot`.

    The group's files must cover that index. It is 0 if the log lacks only the bootstrap entry.
    """
    return 0 if snapshot == BOOTSTRAP_ID else snapshot.index


@dataclass(frozen=True, slots=True)
class GroupMaker:
    context: Context
    listener: MetaListener
    hooks: NodeHooks
    bootstrap: Callable[[], Bootstrap | None]
    """Returns the first nodes and settings of the cluster, or None if this node does not know them."""
    store_settings: StoreSettings
    caches: NodeCaches

    def meta(
        self, recovered: RecoveredGroup | None, initial_members: frozenset[NodeId], *, bootstrapped: bool
    ) -> MetaGroupMember:
        """Create this node's member of the meta group, from its log and snapshot if there are any."""
        file = MetaSnapshotFile(self.context.disk)
        image = stored_image(file)
        state = MetaState() if image is None else image.state
        log = RaftLog() if recovered is None else log_of(recovered)
        hard_state = (
            self.context.runtime.journal.create_group(META_GROUP) if recovered is None else recovered.hard_state
        )
        if image is not None:
            if image.last.index < log.snapshot.index:
                raise Corruption(
                    META_SNAPSHOT_FILE,
                    0,
                    f"it ends at entry {image.last.index}, but the log begins after entry {log.snapshot.index}",
                )
            if log.snapshot != image.last:
                # The node crashed after it saved the snapshot, and before it shortened the log.
                drop_log = log.install(image.last, image.membership)
                self.context.runtime.journal.save_snapshot_point(META_GROUP, image.last, image.membership, drop_log)
        elif log.snapshot != BEFORE_FIRST:
            raise Corruption(META_SNAPSHOT_FILE, 0, f"missing, but the log begins after entry {log.snapshot.index}")
        mark = None if recovered is None else recovered.mark
        committed = 0 if recovered is None else recovered.commit_index
        raft = self._raft(log, hard_state, mark, committed, initial_members=initial_members, bootstrapped=bootstrapped)
        return MetaGroupMember(self.context, raft, state, file, self.listener)

    def bootstrapped_data_group(self, header: Node, membership: Membership) -> DataGroupMember:
        group = GroupId(header.identifier)
        journal = self.context.runtime.journal
        hard_state = journal.create_group(group)
        journal.save_snapshot_point(group, BOOTSTRAP_ID, membership, False)
        log = RaftLog(snapshot=BOOTSTRAP_ID, snapshot_membership=membership)
        return self._data_member(header, log, hard_state, None)

    def joined_data_group(self, header: Node) -> DataGroupMember:
        """Create an empty replica, which the leader will fill.

        If this node had a replica of the group before, the record that it left behind restores its term and vote.
        """
        group = GroupId(header.identifier)
        journal = self.context.runtime.journal
        mark = journal.mark_of(group)
        hard_state = journal.create_group(group)
        return self._data_member(header, RaftLog(), hard_state, mark)

    def recovered_data_group(
        self, header: Node, recovered: RecoveredGroup, store: GroupStore | None = None
    ) -> DataGroupMember:
        """Create a data group's member from its recovered log and its files. Raises `Corruption` if they are damaged.

        Pass `store` if the group's directory is already open.
        """
        return self._data_member(
            header, log_of(recovered), recovered.hard_state, recovered.mark, store, recovered.commit_index
        )

    def open_store(self, directory: str, at_least: LogIndex = 0) -> GroupStore:
        disk, submit = self.context.disk, self.context.submit
        return GroupStore.open(disk, directory, self._settings_of_stores(), submit, at_least, self.caches)

    def open_damaged_store(self, directory: str, at_least: LogIndex, on_read: Callable[[int], None]) -> GroupStore:
        disk, submit = self.context.disk, self.context.submit
        return GroupStore.open_damaged(disk, directory, self._settings_of_stores(), submit, at_least, on_read)

    def _settings_of_stores(self) -> StoreSettings:
        bootstrap = self.bootstrap()
        assert bootstrap is not None, "a node with a data group knows the bootstrap of its cluster"
        return replace(self.store_settings, precision=bootstrap.precision)

    def clear_stores(self, manifests: Mapping[str, Manifest], logs: Mapping[GroupId, RecoveredGroup]) -> None:
        """Remove the files that unfinished jobs have left in the stores, before the log is opened.

        This frees disk space, which matters because a flush may have used up the reserved space (the ballast). Opening
        a store removes these files once it has found the store intact. A damaged store keeps all of its files, and is
        reported when its group is opened. A store of format 1 is skipped, because opening would convert it.
        """
        for group, log in sorted(logs.items()):
            directory = store_directory(NodeId(group))
            if log.present and directory in manifests and manifests[directory].version == MANIFEST_VERSION:
                at_least = last_dropped(log.snapshot)
                with suppress(Corruption):
                    GroupStore.open(self.context.disk, directory, self.store_settings, self.context.submit, at_least)

    def _bootstrap_slots(self, header: NodeId) -> Sequence[Slot]:
        """Return the slots that a data group owned when the cluster was bootstrapped. `header` is the node that names
        the group.
        """
        bootstrap = self.bootstrap()
        if bootstrap is None or header not in bootstrap.table.identifiers:
            return ()
        return bootstrap.table.slots_of(header)

    def _data_member(
        self,
        header: Node,
        log: RaftLog,
        hard_state: HardState,
        mark: LeftMark | None,
        store: GroupStore | None = None,
        committed: LogIndex = 0,
    ) -> DataGroupMember:
        store = store or self.open_store(store_directory(header.identifier), last_dropped(log.snapshot))
        if store.covered.index > log.snapshot.index and not log.contains(store.covered):
            # The node crashed after it installed the snapshot, and before it saved the new log.
            membership, _ = Membership.decode(store.context)
            drop_log = log.install(store.covered, membership)
            group, journal = GroupId(header.identifier), self.context.runtime.journal
            if store.covered.term > hard_state.term:
                hard_state = HardState(store.covered.term)
                journal.save_hard_state(group, hard_state)
            journal.save_snapshot_point(group, store.covered, membership, drop_log)
        self._drop_covered_installs(GroupId(header.identifier), log, store.covered)
        bootstrap_slots = self._bootstrap_slots(header.identifier)
        if log.last_index > store.covered.index:
            slots = slots_in(store.context) if store.context else GroupSlots.bootstrapped(bootstrap_slots)
            first = max(store.covered.index, log.snapshot.index) + 1
            prepare_installs(store, slots, log.entries(first, log.last_index))
        # The files hold committed entries only, and they do so in every format.
        raft = self._raft(log, hard_state, mark, max(committed, store.covered.index))
        return DataGroupMember(self.context, header, raft, store, self.hooks, bootstrap_slots)

    def _drop_covered_installs(self, group: GroupId, log: RaftLog, covered: EntryId) -> None:
        """Drop the log's entries up to the last one that installs a slot move and is already covered by the data files.

        The files of such an install may be gone after a repair, or after a crash right after a flush.
        """
        if covered.index < log.first_index:
            return
        if index := last_install(log.entries(log.first_index, covered.index)):
            log.compact(index)
            membership = log.membership_at(index)
            assert membership is not None, "the first entry of a data group is its membership"
            self.context.runtime.journal.save_snapshot_point(group, log.snapshot, membership, False)

    def _raft(
        self,
        log: RaftLog,
        hard_state: HardState,
        mark: LeftMark | None,
        committed: LogIndex,
        *,
        initial_members: frozenset[NodeId] = frozenset(),
        bootstrapped: bool = True,
    ) -> Raft:
        return Raft(
            me=self.context.me.identifier,
            settings=raft_settings(self.context.settings),
            log=log,
            hard_state=hard_state,
            draw=self.context.draw,
            initial_members=initial_members,
            bootstrapped=bootstrapped,
            mark=mark,
            now_ms=self.context.clock.now_ms(),
            stored_commit_index=committed,
        )


def stored_image(file: MetaSnapshotFile) -> MetaImage | None:
    """Load the snapshot of the meta group, or return None if there is none. Raises `Corruption` or `ReleaseTooOld`."""
    stored = file.load()
    try:
        return None if stored is None else decode_image(stored.data)
    except UnknownVersion as error:
        raise release_too_old(f"{META_SNAPSHOT_FILE} is {error.message}") from error


def log_of(recovered: RecoveredGroup) -> RaftLog:
    return RaftLog(
        snapshot=recovered.snapshot,
        snapshot_membership=recovered.snapshot_membership,
        entries=recovered.entries,
        snapshot_history=recovered.history,
    )


def committed_in(recovered: RecoveredGroup) -> CommittedHistory:
    """Return the commit index and the terms of the committed entries of a replica, from its saved log."""
    index = max(recovered.commit_index, recovered.snapshot.index)
    return CommittedHistory(history_up_to(log_of(recovered).history, index), index)


def sweep_directories(disk: Disk, recovered: Mapping[GroupId, RecoveredGroup]) -> None:
    """Delete the directories of replicas that are dropped from the log already."""
    for group in sorted(recovered):
        for directory in (store_directory(NodeId(group)), archive_directory(group)):
            if not recovered[group].present and is_known_to_exist(disk, directory):
                disk.remove_directory(directory)


def bootstrap_in_log(recovered: RecoveredGroup | None) -> Bootstrap | None:
    first = recovered.entries[0] if recovered is not None and recovered.entries else None
    return bootstrap_of(first) if first is not None else None


def nodes_in_log(recovered: RecoveredGroup) -> tuple[Node, ...]:
    """Return the nodes that a recovered meta log names. The entries may be uncommitted, but help to find peers."""
    return tuple(node for entry in recovered.entries for node in nodes_named_by(entry))
