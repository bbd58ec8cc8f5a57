"""Makes and drops the replicas of this node, as the applied meta log says (docs/internals/life-cycle.md, "Group").

Calls from other nodes never make a replica, because the caller may have an older or a newer meta log.
"""

from collections.abc import Callable

import structlog

from iotdb_cluster.cluster.controllers.members.replica_check import ReplicaCheck
from iotdb_cluster.cluster.controllers.repairs.last_copies import unseen_losses
from iotdb_cluster.cluster.controllers.startup.group_maker import GroupMaker
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.raft.core import Raft
from iotdb_cluster.cluster.raft.events import ContextChanged, Tick
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.raft_member import RaftMember
from iotdb_cluster.topology.roster import GroupRecord, Roster
from iotdb_cluster.types.identity import GroupId, NodeId
from iotdb_cluster.types.membership import Membership

log = structlog.get_logger()


def belongs(roster: Roster, record: GroupRecord, node: NodeId) -> bool:
    """True if the node should be a member of the group."""
    wanted = roster.wanted_members(record.header.identifier)
    return node in (record.members if wanted is None else wanted)


def is_missing(roster: Roster, record: GroupRecord, node: NodeId, *, had_one: bool) -> bool:
    """Return True if a node that has no replica of the group must create one.

    `had_one` says that the node was a member before.

    An initial member must make its replica even if the ring has replaced it already. Until the meta log records the
    member that replaces it, the group may have no majority without it.
    """
    is_counted_on = node in record.initial_members and node in record.members and not had_one
    return is_counted_on or belongs(roster, record, node)


def may_drop(roster: Roster, header: NodeId, raft: Raft) -> bool:
    """Return True if this node may drop its replica of a group, because no majority can depend on it any more.

    That is so if the group has ended. It is also so if this node is neither on the group's part of the ring, nor among
    the members that the meta log records, nor in a later membership in its own log. A voter's log always has the
    membership that made it a voter.
    """
    record = roster.group(header)
    if record is None:
        return header in roster.tombstones
    if belongs(roster, record, raft.me) or raft.me in record.members:
        return False
    membership = raft.membership
    is_in_later_one = membership is not None and raft.me in membership.members
    return not (is_in_later_one and raft.log.membership_index > record.index)


def _campaign_if_alone(member: RaftMember) -> None:
    member.raft.skip_timeout_if_alone()
    member.step(Tick())


