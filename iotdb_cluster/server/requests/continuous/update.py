"""Computes some windows of a continuous query, and changes the stored results where they differ.

The source series are computed in batches, called *parts*. A *target* is a series that gets results.

A window may be computed many times, because points arrive late or are deleted. Meanwhile, its raw points may expire.
The invariant is that a stored result is never replaced by one from fewer points, unless a DELETE has removed those
points. So for each part of the query, `WindowUpdate` computes the results, reads the stored ones, and only then asks
how far the sources have expired. `results.ResultRules` decides from that what to write and what to remove. These terms
are used:

- The *reach* of a query is how far a point counts outside its own window. Only time-weighted aggregates have one.
- The *cut* of a target is the last time at which a window may begin that has lost points by expiry.
- A stored result up to the cut is *frozen*: it stays as it is, and a change in its window is reported as a *loss*.
- A window up to the cut that has no result is *revived* if points are written into it later. Its time range is then
  *reopened*, so that more points can update the new result until the next deletion.
- A *gap* is a time range outside the run whose results a change affects too, as with FILL. It joins the backlog.

For example, the hourly sum of 08:00 is 240, and the points of that hour expire. If a late point with the value 1
arrives for 08:30, the 240 stays and a loss is listed. If the hour had had no result, it would be revived with 1.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import reduce

import numpy as np

from iotdb_cluster.cluster.controllers.continuous.pending_windows import first_changed, first_needed
from iotdb_cluster.cluster.metagroup.continuous.query import EVERY_DEVICE, ContinuousQuery, Reopened
from iotdb_cluster.cluster.metagroup.continuous.state import REOPENED_MAX
from iotdb_cluster.cluster.metagroup.continuous.steps import RunNotes
from iotdb_cluster.cluster.metagroup.losses import Loss, LossCause
from iotdb_cluster.cluster.metagroup.query_statements import statement_of
from iotdb_cluster.columns.frames import Column, Points
from iotdb_cluster.columns.values import Times
from iotdb_cluster.errors import NoLeader, RequestError, StatusCode, TooManySeries, ValueRefused
from iotdb_cluster.server.query.functions.aggregates import AGGREGATES
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.server.requests.continuous.counters import RunCounters
from iotdb_cluster.server.requests.continuous.empty_windows import EmptyWindows
from iotdb_cluster.server.requests.continuous.expiry import RunExpiry
from iotdb_cluster.server.requests.continuous.incomplete_windows import IncompleteWindows
from iotdb_cluster.server.requests.continuous.reach import Neighbours
from iotdb_cluster.server.requests.continuous.reads import WindowReader, points_by_target
from iotdb_cluster.server.requests.continuous.refused_results import RefusedResults
from iotdb_cluster.server.requests.continuous.results import (
    COMPLETE,
    NO_POINTS,
    NO_TIMES,
    Decision,
    Expiry,
    ResultRules,
    Target,
)
from iotdb_cluster.server.requests.continuous.targets import BoundPart, RunTargets, names_of
from iotdb_cluster.server.requests.into.select_into import RefusedPieces, SelectInto, TargetValues, pieces_of
from iotdb_cluster.server.requests.into.targets import Copy
from iotdb_cluster.server.requests.lost_files import record_lost_files
from iotdb_cluster.sql.expressions import Call, parts_of
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.span_lists import DeletedTimes, SpanList
from iotdb_cluster.types.spans import MarkedSpan

_ABOUT_ONE_TARGET = frozenset({StatusCode.METADATA_ERROR, StatusCode.PATH_ILLEGAL, StatusCode.PATH_ALREADY_EXIST_ERROR})
"""The status codes of write errors that concern only one target. A retry would fail, but other targets can be written.
"""


class RunSuperseded(NoLeader):
    """Raised when the meta log no longer waits for this run of a query, so that the run must write nothing more."""


class WindowUpdate:
    """Computes the windows of one run of a continuous query, and updates the stored results where they differ.

    It works on one batch of source series (a part) at a time. It also collects what the meta group must learn from the
    run, such as results that are outdated and other time ranges that need computing.
    """

    def __init__(
        self,
        node: NodeParts,
        query: ContinuousQuery,
        reader: WindowReader,
        into: SelectInto,
        delete_times: Callable[[str, Sequence[DeletedTimes]], Awaitable[None]],
        targets: RunTargets,
        windows: range,
        empty_windows: EmptyWindows,
    ) -> None:
        self._node = node
        self._query = query
        self._reader = reader
        self._into = into
        self._delete_times = delete_times
        """Deletes results from a database. Like `into`, it refuses once the run is superseded or has lost a right."""
        self._targets = targets
        self._windows = windows
        self._empty_windows = empty_windows
        statement = statement_of(query, node.precision)
        self._select, self._schedule = statement.query, statement.schedule
        self._start, self._end = self._schedule.start_of(windows.start), self._schedule.start_of(windows.stop)
        self._rules = ResultRules(query, statement, self._end)
        self._expiry = RunExpiry(node, query, self._start)
        self._neighbours = Neighbours(reader, query.reach, targets.known)
        self._counters = RunCounters(query, statement, reader, self._rules, targets.known, windows)
        self._incomplete = IncompleteWindows(query, statement, reader, targets.known, windows)
        self._lost: dict[LossCause, dict[str, tuple[int, int]]] = {}
        """By loss cause and source series: the first and the last window whose result is outdated or missing."""
        self._frozen_devices: set[str] = set()
        self._revived_devices: set[str] = set()
        self._gaps: list[MarkedSpan] = []
        self.refused = RefusedResults(targets.known, query.waiting)

    async def compute(self, part: BoundPart) -> list[BoundPart]:
        """Compute and store the results for one batch of source series (a part), and return an empty list.

        If computing the values raises `ExpressionRefused`, return the halves of the batch, which the caller must
        compute instead. A batch of one source is left out, and a query that cannot be divided raises the error.
        """
        if not part.copies:
            return []
        try:
            rows = await self._reader.pages(part.bound)
        except ExpressionRefused as refusal:
            return self._targets.divide(part, self._windows, refusal)
        pages = [pieces_of(page.where(page.times < self._end), part.copies) for page in rows]
        targets = await self._read_targets(part.copies, points_by_target(pages))
        targets = await self._counters.extend_cuts(part.bound, targets)
        wanted = {target.copy.path: self._rules.decide(target) for target in targets}
        sources = self._sources_of(part.copies)
        decisions = await self._empty_windows.without_untrusted(wanted, targets, sources, self._windows)
        for target in targets:
            self._note(target, decisions[target.copy.path])
        await self._remove([(target, decisions[target.copy.path].removed) for target in targets])
        for page in pages:
            await self._write([_only(piece, decisions[piece.copy.path].written) for piece in page], part)
        if self._select.fill is not None and self._select.grouping is not None:
            await self._find_gaps(targets)
        self._gaps += await self._counters.distant_readings(targets)
        if self._query.reach.line_gap and self._rules.has_changes:
            await self._find_changed_lines(targets)
        return []

    async def notes(self, copies: Sequence[Copy], skipped_from: int) -> RunNotes:
        """Return what the meta group must record about this run. Call this after all source series were computed.

        The notes have the losses (results that may be outdated or missing), the reopened time ranges (expired windows
        that got a first result, which may still change), and the gaps (time ranges outside the run that need computing,
        too). At most `REOPENED_MAX` ranges are reopened, and none for a device that has frozen results.

        The run has skipped the empty windows from `skipped_from` up to its first window.
        """
        losses = [*await self._losses_of_left_out(), *await self._losses_by_deletes(copies, skipped_from)]
        losses += self._counters.losses()
        for cause, by_source in self._lost.items():
            first = min(first for first, _ in by_source.values())
            first = min(first, first_changed(self._query, self._schedule, self._schedule.window_at(first)))
            last = max(last for _, last in by_source.values())
            last = self._schedule.end_of(self._schedule.window_at(last)) - 1
            losses.append(Loss(self._query.name, cause, names_of(list(by_source)), first, last))
        devices = sorted(self._revived_devices - self._frozen_devices)
        if devices and not (self._frozen_devices or self._targets.left_out):
            devices = [EVERY_DEVICE]
        reopened = tuple(Reopened(device, self._start, self._end - 1) for device in devices[:REOPENED_MAX])
        return RunNotes(losses=tuple(losses), reopened=reopened, gaps=tuple(self._gaps))

    # -- reading -----------------------------------------------------------------------------------------------------

    async def _read_targets(self, copies: Sequence[Copy], computed: Mapping[str, Points]) -> list[Target]:
        known, sources = self._targets.known, self._sources_of(copies)
        stored = await self._reader.points([known[copy.path] for copy in copies if copy.path in known], self._windows)
        with_points = None
        if self._needs_points():
            with_points = await self._reader.times_with_points(sources, self._windows, self._query.reach.max_gap)
        if stored:
            await self._record_lost_files(copies)
        await check_current(self._node, self._query)
        incomplete = await self._incomplete.of(copies, self._node.cluster.state.continuous_queries.incomplete)
        expiries = await self._expiry.of(copies)
        cuts = await self._neighbours.cuts(
            copies, expiries, first_needed(self._query, self._schedule, self._windows.start)
        )
        firsts: dict[str, int] = {}
        lasts: dict[str, int] = {}
        if self._select.fill is not None or self._has_cut_window(expiries):
            firsts, lasts = await self._reader.first_times(sources), await self._reader.last_times(sources)
        targets: list[Target] = []
        for copy in copies:
            results = computed.get(copy.path, NO_POINTS)
            times = results.times
            if with_points is not None:
                times = reduce(np.union1d, [with_points.get(path, NO_TIMES) for path in copy.selected])
            elif copy.is_count:
                times = times[results.values != 0]
            known_times = [found[path] for found in (firsts, lasts) for path in copy.selected if path in found]
            extent = (min(known_times), max(known_times)) if known_times else None
            own = stored.get(copy.path, NO_POINTS)
            missing = incomplete.get(copy.path, COMPLETE)
            targets.append(Target(copy, results, own, times, extent, expiries[copy.path], cuts[copy.path], missing))
        return targets

    async def _record_lost_files(self, copies: Sequence[Copy]) -> None:
        """Make sure that the meta log knows of all lost data files in the source databases.

        A node may have set a damaged file aside just before this run read its points, and the leader of the data group
        may not have reported that yet.
        """
        state = self._node.cluster.ready_state()
        devices = {split_series(path)[0] for copy in copies for path in copy.reads}
        databases = sorted(set(filter(None, map(state.database_of, devices))))
        await record_lost_files(self._node, self._reader.context, databases)

    def _sources_of(self, copies: Sequence[Copy]) -> list[KnownSeries]:
        paths = dict.fromkeys(path for copy in copies for path in copy.selected)
        return [self._targets.known[path] for path in paths]

    def _needs_points(self) -> bool:
        """Tell whether an extra read must find the windows that have points, because the results do not show them."""
        select = self._select
        calls = [part for item in select.items for part in parts_of(item.expression) if isinstance(part, Call)]
        # A count is 0 in a window without points, but also in one in which an earlier value holds.
        other_counts = ("count_if", "count_time", "count") if self._query.reach.max_gap else ("count_if", "count_time")
        is_plain = all(call.name in AGGREGATES and call.name not in other_counts for call in calls)
        return not is_plain or any(clause is not None for clause in (select.where, select.having, select.fill))

    def _has_cut_window(self, expiries: Mapping[str, Expiry]) -> bool:
        """Tell whether the expiry time of a source series lies within one of the run's windows.

        A time shortly before the windows counts, too, if the value of an expired point would still hold in them.
        """
        earliest = self._start - self._query.reach.max_gap
        times = {expiry.of_sources for expiry in expiries.values() if expiry.of_sources >= earliest}
        return any(self._rules.first_cut_window(time) < self._end for time in times)

    async def _find_gaps(self, targets: Sequence[Target]) -> None:
        """Record the empty windows next to the run that FILL must now fill, because of a late point.

        The late point may be the first or the newest of its series. Then all windows up to its neighbour need results.
        """
        sources = self._sources_of([one.copy for one in targets if self._rules.is_late(one.with_points).any()])
        before = min((await self._reader.last_times(sources, self._start)).values(), default=self._start)
        after = max((await self._reader.first_times(sources, self._end)).values(), default=self._end)
        if self._schedule.window_at(before) < self._windows.start - 1:
            self._gaps.append(MarkedSpan(before, self._start - 1))
        if self._schedule.window_at(after) > self._windows.stop:
            self._gaps.append(MarkedSpan(self._end, after))

    async def _find_changed_lines(self, targets: Sequence[Target]) -> None:
        """Record the windows before this run that need computing again, because their linear interpolation has changed.

        A line connects a series' last point before the run with its first point in the run. If that second point was
        written or deleted, the line has changed in the earlier windows, too.
        """
        lines = await self._neighbours.lines_across([target.copy for target in targets], self._start)
        earliest = self._start
        for target in targets:
            for start, end in (lines[path] for path in target.copy.reads if path in lines):
                is_written = end is not None and end < self._end and self._rules.is_late(np.array([end]))[0]
                if not (is_written or self._rules.deletes_of(target.copy)):
                    continue
                window = self._schedule.start_of(self._schedule.window_at(start - self._query.look_back))
                earliest = min(earliest, window)
                if window < self._start and self._rules.is_old(target, np.array([window]))[0]:
                    self._note(target, Decision(lost=np.array([window, self._start - 1])))
        if earliest < self._start:
            self._gaps.append(MarkedSpan(earliest, self._start - 1))

    # -- writing -----------------------------------------------------------------------------------------------------

    async def _remove(self, removals: Sequence[tuple[Target, Times]]) -> None:
        """Delete the stored results of each target at some times, with one range for consecutive results."""
        await self._remove_copies(removals)
        state = self._node.cluster.ready_state()
        by_database: dict[str, list[DeletedTimes]] = {}
        for target, removed in removals:
            copy, times = target.copy, target.stored.times
            if len(removed) and (database := state.database_of(copy.device)) is not None:
                edges = np.flatnonzero(np.diff(np.isin(times, removed), prepend=False, append=False))
                edges[1::2] -= 1
                spans = SpanList(times[edges].astype(np.int64).tobytes())
                by_database.setdefault(database, []).append(DeletedTimes(copy.device, (copy.measurement,), spans))
        for database, deleted in by_database.items():
            await self._delete_times(database, deleted)

    async def _remove_copies(self, removals: Sequence[tuple[Target, Times]]) -> None:
        """Delete the same results under the other path of an unfinished rename, which would otherwise keep them.

        The rename may have copied them before their raw points, so no DELETE has named a source of the copies. If such
        a window has points there, its query computes it again, as it does after any change of its results.
        """
        state = self._node.cluster.ready_state()
        by_database: dict[str, list[DeletedTimes]] = {}
        for target, removed in removals:
            for counterpart in state.renames.counterparts_of(target.copy.path) if len(removed) else ():
                device, name = split_series(counterpart.path)
                if counterpart.pair.query and (database := state.database_of(device)) is not None:
                    spans = SpanList.of((time, time) for time in removed.tolist())
                    by_database.setdefault(database, []).append(DeletedTimes(device, (name,), spans))
        for database, deleted in by_database.items():
            await self._delete_times(database, deleted)

    async def _write(self, pieces: Sequence[TargetValues], part: BoundPart) -> None:
        self.refused.note_attempt(pieces)
        innocent: list[TargetValues] = []
        for refused in await self._into.write(pieces, part.bound.distinct):
            if self._may_wait(refused):
                innocent += self.refused.note_refusal(refused.pieces, refused.error)
                continue
            if not _is_about_one_target(refused.error):
                raise refused.error
            if len(refused.pieces) == 1:
                self._targets.leave_out(refused.pieces[0].copy, refused.error)
                continue
            # One value may have refused the whole row of its device.
            for piece in refused.pieces:
                await self._write([piece], part)
        if innocent:
            # The limit keeps the other values of a row. But it may have hidden another refusal of these.
            await self._write(innocent, part)

    def _may_wait(self, refused: RefusedPieces) -> bool:
        """Tell whether refused results can be computed again later, instead of failing the run.

        That is so if the limit on the number of series has refused to create their output series.

        In contrast, an output series that was deleted during the run fails the run.
        """
        has_new_target = any(piece.copy.path not in self._targets.known for piece in refused.pieces)
        return isinstance(refused.error, TooManySeries) and has_new_target

    # -- losses ------------------------------------------------------------------------------------------------------

    def _note(self, target: Target, decision: Decision) -> None:
        copy = target.copy
        is_expired = (decision.lost <= target.cut) | (not target.incomplete.windows)
        by_cause = {
            LossCause.PARTLY_EXPIRED: decision.lost[is_expired],
            LossCause.POINTS_MISSING: decision.lost[~is_expired],
        }
        for cause, lost in by_cause.items():
            if len(lost):
                by_source = self._lost.setdefault(cause, {})
                times = [int(lost[0]), int(lost[-1]), *by_source.get(copy.selected[0], ())]
                by_source[copy.selected[0]] = min(times), max(times)
        if decision.has_frozen:
            self._frozen_devices.add(copy.device)
        if decision.has_revived:
            self._revived_devices.add(copy.device)

    async def _losses_of_left_out(self) -> list[Loss]:
        """Return a loss record for the source series that got no results, if their points affect the windows."""
        series = [self._targets.known[path] for path in self._targets.left_out]
        if not (series and self._windows):
            return []
        start = max(LEAST_TIME, self._start - self._query.reach.max_gap)
        found = await self._reader.first_times(series, start, self._schedule.end_of(self._windows.stop - 1))
        loss = Loss(self._query.name, LossCause.LEFT_OUT, names_of(list(found)), self._start, self._end - 1)
        return [loss] if found else []

    async def _losses_by_deletes(self, copies: Sequence[Copy], start: int) -> list[Loss]:
        """Return a loss record for the DELETEs that cannot reach the queries which read this query's results.

        A result that has expired cannot be removed. So the queries that have read it never hear of the DELETE.
        """
        affected = [copy for copy in copies if self._rules.deletes_of(copy) and self._expiry.is_read(copy)]
        expiries = await self._expiry.of(affected) if affected else {}
        ranges: dict[str, tuple[int, int]] = {}
        for copy in affected:
            expiry = expiries[copy.path]
            existed_from = start if self._query.upkeep.reopened else max(start, expiry.of_sources + 1)
            deletes = self._rules.deletes_of(copy).ending_after(existed_from - 1)
            starts = np.maximum(deletes.starts, self._schedule.start_of(self._schedule.window_at(existed_from)))
            ends = np.minimum(deletes.lasts, max(LEAST_TIME, min(self._end - 1, expiry.of_target)))
            if (is_expired := starts <= ends).any():
                ranges[copy.path] = int(starts[is_expired].min()), int(ends[is_expired].max())
        if not ranges:
            return []
        firsts, lasts = zip(*ranges.values(), strict=True)
        return [Loss(self._query.name, LossCause.PARTLY_EXPIRED, names_of(list(ranges)), min(firsts), max(lasts))]


async def check_current(node: NodeParts, query: ContinuousQuery) -> None:
    """Raise `RunSuperseded` if the query was dropped, or has advanced in the meta log since `query` was read."""
    await node.cluster.catch_up(node.context.write_deadline())
    known = node.cluster.state.continuous_queries.find(query.name)
    if known is None or known.step != query.step:
        raise RunSuperseded("the query was dropped, or another leader has continued it")


def _only(piece: TargetValues, written: Times) -> TargetValues:
    """Return the values for one output series, with all but those at the `written` times marked as null.

    Unchanged results are not written again, because a write causes another run.
    """
    if len(written) == len(piece.times) and written[0] == piece.times[0] and written[-1] == piece.times[-1]:
        return piece
    is_written = np.isin(piece.times, written) if len(written) else np.zeros(len(piece.times), np.bool_)
    return piece._replace(column=Column(piece.column.values, is_written))


def _is_about_one_target(error: RequestError) -> bool:
    return isinstance(error, ValueRefused) or error.code in _ABOUT_ONE_TARGET
