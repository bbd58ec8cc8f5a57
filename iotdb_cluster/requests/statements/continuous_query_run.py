"""Computes windows of a continuous query, and changes the stored results where they differ."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

import numpy as np

from iotdb_cluster.columns.frames import Column, Mask, Points
from iotdb_cluster.columns.values import NUMBERS, TIME, Times
from iotdb_cluster.controllers.agreed_time import agreed_time_ns
from iotdb_cluster.controllers.continuous_queries import statement_of
from iotdb_cluster.controllers.expiry import expiry_of
from iotdb_cluster.errors import NoLeader
from iotdb_cluster.metagroup.continuous_queries import ContinuousQuery, latest_expiry
from iotdb_cluster.query.context import CONSISTENCY_STRONG, QueryContext
from iotdb_cluster.query.functions.options import ExpressionRefused
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.query.plan.planner import QueryPlanner
from iotdb_cluster.query.plan.scopes import BoundQuery
from iotdb_cluster.query.rows import Rows
from iotdb_cluster.query.scan.catalog import CatalogReader
from iotdb_cluster.requests.permissions import INSERT_TIMESERIES, READ_TIMESERIES, Permissions
from iotdb_cluster.requests.sessions import Login, Session
from iotdb_cluster.requests.statements.into_targets import Copy
from iotdb_cluster.requests.statements.select_into import PAGE_BYTES, PAGE_ROWS, Piece, SelectInto, pieces_of
from iotdb_cluster.requests.writes import Writes
from iotdb_cluster.sql.expressions import Call, Constant, Path, Time, parts_of
from iotdb_cluster.sql.rules import CURRENT
from iotdb_cluster.sql.tree import Item, Query, TimeGroups
from iotdb_cluster.types.paths import ROOT, WILDCARD, split_series
from iotdb_cluster.types.patterns import Pattern
from iotdb_cluster.types.ttl_rules import expired_for

_CELLS_MAX = 1_000_000
"""One run holds about so many results in memory. It covers at most a day, or an hour of rows without GROUP BY."""
_NO_POINTS = Points(np.empty(0, TIME), np.empty(0, TIME))


class ContinuousQueryRun:
    """One run, with the privileges that the creator of the query has now."""

    def __init__(self, node: NodeParts, continuous_query: ContinuousQuery) -> None:
        self._node, self._continuous_query = node, continuous_query
        self._writes = Writes(node.context, node.cluster, node.group_client.guarded(self._check_current))
        statement = statement_of(continuous_query, node.precision)
        self._query, self._schedule = statement.query, statement.schedule
        clock, settings = node.context.clock, node.context.settings
        self._context = QueryContext(0, clock, settings, CONSISTENCY_STRONG, self._schedule.zone, node.precision)
        self._planner = QueryPlanner(node, self._context, CURRENT)
        self._into = SelectInto(node, self._writes, self._context)
        creator = Session(
            0,
            Login(continuous_query.user, continuous_query.identity, ""),
            continuous_query.time_zone,
            CURRENT,
        )
        self._permissions = Permissions(node, creator)
        self._permissions.require(READ_TIMESERIES, continuous_query.reads)
        self._permissions.require(INSERT_TIMESERIES, continuous_query.writes)
        parts = [part for item in self._query.items for part in parts_of(item.expression)]
        self._counts = any(isinstance(part, Call) and part.name.startswith("count") for part in parts)
        self._warning = ""

    async def bound(self, windows: range) -> tuple[BoundQuery, list[Copy]]:
        """The query for some windows, and its checked targets."""
        try:
            bound = await self._in_windows(self._query, windows)
        except ExpressionRefused:
            # `avg(*)` must not stop for all series when a device gets one with strings.
            found = await CatalogReader(self._node, self._context).named(self._continuous_query.reads)
            named = {
                one.path for pattern in found if WILDCARD not in split_series(pattern)[1] for one in found[pattern]
            }
            named |= {one.path for some in found.values() for one in some if one.data_type in NUMBERS}
            bound = await self._in_windows(self._query, windows, named.__contains__)
        return bound, await self._into.checked_copies(bound, self._permissions)

    async def _in_windows(
        self, query: Query, windows: range, counts: Callable[[str], bool] | None = None
    ) -> BoundQuery:
        start, end = self._schedule.start_of(windows.start), self._schedule.end_of(windows.stop - 1)
        if isinstance(query.grouping, TimeGroups):
            query = replace(query, grouping=replace(query.grouping, start=start, end=end))
            return await self._planner.bound(query, counts)
        bounds = [Call(sign, (Time(), Constant(time, str(time)))) for sign, time in ((">=", start), ("<", end))]
        where = Call("and", (*bounds, query.where) if query.where else tuple(bounds))
        return await self._planner.bound(replace(query, where=where), counts)

    async def compute(self, windows: range) -> tuple[int, str]:
        """Compute the first of these windows. Returns the number of the next one, and a warning or nothing."""
        windows = await self._first_part(windows) if len(windows) > 1 else windows
        bound, copies = await self.bound(windows or range(1))
        if not (windows and copies):
            return windows.stop, "" if copies else "the last run found no series: check the paths in SELECT and FROM"
        end = self._schedule.start_of(windows.stop)
        pages = [pieces_of(rows.where(rows.times < end), copies) for rows in await self._pages(bound)]
        stored = await self._stored(windows)
        expired = await self._expired(copies)
        results: dict[Copy, list[Times]] = {copy: [_NO_POINTS.times] for copy in copies}
        for page in pages:
            for at, (copy, times, column) in enumerate(page):
                valid = np.ones(len(times), np.bool_) if column.valid is None else column.valid
                if copy.is_count and self._query.fill is None:
                    valid = valid & (column.values != 0)
                results[copy].append(times[valid])
                result = Piece(copy, times, Column(column.values, valid))
                changed = await self._changed(result, stored, expired, windows)
                page[at] = Piece(copy, times, Column(column.values, changed))
        for copy in copies:
            times = stored.get(copy.path, _NO_POINTS).times
            lost = ~np.isin(times, np.concatenate(results[copy])) & (times > expired[copy]) & (times < end)
            if lost.any():
                lost[lost] = await self._may_replace(copy, times[lost], windows)
                await self._delete(copy, times, lost)
        for page in pages:
            await self._into.write(page, bound.distinct)
        return windows.stop, self._warning

    async def _first_part(self, windows: range) -> range:
        """Skip the windows before the next point or result, and take as many as one run may have."""
        schedule, continuous_query = self._schedule, self._continuous_query
        end = schedule.end_of(windows.stop - 1)
        bound = await self._in_windows(
            Query(_items(continuous_query.reads + continuous_query.writes, "min_time"), (ROOT,)), windows
        )
        firsts = [column.present(rows.times).values for rows in await self._pages(bound) for column in rows.columns]
        first = min(
            [continuous_query.created if self._query.fill else end, *(int(each[0]) for each in firsts if len(each))]
        )
        low = min(max(windows.start, schedule.window_at(first - continuous_query.group_client)), windows.stop)
        longest = self._node.precision.per_day // (24 if self._query.grouping is None else 1)
        high = min(schedule.window_at(schedule.start_of(low) + longest), low + _CELLS_MAX // max(1, len(firsts)))
        return range(low, min(max(high, low + 1), windows.stop))

    async def _pages(self, bound: BoundQuery) -> list[Rows]:
        answer, pages, size_bytes = self._planner.answer(bound), [], 0
        try:
            while len(rows := await answer.pages[0].page(PAGE_ROWS, PAGE_BYTES)):
                pages.append(rows)
                self._context.track_memory(pages, size_bytes := size_bytes + rows.size_bytes)
                self._context.begin_call()
        finally:
            answer.close()
        return pages

    async def _stored(self, windows: range) -> Mapping[str, Points]:
        """The results that the targets have now."""
        targets = [split_series(pattern) for pattern in self._continuous_query.writes]
        devices = tuple(dict.fromkeys(device for device, _ in targets))
        items = tuple(dict.fromkeys(Item(Path(name)) for _, name in targets))
        bound = await self._in_windows(Query(items, devices, by_device=self._query.by_device), windows)
        series = [
            Copy((), scope.labels[0] if scope.labels else None, place, *split_series(output.path))
            for scope in bound.scopes
            for place, output in enumerate(scope.outputs, len(scope.labels))
            if isinstance(output, Path)
        ]
        parts: dict[str, list[Points]] = {}
        for rows in await self._pages(bound):
            for copy, times, column in pieces_of(rows, series):
                parts.setdefault(copy.path, []).append(column.present(times))
        return {
            path: Points(np.concatenate([one.times for one in some]), np.concatenate([one.values for one in some]))
            for path, some in parts.items()
        }

    async def _check_current(self) -> None:
        await self._node.cluster.catch_up(self._node.context.write_deadline())
        if not any(
            self._continuous_query.step == known.step for known in self._node.cluster.state.continuous_queries.queries
        ):
            raise NoLeader("the query was dropped, or another leader has continued it")

    async def _expired(self, copies: Sequence[Copy]) -> Mapping[Copy, int]:
        """The last time that may have expired in a source or the target. Ask after reading, since expiry goes on."""
        await self._check_current()
        node, state = self._node, self._node.cluster.state
        time_ns = await agreed_time_ns(node.context, node.cluster) if state.ttls else 0
        rules = latest_expiry(dict(state.continuous_queries.expired), expiry_of(state, time_ns))
        devices = {copy: {copy.device, *(split_series(path)[0] for path in copy.reads)} for copy in copies}
        return {copy: max(expired_for(device, rules) for device in devices[copy]) for copy in copies}

    async def _changed(
        self, new: Piece, stored: Mapping[str, Points], expired: Mapping[Copy, int], windows: range
    ) -> Mask:
        """True for the values to write. Equal results are not written again, since a write causes another run."""
        copy, times, column = new
        is_whole = times > expired[copy]
        is_known = is_same = np.zeros(len(times), np.bool_)
        if old := stored.get(copy.path):
            at = np.minimum(np.searchsorted(old.times, times), len(old) - 1)
            before, after = old.values[at], column.values.astype(old.values.dtype)
            is_known = old.times[at] == times
            is_same = is_known & ((before == after) | ((before != before) & (after != after)))  # noqa: PLR0124 - NaN
        changed: Mask = ~is_same if column.valid is None else column.valid & ~is_same
        if (changed & ~is_known & ~is_whole).any():
            self._warning = "windows have no result, because they begin before the expiry by a TTL"
        if self._fills(copy) and (changed & is_known & is_whole).any():
            changed &= ~is_known | await self._may_replace(copy, times, windows)
        return changed & is_whole

    def _fills(self, copy: Copy) -> bool:
        """True if a window without points may have a value."""
        return self._query.fill is not None or (self._counts and not copy.is_count)

    async def _may_replace(self, copy: Copy, times: Times, windows: range) -> Mask:
        """True for the windows that have points, or have lost some by DELETE.

        The result of another window may stem from points that are gone: it was imported, or its source was dropped.
        """
        schedule, query, allowed = self._schedule, self._query, np.zeros(len(times), np.bool_)
        end = schedule.start_of(windows.stop)
        for first, last, deleted in self._continuous_query.backlog.taken:
            if deleted and first < end and any(map(Pattern.parse(deleted).matches, copy.reads)):
                allowed |= (times >= schedule.start_of(schedule.window_at(first))) & (times <= last)
        if (query.where or query.having or self._fills(copy)) and not allowed.all():
            sources = Query(_items(copy.reads, "count" if query.grouping else None), (ROOT,), grouping=query.grouping)
            for rows in await self._pages(await self._in_windows(sources, windows)):
                counted = [column.values != 0 for column in rows.columns] if query.grouping else None
                allowed |= np.isin(times, rows.times if counted is None else rows.times[np.any(counted, axis=0)])
        return allowed

    async def _delete(self, copy: Copy, times: Times, lost: Mask) -> None:
        """One DELETE for each run of lost results."""
        for low, high in np.flatnonzero(np.diff(lost, prepend=False, append=False)).reshape(-1, 2):
            first, last = int(times[low]), int(times[high - 1])
            deadline = self._node.context.write_deadline()
            await self._writes.delete_points([copy.path], last, deadline, first=first, series=[copy.path])


def _items(patterns: Sequence[str], function: str | None) -> tuple[Item, ...]:
    """The items of a query FROM root."""
    paths = [Path(pattern.removeprefix(f"{ROOT}.")) for pattern in patterns]
    return tuple(Item(Call(function, (path,), written=function) if function else path) for path in paths)
