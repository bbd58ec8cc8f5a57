"""Executes one run of a continuous query, which computes and stores the results of some consecutive windows.

This module chooses the windows and finds the series. `update.py` computes and writes the results.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

import structlog

from iotdb_cluster.cluster.controllers.continuous.controller import RunResult
from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery
from iotdb_cluster.cluster.metagroup.losses import Loss, LossCause
from iotdb_cluster.cluster.metagroup.query_statements import statement_of
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.errors import TooManySeries, TypeChanged
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.server.query.context import CONSISTENCY_STRONG, BatchTooLarge, QueryContext
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.operators.string_batches import PARTS_OF_A_BATCH
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.server.requests.continuous.empty_windows import EmptyWindows
from iotdb_cluster.server.requests.continuous.parts import patterns_of
from iotdb_cluster.server.requests.continuous.reach import Neighbours
from iotdb_cluster.server.requests.continuous.reads import WindowReader
from iotdb_cluster.server.requests.continuous.targets import BoundPart, RunTargets, names_of, warnings_of
from iotdb_cluster.server.requests.continuous.update import WindowUpdate, check_current
from iotdb_cluster.server.requests.deleted_times import delete_times
from iotdb_cluster.server.requests.into.select_into import SelectInto
from iotdb_cluster.server.requests.into.targets import Copy
from iotdb_cluster.server.requests.permissions import INSERT_TIMESERIES, READ_TIMESERIES, Permissions
from iotdb_cluster.server.requests.regions import RegionPlan, to_regions
from iotdb_cluster.server.requests.sessions import Login, Session
from iotdb_cluster.server.requests.widening import TypeChange, Widening
from iotdb_cluster.server.requests.writes import Writes
from iotdb_cluster.sql.rules import CURRENT
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.paths import ROOT
from iotdb_cluster.types.patterns import BELOW, overlap
from iotdb_cluster.types.plans import ChangePropertiesPlan, PlanKind, RefuseEarlierRunsPlan
from iotdb_cluster.types.precision import GREATEST_TIME
from iotdb_cluster.types.schema import TAG
from iotdb_cluster.types.spans import ALL_TIMES, MarkedSpan
from iotdb_cluster.types.write_rules import writes_of_run

log = structlog.get_logger()

_CELLS_MAX = 1_000_000
"""The approximate limit on the results of one run. A run also covers at most a day, or an hour without GROUP BY.

