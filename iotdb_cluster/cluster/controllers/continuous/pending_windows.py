"""Finds the windows that a continuous query has yet to compute, including those that await upstream queries."""

from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery
from iotdb_cluster.cluster.metagroup.continuous.state import ContinuousQueries
from iotdb_cluster.cluster.metagroup.query_statements import statement_of
from iotdb_cluster.sql.continuous import Schedule
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.spans import ALL_TIMES

_FAR_BEHIND_S = 86_400


def first_changed(query: ContinuousQuery, schedule: Schedule, window: int) -> int:
    """Return the start of the first window whose result can be changed by a point in `window` or later."""
    start = schedule.start_of(window)
    if not query.reach.line_gap:
        return start
    return schedule.start_of(schedule.window_at(start - query.reach.line_gap - query.look_back))


def first_needed(query: ContinuousQuery, schedule: Schedule, window: int) -> int:
    """Return the timestamp of the first point that a query may need if `window` is its first pending window."""
    return max(ALL_TIMES.first + 1, first_changed(query, schedule, window) - query.reach.max_gap)


class PendingWindows:
    """Tells how far the continuous queries have got and how much they lag, for one meta state at the time `now`."""

    def __init__(self, queries: ContinuousQueries, precision: Precision, now: int) -> None:
        self._queries = queries
        self._precision = precision
        self._now = now
        self._firsts: dict[tuple[str, bool], int] = {}

    def schedule_of(self, query: ContinuousQuery) -> Schedule:
        return statement_of(query, self._precision).schedule

    def needed_from(self, query: ContinuousQuery) -> int:
        """Return the timestamp from which the query still needs the points of its sources."""
        return first_needed(query, self.schedule_of(query), self._first_window(query, only_due=False))

    def needed_by_waiting_from(self, query: ContinuousQuery) -> int:
        """Like `needed_from`, but for the sources whose results the limit on series has refused."""
        schedule = self.schedule_of(query)
        return first_needed(query, schedule, schedule.window_at(query.waiting_from))

    def extra_hold(self, query: ContinuousQuery) -> int:
        """Return how long before `needed_from` the query keeps earlier readings, which `increase` needs across gaps.

        It keeps them only while it lags by more than a day, as when it computes old history. Otherwise a short TTL
        would never take effect.
        """
        extra = query.reach.longest_gap - query.reach.max_gap
        return extra if extra and self.lag_seconds(query) > _FAR_BEHIND_S else 0

    def computed_until(self, query: ContinuousQuery) -> int:
        """The start of the first window that is not computed, or has to be computed again."""
        schedule = self.schedule_of(query)
        # Windows that were computed while the clock was ahead do not count, because their points are yet to come.
        window = min(self._first_window(query, only_due=True), schedule.due(self._now))
        chain = (query, *self._queries.upstream_of(query))
        postponed_from = min(min(each.deferred_from, each.waiting_from) for each in chain)
        return schedule.start_of(min(window, schedule.window_at(min(postponed_from, self._now))))

    def is_behind(self, query: ContinuousQuery) -> bool:
        """True if a window that is due is still to be computed."""
        return self._first_window(query, only_due=True) < self.schedule_of(query).due(self._now)

    def lag_seconds(self, query: ContinuousQuery) -> float:
        """The time since the end of the first window that is due and still to be computed, minus the query's delay."""
        if not self.is_behind(query):
            return 0
        return self._seconds_since(self._ready_at(query, self._first_window(query, only_due=True)))

    def busy_seconds(self, query: ContinuousQuery) -> float:
        """How long the query has had due work without catching up.

        Unlike the lag, it is short for one old point, and for a stream of late points that the query keeps up with.
        """
        schedule, taken, taken_at = self.schedule_of(query), query.backlog.taken, query.upkeep.taken_at
        if not taken_at:  # Steps from before format 5 have no time. Only uncomputed windows have a known age then.
            taken = tuple(span for span in taken if span.last == ALL_TIMES.last and not span.deleted)
        window = schedule.window_at(min(self._now, *(span.first for span in taken)))
        if window >= schedule.due(self._now):
            return 0
        return self._seconds_since(max(query.created, taken_at, schedule.due_at(window)))

    def _first_window(self, query: ContinuousQuery, *, only_due: bool) -> int:
        """Return the number of the first window that a query has yet to compute, including those that upstream queries
        will change.

        With `only_due`, empty windows that got no result because they may not have ended do not count. An upstream
        query then counts only if it is behind.
        """
        key = query.name, only_due
        if key not in self._firsts:
            first = query.first_pending if only_due else min(query.first_pending, query.deferred_from)
            for feeder in self._queries.feeders_of(query):
                if not only_due or self.is_behind(feeder):
                    window = self._first_window(feeder, only_due=only_due)
                    if feeder.waiting and not only_due:
                        window = min(window, self.schedule_of(feeder).window_at(feeder.waiting.first))
                    next_result = first_changed(feeder, self.schedule_of(feeder), window)
                    first = min(first, next_result - query.look_back)
            self._firsts[key] = self.schedule_of(query).window_at(first)
        return self._firsts[key]

    def _ready_at(self, query: ContinuousQuery, window: int) -> int:
        schedule = self.schedule_of(query)
        return schedule.end_of(window) + schedule.delay

    def _seconds_since(self, time: int) -> float:
        return (self._now - time) / self._precision.per_ms / 1_000
