"""Finds the rows that fulfil the condition of a DELETE on values.

A *target* is a series from which the statement deletes. A row *matches* if it fulfils the condition, and has a point of
a target. The condition is bound as in a SELECT with ALIGN BY DEVICE, so it means the same. But the rows of that query
would have a cell for each target. So they are read with scans, which can list only the points.
"""

from collections import Counter
from collections.abc import AsyncGenerator, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import aclosing
from functools import partial
from itertools import chain
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.columns.point_groups import counts_by_series
from iotdb_cluster.columns.values import Times
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.functions.evaluation import needs_all_rows
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.plan.planner import QueryPlanner
from iotdb_cluster.server.query.plan.query_doubts import doubts_about
from iotdb_cluster.server.query.plan.scope_binder import has_aggregate
from iotdb_cluster.server.query.plan.scopes import BoundQuery
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.server.requests.into.copied_points import scanned_rows
from iotdb_cluster.server.requests.permissions import READ_TIMESERIES, Permissions
from iotdb_cluster.server.requests.statements.row_searches import searches_for
from iotdb_cluster.server.requests.statements.tag_conditions import check_is_no_path_tag
from iotdb_cluster.sql.expressions import Call, Constant, Expression, Path, Time, paths_in
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.sql.rules import CURRENT
from iotdb_cluster.sql.statements import DeleteByValue
from iotdb_cluster.sql.tree import Item, Query
from iotdb_cluster.types.devices import DeviceScan, RowChoice
from iotdb_cluster.types.messages.wording import plural
from iotdb_cluster.types.paths import series_path, split_series
from iotdb_cluster.types.patterns import ANY_NODES
from iotdb_cluster.types.span_lists import DeletedTimes, SpanList
from iotdb_cluster.types.spans import Span

_SERIES_PER_QUERY = 10_000

Targets = Mapping[str, tuple[str, ...]]
"""The measurements from which a statement deletes, by device."""


class DeviceMatches(NamedTuple):
    """How many points of a device's targets lie in matching rows, and the times of the first and the last of these."""

    points: int
    series: int
    first: int
    last: int


class TooManyRanges(RequestError):
    """The refusal of a DELETE whose points lie in more separate time ranges than one statement may delete."""


