"""Executes CREATE, ALTER, DROP and SHOW of continuous queries, and warns of other statements that affect them."""

from collections.abc import Iterable
from typing import assert_never

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.clocks.agreed_time import agreed_time_ns
from iotdb_cluster.cluster.controllers.continuous.pending_windows import PendingWindows
from iotdb_cluster.cluster.controllers.continuous.reports import reason_of
from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery
from iotdb_cluster.cluster.metagroup.continuous.steps import (
    ContinuousQueryAdded,
    ContinuousQueryDropped,
    ContinuousQueryStep,
    ContinuousQueryTakenOver,
    LossesCleared,
)
from iotdb_cluster.cluster.metagroup.expired_times import has_ttl
from iotdb_cluster.cluster.metagroup.member import continuous_query_plan
from iotdb_cluster.cluster.metagroup.query_errors import error_of, is_stopped
from iotdb_cluster.cluster.metagroup.query_statements import statement_of
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import ChangeRunning, MetadataRefused, NoLeader, OutcomeUnknown, PathNotFound, RequestError
from iotdb_cluster.server.query.answer import Answer, Cell, table_answer
from iotdb_cluster.server.query.doubts import warn_or_refuse
from iotdb_cluster.server.query.functions.evaluation import needs_all_rows
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.plan.binder import Binder, StatementCache
from iotdb_cluster.server.query.plan.scope_binder import has_aggregate
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.requests.continuous.guarded_expiry import GuardedExpiries
from iotdb_cluster.server.requests.continuous.parts import RULES, check_items, patterns_of
from iotdb_cluster.server.requests.continuous.reach import reach_of
from iotdb_cluster.server.requests.continuous.run import ContinuousQueryRun, refuse_earlier_runs
from iotdb_cluster.server.requests.continuous.targets import SharedTarget, warnings_of
from iotdb_cluster.server.requests.dependant_names import USE_CQ, may_list, names_text
from iotdb_cluster.server.requests.into.targets import check_target_names, target_patterns
from iotdb_cluster.server.requests.permissions import INSERT_TIMESERIES, MAINTAIN, READ_TIMESERIES, Permissions
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.server.requests.statements.short_ttls import TtlFit
from iotdb_cluster.server.requests.ttl_changes import databases_of_rule
from iotdb_cluster.sql.continuous import (
    ClearContinuousQueryLosses,
    ContinuousQueryChange,
    CreateContinuousQuery,
    DropContinuousQuery,
    TakeOverContinuousQuery,
)
from iotdb_cluster.sql.expressions import paths_in
from iotdb_cluster.sql.local_clock import SETBACK_MAX_S
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.sql.tokens import has_number_in_path
from iotdb_cluster.types.dates.clock_changes import COMPARED_S
from iotdb_cluster.types.dates.datetimes import time_text
from iotdb_cluster.types.dates.recorded_zones import newest_rules
from iotdb_cluster.types.dates.time_zones import has_rules, zone_of
from iotdb_cluster.types.formats import Feature
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.paths import ROOT, split_series
from iotdb_cluster.types.patterns import BELOW, overlap
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.spans import ALL_TIMES

PATTERNS_MAX = 4_096
DEVICE_PATTERNS_MAX = 256
"""The most device patterns that a query may read, and the most that it may write.

There is a limit because each node compares these patterns with every database that changes.
"""

_ATTEMPTS = 5
"""The number of attempts to add a query, if others are created or dropped at the same time."""

_TEXT_COLUMNS = "CQId", "Query", "State", "ComputedUntil", "LastError", "Creator", "WaitingExpiry"
_COLUMNS = (*((name, DataType.TEXT) for name in _TEXT_COLUMNS), ("Losses", DataType.INT32))
_LOSS_COLUMNS = "CQId", "From", "To", "Reason"


