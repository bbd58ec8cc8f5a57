"""Executes the SQL statements of sessions: queries, and changes of data and accounts."""

import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from itertools import islice
from typing import NamedTuple

import structlog

from iotdb_cluster.cluster.replication.waiting import Outcome
from iotdb_cluster.errors import RequestError, SlotMoving, SqlError, SqlTreeRefused, StatusCode, TypeChanged
from iotdb_cluster.server.query.answer import Answer, table_answer
from iotdb_cluster.server.query.context import CONSISTENCY_STRONG, QueryContext
from iotdb_cluster.server.query.cursors import OpenQueries, OpenQuery
from iotdb_cluster.server.query.doubts import warn_or_refuse
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.plan.planner import QueryPlanner
from iotdb_cluster.server.query.plan.query_doubts import doubts_about
from iotdb_cluster.server.query.plan.scope_binder import PathUnmatched
from iotdb_cluster.server.query.plan.scopes import BoundQuery
from iotdb_cluster.server.query.rows import Rows
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.query.show.schema import SchemaListing
from iotdb_cluster.server.query.show.server import show_server
from iotdb_cluster.server.requests.account_checks import AccountChecks, Freshness
from iotdb_cluster.server.requests.audit import audited
from iotdb_cluster.server.requests.into.changes import IntoChanges
from iotdb_cluster.server.requests.into.select_into import SelectInto
from iotdb_cluster.server.requests.jobs import show_jobs
from iotdb_cluster.server.requests.permissions import READ_TIMESERIES, NotPermitted, Permissions
from iotdb_cluster.server.requests.pipes.statements import show_pipe_losses, show_pipes
from iotdb_cluster.server.requests.problems import show_problems
from iotdb_cluster.server.requests.refusals import record_refusals, show_refused_writes
from iotdb_cluster.server.requests.sessions import Session, Sessions
from iotdb_cluster.server.requests.statements.accounts import AccountStatements
from iotdb_cluster.server.requests.statements.continuous_queries import show_continuous_queries, show_losses
from iotdb_cluster.server.requests.statements.dependants import effects_of
from iotdb_cluster.server.requests.statements.heavy_statements import HeavyStatements, value_count_of
from iotdb_cluster.server.requests.statements.matching_rows import count_effect
from iotdb_cluster.server.requests.statements.running_queries import RunningQueries
from iotdb_cluster.server.requests.statements.unmatched_paths import UnmatchedPaths
from iotdb_cluster.server.requests.statements.updates import UpdateExecutor
from iotdb_cluster.server.requests.statements.wrong_units import doubt_about_bare_times, has_present_points
from iotdb_cluster.server.requests.writes import Writes
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.sql.account_statements import AccountQuery
from iotdb_cluster.sql.other_dialect import advice_on_dialect
from iotdb_cluster.sql.parser.statements import parse
from iotdb_cluster.sql.rules import CURRENT, Rules
from iotdb_cluster.sql.slips import Slips
from iotdb_cluster.sql.tree import ExplainQuery, Query
from iotdb_cluster.types.client_kinds import ClientKind
from iotdb_cluster.types.dates.time_zones import zone_of
from iotdb_cluster.types.paths import series_path
from iotdb_cluster.types.schema import DataType

log = structlog.get_logger()

PART_VALUES = 100_000
"""The number of values after which a batch of statements writes the INSERTs that it has parsed so far.

This limits the memory, because parsed values take 60 times as much as their text.
"""

_JUDGED_SERIES_MAX = 1_000
"""The most series of a query whose points decide whether a small number in its condition is an elapsed time."""

_INSERT = re.compile(r"\s*insert\b", re.IGNORECASE)
_STATUS_SUBJECTS = frozenset({"version", "cluster", "datanodes", "available urls", "problems"})
"""The subjects of SHOW with which people and clients find the nodes that still work, and what is wrong.

They work without a quorum.
"""


class QueryInBatch(RequestError):
    code = StatusCode.QUERY_NOT_ALLOWED


class BatchResult(NamedTuple):
    """The outcome of each statement of a batch, and the warnings about all of them."""

    outcomes: list[Outcome]
    warnings: list[str]


