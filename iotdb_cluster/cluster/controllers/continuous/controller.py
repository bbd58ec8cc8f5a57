"""Runs continuous queries (docs/internals/retention.md, "Continuous queries").

The leader of a data group reports the changed times of its databases to the meta group. The leader of the meta group
computes the windows at these times. Each step may be repeated, and a backlog forgets only finished work. The median
time of the nodes' clocks decides which windows are due.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from typing import NamedTuple
from zoneinfo import ZoneInfoNotFoundError

import structlog

from iotdb_cluster.cluster.controllers.clocks.agreed_time import AgreedClock
from iotdb_cluster.cluster.controllers.clocks.guarded_time import without_jumps_ns
from iotdb_cluster.cluster.controllers.continuous.pending_windows import PendingWindows
from iotdb_cluster.cluster.controllers.continuous.zones import adoption_of_rules, has_older_rules
from iotdb_cluster.cluster.controllers.retention.expiry_rounds import ExpiryRounds
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.metagroup.continuous.query import NOTHING_DEFERRED, ContinuousQuery
from iotdb_cluster.cluster.metagroup.continuous.run_changes import NO_RUN_CHANGES
from iotdb_cluster.cluster.metagroup.continuous.steps import (
    ContinuousQueryAdvanced,
    PointsChanged,
    RunNotes,
)
from iotdb_cluster.cluster.metagroup.continuous.waiting_results import WaitingResults, joined_waiting
from iotdb_cluster.cluster.metagroup.expired_times import expiry_in, expiry_of, has_ttl
from iotdb_cluster.cluster.metagroup.member import continuous_query_plan, plan_of
from iotdb_cluster.cluster.metagroup.pipes.steps import SourceDamaged, pipe_payload
from iotdb_cluster.cluster.metagroup.query_statements import statement_of
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.errors import Fault, RequestError
from iotdb_cluster.protocol.payloads.incarnations import of_incarnations
from iotdb_cluster.protocol.payloads.moves import in_slots
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.plans import TakeChangesPlan
from iotdb_cluster.types.spans import ALL_TIMES, MarkedSpan
from iotdb_cluster.zone_rules import UPDATE_ADVICE

log = structlog.get_logger()

CHECK_MS = 1_000
"""How often a node looks for changed times and due windows."""

GRACE_MS = 2 * CHECK_MS
"""How long a due window waits for the data groups to report its changed points. A later report would cause a second
computation.
"""

ROOM_RETRY_MS = 10_000
"""The shortest pause after the limit on series has refused results, before the next attempt to store them."""

ROOM_RETRY_SHARE = 20
"""If results are refused again, the pause after the attempt to store them is at least this many times as long as the
attempt.
"""


class RunResult(NamedTuple):
    next_window: int
    warning: str = ""
    notes: RunNotes = RunNotes()
    deferred_from: int = NOTHING_DEFERRED
    """The timestamp from which this computation has written no results for empty windows, because they may not have
    ended yet.
    """
    trusted_until: int = ALL_TIMES.first
    """The time before which all windows have certainly ended. The sources' points may confirm more than the clock."""
    refused: WaitingResults | None = None
    """The results of this run that were refused because of the limit on series."""
    has_found_room: bool = False
    """True if the run has created a target series for a device whose results the limit on series had refused."""


_NO_RUN = RunResult(0)

Compute = Callable[[ContinuousQuery, range], Awaitable[RunResult]]
"""A function that runs a query for a leading part of the given range of windows."""


