"""Handles the calls that the meta port and the data port share (docs/internals/wire/cluster.md).

These are the methods of IoTDB 0.10's `RaftService`, and the *extension* calls, which we have added to its interface.
"""

from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import dataclass, replace
from typing import Any, Protocol

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.leaders.reachability import Reachability
from iotdb_cluster.cluster.controllers.own_node import OwnNode
from iotdb_cluster.cluster.controllers.repairs.dispute_requests import DisputeRequests
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.datagroup.planning.plans import check_target
from iotdb_cluster.cluster.metagroup.member import MetaGroupMember
from iotdb_cluster.cluster.metagroup.peers.clones import confirm_caller
from iotdb_cluster.cluster.metagroup.peers.introductions import Introductions
from iotdb_cluster.cluster.raft.messages import HeartbeatAnswer, Verdict
from iotdb_cluster.cluster.replication.runtime import unknown_group
from iotdb_cluster.cluster.replication.waiting import NotLeader
from iotdb_cluster.cluster.transfer.offers import OfferedFiles
from iotdb_cluster.errors import (
    MalformedInput,
    NotAuthenticated,
    NotReady,
    PathIllegal,
    RequestError,
    RowsNotWritten,
    UnknownGroup,
)
from iotdb_cluster.protocol.payloads.plans import decode_plan, stored_plan, target_of
from iotdb_cluster.protocol.payloads.schemas import encode_schemas
from iotdb_cluster.protocol.rpc import nodes
from iotdb_cluster.protocol.rpc.handshake import OTHER_SECRET, OWNER_SECRET_NEEDED, Handshake, Side, new_nonce
from iotdb_cluster.protocol.rpc.transport import Port
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.server.query.fragments.mirrored import MirroredReads
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.requests.audit import audited
from iotdb_cluster.server.requests.guarded_deletions import guard_of_plan
from iotdb_cluster.server.requests.ttl_changes import TtlChanges
from iotdb_cluster.server.requests.writes import Writes
from iotdb_cluster.server.services import convert
from iotdb_cluster.server.services.convert import refused_rows, status, status_of
from iotdb_cluster.server.services.peers.calls import PeerCalls
from iotdb_cluster.server.services.peers.trust import accepts_empty_secret
from iotdb_cluster.tls import is_issued_for
from iotdb_cluster.topology.zones import IDENTIFIERS
from iotdb_cluster.types import paths
from iotdb_cluster.types.identity import BEFORE_FIRST, META_GROUP, Node, NodeId, host_of
from iotdb_cluster.types.introduction import Introduction
from iotdb_cluster.types.plans import PlanKind, SetTtlPlan
from iotdb_cluster.types.schema import TimeseriesSchema
from iotdb_cluster.types.status.links import Links

log = structlog.get_logger()

READ_FILE_MAX_BYTES = 4 * 1024 * 1024
_AUDITED_PLANS = frozenset(kind for kind in PlanKind if kind.name.startswith(("DELETE", "SET_TTL", "EXPIRE")))


class Caller(Protocol):
    name: str
    """The caller's address and port."""
    handshake: tuple[Handshake, Introduction | None] | None
    """The state that `hello` leaves for `prove`: the nonces, and the node that the caller claims to be."""
    is_proven: bool
    """True once the caller has proved that it knows the cluster's secret."""
    has_empty_secret: bool
    """True if that secret was the empty one, which counts only until root has a password."""
    peer: Node | None
    """The node that the caller has proved to be, or None if it is not a node, but for example an operator's command."""
    certificate: dict[str, Any] | None
    """The caller's verified certificate; None without TLS."""
    reads_progress_notes: bool


@dataclass(frozen=True, slots=True)
class ClusterPorts:
    node: NodeParts
    own: OwnNode
    introductions: Introductions
    offered_files: OfferedFiles
    writes: Writes
    peers: PeerCalls
    reachability: Reachability
    disputes: DisputeRequests


