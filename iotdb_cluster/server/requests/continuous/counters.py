"""Protects the results of `increase` when readings of a counter expire (docs/internals/retention.md, "Counters").

A rise needs two readings, and counts in the window of the second one. The first may lie days before that window.

Take a query that stores the daily `increase` of a meter. The meter shows 100 on Monday, is silent for two days, and
shows 130 on Thursday. So Thursday's result is 30. Later, Monday's reading expires. Then a late point makes a run
compute Thursday again. That run finds no *base*, which is the last reading before its windows. It would miss the rise.

1. `extend_cuts` notices the missing base. It moves the *cut* of the target from the expiry to Thursday's reading.
   Results up to the cut are frozen, so the 30 stays.
2. A new meter has no base either, but its results must not freeze. Monday's reading has left a result, and that tells
   the two apart.
3. If Monday's reading had expired before Thursday's came, no run could know the rise. `losses` reports that.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery
from iotdb_cluster.cluster.metagroup.losses import Loss, LossCause
from iotdb_cluster.server.query.aggregate.weighted import WeightedCall
from iotdb_cluster.server.query.assumptions import Assumption
from iotdb_cluster.server.query.functions.weighted import Weighted
from iotdb_cluster.server.query.plan.scopes import BoundQuery
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.server.requests.continuous.reads import WindowReader
from iotdb_cluster.server.requests.continuous.results import ResultRules, Target
from iotdb_cluster.server.requests.continuous.targets import names_of
from iotdb_cluster.sql.continuous import CreateContinuousQuery
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.spans import MarkedSpan

_CAUSES = {
    Assumption.RESTART: LossCause.RESTART_ASSUMED,
    Assumption.LEAP: LossCause.LEAP_NOT_COUNTED,
    Assumption.NO_RESTART: LossCause.NO_RESTART_ASSUMED,
    Assumption.LONG_GAP: LossCause.GAP_TOO_LONG,
}
"""The loss cause for each assumption that `increase` can make about a counter.