class Statements:
    """Parses and executes the SQL statements of all sessions of a node. Any thread may call it.

    Queries stay open until they end, are closed or killed, are idle for `reader_idle_ms`, or their session ends.
    """

    def __init__(self, node: NodeParts, writes: Writes, sessions: Sessions) -> None:
        self._node = node
        self._writes = writes
        settings = node.context.settings
        self.queries = OpenQueries(
            node.context.clock, max_count=settings.query_open_max_count, idle_ms=settings.reader_idle_ms
        )
        self._running = RunningQueries(node, self.queries)
        self._heavy = HeavyStatements(node.context.admission)
        self._account_checks = AccountChecks(node, sessions)
        sessions.on_end = self.queries.end_session

    def parsed(self, text: str, session: Session, *, tree_code: StatusCode | None = None) -> sql.Statement:
        """Parse a statement in the session's dialect and time zone.

        If `tree_code` is given, it replaces the error code for a statement whose syntax is valid but which makes no
        sense.
        """
        self._heavy.before_parsing([text], session.user)
        try:
            return self._parsed(text, session, tree_code)
        except RequestError as error:
            if _INSERT.match(text):
                record_refusals(self._node, session, [error])
            raise

    def _parsed(self, text: str, session: Session, tree_code: StatusCode | None = None) -> sql.Statement:
        node = self._node
        parse_with = partial(parse, text, zone=zone_of(session.time_zone), now=node.now(), precision=node.precision)
        try:
            return parse_with(session.rules)
        except SqlError as refusal:
            if tree_code is not None and isinstance(refusal, SqlTreeRefused):
                refusal.code = tree_code
            _extend(
                refusal, advice_on_dialect(text, parse_with, session.rules, is_guarded=session.kind is ClientKind.TOOL)
            )
            raise

    async def admit(self, statement: sql.Statement, session: Session) -> None:
        """Wait until the accounts are fresh enough for a statement. Raises like `AccountChecks.before_request`."""
        await self._account_checks.before_request(session, freshness_of(statement))

    def new_context(self, session: Session, timeout_ms: int | None = None, *, is_change: bool = False) -> QueryContext:
        """Create the context of a new statement: its id, deadline, memory limit and consistency level.

        The session's consistency level applies only to plain reads. A statement that changes data, or says what a
        change would do (`is_change`), reads with strong consistency. Otherwise a replica that lags would decide what is
        written or deleted on all the others.
        """
        context = self._node.context
        zone = zone_of(session.time_zone)
        return QueryContext(
            self.queries.new_id(),
            context.clock,
            context.settings,
            CONSISTENCY_STRONG if is_change else session.consistency,
            zone,
            self._node.precision,
            timeout_ms,
            others=context.large_queries,
        )

    async def query(
        self,
        statement: sql.Statement,
        text: str,
        session: Session,
        statement_id: int,
        fetch_size: int | None,
        timeout_ms: int | None = None,
    ) -> tuple[int, Answer, Sequence[Rows]]:
        """Start a query, and return its id, its `Answer` and the first page. It stays open for more pages.

        `text` is the statement as SHOW QUERIES lists it.
        """
        context = self.new_context(session, timeout_ms, is_change=_plans_change(statement))
        context.is_abandoned = session.is_abandoned
        query = OpenQuery(
            context, session.id, statement_id, session.user, self._running.begun(context.id, text, session)
        )
        is_urgent = isinstance(statement, sql.ShowInfo) and statement.what == "queries"
        self.queries.add(query, is_urgent=is_urgent)

        async def begin() -> tuple[int, Answer, Sequence[Rows]]:
            if query.answer is not None:
                query.answer.close()
            try:
                answer = await self._answer(statement, text, context, session)
            except NotPermitted:
                if context.is_strong:
                    raise  # `admit` has waited for the latest accounts.
                await Permissions(self._node, session).confirm()
                answer = await self._answer(statement, text, context, session)
            query.answer = answer
            first_page = await query.page(fetch_size or 0, self._node.result_page_bytes)
            return query.id, _with_assumptions(answer, context, session), first_page

        async def begin_read() -> tuple[int, Answer, Sequence[Rows]]:
            try:
                return await begin()
            except TypeChanged as change:
                raise SlotMoving(change.message) from change

        try:
            with query.using(), nullcontext() if is_urgent else self._heavy.first_call(context, text, session.user):
                # A slot may move, or a series change, between the search for series and their first rows.
                is_select = isinstance(statement, Query) and not statement.into
                is_read = is_select or isinstance(statement, sql.Show | sql.ExplainEffects)
                return await (
                    self._node.group_client.retry_while_moving(begin_read, context.deadline) if is_read else begin()
                )
        except BaseException as error:
            self._end_failed(query, error)
            raise

    def _end_failed(self, query: OpenQuery, error: BaseException) -> None:
        self.queries.end(query, "it failed")
        # The time may also run out while the query waits for another node. That wait has an error of its own.
        if isinstance(error, RequestError) and (error.code == StatusCode.TIME_OUT or not query.context.left_ms):
            log.warning(
                "query_timed_out", user=query.user, address=query.listed.address, statement=query.listed.statement
            )

    async def next_page(self, session: Session, query_id: int, fetch_size: int) -> tuple[Answer, Sequence[Rows]]:
        """The next page of a query. An empty page ends the query."""
        query = self.queries.find(session.id, query_id)
        try:
            with query.using():
                query.context.has_begun = True
                query.context.begin_call()
                query.context.check()
                assert query.answer is not None, "a query that may be used has an answer"
                answer = query.answer
                pages = await query.page(fetch_size, self._node.result_page_bytes)
        except RequestError as error:
            self._end_failed(query, error)
            raise
        if not any(len(rows) for rows in pages):
            self.queries.end(query, "it came to its end")
        return _with_assumptions(answer, query.context, session), pages

    async def _answer(self, statement: sql.Statement, text: str, context: QueryContext, session: Session) -> Answer:
        """Plan or execute a query of any kind, and return its `Answer`."""
        if isinstance(statement, Query | ExplainQuery):
            return await self._select(statement, text, context, session)
        permissions = Permissions(self._node, session)
        if isinstance(statement, AccountQuery):
            permissions.check_list(statement)
            state = await CatalogReader(self._node, context).sync_meta()
            accounts = AccountStatements(self._node)
            answer = accounts.current_answer if session.rules.has_current_privileges else accounts.answer
            return answer(statement, state.accounts)
        if isinstance(statement, sql.ExplainEffects):
            permissions.check(statement.change)
            finder = CatalogReader(self._node, context)
            state = await finder.sync_meta()
            effects = await effects_of(statement.change, state, finder, session.rules, permissions)
            if isinstance(statement.change, sql.DeleteByValue):
                effects.insert(0, await count_effect(self._node, context, permissions, statement.change))
            return table_answer([("Effect", DataType.TEXT)], [(effect,) for effect in effects])
        if isinstance(statement, sql.Show):
            warnings: Sequence[str] = ()
            if isinstance(statement.filter, sql.TimeFilter):
                permissions.require(READ_TIMESERIES, statement.patterns)
                below = ".*" if statement.target is sql.ShowTarget.DEVICES else ""
                patterns = [pattern + below for pattern in statement.patterns]
                doubts = await self._doubts_in(statement.filter.slips, patterns, session.rules, session)
                warnings = warn_or_refuse(doubts, is_guarded=session.is_guarded)
            listing = SchemaListing(statement, self._node, context, session.rules, permissions.visible())
            listed = await listing.answer()
            return replace(listed, warnings=[*warnings, *listed.warnings]) if warnings else listed
        assert isinstance(statement, sql.ShowInfo), "there is no other kind of query"
        if statement.what == "continuous queries":
            return await show_continuous_queries(self._node, session, context.deadline)
        if statement.what == "continuous query losses":
            return await show_losses(self._node, session, context.deadline)
        if statement.what == "problems":
            return await show_problems(self._node, session)
        if statement.what == "refused writes":
            return await show_refused_writes(self._node, session)
        if statement.what in ("pipes", "pipes details"):
            return await show_pipes(self._node, session, context.deadline, with_details=statement.what != "pipes")
        if statement.what == "pipe losses":
            return await show_pipe_losses(self._node, session, context.deadline)
        if statement.what == "jobs":
            return await show_jobs(self._node, session, context.deadline)
        if statement.what == "queries":
            return await self._running.answer(session)
        return await show_server(statement.what, self._node, session.rules.columns_of, session.user)

    async def _select(
        self, statement: Query | ExplainQuery, text: str, context: QueryContext, session: Session
    ) -> Answer:
        permissions = Permissions(self._node, session)
        planner = QueryPlanner(self._node, context, session.rules)
        bound = await self._bound(statement, planner, session)
        query, warnings = bound.query, []
        slips = (statement.query if isinstance(statement, ExplainQuery) else statement).slips
        doubts = await self._doubts_in(slips, _judged_paths(bound), CURRENT, session)
        if bound.unmatched and session.is_guarded:
            warnings += await UnmatchedPaths(self._node, session, planner.catalog, is_query=True).check(bound.unmatched)
        warnings += warn_or_refuse([*doubts, *doubts_about(bound)], is_guarded=session.is_guarded)
        context.assumptions.check = partial(_check_assumptions, context, session)
        if isinstance(statement, ExplainQuery) and statement.counts_changes:
            answer = await IntoChanges(planner, context, permissions).answer(bound)
        elif isinstance(statement, ExplainQuery):
            answer = await planner.explain(bound, is_verbose=statement.is_verbose)
        elif query.into:
            into = SelectInto(self._node, self._writes, context)
            with audited("SelectInto", "", session.user, session.login.address, into.target_paths, statement=text):
                answer = await into.answer(planner, bound, permissions)
        else:
            answer = planner.answer(bound)
        return replace(answer, warnings=[*warnings, *answer.warnings]) if warnings else answer

    async def _doubts_in(self, slips: Slips, patterns: Iterable[str], rules: Rules, session: Session) -> Sequence[str]:
        """Return the doubts about a query's conditions. The series of the patterns decide about its bare times."""
        doubts, bare_times = slips
        if not bare_times or not (doubt := doubt_about_bare_times(self._node, session, bare_times)):
            return doubts
        is_slip = await has_present_points(self._node, partial(self.new_context, session), list(patterns), rules)
        return [*doubts, doubt] if is_slip else doubts

    async def _bound(self, statement: Query | ExplainQuery, planner: QueryPlanner, session: Session) -> BoundQuery:
        """Bind a query to the series that the user may read."""
        permissions, rules = Permissions(self._node, session), session.rules
        query = statement.query if isinstance(statement, ExplainQuery) else statement
        if session.is_guarded and not rules.needs_match:
            query = replace(query, keeps_missing=True)
        hides = rules.hides_unreadable and not permissions.is_unlimited
        # A refusal names a series, so series that the user may not see are left out in every dialect.
        found = permissions.on_paths(READ_TIMESERIES) if hides else permissions.visible()
        try:
            return await planner.bound(
                query,
                found,
                (lambda paths: None) if rules.hides_unreadable else partial(permissions.require, READ_TIMESERIES),
                grants=None if permissions.is_unlimited else frozenset(permissions.places(READ_TIMESERIES)),
                needs_all_series=isinstance(statement, ExplainQuery) or bool(query.into),
                require_tested=partial(_require_listed, permissions),
            )
        except PathUnmatched as refusal:
            if session.is_guarded:
                _extend(
                    refusal,
                    await UnmatchedPaths(self._node, session, planner.catalog, is_query=True).advice(refusal.pattern),
                )
            raise

    def change(self, session: Session, text: str = "") -> UpdateExecutor:
        """The executor for one statement that is not a query. `text` is its SQL, if it was sent as SQL."""
        new_context = partial(self.new_context, session, is_change=True)
        return UpdateExecutor(self._node, self._writes, new_context, session, self._running, text)

    async def batch(self, texts: Sequence[str], session: Session) -> BatchResult:
        """Run statements in order, and return the outcome of each.

        Successive INSERTs are written together, about `PART_VALUES` values at a time. The accounts are confirmed before
        the first statement runs, so that a failure to do so has no effect, and the client can repeat the whole batch.
        """
        only_inserts = all(map(_INSERT.match, texts))
        await self._account_checks.before_request(session, Freshness.RECENT if only_inserts else Freshness.LATEST)
        permissions = Permissions(self._node, session)
        self._heavy.before_parsing(texts, session.user)
        result = BatchResult([None] * len(texts), [])
        inserts: dict[int, sql.InsertRows] = {}
        value_count = 0
        for number, text in enumerate(texts):
            if value_count >= PART_VALUES:
                await self._insert(inserts, result, session)
                self._heavy.before_next_part(session.user)
                value_count = 0
            value_count += value_count_of(text)
            try:
                statement = self._parsed(text, session)
                if isinstance(statement, sql.InsertRows):
                    await permissions.confirming_refusal(partial(permissions.check, statement))
                    inserts[number] = statement
                    continue
                if statement.is_query:
                    raise QueryInBatch("a query cannot stand in a batch")
                await self._insert(inserts, result, session)
                change = self.change(session, text)
                await change.carry_out(statement)
                result.warnings.extend(f"statement {number}: {warning}" for warning in change.warnings)
            except RequestError as error:
                result.outcomes[number] = error.detached()
        await self._insert(inserts, result, session)
        refused = [error for text, error in zip(texts, result.outcomes, strict=True) if error and _INSERT.match(text)]
        if refused:
            record_refusals(self._node, session, refused)
        return result

    async def _insert(self, inserts: dict[int, sql.InsertRows], result: BatchResult, session: Session) -> None:
        """Execute the collected INSERTs, which are keyed by their position in the batch, and record the outcome of
        each.

        An error of the whole write is raised instead if these INSERTs are the entire batch.
        """
        if not inserts:
            return
        statements = list(inserts.values())
        try:
            outcomes = await self.change(session).insert(statements)
        except RequestError as error:
            # A client may repeat a batch that fails as a whole. That is only safe if no other statement has run.
            if len(inserts) == len(result.outcomes):
                raise
            outcomes = [error] * len(inserts)
        for number, outcome in zip(inserts, outcomes, strict=True):
            result.outcomes[number] = outcome and outcome.detached()
        inserts.clear()


