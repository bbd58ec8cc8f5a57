"""Opens series: in a store of this node, or by calls to another member of their data group."""

from collections.abc import Collection, Mapping, Sequence
from contextlib import closing
from functools import partial

from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.errors import SlotMoving
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.operators.reader_memory import ReaderMemory
from iotdb_cluster.server.query.predicates import Predicate
from iotdb_cluster.server.query.remote.calls import LastPointsRequest, RowsPage, RowsRequest
from iotdb_cluster.server.query.result_bytes import unpacked_rows
from iotdb_cluster.server.query.rows import CELL_BYTES, DataTypes, Rows, empty_rows
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.server.query.scan.slot_checks import check_held, slots_here
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.storage.columns.frames import Column
from iotdb_cluster.storage.columns.runs import Positions
from iotdb_cluster.storage.columns.values import Value
from iotdb_cluster.storage.timeseries.read.database_reader import DatabaseReader
from iotdb_cluster.storage.timeseries.read.last_points import LastPoints, LastPointSearch
from iotdb_cluster.storage.timeseries.read.pieces import POINT_BYTES
from iotdb_cluster.storage.timeseries.read.series_reader import BATCH_MAX_BYTES, SeriesReader
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.storage.timeseries.summaries.planning import hour_length
from iotdb_cluster.types.filters import Filter
from iotdb_cluster.types.identity import GroupId, Node
from iotdb_cluster.types.paths import WILDCARD, series_path, split_series
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.widening import check_not_widened

BATCH_ROWS = 65_536
"""The maximum number of rows in one read from a source. A row group of a data file has as many."""

OPEN_SERIES_BYTES = 2_000
"""The memory of the objects of an open series that holds no points."""

_NUMBERS_MAX_BYTES = BATCH_ROWS * POINT_BYTES
_BATCH_SHARE = 0.875
"""The fraction of a series' memory share that a batch may use.

With the rest, the reader can keep its place in the files between batches.
"""


def batch_rows(limit: int | None) -> int:
    """Return the number of rows to read at once if at most `limit` are needed."""
    return BATCH_ROWS if limit is None else min(BATCH_ROWS, limit)


def open_held_devices(node: NodeParts, member: DataGroupMember, devices: Collection[str]) -> list[DatabaseReader]:
    """Open readers for devices of a local group. Raises `SlotMoving` if the slot of a device has left the group."""
    readers = member.store.reads.open_devices(devices)
    try:
        slot_map = member.slots.states.slot_map
        for reader in readers:
            check_held(member, slot_map.slots_of_devices(reader.database, reader.devices))
        for device in set(devices).difference(*[reader.devices for reader in readers]):
            check_held(member, slots_here(node, member, series_path(device, WILDCARD)))
    except SlotMoving:
        for reader in readers:
            reader.close()
        raise
    return readers


class LocalRows:
    """A stream of the points of one local series, as rows.

    A batch and the reader together stay within the series' share of memory.
    """

    __slots__ = ("_held_bytes", "_max_rows", "_memory", "_reader", "data_types")

    def __init__(self, data_type: DataType, reader: SeriesReader, max_rows: int, memory: ReaderMemory) -> None:
        """Take over an open reader. Raises `QueryTooLarge` if the query has no memory for it."""
        self.data_types: DataTypes = (data_type,)
        self._reader = reader
        self._max_rows = max_rows
        self._memory = memory
        self._held_bytes = 0
        try:
            self._hold(OPEN_SERIES_BYTES)
        except BaseException:
            self.close()
            raise

    async def next_rows(self) -> Rows:
        """Return the next points as rows, or an empty batch at the end. The caller accounts for their memory."""
        reader = self._reader
        share = self._memory.share_of(1)
        most_bytes = BATCH_MAX_BYTES if self.data_types[0] is DataType.TEXT else _NUMBERS_MAX_BYTES
        times, values = reader.next_batch(self._max_rows, min(most_bytes, int(_BATCH_SHARE * share)))
        if not len(times):
            self._hold(0)
            return empty_rows(self.data_types)
        rows = Rows(times, (Column(values),))
        if reader.held_bytes and rows.size_bytes + reader.held_bytes > share:
            reader.release()
        self._hold(OPEN_SERIES_BYTES + reader.held_bytes)
        return rows

    def close(self) -> None:
        """Free files and memory."""
        self._reader.close()
        self._hold(0)

    def _hold(self, size_bytes: int) -> None:
        growth = size_bytes - self._held_bytes
        self._held_bytes = size_bytes
        if growth:
            self._memory.add(growth)


