"""The calls with which a query reads from data groups on other nodes.

`RemoteFragments` makes the calls, and `FragmentService` handles them.
"""

from collections.abc import Sequence
from dataclasses import asdict, replace
from typing import Any, Protocol

from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.errors import MalformedInput, SlotMoving
from iotdb_cluster.protocol.payloads.backlogs import encode_database_changes, read_database_changes
from iotdb_cluster.protocol.payloads.device_scans import decode_scan, encode_scan
from iotdb_cluster.protocol.payloads.devices import decode_page, encode_page
from iotdb_cluster.protocol.payloads.reader import read_all
from iotdb_cluster.protocol.rpc.transport import Port
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.server.query.cursors import OpenQueries
from iotdb_cluster.server.query.fragments.service import Fragments
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.refusal_log import Writer
from iotdb_cluster.server.query.remote.calls import (
    ChangesRequest,
    ExtentAnswer,
    ExtentRequest,
    LastPointsRequest,
    RowsPage,
    RowsRequest,
    RunningQuery,
    ScanRequest,
    SeriesAnswer,
    SeriesRequest,
)
from iotdb_cluster.server.query.remote.condition_bytes import decode_condition
from iotdb_cluster.server.query.remote.last_point_bytes import decode_last_points, decode_series, encode_series
from iotdb_cluster.server.services import convert
from iotdb_cluster.server.services.convert import ordinal
from iotdb_cluster.server.services.peers.calls import PeerCalls
from iotdb_cluster.server.services.peers.raft import Caller
from iotdb_cluster.storage.timeseries.read.last_points import LastPoints
from iotdb_cluster.topology.hashing import SLOT_COUNT
from iotdb_cluster.types.devices import DeviceScan, RowChoice
from iotdb_cluster.types.identity import GroupId, Node, NodeId
from iotdb_cluster.types.lost_files import DatabaseChanges
from iotdb_cluster.types.paths import stored_nodes, stored_path
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.status.refused_writes import RefusedWrite

NO_READER = 0
"""The reader id in a response that has the last rows, so that no reader stays open."""


