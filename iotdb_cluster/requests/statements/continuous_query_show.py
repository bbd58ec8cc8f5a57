"""Executes SHOW CONTINUOUS QUERIES and SHOW CONTINUOUS QUERY LOSSES."""

from iotdb_cluster.clock import Deadline
from iotdb_cluster.controllers.agreed_time import agreed_time_ns
from iotdb_cluster.controllers.retention.pending_windows import PendingWindows
from iotdb_cluster.controllers.retention.query_reports import error_of, is_stopped, reason_of, time_text
from iotdb_cluster.errors import NoLeader, OutcomeUnknown
from iotdb_cluster.metagroup.state import MetaState
from iotdb_cluster.query.answer import Answer, Cell, table_answer
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.requests.guarded_expiry import GuardedExpiries
from iotdb_cluster.requests.permissions import Permissions
from iotdb_cluster.requests.sessions import Session
from iotdb_cluster.requests.statements.continuous_queries import USE_CQ
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.types.backlog import ALL_TIMES
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.paths import ROOT
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.time_zones import zone_of

_TEXT_COLUMNS = "CQId", "Query", "State", "ComputedUntil", "LastError", "Creator", "WaitingExpiry"
_COLUMNS = (*((name, DataType.TEXT) for name in _TEXT_COLUMNS), ("Losses", DataType.INT32))
_LOSS_COLUMNS = "CQId", "From", "To", "Reason"


async def show_continuous_queries(node: NodeParts, session: Session, deadline: Deadline) -> Answer:
    state = await _permitted_state(node, session, deadline)
    if not state.continuous_queries.queries:
        return table_answer(_COLUMNS, [])
    now = node.precision.from_ns(await agreed_time_ns(node.context, node.cluster))
    if supports(state.format, Feature.WAITING_EXPIRY):
        state = await _with_reported_changes(node, now, deadline)
    queries, zone = state.continuous_queries, zone_of(session.time_zone)
    pending = PendingWindows(queries, state.precision, now)
    rows: list[tuple[Cell, ...]] = []
    for query in queries.queries:
        has_begun = query.first_pending != ALL_TIMES.first
        waiting = [current_path_text(guard.database) for guard in queries.guarded if query.name in guard.waits_for]
        rows.append(
            (
                query.name,
                query.statement,
                "STOPPED" if is_stopped(state, query) else "ACTIVE",
                time_text(pending.computed_until(query), zone, state.precision) if has_begun else None,
                error_of(state, query) or None,
                query.user,
                ", ".join(waiting) or None,
                len(queries.losses_of(query.name)),
            )
        )
    return table_answer(_COLUMNS, rows)


async def show_losses(node: NodeParts, session: Session, deadline: Deadline) -> Answer:
    state, zone = await _permitted_state(node, session, deadline), zone_of(session.time_zone)
    rows: list[tuple[Cell, ...]] = [
        (loss.query, *(time_text(time, zone, state.precision) for time in (loss.first, loss.last)), reason_of(loss))
        for loss in sorted(state.continuous_queries.losses, key=lambda loss: (loss.query, loss.first))
    ]
    return table_answer([(name, DataType.TEXT) for name in _LOSS_COLUMNS], rows)


async def _permitted_state(node: NodeParts, session: Session, deadline: Deadline) -> MetaState:
    await node.cluster.catch_up(deadline)
    Permissions(node, session).require(USE_CQ, [ROOT])
    return node.cluster.ready_state()


async def _with_reported_changes(node: NodeParts, now: int, deadline: Deadline) -> MetaState:
    """A state in which no query looks done while a data group has yet to report points for it.

    A data group that does not respond in time cannot be counted. The statement is needed most during such a fault.
    """
    expiries = GuardedExpiries(node.context, node.cluster, node.group_client)
    patience = expiries.patience(deadline)
    confirmed: set[str] = set()
    while True:
        state = node.cluster.ready_state()
        unconfirmed = {path: until for path, until in _seemingly_done(state, now).items() if path not in confirmed}
        if not unconfirmed or patience.has_passed(node.context.clock.now_ms()):
            return state
        try:
            for database, until in unconfirmed.items():
                if await expiries.has_reported(database, until, patience):
                    confirmed.add(database)
        except (NoLeader, OutcomeUnknown):
            return state
        if not confirmed.issuperset(unconfirmed):
            await expiries.pause_for_reports()
        await node.cluster.catch_up(deadline)


def _seemingly_done(state: MetaState, now: int) -> dict[str, int]:
    """The databases that a query without known due work reads, each with the last time that it has computed."""
    pending = PendingWindows(state.continuous_queries, state.precision, now)
    found: dict[str, int] = {}
    for query in state.continuous_queries.queries:
        schedule = pending.schedule_of(query)
        if pending.is_behind(query) or not schedule.due(now):
            continue
        for database in filter(query.reads_from, state.databases):
            found[database] = max(found.get(database, ALL_TIMES.first), schedule.end_of(schedule.due(now) - 1) - 1)
    return found
