"""Converts Raft messages, errors and enums to Thrift structs, and back.

The package `protocol.wire` has already checked the fields of the structs that arrive.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from enum import IntEnum
from typing import Any

from iotdb_cluster.cluster.raft.messages import (
    Answer,
    AppendAnswer,
    AppendRequest,
    Heartbeat,
    HeartbeatAnswer,
    LogCheck,
    Message,
    TimeoutNow,
    Verdict,
    VoteAnswer,
    VoteRequest,
)
from iotdb_cluster.cluster.replication.waiting import Outcome
from iotdb_cluster.errors import MalformedInput, RequestError, StatusCode
from iotdb_cluster.protocol.payloads.blocks import encode_positions
from iotdb_cluster.protocol.payloads.entries import decode_chain, encode_chain
from iotdb_cluster.protocol.rpc.nodes import node_struct
from iotdb_cluster.protocol.rpc.transport import Invocation
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.types.history import CommittedHistory, decode_history, encode_history
from iotdb_cluster.types.identity import BEFORE_FIRST, META_GROUP, EntryId, GroupId, Node, NodeId
from iotdb_cluster.types.status.links import DiskSpeed, Links, Reluctance, SeriesLoad

TERM_MAX = 2**62
"""The largest Raft term that is accepted.

No group reaches it by elections. A term near the limit of 64 bits could leave no higher term for the next election.
"""

_REFUSALS = frozenset(verdict for verdict in Verdict if verdict < 0)


def group_of(header: structs.Node | None) -> GroupId:
    """Return the data group that a request's `header` node names, or the meta group if there is no header."""
    return META_GROUP if header is None else GroupId(header.nodeIdentifier)


def ordinal[E: IntEnum](kind: type[E], number: int, what: str) -> E:
    """Return the enum member with this number. Raises `MalformedInput` if there is none."""
    try:
        return kind(number)
    except ValueError:
        known = ", ".join(f"{each.value} {each.name}" for each in kind)
        raise MalformedInput(f"unknown {what} {number}; there are {known}") from None


def status(code: int = StatusCode.SUCCESS_STATUS, message: str = "") -> structs.TSStatus:
    """A `TSStatus` without its optional fields, which IoTDB 0.10 never sets."""
    return structs.TSStatus(statusType=structs.TSStatusType(code=int(code), message=message))


def status_of(outcome: Outcome) -> structs.TSStatus:
    """Convert an outcome (an error or None) to a `TSStatus`. None gives the success code 200."""
    return status() if outcome is None else status(outcome.code, outcome.message)


# -- out: message to call, result to answer --------------------------------------------------------------------------


def invocation(message: Message, me: Node, head: structs.Node | None) -> Invocation:
    """Convert a Raft message from `me` to a Thrift method name and arguments.

    `head` names the data group, or is None.
    """
    match message:
        case AppendRequest():
            entries = encode_chain(message.prev, message.entries)
            return "appendEntries", (structs.AppendEntriesRequest(term=message.term, entries=entries, header=head),)
        case Heartbeat():
            request = structs.HeartBeatRequest(
                term=message.term,
                commitLogIndex=message.commit_index,
                leader=node_struct(me),
                requireIdentifier=False,
                regenerateIdentifier=False,
                header=head,
            )
            if message.check is not None:
                return "checkLog", (_check_struct(request, message.check),)
            return "sendHeartBeat", (request,)
        case VoteRequest():
            election = _election_struct(message, me, head)
            if message.pre or message.handover:
                return "vote", (election, message.pre, message.handover)
            return "startElection", (election,)
        case TimeoutNow():
            return "timeoutNow", (message.term, node_struct(me), head, _condition_struct(message))


def answer(message: Message, result: Any) -> Answer:
    """Convert a peer's Thrift `result` to the Raft response to `message`.

    Raises `MalformedInput` for an unknown number.
    """
    if isinstance(message, Heartbeat):
        return _heartbeat_answer(message, result)
    if isinstance(result, bool) or not isinstance(result, int):
        raise MalformedInput(f"a vote or append was answered by {result!r}")
    verdict, term = _verdict(result, message.term)
    match message:
        case AppendRequest():
            return AppendAnswer(verdict, term)
        case VoteRequest():
            return VoteAnswer(verdict, term)
        case TimeoutNow():
            return HeartbeatAnswer(verdict, term)


