"""Describes the continuous queries for SHOW, `status`, the console and the metrics."""

from datetime import UTC

from iotdb_cluster.cluster.controllers.continuous.pending_windows import PendingWindows
from iotdb_cluster.cluster.metagroup.losses import Loss, LossCause
from iotdb_cluster.cluster.metagroup.query_errors import error_of
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.types.dates.datetimes import time_text
from iotdb_cluster.types.status.report import QueryReport

_CAUSES = {
    LossCause.EXPIRED_UNREAD: "points of {} expired before they were read",
    LossCause.PARTLY_EXPIRED: "{} had points that changed, or were first read, after a part of their window expired",
    LossCause.LEFT_OUT: "the query has left out {}",
    LossCause.POINTS_MISSING: (
        "{} had points that changed in a window that lacks others, since a file was lost or a backup was merged"
    ),
    LossCause.GAP_TOO_LONG: "a rise of {} is left out, because the gap before it is too long",
    LossCause.READING_EXPIRED: "a rise of {} is unknown, because a reading next to it has expired",
    LossCause.DOUBTFUL_STEP: (
        "increase has left out steps of {} that look like bad readings. DELETE these readings, or run the query as a "
        "SELECT, whose message shows the call that fits the meter"
    ),
    LossCause.RESTART_ASSUMED: "notice: increase has assumed a restart of {}",
    LossCause.LEAP_NOT_COUNTED: "notice: increase has not counted a leap of {} across zero",
    LossCause.FIRST_READING: "notice: {} is new, or its earlier readings have expired and left no result",
    LossCause.NO_RESTART_ASSUMED: (
        "notice: increase has counted a large step of the negative total {} towards zero as a rise. If the meter "
        "counts downwards and has restarted, the result is wrong: use -increase(-s, 'restarts'='true'). "
        "If it never restarts, add 'restarts'='false'"
    ),
    LossCause.DEVICES_MIXED: "{}. If the query is right as it is, clear this loss",
    LossCause.MIX_CONFIRMED: "notice: it is confirmed that the query means this: {}",
    LossCause.OLD_ZONE_RULES: "its days began at another time than midnight, because the rules of {} were outdated",
}


def reason_of(loss: Loss) -> str:
    detail = current_path_text(loss.detail) if loss.cause is LossCause.EXPIRED_UNREAD else loss.detail
    return _CAUSES[loss.cause].format(detail)


def query_reports(state: MetaState, time_ns: int) -> tuple[QueryReport, ...]:
    """Return a report for each query, and for each dropped query whose losses have not been cleared."""
    queries, now = state.continuous_queries, state.precision.from_ns(time_ns)
    guarded_now = state.precision.from_ns(time_ns - state.expiry_delay_ns)
    pending, reports = PendingWindows(queries, state.precision, now), []
    for query in queries.queries:
        waiting = [guard for guard in queries.guarded if query.name in guard.waits_for]
        if query.reach.max_gap and not pending.is_behind(query):
            waiting = []  # With a TTL below `max_gap`, points always wait for the open window. That is no problem.
        since = min((guard.since + guard.pause.length for guard in waiting), default=now)
        reports.append(
            QueryReport(
                name=query.name,
                is_failing=bool(error_of(state, query)),
                error=error_of(state, query),
                lag_s=pending.lag_seconds(query),
                busy_s=pending.busy_seconds(query),
                expiry_wait_s=max(0, guarded_now - since) // state.precision.per_second if waiting else None,
                expiring=tuple(current_path_text(guard.database) for guard in waiting),
                losses=len(queries.losses_of(query.name)),
                first_loss=_first_loss(state, query.name),
            )
        )
    for name in sorted({loss.owner for loss in queries.losses} - {query.name for query in queries.queries}):
        losses, first_loss = len(queries.losses_of(name)), _first_loss(state, name)
        reports.append(QueryReport(name, is_dropped=True, losses=losses, first_loss=first_loss))
    return tuple(reports)


def _first_loss(state: MetaState, name: str) -> str:
    loss = min(state.continuous_queries.losses_of(name), key=lambda loss: loss.first, default=None)
    if loss is None:
        return ""
    first, last = (time_text(time, UTC, state.precision) for time in (loss.first, loss.last))
    return f"from {first or 'the beginning'} to {last}, {reason_of(loss)}"
