"""Decides how far a database may expire while continuous queries or pipes have yet to read its points.

A TTL must not delete points before a continuous query has computed its results from them, or before a pipe has sent
them. So such a database is *guarded*: its data groups delete only as far as an entry of the meta log allows. A *hold*
keeps the points of some devices from some time on. Devices are named by *rules*, which are paths or patterns as in a
TTL.

For example, the TTL has expired all points up to 10:00, but a query has yet to compute the window from 08:00. Then only
the points before 08:00 may be deleted. If the wait exceeds its limit, or the disk runs low, the points expire anyway,
and the entry records the loss.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from iotdb_cluster.cluster.controllers.continuous.pending_windows import PendingWindows
from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery, GuardedExpiry, WaitPause
from iotdb_cluster.cluster.metagroup.continuous.steps import ANY_ROUND, ExpiryAllowed, PipeWait, SeenQuery
from iotdb_cluster.cluster.metagroup.expired_times import expiry_in, expiry_of
from iotdb_cluster.cluster.metagroup.losses import Loss, LossCause
from iotdb_cluster.cluster.metagroup.pipes.pipe import Pipe
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.types.paths import ROOT, is_prefix, nodes_of
from iotdb_cluster.types.patterns import ANY_NODES, BELOW, is_wildcard
from iotdb_cluster.types.plans import FOR_EVER
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.ttl_rules import expired_for, includes

_ROUNDS_COUNTED = 3
"""The number of intervals of a gap between two rounds of expiry that count as waiting for a query. The rest counts as
downtime.
"""
_LEAST_INTERVAL_MS = 1_000
"""The least interval between two rounds of expiry that the count of downtime assumes, whatever the setting says."""


class _Hold(NamedTuple):
    """The points of some devices that must not expire, because a continuous query has yet to read them."""

    query: ContinuousQuery
    rules: Sequence[str]
    """The held devices, as paths or patterns within the database."""
    needed_from: int
    """The earliest timestamp that the query needs. If a point from then on expires, a result is lost."""
    held_from: int
    """The time from which points are held. It may precede `needed_from`, to keep the readings that `increase` needs.

    The expiry of these earlier readings is no loss by itself.
    """


class ExpiryHolds:
    """Computes how far a database may expire without deleting points that continuous queries or pipes have yet to read.

    It is made for one state of the meta group and one point in time.

    A query holds the points of the devices that it reads, from its first pending window on. If the memory limit on
    series has refused some of its results, it also holds their devices, from the first such result on. A pipe holds the
    points of all devices, from its first pending time on, and all points of a device with a series that it leaves
    out.
    """

    def __init__(self, state: MetaState, database: str, time_ns: int) -> None:
        self._state = state
        self._database = database
        self._now = state.precision.from_ns(time_ns)
        self._guard = state.continuous_queries.guard_of(database) or GuardedExpiry(database)
        self._pending = PendingWindows(state.continuous_queries, state.precision, self._now)
        self._readers = state.continuous_queries.readers_of(database)
        self._pipes = state.pipes.readers_of(database)
        self._rules = {query.name: sorted(set(_rules_read_by(query, database))) for query in self._readers}
        self._by_ttl = expiry_in(database, expiry_of(state, time_ns))
        self._holds = [hold for query in self._readers for hold in self._holds_of(query)]

    @property
    def is_held(self) -> bool:
        """True if expired points must be kept, because a query has yet to read them."""
        return bool(self._holders(self._holds))

    @property
    def holding_pipes(self) -> list[str]:
        """The pipes that have yet to send points that have expired."""
        return [pipe.name for pipe in self._pipes if self._until_unsent(self._by_ttl, [pipe]) != self._by_ttl]

    @property
    def must_know_until(self) -> int:
        """The timestamp up to which the meta group must have been told of all writes, so that expiry deletes no point
        unread.

        For a continuous query, that is the end of the last window that the deletion reaches, and of the interpolated
        lines that begin in it. For a pipe, it is the last timestamp that may be deleted. The result is the latest of
        these, or `LEAST_TIME` if there is none.
        """
        allowed = self._allowed(self._holds, None)
        ends = list(allowed.values()) if self._pipes else [LEAST_TIME]
        for query in self._readers:
            cut, schedule = _latest_of(self._rules[query.name], allowed), self._pending.schedule_of(query)
            if cut != LEAST_TIME and (reached := cut + query.reach.max_gap) >= schedule.boundary:
                ends.append(schedule.end_of(schedule.window_at(reached)) - 1 + query.reach.line_gap)
        return max(ends)

    def step(
        self, *, knows_changes: bool, max_wait_s: int, interval_ms: int, is_disk_low: bool = False
    ) -> ExpiryAllowed:
        """Return the meta log entry that lets as many points expire as possible. Rounds are `interval_ms` apart.

        No point stays longer than `max_wait_s` after it has expired, not counting the time in which no rounds ran. That
        limit applies to the wait for continuous queries. A pipe's link may be down for months, so only a low disk ends
        the wait for a pipe.
        """
        max_wait_s = 0 if is_disk_low else max_wait_s
        holds = self._holds if knows_changes else list(map(self._hold_of_all_times, self._readers))
        since = self._guard.since if self._guard.waits_for else self._now
        pause = self._pause(holds, interval_ms) if max_wait_s else WaitPause()
        max_wait = max_wait_s * self._state.precision.per_second + pause.length
        allowed = self._allowed(holds, max_wait if self._now - since >= max_wait else None)
        pipe_wait = PipeWait.LASTS
        if self._pipes and is_disk_low:
            pipe_wait = PipeWait.ENDS if knows_changes else PipeWait.ENDS_WITHOUT_REPORT
        else:
            allowed = self._until_unsent(allowed, self._pipes, knows_changes=knows_changes)
        cuts = {query.name: _latest_of(self._rules[query.name], allowed) for query in self._readers}
        losses = self._losses(holds, allowed)
        waits_for = tuple(dict.fromkeys(hold.query.name for hold in self._holders(holds))) if max_wait else ()
        guard = GuardedExpiry(self._database, tuple(sorted(allowed.items())))
        if waits_for:
            guard = guard._replace(waits_for=waits_for, since=since, pause=pause)
        basis = self._state.expiry_basis(self._database)
        ends_guard = not self._state.is_read(self._database)
        return ExpiryAllowed(guard, basis, self._seen(cuts), tuple(losses), ends_guard, pipe_wait)

    def first_step(self) -> ExpiryAllowed:
        """Return the entry from which on the meta log limits this database's expiry. It records how far points have
        expired so far.
        """
        guard = GuardedExpiry(self._database, tuple(sorted(self._by_ttl.items())))
        return ExpiryAllowed(guard, self._state.expiry_basis(self._database))

    def _holds_of(self, query: ContinuousQuery) -> Iterator[_Hold]:
        needed_from = self._pending.needed_from(query)
        held_from = max(LEAST_TIME + 1, needed_from - self._pending.extra_hold(query))
        yield _Hold(query, self._rules[query.name], needed_from, held_from)
        if query.waiting and (rules := _rules_within(query.waiting.devices, self._database)):
            # A target that does not exist has no earlier results, so its `increase` has nothing to bridge from.
            needed_from = self._pending.needed_by_waiting_from(query)
            yield _Hold(query, rules, needed_from, needed_from)

    def _hold_of_all_times(self, query: ContinuousQuery) -> _Hold:
        """Return a hold on all points that a query reads, because unreported changes may have any timestamp."""
        return _Hold(query, self._rules[query.name], LEAST_TIME + 1, LEAST_TIME + 1)

    def _losses(self, holds: Sequence[_Hold], allowed: Mapping[str, int]) -> Iterator[Loss]:
        for query, rules, needed_from, _ in holds:
            cut = _latest_of(rules, allowed)
            if needed_from <= cut:
                is_of_some_devices = rules != self._rules[query.name] and len(rules) == 1
                detail = rules[0] if is_of_some_devices else self._database
                reached = min(GREATEST_TIME, cut + query.reach.longest_gap)
                yield Loss(query.name, LossCause.EXPIRED_UNREAD, detail, needed_from, reached)

    def _pause(self, holds: Sequence[_Hold], interval_ms: int) -> WaitPause:
        """Return how much of expiry's wait for continuous queries does not count towards its limit, because the cluster
        was down.

        No query could read the points during that time.
        """
        last_round, length = self._guard.pause
        if last_round:
            counted = _ROUNDS_COUNTED * max(interval_ms, _LEAST_INTERVAL_MS) * self._state.precision.per_ms
            length += max(0, self._now - last_round - counted)
        # A wait may last for ever, with changing points. A pause matters only until its points have been read.
        overdue = [_latest_of(hold.rules, self._by_ttl) - hold.held_from + 1 for hold in holds]
        return WaitPause(self._now, min(length, max([0, *overdue])))

    def _holders(self, holds: Sequence[_Hold]) -> list[_Hold]:
        """Return those of `holds` (points that a query has yet to read) that include points which have expired by their
        TTL.
        """
        return [hold for hold in holds if hold.held_from <= _latest_of(hold.rules, self._by_ttl)]

    def _allowed(self, holds: Sequence[_Hold], max_wait: int | None) -> dict[str, int]:
        """Return the last timestamp that may be deleted, by device or pattern."""
        limits = [(rule, hold.held_from - 1) for hold in self._holders(holds) for rule in hold.rules]
        allowed: dict[str, int] = {}
        for rule in {*self._by_ttl, *(rule for rule, _ in limits)}:
            by_ttl = expired_for(rule, self._by_ttl)
            time = min([by_ttl, *(time for held, time in limits if includes(held, rule))])
            allowed[rule] = time if max_wait is None else max(time, by_ttl - max_wait)
        return allowed

    def _until_unsent(
        self, allowed: Mapping[str, int], pipes: Sequence[Pipe], *, knows_changes: bool = True
    ) -> dict[str, int]:
        """Lower the `allowed` expiry times, so that they stay before the first point that a pipe has yet to send."""
        before = dict(self._guard.allowed)
        rules = {*allowed, *before, *(device for pipe in pipes for device in pipe.held_devices)}
        held = {rule: expired_for(rule, allowed) for rule in rules}
        for pipe in pipes:
            stopped = pipe.held_rules(rules) if knows_changes else rules
            for rule in rules:
                deleted = expired_for(rule, before)
                held[rule] = min(held[rule], deleted if rule in stopped else pipe.first_pending_after(deleted) - 1)
        # A held device keeps a rule of its own until it has caught up with the rule above it.
        for rule in sorted(rules - allowed.keys()):
            time = held.pop(rule)
            if time != expired_for(rule, held):
                held[rule] = time
        return held

    def _seen(self, cuts: Mapping[str, int]) -> tuple[SeenQuery, ...]:
        """Return how far each involved continuous query has got, as the basis that the entry for this expiry step
        records.

        `cuts` has, by query, the last timestamp that the step deletes from its sources.
        """
        queries = self._state.continuous_queries
        upstream = {other.name: other for query in self._readers for other in queries.upstream_of(query)}
        involved = {query.name: query for query in self._readers} | upstream
        return tuple(
            SeenQuery(
                name,
                query.first_pending,
                query.backlog.round if name in upstream else ANY_ROUND,
                cuts.get(name, LEAST_TIME),
            )
            for name, query in sorted(involved.items())
        )


def shortest_ttl_ms(state: MetaState, query: ContinuousQuery) -> int:
    """Return the shortest TTL of the devices that a query may read, or `FOR_EVER`."""
    expired = _latest_of(list(_rules_read_by(query, ROOT)), expiry_in(ROOT, expiry_of(state, 0)))
    return FOR_EVER if expired == LEAST_TIME else (-expired - 1) // state.precision.per_ms


def _rules_read_by(query: ContinuousQuery, database: str) -> Iterator[str]:
    """Yield paths and patterns that cover all devices of a database whose series the query may read."""
    for nodes in map(nodes_of, query.reads):
        # The path ends before the first wildcard, and at the latest before the measurement.
        fixed = next((at for at, node in enumerate(nodes) if is_wildcard(node)), len(nodes))
        path = ".".join(nodes[: min(fixed, len(nodes) - 1)])
        reads_itself = fixed >= len(nodes) - 1
        reads_below = not reads_itself or nodes[-1] == ANY_NODES
        if is_prefix(database, path):
            if reads_itself:
                yield path
            if reads_below:
                yield path + BELOW
        elif reads_below and is_prefix(path, database):
            yield from (database, database + BELOW)


def _rules_within(rules: Sequence[str], database: str) -> list[str]:
    if any(includes(rule, database) and rule != database for rule in rules):
        return [database, database + BELOW]
    return [rule for rule in rules if is_prefix(database, rule)]


def _latest_of(rules: Sequence[str], times: Mapping[str, int]) -> int:
    """Return the latest of the expiry `times` (by path or pattern) that applies to any device which the paths and
    patterns `rules` cover.
    """
    within = [time for other, time in times.items() if any(includes(rule, other) for rule in rules)]
    return max([LEAST_TIME, *within, *(expired_for(rule, times) for rule in rules)])