def _check_struct(request: structs.HeartBeatRequest, check: LogCheck) -> structs.CheckLogRequest:
    return structs.CheckLogRequest(
        heartbeat=request,
        follower=check.follower,
        history=encode_history(check.history),
        forgotten=check.forgotten,
        has_diverged=check.has_diverged,
    )


def _election_struct(message: VoteRequest, me: Node, head: structs.Node | None) -> structs.ElectionRequest:
    meta_last = message.last if head is None else message.meta_last or BEFORE_FIRST
    return structs.ElectionRequest(
        term=message.term,
        lastLogTerm=meta_last.term,
        lastLogIndex=meta_last.index,
        elector=node_struct(me),
        header=head,
        dataLogLastIndex=None if head is None else message.last.index,
        dataLogLastTerm=None if head is None else message.last.term,
    )


def _condition_struct(message: TimeoutNow) -> structs.HandOverCondition | None:
    if message.meta_applied is None:
        assert not message.pre, "without a condition, the target would take the question for an order to campaign"
        return None
    return structs.HandOverCondition(meta_applied=message.meta_applied, only_asks=message.pre)


def _verdict(number: int, own_term: int) -> tuple[Verdict, int]:
    """Decode a peer's response number into a verdict and a term. A negative number has no term, and gets `own_term`."""
    if number >= 0:
        return Verdict.STALE_TERM, _term(number)
    if number not in _REFUSALS:
        raise MalformedInput(f"a peer answered {number}, which means nothing")
    return Verdict(number), own_term


def _heartbeat_answer(message: Heartbeat, result: Any) -> HeartbeatAnswer:
    if result.term >= 0:
        return HeartbeatAnswer(Verdict.STALE_TERM, _term(result.term))
    if result.term in (Verdict.NOT_IN_GROUP, Verdict.DIVERGED):
        return HeartbeatAnswer(Verdict(result.term), message.term)
    if result.lastLogIndex is None or result.lastLogTerm is None:
        raise MalformedInput("a heartbeat was agreed to without the follower's last entry")
    return HeartbeatAnswer(Verdict.AGREE, message.term, EntryId(result.lastLogTerm, result.lastLogIndex))


def _term(number: int) -> int:
    """Validate and return a Raft term from another node. Raises `MalformedInput` for one that no group can reach."""
    if not 0 <= number <= TERM_MAX:
        raise MalformedInput(f"a term of {number}: 0 to {TERM_MAX} are possible")
    return number


# -- in: call to message, answer to result ---------------------------------------------------------------------------


def append_request(term: int, entries: Sequence[bytes]) -> AppendRequest:
    """Build the Raft message for `appendEntries` or `appendEntry`.

    Raises `MalformedInput` unless the entries are consecutive.
    """
    prev, chain = decode_chain(entries)
    return AppendRequest(_term(term), prev, chain)


def heartbeat(request: structs.HeartBeatRequest) -> Heartbeat:
    if request.commitLogIndex < 0:
        raise MalformedInput(f"a heartbeat with commit index {request.commitLogIndex}")
    return Heartbeat(_term(request.term), NodeId(request.leader.nodeIdentifier), request.commitLogIndex)


def heartbeat_with_check(request: structs.CheckLogRequest) -> Heartbeat:
    check = LogCheck(NodeId(request.follower), decode_history(request.history), request.forgotten, request.has_diverged)
    return replace(heartbeat(request.heartbeat), check=check)


def vote_request(request: structs.ElectionRequest, *, pre: bool = False, handover: bool = False) -> VoteRequest:
    """Convert an `ElectionRequest` to the Raft core's vote request.

    In a data group, the fields `lastLog*` describe the candidate's meta log, and `dataLogLast*` its data log.
    """
    term = _term(request.term)
    candidate = NodeId(request.elector.nodeIdentifier)
    last = EntryId(request.lastLogTerm, request.lastLogIndex)
    if request.header is None:
        return VoteRequest(term, candidate, last, None, pre, handover)
    if request.dataLogLastIndex is None or request.dataLogLastTerm is None:
        raise MalformedInput("a vote request for a data group without dataLogLastIndex and dataLogLastTerm")
    data_last = EntryId(request.dataLogLastTerm, request.dataLogLastIndex)
    return VoteRequest(term, candidate, data_last, last, pre, handover)