class RaftService:
    """Handles `RaftService` on one port, and passes each request to a `RaftMember` (`replication.raft_member`).

    The meta port serves the meta group. On the data port, a header names the group.
    """

    def __init__(self, parts: ClusterPorts, port: Port) -> None:
        self._parts = parts
        self._node = parts.node
        self._port = port
        self._mirrored = MirroredReads(parts.node)

    # -- the member that is called -------------------------------------------------------------------------------------

    def _raft_member(self, header: structs.Node | None) -> MetaGroupMember | DataGroupMember | None:
        """Return this node's member of the Raft group that a call is for, or None if the node has no such member.

        On the data port, `header` names the group. The meta port ignores it (docs/internals/wire/cluster.md).
        """
        if self._port is Port.META:
            return self._node.cluster.member
        if header is None:
            raise MalformedInput("a call on the data port must name the header of a data group")
        return self._node.groups.get(convert.group_of(header))

    def _member(self, header: structs.Node | None) -> MetaGroupMember | DataGroupMember | None:
        """Return this node's member for a call outside the Raft protocol, or None if only other nodes serve the group.

        Raises `UnknownGroup` or `NotReady`.
        """
        member = self._raft_member(header)
        if isinstance(member, DataGroupMember):
            member = self._node.groups.serving(member.group)
        if member is None:
            table = self._node.cluster.state.table
            if table is None:
                raise NotReady("this node does not know the partition table yet: ask again, or ask another node")
            if self._port is Port.META or NodeId(convert.group_of(header)) not in table.identifiers:
                raise unknown_group(convert.group_of(header))
        return member

    async def _forward(
        self, header: structs.Node | None, method: str, arguments: tuple[Any, ...], caller: Caller
    ) -> Any:
        """Forward a read to a member of its group. Reads from other nodes are refused: they were forwarded already."""
        group = convert.group_of(header)
        if caller.peer is not None:
            raise unknown_group(group)

        async def ask(member: Node, timeout_ms: int) -> Any:
            return await self._parts.peers.read(member, method, arguments, timeout_ms)

        return await self._node.group_client.any_member(group, ask, self._read_deadline())

    def _write_deadline(self, within_ms: int | None = None) -> Deadline:
        most_ms = self._node.context.settings.write_deadline_ms
        return Deadline.after_silence(
            self._node.context.clock, most_ms if within_ms is None else min(max(0, within_ms), most_ms)
        )

    def _read_deadline(self) -> Deadline:
        return Deadline.after(self._node.context.clock, self._node.context.settings.connection_time_out_ms)

    # -- Raft --------------------------------------------------------------------------------------------------------

    async def send_heart_beat(self, request: structs.HeartBeatRequest, caller: Caller) -> structs.HeartBeatResponse:
        """Handle a leader's heartbeat. The heartbeat may also ask for the identifier of this node."""
        if self._port is Port.META:
            request.header = None
        member = self._raft_member(request.header)
        if member is None:
            response = self._heartbeat_of_a_blind_node(request)
        else:
            answer = await member.receive(convert.heartbeat(request))
            assert isinstance(answer, HeartbeatAnswer)
            response = convert.heartbeat_response(answer, self._node.context.me, request.header)
        if request.requireIdentifier and response.term == Verdict.AGREE:
            if request.regenerateIdentifier:
                self._parts.own.regenerate_identifier(IDENTIFIERS)
            response.followerIdentifier = self._node.context.me.identifier
        return response

    async def check_log(self, request: structs.CheckLogRequest, caller: Caller) -> structs.HeartBeatResponse:
        """Handle a heartbeat that makes this member compare its log with the leader's first (an extension call)."""
        header = None if self._port is Port.META else request.heartbeat.header
        message, member = convert.heartbeat_with_check(request), self._raft_member(header)
        answer = (
            HeartbeatAnswer(Verdict.NOT_IN_GROUP, message.term) if member is None else await member.receive(message)
        )
        assert isinstance(answer, HeartbeatAnswer)
        return convert.heartbeat_response(answer, self._node.context.me, header)

    def _heartbeat_of_a_blind_node(self, request: structs.HeartBeatRequest) -> structs.HeartBeatResponse:
        if self._port is Port.DATA or self._node.cluster.state.table is not None:
            return structs.HeartBeatResponse(term=int(Verdict.NOT_IN_GROUP), requirePartitionTable=False)
        answer = HeartbeatAnswer(Verdict.AGREE, request.term, BEFORE_FIRST)
        response = convert.heartbeat_response(answer, self._node.context.me, request.header)
        response.requirePartitionTable = request.partitionTableBytes is None
        return response

    async def start_election(self, request: structs.ElectionRequest, caller: Caller) -> int:
        return await self.vote(request, False, False, caller)

    async def vote(self, request: structs.ElectionRequest, pre_vote: bool, handover: bool, caller: Caller) -> int:
        """Handle a vote request with the flags for pre-vote and leadership transfer, which IoTDB 0.10's call lacks."""
        if self._port is Port.META:
            request.header = None
        message = convert.vote_request(request, pre=pre_vote, handover=handover)
        member = self._raft_member(request.header)
        return int(Verdict.NOT_IN_GROUP) if member is None else convert.number(await member.receive(message))

    async def timeout_now(
        self,
        term: int,
        leader: structs.Node,
        header: structs.Node | None,
        condition: structs.HandOverCondition | None,
        caller: Caller,
    ) -> int:
        """Handle a leader's request that this node take over its group.

        The node accepts or declines (an extension call).
        """
        member = self._raft_member(header)
        if member is None:
            return int(Verdict.NOT_IN_GROUP)
        message = convert.timeout_now(term, leader, condition)
        answer = await member.receive(message)
        if answer.verdict is Verdict.META_LOG_STALE:
            log.info("hand_over_declined", group=member.group, leader=message.leader, needs_meta=message.meta_applied)
        return convert.number(answer)

    async def append_entry(self, request: structs.AppendEntryRequest, caller: Caller) -> int:
        return await self._append(request.term, [request.entry], request.header)

    async def append_entries(self, request: structs.AppendEntriesRequest, caller: Caller) -> int:
        return await self._append(request.term, request.entries, request.header)

    async def _append(self, term: int, entries: Sequence[bytes], header: structs.Node | None) -> int:
        message = convert.append_request(term, entries)
        member = self._raft_member(header)
        if member is None:
            is_blind = self._port is Port.META
            return int(Verdict.PARTITION_TABLE_UNAVAILABLE if is_blind else Verdict.NOT_IN_GROUP)
        return convert.number(await member.receive(message))

    async def send_snapshot(self, request: structs.SendSnapshotRequest, caller: Caller) -> None:
        """Install a Raft snapshot. The call returns when the snapshot is durable here, or is not needed."""
        member = self._raft_member(request.header)
        if member is None:
            raise unknown_group(convert.group_of(request.header))
        await member.receive_snapshot(request.snapshotBytes)

    # -- plans and reads ---------------------------------------------------------------------------------------------

    async def execute_non_query_plan(self, request: structs.ExecutNonQueryReq, caller: Caller) -> structs.TSStatus:
        """Execute a plan, on either port. The path in the plan determines the group, and the header is ignored.

        Plans that only a statement may make, such as WIDEN, are refused.
        """
        plan = stored_plan(request.planBytes)
        kind, path = target_of(plan)
        check_target(kind, path)
        node, deadline = self._node, self._write_deadline()
        await node.cluster.wait_until_set_up(node.context.clock, deadline)
        change = decode_plan(plan) if kind in _AUDITED_PLANS else None
        with audited(type(change).__name__, change, None, host_of(caller.name)) if change else nullcontext():
            if isinstance(change, SetTtlPlan):
                await TtlChanges(node.context, node.cluster, node.group_client).log(change, deadline)
            else:
                async with guard_of_plan(node, change):
                    await self._parts.writes.plain.execute(kind, path, plan, deadline)
        return status()

    async def propose(self, request: structs.ProposeRequest, caller: Caller) -> structs.ProposeAnswer:
        """Execute plans that another node has forwarded to this leader (an extension call).

        They are not forwarded again.
        """
        group = convert.group_of(request.header)
        member = self._node.cluster.member if group == META_GROUP else self._node.groups.get(group)
        if member is None:
            return structs.ProposeAnswer(statuses=[], not_leader=True)
        try:
            outcomes = await member.execute(request.plans, self._write_deadline(request.deadline_ms))
        except NotLeader as refusal:
            return structs.ProposeAnswer(statuses=[], not_leader=True, leader=self._leader_struct(refusal.leader))
        except RequestError as error:
            outcomes = [error] * len(request.plans)
        refused = [
            each
            for plan, outcome in enumerate(outcomes)
            if isinstance(outcome, RowsNotWritten)
            for each in refused_rows(plan, {row: error for error, rows in outcome.refusals for row in rows})
        ]
        statuses = [status_of(outcome) for outcome in outcomes]
        kinds: dict[int, int] = {
            plan: outcome.kind for plan, outcome in enumerate(outcomes) if outcome is not None and outcome.kind
        }
        return structs.ProposeAnswer(
            statuses=statuses, not_leader=False, refused=refused or None, error_kinds=kinds or None
        )

    def probe(self, links: structs.Links, caller: Caller) -> structs.Links:
        """Exchange with the calling node which peers each of the two can reach (an extension call).

        A caller that is not a known node of the cluster gets an empty response, and its report is ignored.
        """
        if caller.peer is None or self._node.cluster.state.node(caller.peer.identifier) is None:
            return convert.links_struct(Links())
        return convert.links_struct(self._parts.reachability.exchange(caller.peer.identifier, convert.links_of(links)))

    async def request_commit_index(self, header: structs.Node | None, caller: Caller) -> int:
        """The commit index, confirmed by a quorum. A follower asks its leader."""
        member = self._member(header)
        if member is None:
            return int(await self._forward(header, "requestCommitIndex", (header,), caller))
        return await member.read_index(self._write_deadline())

    async def read_index(
        self, header: structs.Node | None, deadline_ms: int, caller: Caller
    ) -> structs.ReadIndexAnswer:
        """Return the confirmed commit index like `requestCommitIndex`, but only if this member leads (an extension
        call).
        """
        member = self._raft_member(header)
        if member is None:
            return structs.ReadIndexAnswer(index=0, not_leader=True)
        try:
            index = await member.local_read_index(self._write_deadline(deadline_ms))
        except NotLeader as refusal:
            return structs.ReadIndexAnswer(index=0, not_leader=True, leader=self._leader_struct(refusal.leader))
        return structs.ReadIndexAnswer(index=index, not_leader=False)

    async def pull_time_series_schema(
        self, request: structs.PullSchemaRequest, caller: Caller
    ) -> structs.PullSchemaResp:
        return structs.PullSchemaResp(
            schemaBytes=encode_schemas(await self._series(request.header, request.prefixPath))
        )

    async def _series(self, header: structs.Node | None, path: str) -> Sequence[TimeseriesSchema]:
        """Return the schemas of the series under a path that the data group named by `header` serves, sorted.

        If the path lies in a database that is spread (sharded) over data groups, the series of all of them are
        returned.
        """
        paths.check_pattern(path := paths.stored_path(path))
        if isinstance(self._member(header), MetaGroupMember):
            raise UnknownGroup("the meta group has no series: ask on the data port, with a header")
        return await self._mirrored.series_of(convert.group_of(header), path)

    async def read_file(
        self, path: str, offset: int, length: int, header: structs.Node | None, caller: Caller
    ) -> bytes:
        if offset < 0 or not 0 <= length <= READ_FILE_MAX_BYTES:
            raise PathIllegal(f"offset {offset}, length {length}: neither is negative, a length is at most 4 MB")
        return self._parts.offered_files.read(path, offset, length)

    # -- extension: introduction and reports ---------------------------------------------------------------------------

    def hello(self, request: structs.HelloRequest, caller: Caller) -> structs.HelloAnswer:
        """Begin the handshake: introduce this node, and prove that it knows the cluster secret.

        A caller that is refused gets the reason.
        """
        introductions = self._parts.introductions
        peer = None
        if request.introduction is None:
            answer = introductions.own()
        else:
            peer = nodes.introduction(request.introduction)
            if caller.certificate is not None and not is_issued_for(caller.certificate, peer.node.ip):
                raise NotAuthenticated(f"the caller claims to be {peer.node}, but its certificate lacks that name")
            answer = introductions.answer(peer)
            self._parts.own.note_hello(peer)
        handshake = Handshake(self._node.context.settings.secret, request.nonce, new_nonce())
        caller.is_proven, caller.peer = False, None
        caller.handshake = (handshake, peer) if answer.refusal is None else None
        as_owner = self._as_owner(handshake)
        return structs.HelloAnswer(
            nonce=handshake.listener_nonce,
            proof=handshake.proof(Side.LISTENER, answer.node),
            introduction=nodes.introduction_struct(answer),
            ownerProof=None if as_owner is None else as_owner.proof(Side.LISTENER, answer.node),
        )

    def _as_owner(self, handshake: Handshake) -> Handshake | None:
        """Return the same handshake with the secret of this node's Linux user, or None if the node does not use it."""
        secret = self._node.context.owner_secret
        return replace(handshake, secret=secret) if secret else None

    async def prove(self, proof: bytes, caller: Caller) -> None:
        """End the handshake: check that the caller knows the cluster secret, and is the node that it claims to be."""
        if caller.handshake is None:
            raise NotAuthenticated("prove must follow a hello that was not refused")
        handshake, peer = caller.handshake
        node = None if peer is None else peer.node
        caller.handshake = None
        as_owner = self._as_owner(handshake)
        if as_owner is not None and as_owner.is_proof(proof, Side.CALLER, node):
            handshake = as_owner
        elif not handshake.is_proof(proof, Side.CALLER, node):
            raise NotAuthenticated(OTHER_SECRET)
        caller.has_empty_secret = not handshake.secret
        if caller.has_empty_secret and not accepts_empty_secret(self._node):
            raise NotAuthenticated(OWNER_SECRET_NEEDED)
        if peer is not None:
            await confirm_caller(self._node.context, self._parts.introductions, peer, host_of(caller.name))
            caller.reads_progress_notes = True
        caller.is_proven = True
        caller.peer = None if node is None else self._parts.introductions.identified(node)

    def exile(self, identifier: int, caller: Caller) -> None:
        """Handle another node's claim that this node was removed (an extension call).

        This node does not rely on the claim, but asks its peers whether it is still a member.
        """
        if identifier == self._node.context.me.identifier:
            self._parts.own.check_membership()

    def report(self, caller: Caller) -> structs.NodeReport:
        return structs.NodeReport(json=self._parts.own.report().to_json())

    def _leader_struct(self, leader: NodeId | None) -> structs.Node | None:
        node = None if leader is None else self._node.context.address_book.find(leader)
        return None if node is None else nodes.node_struct(node)
