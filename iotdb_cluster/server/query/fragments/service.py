"""Serves other nodes' calls for series, rows and aggregates from the data groups of this node.

These calls are an extension of the interface, and arrive on the data port.
"""

from collections.abc import Sequence
from functools import partial, reduce

import numpy as np

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.datagroup.groups import is_outvoted_follower
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.replication.runtime import unknown_group
from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.columns.listed_series import measurements_of_paths
from iotdb_cluster.errors import Busy, MalformedInput
from iotdb_cluster.protocol.payloads.schemas import encode_schemas
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.fragments.open_rows import OpenRows
from iotdb_cluster.server.query.fragments.series_checks import check_series
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.remote import calls
from iotdb_cluster.server.query.remote.last_point_bytes import encode_last_points
from iotdb_cluster.server.query.remote.listing_bytes import decode_listing, encode_device_runs, encode_rows
from iotdb_cluster.server.query.result_bytes import packed_rows
from iotdb_cluster.server.query.scan.devices import read_page
from iotdb_cluster.server.query.scan.listings import held_device_runs, held_rows
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.server.query.scan.row_scan import scan_rows
from iotdb_cluster.server.query.scan.scan_checks import check_scan
from iotdb_cluster.server.query.scan.series_check import expecting
from iotdb_cluster.server.query.scan.slot_checks import check_held, check_known, check_readable, slots_here
from iotdb_cluster.server.query.scan.sources import Sources, open_held_devices
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.sql.statements import ConsistencyLevel
from iotdb_cluster.storage.timeseries.read.extent import Extent
from iotdb_cluster.storage.timeseries.read.last_points import LastPoints, LastPointSearch
from iotdb_cluster.storage.timeseries.read.page_reader import PageLimits, PageStrings, fitting_page
from iotdb_cluster.storage.timeseries.schema.listing import Listing
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types import paths
from iotdb_cluster.types.identity import GroupId, Slot
from iotdb_cluster.types.lost_files import DatabaseChanges
from iotdb_cluster.types.schema import TimeseriesSchema

MAX_SERIES = 100_000
"""The maximum number of series in one call."""