class MatchingRows:
    """Reads the matching rows of one statement. All reads see at least what was acknowledged before the first one."""

    def __init__(
        self, node: NodeParts, context: QueryContext, permissions: Permissions, statement: DeleteByValue
    ) -> None:
        self._node = node
        self._context = context
        self._permissions = permissions
        self._statement = statement
        self._names = paths_in(statement.condition)
        self._planner = QueryPlanner(node, context, CURRENT)
        self.doubts: dict[str, None] = {}
        """What is probably a mistake in the condition (see `query/doubts.py`), as far as it was bound to series."""

    async def targets(self) -> tuple[Targets, list[str]]:
        """Check the condition, and return the statement's targets and its patterns that match no series.

        The user must be allowed to read the targets, and the series that the condition names in their devices. A series
        that was only hidden would count as null, and so could make the statement delete more.
        """
        condition = self._statement.condition
        if has_aggregate(condition) or needs_all_rows(condition):
            raise ExpressionRefused(
                "the condition of DELETE can only use values of the same row, but aggregates and functions such as "
                "diff read other rows. Find the points with SELECT, and delete them by their times"
            )
        catalog = await self._planner.catalog.named(self._statement.points.patterns)
        names: dict[str, set[str]] = {}
        for series in (series for found in catalog.values() for series in found):
            device, name = split_series(series.path)
            names.setdefault(device, set()).add(name)
        for pattern, found in catalog.items():
            self._require_reading(pattern, [series.path for series in found])
        for name in self._names if names else ():
            await self._check_name(name, names, catalog)
        targets = {device: tuple(sorted(names[device])) for device in sorted(names)}
        return targets, [pattern for pattern, found in catalog.items() if not found]

    async def _check_name(
        self, name: str, devices: Iterable[str], targets: Mapping[str, Sequence[KnownSeries]]
    ) -> None:
        """Refuse a name in the condition that the user may not read, or that none of the devices has."""
        pattern = self._statement.points.patterns[0]
        shown = series_path(pattern if pattern.endswith(ANY_NODES) else split_series(pattern)[0], name)
        catalog = await self._planner.catalog.named([series_path(device, name) for device in devices])
        # An alias stands for the path of its series.
        self._require_reading(shown, [found[0].path if found else path for path, found in catalog.items()])
        if not any(catalog.values()):
            check_is_no_path_tag(name, self._statement.condition, targets, self._node.cluster.ready_state().tag_keys)
            raise ExpressionRefused(
                f"nothing was deleted, because the condition names {current_path_text(name)}, and none of the "
                "devices has a measurement of that name. Names are case-sensitive, and a string needs single quotes"
            )

    def _require_reading(self, pattern: str, paths: Sequence[str]) -> None:
        """Raise unless the user may read the paths. The error names only their pattern, as they may be hidden."""
        permissions = self._permissions
        if not (permissions.is_unlimited or all(map(permissions.on_paths(READ_TIMESERIES), paths))):
            raise permissions.refusal(READ_TIMESERIES, [pattern])

    async def count(self, targets: Targets, span: Span) -> dict[str, DeviceMatches]:
        """Count the points that the statement would delete within a time range. Devices without any are left out."""
        points = Counter[tuple[str, str]]()
        spans: dict[str, Span] = {}
        async with aclosing(self._rows(targets, span, self._statement.condition)) as pages:
            async for rows in pages:
                points.update(counts_by_series(rows))
                for device, times in _times_by_device(rows):
                    spans[device] = spans[device][0] if device in spans else times.item(0), times.item(-1)
        totals, series = Counter[str](), Counter[str]()
        for (device, _), count in points.items():
            totals[device] += count
            series[device] += 1
        return {device: DeviceMatches(totals[device], series[device], *own) for device, own in spans.items()}

    async def times(self, targets: Targets, span: Span, *, joins_rows: bool, max_count: int) -> list[DeletedTimes]:
        """Return the times of the matching rows within a time range, for each device that has some.

        With `joins_rows`, consecutive matching rows become one range, which takes another read. Raises `TooManyRanges`
        if there are more than `max_count` ranges.
        """
        spans: dict[str, list[Span]] = {}
        count = 0
        async with aclosing(self._times(targets, span, self._statement.condition)) as pieces:
            async for device, times in pieces:
                own = spans.setdefault(device, [])
                count -= len(own)
                if joins_rows:
                    await self._join({device: targets[device]}, own, times)
                else:
                    own += [(time, time) for time in times.tolist()]
                count += len(own)
                if count > max_count:
                    raise TooManyRanges(
                        f"the points that fulfil the condition lie in more than {max_count:,} separate time ranges, "
                        "which is too many for one DELETE: add a condition on the time, or name fewer devices"
                    )
        return [DeletedTimes(device, targets[device], SpanList.of(own)) for device, own in spans.items()]

    async def find_spared(self, targets: Targets, twins: Mapping[str, Collection[str]], span: Span) -> str:
        """Return a key of `twins` that keeps a target's point at a time at which one of its twins has a matching row.

        The keys and their twins are devices. The result is empty if there is no such device.
        """
        devices = sorted({*twins, *chain.from_iterable(twins.values())})
        parts: dict[str, list[Times]] = {device: [np.empty(0, np.int64)] for device in devices}
        both = {device: targets[device] for device in devices}
        async with aclosing(self._times(both, span, self._statement.condition)) as pieces:
            async for device, times in pieces:
                parts[device].append(times)
        matching = {device: np.concatenate(own) for device, own in parts.items()}
        unmatched = {
            device: np.setdiff1d(np.concatenate([matching[twin] for twin in own]), matching[device])
            for device, own in twins.items()
        }
        doubtful = {device: targets[device] for device, times in unmatched.items() if len(times)}
        async with aclosing(self._times(doubtful, span, None)) as pieces:
            async for device, times in pieces:
                if np.isin(times, unmatched[device]).any():
                    return device
        return ""

    async def _join(self, target: Targets, spans: list[Span], times: Times) -> None:
        """Extend the ranges of a device by the `times` of its next matching rows, and join consecutive rows."""
        start = int(times[0])
        if spans:
            start, previous = spans.pop()
            times = np.append(previous, times)
        rows_before = np.zeros(len(times), np.int64)
        async with aclosing(self._times(target, (int(times[0]), int(times[-1])), None)) as pieces:
            async for _, stored in pieces:
                rows_before += stored.searchsorted(times)
        ends = np.flatnonzero(np.diff(rows_before) != 1)
        spans += zip([start, *times[ends + 1].tolist()], [*times[ends].tolist(), int(times[-1])], strict=True)

    async def _times(
        self, targets: Targets, span: Span, condition: Expression | None
    ) -> AsyncGenerator[tuple[str, Times]]:
        """Yield the ascending times of each device's rows that fulfil a condition and have a point of a target."""
        async with aclosing(self._rows(targets, span, condition)) as pages:
            async for rows in pages:
                for piece in _times_by_device(rows):
                    yield piece

    def _alike(self, targets: Targets) -> Iterator[tuple[tuple[str, ...], tuple[str, ...]]]:
        """Yield the sets of devices that one query can read, each with the measurements that are their targets."""
        by_names: dict[tuple[str, ...], list[str]] = {}
        for device, names in targets.items():
            by_names.setdefault(names, []).append(device)
        for names, devices in by_names.items():
            count = 1 + _SERIES_PER_QUERY // (len(names) + len(self._names))
            for start in range(0, len(devices), count):
                yield tuple(devices[start : start + count]), names

    async def _rows(self, targets: Targets, span: Span, condition: Expression | None) -> AsyncGenerator[DeviceRows]:
        """Yield pages of the rows that fulfil a condition and have a point of a target, with only these points."""
        for devices, names in self._alike(targets):
            if condition is None:
                # This is done for each page of matching rows, so it must not pay for binding all series.
                scan = DeviceScan(devices, frozenset(names), *span, RowChoice.WITH_VALUES, takes_sparse_pages=True)
                async with aclosing(self._pages(self._planner.catalog.finder, scan)) as pages:
                    async for rows in pages:
                        yield rows
                continue
            bound = await self._bound(devices, names, span, condition)
            finder = self._planner.finder_for(bound)
            for search in searches_for(bound, frozenset(names)):
                async with aclosing(self._pages(finder, search.scan)) as pages:
                    async for rows in pages:
                        if len(matching := search.matching(rows, self._context)):
                            yield matching

    async def _pages(self, finder: RouteFinder, scan: DeviceScan) -> AsyncGenerator[DeviceRows]:
        """Yield the pages of a scan. Each has the time limit of a query."""
        async with aclosing(scanned_rows(finder, scan)) as pages:
            async for rows in pages:
                yield rows
                self._context.begin_call()

    async def _bound(
        self, devices: tuple[str, ...], names: Sequence[str], span: Span, condition: Expression
    ) -> BoundQuery:
        """Bind a query with ALIGN BY DEVICE for some targets and a condition."""
        # The series themselves could not share a column if their types differ between devices.
        items = [Item(Call("is not null", (Path(name),))) for name in names]
        bounds = [
            Call(sign, (Time(), Constant(time, str(time)))) for sign, time in zip((">=", "<="), span, strict=True)
        ]
        where = Call("and", (*bounds, condition))
        self._context.begin_call()
        require = partial(self._permissions.require, READ_TIMESERIES)
        query = Query(tuple(items), devices, where, by_device=True)
        bound = await self._planner.bound(query, require=require, needs_all_series=True)
        self.doubts |= dict.fromkeys(doubts_about(bound))
        return bound


def _times_by_device(rows: DeviceRows) -> Iterator[tuple[str, Times]]:
    for place, device in enumerate(rows.devices):
        yield device, rows.times[slice(*rows.bounds(place))]


async def count_effect(
    node: NodeParts, context: QueryContext, permissions: Permissions, statement: DeleteByValue
) -> str:
    """Return the sentence by which EXPLAIN CHANGES tells how many points a DELETE on values would remove now."""
    rows = MatchingRows(node, context, permissions, statement)
    targets, _ = await rows.targets()
    matches = (await rows.count(targets, (statement.points.first, statement.points.last))).values()
    points, series = sum(each.points for each in matches), sum(each.series for each in matches)
    return f"this deletes {points:,} {plural(points, 'point')} of {series:,} series"
