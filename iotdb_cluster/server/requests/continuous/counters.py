"""What a run has to know and to list if its query has `increase` (docs/internals/retention.md, "Counters")."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

import numpy as np

from iotdb_cluster.cluster.metagroup.derived.continuous_query import ContinuousQuery
from iotdb_cluster.cluster.metagroup.derived.losses import Loss, LossCause
from iotdb_cluster.server.query.aggregate.weighted import WeightedCall
from iotdb_cluster.server.query.assumptions import Assumption
from iotdb_cluster.server.query.functions.weighted import Weighted
from iotdb_cluster.server.query.plan.scopes import BoundQuery
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.server.requests.continuous.reads import WindowReader
from iotdb_cluster.server.requests.continuous.results import ResultRules, Target
from iotdb_cluster.server.requests.continuous.targets import names_of
from iotdb_cluster.sql.continuous import CreateContinuousQuery
from iotdb_cluster.types.backlog import Span
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME

_CAUSES = {
    Assumption.RESTART: LossCause.RESTART_ASSUMED,
    Assumption.LEAP: LossCause.LEAP_NOT_COUNTED,
    Assumption.LONG_GAP: LossCause.GAP_TOO_LONG,
}


class RunCounters:
    """For one run. `known` has its sources and targets, by path.

    The *base* of a counter is its last reading before the windows of the run.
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
        """The first and the last time of the rises that may depend on an expired reading, by source."""

    async def with_cuts(self, bound: BoundQuery, targets: Sequence[Target]) -> list[Target]:
        """Move the cut of each target whose base may have expired. Call this after the results were computed."""
        counters: dict[str, list[WeightedCall]] = {}
        for scope in bound.scopes:
            for call in scope.weighted.values():
                if call.formula.function is Weighted.INCREASE:
                    counters.setdefault(call.series.path, []).append(call)
        by_expiry: dict[int, list[Target]] = {}
        for target in targets if counters else ():
            if target.expiry.of_sources != LEAST_TIME:
                by_expiry.setdefault(target.expiry.of_sources, []).append(target)
        cuts: dict[str, int] = {}
        for expired, same_expiry in by_expiry.items():
            cuts |= await self._cuts(same_expiry, counters, expired)
            if self._query.reach.rise_gap and self._start <= expired:
                await self._find_filled_gaps(same_expiry, expired)
        return [replace(one, cut=cuts[one.copy.path]) if one.copy.path in cuts else one for one in targets]

    async def distant_readings(self, targets: Sequence[Target]) -> list[Span]:
        """The next windows with a result after late readings, if the backlog may not reach them.

        Their results do not change. But a run has to see them, in order to report the rise that they now leave out.
        """
        rise_gap = self._query.reach.rise_gap
        never_computed = max(span.first for span in self._query.backlog.taken if span.last == GREATEST_TIME)
        if not rise_gap or self._start + rise_gap >= never_computed:
            return []
        late = [target for target in targets if self._rules.is_late(target.computed.times).any()]
        following = await self._reader.first_times(self._series_of(late), self._end)
        distant = [time for time in following.values() if time > self._start + rise_gap]
        return [Span(min(distant), max(distant))] if distant else []

    def losses(self) -> Iterator[Loss]:
        """After all parts. They need `Feature.METER_QUERIES`."""
        by_cause = {cause: self._reader.assumptions.times.get(assumption) for assumption, cause in _CAUSES.items()}
        for cause, by_source in (by_cause | self._unknown_rises).items():
            if by_source:
                firsts, lasts = zip(*by_source.values(), strict=True)
                yield Loss(self._query.name, cause, names_of(list(by_source)), min(firsts), max(lasts))

    async def _cuts(
        self, targets: Sequence[Target], counters: Mapping[str, Sequence[WeightedCall]], expired: int
    ) -> dict[str, int]:
        """Without a base, the windows up to the first reading may depend on an expired one."""
        baseless = [
            (target, call)
            for target in targets
            for path in target.copy.reads
            for call in counters.get(path, ())
            if not expired < self._base_time(call) < self._start
        ]
        calls = [call for _, call in baseless]
        readings = await self._reader.first_readings(calls, max(self._start, expired + 1), self._end)
        with_reading = [target for (target, _), time in zip(baseless, readings, strict=True) if time is not None]
        # An expired reading has left a result. That tells a meter that was silent from a new one.
        old_results = await self._reader.last_times(self._series_of(with_reading), expired + 1)
        cuts: dict[str, int] = {}
        for (target, call), reading in zip(baseless, readings, strict=True):
            path = target.copy.path
            cut = self._cut(target, reading, has_old_result=path in old_results)
            cuts[path] = max(cut, cuts.get(path, target.cut))
            if reading is not None and (cause := self._cause_at(target, reading, old_results.get(path))):
                self._note_unknown(cause, call.series.path, reading, reading)
        return cuts

    def _cause_at(self, target: Target, reading: int, old_result: int | None) -> LossCause | None:
        """Why a first reading may lack its rise. A stored result has that rise, unless the gap was too long for it."""
        is_new = not self._has_result(target, reading)
        if old_result is None:
            may_lack_results = self._has_having or target.expiry.of_target != LEAST_TIME
            return LossCause.FIRST_READING if is_new and may_lack_results else None
        rise_gap = self._query.reach.rise_gap
        is_too_far = rise_gap and old_result < self._window_of(reading - self._query.reach.longest_gap)
        return LossCause.READING_EXPIRED if is_new or is_too_far else None

    def _cut(self, target: Target, reading: int | None, *, has_old_result: bool) -> int:
        reach, expired = self._query.reach, target.expiry.of_sources
        if reading is None:
            return min(GREATEST_TIME, expired + reach.max_gap)
        earliest_window = self._window_of(reading - reach.longest_gap)
        may_lack_results = self._has_having or target.expiry.of_target >= earliest_window
        return min(reading, expired + (reach.longest_gap if has_old_result or may_lack_results else reach.max_gap))

    async def _find_filled_gaps(self, targets: Sequence[Target], expired: int) -> None:
        """Readings that are written among expired ones would change the rises on both of their sides."""
        revived = [target for target in targets if self._rules.decide(target).has_revived]
        series = self._series_of(revived)
        firsts = await self._reader.first_times(series, end=expired + 1)
        lasts = await self._reader.last_times(series, end=expired + 1)
        for target in revived:
            source = target.copy.selected[0]
            times = [found[target.copy.path] for found in (firsts, lasts) if target.copy.path in found]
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
