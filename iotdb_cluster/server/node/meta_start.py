"""Creates a node's member of the meta group: from its log, by a bootstrap, or empty, in order to join a cluster."""

from collections.abc import Sequence
from functools import partial
from typing import Protocol

import structlog

from iotdb_cluster.cluster.controllers.startup.group_maker import bootstrap_in_log, nodes_in_log
from iotdb_cluster.cluster.metagroup.membership.bootstrap import Bootstrap
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.waiting import Proposal
from iotdb_cluster.errors import StartRefused
from iotdb_cluster.server.node.directory import NodeDirectory
from iotdb_cluster.storage.logstore.group_log import RecoveredGroup
from iotdb_cluster.storage.logstore.identity import IdentityStore
from iotdb_cluster.topology.hashing import HASH_SEED, SLOT_COUNT
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.identity import BEFORE_FIRST, CLUSTER_ID_BYTES, META_GROUP, Node, NodeId
from iotdb_cluster.types.precision import Precision

log = structlog.get_logger()


class MakeMember(Protocol):
    def __call__(self, log: RecoveredGroup | None, voters: frozenset[NodeId], /, *, bootstrapped: bool) -> None:
        """Create this node's member of the meta group, replacing the present member."""


class MetaStart:
    """Makes the member of the meta group, and replaces it while the node has no place in a cluster yet.

    A node may change its identifier, or turn from a bootstrap to joining, only while no other node relies on it.
    """

    def __init__(
        self,
        context: Context,
        cluster: ClusterView,
        identity: IdentityStore,
        directory: NodeDirectory,
        make_member: MakeMember,
    ) -> None:
        self._context = context
        self._cluster = cluster
        self._identity = identity
        self._directory = directory
        self._make_member = make_member
        self._recovered: RecoveredGroup | None = None
        self.hints: dict[NodeId, Node] = {}
        """Node addresses from seed nodes and from log entries that may not be applied yet.

        The meta state overrides them.
        """

    def open(self, meta: RecoveredGroup | None) -> None:
        """Make the member from the log, unless the node must first meet the other seed nodes."""
        self._recovered = meta
        identity = self._identity.current
        if meta is not None:
            self.hints.update({node.identifier: node for node in nodes_in_log(meta)})
        if identity.cluster_id is not None or identity.joins:
            # A joining node has an empty member, which the leader of the cluster will fill.
            self._make_member(meta, frozenset(), bootstrapped=True)
        elif meta is not None and meta.entries:
            self._make_member(meta, frozenset(self.hints), bootstrapped=False)

    @property
    def has_entries(self) -> bool:
        return self._cluster.member is not None and self._cluster.member.raft.last_id != BEFORE_FIRST

    def bootstrap(self) -> Bootstrap | None:
        """Return the first nodes and settings of the cluster, if known.

        Just after a start they are read from the log, because the entry that has them may not be applied yet.
        """
        return self._cluster.state.bootstrap or bootstrap_in_log(self._recovered)

    def bootstrap_cluster(self, initial_members: Sequence[Node]) -> None:
        """Create the meta group's member with the seed nodes as voters, unless the cluster is already bootstrapped.

        Call this in a turn. Call it again if a seed node has changed its identifier: the member is then replaced.
        """
        if self._cluster.state.is_bootstrapped:
            return
        self.hints = {node.identifier: node for node in initial_members}
        identifiers = frozenset(self.hints)
        recovered = self._recovered
        if self._cluster.member is not None:
            raft = self._cluster.member.raft
            recovered = RecoveredGroup(
                True, raft.hard_state, raft.log.snapshot, None, raft.log.entries(1, raft.log.last_index), None
            )
        self._make_member(recovered, identifiers, bootstrapped=False)
        log.info("seed_nodes_met", nodes=[str(node) for node in initial_members])

    def regenerate_identifier(self, among: range) -> None:
        """Choose a new random identifier for this node, unless the seed nodes have met and rely on the old one."""
        if self._cluster.member is None and self._identity.current.cluster_id is None:
            self._directory.become(self._identity.change_identifier(self._directory.new_identifier(among)).identifier)
            log.info("identifier_changed", node=str(self._context.me))

    async def take_new_identifier(self, among: range) -> None:
        """Take a new identifier, because the cluster refuses this one.

        Does nothing once the cluster has sent log entries.
        """
        await self._context.runtime.run_in_turn(partial(self._take_new_identifier, among))

    def _take_new_identifier(self, among: range) -> None:
        assert self._cluster.member is not None, "a joining node has an empty member of the meta group"
        if self._identity.current.cluster_id is None and not self.has_entries:
            kept = self._empty_meta_log()
            self._cluster.member = None
            self.regenerate_identifier(among)
            self._make_member(kept, frozenset(), bootstrapped=True)

    async def begin_joining(self) -> None:
        if not self._identity.current.joins and not await self._context.runtime.run_in_turn(self._begin_joining):
            raise StartRefused("this directory has begun to bootstrap a cluster, so it cannot join another one")

    def _begin_joining(self) -> bool:
        if self.has_entries:
            return False
        self._identity.join()
        self.hints = {}
        self._make_member(self._empty_meta_log(), frozenset(), bootstrapped=True)
        return True

    def _empty_meta_log(self) -> RecoveredGroup | None:
        """Return an empty log for a new member of the meta group, with the term and the vote of the present one.

        If there is no present member, return the log that was recovered at the start, or None.
        """
        if self._cluster.member is None:
            return self._recovered
        return RecoveredGroup(True, self._cluster.member.raft.hard_state, BEFORE_FIRST, None, (), None)

    def propose_bootstrap(self) -> None:
        named = bytes.fromhex(self._context.settings.cluster_id)
        cluster_id = named + bytes(self._context.draw(0, 255) for _ in range(CLUSTER_ID_BYTES - len(named)))
        table = PartitionTable.initial(
            self.hints.values(), replica_num=self._context.settings.replica_num, slot_count=SLOT_COUNT
        )
        bootstrap = Bootstrap(cluster_id, HASH_SEED, table, Precision(self._context.settings.timestamp_precision))
        self._context.runtime.propose(META_GROUP, Proposal((bootstrap.payload(),), (None,)))
