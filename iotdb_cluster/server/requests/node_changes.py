"""Executes `addNode`, `removeNode` and `setReplicas` (docs/internals/life-cycle.md, "Node").

The called node proposes the change to the meta log, and watches its own copy of that log for the answer. Once the
change is in the log, it does not depend on this node.
"""

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.leaders.reachability import Reachability
from iotdb_cluster.cluster.metagroup.member import plan_of
from iotdb_cluster.cluster.metagroup.membership.arrivals import Arrival, arrival_of, named_by
from iotdb_cluster.cluster.metagroup.membership.takeovers import Takeover
from iotdb_cluster.cluster.metagroup.peers.introductions import Introductions
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.cluster.replication.peers import (
    AGREE,
    ASK_AGAIN,
    CLUSTER_TOO_SMALL,
    IDENTIFIER_CONFLICT,
    PARTITION_TABLE_UNAVAILABLE,
    REJECT,
)
from iotdb_cluster.errors import NotReady, RequestError, StatusCode
from iotdb_cluster.pending import Pending, pause
from iotdb_cluster.protocol.payloads.roster import add_node_payload, remove_node_payload, replicas_payload
from iotdb_cluster.server.requests.audit import audited
from iotdb_cluster.server.requests.removal_room import check_room, is_alive
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.topology.zones import Place, best_range, is_best_place
from iotdb_cluster.types.entries import Payload
from iotdb_cluster.types.identity import META_GROUP, Node, NodeId
from iotdb_cluster.types.introduction import Introduction
from iotdb_cluster.types.zones import zone_of

log = structlog.get_logger()

RETRY_MS = 500
"""Maximum time before a change that has to wait is tried again."""