def timeout_now(term: int, leader: structs.Node, condition: structs.HandOverCondition | None) -> TimeoutNow:
    if condition is None:
        return TimeoutNow(_term(term), NodeId(leader.nodeIdentifier))
    if condition.meta_applied < 0:
        raise MalformedInput(f"a hand-over with meta index {condition.meta_applied}")
    return TimeoutNow(_term(term), NodeId(leader.nodeIdentifier), condition.meta_applied, condition.only_asks)


def number(given: Answer) -> int:
    """Encode a Raft response as the Thrift interface's number: a newer term, or a verdict's code."""
    return given.term if given.verdict is Verdict.STALE_TERM else int(given.verdict)


def heartbeat_response(given: HeartbeatAnswer, me: Node, header: structs.Node | None) -> structs.HeartBeatResponse:
    """Convert the response to a heartbeat to its struct.

    A leader whose term is outdated gets only the newer term, as in IoTDB 0.10.
    """
    if given.verdict is not Verdict.AGREE:
        return structs.HeartBeatResponse(term=number(given), requirePartitionTable=False)
    last = given.last or BEFORE_FIRST
    return structs.HeartBeatResponse(
        term=int(Verdict.AGREE),
        lastLogIndex=last.index,
        lastLogTerm=last.term,
        follower=node_struct(me),
        requirePartitionTable=False,
        header=header,
    )


def refused_rows(plan: int, refused: Mapping[int, RequestError]) -> list[structs.RefusedRows]:
    """Convert the errors of refused rows, given by row position, to one `RefusedRows` struct for each error.

    `plan` is the position of the rows' plan in its request.
    """
    rows: dict[RequestError, list[int]] = {}
    for row, error in refused.items():
        rows.setdefault(error, []).append(row)
    return [
        structs.RefusedRows(
            plan=plan,
            status=status_of(each),
            rows=encode_positions(rows[each]),
            error_kind=each.kind,
            series_above=each.series_above,
        )
        for each in rows
    ]


def history_struct(committed: CommittedHistory) -> structs.CommittedHistory:
    return structs.CommittedHistory(history=encode_history(committed.history), commit_index=committed.commit_index)


def history_of(struct: structs.CommittedHistory) -> CommittedHistory:
    return CommittedHistory(decode_history(struct.history), struct.commit_index)


def links_struct(links: Links) -> structs.Links:
    return structs.Links(
        answering=sorted(links.answering),
        silent=sorted(links.silent),
        should_lead=links.should_lead,
        spare_mb=links.spare_mb,
        reluctance=int(links.reluctance) or None,
        disk_speed=None if links.disk_speed is None else _disk_speed_struct(links.disk_speed),
        spare_series_bytes=links.spare_series_bytes,
        is_copying=links.is_copying or None,
        series_load=None if links.series_load is None else _series_load_struct(links.series_load),
        is_stalled=links.is_stalled or None,
        is_splitting=links.is_splitting or None,
        is_fetching_rest=links.is_fetching_rest or None,
    )


def _series_load_struct(load: SeriesLoad) -> structs.SeriesLoad:
    return structs.SeriesLoad(
        limit_bytes=load.limit_bytes,
        group_bytes=dict(sorted(load.group_bytes.items())),
        move_bytes=dict(sorted(load.move_bytes.items())),
    )


def _disk_speed_struct(speed: DiskSpeed) -> structs.DiskSpeed:
    return structs.DiskSpeed(usual_ms=speed.usual_ms, stall_ms=speed.stall_ms, is_in_doubt=speed.is_in_doubt)


def links_of(links: structs.Links) -> Links:
    answering, silent = frozenset(map(NodeId, links.answering)), frozenset(map(NodeId, links.silent))
    # A reason that this release does not know counts as the strongest one.
    reluctance = next((each for each in Reluctance if each == (links.reluctance or 0)), max(Reluctance))
    told = links.disk_speed
    speed = None if told is None else DiskSpeed(told.usual_ms, told.stall_ms, told.is_in_doubt)
    load = links.series_load
    return Links(
        answering,
        silent,
        links.should_lead,
        links.spare_mb,
        reluctance,
        speed,
        links.spare_series_bytes,
        bool(links.is_copying),
        None if load is None else SeriesLoad(load.limit_bytes, load.group_bytes, load.move_bytes),
        bool(links.is_stalled),
        bool(links.is_splitting),
        bool(links.is_fetching_rest),
    )