class RemoteFragments:
    def __init__(self, peers: PeerCalls) -> None:
        self._peers = peers

    async def find_series(self, at: Node, request: SeriesRequest) -> SeriesAnswer:
        struct = structs.FindSeriesRequest(
            header=self._header(request.group),
            patterns=request.patterns,
            consistency=request.consistency,
            deadline_ms=request.timeout_ms,
            slots=request.slots,
            listing=request.listing,
            slot_count=request.slot_count if request.slot_count > SLOT_COUNT else None,
        )
        answer: structs.FindSeriesAnswer = await self._call(at, "findSeries", struct, request.timeout_ms)
        if answer.is_moving:
            raise SlotMoving(f"the data group of header {request.group} is not read for all of its slots now")
        return SeriesAnswer(answer.schemas, answer.schema_version)

    async def scan_devices(self, at: Node, request: ScanRequest) -> DevicePage:
        readable = request.scan.readable
        struct = structs.ScanGroupRequest(
            header=self._header(request.group),
            database=request.database,
            # Nodes of 0.13.0 demand this field, but do not read it. Delete when the minimum format is 14.
            scan=structs.DeviceScan(devices=[], first=0, last=0, rows=0),
            whole_scan=encode_scan(request.scan),
            readable=None if readable is None else sorted(readable),
            max_cells=request.max_cells,
            slots=request.slots,
            slot_count=request.slot_count,
            consistency=request.consistency,
            deadline_ms=request.timeout_ms,
            wants_version=True,
        )
        page = decode_page(await self._call(at, "scanGroup", struct, request.timeout_ms))
        if len(page.counts) > len(request.scan.devices):
            raise MalformedInput(f"the other node read {len(page.counts)} of {len(request.scan.devices)} devices")
        return page

    async def changed_times(self, at: Node, request: ChangesRequest) -> DatabaseChanges | None:
        struct = structs.ChangedTimesRequest(
            header=self._header(request.group),
            database=request.database,
            slots=request.slots,
            slot_count=request.slot_count,
            consistency=request.consistency,
            deadline_ms=request.timeout_ms,
        )
        answer = await self._call(at, "changedTimes", struct, request.timeout_ms)
        return read_all(read_database_changes, "changed times", answer) if answer else None

    async def last_points(self, at: Node, request: LastPointsRequest) -> LastPoints:
        struct = structs.LastPointsRequest(
            header=self._header(request.group),
            series=encode_series(request.series),
            first=request.first,
            last=request.last,
            consistency=request.consistency,
            deadline_ms=request.timeout_ms,
        )
        return decode_last_points(await self._call(at, "lastPoints", struct, request.timeout_ms), request.series)

    async def extent(self, at: Node, request: ExtentRequest) -> ExtentAnswer:
        struct = structs.ExtentRequest(
            header=self._header(request.group),
            paths=[path for path, _, _ in request.reads],
            firsts=[first for _, first, _ in request.reads],
            lasts=[last for _, _, last in request.reads],
            consistency=request.consistency,
            deadline_ms=request.timeout_ms,
        )
        answer: structs.ExtentAnswer = await self._call(at, "extent", struct, request.timeout_ms)
        return ExtentAnswer(answer.files, answer.rows_in_files, answer.rows_in_memory)

    async def running_queries(
        self, at: Node, user: str, query_id: str, timeout_ms: int, *, kill: bool
    ) -> Sequence[RunningQuery]:
        arguments = (user, query_id, kill)
        found = await self._peers.transport.call(at, Port.DATA, "runningQueries", arguments, timeout_ms)
        return [
            RunningQuery(each.id, each.started, each.elapsed_ms, each.statement, each.user or "", each.address or "")
            for each in found
        ]

    async def refused_writes(self, at: Node, writer: Writer | None, timeout_ms: int) -> Sequence[RefusedWrite]:
        arguments = ("", b"") if writer is None else (writer.user, writer.identity)
        found = await self._peers.transport.call(at, Port.DATA, "refusedWrites", arguments, timeout_ms)
        return [
            RefusedWrite(each.user, each.address, each.cause, each.count, each.first_at_ms, each.last_at_ms)
            for each in found
        ]

    def _header(self, group: GroupId) -> structs.Node:
        header = self._peers.header_of(group)
        assert header is not None, "queries are asked of data groups"
        return header

    async def _call(self, at: Node, method: str, request: object, timeout_ms: int) -> Any:
        return await self._peers.read(at, method, (request,), timeout_ms)


