"""Detects that this node is splitting files for a move (docs/internals/moves.md, "Splits").

A *split* rewrites files so that the moving buckets have files of their own. It is progress, although no bytes are
copied during it.
"""

from enum import Enum

from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.errors import Busy, DiskNearlyFull
from iotdb_cluster.topology.moves import MoveRecord

PAUSE_MAX_MS = 10_000
"""How long a split still counts as running after its last job.

Flushes, and other moves that block writes, interrupt a split.
"""


class SplitState(Enum):
    IDLE = "idle"
    """No split is needed here, or it waits for other work, or its last job has failed."""
    RUNNING = "running"
    LACKS_ROOM = "lacks room"


def split_state(groups: DataGroups, record: MoveRecord) -> SplitState:
    """Return the state of the rewriting that gives a move's buckets files of their own, in this node's replica of the
    source.
    """
    source = groups.get(record.move.source)
    if source is None or record.decision is not None or not source.store.files.has_splits:
        return SplitState.IDLE
    try:
        source.store.jobs.check_split(source.slots.in_slots(record.move.slots))
    except DiskNearlyFull:
        return SplitState.LACKS_ROOM
    except Busy:
        # Merges take turns with a split. A flush is no progress: it goes first, so it can hold the move up.
        jobs = source.flushing
        if jobs.is_busy and not jobs.is_flushing and jobs.move_refusal() is None:
            return SplitState.RUNNING
    return SplitState.IDLE


class SplitWatch:
    """Tracks whether this node is splitting files, for its responses to probes. It is called in a turn."""

    def __init__(self, cluster: ClusterView, groups: DataGroups) -> None:
        self._cluster = cluster
        self._groups = groups
        self._running_until_ms = 0

    def is_splitting(self, now_ms: int) -> bool:
        records = self._cluster.state.moves.records
        if any(split_state(self._groups, record) is SplitState.RUNNING for record in records):
            self._running_until_ms = now_ms + PAUSE_MAX_MS
        return now_ms < self._running_until_ms
