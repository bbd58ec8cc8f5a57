"""Reads rows of several series for another node. Its condition and its limit are applied here, to send fewer rows."""

from collections.abc import Awaitable, Callable
from typing import Any

from iotdb_cluster.clock import Deadline
from iotdb_cluster.datagroup.member import DataGroupMember
from iotdb_cluster.errors import MalformedInput, RequestError
from iotdb_cluster.query.context import QueryContext
from iotdb_cluster.query.fragments.open_rows import OpenRows
from iotdb_cluster.query.fragments.series_checks import SeriesChecks
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.query.operators.merge import BATCH_ROWS, MergeByTime
from iotdb_cluster.query.operators.streams import Project, RowStream
from iotdb_cluster.query.predicates import PointFilters, Predicate, tested_positions
from iotdb_cluster.query.remote.calls import RowsPage, RowsRequest
from iotdb_cluster.query.result_bytes import packed_rows
from iotdb_cluster.query.scan.sources import LocalRows
from iotdb_cluster.settings import MIB
from iotdb_cluster.timeseries.read.series_reader import SeriesReader
from iotdb_cluster.timeseries.store import GroupStore
from iotdb_cluster.types import paths
from iotdb_cluster.types.filters import Filter
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.schema import DataType

MAX_SERIES = 100_000
"""The most series in one call."""


class RowFragments:
    """The handlers of `openRows` and `fetchRows`."""

    def __init__(
        self,
        node: NodeParts,
        level: Callable[[Any, Deadline], Awaitable[DataGroupMember]],
        deadline_of: Callable[[Any], Deadline],
    ) -> None:
        """`level` returns the member that a request is for, after it has caught up as the request demands."""
        self._node = node
        self._held = SeriesChecks(node)
        self._level = level
        self._deadline_of = deadline_of

    async def open_rows(self, request: RowsRequest) -> RowsPage:
        """Open a reader and return its first page. The reader is closed at once if this is also the last page."""
        _check(request)
        condition = request.condition
        deadline = self._deadline_of(request)
        member = await self._level(request, deadline)
        parts = self._node.context
        context = QueryContext(request.query_id, parts.clock, parts.settings, request.consistency)
        sources: list[LocalRows] = []
        filters = PointFilters(condition)
        try:
            for position, (path, data_type) in enumerate(request.series):
                await self._held.check(member, path, data_type, deadline)
                reader = open_series(member.store, path, data_type, filters.of(position))
                sources.append(LocalRows((data_type,), reader))
                self._held.check_still(member, path)
        except BaseException:
            for source in sources:
                source.close()
            raise
        aligned = MergeByTime(sources, context, batch_rows=_batch_rows(request, condition))
        stream: RowStream = Project(aligned, condition, range(request.wanted))
        rows = OpenRows(member.group, request.requester, request.query_id, context, stream, request.limit)
        reader_id = self._node.readers.open(rows)
        try:
            return self._page(reader_id, rows, request.max_rows, deadline)
        except BaseException:
            self._node.readers.mark_ended(reader_id)
            raise

    def next_rows(self, group: GroupId, reader: int, max_rows: int, deadline: Deadline) -> RowsPage:
        """The next page of a reader. Raises if the reader has ended or was idle for too long."""
        rows = self._node.readers.find(group, reader)
        if not isinstance(rows, OpenRows):
            raise RequestError(f"reader {reader} was not opened by openRows")
        return self._page(reader, rows, max_rows, deadline)

    def _page(self, reader_id: int, rows: OpenRows, max_rows: int, deadline: Deadline) -> RowsPage:
        max_bytes = self._node.context.settings.frame_max_mb * MIB // 2
        page, is_last = rows.next_page(min(max(1, max_rows), BATCH_ROWS), max_bytes, deadline)
        if is_last:
            self._node.readers.mark_ended(reader_id)
        return RowsPage(None if is_last else reader_id, packed_rows(page, rows.data_types))


def _check(request: RowsRequest) -> None:
    """Raise for an invalid request."""
    if not 0 < request.wanted <= len(request.series) <= MAX_SERIES:
        raise MalformedInput(f"openRows: {request.wanted} wanted of {len(request.series)} series, at most {MAX_SERIES}")
    if request.limit is not None and request.limit < 1:
        raise MalformedInput(f"openRows: a limit of {request.limit} rows, expected 1 or more")
    for path, _ in request.series:
        paths.check_series(path)


def _batch_rows(request: RowsRequest, condition: Predicate | None) -> int:
    """The batch size for each series. If no value is tested, `limit` rows of each series are enough."""
    if request.limit is None or (condition is not None and tested_positions(condition)):
        return BATCH_ROWS
    return min(BATCH_ROWS, int(request.limit))


def open_series(store: GroupStore, path: str, data_type: DataType, condition: Filter | None) -> SeriesReader:
    """Open a series. Raises if it was deleted and created again with another type after the caller found it."""
    reader = store.open_series(path, condition)
    if reader.data_type not in (None, data_type):
        reader.close()
        raise RequestError(f"{path} was created again with another type than {data_type.name}: repeat the query")
    return reader