class ReplicaController:
    def __init__(
        self,
        context: Context,
        cluster: ClusterView,
        groups: DataGroups,
        maker: GroupMaker,
        is_damaged: Callable[[GroupId], bool],
    ) -> None:
        """Store the dependencies. `is_damaged` returns True while the files of a group are being repaired."""
        self._context = context
        self._cluster = cluster
        self._groups = groups
        self._maker = maker
        self._is_damaged = is_damaged
        self._replica_check = ReplicaCheck(context)
        self._reconciled: Roster | None = None
        self._reconciled_count = 0
        """The number of replicas at the last reconciliation. It changes when a repaired replica comes back."""
        self._ending: set[GroupId] = set()
        """Groups whose files are being deleted. They can't be made again yet."""
        self._is_starting = False
        """True from a start with an existing directory until the replicas follow the meta log."""
        self._is_new_cluster = False
        """True if this node has bootstrapped its cluster alone since its start."""

    @property
    def disputed_groups(self) -> tuple[NodeId, ...]:
        """The groups whose replica cannot be dropped, because no majority decides between two histories.

        Any thread may read this property.
        """
        return tuple(sorted(map(NodeId, self._replica_check.disputed)))

    def begin_cold_start(self) -> None:
        """Make the first election of each group wait for all nodes, after a start from an existing directory.

        The directories of this node and of all others may be old copies. The wait is limited, so a majority can still
        start alone. The setting `start_wait_s` makes it longer.
        """
        self._is_starting = True
        for member in (self._cluster.member, *self._groups):
            if member is not None:
                self._await_all_nodes(member.raft)

    def _await_all_nodes(self, raft: Raft) -> None:
        meta = self._cluster.member
        nodes = None if meta is None else meta.raft.membership
        raft.begin_cold_start(() if nodes is None else nodes.members, 1_000 * self._context.settings.start_wait_s)

    def begin_new_cluster(self) -> None:
        """Skip the first election timeout of each group whose only voter is this node, which bootstraps alone now.

        No other node can know more of these groups. After a restart the timeout matters, because it gives other nodes
        the time to show that the directory is an old copy.
        """
        self._is_new_cluster = True
        if self._cluster.member is not None:
            _campaign_if_alone(self._cluster.member)

    def reconcile(self) -> None:
        """Create and drop replicas to match the meta log, once this node has caught up with it after its start."""
        meta = self._cluster.member
        roster = None if meta is None else meta.state.roster
        if meta is None or roster is None or not meta.is_up_to_date:
            return
        if roster is self._reconciled and len(self._groups) == self._reconciled_count:
            return
        me = self._context.me.identifier
        journal = self._context.runtime.journal
        is_done = True
        for record in roster.groups:
            group = GroupId(record.header.identifier)
            had_one = journal.mark_of(group) is not None
            if self._groups.get(group) is None and is_missing(roster, record, me, had_one=had_one):
                must_wait = group in self._ending or self._is_damaged(group)
                is_done = is_done and not must_wait
                if not must_wait:
                    self._make(record)
        self._is_starting = False
        for member in self._groups:
            is_done = self._is_settled(roster, member) and is_done
        self._reconciled, self._reconciled_count = roster if is_done else None, len(self._groups)

    def post_context(self) -> None:
        """Tell the data groups the position of the meta log, and the removed nodes. Their votes depend on both."""
        context = self._context_changed()
        if context is not None:
            for member in self._groups:
                self._context.runtime.post(member.group, context)

    def _context_changed(self) -> ContextChanged | None:
        meta = self._cluster.member
        if meta is None:
            return None
        return ContextChanged(meta.raft.last_id, meta.applied, meta.state.tombstones, targets_may_decline=True)

    def _make(self, record: GroupRecord) -> None:
        """Create this node's replica of a data group.

        It starts with the group's bootstrap entry only if this node is an initial member that never had a replica.
        Otherwise it is empty.
        """
        context = self._context
        group = GroupId(record.header.identifier)
        is_initial_member = (
            context.me.identifier in record.initial_members and context.runtime.journal.mark_of(group) is None
        )
        if is_initial_member:
            member = self._maker.bootstrapped_data_group(record.header, Membership(record.initial_members))
        else:
            member = self._maker.joined_data_group(record.header)
        if self._is_starting:
            # The group may be newer than the copy that this node has started from. Then another copy has its entries.
            self._await_all_nodes(member.raft)
        self._groups.add(member)
        meta_context = self._context_changed()
        if meta_context is not None:
            member.step(meta_context)
        if self._is_new_cluster:
            _campaign_if_alone(member)
        log.info("replica_made", group=group, as_founder=is_initial_member)

    def _is_settled(self, roster: Roster, member: DataGroupMember) -> bool:
        """Drop the replica if no majority needs it. Return False if it must be looked at again later."""
        record = roster.group(NodeId(member.group))
        if record is not None and belongs(roster, record, self._context.me.identifier):
            self._replica_check.forget(member.group)
            return True
        # The leader must hand over first, unless the group has ended.
        is_needed = member.raft.is_leader and record is not None
        is_busy = member.flushing.is_busy or self._maker.hooks.receiver.is_receiving(member.group)
        if is_busy or is_needed or not may_drop(roster, NodeId(member.group), member.raft):
            return False
        witnesses = [node.identifier for node in roster.nodes] if record is None else record.members
        if not self._replica_check.allows(member, witnesses, has_ended=record is None):
            return False
        if unseen_losses(member.store, self._cluster.state) or not member.store.ordering.stop():
            return False
        self._drop(member)
        return True

    def _drop(self, member: DataGroupMember) -> None:
        """Drop the replica from the log first, then delete its files. After a crash, the next start deletes them."""
        group = member.group
        context = self._context
        runtime = context.runtime

        def remove_files() -> None:
            member.store.drop()
            runtime.call_soon(lambda: self._ending.discard(group))

        self._groups.remove(group)
        self._maker.hooks.readers.drop_group(group)
        self._maker.hooks.receiver.forget(group)
        # A member that comes back late compares its replica with these, even if the group has ended.
        committed = member.raft.committed_history
        runtime.journal.note_commit(group, committed.commit_index)
        runtime.journal.note_history(group, committed.history)
        runtime.journal.drop_group(group, member.raft.left_mark)
        member.close()
        self._ending.add(group)
        runtime.after_sync(lambda: context.submit(remove_files))
        log.info("replica_dropped", group=group, last=str(member.raft.last_id))