class ContinuousQueryChanges:
    """Executes one CREATE, ALTER or DROP statement for a continuous query."""

    def __init__(self, node: NodeParts, session: Session, catalog: CatalogReader) -> None:
        self._node = node
        self._catalog = catalog
        self._session = session
        self._permissions = Permissions(node, session)

    async def carry_out(self, statement: ContinuousQueryChange) -> list[str]:
        """Execute the statement, and return its warnings. Some of them may be empty strings."""
        await self._node.cluster.catch_up(self._node.context.write_deadline())
        self._permissions.require(USE_CQ, [ROOT])
        state = self._node.cluster.ready_state()
        match statement:
            case CreateContinuousQuery():
                return await self._create(statement)
            case DropContinuousQuery(name):
                # Raised here, a refusal has the code that clients of IoTDB know.
                await self._drop(state.continuous_queries.named(name))
                return [_warning_of_drop(state, name, self._node.context.settings.ttl_check_interval_ms)]
            case TakeOverContinuousQuery(name):
                query, login = state.continuous_queries.named(name), self._session.login
                self._permissions.require(READ_TIMESERIES, query.reads)
                self._permissions.require(INSERT_TIMESERIES, query.writes)
                await self._enter(ContinuousQueryTakenOver(name, query.created, login.user, login.identity))
            case ClearContinuousQueryLosses(name):
                self._permissions.require(MAINTAIN, [ROOT])
                if not state.continuous_queries.losses_of(name):
                    state.continuous_queries.named(name)
                await self._enter(LossesCleared(name))
            case _:
                assert_never(statement)
        return []

    async def _create(self, statement: CreateContinuousQuery) -> list[str]:
        node = self._node
        _check_body(statement)
        created = node.precision.from_ns(await agreed_time_ns(node.context, node.cluster))
        query = self._new(statement, created)
        check_size(query)
        if has_rules(query.time_zone):
            query = query._replace(rules=newest_rules(query.time_zone, COMPARED_S.start))
        targets = await ContinuousQueryRun(node, query).targets()
        parts = await targets.bind(range(1))
        doubts = [*statement.query.slips.doubts, *warnings_of(parts)]
        warnings = list(warn_or_refuse(doubts, is_guarded=self._session.is_guarded))
        has_targets = any(part.copies for part in parts)
        for error in targets.left_out.values():
            if isinstance(error, SharedTarget):
                raise error
        if targets.left_out and not has_targets:
            raise ExpressionRefused(f"CQ: No series can be computed; {targets.describe_left_out()}")
        if self._session.rules.needs_match and not has_targets:
            raise PathNotFound(
                "the query finds no series. It is in the current dialect, where ** matches all below a path"
            )
        fit = TtlFit(node, query, node.cluster.ready_state(), self._permissions)
        await fit.check(self._catalog)
        deadline = node.context.write_deadline()
        await add_query(node, query, deadline)
        await node.cluster.catch_up(deadline)
        return [targets.describe_left_out(), *warnings, fit.warning()]

    async def _drop(self, query: ContinuousQuery) -> None:
        """Drop a query, and then keep out the results that its last run may already have sent."""
        node = self._node
        await self._enter(ContinuousQueryDropped(query.name))
        try:
            await refuse_earlier_runs(node, node.group_client, query, node.cluster.ready_state().applied)
        except RequestError as error:
            raise OutcomeUnknown(
                f"{query.name} is dropped, but its last results may still arrive, because a database of these results "
                f"has not responded ({error.message}). Wait until `status` shows no problem before you delete them"
            ) from error

    def _new(self, statement: CreateContinuousQuery, created: int) -> ContinuousQuery:
        """Build the meta group's record of a new continuous query.

        `created` is the creation time. It is the value of `now()` in each run of the query, and FILL gives results to
        all empty windows from then on.
        """
        unit, session = statement.schedule.unit, self._session
        precision = self._node.precision
        look_back = 0
        if unit != statement.schedule.step:
            # A day may have 25 hours, so one more is added.
            days = 31 * unit.months + unit.days + bool(unit.months or unit.days)
            setback = 0 if statement.schedule.local_clock is None else SETBACK_MAX_S * precision.per_second
            look_back = min(days * precision.per_day + unit.fixed + setback, ALL_TIMES.last)
        return ContinuousQuery(
            name=statement.name,
            statement=statement.text,
            user=session.user,
            identity=session.login.identity,
            time_zone=session.time_zone,
            created=created,
            look_back=look_back,
            reads=tuple(patterns_of(statement.query)),
            writes=target_patterns(statement.query),
            reach=reach_of(statement.query, precision),
        )

    async def _enter(self, step: ContinuousQueryStep) -> None:
        deadline = self._node.context.write_deadline()
        await self._node.group_client.one(META_GROUP, continuous_query_plan(step), deadline)
        await self._node.cluster.catch_up(deadline)