class RemoteRows:
    """Rows of series of one data group, read by calls to a member on another node.

    The columns are the first `wanted` series. The member tests the condition, which may need the other series, too. All
    pages come from this member, because only it has the reader. Before the first page, another member may be tried.
    """

    def __init__(
        self,
        sources: Sources,
        series: Sequence[KnownSeries],
        wanted: int,
        test: Predicate | None,
        limit: int | None,
        memory: ReaderMemory,
    ) -> None:
        self.data_types: DataTypes = tuple([each.data_type for each in series[:wanted]])
        self._sources = sources
        context, me, group = sources.context, sources.node.context.me.identifier, series[0].group
        asked = [(each.path, each.data_type) for each in series]
        max_bytes = memory.share_of(len(series))
        count = min(batch_rows(limit), max_bytes // (CELL_BYTES * (1 + wanted)))
        # The reader has an id of its own, so that it can be closed while the query goes on.
        query_id = next(sources.node.remote_query_ids)
        self._request = RowsRequest(
            group, context.consistency, 0, asked, wanted, test, limit, count, me, query_id, max_bytes
        )
        self._open: tuple[Node, int] | None = None
        self._has_begun = False

    async def next_rows(self) -> Rows:
        """Return the next rows, or an empty batch at the end."""
        node, context, request = self._sources.node, self._sources.context, self._request
        if not self._has_begun:
            self._has_begun = True
            return self._taken(*await node.ask_remote_member(self._sources.open_reader, request, context))
        while self._open is not None:
            context.check()
            member, reader = self._open
            page = await node.calls.next_rows(member, request.group, reader, request.max_rows, context.left_ms)
            if len(rows := self._taken(member, page)):
                return rows
        return empty_rows(self.data_types)

    def close(self) -> None:
        """Ask for no more pages, and close the reader on the other node."""
        self._open = None
        self._sources.close_reader(self._request.query_id)

    def _taken(self, member: Node, page: RowsPage) -> Rows:
        """Unpack the rows of a page, and remember the member and the reader id from which to fetch the next page."""
        self._open = None if page.reader is None else (member, page.reader)
        return unpacked_rows(page.rows, self.data_types)


class Sources:
    """Opens the series of one query and looks up their last points."""

    def __init__(self, finder: RouteFinder) -> None:
        self.finder = finder
        self.node = finder.node
        self.context = finder.context
        self.members = finder.members
        self.stream_count = 1
        """The number of result streams that are read side by side. They share the memory for readers."""
        self._asked: dict[int, list[tuple[Node, GroupId]]] = {}
        """The members on other nodes that may have a reader of this query open, by the id in its request."""

    def is_local(self, group: GroupId) -> bool:
        """Tell whether the query reads the series of a data group on this node."""
        return self.members.find(group) is not None

    async def open_reader(self, member: Node, request: RowsRequest) -> RowsPage:
        """Open a reader on another node. Returns its first page."""
        asked = self._asked.setdefault(request.query_id, [])
        asked.append((member, request.group))
        page = await self.node.calls.open_rows(member, request)
        if page.reader is None:
            # The first page has all rows, so the member keeps no reader open.
            asked.pop()
        return page

    def close_reader(self, query_id: int) -> None:
        """Close what `open_reader` may have opened for the request with this id."""
        for member, group in dict.fromkeys(self._asked.pop(query_id, ())):
            self.node.calls.end_query(member, group, query_id)

    def read(self, series: KnownSeries, condition: Filter | None) -> SeriesReader:
        """Open a series of this node."""
        member = self._member(series.group)
        reader = member.store.reads.open_series(series.path, condition)
        try:
            check_held(member, slots_here(self.node, member, series.path))
        except SlotMoving:
            reader.close()
            raise
        if reader.data_type is series.data_type:
            return reader
        reader.close()
        check_not_widened(series.path, series.data_type, reader.data_type)
        # The series was deleted after it was found. One of another type is a new series with the same name.
        return SeriesReader()

    def open_devices(self, by_group: Mapping[GroupId, Collection[str]]) -> list[DatabaseReader]:
        """Open devices of local data groups. Devices whose series were deleted have no reader."""
        found: list[DatabaseReader] = []
        try:
            for group, devices in by_group.items():
                found += open_held_devices(self.node, self._member(group), devices)
        except BaseException:
            for reader in found:
                reader.close()
            raise
        return found

    def summary_hour(self, series: KnownSeries, first: int, last: int) -> int | None:
        """Return the length of an hour in timestamp units, if summaries (precomputed aggregates) may cover a series.

        Returns None if this node knows that no summary covers the series from `first` to `last`.
        """
        if not self.is_local(series.group):
            return hour_length(StoreSettings(precision=self.context.precision))
        store = self._member(series.group).store
        device = split_series(series.path)[0]
        readers = store.reads.open_devices([device]) if store.reads.has_summaries(device, first, last) else []
        if not readers:
            return None
        with closing(readers[0]) as reader:
            return hour_length(reader.timeline.files.settings)

    async def find_last_points(
        self, group: GroupId, points: LastPoints, wanted: Positions, first: int, last: int
    ) -> None:
        """Find the last point from `first` to `last` of each `wanted` series, and store it in `points`.

        All these series must lie in `group`.
        """
        if self.is_local(group):
            open_devices = partial(open_held_devices, self.node, self._member(group))
            LastPointSearch(points, open_devices, first, last, self.context.check).run(wanted)
            return
        while len(wanted):
            request = LastPointsRequest(group, self.context.consistency, 0, points.series.take(wanted), first, last)
            _, found = await self.node.ask_remote_member(self.node.calls.last_points, request, self.context)
            points.put(wanted[: len(found.series)], found)
            wanted = wanted[len(found.series) :]

    def last_point(self, series: KnownSeries, first: int, last: int) -> tuple[int, Value] | None:
        """Return the last point of a local series from `first` to `last` inclusive, or None."""
        member = self._member(series.group)
        found = member.store.reads.last_point(series.path, series.data_type, first, last)
        check_held(member, slots_here(self.node, member, series.path))
        return found

    def close(self) -> None:
        """Close the readers on other nodes."""
        for query_id in list(self._asked):
            self.close_reader(query_id)

    def _member(self, group: GroupId) -> DataGroupMember:
        member = self.members.find(group)
        if member is None:
            raise SlotMoving(f"this node gave up its replica of the data group of header {group} during the query")
        return member
