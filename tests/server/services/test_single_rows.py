"""`insert`: its own reader and its encoded response give what the codec gives."""

import pytest

from iotdb_cluster.errors import RequestError
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.protocol.wire.binary_readers import read_head
from iotdb_cluster.protocol.wire.codec import Codec
from iotdb_cluster.protocol.wire.header import Protocol
from iotdb_cluster.protocol.wire.limits import Limits
from iotdb_cluster.protocol.wire.walk import Budget
from iotdb_cluster.server.services.convert import status
from iotdb_cluster.server.services.v2020.row_batches import node_codec
from iotdb_cluster.server.services.v2020.single_rows import read_row, status_result

SERVICE = "TSIService"
LIMITS = Limits(string_bytes=12, elements=4)


def request(device="root.é.d", names=("s", "größe"), values=("1.5", "")):
    return structs.TSInsertReq(
        sessionId=-7, deviceId=device, measurements=list(names), values=list(values), timestamp=-(2**63)
    )


def frame(given, protocol=Protocol.BINARY):
    return Codec().encode_call(SERVICE, "insert", (given,), seqid=3, protocol=protocol)


def assert_both_agree(data):
    def outcome(codec):
        try:
            return codec.decode_call(data, SERVICE)
        except RequestError as error:
            return error.message

    assert outcome(Codec(LIMITS)) == outcome(node_codec(LIMITS))


def test_a_usual_request_needs_no_other_reader():
    data = frame(request())
    assert ((request(),), len(data)) == read_row(12, data, read_head(data)[-1], Budget(4))


@pytest.mark.parametrize(
    "given",
    [
        request(names=(), values=()),
        request(values=("1",)),
        request(names="abc", values="123"),
        request(device="d" * 12, names=("n" * 12,), values=("v" * 12,)),
        request(device="d" * 13),
        request(names=("n" * 13,), values=("1",)),
        request(names=("n",), values=("v" * 13,)),
    ],
)
def test_odd_lists_and_the_limits_have_the_same_effect(given):
    assert_both_agree(frame(given))


def test_a_damaged_request_has_the_same_effect():
    data = frame(request())
    assert_both_agree(data + b"\0")
    for at in range(len(data)):
        assert_both_agree(data[:at])
        for byte in (0, 1, 255, data[at] ^ 1):
            assert_both_agree(data[:at] + bytes([byte]) + data[at + 1 :])


@pytest.mark.parametrize("protocol", Protocol)
def test_the_encoded_response_has_the_bytes_of_its_status(protocol):
    codec, done = Codec(), status(message="Execute successfully")
    call = codec.decode_call(frame(request(), protocol), SERVICE)
    assert codec.encode_reply(call, done) == codec.encode_reply(call, status_result(done))
