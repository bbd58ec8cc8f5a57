"""`TSDataService`: reads, paths and snapshots on the data port (docs/internals/wire/cluster.md)."""

from collections.abc import Sequence
from contextlib import closing
from typing import Any

from iotdb_cluster.cluster.controllers.moves.sources import offer_move
from iotdb_cluster.cluster.datagroup.copies.comparison import present_page
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.raft.events import CommitReported
from iotdb_cluster.cluster.replication.runtime import unknown_group
from iotdb_cluster.cluster.replication.waiting import NotLeader
from iotdb_cluster.columns.values import Value
from iotdb_cluster.errors import NoReplica, RequestError, SlotMoving, Unsupported
from iotdb_cluster.protocol.payloads.batches import NO_MORE, encode_batch
from iotdb_cluster.protocol.payloads.disputes import DisputeRequest
from iotdb_cluster.protocol.payloads.filters import decode_filter
from iotdb_cluster.protocol.payloads.periods import PresentRequest, decode_message
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.protocol.payloads.scalars import encode_value
from iotdb_cluster.protocol.rpc.transport import Port
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.server.query.fragments.mirrored import OpenPoints, OpenSeries
from iotdb_cluster.server.query.fragments.series_checks import check_series, check_type
from iotdb_cluster.server.query.predicates import time_test
from iotdb_cluster.server.query.scan.slot_checks import check_held, slots_here
from iotdb_cluster.server.services import convert
from iotdb_cluster.server.services.convert import ordinal
from iotdb_cluster.server.services.peers.raft import Caller, ClusterPorts, RaftService
from iotdb_cluster.topology.hashing import SLOT_COUNT, slot_of
from iotdb_cluster.types import paths
from iotdb_cluster.types.filters import CompareOp
from iotdb_cluster.types.history import CommittedHistory
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.schema import DataType