def freshness_of(statement: sql.Statement) -> Freshness:
    """Return which changes of accounts a statement must see."""
    match statement:
        case sql.InsertRows():
            return Freshness.RECENT
        case sql.SetTimeZone() | sql.SetConsistencyLevel():
            return Freshness.ANY
        case sql.ShowInfo(what) if what in _STATUS_SUBJECTS:
            return Freshness.ANY
        case _ if statement.is_query and not _plans_change(statement):
            return Freshness.OF_READS
        case _:
            return Freshness.LATEST


def _judged_paths(bound: BoundQuery) -> Iterator[str]:
    """Yield the series whose points decide about the bare times of a query. Most queries never ask for them."""
    paths = (series_path(device, name) for device, names in bound.measurements_by_device().items() for name in names)
    yield from islice(paths, _JUDGED_SERIES_MAX)


def _plans_change(statement: sql.Statement) -> bool:
    """True for the queries that write, and for EXPLAIN CHANGES, by which users decide whether to run a change."""
    if isinstance(statement, ExplainQuery):
        return statement.counts_changes
    return isinstance(statement, sql.ExplainEffects) or (isinstance(statement, Query) and bool(statement.into))


def _require_listed(permissions: Permissions, paths: Iterable[str]) -> None:
    """Raise `NotPermitted` for the unreadable series that the user may see. The hidden ones count as absent."""
    permissions.require(READ_TIMESERIES, filter(permissions.visible(), paths))


def _extend(error: RequestError, advice: str) -> None:
    error.message += advice
    error.args = (error.message,)


def _check_assumptions(context: QueryContext, session: Session) -> None:
    doubts = context.assumptions.doubts(session.rules, context.zone, context.precision)
    warn_or_refuse(doubts, is_guarded=session.is_guarded)


def _with_assumptions(answer: Answer, context: QueryContext, session: Session) -> Answer:
    """Return the result with a warning for each kind of guess made so far, such as a counter's restart."""
    if not (context.assumptions.times or context.assumptions.doubted):
        return answer
    assumed = context.assumptions.warnings(session.rules, context.zone, context.precision)
    return replace(answer, warnings=[*answer.warnings, *assumed])
