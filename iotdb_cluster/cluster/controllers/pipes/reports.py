"""Describes the pipes for SHOW, `status`, the console and the metrics."""

from iotdb_cluster.cluster.controllers.retention.expiry_holds import ExpiryHolds
from iotdb_cluster.cluster.metagroup.expired_times import has_ttl
from iotdb_cluster.cluster.metagroup.pipes.loss_texts import loss_text, reason_of_loss
from iotdb_cluster.cluster.metagroup.pipes.pipe import Pipe
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.types.status.report import PipeReport


def holds_expiry(state: MetaState, pipe: Pipe, time_ns: int) -> bool:
    """Return True if expired points are kept because the pipe has yet to send them, at the agreed time `time_ns`."""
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
    ended = [
        PipeReport(name=loss.owner, is_incoming=False, losses=1, first_loss=reason_of_loss(loss))
        for loss in state.pipes.dropped_sources
    ]
    return *outgoing, *ended, *incoming


def _first_loss(state: MetaState, pipe: Pipe) -> str:
    loss = min(pipe.losses, key=lambda loss: loss.first, default=None)
    return "" if loss is None else loss_text(loss, state.precision)
