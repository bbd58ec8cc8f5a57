"""The components of this node that queries and requests use."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace

from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.readers import Readers
from iotdb_cluster.cluster.metagroup.confirmations import Confirmations
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.errors import Overloaded, SlotMoving
from iotdb_cluster.server.query.caches import QueryCaches
from iotdb_cluster.server.query.context import BATCH_DIVISOR, CONSISTENCY_STRONG, QueryContext
from iotdb_cluster.server.query.refusal_log import RefusalLog
from iotdb_cluster.server.query.remote.calls import FragmentCalls, ReadRequest
from iotdb_cluster.server.query.remote.examiner import ClusterExaminer
from iotdb_cluster.types.helpers.sizes import KIB, MIB
from iotdb_cluster.types.identity import GroupId, Node
from iotdb_cluster.types.precision import Precision

_APACHE_FRAME_BYTES = 16_384_000
"""The largest frame that Apache's Thrift libraries accept by default."""
PAGE_OF_A_FRAME_BYTES = _APACHE_FRAME_BYTES - 256 * KIB
"""The most that a page and the description of its columns may take. The rest is for the status and its warnings."""


@dataclass(frozen=True, slots=True)
class NodeParts:
    """The components of one node that queries use. All of them are thread-safe."""

    context: Context
    cluster: ClusterView
    groups: DataGroups
    group_client: GroupClient
    readers: Readers
    """The readers that other nodes have open on this one."""
    calls: FragmentCalls
    """The client with which this node requests series and rows from other nodes."""
    agreed_time_ns: Callable[[], int]
    """A function that estimates the time on which most nodes agree, while there are jobs or continuous queries."""
    refusals: RefusalLog
    confirmations: Confirmations
    examiner: ClusterExaminer
    caches: QueryCaches = field(default_factory=QueryCaches)

    @property
    def precision(self) -> Precision:
        """Return the unit of the cluster's timestamps."""
        return self.cluster.state.precision

    @property
    def page_max_bytes(self) -> int:
        """Return the maximum size of the values in one response."""
        return self.context.settings.frame_max_mb * MIB // 2

    @property
    def result_page_bytes(self) -> int:
        """Return the maximum size of one page of a query's result."""
        share_bytes = self.context.settings.query_memory_limit_mb * MIB // BATCH_DIVISOR
        return min(self.page_max_bytes, share_bytes, PAGE_OF_A_FRAME_BYTES)

    def now(self) -> int:
        """Return the wall-clock time as a timestamp in the cluster's precision."""
        return self.precision.from_ns(self.context.clock.wall_ns())

    def strong_reads(self) -> QueryContext:
        """Return a context for the node's own reads, which see everything that was acknowledged before them."""
        return QueryContext(0, self.context.clock, self.context.settings, CONSISTENCY_STRONG, precision=self.precision)

    async def ask_remote_member[Request: ReadRequest, T](
        self, call: Callable[[Node, Request], Awaitable[T]], request: Request, context: QueryContext
    ) -> tuple[Node, T]:
        """Send a request to a member of its data group on another node. Return that member and its response.

        Each attempt puts its own timeout into the request. Raises `SlotMoving` if the request must be routed again.
        """

        async def ask(member: Node, timeout_ms: int) -> tuple[Node, T]:
            context.check()
            return member, await call(member, replace(request, timeout_ms=timeout_ms))

        try:
            found = await self._ask_until_admitted(request.group, ask, context)
        except SlotMoving:
            # This node may be the last to learn of a move or of new members. The next attempt must know them, whatever
            # the consistency level of the query is.
            await self.cluster.catch_up(context.deadline)
            raise
        context.check()
        return found

    async def _ask_until_admitted[T](
        self, group: GroupId, ask: Callable[[Node, int], Awaitable[T]], context: QueryContext
    ) -> T:
        """Send a request to any member of a group, and retry on overload if the query has already produced rows.

        A query that has sent or written rows cannot be repeated, so it keeps asking until its deadline. The loop needs
        no pause, because a member lets each request wait before it refuses it.
        """
        while True:
            try:
                return await self.group_client.any_member(group, ask, context.deadline)
            except Overloaded:
                if not context.has_begun:
                    raise
            context.check()
