"""Decides by the records of both sides whether a sender may go on, and what it must compare again."""

from iotdb_cluster.metagroup.pipe import Pipe, PipeView
from iotdb_cluster.metagroup.pipe_steps import Resync
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.types.pipes import Database, PipeRefused

_ADOPT = "start the sender once with --adopt. It then adds what the centre lacks, and removes nothing"


def resync_of(pipe: Pipe, source: Database, centre: PipeView, *, may_adopt: bool) -> Resync:
    """Raises `PipeRefused` if the centre's points may stem from elsewhere, unless the user has allowed that."""
    record = centre.incoming
    link = pipe.link
    target = current_path_text(centre.database.path)
    is_same_target = link.target_id == centre.database.id
    if record is None:
        if not (is_same_target and link.checkpoint):
            return Resync.SINCE_CHECKPOINT if is_same_target else Resync.ALL
        reason = f"the pipe {pipe.name} was dropped at the centre, which may have taken over. To go on all the same"
    elif (record.source.id, record.name) != (source.id, pipe.name):
        reason = (
            f"{target} at the centre gets its points by the pipe {record.name} from {record.source.path} at "
            f"{record.address}, and a target has one source. Choose another target with --as. If this edge was "
            "restored, or replaces that one"
        )
    elif record.source_created_ms != pipe.created_ms:
        return Resync.ADOPT  # The pipe was dropped here and is created again, or the edge is an older copy.
    elif not is_same_target or record.checkpoint < link.checkpoint:
        return Resync.ALL
    elif record.checkpoint <= link.checkpoint + 1:
        return Resync.SINCE_CHECKPOINT
    else:
        reason = (
            f"the centre knows a later state of the pipe {pipe.name}, so this edge is a copy or has gone back in "
            "time. If no other copy of it runs"
        )
    if not may_adopt:
        raise PipeRefused(f"{reason}, {_ADOPT}")
    return Resync.ADOPT
