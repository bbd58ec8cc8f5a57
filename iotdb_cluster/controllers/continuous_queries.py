"""Runs continuous queries (docs/internals/design.md, "Continuous queries").

The leader of a data group reports the changed times of its databases to the meta group. The leader of the meta
group computes the windows at these times. Each step may be repeated, and a backlog forgets only finished work.
The agreed time of the cluster decides which windows are due, never the clock of one node.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import lru_cache

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.controllers.agreed_time import AgreedClock
from iotdb_cluster.datagroup.groups import DataGroups
from iotdb_cluster.datagroup.member import DataGroupMember
from iotdb_cluster.errors import Fault, RequestError
from iotdb_cluster.metagroup.continuous_queries import ContinuousQuery, ContinuousQueryAdvanced, PointsChanged
from iotdb_cluster.metagroup.member import continuous_query_plan
from iotdb_cluster.metagroup.view import ClusterView
from iotdb_cluster.payloads.generations import of_generations
from iotdb_cluster.payloads.moves import in_slots
from iotdb_cluster.payloads.plans import encode_plan
from iotdb_cluster.pending import Pending, pause
from iotdb_cluster.replication.context import Context
from iotdb_cluster.replication.group_client import GroupClient
from iotdb_cluster.sql.continuous import CreateContinuousQuery
from iotdb_cluster.sql.parser.statements import parse
from iotdb_cluster.sql.rules import CURRENT
from iotdb_cluster.types.backlog import ALL_TIMES
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.plans import TakeChangesPlan
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.time_zones import zone_of

log = structlog.get_logger()

CHECK_MS = 1_000
GRACE_MS = 2 * CHECK_MS
"""A due window waits for the reports of its points. Otherwise they would cause a second computation."""

Compute = Callable[[ContinuousQuery, range], Awaitable[tuple[int, str]]]
"""Computes the first of some windows. Returns the number of the next window, and a warning or nothing."""


def statement_of(continuous_query: ContinuousQuery, precision: Precision) -> CreateContinuousQuery:
    return _parsed(continuous_query.statement, continuous_query.time_zone, continuous_query.created, precision)


@lru_cache(1_024)
def _parsed(text: str, time_zone: str, created: int, precision: Precision) -> CreateContinuousQuery:
    statement = parse(text, CURRENT, zone=zone_of(time_zone), now=created, precision=precision)
    assert isinstance(statement, CreateContinuousQuery), "the text was parsed before it was stored"
    return statement


def lag_seconds(continuous_query: ContinuousQuery, precision: Precision, now: int) -> float:
    """The time since the end of the first window that is due, but was never computed."""
    schedule = statement_of(continuous_query, precision).schedule
    window = schedule.window_at(min(continuous_query.computed_until, now))
    late = now - schedule.end_of(window) - schedule.delay if window < schedule.due(now) else 0
    return late / precision.per_ms / 1_000


class ContinuousQueryController:
    def __init__(
        self,
        context: Context,
        cluster: ClusterView,
        groups: DataGroups,
        group_client: GroupClient,
        agreed_clock: AgreedClock,
    ) -> None:
        self._context = context
        self._cluster = cluster
        self._groups = groups
        self._group_client = group_client
        self._agreed_clock = agreed_clock

    async def run(self, compute: Compute, end: Pending[None]) -> None:
        clock = self._context.clock
        while not end.done:
            begun_ms, has_worked = clock.now_ms(), False
            if self._cluster.state.continuous_queries.queries:
                # A node that leads nothing needs the time, too: it reports the lag of each query.
                await self._agreed_clock.refresh_if_old()
                await self._report_led_groups()
            meta = self._cluster.member
            for continuous_query in (
                meta.state.continuous_queries.queries if meta is not None and meta.raft.is_leader else ()
            ):
                with suppress(RequestError):  # The step was not recorded, so it is repeated.
                    has_worked |= await self._advance(continuous_query, compute)
            # A long backlog leaves half of the time to clients.
            await pause(Deadline.after(clock, clock.now_ms() - begun_ms if has_worked else CHECK_MS), end)

    async def _report_led_groups(self) -> None:
        for member in self._groups:
            if not member.raft.is_leader:
                continue
            for path in member.store.databases():
                with suppress(RequestError):  # The changes stay recorded for the next attempt, or the next leader.
                    await self._report(member, path)

    async def _report(self, member: DataGroupMember, path: str) -> None:
        """Report the changes of a database once they affect a due window. So most writes need no entry."""
        state, deadline = self._cluster.state, self._context.write_deadline
        now = state.precision.from_ns(self._agreed_clock.estimate_ns())
        watching = [
            statement_of(one, state.precision).schedule for one in state.continuous_queries.queries if one.watches(path)
        ]
        if not watching or state.database_of(path) != path:
            return  # While it is being restored, queries do not find its series.
        due_end = max(schedule.end_of(schedule.due(now) - 1) for schedule in watching)
        for _ in range(2):  # The first step takes the changes, and the second one reports them.
            number, taken, waiting = member.store.changes_of(path).backlog
            if number and all(span.first >= due_end for span in (*taken, *waiting)):
                return
            if taken:
                await self._group_client.one(META_GROUP, continuous_query_plan(PointsChanged(path, taken)), deadline())
            take = of_generations(state.named_generation(path), encode_plan(TakeChangesPlan(path, number)))
            if await member.execute([in_slots(member.slots.states.served(path), take)], deadline()) != [None]:
                return  # The database moves, or was dropped.

    async def _advance(self, continuous_query: ContinuousQuery, compute: Compute) -> bool:
        """Compute the oldest windows of the backlog, or take the waiting changes. True after progress."""
        try:
            until, takes, error = await self._compute_oldest(continuous_query, compute)
        except Fault:
            raise
        except Exception as failure:
            is_expected = isinstance(failure, RequestError)
            until, takes, error = ALL_TIMES.first, False, str(failure) if is_expected else repr(failure)
            if error != continuous_query.error:
                log.warning(
                    "continuous_query_failed", name=continuous_query.name, reason=error, exc_info=not is_expected
                )
        has_progress = continuous_query.backlog.after_step(until, takes=takes).taken != continuous_query.backlog.taken
        if has_progress or error != continuous_query.error or (takes and continuous_query.backlog.waiting):
            step = ContinuousQueryAdvanced(*continuous_query.step, until, takes, error)
            await self._group_client.one(META_GROUP, continuous_query_plan(step), self._context.write_deadline())
        return has_progress

    async def _compute_oldest(self, continuous_query: ContinuousQuery, compute: Compute) -> tuple[int, bool, str]:
        """Returns `until`, `takes` and `error` of the step."""
        precision, taken = self._cluster.state.precision, continuous_query.backlog.taken
        schedule, grace_ns = statement_of(continuous_query, precision).schedule, GRACE_MS * 1_000_000
        first, last, _ = min(taken, key=lambda span: (span.first, -span.last))
        if first >= schedule.start_of(schedule.due(precision.from_ns(self._agreed_clock.estimate_ns() - grace_ns))):
            return ALL_TIMES.first, True, continuous_query.error
        # The estimate may be ahead if the clocks were set back. A window must not be computed before it ends.
        due = schedule.due(precision.from_ns(await self._agreed_clock.refresh() - grace_ns))
        limit = schedule.start_of(due)
        windows = range(schedule.window_at(min(first, limit)), min(due, schedule.window_at(min(last, limit)) + 1))
        done, warning = await compute(continuous_query, windows) if windows else (due, continuous_query.error)
        until = schedule.start_of(done)
        # New changes wait until nothing due is left. So a stream of late points cannot hold up the newest windows.
        return until, all(max(span.first, until) >= limit for span in taken if span.last >= until), warning
