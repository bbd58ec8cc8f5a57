"""Answers calls for series, rows and aggregates from the data groups of this node (extension, data port)."""

from collections.abc import Mapping, Sequence
from functools import partial
from itertools import islice

from iotdb_cluster.clock import Clock, Deadline
from iotdb_cluster.columns.filters import is_time_range, time_bounds
from iotdb_cluster.datagroup.member import DataGroupMember
from iotdb_cluster.errors import MalformedInput, RequestError, ValueRefused
from iotdb_cluster.payloads.schemas import encode_schemas
from iotdb_cluster.query.aggregate.aggregators import (
    LAST_FUNCTIONS,
    Aggregator,
    LastPointAggregator,
    SequentialAggregator,
    SeriesAggregator,
)
from iotdb_cluster.query.aggregate.local_aggregator import local_aggregator
from iotdb_cluster.query.aggregate.local_series import LocalSeries, WantedSeries
from iotdb_cluster.query.context import Guard, QueryTooLarge, QueryTooLong
from iotdb_cluster.query.fragments.rows import RowFragments, open_series
from iotdb_cluster.query.fragments.series_checks import SeriesChecks
from iotdb_cluster.query.functions.partial_aggregates import SeriesAggregates, result_type
from iotdb_cluster.query.functions.windows import Grid
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.query.remote.aggregate_bytes import MAX_CELLS, encode_aggregates
from iotdb_cluster.query.remote.calls import (
    ExtentAnswer,
    ExtentRequest,
    ReadRequest,
    SeriesRequest,
    WindowsOfSeries,
    WindowsRequest,
)
from iotdb_cluster.query.remote.listing_bytes import decode_listing, encode_rows
from iotdb_cluster.query.scan.slot_checks import check_held, check_readable
from iotdb_cluster.replication.runtime import unknown_group
from iotdb_cluster.settings import MIB
from iotdb_cluster.sql.statements import ConsistencyLevel
from iotdb_cluster.timeseries.read.extent import Extent
from iotdb_cluster.timeseries.store import GroupStore
from iotdb_cluster.types import paths
from iotdb_cluster.types.filters import Filter
from iotdb_cluster.types.identity import Slot


class Fragments:
    """Handles the calls in `query/remote/calls.py`."""

    def __init__(self, node: NodeParts) -> None:
        self._node = node
        self._held = SeriesChecks(node)
        self.rows = RowFragments(node, self._level, self._deadline)

    async def find_series(self, request: SeriesRequest) -> Sequence[bytes]:
        """The matching series, or the rows of a listing. Raises `SlotMoving` if a slot cannot be read here."""
        for pattern in request.patterns:
            paths.check_pattern(pattern)
        member = await self._level(request, self._deadline(request), request.slots)
        store, patterns = member.store, request.patterns
        if request.listing is None:
            found = [encode_schemas(store.series(each, in_creation_order=True, by_alias=True)) for each in patterns]
        else:
            listing = decode_listing(request.listing)
            found = [encode_rows(islice(store.listed(each, listing), listing.limit)) for each in patterns]
        check_held(member, request.slots)
        return found

    async def windows(self, request: WindowsRequest) -> Sequence[bytes]:
        """Partial aggregates of some series, encoded. If one series fails, the whole call does."""
        grid = Grid.of(request.windows)
        if grid.count * len(request.series) > MAX_CELLS:
            raise QueryTooLarge(f"{grid.count} windows of {len(request.series)} series: {MAX_CELLS} go into one call")
        for one in request.series:
            _check_functions(one)
        deadline = self._deadline(request)
        member = await self._level(request, deadline)
        guard = _DeadlineGuard(self._node.context.clock, deadline)
        left = self._node.context.settings.frame_max_mb * MIB // 2
        for one in request.series:
            await self._held.check(member, one.path, one.data_type, deadline)
        aggregates = await _aggregate(member.store, request.series, grid, guard)
        found: list[bytes] = []
        for position, one in enumerate(request.series):
            self._held.check_still(member, one.path)
            found.append(encode_aggregates(aggregates[position].alone))
            left -= len(found[-1])
            if left < 0:
                raise QueryTooLarge("the aggregates are larger than one answer: select fewer series at once")
        return found

    async def extent(self, request: ExtentRequest) -> ExtentAnswer:
        """The amount of data of some series, for EXPLAIN."""
        for path, _, _ in request.reads:
            paths.check_series(path)
        member = await self._level(request, self._deadline(request))
        found = Extent()
        for path, first, last in request.reads:
            found = found.with_more(member.store.extent(path, first, last))
        return ExtentAnswer(len(found.files), found.rows_in_files, found.rows_in_memory)

    def _deadline(self, request: ReadRequest) -> Deadline:
        settings, clock = self._node.context.settings, self._node.context.clock
        return Deadline.after(clock, min(max(0, request.timeout_ms), settings.query_timeout_ms))

    async def _level(self, request: ReadRequest, deadline: Deadline, slots: Sequence[Slot] = ()) -> DataGroupMember:
        """The member that a request is for, after it has caught up as the request demands.

        Raises `UnknownGroup` if this node has none, and `SlotMoving` if one of the slots cannot be read here.
        """
        try:
            consistency = ConsistencyLevel(request.consistency)
        except ValueError:
            raise MalformedInput(f"consistency {request.consistency[:60]!r} is not one of strong, mid, weak") from None
        member = self._node.groups.serving(request.group)
        if member is None:
            raise unknown_group(request.group)
        await member.catch_up(deadline, consistency.value)
        is_strong = consistency is ConsistencyLevel.STRONG
        await check_readable(self._node, member, slots, deadline, is_strong=is_strong)
        return member