class Fragments:
    """The handler of other nodes' requests for series, rows and aggregates, which `query/remote/calls.py` defines."""

    def __init__(self, node: NodeParts) -> None:
        self._node = node

    async def find_series(self, request: calls.SeriesRequest) -> calls.SeriesAnswer:
        """Return the series that match the request's patterns, or the rows of its schema listing.

        Raises `SlotMoving` if one of the request's hash slots cannot be read here.
        """
        for pattern in request.patterns:
            paths.check_pattern(pattern)
        context = self._context(request)
        member = await self._level(request, context.deadline, request.slots)
        store, patterns, slots = member.store, request.patterns, set(request.slots)
        version = store.schema.version
        if request.listing is None:
            found = [
                encode_schemas(store.schema.series(each, in_creation_order=True, by_alias=True)) for each in patterns
            ]
        else:
            listing = decode_listing(request.listing)
            found = [await _encoded_listing(member, database, listing, slots, context) for database in patterns]
        check_known(member, slots, request.slot_count)
        check_held(member, request.slots)
        return calls.SeriesAnswer(found, version)

    async def scan_devices(self, request: calls.ScanRequest) -> DevicePage:
        """Return the first page of rows or aggregates of a scan of many devices.

        Raises `SlotMoving` if one of the request's hash slots cannot be read here.
        """
        check_scan(request.scan)
        paths.check_database(request.database)
        if not all(paths.is_prefix(request.database, device) for device in request.scan.devices):
            raise MalformedInput(f"scanGroup: a device does not lie in {request.database}")
        context = self._context(request)
        member = await self._level(request, context.deadline, request.slots)
        return read_page(self._node, member, request, context)

    async def changed_times(self, request: calls.ChangesRequest) -> DatabaseChanges | None:
        """Return the time ranges of a database that have changed or have lost files, or None if the group lacks it.

        Raises `SlotMoving` if a slot cannot be read here.
        """
        member = await self._level(request, self._deadline(request.timeout_ms), request.slots)
        has_database = request.database in member.store.schema.databases()
        backlog = member.store.reads.changes_of(request.database).backlog
        losses = member.store.reads.losses_of(request.database)
        check_held(member, request.slots)
        check_known(member, request.slots, request.slot_count)
        return DatabaseChanges(backlog, losses) if has_database else None

    async def last_points(self, request: calls.LastPointsRequest) -> bytes:
        """Return the encoded last points of the requested series, or of as many leading ones as fit in one response.

        Raises `SlotMoving` if a slot cannot be read here.
        """
        series, context = request.series, self._context(request)
        for device in series.devices:
            paths.check_device(device)
        member = await self._level(request, context.deadline)
        known = (paths.series_path(device, paths.WILDCARD) for device in series.devices)
        slots = {slot for path in known for slot in slots_here(self._node, member, path)}
        await check_readable(self._node, member, sorted(slots), context.deadline, is_strong=context.is_strong)
        open_devices = partial(open_held_devices, self._node, member)

        def first_points(limits: PageLimits) -> LastPoints:
            """Find the last points of the first `limits.cells` series. Each series counts as one cell."""
            wanted = np.arange(limits.cells)
            points = LastPoints(series.take(wanted), PageStrings(limits, len(wanted), len(wanted)).count)
            LastPointSearch(points, open_devices, request.first, request.last, context.check).run(wanted)
            return points

        points = fitting_page(first_points, PageLimits(len(series), self._node.result_page_bytes))
        return encode_last_points(points, self._node.page_max_bytes)

    async def extent(self, request: calls.ExtentRequest) -> calls.ExtentAnswer:
        """Estimate how many files and rows must be read for the requested series and time ranges, for EXPLAIN."""
        for path, _, _ in request.reads:
            paths.check_series(path)
        member = await self._level(request, self._deadline(request.timeout_ms))
        found = extent_of_reads(member.store, request.reads)
        for path, _, _ in request.reads:
            check_held(member, slots_here(self._node, member, path))
        return found

    async def open_rows(self, request: calls.RowsRequest) -> calls.RowsPage:
        """Open a reader and return its first page. The condition and the limit are applied here, to send fewer rows.

        Only nodes of format 13 call this and `next_rows`. Delete both when the minimum format is 14.
        """
        _check_rows(request)
        context, cluster = self._context(request), self._node.cluster
        member = await self._level(request, context.deadline)
        version = member.store.schema.version
        for path, data_type in request.series:
            await check_series(self._node, member, path, data_type, context.deadline)
        if not all(cluster.state.database_of(path) for path, _ in request.series):
            # A scan finds no rows in a database that this node does not know yet.
            await cluster.catch_up(context.deadline)
        series = [KnownSeries(TimeseriesSchema(*each), member.group) for each in request.series]
        finder = RouteFinder(self._node, context)
        finder.first_versions[member.group] = version
        sources = Sources(expecting(finder, partial(measurements_of_paths, [each.path for each in series])))
        sources.allotted_bytes = request.max_bytes
        stream = scan_rows(sources, series, request.condition, range(request.wanted), request.limit)
        context.has_begun = True
        rows = OpenRows(
            member.group, request.requester, request.query_id, context, stream, request.limit, request.max_bytes
        )
        return self._page(self._node.readers.open(rows), rows, request.max_rows, context.deadline)

    def next_rows(self, group: GroupId, reader: int, max_rows: int, timeout_ms: int) -> calls.RowsPage:
        """Return the next page of a reader. Raises if the reader has ended or was idle for too long."""
        rows = self._node.readers.find(group, reader, OpenRows)
        return self._page(reader, rows, max_rows, self._deadline(timeout_ms))

    def _page(self, reader: int, rows: OpenRows, max_rows: int, deadline: Deadline) -> calls.RowsPage:
        """Read the next page of a reader, and end the reader after its last page.

        An error also ends the reader, because rows may have been lost.
        """
        is_last = True
        try:
            page, is_last = rows.next_page(max(1, max_rows), self._node.result_page_bytes, deadline)
        finally:
            if is_last:
                self._node.readers.mark_ended(reader)
        return calls.RowsPage(None if is_last else reader, packed_rows(page, rows.pages.data_types))

    def _deadline(self, timeout_ms: int) -> Deadline:
        settings, clock = self._node.context.settings, self._node.context.clock
        return Deadline.after(clock, min(max(0, timeout_ms), settings.query_timeout_ms))

    def _context(self, request: calls.ReadRequest) -> QueryContext:
        """Create the query context for a request.

        It does not notice a caller that has left, so an abandoned call may run until its deadline.
        """
        node = self._node.context
        context = QueryContext(0, node.clock, node.settings, request.consistency, others=node.large_queries)
        context.deadline = self._deadline(request.timeout_ms)
        context.take_turns(node.admission, None)
        return context

    async def _level(
        self, request: calls.ReadRequest, deadline: Deadline, slots: Sequence[Slot] = ()
    ) -> DataGroupMember:
        """Return the local member of the request's group, once it has caught up as the consistency level demands.

        Raises `NoReplica` if this node has no such member, and `SlotMoving` if one of the slots cannot be read here.
        """
        try:
            consistency = ConsistencyLevel(request.consistency)
        except ValueError:
            raise MalformedInput(f"consistency {request.consistency[:60]!r} is not one of strong, mid, weak") from None
        member = self._node.groups.serving(request.group)
        if member is None:
            raise unknown_group(request.group)
        if is_outvoted_follower(member):
            # A damaged replica fails by itself when it is read, but this one would give wrong points.
            raise Busy(f"the replica of {self._node.context.me} is outvoted: run 'iotdb-cluster resolve'")
        await member.catch_up(deadline, consistency.value)
        is_strong = consistency is ConsistencyLevel.STRONG
        await check_readable(self._node, member, slots, deadline, is_strong=is_strong)
        return member


def extent_of_reads(store: GroupStore, reads: Sequence[calls.Read]) -> calls.ExtentAnswer:
    """Estimate how many files and rows of a store the given reads must process."""
    found = reduce(Extent.with_more, [store.reads.extent(*read) for read in reads], Extent())
    return calls.ExtentAnswer(len(found.files), found.rows_in_files, found.rows_in_memory)


def _check_rows(request: calls.RowsRequest) -> None:
    """Raise if an `openRows` request has an invalid number of series, an invalid limit or an invalid path."""
    if not 0 < request.wanted <= len(request.series) <= MAX_SERIES:
        raise MalformedInput(f"openRows: {request.wanted} wanted of {len(request.series)} series, at most {MAX_SERIES}")
    if request.limit is not None and request.limit < 1:
        raise MalformedInput(f"openRows: a limit of {request.limit} rows, expected 1 or more")
    if request.max_bytes is not None and request.max_bytes < 1:
        raise MalformedInput(f"openRows: a limit of {request.max_bytes} bytes, expected 1 or more")
    for path, _ in request.series:
        paths.check_series(path)


async def _encoded_listing(
    member: DataGroupMember, database: str, listing: Listing, slots: set[Slot], context: QueryContext
) -> bytes:
    if listing.as_columns:
        return encode_device_runs(await held_device_runs(member, database, listing, slots, context))
    return encode_rows(await held_rows(member, database, listing, slots, context))
