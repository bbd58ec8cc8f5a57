"""Keeps a node's own place in its cluster.

It announces the node's start, and notices if the node was removed, or if its directory is an old copy such as a VM
snapshot.
"""

from collections.abc import Callable, Iterable

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.cluster_format import FormatGate
from iotdb_cluster.cluster.controllers.members.group_comparison import GroupComparison
from iotdb_cluster.cluster.controllers.members.other_clusters import OtherClusters
from iotdb_cluster.cluster.controllers.members.predecessors import Predecessors
from iotdb_cluster.cluster.controllers.members.unfit import lone_copy_remedy
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.errors import RequestError, StartRefused
from iotdb_cluster.pending import ChangeSignal, Pending, pause
from iotdb_cluster.protocol.payloads.roster import started_payload
from iotdb_cluster.storage.logstore.identity import IdentityStore, Tombstone
from iotdb_cluster.types.formats import NEWEST_FORMAT, release_too_old
from iotdb_cluster.types.identity import META_GROUP, Node
from iotdb_cluster.types.introduction import Introduction
from iotdb_cluster.types.plans import PlanKind

log = structlog.get_logger()

ASK_AGAIN_MS = 500
"""The pause between the attempts of a starting node that waits for other nodes."""

MEMBERSHIP_CHECK_MS = 5_000
"""How often a node without a leader of the meta group asks the others whether it is still a member."""


class OwnMembership:
    """Announces this node's start in the meta log, and watches whether the node is still a member.

    One thread drives `run`. Any thread may call the other methods.
    """

    def __init__(
        self,
        context: Context,
        cluster: ClusterView,
        group_client: GroupClient,
        identity: IdentityStore,
        other_clusters: OtherClusters,
        comparison: GroupComparison,
        gate: FormatGate,
        hints: Callable[[], Iterable[Node]],
        removed: Callable[[str], None],
    ) -> None:
        """Store the dependencies.

        `hints` returns nodes that the meta state may lack. `removed` is called with the reason why the node must exit.
        """
        self._context = context
        self._settings = context.settings
        self._cluster = cluster
        self._group_client = group_client
        self._identity = identity
        self._other_clusters = other_clusters
        self._comparison = comparison
        self._gate = gate
        self._hints = hints
        self._removed = removed
        self._may_be_removed = False
        self._woken = ChangeSignal()

    async def run(self, end: Pending[None], predecessors: Predecessors) -> None:
        """Watch this node's membership until the node is removed, or until `end` is done and `wake` is called.

        Raises `StartRefused` if the node has no place in the cluster.
        """
        while True:
            woken = self._woken.upcoming()
            if end.done:
                return
            await self._other_clusters.check()
            is_announced = await self._announce_start()
            has_leader = self._cluster.member is not None and self._cluster.member.raft.leader is not None
            is_in_doubt = self._may_be_removed or not has_leader or bool(self._other_clusters.unknown_members)
            if is_in_doubt and await self._was_removed():
                return
            removal_due_in_ms = None
            if self._gate.is_open:
                await self._comparison.compare()
                removal_due_in_ms = await predecessors.remove()
            is_starting = not (is_announced and self._gate.is_open) or (has_leader and self._comparison.is_due)
            pause_ms = ASK_AGAIN_MS if is_starting else MEMBERSHIP_CHECK_MS
            for due_in_ms in (removal_due_in_ms, self._other_clusters.due_in_ms):
                if due_in_ms is not None:
                    pause_ms = min(pause_ms, due_in_ms)
            await pause(Deadline.after(self._context.clock, pause_ms), woken)

    def wake(self) -> None:
        """End the pause of `run`."""
        self._woken.notify()

    # -- removal -----------------------------------------------------------------------------------------------------

    def check_soon(self) -> None:
        """Make `run` ask the other nodes whether this one was removed, because one of them has claimed so."""
        self._may_be_removed = True
        self.wake()

    def removed(self, meta_index: int) -> None:
        """Stop this node for good. Another node has reported its removal, at or before entry `meta_index`."""
        self._context.runtime.call_soon(lambda: self._record_removal(meta_index))

    async def _was_removed(self) -> bool:
        """Ask the other nodes whether this one was removed. If so, stop it and return True.

        Raises `StartRefused` if a response shows that this directory is an old copy, or that this release is too old.
        No node accepts this one then.
        """
        candidates = (*self._other_clusters.unknown_members, *self._hints(), *self._cluster.state.nodes)
        nodes = {node.identifier: node for node in candidates}
        for identifier in sorted(nodes.keys() - {self._context.me.identifier}):
            node = nodes[identifier]
            try:
                peer = await self._context.peers.introduce(
                    node.ip, node.meta_port, self._settings.election_timeout_max_ms
                )
            except RequestError:
                continue
            if peer.cluster_id != self._identity.current.cluster_id:
                continue
            if peer.removed_at is not None:
                self.removed(peer.removed_at)
                return True
            if peer.required_format > NEWEST_FORMAT:
                raise release_too_old(f"the cluster has format {peer.required_format}", peer.release)
            if peer.is_old_copy:
                raise await self._refusal_as_old_copy(peer)
        self._may_be_removed = False
        return False

    async def _refusal_as_old_copy(self, peer: Introduction) -> StartRefused:
        why = f"{peer.node} refuses this node: {peer.refusal}"
        if self._cluster.state.nodes == (self._context.me,):
            # The copy is from a time when this node was alone. So it is its own majority, and would acknowledge writes
            # after each start, until it hears a member.
            why = lone_copy_remedy(
                f"{peer.node} refuses this node: its directory is an old copy", self._settings.data_dir
            )
            await self._context.runtime.run_in_turn(lambda: self._identity.record_unfit(why))
        return StartRefused(why)

    def _record_removal(self, meta_index: int) -> None:
        why = "other nodes have its data"
        if self._identity.current.tombstone is not None:
            return
        self._identity.record_removal(Tombstone(why, self._context.clock.wall_ns() // 1_000_000, meta_index))
        self._removed(f"the cluster has removed this node, and {why}. Its directory stays: {self._settings.data_dir}")

    # -- starts ------------------------------------------------------------------------------------------------------

    async def _announce_start(self) -> bool:
        """Record this start of the node in the meta log. Return True once it is recorded.

        Other nodes use it to recognise an old copy of this directory.
        """
        start = self._identity.current.start
        if self._cluster.state.start_of(self._context.me.identifier) == start:
            return True
        plan = bytes((PlanKind.NODE_STARTED,)) + started_payload(self._context.me.identifier, start).body
        timeout_ms = min(self._settings.connection_time_out_ms, 4 * self._settings.election_timeout_max_ms)
        try:
            deadline = Deadline.after(self._context.clock, timeout_ms)
            (outcome,) = await self._group_client.leader(META_GROUP, (plan,), deadline)
        except RequestError as error:
            log.info("start_not_announced_yet", reason=str(error))
        else:
            if outcome is not None:
                log.warning("start_not_accepted", reason=str(outcome))
        return self._cluster.state.start_of(self._context.me.identifier) == start
