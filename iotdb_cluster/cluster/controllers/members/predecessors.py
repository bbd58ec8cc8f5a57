"""Asks for the removal of the members that this node replaces (docs/internals/life-cycle.md, "Replacing a node").

The meta log says who they are, so a node that restarts continues, and a start option cannot give a member a new
predecessor. The meta leader checks each request.

A new node asks for a *takeover* while it is still a learner. That is one entry which puts it on the ring, and makes the
replaced members leave. A node that is on the ring already asks for a plain removal instead. That happens if the
replacement began before format 11, and when a node whose disk volume has returned cancels its own replacement.
"""

from typing import Protocol

import structlog

from iotdb_cluster.cluster.controllers.own_node import Obstacle, OwnNode
from iotdb_cluster.cluster.controllers.startup.options import StartOptions
from iotdb_cluster.cluster.metagroup.member import plan_of
from iotdb_cluster.cluster.metagroup.membership.replacements import ReplacementStep
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.cluster.replication.peers import CLUSTER_TOO_SMALL
from iotdb_cluster.errors import RequestError
from iotdb_cluster.types.identity import META_GROUP, Node, NodeId, address_text
from iotdb_cluster.types.replacements import AutomaticReplacement

log = structlog.get_logger()

WAIT_MS = 250
"""The pause before the next attempt while this node cannot ask for a removal yet."""

RETRY_MS = 2_000
"""The pause after a request for a removal, refused or not. Each attempt is a line in the audit log."""


class RemovalRequests(Protocol):
    """Sends requests to the meta leader. Both methods raise `RequestError` with the reason for a refusal."""

    async def remove(self, ip: str, meta_port: int, identifier: NodeId, address: str) -> int:
        """Ask for the removal of a node as `removeNode` does, and return the response code."""

    async def take_over(self) -> None:
        """Ask the meta leader, in a single attempt, to put this node on the ring in place of the members that it
        replaces.
        """


class Predecessors:
    """Asks for the removal of each member that this node replaces.

    If no person has ordered the replacement and `confirm_replacements` is set, the meta log records the replacement
    first, so that `status` shows it. That entry also makes sure that two nodes which have joined at the same time do
    not both go on.
    """

    def __init__(
        self,
        context: Context,
        cluster: ClusterView,
        group_client: GroupClient,
        node: OwnNode,
        options: StartOptions,
        requests: RemovalRequests,
    ) -> None:
        self._group_client = group_client
        self._recorded: set[Node] = set()
        """The predecessors whose replacement this node has already recorded in the meta log.

        A person may confirm a replacement before the removal is possible. It must not be recorded again then.
        """
        self._context = context
        self._cluster = cluster
        self._node = node
        self._options = options
        self._requests = requests

    async def remove(self) -> int | None:
        """Ask for the removals that are due. Return the pause in ms until the next call, or None if none is left."""
        if self._cluster.state.is_awaiting_takeover(self._context.me.identifier):
            return await self._take_over()
        if not self._staying():
            self._node.set_obstacle(None)
            return None
        if not self._may_ask:
            return WAIT_MS
        refusals = [await self._refusal_of(node) for node in self._staying()]
        self._node.set_obstacle(next(filter(None, refusals), None))
        return RETRY_MS

    async def _take_over(self) -> int:
        """Ask to take the place of the replaced members on the ring, once this node has caught up as a learner.

        Return the pause in ms until the next call.
        """
        state, me = self._cluster.state, self._context.me.identifier
        roster = state.roster
        if not self._is_current or roster is None or me not in roster.membership.learners:
            return WAIT_MS
        predecessors = state.replacements.taken_over_by(me).intersection(roster.staying)
        try:
            for node in roster.table.nodes:
                if node.identifier in predecessors:
                    await self._record_if_automatic(node)
            await self._requests.take_over()
        except RequestError as error:
            self._node.set_obstacle(Obstacle.of(error))
        else:
            self._node.set_obstacle(None)
        return RETRY_MS

    @property
    def _is_current(self) -> bool:
        """True if this node has caught up with the meta log. After a start, its state passes through earlier ones."""
        meta = self._cluster.member
        return meta is not None and meta.is_up_to_date

    @property
    def _may_ask(self) -> bool:
        """True if this node may ask for the removal of a member that it replaces. It must be up to date, on the ring,
        and not leaving.
        """
        roster = self._cluster.state.roster
        return self._is_current and roster is not None and self._context.me.identifier in roster.staying

    def _staying(self) -> list[Node]:
        """Return the members that this node replaces and whose removal has not begun."""
        return [
            node
            for node in self._cluster.state.nodes
            if self._is_predecessor(node) and not self._cluster.is_leaving(node.identifier)
        ]

    def _is_predecessor(self, node: Node) -> bool:
        """Return True if this node replaces `node`, and has the option `is_auto` or `removes_replaced` to remove it.

        That includes any other member at this node's address, because it cannot be running. Such a member may even be
        newer than this node, if it came from a start while the disk volume was not mounted.
        """
        me, options = self._context.me, self._options
        if node == me or not (options.is_auto or options.removes_replaced):
            return False
        is_named = self._cluster.state.replacements.successors.get(node.identifier) == me.identifier
        return is_named or node.meta_address == me.meta_address

    @property
    def _is_ordered(self) -> bool:
        """True if the meta log says that a person has ordered this node's replacement, or if this start has ordered it.

        An order for another member than the recorded ones does not count.
        """
        state, me, options = self._cluster.state, self._context.me.identifier, self._options
        recorded = state.replacements.taken_over_by(me)
        is_ordered_now = options.removes_replaced and (not recorded or options.replaces in recorded)
        return is_ordered_now or state.replacements.is_ordered(me)

    async def _record_if_automatic(self, node: Node) -> None:
        """Record a replacement that no person has ordered, if `confirm_replacements` is set.

        Raises `RequestError` if the replacement must wait.
        """
        context = self._context
        if self._is_ordered or not context.settings.confirm_replacements or node in self._recorded:
            return
        address = address_text(context.me.meta_address)
        # The entry is checked again, but the class of a refusal is lost on its way from another node.
        self._cluster.state.replacements.check_automatic(address)
        replacement = AutomaticReplacement(address, node.identifier, context.clock.wall_ns() // 1_000_000)
        entry = plan_of(ReplacementStep(begun=(replacement,)).payload())
        await self._group_client.one(META_GROUP, entry, context.write_deadline())
        self._recorded.add(node)

    async def _refusal_of(self, node: Node) -> Obstacle | None:
        try:
            await self._record_if_automatic(node)
            code = await self._requests.remove(*node.meta_address, node.identifier, self._context.me.ip)
        except RequestError as error:
            return Obstacle.of(error)
        log.info("predecessor_removal_asked", node=str(node), code=code)
        if code == CLUSTER_TOO_SMALL:
            return Obstacle(f"{node} can't be removed now: the cluster has no more nodes than it keeps replicas")
        return None
