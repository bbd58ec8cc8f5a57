"""The *guarded time*: the median time of the nodes' clocks, minus its recent forward jumps.

See docs/internals/retention.md, "Guarded time".

Whatever deletes, refuses or skips points by their age uses this time.
"""

from iotdb_cluster.cluster.controllers.clocks.agreed_time import agreed_time_ns
from iotdb_cluster.cluster.metagroup.databases.time_base import TimeBase
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context


async def guarded_time_ns(context: Context, cluster: ClusterView) -> int:
    """Ask the nodes for the agreed time, and return it without its recent forward jumps.

    Raises `NoAgreedTime` unless a majority responds.
    """
    return without_jumps_ns(context, cluster, await agreed_time_ns(context, cluster))


def without_jumps_ns(context: Context, cluster: ClusterView, time_ns: int) -> int:
    """Return `time_ns`, a present reading of the time on which the nodes agree, minus the recent forward jumps of the
    clocks.
    """
    return time_ns - max(0, base_at(context, cluster, time_ns).ahead_ms) * 1_000_000


def base_at(context: Context, cluster: ClusterView, time_ns: int) -> TimeBase:
    """Return the cluster's record of trusted time (the time base), advanced to the present clock reading `time_ns`.

    The result tells how far that reading has jumped.

    A new cluster has nothing to compare the reading with, and trusts it.
    """
    known = cluster.time_base
    clock_ms = time_ns // 1_000_000
    return TimeBase.trusting(clock_ms) if known is None else known.at(context.clock.now_ms(), clock_ms)