async def add_query(node: NodeParts, query: ContinuousQuery, deadline: Deadline) -> None:
    """Check a new continuous query against the existing ones, and add it to the meta log.

    The check runs here, and not on each replica of the meta group. The entry carries a digest of the existing queries,
    so the replicas only have to confirm that those have not changed since the check.
    """
    for attempts_left in reversed(range(_ATTEMPTS)):
        await node.cluster.catch_up(deadline)
        state = node.cluster.ready_state()
        if statement_of(query, state.precision).schedule.local_clock is not None:
            state.require(Feature.LOCAL_WINDOWS)  # Each node parses the stored statement.
        if has_number_in_path(query.statement, RULES):
            state.require(Feature.NUMBERS_IN_PATHS)
        state.continuous_queries.check_new(query)
        step = ContinuousQueryAdded(query, state.continuous_queries.digest, _with_expired_results(state, query))
        try:
            return await node.group_client.one(META_GROUP, continuous_query_plan(step), deadline)
        except ChangeRunning:  # `PlanOutdated`, which has only its code if another node leads the meta group
            if not attempts_left:
                raise


def check_size(query: ContinuousQuery) -> None:
    for patterns, what in ((query.reads, "reads"), (query.writes, "writes")):
        _check_count(len(patterns), PATTERNS_MAX, f"{what} {len(patterns)} paths")
        devices = {split_series(pattern)[0] for pattern in patterns}
        _check_count(len(devices), DEVICE_PATTERNS_MAX, f"{what} below {len(devices)} paths")


def warning_of_dropped_user(before: MetaState, user: str, permissions: Permissions) -> str:
    """Return the warning of DROP USER that this user's continuous queries have stopped, or "" if there are none.

    `before` is the meta state before the user was dropped.
    """
    queries = before.continuous_queries.queries
    stopped = [query for query in queries if query.user == user and before.accounts.has_user(user, query.identity)]
    if not stopped:
        return ""
    example = stopped[0].name if may_list(stopped[0], permissions) else "name"
    return (
        f"continuous queries of {user} have stopped: {names_text(stopped, permissions)}. Take each one over with "
        f"ALTER CQ {example} OWNER TO CURRENT_USER, or drop it"
    )


def warning_of_waiting_expiry(after: MetaState, rule: str, permissions: Permissions) -> str:
    """Return the warning of SET TTL that expired points stay until continuous queries have read them, or "".

    `rule` is the path or pattern whose TTL was set, and `after` is the meta state after that change.
    """
    guards = filter(None, map(after.continuous_queries.guard_of, databases_of_rule(after, rule)))
    names = sorted({name for guard in guards for name in guard.waits_for})
    queries = [query for name in names if (query := after.continuous_queries.find(name))]
    if not queries:
        return ""
    return (
        f"expired points stay until these continuous queries have read them: {names_text(queries, permissions)}. "
        "SHOW CONTINUOUS QUERIES has their progress"
    )


def _warning_of_drop(before: MetaState, name: str, interval_ms: int) -> str:
    waiting = [guard.database for guard in before.continuous_queries.guarded if name in guard.waits_for]
    if not waiting:
        return ""
    return (
        f"expired points of {_paths_text(waiting)} have waited for {name}. They are deleted in "
        f"{interval_ms / 1_000:g} s, unless you create another query that reads them, or run UNSET TTL"
    )