A SELECT warns of these assumptions. A continuous query has nobody to warn, so it stores them as losses. The doubtful
ones have a cause of their own, which raises an alarm.
"""

_CallsBySource = Mapping[str, Sequence[WeightedCall]]


class _Counter(NamedTuple):
    """A call of `increase` on one source series, and the output series (the target) that gets its results."""

    target: Target
    call: WeightedCall


class RunCounters:
    """Finds the counter increases that one run of a continuous query cannot compute, and protects their stored results.

    A run is one computation of some consecutive windows. An increase is unknown if the counter's previous reading has
    expired. `known` has the series that the query reads and writes, by path.
    """

    def __init__(
        self,
        query: ContinuousQuery,
        statement: CreateContinuousQuery,
        reader: WindowReader,
        rules: ResultRules,
        known: Mapping[str, KnownSeries],
        windows: range,
    ) -> None:
        self._query = query
        self._schedule = statement.schedule
        self._has_having = statement.query.having is not None
        self._reader = reader
        self._rules = rules
        self._known = known
        self._start = self._schedule.start_of(windows.start)
        self._end = self._schedule.end_of(max(windows.start, windows.stop - 1))
        self._unknown_rises: dict[LossCause, dict[str, tuple[int, int]]] = {}
        """By loss cause and source series: the first and last time of the counter increases that are in doubt.

        These increases may depend on a reading that has expired.
        """

    async def extend_cuts(self, bound: BoundQuery, targets: Sequence[Target]) -> list[Target]:
        """Return the targets (output series), with more results frozen where a counter's previous reading may be gone.

        A target's `cut` is the time up to which its stored results are frozen. The cut is moved later if the counter's
        last reading before the windows of this run may have expired. Call this after the results were computed.
        """
        calls = _increase_calls(bound)
        if not calls:
            return list(targets)
        cuts: dict[str, int] = {}
        for expired, same_expiry in _by_expiry(targets).items():
            cuts |= await self._cuts(self._without_base(same_expiry, calls, expired), expired)
            if self._query.reach.rise_gap and self._start <= expired:
                await self._find_filled_gaps(same_expiry, expired)
        return [
            replace(target, cut=cuts[target.copy.path]) if target.copy.path in cuts else target for target in targets
        ]

    async def distant_readings(self, targets: Sequence[Target]) -> list[MarkedSpan]:
        """Return the time range of the next results after late counter readings, if those results are far away.

        A late reading makes the query recompute only the next `rise_gap` of time, which is the longest gap that
        `increase` bridges. Results beyond that do not change. But a run still has to visit their windows, in order to
        report the increase that they now leave out.
        """
        rise_gap = self._query.reach.rise_gap
        if not rise_gap or self._start + rise_gap >= self._query.never_computed_from:
            return []
        late = [target for target in targets if self._rules.is_late(target.computed.times).any()]
        following = await self._reader.first_times(self._series_of(late), self._end)
        distant = [time for time in following.values() if time > self._start + rise_gap]
        if not distant:
            return []
        return [MarkedSpan(min(distant), max(distant))]

    def losses(self) -> Iterator[Loss]:
        """Yield a loss record for each kind of guess about a counter, such as a restart, and for unknown increases.

        A loss record says that some results may be wrong or missing. Call this after all source series of the run were
        computed.
        """
        assumptions = self._reader.assumptions
        assumed = [(cause, assumptions.times.get(assumption)) for assumption, cause in _CAUSES.items()]
        # The run that finds the next change computes the window of an open fall again.
        steps = [by_source for kind, by_source in assumptions.doubted.items() if kind is not Assumption.OPEN_FALL]
        doubted = [(LossCause.DOUBTFUL_STEP, by_source) for by_source in steps]
        for cause, by_source in (*assumed, *doubted, *self._unknown_rises.items()):
            if by_source:
                firsts, lasts = zip(*by_source.values(), strict=True)
                yield Loss(self._query.name, cause, names_of(list(by_source)), min(firsts), max(lasts))

    def _without_base(self, targets: Sequence[Target], calls: _CallsBySource, expired: int) -> list[_Counter]:
        """Return the counters that have no reading between the expiry time and the start of the run."""
        counters = []
        for target in targets:
            for source in target.copy.reads:
                for call in calls.get(source, ()):
                    if not expired < self._base_time(call) < self._start:
                        counters.append(_Counter(target, call))
        return counters

    async def _cuts(self, counters: Sequence[_Counter], expired: int) -> dict[str, int]:
        """Return the time up to which results are frozen (the cut) for each counter's output series, by path.

        These counters have no reading between `expired` and the start of the run. So the increase at their first
        remaining reading may depend on an expired reading. Increases that are unknown for this reason are noted as
        losses.
        """
        calls = [counter.call for counter in counters]
        readings = await self._reader.first_readings(calls, max(self._start, expired + 1), self._end)
        first_readings = list(zip(counters, readings, strict=True))
        with_reading = [counter.target for counter, reading in first_readings if reading is not None]
        # In the example, this finds Monday's result. A new meter has none.
        old_results = await self._reader.last_times(self._series_of(with_reading), expired + 1)
        cuts: dict[str, int] = {}
        for (target, call), reading in first_readings:
            path = target.copy.path
            cut = self._cut(target, reading, has_old_result=path in old_results)
            cuts[path] = max(cut, cuts.get(path, target.cut))
            if reading is None:
                continue
            cause = self._why_rise_is_unknown(target, reading, old_results.get(path), is_frozen=reading <= cut)
            if cause is not None:
                self._note_unknown(cause, call.series.path, reading, reading)
        return cuts

    def _why_rise_is_unknown(
        self, target: Target, reading: int, old_result: int | None, *, is_frozen: bool
    ) -> LossCause | None:
        """Return the loss cause if the increase at a counter's first remaining reading is unknown, and otherwise None.

        `reading` is the time of that reading, and `old_result` is the time of the last result stored up to the expiry
        time. Nothing is lost if the counter is new, or if a stored result already includes the increase, unless the gap
        since the previous reading was too long for the query. But if the query has HAVING, or results have expired, a
        counter without an old result may only seem new. That gives `FIRST_READING`, unless the reading has a frozen
        result, which still includes its increase.
        """
        is_new = not self._has_result(target, reading)
        if old_result is None:
            may_lack_results = self._has_having or target.expiry.of_target != LEAST_TIME
            return LossCause.FIRST_READING if (is_new or not is_frozen) and may_lack_results else None
        rise_gap = self._query.reach.rise_gap
        is_too_far = rise_gap and old_result < self._window_of(reading - self._query.reach.longest_gap)
        return LossCause.READING_EXPIRED if is_new or is_too_far else None

    def _cut(self, target: Target, reading: int | None, *, has_old_result: bool) -> int:
        """Return the time up to which a counter's results are frozen, given its first remaining reading.

        Results are frozen up to that reading, but no further than an expired reading could have affected a result.
        """
        reach = self._query.reach
        expired = target.expiry.of_sources
        if reading is None:
            return min(GREATEST_TIME, expired + reach.max_gap)
        earliest_window = self._window_of(reading - reach.longest_gap)
        # HAVING or the TTL of the target may have taken Monday's result. Then a missing one proves no new meter.
        may_lack_results = self._has_having or target.expiry.of_target >= earliest_window
        gap = reach.longest_gap if has_old_result or may_lack_results else reach.max_gap
        return min(reading, expired + gap)

    async def _find_filled_gaps(self, targets: Sequence[Target], expired: int) -> None:
        """Note a loss for counter readings that were written late, into a time range that has already expired.

        Such a reading would change the increases before and after it. For example, a meter shows 100 on Monday and 130
        on Thursday. A reading for Tuesday that arrives after Tuesday has expired would take a part of Thursday's
        result, 30.

        If a target gets first results for expired windows without such a reading, and its own results expire, the loss
        `FIRST_READING` is noted instead: an earlier reading may have expired without a result.
        """
        revived = [target for target in targets if self._rules.decide(target).has_revived]
        series = self._series_of(revived)
        firsts = await self._reader.first_times(series, end=expired + 1)
        lasts = await self._reader.last_times(series, end=expired + 1)
        for target in revived:
            source = target.copy.selected[0]
            path = target.copy.path
            times = [by_path[path] for by_path in (firsts, lasts) if path in by_path]
            if times and self._rules.is_old(target, np.array(times)).any():
                self._note_unknown(LossCause.READING_EXPIRED, source, self._start, max(self._end - 1, *times))
            elif target.expiry.of_target != LEAST_TIME:
                self._note_unknown(LossCause.FIRST_READING, source, self._start, max(self._end - 1, expired))

    def _note_unknown(self, cause: LossCause, source: str, first: int, last: int) -> None:
        by_source = self._unknown_rises.setdefault(cause, {})
        times = first, last, *by_source.get(source, ())
        by_source[source] = min(times), max(times)

    def _base_time(self, call: WeightedCall) -> int:
        return self._reader.assumptions.base_times.get((call.series.path, call.formula.argument), LEAST_TIME)

    def _has_result(self, target: Target, time: int) -> bool:
        return self._window_of(time) in target.stored.times

    def _window_of(self, time: int) -> int:
        return self._schedule.start_of(self._schedule.window_at(time))

    def _series_of(self, targets: Sequence[Target]) -> list[KnownSeries]:
        paths = dict.fromkeys(target.copy.path for target in targets)
        return [self._known[path] for path in paths if path in self._known]


def _increase_calls(bound: BoundQuery) -> _CallsBySource:
    calls: dict[str, list[WeightedCall]] = {}
    for scope in bound.scopes:
        for (call,) in scope.weighted.values():
            if call.formula.function is Weighted.INCREASE:
                calls.setdefault(call.series.path, []).append(call)
    return calls


def _by_expiry(targets: Sequence[Target]) -> dict[int, list[Target]]:
    """Group the targets (output series) by the time up to which their source series have expired.

    Targets whose sources have not expired at all are left out.
    """
    groups: dict[int, list[Target]] = {}
    for target in targets:
        if target.expiry.of_sources != LEAST_TIME:
            groups.setdefault(target.expiry.of_sources, []).append(target)
    return groups
