"""Describes the pipes for SHOW, `status`, the console and the metrics."""

from datetime import UTC

from iotdb_cluster.controllers.retention.expiry import has_ttl
from iotdb_cluster.controllers.retention.expiry_holds import ExpiryHolds
from iotdb_cluster.metagroup.losses import Loss, LossCause
from iotdb_cluster.metagroup.pipe import Pipe
from iotdb_cluster.metagroup.state import MetaState
from iotdb_cluster.types.datetimes import exact_time_text
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.report import PipeReport

# These texts are values in the result of SHOW PIPE LOSSES. Programs may compare them, so they are never reworded.
_CAUSES = {
    LossCause.EXPIRED_UNSENT: "a disk was low, so points expired before they were sent",
    LossCause.EXPIRED_LEFT_OUT: "points expired while some series were left out",
    LossCause.DELETE_NOT_CARRIED: "a DELETE of {} was not carried: the centre may have points that the edge never had",
    LossCause.VALUES_KEPT: "the centre has kept its own values of {}, which may be newer than the adopted edge's",
    LossCause.LABELS_KEPT: "the centre has kept its own tags, attributes or alias of {}",
    LossCause.TOO_OLD_FOR_CENTRE: "points of {} were older than the TTL of the centre",
    LossCause.CENTRE_RESTORED: "the centre was restored or replaced, and may lack points that have expired at the edge",
    LossCause.DELETE_AFTER_EXPIRY: "a DELETE of {} was not carried: these times had once expired at the edge",
    LossCause.DELETE_SWITCHED_OFF: "a DELETE of {} was not carried: the sender ran without --deletes",
    LossCause.DELETE_LEFT_OUT: "a DELETE of {} was not carried: the series was left out",
    LossCause.SOURCE_DROPPED: "the database {} was dropped, which ended the pipe: new points are not sent",
}


def reason_of_loss(loss: Loss) -> str:
    return _CAUSES.get(loss.cause, loss.cause.name).format(loss.detail)


def holds_expiry(state: MetaState, pipe: Pipe, time_ns: int) -> bool:
    """True if expired points wait for the pipe, at this agreed time."""
    database = pipe.options.database
    guarded_ns = time_ns - state.expiry_delay_ns
    return has_ttl(state, database) and pipe.name in ExpiryHolds(state, database, guarded_ns).holding_pipes


def pipe_reports(state: MetaState, time_ns: int) -> tuple[PipeReport, ...]:
    now_ms = time_ns // 1_000_000
    outgoing = [
        PipeReport(
            name=pipe.name,
            is_incoming=False,
            lag_s=pipe.lag_ms(now_ms) // 1_000,
            interval_s=pipe.options.interval_ms // 1_000,
            leaves_out=bool(pipe.left_out),
            left_out=pipe.left_out,
            losses=len(pipe.losses),
            first_loss=_first_loss(state, pipe),
            holds_expiry=holds_expiry(state, pipe, time_ns),
        )
        for pipe in state.pipes.outgoing
    ]
    incoming = [
        PipeReport(
            name=pipe.name,
            is_incoming=True,
            lag_s=pipe.lag_ms(now_ms) // 1_000,
            interval_s=pipe.interval_ms // 1_000,
            leaves_out=bool(pipe.left_out),
            left_out=pipe.left_out,
            losses=pipe.loss_count,
        )
        for pipe in state.pipes.incoming
    ]
    return *outgoing, *incoming


def _first_loss(state: MetaState, pipe: Pipe) -> str:
    loss = min(pipe.losses, key=lambda loss: loss.first, default=None)
    return "" if loss is None else loss_text(loss, state.precision)


def loss_text(loss: Loss, precision: Precision) -> str:
    first, last = (exact_time_text(time, UTC, precision) for time in (loss.first, loss.last))
    return f"from {first or 'the beginning'} to {last or 'the end'}, {reason_of_loss(loss)}"