class _DeadlineGuard:
    """The guard of a call from another node. Callers do not cancel it, so an abandoned call ends at its deadline."""

    def __init__(self, clock: Clock, deadline: Deadline) -> None:
        self._clock = clock
        self._deadline = deadline

    def check(self) -> None:
        """Raise `QueryTooLong` after the deadline."""
        if self._deadline.has_passed(self._clock.now_ms()):
            raise QueryTooLong("the deadline of the other node's call has passed")

    def track_memory(self, owner: object, size_bytes: int) -> None:
        """Nothing to do: `MAX_CELLS` already limits the memory of a call."""


async def _aggregate(
    store: GroupStore, series: Sequence[WindowsOfSeries], grid: Grid, guard: Guard
) -> Mapping[int, SeriesAggregates]:
    """The partial aggregates of the points of each series that fulfil its condition."""

    def one_by_one(position: int) -> Aggregator:
        one = series[position]
        path, data_type, condition, functions = one.path, one.data_type, one.condition, one.functions
        if grid.windows is None and functions <= LAST_FUNCTIONS and (condition is None or is_time_range(condition)):
            look_up = partial(store.last_point, path, data_type, *time_bounds(condition))
            return LastPointAggregator(look_up, position, data_type, functions)
        begin = partial(open_series, store, path, data_type, condition)
        return SeriesAggregator(begin, position, data_type, functions, guard)

    by_condition: dict[Filter | None, list[WantedSeries]] = {}
    for position, one in enumerate(series):
        wanted = WantedSeries(position, *paths.split_series(one.path), one.data_type, one.functions)
        by_condition.setdefault(one.condition, []).append(wanted)
    aggregators: list[Aggregator] = []
    for condition, members in by_condition.items():
        local = LocalSeries(members)
        begin = partial(store.open_devices, local.devices, len(members))
        aggregators.append(local_aggregator(local, condition, grid.windows, begin, one_by_one, guard))
    aggregator = SequentialAggregator(aggregators)
    try:
        return await aggregator.aggregate(grid)
    finally:
        aggregator.close()


def _check_functions(series: WindowsOfSeries) -> None:
    """Raise for an invalid path, or for a function that does not accept the type of the series."""
    paths.check_series(series.path)
    for function in series.functions:
        try:
            result_type(function, series.data_type)
        except RequestError as refusal:
            raise ValueRefused(refusal.message) from refusal
