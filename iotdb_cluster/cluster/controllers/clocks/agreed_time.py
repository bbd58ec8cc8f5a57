"""The agreed time of day: the median of the clocks of the nodes that respond, which must be a majority.

Continuous queries follow it, so one wrong clock does no harm as long as at least three nodes respond.

All clocks may be wrong together. So expiry follows `guarded_time.py`, which builds on this time.
"""

import structlog

from iotdb_cluster.clock import Clock
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.errors import NoLeader, RequestError
from iotdb_cluster.pending import gather
from iotdb_cluster.types.identity import Node
from iotdb_cluster.types.membership import majority_of

log = structlog.get_logger()

CLOCK_TOLERANCE_MS = 60_000
"""A warning is logged if this node's clock differs from the agreed time by more than this."""

REFRESH_MS = 30_000
"""The interval at which an `AgreedClock` asks the other nodes, which takes a connection to each of them."""


class NoAgreedTime(NoLeader):
    """The error that fewer than a majority of the nodes have told their time of day. The call had no effect."""


async def agreed_time_ns(context: Context, cluster: ClusterView) -> int:
    """Ask all nodes for their wall-clock time, and return the median. With an even number of responses, the earlier of
    the two middle ones counts.

    Raises `NoAgreedTime` unless a majority of the nodes answers: the clock of a node that is alone may be wrong. Nodes
    that are still joining do not count.
    """
    others = [node for node in cluster.ready_table().nodes if node.identifier != context.me.identifier]
    answers = await gather([_time_of(context, node) for node in others]) if others else []
    own_ns = context.clock.wall_ns()
    times = sorted([own_ns, *(time_ns for time_ns in answers if time_ns is not None)])
    if len(times) < majority_of(len(others) + 1):
        raise NoAgreedTime(
            f"only {len(times)} of {len(others) + 1} nodes told the time, which TTLs and continuous queries need"
        )
    agreed_ns = times[(len(times) - 1) // 2]
    ahead_ms = (own_ns - agreed_ns) // 1_000_000
    if abs(ahead_ms) > CLOCK_TOLERANCE_MS:
        log.warning("clock_differs", ahead_of_other_nodes_s=ahead_ms // 1_000, remedy="set the clock; run NTP")
    return agreed_ns


async def _time_of(context: Context, node: Node) -> int | None:
    try:
        peer = await context.peers.introduce(node.ip, node.meta_port, context.settings.election_timeout_max_ms)
    except RequestError:
        return None
    return None if peer.time_ms is None else peer.time_ms * 1_000_000


class StepWatch:
    """Notices that this node's clock was set by more than `CLOCK_TOLERANCE_MS`, without a call to other nodes."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._seen_offset_ms = self._offset_ms()

    @property
    def has_stepped(self) -> bool:
        return abs(self._offset_ms() - self._seen_offset_ms) > CLOCK_TOLERANCE_MS

    def reset(self) -> None:
        self._seen_offset_ms = self._offset_ms()

    def _offset_ms(self) -> int:
        return self._clock.wall_ns() // 1_000_000 - self._clock.now_ms()


class AgreedClock:
    """Estimates the median time of all nodes' clocks without calling them. One task refreshes it, and any thread may
    read it.

    It keeps the offset from the monotonic clock. So the estimate stays right when somebody sets this node's clock.
    """

    def __init__(self, context: Context, cluster: ClusterView) -> None:
        self._context = context
        self._cluster = cluster
        self._offset_ns: int | None = None
        self._refresh_at_ms = context.clock.now_ms()
        self._steps = StepWatch(context.clock)

    def estimate_ns(self) -> int:
        """Return the estimated agreed time, or this node's own time until the nodes have agreed once."""
        clock, offset_ns = self._context.clock, self._offset_ns
        return clock.wall_ns() if offset_ns is None else clock.now_ms() * 1_000_000 + offset_ns

    async def refresh(self) -> int:
        """Ask the other nodes now, and return the agreed time. Raises `NoLeader` without a majority."""
        time_ns = await agreed_time_ns(self._context, self._cluster)
        now_ms = self._context.clock.now_ms()
        self._offset_ns = time_ns - now_ms * 1_000_000
        self._refresh_at_ms = now_ms + REFRESH_MS
        self._steps.reset()
        return time_ns

    async def refresh_if_old(self) -> None:
        """Ask the other nodes for the time if the estimate is old, or if this node's clock has jumped.

        Only a jump of more than `CLOCK_TOLERANCE_MS` counts.
        Without a majority the estimate stays, and the next call asks again.
        """
        if self._context.clock.now_ms() < self._refresh_at_ms and not self._steps.has_stepped:
            return
        try:
            await self.refresh()
        except RequestError as error:
            log.debug("no_agreed_time", reason=error.message)
