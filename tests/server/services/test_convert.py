"""Every message has its own kind of answer, even if several share a number on the wire."""

import pytest

from iotdb_cluster.cluster.raft.messages import (
    Answer,
    AppendAnswer,
    AppendRequest,
    HeartbeatAnswer,
    Message,
    TimeoutNow,
    Verdict,
    VoteAnswer,
    VoteRequest,
)
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.protocol.wire.codec import Codec
from iotdb_cluster.server.services import convert
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.identity import BEFORE_FIRST, EntryId, Node, NodeId

ME = NodeId(7)
NUMBERED: list[tuple[Message, type[Answer]]] = [
    (AppendRequest(5, BEFORE_FIRST, (Entry(5, 1, 4, b""),)), AppendAnswer),
    (VoteRequest(5, ME, EntryId(4, 9)), VoteAnswer),
    (TimeoutNow(5, ME), HeartbeatAnswer),
]


@pytest.mark.parametrize(("message", "kind"), NUMBERED, ids=lambda value: getattr(value, "__name__", ""))
def test_a_number_is_the_answer_that_belongs_to_the_message(message: Message, kind: type[Answer]) -> None:
    assert kind(Verdict.AGREE, 5) == convert.answer(message, -1)
    assert kind(Verdict.NOT_IN_GROUP, 5) == convert.answer(message, -11)
    assert kind(Verdict.STALE_TERM, 8) == convert.answer(message, 8)
    with pytest.raises(MalformedInput):
        convert.answer(message, -6)
    with pytest.raises(MalformedInput):
        convert.answer(message, True)


def timeout_now_frame(message: TimeoutNow) -> bytes:
    method, arguments = convert.invocation(message, Node("10.0.0.7", 9003, ME, 40010), None)
    return Codec().encode_call("DataExtension", method, arguments, seqid=1)


@pytest.mark.parametrize("message", [TimeoutNow(5, ME), TimeoutNow(5, ME, 0), TimeoutNow(5, ME, 9, pre=True)])
def test_a_timeout_now_arrives_with_its_condition(message: TimeoutNow) -> None:
    term, leader, _, condition = Codec().decode_call(timeout_now_frame(message), "DataExtension").args
    assert message == convert.timeout_now(term, leader, condition)


def test_a_timeout_now_with_a_negative_meta_index_is_refused() -> None:
    leader = structs.Node(ip="10.0.0.7", metaPort=9003, nodeIdentifier=ME, dataPort=40010)
    with pytest.raises(MalformedInput, match="meta index -1"):
        convert.timeout_now(5, leader, structs.HandOverCondition(meta_applied=-1, only_asks=False))
