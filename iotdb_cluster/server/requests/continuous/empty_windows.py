"""Defers the results of empty windows while the clock may be ahead (docs/internals/retention.md, "Deferred windows").

FILL gives results to windows without points, and so do time-weighted aggregates, in which an earlier value still holds.
If the clock is ahead, such results are stored for the future, and no later point corrects them. They could not be
deleted when the clock goes back either, because that step of the clock may be the wrong one.

The *trusted time* is the cluster's time without its recent forward jumps. An empty window is *deferred*, which means
left for a later run, until it has ended by the trusted time.
"""

from collections.abc import Mapping, Sequence

import numpy as np

from iotdb_cluster.cluster.controllers.clocks.agreed_time import agreed_time_ns
from iotdb_cluster.cluster.controllers.clocks.guarded_time import base_at, without_jumps_ns
from iotdb_cluster.cluster.metagroup.continuous.query import NOTHING_DEFERRED, ContinuousQuery
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.server.requests.continuous.reads import WindowReader
from iotdb_cluster.server.requests.continuous.results import NO_TIMES, Decision, Target
from iotdb_cluster.sql.continuous import CreateContinuousQuery, Schedule

RESTART_MS = 15 * 60_000
"""How far the clock may be ahead of the trusted time before empty windows are deferred.

The trusted time ignores recent forward jumps of the clock. A reboot looks like such a jump, and must not delay results.
"""


class EmptyWindows:
    """Defers the results of empty windows in one run, if a wrong clock may have made these windows due too early.

    The windows with a number below `trusted` count as ended, and are not deferred.
    """

    def __init__(self, schedule: Schedule, reader: WindowReader, trusted: int) -> None:
        self._schedule = schedule
        self._reader = reader
        self.trusted = trusted
        self.trusted_until = schedule.start_of(trusted)
        self.deferred_from = NOTHING_DEFERRED
        """The start of the first window that the run has left for later."""

    @classmethod
    async def of_run(
        cls,
        node: NodeParts,
        query: ContinuousQuery,
        statement: CreateContinuousQuery,
        reader: WindowReader,
        sources: Sequence[KnownSeries],
        pending: range,
    ) -> EmptyWindows:
        schedule, select = statement.schedule, statement.query
        has_results = select.grouping is not None and (select.fill is not None or query.reach.max_gap > 0)
        if not has_results:
            return cls(schedule, reader, pending.stop)
        time_ns = await agreed_time_ns(node.context, node.cluster)
        base = base_at(node.context, node.cluster, time_ns)
        if base.ahead_ms <= RESTART_MS:
            return cls(schedule, reader, schedule.due(node.precision.from_ns(time_ns)))
        trusted_time = node.precision.from_ns(without_jumps_ns(node.context, node.cluster, time_ns))
        if not base.unusual_jumps and schedule.due(trusted_time) < pending.stop:
            # A station that is off at night is always days ahead of its trusted time. Its results must not lag so far.
            newest = await reader.last_times(sources, node.precision.from_ns(time_ns) + 1, trusted_time)
            trusted_time = max(newest.values(), default=trusted_time)
        return cls(schedule, reader, schedule.due(trusted_time))

    def note_skipped(self, windows: range) -> None:
        """Record that the run has skipped these windows, because they have neither points nor results.

        Skipped windows that may not have ended yet, because the clock may be ahead, are left for a later run.
        """
        if untrusted := range(max(windows.start, self.trusted), windows.stop):
            self._defer(self._schedule.start_of(untrusted.start))

    async def without_untrusted(
        self,
        decisions: Mapping[str, Decision],
        targets: Sequence[Target],
        sources: Sequence[KnownSeries],
        windows: range,
    ) -> Mapping[str, Decision]:
        """Return the decisions without the new results of empty windows that may not have ended yet.

        A result that is already stored is still corrected.
        """
        if windows.stop <= self.trusted:
            return decisions
        with_points = await self._reader.times_with_points(sources, windows, max_gap=0)
        allowed: dict[str, Decision] = {}
        for target in targets:
            decision = decisions[target.copy.path]
            exempt = [target.stored.times, *(with_points.get(path, NO_TIMES) for path in target.copy.selected)]
            is_deferred = (decision.written >= self.trusted_until) & ~np.isin(decision.written, np.concatenate(exempt))
            if is_deferred.any():
                self._defer(int(decision.written[is_deferred][0]))
            allowed[target.copy.path] = decision._replace(written=decision.written[~is_deferred])
        return allowed

    def _defer(self, start: int) -> None:
        self.deferred_from = min(self.deferred_from, start)