class NodeChanges:
    """Adds nodes to the cluster, removes them, and changes the number of replicas. Thread-safe.

    `address` is that of the caller, for the audit log.
    """

    def __init__(
        self,
        context: Context,
        cluster: ClusterView,
        group_client: GroupClient,
        introductions: Introductions,
        reachability: Reachability,
    ) -> None:
        self._context = context
        self._cluster = cluster
        self._group_client = group_client
        self._introductions = introductions
        self._reachability = reachability

    async def add(self, new: Node, address: str) -> tuple[int, PartitionTable | None]:
        """Add a node to the cluster. Return the response code, and the partition table if the node is in it by then."""
        deadline = self._deadline()
        is_entered = is_current = False
        while True:
            upcoming = self._cluster.news.upcoming()
            roster = self._cluster.state.roster
            if roster is None:
                return PARTITION_TABLE_UNAVAILABLE, None
            if new in roster.table.nodes:
                return AGREE, roster.table
            registered = roster.node(new.identifier)
            if new.identifier in roster.tombstones | roster.leaving or registered not in (None, new):
                # A node that is removed while it joins learns that by `hello`. With a new identifier, it would join
                # again.
                return ASK_AGAIN if registered == new or is_entered else IDENTIFIER_CONFLICT, None
            if self._cluster.state.is_awaiting_takeover(new.identifier):
                # The next step is that of the new node, so it must not be kept waiting for this response.
                return ASK_AGAIN, None
            # Wait until the cluster is set up. The leader of a new one does not know the format of an added node yet,
            # so that node would keep the cluster from its newest format.
            if registered is None and not is_entered and self._cluster.set_up_obstacle is None:
                peer = await self._check(new, deadline)
                if self._cluster.state.node(new.identifier) is not None:
                    continue
                payload = _addition(self._cluster.state, peer)
                if payload is None and is_current:
                    return IDENTIFIER_CONFLICT, None
                if is_current:
                    await self._check_inherited(peer)
                try:
                    if payload is None or (peer.removes_replaced and not is_current):
                        # This node may be behind. Another one may have entered the identifier already. And an old
                        # roster would let a successor join as a plain voter.
                        await self._cluster.catch_up(deadline)
                        is_current = True
                        continue
                    await self._enter("AddNode", new, payload, address, deadline)
                except RequestError as error:
                    # Another node may have got the identifier before the entry was applied.
                    return IDENTIFIER_CONFLICT if error.code == StatusCode.METADATA_ERROR else ASK_AGAIN, None
                is_entered = True
            if not await self._wait(upcoming, deadline, deadline):
                return ASK_AGAIN, None

    def find_place(self, new: Introduction) -> range:
        """Return the range of identifiers that give a new node the best position on the ring for its zone."""
        state = self._cluster.ready_state()
        assert state.roster is not None, "a cluster with a table has a roster"
        roster, arrival = state.roster, _arrival(state, state.roster, new)
        ring = _planned_ring(state, roster, arrival)
        return best_range(ring, zone_of(new.zone, new.node.ip), roster.table.replica_num, arrival.predecessor(roster))

    async def remove(self, ip: str, meta_port: int, identifier: NodeId, address: str) -> int:
        """Begin to remove the node at an address, and return the response code.

        The code may be a refusal, such as `CLUSTER_TOO_SMALL`, or `ASK_AGAIN`. Other obstacles, such as a lack of disk
        space, raise an error.

        This only logs the intent. The control loops of the leaders then carry it out
        (docs/internals/architecture.md, "The life of a removal").
        """
        deadline = self._deadline()
        await self._cluster.wait_until_set_up(self._context.clock, deadline)
        target: Node | None = None
        is_entered = is_current = False
        while True:
            upcoming = self._cluster.news.upcoming()
            roster = self._cluster.state.roster
            if roster is None:
                raise NotReady("this node does not know the partition table yet: ask again, or ask another node")
            if target is not None and target.identifier in roster.leaving | roster.tombstones:
                return AGREE
            if not is_entered:
                # Another removal may have come first, so each attempt checks the size again.
                nodes = [target] if target else _candidates(roster, (ip, meta_port), identifier)
                refusal = _refusal(roster, nodes)
                if refusal is not None and is_current:
                    return refusal
                if refusal is not None:
                    # This node may be behind, for example because it has just joined.
                    await self._cluster.catch_up(deadline)
                    is_current = True
                    continue
                if target is None:
                    target = await self._choose(nodes, identifier, deadline)
                    continue
                is_entered = await self._enter_removal(target, address, deadline)
                if not is_entered:
                    # The refused entry is news itself. Waking up for it would fill the log with further ones.
                    upcoming = Pending()
            if not await self._wait(upcoming, deadline, Deadline.after(self._context.clock, RETRY_MS)):
                return ASK_AGAIN

    async def _enter_removal(self, target: Node, address: str, deadline: Deadline) -> bool:
        """Check the disk space, and write the removal of a node to the meta log.

        Return False if another change of the cluster is in the way. The caller then looks at the meta log again, to
        decide whether to wait or which response code to return.
        """
        try:
            await check_room(self._context, self._reachability, self._cluster.state, target)
            await self._enter("RemoveNode", target, remove_node_payload(target), address, deadline)
        except RequestError as error:
            if error.code not in (StatusCode.STILL_EXECUTING_STATUS, StatusCode.METADATA_ERROR):
                raise
            return False
        return True

    async def take_over(self) -> None:
        """Ask the meta group once to let this new node take the place of the nodes that it replaces.

        If another change of the cluster must end first, nothing happens, and the caller asks again later. Any other
        refusal is raised.
        """
        state, me = self._cluster.state, self._context.me
        assert state.roster is not None, "a successor knows its cluster"
        replaced = state.replacements.taken_over_by(me.identifier)
        predecessors = [node for node in state.nodes if node.identifier in replaced]
        try:
            after = Takeover(me.identifier, is_urgent=True).roster_after(
                state.roster, state.replacements, state.applied
            )
            for node in predecessors:
                await check_room(self._context, self._reachability, state, node, after)
            names = ", ".join(map(str, predecessors))
            await self._enter("RemoveNode", names, Takeover(me.identifier).payload(), me.ip, self._deadline())
        except RequestError as error:
            if error.code != StatusCode.STILL_EXECUTING_STATUS:
                raise
            log.info("takeover_waits", reason=error.message)

    async def set_replicas(self, count: int, address: str) -> None:
        """Write the wanted number of members per data group to the meta log. Raises if it cannot be changed now."""
        deadline = self._deadline()
        await self._cluster.wait_until_set_up(self._context.clock, deadline)
        await self._enter("SetReplicas", count, replicas_payload(count), address, deadline)

    def _deadline(self) -> Deadline:
        settings = self._context.settings
        return Deadline.after(self._context.clock, settings.connection_time_out_ms * 9 // 10)

    async def _wait(self, news: Pending[None], deadline: Deadline, retry: Deadline) -> bool:
        """Wait for a change of the meta state, or until `retry`.

        Return False if the deadline of the call has passed.
        """
        await pause(min(deadline, retry), news)
        return not deadline.has_passed(self._context.clock.now_ms())

    async def _enter(self, action: str, details: object, payload: Payload, address: str, deadline: Deadline) -> None:
        with audited(action, details, None, address):
            await self._group_client.one(META_GROUP, plan_of(payload), deadline)

    async def _check(self, new: Node, deadline: Deadline) -> Introduction:
        """Call a new node and return its introduction. Raises if it does not respond, or does not fit this cluster."""
        context = self._context
        timeout_ms = min(deadline.left_ms(context.clock.now_ms()), context.settings.raft_call_timeout_ms * 2)
        try:
            peer = await context.peers.introduce(new.ip, new.meta_port, timeout_ms)
        except RequestError as error:
            raise RequestError(f"{new} does not answer this node, so it can't join: {error.message}") from error
        if peer.node != new:
            raise RequestError(f"{peer.node} answers at the address of {new}, which can't join")
        fault = self._introductions.fault_of_answer(new.identifier, peer)
        if fault is not None:
            raise RequestError(f"{new} can't join: {fault}")
        return peer

    async def _check_inherited(self, new: Introduction) -> None:
        """Raise `RequestError` if a new node would also replace a running node that the operator has not named.

        That happens if the node to be replaced takes part in an unfinished replacement, whose other nodes the new node
        would then replace, too.
        """
        state, context = self._cluster.state, self._context
        roster = state.roster
        assert roster is not None, "a cluster that adds nodes has a roster"
        inherited = _arrival(state, roster, new).replaced - named_by(new, roster) - roster.leaving
        for node in roster.nodes:
            if node.identifier in inherited and await is_alive(context, node):
                raise RequestError(
                    f"{new.node} can't join now: the node that it would replace takes part in another replacement, "
                    f"together with {node}, which is running. 'iotdb-cluster status' says how to finish or cancel that "
                    "replacement"
                )

    async def _choose(self, nodes: list[Node], identifier: NodeId, deadline: Deadline) -> Node:
        """Choose which node to remove, of the members that have the same address.

        That is the node with this identifier. If none has it, it is the only node, or of several, one other than the
        node that now responds at the address. `RequestError` is raised if there are several and none responds.
        """
        named = [node for node in nodes if node.identifier == identifier]
        if named or len(nodes) == 1:
            return (named or nodes)[0]
        context = self._context
        timeout_ms = min(deadline.left_ms(context.clock.now_ms()), context.settings.raft_call_timeout_ms)
        try:
            peer = await context.peers.introduce(nodes[0].ip, nodes[0].meta_port, timeout_ms)
        except RequestError as error:
            names = ", ".join(str(node) for node in nodes)
            raise RequestError(
                f"name one of {names} by its identifier: none of them answers ({error.message})"
            ) from error
        return next(node for node in nodes if node.identifier != peer.node.identifier)


def _addition(state: MetaState, new: Introduction) -> Payload | None:
    """Return the meta log entry that adds a node, or None if the node should choose another identifier.

    The identifier sets the node's position on the ring. Another position may spread the replicas better over the
    failure zones.
    """
    roster, node = state.roster, new.node
    if roster is None:
        return add_node_payload(node)
    arrival = _arrival(state, roster, new)
    ring, place = _planned_ring(state, roster, arrival), Place(node.identifier, zone_of(new.zone, node.ip))
    is_best = is_best_place(ring, place, roster.table.replica_num, arrival.predecessor(roster))
    return arrival.payload(node) if is_best else None


def _planned_ring(state: MetaState, roster: Roster, arrival: Arrival) -> list[Place]:
    return state.zones.planned_ring(roster, arrival.replaced.union(state.replacements.successors))


def _arrival(state: MetaState, roster: Roster, new: Introduction) -> Arrival:
    arrival = arrival_of(new, roster, state.replacements)
    # A node with `--auto` names no predecessor. It only replaces the members at its address.
    return arrival._replace(is_ordered=arrival.takes_over and new.replaces is not None)


def _candidates(roster: Roster, meta_address: tuple[str, int], identifier: NodeId) -> list[Node]:
    """Return the nodes at the address that a removal names, or none if the named identifier was already removed.

    A repeated request to remove a node must not remove the new node that has taken over its address.
    """
    if identifier in roster.tombstones:
        return []
    return [node for node in roster.nodes if node.meta_address == meta_address]


def _refusal(roster: Roster, nodes: list[Node]) -> int | None:
    """Return the response code that refuses a removal, or None.

    If the cluster is too small and the node is also unknown, the code says that the cluster is too small.
    """
    if any(roster.is_joining(node.identifier) or node.identifier in roster.leaving for node in nodes):
        return None
    if len(roster.staying) <= roster.table.replica_num:
        return CLUSTER_TOO_SMALL
    return None if nodes else REJECT