Neither limit reduces a run to less than one window.
"""
_TAG_CHANGES_MAX = 1_000
"""The most output series whose tags one run updates. There is a limit because each update takes a log entry."""

_NO_SERIES = "the last run found no series: check the paths in SELECT and FROM"


class ContinuousQueryRun:
    """Executes one run of a continuous query, with the privileges that the query's user has now."""

    def __init__(self, node: NodeParts, query: ContinuousQuery) -> None:
        self._node = node
        self._query = query
        self._statement = statement_of(query, node.precision)
        self._select, self._schedule = self._statement.query, self._statement.schedule
        _check_privileges(node, query)
        clock, settings = node.context.clock, node.context.settings
        context = QueryContext(0, clock, settings, CONSISTENCY_STRONG, self._schedule.zone, node.precision)
        # The windows have ended by the agreed time. A clock that is behind must not cut their last values short.
        context.present = GREATEST_TIME
        self._context = context
        self._window_count = 0
        """The most windows that the next attempt computes. It shrinks if their strings take too much memory."""
        context.rise_gap = query.reach.rise_gap or node.precision.per_day
        self._reader = WindowReader(node, context, self._statement)
        group_client = node.group_client.guarded(partial(_check_before_write, node, query))
        self._group_client = group_client
        self._writes = Writes(node.context, node.cluster, group_client, limits_databases=False)
        self._delete_times = partial(delete_times, replace(node, group_client=group_client))
        self._rules = writes_of_run(node.cluster.ready_state().applied)
        self._into = SelectInto(node, self._writes, context, self._rules)

    async def targets(self) -> RunTargets:
        catalog = await self._reader.catalog([*patterns_of(self._select), *self._query.writes])
        return RunTargets(self._query, self._select, catalog, self._reader, self._node.cluster.ready_state())

    async def pass_on_tag_keys(self) -> None:
        """Give the existing results the tag keys of their sources, without computing any."""
        if self._node.cluster.ready_state().tag_keys.below(ROOT):
            targets = await self.targets()
            copies = [copy for part in await targets.bind(range(1)) for copy in part.copies]
            await self._into.pass_on_tag_keys([copy for copy in copies if copy.path in targets.known])

    async def compute(self, pending: range) -> RunResult:
        """Compute the earliest of the pending windows, as many as fit into one run.

        The run starts again if the type of a source or target is widened meanwhile, and with fewer windows if their
        strings are too long.
        """
        end = self._schedule.start_of(pending.stop)
        if self._rules.run_index and any(span.deleted and span.first < end for span in self._query.backlog.taken):
            await self._refuse_earlier_runs()
        self._window_count = len(pending)
        while True:
            try:
                return await self._compute(pending)
            except BatchTooLarge:
                self._window_count = max(1, self._window_count // PARTS_OF_A_BATCH)
            except TypeChanged:
                # The local members must have applied the change before the series are looked up again.
                self._reader = WindowReader(self._node, self._context, self._statement)

    async def _refuse_earlier_runs(self) -> None:
        """Make the databases of the targets refuse the results of all runs that began before this one.

        Such a run may have read points that were deleted since, and its write may still be on its way. No later run
        would remove that result, because its window is empty and the DELETE has left the backlog by then. So call this
        before looking for targets and stored results: each late write is then either found or refused.
        """
        await refuse_earlier_runs(self._node, self._group_client, self._query, self._rules.run_index)

    async def _compute(self, pending: range) -> RunResult:
        targets = await self.targets()
        empty = await EmptyWindows.of_run(
            self._node, self._query, self._statement, self._reader, targets.selected, pending
        )
        windows = await self._first_windows(pending, targets, empty.trusted) if len(pending) > 1 else pending
        windows = windows[: self._window_count]
        self._window_count = len(windows) or self._window_count
        empty.note_skipped(range(pending.start, windows.start))
        parts = await targets.bind(windows or range(1))
        if targets.too_narrow:
            await self._widen(list(targets.too_narrow.values()))
        copies = [copy for part in parts for copy in part.copies]
        if not (copies or targets.left_out):
            return RunResult(windows.stop, _NO_SERIES, deferred_from=empty.deferred_from)
        mixes = self._losses_by_mixed_devices(parts, windows)
        update = WindowUpdate(
            self._node, self._query, self._reader, self._into, self._delete_times, targets, windows, empty
        )
        while windows and parts:
            with self._context.batch(is_divisible=len(windows) > 1):
                parts += await update.compute(parts.pop())
        if targets.left_out and all(copy.selected[0] in targets.left_out for copy in copies):
            # Nothing goes on anyway. So the windows stay pending, and expiry waits for them.
            raise ExpressionRefused(targets.describe_left_out())
        await self._update_tags(copies, targets.known)
        await self._into.pass_on_tag_keys(copies)
        notes = await update.notes(copies, self._schedule.start_of(pending.start))
        return RunResult(
            next_window=windows.stop,
            warning=targets.describe_left_out(),
            notes=notes._replace(
                losses=tuple(map(self._storable, (*notes.losses, *mixes))),
                gaps=(*notes.gaps, *self._earlier_doubts(windows)),
            ),
            deferred_from=empty.deferred_from,
            trusted_until=empty.trusted_until,
            refused=update.refused.record(),
            has_found_room=update.refused.has_found_room(targets.left_out),
        )

    def _earlier_doubts(self, windows: range) -> list[MarkedSpan]:
        """Return the time range of the counters' steps before the run that its readings have doubted or excused.

        The results of those steps were computed before these readings were known.
        """
        start = self._schedule.start_of(windows.start)
        times = [time for time in self._context.assumptions.earlier_doubts if time < start]
        return [MarkedSpan(min(times), max(times))] if times else []

    # Delete when the minimum format is 14.
    def _storable(self, loss: Loss) -> Loss:
        """Return a loss with a cause that all nodes of the cluster know."""
        is_known = supports(self._node.cluster.ready_state().format, Feature.DOUBTFUL_STEPS)
        return (
            loss if is_known or loss.cause is not LossCause.DOUBTFUL_STEP else loss._replace(cause=LossCause.LEFT_OUT)
        )

    def _losses_by_mixed_devices(self, parts: Sequence[BoundPart], windows: range) -> list[Loss]:
        """Return a loss record if the query tests or combines several devices where one was probably meant.

        A loss record says that results may be wrong or missing. This one covers all results so far, because nothing
        tells since when the query has matched several devices.
        """
        last = self._schedule.start_of(windows.stop) - 1
        name = self._query.name
        return [
            Loss(name, LossCause.DEVICES_MIXED, warning, ALL_TIMES.first, last) for warning in warnings_of(parts)[:1]
        ]

    async def _widen(self, changes: Sequence[TypeChange]) -> None:
        """Widen the types of output series that cannot hold their results, and raise `TypeChanged` if any was widened.

        If widening would round one of its stored results, a series keeps its type, and gets no new results.
        """
        await check_current(self._node, self._query)
        rounded = await Widening(self._node, changes).run(skips_rounded=True)
        if widened := [change.path for change in changes if change.path not in rounded]:
            log.info("continuous_query_widened_targets", name=self._query.name, targets=names_of(widened))
            raise TypeChanged("the run has widened its targets")

    async def _first_windows(self, pending: range, targets: RunTargets, trusted: int) -> range:
        """Choose the windows that this run computes, from the start of those that are pending.

        Leading windows are skipped if they have no source point, no earlier value that still holds, no value from FILL
        and no stored result. After them, as many are taken as one run may have.

        The windows from the number `trusted` on may not have ended yet, because the clock may be ahead. If all pending
        windows are such, only points and stored results count.
        """
        schedule = self._schedule
        start, end = schedule.start_of(pending.start), schedule.end_of(pending.stop - 1)
        series = [*targets.selected, *targets.stored, *[targets.known[path] for path in targets.left_out]]
        series = list({one.path: one for one in series}.values())
        first = await self._first_point(series, pending.start, end)
        neighbours = Neighbours(self._reader, self._query.reach, targets.known)
        is_trusted = pending.start < trusted
        if is_trusted and first > start and await neighbours.any_holds_at(targets.selected, start):
            first = start
        if is_trusted and self._select.fill is not None and first > start:
            first = min(first, await self._first_filled(targets.selected, start))
        low = pending.stop if first >= end else schedule.window_at(first - self._query.look_back)
        low = min(max(pending.start, low), pending.stop)
        longest = self._node.precision.per_day // (24 if self._select.grouping is None else 1)
        high = min(schedule.window_at(schedule.start_of(low) + longest), low + _CELLS_MAX // max(1, len(series)))
        return range(low, min(max(high, low + 1), pending.stop))

    async def _first_point(self, series: Sequence[KnownSeries], window: int, end: int) -> int:
        """Return the time of the first point of some series from a window on and before `end`, or else `end`.

        The result may be the time of a later point, if a run would begin with the same window for both.
        """
        schedule, look_back = self._schedule, self._query.look_back
        start = schedule.start_of(window)
        first_row = await self._reader.first_row_time(series, start, end)
        if first_row >= end:
            return end
        enough = schedule.start_of(max(window, schedule.window_at(first_row - look_back)) + 1) + look_back
        return await self._reader.earliest_time(series, start, end, min(end, enough))

    async def _first_filled(self, sources: Sequence[KnownSeries], start: int) -> int:
        """Return the first time at which FILL may give a result to a window without points.

        That is `start` if a source series has points on both sides of it, and otherwise the creation time of the query.
        """
        earlier = await self._reader.last_times(sources, start)
        later = await self._reader.first_times([one for one in sources if one.path in earlier], start)
        return start if later else self._query.created

    async def _update_tags(self, copies: Sequence[Copy], known: Mapping[str, KnownSeries]) -> None:
        """Copy new and changed tags from the source series to the output series that exist already.

        At most `_TAG_CHANGES_MAX` series are updated. Tags that would exceed the memory limit for series are left to a
        later run, so that they do not hold up the results.
        """
        plans: list[ChangePropertiesPlan] = []
        for copy in copies:
            if copy.props and copy.path in known:
                before = known[copy.path].schema.props
                after = dict(before) | {key: value for key, value in copy.props if key.startswith(TAG)}
                if after != dict(before):
                    plans.append(ChangePropertiesPlan(copy.path, before, tuple(sorted(after.items()))))
        for plan in plans[:_TAG_CHANGES_MAX]:
            deadline = self._node.context.write_deadline()
            with suppress(TooManySeries):
                await self._writes.execute(PlanKind.CHANGE_PROPERTIES, plan.path, encode_plan(plan), deadline)


async def refuse_earlier_runs(node: NodeParts, group_client: GroupClient, query: ContinuousQuery, index: int) -> None:
    """Make the databases of a query's targets refuse the results of runs that began before an index of the meta log."""
    state = node.cluster.ready_state()
    plans = [
        RegionPlan(path, state.incarnation_of(path), encode_plan(RefuseEarlierRunsPlan(path, index)))
        for path in state.databases
        if overlap(query.writes, [path + BELOW])
    ]
    await to_regions(node.cluster, group_client, plans, node.context.write_deadline())


async def _check_before_write(node: NodeParts, query: ContinuousQuery) -> None:
    """Raise unless the query is still current, and its user still has the rights, according to the latest meta log."""
    await check_current(node, query)
    _check_privileges(node, query)


def _check_privileges(node: NodeParts, query: ContinuousQuery) -> None:
    login = Login(query.user, query.identity, "")
    permissions = Permissions(node, Session(0, login, query.time_zone, CURRENT))
    permissions.require(READ_TIMESERIES, query.reads)
    permissions.require(INSERT_TIMESERIES, query.writes)
