"""The agreed time without its recent jumps (docs/internals/retention.md, "Guarded time").

Whatever deletes, refuses or skips points by their age uses this time.
"""

from iotdb_cluster.cluster.controllers.clocks.agreed_time import agreed_time_ns
from iotdb_cluster.cluster.metagroup.databases.time_base import TimeBase
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context


async def guarded_time_ns(context: Context, cluster: ClusterView) -> int:
    """Ask the other nodes for the time. Raises `NoAgreedTime` unless a majority answers."""
    return without_jumps_ns(context, cluster, await agreed_time_ns(context, cluster))


def without_jumps_ns(context: Context, cluster: ClusterView, time_ns: int) -> int:
    """The guarded time for a present reading of the agreed time, or for an estimate of it."""
    return time_ns - max(0, base_at(context, cluster, time_ns).ahead_ms) * 1_000_000


def base_at(context: Context, cluster: ClusterView, time_ns: int) -> TimeBase:
    """The base for a present reading of a clock. A new cluster has nothing to compare it with, and trusts it."""
    known = cluster.time_base
    clock_ms = time_ns // 1_000_000
    return TimeBase.trusting(clock_ms) if known is None else known.at(context.clock.now_ms(), clock_ms)