class DataService(RaftService):
    """Handles `TSDataService`. The field `header` of a request names the data group whose local replica serves it."""

    def __init__(self, parts: ClusterPorts) -> None:
        super().__init__(parts, Port.DATA)

    async def query_single_series(self, request: structs.SingleSeriesQueryRequest, caller: Caller) -> int:
        condition = None if request.filterBytes is None else decode_filter(request.filterBytes)
        member, asked = await self._asked(request)
        if member is None:
            return self._node.readers.open(await self._mirrored.spread_points(asked, condition))
        # A series that does not exist has an empty reader (docs/internals/wire/cluster.md).
        source = member.store.reads.open_series(asked.path, condition)
        try:
            check_held(member, slots_here(self._node, member, asked.path))
        except SlotMoving:
            source.close()
            raise
        return self._node.readers.open(self._mirrored.local_points(asked, source))

    async def query_single_series_by_timestamp(self, request: structs.SingleSeriesQueryRequest, caller: Caller) -> int:
        """Open a reader that looks up a series' values by timestamp, and return its id.

        A filter in the request is ignored, as in IoTDB 0.10.
        """
        member, asked = await self._asked(request)
        if member is None:
            await self._spread_value(asked, 0)  # It checks the type.
        return self._node.readers.open(asked)

    def fetch_single_series(self, header: structs.Node, reader_id: int, caller: Caller) -> bytes:
        """Return the next batch of points of an open reader.

        An error also ends the reader, because points may have been lost.
        """
        node, rows = self._node, None
        reader = node.readers.find(convert.group_of(header), reader_id, OpenPoints)
        try:
            if not reader.pages.is_at_end:
                rows, _ = reader.next_page(
                    node.context.settings.fetch_size, node.result_page_bytes, self._read_deadline()
                )
        finally:
            if not rows:
                node.readers.mark_ended(reader_id)
        return encode_batch(reader.pages.data_types[0], rows.times, rows.columns[0].values) if rows else NO_MORE

    async def fetch_single_series_by_timestamp(
        self, header: structs.Node, reader_id: int, timestamp: int, caller: Caller
    ) -> bytes:
        """Return a reader's value at one timestamp, or empty bytes if there is none.

        Timestamps may come in any order.
        """
        reader = self._node.readers.find(convert.group_of(header), reader_id, OpenSeries)
        if self._node.cluster.is_spread(reader.path):
            value = await self._spread_value(reader, timestamp)
        else:
            member = self._member_here(header)
            check_type(member.store.schema.find(reader.path), reader.data_type)
            value = member.store.reads.value_at(reader.path, timestamp)
            check_held(member, slots_here(self._node, member, reader.path))
        return b"" if value is None else encode_value(reader.data_type, value)

    async def _spread_value(self, series: OpenSeries, time: int) -> Value | None:
        with closing(await self._mirrored.spread_points(series, time_test(CompareOp.EQ, time).test)) as points:
            return next(iter((await points.pages.page(1, 0)).columns[0].values), None)

    def end_query(self, header: structs.Node, requester: structs.Node, query_id: int, caller: Caller) -> None:
        self._node.readers.end_query(NodeId(requester.nodeIdentifier), query_id)

    async def get_all_paths(self, header: structs.Node, path: str, caller: Caller) -> Sequence[str]:
        return [schema.path for schema in await self._series(header, path)]

    async def pull_snapshot(self, request: structs.PullSnapshotRequest, caller: Caller) -> structs.PullSnapshotResp:
        member = self._data_member(request.header)
        if member is None or member.leader != self._node.context.me.identifier:
            answer: structs.PullSnapshotResp = await self._pull_elsewhere(member, request, caller)
            return answer
        slots = [slot for slot in sorted(set(request.requiredSlots)) if 0 <= slot < SLOT_COUNT]
        snapshots = await member.offers.slots_snapshot(slots, self._read_deadline())
        await self._node.cluster.catch_up(self._read_deadline())
        state = self._node.cluster.state
        for path in filter(state.slot_map.is_spread, state.databases):
            if slot_of(path) in slots and member.slots.states.state_of(slot_of(path)).is_held:
                raise Unsupported(f"{path} is spread, so slot {slot_of(path)} lacks its files: use querySingleSeries")
        return structs.PullSnapshotResp(snapshotBytes=snapshots or None)

    async def offer_store(
        self, header: structs.Node, at_least: int, committed: structs.CommittedHistory | None, caller: Caller
    ) -> bytes:
        """Make the data files of this node's replica available for download, and return the snapshot of them.

        The snapshot reaches at least the log index `at_least`. It serves a backup, or the repair of another member.
        """
        member = self._member_here(header)
        if committed is not None:
            self._node.context.runtime.post(member.group, CommitReported(convert.history_of(committed)))
        return await member.offers.offer_store(at_least, self._read_deadline())

    def list_periods(self, request: bytes, caller: Caller) -> bytes:
        return self._parts.offered_files.list_periods(request)

    async def present_periods(self, header: structs.Node, request: bytes, caller: Caller) -> bytes:
        asked = decode_message(PresentRequest, request)
        return encode_record(await present_page(self._member_here(header), asked, self._read_deadline()))

    async def dispute(self, request: bytes, caller: Caller) -> bytes:
        asked = decode_message(DisputeRequest, request)
        return encode_record(await self._parts.disputes.respond(asked, self._read_deadline()))

    async def pull_move(
        self, header: structs.Node, move: int, fenced: bool, digest: bytes | None, is_paged: bool | None, caller: Caller
    ) -> structs.PullMoveAnswer:
        """Make the data files of slots that move to another data group available for download, and return their list.

        If this member's log has an *install* of that move, which is the entry that adds the files to the receiving
        group, the files of that entry are served, whatever the meta log says. With a `digest`, the call is refused
        unless the log has an install with that digest.
        """
        member = self._member_here(header)
        install = member.installs.find(move, digest)
        record = self._node.cluster.state.moves.record(move)
        if install is not None:
            offered = member.offers.offer_install(install)
        elif digest is not None:
            raise RequestError(f"the log of data group {member.group} does not hold this install of move {move} here")
        elif record is None or record.move.role_of(member.group) is None:
            raise RequestError(f"no move {move} of the data group of header {member.group} is known here")
        else:
            offered = await offer_move(member, self._node.cluster.state, record, self._read_deadline(), fenced=fenced)
        return structs.PullMoveAnswer(content=offered.data, paths=list(offered.paths))

    async def committed_history(self, header: structs.Node | None, caller: Caller) -> structs.CommittedHistory:
        """Return the log history that this node's replica has committed, or had when it was dropped (an extension
        call).
        """
        runtime = self._node.context.runtime

        def look() -> CommittedHistory:
            member = self._raft_member(header)
            if member is None:
                return runtime.journal.dropped_history(convert.group_of(header))
            return member.raft.committed_history

        return convert.history_struct(await runtime.run_in_turn(look).within(self._read_deadline()))

    def nearly_full(self, header: structs.Node, caller: Caller) -> None:
        member = self._data_member(header)
        if member is not None and caller.peer is not None:
            member.room.note_full(caller.peer.identifier)

    async def _pull_elsewhere(
        self, member: DataGroupMember | None, request: structs.PullSnapshotRequest, caller: Caller
    ) -> Any:
        if member is None:
            return await self._forward(request.header, "pullSnapshot", (request,), caller)
        leader = None if member.leader is None else self._node.context.address_book.find(member.leader)
        if leader is None or caller.peer is not None:
            raise NotLeader("this member does not lead the group: ask again", member.leader)
        timeout_ms = self._node.context.settings.connection_time_out_ms
        return await self._parts.peers.transport.call(leader, Port.DATA, "pullSnapshot", (request,), timeout_ms)

    async def _asked(self, request: structs.SingleSeriesQueryRequest) -> tuple[DataGroupMember | None, OpenSeries]:
        """Validate a single-series query, and return the local member that holds the series, and the series to open.

        The member has caught up with its leader by then. It is None if the database is spread (sharded) over data
        groups.
        """
        data_type, cluster = ordinal(DataType, request.dataTypeOrdinal, "dataTypeOrdinal"), self._node.cluster
        paths.check_series(path := paths.stored_path(request.path))
        self._data_member(request.header)
        requester = NodeId(request.requester.nodeIdentifier)
        asked = OpenSeries(convert.group_of(request.header), requester, request.queryId, path, data_type)
        if cluster.state.database_of(path) is None:
            await cluster.catch_up(self._read_deadline())
        if cluster.is_spread(path):
            return None, asked
        member = self._member_here(request.header)
        await member.catch_up(self._read_deadline())
        await check_series(self._node, member, path, data_type, self._read_deadline())
        return member, asked

    def _data_member(self, header: structs.Node | None) -> DataGroupMember | None:
        """Return this node's member of the header's data group, or None if it has no complete replica.

        Raises `UnknownGroup` or `NotReady`.
        """
        member = self._member(header)
        assert member is None or isinstance(member, DataGroupMember), "the data port serves data groups alone"
        return member

    def _member_here(self, header: structs.Node) -> DataGroupMember:
        """Return this node's member of the header's data group, or raise `NoReplica` if it has no complete replica.

        The error lists the addresses of the group's members. The call is not forwarded to them, because it concerns
        something that lives on one node, such as an open reader or the files of a replica.
        """
        member = self._data_member(header)
        if member is None:
            group = convert.group_of(header)
            addresses = ", ".join(f"{node.ip}:{node.data_port}" for node in self._node.cluster.members_of(group))
            raise NoReplica(f"{unknown_group(group).message}; its members are {addresses}")
        return member