class FragmentService:
    def __init__(self, node: NodeParts, open_queries: OpenQueries) -> None:
        self._fragments = Fragments(node)
        self._open_queries = open_queries
        self._cluster = node.cluster
        self._refusals = node.refusals

    async def find_series(self, request: structs.FindSeriesRequest, caller: Caller) -> structs.FindSeriesAnswer:
        slot_count = max(request.slot_count or 0, SLOT_COUNT)
        asked = SeriesRequest(*_read(request), request.patterns, request.slots or (), request.listing, slot_count)
        try:
            answer = await self._fragments.find_series(asked)
        except SlotMoving:
            return structs.FindSeriesAnswer(schemas=[], is_moving=True)
        return structs.FindSeriesAnswer(schemas=answer.found, schema_version=answer.schema_version)

    async def scan_group(self, request: structs.ScanGroupRequest, caller: Caller) -> bytes:
        scan = _scan_of(request.scan) if request.whole_scan is None else decode_scan(request.whole_scan)
        asked = ScanRequest(
            *_read(request),
            database=request.database,
            scan=replace(scan, readable=None if request.readable is None else frozenset(request.readable)),
            max_cells=request.max_cells,
            slots=request.slots,
            slot_count=max(request.slot_count, SLOT_COUNT),
        )
        return encode_page(await self._fragments.scan_devices(asked), with_version=bool(request.wants_version))

    async def changed_times(self, request: structs.ChangedTimesRequest, caller: Caller) -> bytes:
        asked = ChangesRequest(*_read(request), request.database, request.slots, max(request.slot_count, SLOT_COUNT))
        changes = await self._fragments.changed_times(asked)
        return b"" if changes is None else encode_database_changes(changes)

    async def last_points(self, request: structs.LastPointsRequest, caller: Caller) -> bytes:
        asked = LastPointsRequest(*_read(request), decode_series(request.series), request.first, request.last)
        return await self._fragments.last_points(asked)

    async def extent(self, request: structs.ExtentRequest, caller: Caller) -> structs.ExtentAnswer:
        if not len(request.paths) == len(request.firsts) == len(request.lasts):
            raise MalformedInput(f"{len(request.paths)} paths, {len(request.firsts)} and {len(request.lasts)} times")
        reads = list(zip(request.paths, request.firsts, request.lasts, strict=True))
        found = await self._fragments.extent(ExtentRequest(*_read(request), reads=reads))
        return structs.ExtentAnswer(
            files=found.files, rows_in_files=found.rows_in_files, rows_in_memory=found.rows_in_memory
        )

    async def open_rows(self, request: structs.OpenRowsRequest, caller: Caller) -> structs.RowsAnswer:
        series = [(one.path, ordinal(DataType, one.dataTypeOrdinal, "data type")) for one in request.series]
        data_types = [data_type for _, data_type in series]
        asked = RowsRequest(
            *_read(request),
            series=series,
            wanted=request.wanted,
            condition=None if request.condition is None else decode_condition(request.condition, data_types),
            limit=request.limit,
            max_rows=request.max_rows,
            requester=NodeId(request.requester),
            query_id=request.queryId,
            max_bytes=request.max_bytes,
        )
        return _rows_answer(await self._fragments.open_rows(asked))

    def fetch_rows(self, request: structs.FetchRowsRequest, caller: Caller) -> structs.RowsAnswer:
        group = convert.group_of(request.header)
        return _rows_answer(self._fragments.next_rows(group, request.reader, request.max_rows, request.deadline_ms))

    def running_queries(self, user: str, query_id: str, kill: bool, caller: Caller) -> Sequence[structs.RunningQuery]:
        found = self._open_queries.running(user, query_id, kill=kill)
        return [structs.RunningQuery(**asdict(each)) for each in found]

    def refused_writes(self, user: str, identity: bytes, caller: Caller) -> Sequence[structs.RefusedWrite]:
        found = self._refusals.entries(Writer(user, bytes(identity)) if user else None)
        return [structs.RefusedWrite(**asdict(each)) for each in found]


class _ReadStruct(Protocol):
    """The common fields of the requests that begin a read of a data group."""

    @property
    def header(self) -> structs.Node: ...
    @property
    def consistency(self) -> str: ...
    @property
    def deadline_ms(self) -> int: ...


def _read(request: _ReadStruct) -> tuple[GroupId, str, int]:
    return convert.group_of(request.header), request.consistency, request.deadline_ms


def _scan_of(request: structs.DeviceScan | None) -> DeviceScan:
    """Read a scan without clauses from a node of 0.13.0. Delete when the minimum format is 14."""
    if request is None:
        raise MalformedInput("the request has no scan")
    return DeviceScan(
        devices=[stored_path(device) for device in request.devices],
        measurements=None if request.measurements is None else frozenset(stored_nodes(request.measurements)),
        first=request.first,
        last=request.last,
        rows=ordinal(RowChoice, request.rows, "choice of rows"),
        resume=request.resume,
    )


def _rows_answer(page: RowsPage) -> structs.RowsAnswer:
    rows = page.rows
    reader = NO_READER if page.reader is None else page.reader
    return structs.RowsAnswer(reader=reader, time=rows.time, values=rows.values, bitmaps=rows.bitmaps)
