"""What a run has to know and to list if its query has `increase` (docs/internals/retention.md, "Counters")."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

import numpy as np

from iotdb_cluster.metagroup.continuous_query import ContinuousQuery
from iotdb_cluster.metagroup.losses import Loss, LossCause
from iotdb_cluster.query.aggregate.weighted import WeightedCall
from iotdb_cluster.query.assumptions import Assumption
from iotdb_cluster.query.functions.weighted import Weighted
from iotdb_cluster.query.plan.scopes import BoundQuery
from iotdb_cluster.query.selection import KnownSeries
from iotdb_cluster.requests.continuous.reads import WindowReader
from iotdb_cluster.requests.continuous.results import ResultRules, Target
from iotdb_cluster.requests.continuous.targets import names_of
from iotdb_cluster.sql.continuous import CreateContinuousQuery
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
        self._unknown_rises: dict[str, tuple[int, int]] = {}
        """The first and the last time of the rises that depend on an expired reading, by source."""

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

    def losses(self) -> Iterator[Loss]:
        """After all parts. They need `Feature.METER_QUERIES`."""
        by_cause = {cause: self._reader.assumptions.times.get(assumption) for assumption, cause in _CAUSES.items()}
        by_cause[LossCause.READING_EXPIRED] = self._unknown_rises
        for cause, by_source in by_cause.items():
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
            if reading is not None and path in old_results and not self._has_result(target, reading):
                self._note_unknown(call.series.path, reading, reading)
        return cuts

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
        series, gap = self._series_of(revived), self._query.reach.rise_gap
        start, end = self._window_of(self._start - gap), min(expired + 1, self._end + gap)
        firsts = await self._reader.first_times(series, start, end)
        lasts = await self._reader.last_times(series, end, start)
        for target in revived:
            times = [found[target.copy.path] for found in (firsts, lasts) if target.copy.path in found]
            if times and self._rules.is_old(target, np.array(times)).any():
                self._note_unknown(target.copy.selected[0], self._start, max(self._end - 1, *times))

    def _note_unknown(self, source: str, first: int, last: int) -> None:
        times = first, last, *self._unknown_rises.get(source, ())
        self._unknown_rises[source] = min(times), max(times)

    def _base_time(self, call: WeightedCall) -> int:
        return self._reader.assumptions.base_times.get((call.series.path, call.formula.argument), LEAST_TIME)

    def _has_result(self, target: Target, time: int) -> bool:
        return self._window_of(time) in target.stored.times

    def _window_of(self, time: int) -> int:
        return self._schedule.start_of(self._schedule.window_at(time))

    def _series_of(self, targets: Sequence[Target]) -> list[KnownSeries]:
        paths = dict.fromkeys(target.copy.path for target in targets)
        return [self._known[path] for path in paths if path in self._known]
