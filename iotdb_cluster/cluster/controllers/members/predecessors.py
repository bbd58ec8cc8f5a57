"""Has the members removed whose place this node has taken (docs/internals/life-cycle.md, "Replacing a node").

The meta log says who they are, so a node that restarts goes on. The meta leader checks each removal like any other.
"""

from collections.abc import Awaitable, Callable

import structlog

from iotdb_cluster.cluster.controllers.own_node import OwnNode
from iotdb_cluster.cluster.controllers.startup.options import StartOptions
from iotdb_cluster.cluster.metagroup.member import plan_of
from iotdb_cluster.cluster.metagroup.membership.replacements import Replacement, ReplacementStep
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.cluster.replication.peers import CLUSTER_TOO_SMALL
from iotdb_cluster.errors import RequestError
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.identity import META_GROUP, Node, address_text

log = structlog.get_logger()

WAIT_MS = 250
"""The pause while this node cannot ask yet."""

RETRY_MS = 2_000
"""The pause after a refusal. Each attempt is a line in the audit log."""

RemoveNode = Callable[[Node], Awaitable[int]]
"""Does what `removeNode` does, and returns its code."""


class Predecessors:
    """Has each member removed whose place this node has taken.

    If nobody has asked for that, the meta log records it first, so that `status` shows it. The entry also makes sure
    that two nodes which have joined at the same time do not both go on.
    """

    def __init__(
        self,
        context: Context,
        cluster: ClusterView,
        group_client: GroupClient,
        node: OwnNode,
        options: StartOptions,
        remove: RemoveNode,
    ) -> None:
        self._group_client = group_client
        self._recorded: set[Node] = set()
        """A person may confirm a replacement before its removal is possible. It must not be recorded again then."""
        self._context = context
        self._cluster = cluster
        self._node = node
        self._options = options
        self._remove = remove

    async def remove(self) -> int | None:
        """Ask for the removals that are due. Returns the pause until the next call; None if nothing is left."""
        if not self._staying():
            self._node.set_obstacle(None)
            return None
        if not self._may_ask:
            return WAIT_MS
        refusals = [await self._refusal_of(node) for node in self._staying()]
        self._node.set_obstacle(next(filter(None, refusals), None))
        return RETRY_MS

    @property
    def _may_ask(self) -> bool:
        """Only a node that stays can take a place. After a start, the meta state passes through earlier ones."""
        meta, roster = self._cluster.member, self._cluster.state.roster
        is_current = meta is not None and meta.is_up_to_date
        return is_current and roster is not None and self._context.me.identifier in roster.staying

    def _staying(self) -> list[Node]:
        """The predecessors whose removal has not begun."""
        return [
            node
            for node in self._cluster.state.nodes
            if self._is_predecessor(node) and not self._cluster.is_leaving(node.identifier)
        ]

    def _is_predecessor(self, node: Node) -> bool:
        """Another member at this address cannot run. It may also be a later one, from a start without the volume."""
        me, options = self._context.me, self._options
        if node == me or not (options.is_auto or options.removes_replaced):
            return False
        is_listed = self._cluster.state.zones.successors.get(node.identifier) == me.identifier
        return is_listed or node.identifier == options.replaces or node.meta_address == me.meta_address

    async def _record_if_automatic(self, node: Node) -> None:
        """Raises `RequestError` if the replacement must wait."""
        context = self._context
        is_automatic = self._options.is_auto and node.identifier != self._options.replaces
        has_record = supports(self._cluster.state.format, Feature.CONFIRMED_REPLACEMENTS)
        if not (is_automatic and has_record and context.settings.confirm_replacements) or node in self._recorded:
            return
        replacement = Replacement(
            address_text(context.me.meta_address), node.identifier, context.clock.wall_ns() // 1_000_000
        )
        entry = plan_of(ReplacementStep(begun=(replacement,)).payload())
        await self._group_client.one(META_GROUP, entry, context.write_deadline())
        self._recorded.add(node)

    async def _refusal_of(self, node: Node) -> str | None:
        try:
            await self._record_if_automatic(node)
            code = await self._remove(node)
        except RequestError as error:
            return error.message
        log.info("predecessor_removal_asked", node=str(node), code=code)
        if code == CLUSTER_TOO_SMALL:
            return f"{node} can't be removed now: the cluster has no more nodes than it keeps replicas"
        return None
