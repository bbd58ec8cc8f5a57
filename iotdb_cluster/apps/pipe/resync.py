"""Decides from the records of both sides of a pipe whether its sender may go on, and what it must compare again.

The *edge* is the source cluster, and the *centre* is the target. A *checkpoint* is a rising number that both sides
store, the centre first. So the centre has gone back in time if its number is lower, and the edge if it is more than one
behind. To *adopt* a target means to take it over although it may have points from elsewhere.
"""

from iotdb_cluster.apps.pipe.client import PipeClient
from iotdb_cluster.cluster.metagroup.pipes.pipe import Pipe, PipeView
from iotdb_cluster.cluster.metagroup.pipes.steps import Resync
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.types.pipes import Database, PipeRefused, PipeSchema, Scope

_ADOPT = "start the sender once with --adopt. It adds what the centre lacks, and neither replaces nor removes anything"

_RECENT_DAYS = 7
"""The number of recent days whose points are counted to find out whether clients write to the centre."""


def has_gone_back(pipe: Pipe, centre: PipeView) -> bool:
    """True if the centre may lack what the pipe has sent to it, because it was restored or replaced."""
    if _is_new(pipe):
        return False
    is_older = centre.incoming is not None and centre.incoming.checkpoint < pipe.link.checkpoint
    return is_older or pipe.link.target_id != centre.database.id


def highest_checkpoint(pipe: Pipe, centre: PipeView) -> int:
    """Return the highest checkpoint number that either side has stored for the target.

    The checkpoint numbers of a target database must only rise. Otherwise, an old copy of the edge (source) could have a
    higher number than the centre (target), and conclude that it is the centre that has gone back in time.
    """
    at_edge = pipe.link.checkpoint if pipe.link.target_id == centre.database.id else 0
    return at_edge if centre.incoming is None else max(at_edge, centre.incoming.checkpoint)


def _is_new(pipe: Pipe) -> bool:
    """Tell whether a pipe has not yet begun to work with a target database, and so does not own one yet."""
    return not pipe.link.target_id or not (pipe.link.checkpoint or pipe.taken_at_ms)


def resync_of(pipe: Pipe, source: Database, centre: PipeView, *, may_adopt: bool) -> Resync:
    """Decide from the records of both sides how much the sender must compare again.

    Unless `may_adopt` is set, raises `PipeRefused` if the pipe was dropped at the centre, the target belongs to another
    pipe, or the centre knows a later state of this pipe. A new pipe adopts a target that has no pipe, even if that
    target has points.
    """
    if may_adopt:
        return Resync.ADOPT
    record = centre.incoming
    link = pipe.link
    target = current_path_text(centre.database.path)
    is_same_target = link.target_id == centre.database.id
    if record is None:
        if _is_new(pipe):
            return Resync.ADOPT
        was_dropped = bool(link.checkpoint) if is_same_target else centre.is_former_target
        if not was_dropped:
            return Resync.SINCE_CHECKPOINT if is_same_target else Resync.ALL
        reason = f"the pipe {pipe.name} was dropped at the centre, which may have taken over. To go on all the same"
    elif (record.source.id, record.name) != (source.id, pipe.name):
        reason = (
            f"{target} at the centre gets its points by the pipe {record.name} from {record.source.path} at "
            f"{record.address}, and a target has one source. Choose another target with --as. If this edge was "
            "restored, or replaces that one"
        )
    elif record.source_created_ms != pipe.created_ms or not is_same_target:
        # The pipe was dropped here and is created again, or the edge is an older copy. An edge stores the id of a
        # target before the first checkpoint there, so only an older copy can have missed it.
        return Resync.ADOPT
    elif record.checkpoint < link.checkpoint:
        return Resync.ALL
    elif record.checkpoint <= link.checkpoint + 1:
        return Resync.SINCE_CHECKPOINT
    else:
        reason = (
            f"the centre knows a later state of the pipe {pipe.name}, so this edge is a copy or has gone back in "
            "time. If no other copy of it runs"
        )
    raise PipeRefused(f"{reason}, {_ADOPT}")


def check_no_takeover(edge: PipeClient, centre: PipeClient, pipe: Pipe, now_ms: int) -> None:
    """Raise `PipeRefused` if clients write to the centre instead of the edge. `now_ms` is the centre's time.

    A restore erases the records of a failover, but the newer points remain as its sign. Only the last `_RECENT_DAYS`
    days of devices that the edge has are examined. Points from before the pipe last fetched the edge's changes, or far
    in the future, are no sign: the pipe may have sent them, and the edge may have deleted them since.
    """
    precision = edge.precision
    now = now_ms * precision.per_ms
    first = max(now - _RECENT_DAYS * precision.per_day, pipe.taken_at_ms * precision.per_ms)
    recent = Scope(first, now + precision.per_day)
    (at_centre,) = centre.digests([recent])
    if not at_centre:
        return
    devices = edge.schema(PipeSchema()).devices
    (at_edge,) = edge.digests([recent])
    for key, theirs in sorted(at_centre.items()):
        newest = at_edge[key].last if key in at_edge else edge.deleted.of(theirs.device)
        if theirs.device in devices and theirs.last > newest:
            device = current_path_text(centre.database.path + theirs.device)
            raise PipeRefused(
                f"{device} has newer points at the centre than at the edge, so the centre may have taken over. The "
                f"pipe would undo later corrections there. To go on all the same, {_ADOPT}"
            )