class ContinuousQueryController:
    """Decides which step each continuous query takes next, and enters its outcome into the meta log.

    `compute` does the reading and writing. A query takes one step in each round: it adopts newer rules of its time
    zone, or retries the results that the memory limit on series has refused, or computes its oldest pending windows.
    `run_retention` drives `run`.
    """

    def __init__(
        self,
        context: Context,
        cluster: ClusterView,
        groups: DataGroups,
        group_client: GroupClient,
        agreed_clock: AgreedClock,
        expiry_rounds: ExpiryRounds,
        compute: Compute,
        pass_on_tag_keys: Callable[[ContinuousQuery], Awaitable[None]],
    ) -> None:
        self._context = context
        self._cluster = cluster
        self._groups = groups
        self._group_client = group_client
        self._agreed_clock = agreed_clock
        self._expiry_rounds = expiry_rounds
        self._compute = compute
        self._pass_on_tag_keys = pass_on_tag_keys
        self._seen_names: set[str] = set()
        """The queries for which this process has called `pass_on_tag_keys`."""
        self._look_at_ms = 0
        self._retry_at_ms: dict[str, int] = {}
        """For each query with results that the limit on series has refused, the time of the next attempt to store them.
        """

    @property
    def due_in_ms(self) -> int:
        return max(0, self._look_at_ms - self._context.clock.now_ms())

    async def run(self, after_step: Callable[[], Awaitable[None]]) -> None:
        """Do this node's periodic work for continuous queries and pipes, if it is due.

        For each data group that it leads, the node tells the meta group in which time ranges points have changed. The
        meta group's leader also has points deleted whose TTL has passed, in the databases that continuous queries or
        pipes read. It then lets each continuous query take one step.
        """
        if self.due_in_ms > 0:
            return
        clock = self._context.clock
        begun_ms, has_worked = clock.now_ms(), False
        state = self._cluster.state
        if state.continuous_queries.queries or state.jobs.jobs or state.pipes:
            # A node that leads nothing needs the time, too: it reports the lag of each query and pipe, and silent jobs.
            await self._agreed_clock.refresh_if_old()
        if state.continuous_queries.queries or state.pipes.outgoing:
            await self._report_led_groups()
        meta = self._cluster.member
        if meta is not None and meta.raft.is_leader:
            guarded_ns = without_jumps_ns(self._context, self._cluster, self._agreed_clock.estimate_ns())
            await self._expiry_rounds.run_due(guarded_ns, after_step)
            for query in meta.state.continuous_queries.queries:
                with suppress(RequestError):  # The step was not recorded, so it is repeated.
                    has_worked |= await self._advance(query)
                await after_step()
        # A long backlog leaves half of the time to clients.
        pause_ms = clock.now_ms() - begun_ms if has_worked else CHECK_MS
        self._look_at_ms = clock.now_ms() + pause_ms

    async def _report_led_groups(self) -> None:
        for member in self._groups:
            if not member.raft.is_leader:
                continue
            for path in member.store.schema.databases():
                with suppress(RequestError):  # The changes stay recorded for the next attempt, or the next leader.
                    await self._report(member, path)

    async def _report(self, member: DataGroupMember, path: str) -> None:
        """Report a database's changed time ranges to the meta group, once they affect a window that is due.

        Because it waits for that, most writes cause no additional log entry.

        The sender of a pipe collects the changes itself. While it is away, they are reported before they expire.
        """
        state, deadline = self._cluster.state, self._context.write_deadline
        now = state.precision.from_ns(self._agreed_clock.estimate_ns())
        watching = [
            statement_of(one, state.precision).schedule for one in state.continuous_queries.queries if one.watches(path)
        ]
        ends = [schedule.end_of(schedule.due(now) - 1) for schedule in watching]
        if state.pipes.readers_of(path) and has_ttl(state, path):
            soon_ns = self._agreed_clock.estimate_ns() + GRACE_MS * 1_000_000
            ends.append(max(expiry_in(path, expiry_of(state, soon_ns)).values()) + 1)
        if not ends or state.database_of(path) != path:
            return  # While it is being restored, queries do not find its series.
        due_end = max(ends)
        for _ in range(2):  # The first step takes the changes, and the second one reports them.
            changes = member.store.reads.changes_of(path)
            if changes.has_reported(due_end - 1):
                return
            if changes.backlog.taken:
                await self._report_lost_files(member, path)
                report = continuous_query_plan(PointsChanged(path, changes.backlog.taken))
                await self._group_client.one(META_GROUP, report, deadline())
            take = encode_plan(TakeChangesPlan(path, changes.backlog.round))
            meant = in_slots(member.slots.states.served(path), of_incarnations(state.named_incarnation(path), take))
            if await member.execute([meant], deadline()) != [None]:
                return  # The database moves, or was dropped.

    async def _report_lost_files(self, member: DataGroupMember, path: str) -> None:
        """Report the time ranges of a database's lost files to the meta group, unless it knows them already.

        The meta group records them as possibly incomplete. A later DELETE of such a range clears that record, so the
        record must be there before the DELETE is reported among the changes.
        """
        for loss in member.store.reads.losses_of(path):
            if not self._cluster.state.knows_loss(path, loss):
                report = plan_of(pipe_payload(SourceDamaged(path, loss)))
                await self._group_client.one(META_GROUP, report, self._context.write_deadline())

    async def _advance(self, query: ContinuousQuery) -> bool:
        """Let a query take one step, and record the outcome in the meta log. Return True if it made progress."""
        if has_older_rules(query):
            return await self._adopt_rules(query)
        try:
            await self._label_earlier_results(query)
            step = await (self._retry_waiting(query) if self._is_retry_due(query) else self._compute_oldest(query))
        except Fault:
            raise
        except Exception as failure:  # noqa: BLE001 - it is logged, and recorded as the error of the query
            step = self._failed_step(query, failure)
        return await self._record(query, step)

    async def _label_earlier_results(self, query: ContinuousQuery) -> None:
        """Give tag keys to the results of releases that stored none, because the next run may be a month away."""
        if query.name not in self._seen_names:
            self._seen_names.add(query.name)
            if query.first_pending > ALL_TIMES.first:
                with suppress(RequestError):  # The next run does the same, and records its error.
                    await self._pass_on_tag_keys(query)

    async def _adopt_rules(self, query: ContinuousQuery) -> bool:
        precision = self._cluster.state.precision
        now = precision.from_ns(await self._agreed_clock.refresh())
        try:
            adoption = adoption_of_rules(query, precision, now)
        except (ZoneInfoNotFoundError, ValueError, OSError) as error:
            failure = RequestError(
                f"the leader of the meta group cannot read the time zone {query.time_zone} ({error}). "
                f"On that node, run {UPDATE_ADVICE}"
            )
            return await self._record(query, self._failed_step(query, failure))
        await self._group_client.one(META_GROUP, continuous_query_plan(adoption), self._context.write_deadline())
        return True

    def _failed_step(self, query: ContinuousQuery, failure: Exception) -> ContinuousQueryAdvanced:
        is_expected = isinstance(failure, RequestError)
        step = self._step(query, ALL_TIMES.first, str(failure) if is_expected else repr(failure), takes=False)
        if step.error != query.error:
            log.warning("continuous_query_failed", name=query.name, reason=step.error, exc_info=not is_expected)
        return step

    async def _record(self, query: ContinuousQuery, step: ContinuousQueryAdvanced) -> bool:
        """Propose a query's step to the meta log, unless it changes nothing. Return True if the query made progress."""
        has_progress = query.backlog.after_step(step.until, takes=step.takes).taken != query.backlog.taken
        has_news = step.error != query.error or step.deferred_from != query.deferred_from
        has_news |= step.waiting != query.waiting
        # Only a step clears these changes. If an idle query kept them, they would count against its next run.
        has_news |= query.run_changes != NO_RUN_CHANGES
        has_gaps = step.notes is not None and bool(step.notes.gaps)
        if has_progress or has_news or has_gaps or (step.takes and query.backlog.waiting):
            await self._group_client.one(META_GROUP, continuous_query_plan(step), self._context.write_deadline())
        return has_progress

    def _is_retry_due(self, query: ContinuousQuery) -> bool:
        if query.waiting is None:
            self._retry_at_ms.pop(query.name, None)
            return False
        now_ms = self._context.clock.now_ms()
        return now_ms >= self._retry_at_ms.setdefault(query.name, now_ms + ROOM_RETRY_MS)

    async def _retry_waiting(self, query: ContinuousQuery) -> ContinuousQueryAdvanced:
        """Compute again the first windows whose results the limit on series has refused.

        The backlog stays as it is, so that these retries do not delay the expiry of other devices.
        """
        assert query.waiting is not None, "only a query with waiting results retries them"
        clock = self._context.clock
        schedule = statement_of(query, self._cluster.state.precision).schedule
        end = schedule.window_at(query.never_computed_from)
        windows = range(schedule.window_at(query.waiting.first), end)
        begun_ms = clock.now_ms()
        try:
            result = await self._compute(query, windows) if windows else RunResult(end, query.error)
        finally:
            pause_ms = max(ROOM_RETRY_MS, ROOM_RETRY_SHARE * (clock.now_ms() - begun_ms))
            self._retry_at_ms[query.name] = clock.now_ms() + pause_ms
        if result.refused is None:
            self._retry_at_ms[query.name] = clock.now_ms()
        if not result.has_found_room:
            # No result waits before the first one that was refused again. Its sources may have been deleted.
            first = schedule.start_of(result.next_window) if result.refused is None else result.refused.first
            is_done = result.refused is None and result.next_window >= end
            query = query._replace(waiting=None if is_done else replace(query.waiting, first=first))
        return self._step(query, ALL_TIMES.first, result.warning, result, takes=False)

    async def _compute_oldest(self, query: ContinuousQuery) -> ContinuousQueryAdvanced:
        precision, taken = self._cluster.state.precision, query.backlog.taken
        schedule, grace_ns = statement_of(query, precision).schedule, GRACE_MS * 1_000_000
        first, last, _ = min(taken, key=lambda span: (span.first, -span.last))
        if first >= schedule.start_of(schedule.due(precision.from_ns(self._agreed_clock.estimate_ns() - grace_ns))):
            return self._step(query, ALL_TIMES.first, query.error, takes=True)
        if first == ALL_TIMES.first and self._awaits_expired_results(query):
            return self._step(query, ALL_TIMES.first, query.error, takes=False)
        # The estimate may be ahead if the clocks were set back. A window must not be computed before it ends.
        due = schedule.due(precision.from_ns(await self._agreed_clock.refresh() - grace_ns))
        limit = schedule.start_of(due)
        windows = range(schedule.window_at(min(first, limit)), min(due, schedule.window_at(min(last, limit)) + 1))
        result = await self._compute(query, windows) if windows else RunResult(due, query.error)
        until = schedule.start_of(result.next_window)
        # New changes wait until nothing due is left. So a stream of late points cannot hold up the newest windows.
        takes = all(max(span.first, until) >= limit for span in taken if span.last >= until)
        return self._step(query, until, result.warning, result, takes=takes)

    def _awaits_expired_results(self, query: ContinuousQuery) -> bool:
        """Return True while a query that feeds this one is still computing results again that have expired.

        Until it is done, these results would look lost to this query. A query with an error is not waited for.
        """
        state = self._cluster.state
        queries, now = state.continuous_queries, state.precision.from_ns(self._agreed_clock.estimate_ns())
        pending = PendingWindows(queries, state.precision, now)
        return any(
            not other.error and other.first_pending < queries.results_expired_until(other) and pending.is_behind(other)
            for other in queries.upstream_of(query)
        )

    def _step(
        self, query: ContinuousQuery, until: int, error: str, result: RunResult = _NO_RUN, *, takes: bool
    ) -> ContinuousQueryAdvanced:
        state, notes = self._cluster.state, result.notes
        now = state.precision.from_ns(self._agreed_clock.estimate_ns())
        released, still_deferred_from = self._release(query, result.trusted_until)
        waiting = query.waiting
        if waiting is not None and result.has_found_room:
            # The new target needs all its earlier results. The runs for these find out which devices still wait.
            released.append(MarkedSpan(waiting.first, max(waiting.first, query.never_computed_from - 1)))
            waiting = None
        notes = notes._replace(time=now, gaps=(*notes.gaps, *released))
        deferred_from = min(still_deferred_from, result.deferred_from)
        waiting = joined_waiting(waiting, result.refused)
        return ContinuousQueryAdvanced(*query.step, until, takes, error, notes, deferred_from, waiting)

    def _release(self, query: ContinuousQuery, trusted_until: int) -> tuple[list[MarkedSpan], int]:
        """Return the time ranges of the deferred windows that have certainly ended by now, and the start of those that
        stay deferred.

        A window is *deferred* if it was empty, and got no result because the clock may have been ahead.
        """
        if query.deferred_from == NOTHING_DEFERRED:
            return [], NOTHING_DEFERRED
        precision = self._cluster.state.precision
        schedule = statement_of(query, precision).schedule
        guarded_ns = without_jumps_ns(self._context, self._cluster, self._agreed_clock.estimate_ns())
        until = max(trusted_until, schedule.start_of(schedule.due(precision.from_ns(guarded_ns))))
        if until <= query.deferred_from:
            return [], query.deferred_from
        ended = MarkedSpan(query.deferred_from, until - 1)
        deferred_from = until if until < query.never_computed_from else NOTHING_DEFERRED
        return [ended], deferred_from
