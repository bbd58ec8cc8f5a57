"""Gives series a wider data type, such as INT64 for INT32, while writes to them go on.

ALTER TIMESERIES, pipes and continuous queries use this. If the new type could round a value, the series is first
*watched*: its data group notices new integers that would be rounded, while the stored points are checked.

See docs/internals/storage.md, "Widened series".
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import ENDS, rows_by_device
from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.columns.widening import are_rounded
from iotdb_cluster.errors import ChangeRunning, NoLeader, RequestError
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.query.scan.devices import DeviceCursor
from iotdb_cluster.server.requests.regions import RegionPlan, in_part, to_regions
from iotdb_cluster.types.devices import DeviceScan, MeasurementTest, RowChoice
from iotdb_cluster.types.filters import CompareOp
from iotdb_cluster.types.paths import series_path, split_series
from iotdb_cluster.types.plans import WidenPlan, WidenStep
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import EXACT_IN_DOUBLE, DataType
from iotdb_cluster.types.widening import may_round

_NAMES_OF_SCAN = 64
_PLANS_AT_ONCE = 100
"""The most type changes that are sent to the data groups in one request.

There is a limit because writers wait while a group applies the changes. Each request gets its own deadline.
"""


class TypeChange(NamedTuple):
    path: str
    old: DataType
    new: DataType


class RoundedPoint(NamedTuple):
    """A stored point whose integer value DOUBLE cannot hold exactly."""

    time: int
    value: int


class Widening:
    """One attempt to give some series a wider data type. The caller has checked the types and the privileges."""

    def __init__(self, node: NodeParts, changes: Sequence[TypeChange]) -> None:
        self._node = node
        self._changes = changes
        self._watched = [change for change in changes if may_round(change.old, change.new)]
        self._token = f"{node.context.draw(0, (1 << 63) - 1):x}"
        self._state = node.cluster.ready_state()
        """The meta state at the start.

        The plans name each database's incarnation from this state. So they cannot affect a database that is dropped and
        created again meanwhile.
        """

    async def run(self, *, skips_rounded: bool) -> Mapping[str, RoundedPoint]:
        """Widen the series, and return those that were not widened because DOUBLE would round one of their integers.

        If there are such series, the others are widened only with `skips_rounded`. Raises `ChangeRunning` if a series
        was changed during the call, or was sent such an integer during it. The other series may have been widened by
        then.
        """
        await self._node.cluster.catch_up(self._node.context.write_deadline())
        try:
            await self._send(self._watched, WidenStep.WATCH)
            rounded = await self._rounded_points()
        except RequestError:
            await self._cancel(self._watched)
            raise
        if rounded and not skips_rounded:
            await self._cancel(self._watched)
            return rounded
        await self._cancel([change for change in self._watched if change.path in rounded])
        await self._send([change for change in self._changes if change.path not in rounded], WidenStep.FINISH)
        return rounded

    async def _cancel(self, changes: Sequence[TypeChange]) -> None:
        # The caller has a more useful error to tell. A watch that stays refuses nothing, and the next one replaces it.
        with suppress(RequestError):
            await self._send(changes, WidenStep.CANCEL)

    async def _send(self, changes: Sequence[TypeChange], step: WidenStep) -> None:
        node = self._node
        outcomes: list[RequestError | None] = []
        for begin in range(0, len(changes), _PLANS_AT_ONCE):
            plans = [self._plan(change, step) for change in changes[begin : begin + _PLANS_AT_ONCE]]
            deadline = node.context.write_deadline()
            try:
                outcomes += await to_regions(node.cluster, node.group_client, plans, deadline, ChangeRunning)
            except NoLeader as refusal:
                if step is WidenStep.FINISH and None in outcomes:
                    raise in_part(refusal) from refusal
                raise
        if first_refusal := next(filter(None, outcomes), None):
            raise first_refusal

    def _plan(self, change: TypeChange, step: WidenStep) -> RegionPlan:
        database = self._state.database_of(change.path)
        if database is None:
            raise ChangeRunning(f"the database of {change.path} was dropped meanwhile")
        plan = encode_plan(WidenPlan(change.path, change.new, step, self._token))
        return RegionPlan(database, self._state.incarnation_of(database), plan, split_series(change.path)[0])

    async def _rounded_points(self) -> dict[str, RoundedPoint]:
        """Return a stored point that DOUBLE would round, for each series to be widened that has one, by path.

        The data groups already watch these series for new such integers. This read is strongly consistent, so it sees
        every point that was written before the watches began. The statistics of most data files show that they need not
        be read.
        """
        node = self._node
        context = node.strong_reads()
        finder = CatalogReader(node, context).finder
        rounded: dict[str, RoundedPoint] = {}
        for devices, names in _scanned_together([change.path for change in self._watched]):
            cursor = DeviceCursor(finder, _scan_of_large_integers(devices, names))
            count_with_all = len(rounded) + len(devices) * len(names)
            while cursor.has_more and len(rounded) < count_with_all:
                context.begin_call()
                positions, page = await cursor.next_page()
                for place, name, point in _first_rounded(page):
                    rounded.setdefault(series_path(devices[positions[place]], name), point)
        return rounded


def _scanned_together(paths: Sequence[str]) -> Iterator[tuple[Sequence[str], Sequence[str]]]:
    """Group series paths for scans. Each result is some devices, and some measurements that all of them have."""
    devices_of: dict[str, list[str]] = {}
    for device, name in sorted(map(split_series, paths)):
        devices_of.setdefault(name, []).append(device)
    names_of: dict[tuple[str, ...], list[str]] = {}
    for name, members in devices_of.items():
        names_of.setdefault(tuple(members), []).append(name)
    for devices, names in names_of.items():
        for begin in range(0, len(names), _NAMES_OF_SCAN):
            yield devices, names[begin : begin + _NAMES_OF_SCAN]


def _scan_of_large_integers(devices: Sequence[str], names: Sequence[str]) -> DeviceScan:
    bounds = (CompareOp.GT, EXACT_IN_DOUBLE), (CompareOp.LT, -EXACT_IN_DOUBLE)
    any_is_large = tuple([MeasurementTest(name, *bound) for name in names for bound in bounds])
    return DeviceScan(devices, frozenset(names), LEAST_TIME, GREATEST_TIME, RowChoice.ALL, condition=(any_is_large,))


def _first_rounded(page: DevicePage) -> Iterator[tuple[int, str, RoundedPoint]]:
    """Yield the device position, the name and the first point that DOUBLE would round, for each such
    series of a page.
    """
    ends = page.counts.cumsum(dtype=ENDS)
    for (name, data_type), column in page.columns.items():
        if data_type is DataType.INT64:
            for place, rows in rows_by_device(ends, np.flatnonzero(are_rounded(column))):
                yield place, name, RoundedPoint(int(page.times[rows[0]]), int(column.values[rows[0]]))
