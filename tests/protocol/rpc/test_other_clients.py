"""Clients that are set up for another kind of Thrift server, or for another port, learn what to change."""

import http.client
import socket
import struct
import time

import pytest
from structlog.testing import capture_logs

from iotdb_cluster.errors import MalformedInput, RemoteError
from iotdb_cluster.protocol.wire.codec import ApplicationError
from tests.protocol.rpc.rig import CODEC, ECHO, SERVICE, RawCaller, echo, echo_call, framed, serving
from tests.protocol.wire.by_hand import CALL, ONEWAY, i32, message, string

WHAT_WORKS = "use the binary or the compact protocol"


@pytest.mark.parametrize("method", ["GET", "POST"])
def test_an_http_client_gets_an_http_response_after_which_collectors_keep_their_batches(method):
    with serving() as server:
        client = http.client.HTTPConnection(*server.address, timeout=10)
        client.request(method, "/write?db=plant", b"press temperature=21.5\n" * 10_000)
        response = client.getresponse()
        assert 503 == response.status
        assert b"http_port" in response.read()
        client.close()


def test_a_call_in_the_header_transport_is_refused_under_its_own_name_and_number():
    """Go's client shows an exception only if both are right."""
    magic, flags, sequence, header_words = 0x0FFF, 0, 7, 1
    with serving() as server, RawCaller(server) as caller:
        caller.send(framed(struct.pack(">HHiH4x", magic, flags, sequence, header_words) + echo_call(1)))
        with pytest.raises(RemoteError, match=f"THeader.*{WHAT_WORKS}"):
            caller.answer(seqid=7)
        assert caller.receive() is None


OTHER_PROTOCOLS = {
    "JSON": b'[1,"getProperties",1,0,{}]',
    "JSON in a frame": framed(b'[1,"getProperties",1,0,{}]'),
}


@pytest.mark.parametrize("protocol", OTHER_PROTOCOLS)
def test_another_protocol_is_also_logged_because_its_client_cannot_read_the_refusal(protocol):
    with capture_logs() as logs, serving() as server, RawCaller(server) as caller:
        caller.send(OTHER_PROTOCOLS[protocol])
        caller.socket.shutdown(socket.SHUT_WR)
        with pytest.raises(RemoteError, match=WHAT_WORKS):
            caller.answer(seqid=0)
    (logged,) = (each for each in logs if each["event"] == "message_refused")
    assert WHAT_WORKS in logged["why"]


@pytest.mark.parametrize(
    ("method", "advice"),
    [
        ("removeNode", "it belongs to TSMetaService, on the meta port"),
        ("getAllPaths", "it belongs to TSDataService, on the data port"),
        ("hello", "it belongs to MetaExtension, on the meta and data ports"),
        ("prove", "it belongs to MetaExtension, on the meta and data ports"),
        ("TSIService:getProperties", "call it without TMultiplexedProtocol"),
    ],
)
def test_a_method_of_another_port_or_of_a_multiplexed_service_is_refused_with_advice(method, advice):
    with serving() as server, RawCaller(server) as caller:
        caller.send(framed(message(method, seqid=7)))
        response = caller.receive()
        with pytest.raises(RemoteError, match=advice) as caught:
            CODEC.decode_reply(response, SERVICE, ECHO, 7)
        assert ApplicationError.UNKNOWN_METHOD == caught.value.type
        assert method.removeprefix("TSIService:") == CODEC.header_of(response).method
        assert 3 == caller.call(3)


def with_old_header(call):
    """A call as a client with `strictWrite=False` writes it."""
    return string(ECHO) + bytes([CALL]) + call[len(i32(0) + string(ECHO)) :]


@pytest.mark.parametrize("first_bytes", [1, 3, 4, 5, 1_000])
@pytest.mark.parametrize("wrap", [bytes, framed], ids=["buffered", "framed"])
def test_the_old_header_is_served_however_the_first_bytes_arrive(wrap, first_bytes):
    with serving() as server, RawCaller(server) as caller:
        caller.send(framed(echo_call(5)))
        expected = wrap(caller.receive())
        with socket.create_connection(server.address, timeout=10) as old, old.makefile("rb") as responses:
            old.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            call = wrap(with_old_header(echo_call(5)))
            for _ in range(2):
                old.sendall(call[:first_bytes])
                time.sleep(0.02)
                old.sendall(call[first_bytes:])
                assert expected == responses.read(len(expected))


def refuse(connection):
    raise MalformedInput("not today")


@pytest.mark.parametrize("method", ["getProperties", "noSuchMethod", ECHO], ids=["refused", "unknown", "malformed"])
def test_a_one_way_call_that_fails_gets_no_response_that_the_next_call_would_take_for_its_own(method):
    with capture_logs() as logs, serving({ECHO: echo, "getProperties": refuse}) as server, RawCaller(server) as caller:
        caller.send(framed(message(method, kind=ONEWAY, seqid=7)))
        assert 3 == caller.call(3, seqid=7)
    assert [method] == [each["method"] for each in logs if each["event"] == "oneway_call_failed"]