def _paths_text(paths: Iterable[str]) -> str:
    return ", ".join(map(current_path_text, paths))


def _check_body(statement: CreateContinuousQuery) -> None:
    query = statement.query
    selected = [item.expression for item in query.items]
    if needs_all_rows(*selected, query.where, query.having):
        raise ExpressionRefused("CQ: Functions such as diff depend on other windows. Apply them to the results.")
    if query.grouping is None and any(map(has_aggregate, selected)):
        raise ExpressionRefused("CQ: Aggregates need windows, such as GROUP BY(1h).")
    # The patterns are counted before they are made, because each path is combined with each one after FROM.
    count = len(paths_in(*selected, query.where, query.having)) * len(query.prefixes)
    _check_count(count, PATTERNS_MAX, f"reads {count} paths")
    Binder(query, RULES, StatementCache())  # It refuses what is invalid whatever the series are.
    check_items(query)
    check_target_names(query)


def _check_count(count: int, limit: int, what: str) -> None:
    if count > limit:
        raise MetadataRefused(f"CQ: The query {what}, and the limit is {limit}. Use wildcards, or several queries.")


def _with_expired_results(state: MetaState, new: ContinuousQuery) -> tuple[str, ...]:
    """Return the names of the queries that feed a new continuous query, and whose stored results may have expired.

    Those queries can compute such results again for the new one.
    """
    queries = state.continuous_queries
    expiring = [database for database in state.databases if has_ttl(state, database)]
    expiring += [rule.removesuffix(BELOW) for rule, time in queries.expired if time != LEAST_TIME]
    patterns = [path + BELOW for path in dict.fromkeys(expiring)]
    return tuple(sorted(query.name for query in queries.upstream_of(new) if overlap(query.writes, patterns)))


# -- SHOW --------------------------------------------------------------------------------------------------------------


async def show_continuous_queries(node: NodeParts, session: Session, deadline: Deadline) -> Answer:
    state = await _permitted_state(node, session, deadline)
    if not state.continuous_queries.queries:
        return table_answer(_COLUMNS, [])
    now = node.precision.from_ns(await agreed_time_ns(node.context, node.cluster))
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
        (loss.owner, *(time_text(time, zone, state.precision) for time in (loss.first, loss.last)), reason_of(loss))
        for loss in sorted(state.continuous_queries.losses, key=lambda loss: (loss.owner, loss.first))
    ]
    return table_answer([(name, DataType.TEXT) for name in _LOSS_COLUMNS], rows)


async def _permitted_state(node: NodeParts, session: Session, deadline: Deadline) -> MetaState:
    await node.cluster.catch_up(deadline)
    Permissions(node, session).require(USE_CQ, [ROOT])
    return node.cluster.ready_state()


async def _with_reported_changes(node: NodeParts, now: int, deadline: Deadline) -> MetaState:
    """Wait briefly for the data groups to report their changed time ranges, and return the meta state after that.

    Otherwise a query could look done while a data group has yet to report points for it. A group that does not respond
    in time is ignored, because SHOW CONTINUOUS QUERIES is needed most during such a fault.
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
        except NoLeader, OutcomeUnknown:
            return state
        if not confirmed.issuperset(unconfirmed):
            await expiries.pause_for_reports()
        await node.cluster.catch_up(deadline)


def _seemingly_done(state: MetaState, now: int) -> dict[str, int]:
    """Return the source databases of the queries that seem to be up to date, each with the last time
    that was computed.
    """
    pending = PendingWindows(state.continuous_queries, state.precision, now)
    found: dict[str, int] = {}
    for query in state.continuous_queries.queries:
        schedule = pending.schedule_of(query)
        if pending.is_behind(query) or not schedule.due(now):
            continue
        for database in filter(query.reads_from, state.databases):
            found[database] = max(found.get(database, ALL_TIMES.first), schedule.end_of(schedule.due(now) - 1) - 1)
    return found
