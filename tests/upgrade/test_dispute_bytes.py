"""The verdicts and the messages of disputes keep the bytes of format 10."""

import zlib

import pytest

from iotdb_cluster.protocol.payloads.disputes import (
    Action,
    DigestPage,
    DisputeListing,
    DisputeRequest,
    ListedDifference,
    ListedDigest,
    ListedReplacement,
    ListedReplica,
    ListedValue,
    Position,
    RelayedResponse,
    ValuePage,
)
from iotdb_cluster.protocol.payloads.periods import DisputedRange, OfferHead, PresentRequest, decode_message
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.storage.timeseries.history.disputes import Disputes
from iotdb_cluster.types.disputes import Difference, Verdict
from iotdb_cluster.types.periods import Checksum
from iotdb_cluster.types.spans import MarkedSpan
from tests.storage.timeseries.timeseries_disk import MemoryDisk

MESSAGES = {
    PresentRequest("d", 1, 2, last=3, is_exact=True): (
        "0b000100000001640a000200000000000000010a000300000000000000020a000500000000000000030200060100"
    ),
    DisputeRequest(Action.TAKE, 1, "d", 2, 3, "e", "m", Position("f", 4), 5): (
        "080001000000050a000200000000000000010b000300000001640a000400000000000000020a000500000000000000030b00"
        "0600000001650b0007000000016d0c00080b000100000001660a00020000000000000004000a0009000000000000000500"
    ),
    RelayedResponse(b"b", "f"): ("0b000100000001620b0002000000016600"),
    DisputeListing((ListedReplica(1, (2,), (ListedDifference("d", 3, 4, 5, True, 6),), True),)): (
        "0f00010c000000010a000100000000000000010f00020a0000000100000000000000020f00030c000000010b000100000001"
        "640a000200000000000000030a000300000000000000040a00040000000000000005020005010a0006000000000000000600"
        "020004010000"
    ),
    DisputeListing((), (ListedReplacement(DisputeRequest(Action.LIST), True, "f", 1, 2),)): (
        "0f00010c000000000f00020c000000010c00010800010000000100020002010b000300000001660a00040000000000000001"
        "0a000500000000000000020000"
    ),
    DigestPage((ListedDigest("d", "m", 1, -2, 3, 4),), Position("e", 5), 6): (
        "0f00010c000000010b000100000001640b0002000000016d0a000300000000000000010a0004fffffffffffffffe0a000500"
        "000000000000030a00060000000000000004000c00020b000100000001650a00020000000000000005000a00030000000000"
        "00000600"
    ),
    ValuePage((ListedValue(1, "t", "b"),), True): (
        "0f00010c000000010a000100000000000000010b000200000001740b00030000000162000200020100"
    ),
    OfferHead(1, b"", "", b"", disputed=(DisputedRange("d", 2, 3),)): (
        "0a000100000000000000010b0002000000000b0003000000000b0004000000000f00090c000000010b000100000001640a00"
        "0200000000000000020a000300000000000000030000"
    ),
}


@pytest.mark.parametrize("message", MESSAGES, ids=lambda message: type(message).__name__)
def test_a_message_keeps_its_bytes(message):
    assert bytes.fromhex(MESSAGES[message]) == encode_record(message)
    assert message == decode_message(type(message), bytes.fromhex(MESSAGES[message]))


def test_a_verdict_keeps_its_bytes():
    disk = MemoryDisk()
    verdict = Verdict({9: (Difference(-1, 2, Checksum(3, (1 << 64) - 1), Checksum(4, 5)),)}, (MarkedSpan(-1, 2),))
    disputes = Disputes(disk, "data/7")
    disputes.add("root.sg", [MarkedSpan(-1, 2)])
    disputes.record("root.sg", verdict)
    body = (
        b'{"root.sg": [[-1, 2]], "verdicts": {"root.sg": '
        b'{"differences": [[9, -1, 2, 3, 18446744073709551615, 4, 5]], "outvoted": [[-1, 2]]}}}'
    )
    assert zlib.crc32(body).to_bytes(4, "little") + body == disk.read("data/7/disputes")
    assert {"root.sg": verdict} == Disputes(disk, "data/7").verdicts
