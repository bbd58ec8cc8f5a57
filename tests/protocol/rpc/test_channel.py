"""One outbound connection against a peer whose every byte is the test's own."""

import errno
import select
import socket
import struct
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import pytest

from iotdb_cluster.errors import OutcomeUnknown, RemoteError, Unreachable
from iotdb_cluster.protocol.rpc import caller, channel
from iotdb_cluster.protocol.rpc.caller import Liveness, ThriftClient, shared_codec
from iotdb_cluster.protocol.rpc.patience import PROGRESS_NOTE
from iotdb_cluster.protocol.rpc.portable_stream import PortableStream
from iotdb_cluster.protocol.rpc.stream import Stream
from iotdb_cluster.protocol.wire.codec import ApplicationError
from tests.protocol.rpc.rig import ECHO, SERVICE, framed

Peer = Callable[[socket.socket], None]


@pytest.fixture(autouse=True, params=[Stream, PortableStream])
def each_stream(request, monkeypatch):
    monkeypatch.setattr(channel, "ClientStream", request.param)


@contextmanager
def peer(behave: Peer) -> Iterator[tuple[str, int]]:
    """Accepts one connection and behaves as told."""
    listener = socket.create_server(("127.0.0.1", 0))

    def run() -> None:
        accepted, _ = listener.accept()
        with accepted:
            behave(accepted)

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield listener.getsockname()[:2]
    finally:
        thread.join(10)
        listener.close()
        assert not thread.is_alive()


def answers(data: bytes) -> Peer:
    def behave(sock: socket.socket) -> None:
        sock.recv(65_536)
        sock.sendall(data)
        sock.recv(1)

    return behave


def reply(number: int, seqid: int) -> bytes:
    codec = shared_codec()
    call = codec.decode_call(codec.encode_call(SERVICE, ECHO, (0,), seqid=seqid), SERVICE)
    return framed(codec.encode_reply(call, number))


def call(address: tuple[str, int], timeout_ms: int = 5_000) -> int:
    client = ThriftClient(address, SERVICE)
    try:
        result = client.call(ECHO, (1,), timeout_ms)
        assert isinstance(result, int)
        return result
    finally:
        client.close()


def polled(address: tuple[str, int]) -> int:
    """Make a call, and receive its response without ever waiting inside the client."""
    with ThriftClient(address, SERVICE) as client:
        begun = client.begin_call(ECHO, (1,))
        while (message := client.poll_frame()) is None:
            assert select.select([client.descriptor], [], [], 5)[0]
        return int(client.result_in(message, ECHO, begun.seqid))


def test_a_polled_answer_may_come_in_any_pieces_and_after_progress_notes() -> None:
    def drips(sock: socket.socket) -> None:
        sock.recv(65_536)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for byte in 2 * PROGRESS_NOTE + reply(5, 1):
            sock.sendall(bytes([byte]))

    with peer(drips) as address:
        assert 5 == polled(address)


@pytest.mark.parametrize("sent", [b"", b"HTTP/1.1 400", reply(5, 1)[:-1], reply(5, 1) + b"x"])
def test_a_polled_answer_that_is_broken_has_an_unknown_outcome(sent: bytes) -> None:
    def ends(sock: socket.socket) -> None:
        sock.recv(65_536)
        sock.sendall(sent)

    with peer(ends) as address, pytest.raises(OutcomeUnknown):
        polled(address)


def test_an_answer_may_come_in_any_pieces() -> None:
    def drips(sock: socket.socket) -> None:
        sock.recv(65_536)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for byte in reply(5, 1):
            sock.sendall(bytes([byte]))

    with peer(drips) as address:
        assert 5 == call(address)


@pytest.mark.parametrize(
    ("data", "match"),
    [
        (reply(5, 2), "this answers call 2, not 1"),
        (reply(5, 1) + reply(6, 2), "more than one answer"),
        (framed(b"\x80\x01\x00\x02nonsense"), "an invalid answer to requestStatementId"),
        (b"\xff" * 4, "a frame of -1 bytes"),
        (b"\x7f\xff\xff\xff", "a frame of 2147483647 bytes"),
        (reply(5, 1)[:-1], "gave no answer within 50 ms"),
        (b"", "gave no answer within 50 ms"),
    ],
)
def test_what_is_no_answer_to_this_call_leaves_its_outcome_unknown_and_ends_the_connection(
    data: bytes, match: str
) -> None:
    with peer(answers(data)) as address:
        client = ThriftClient(address, SERVICE)
        with pytest.raises(OutcomeUnknown, match=match):
            client.call(ECHO, (1,), 50)
        assert not client.is_usable
        with pytest.raises(Unreachable):
            client.call(ECHO, (1,), 50)


def test_a_peer_that_goes_away_before_its_answer_leaves_the_outcome_unknown() -> None:
    def leaves(sock: socket.socket) -> None:
        sock.recv(65_536)

    with peer(leaves) as address, pytest.raises(OutcomeUnknown, match="closed the connection before its answer"):
        call(address)


def test_an_exception_is_the_peers_answer_and_the_connection_stays() -> None:
    codec = shared_codec()
    request = codec.decode_call(codec.encode_call(SERVICE, ECHO, (0,), seqid=1), SERVICE)
    refusal = codec.encode_exception(request, ApplicationError.INTERNAL_ERROR, "702 NO_LEADER: nobody")
    with peer(answers(framed(refusal))) as address:
        client = ThriftClient(address, SERVICE)
        with pytest.raises(RemoteError, match="nobody") as caught:
            client.call(ECHO, (1,), 5_000)
        assert 702 == caught.value.code
        assert client.is_usable
        client.close()


def test_a_call_that_the_peer_never_takes_completely_had_no_effect() -> None:
    read = threading.Event()

    def never_reads(sock: socket.socket) -> None:
        read.wait(10)

    with peer(never_reads) as address:
        channel = ThriftClient(address, SERVICE)
        with pytest.raises(Unreachable, match="did not take the whole call"):
            channel.end_send(channel.begin_send(bytes(60_000_000)), 30)
        assert not channel.is_open
        read.set()


def test_a_connection_that_the_peer_closed_is_known_to_be_stale() -> None:
    closed = threading.Event()

    def closes(sock: socket.socket) -> None:
        sock.close()
        closed.set()

    with peer(closes) as address:
        channel = ThriftClient(address, SERVICE)
        assert closed.wait(10)
        assert not channel.is_usable
        channel.close()
        assert not channel.is_usable


def test_a_socket_connected_to_itself_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    def to_itself(address: tuple[str, int], timeout: float) -> socket.socket:
        sock = socket.socket()
        sock.bind(address)
        sock.connect(address)
        return sock

    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        address = free.getsockname()
    monkeypatch.setattr(socket, "create_connection", to_itself)
    with pytest.raises(Unreachable, match="no process listens there"):
        ThriftClient(address, SERVICE)


def test_a_blocked_caller_can_be_interrupted() -> None:
    asked = threading.Event()

    def stalls(sock: socket.socket) -> None:
        sock.recv(65_536)
        asked.set()
        sock.recv(1)

    with peer(stalls) as address:
        client = ThriftClient(address, SERVICE)
        interrupter = threading.Thread(target=lambda: asked.wait(10) and client.interrupt())
        interrupter.start()
        with pytest.raises(OutcomeUnknown):
            client.call(ECHO, (1,), 10_000)
        interrupter.join(10)


@pytest.mark.parametrize("lives", [True, False])
def test_who_waits_for_an_answer_gives_up_only_if_the_peer_is_gone(
    monkeypatch: pytest.MonkeyPatch, lives: bool
) -> None:
    """A machine without power does not end its connections."""
    monkeypatch.setattr(channel, "SILENT_MS", 50)
    asked = threading.Event()
    hosts: list[str] = []

    def is_alive(host: str) -> bool:
        hosts.append(host)
        asked.set()
        return lives

    def thinks(sock: socket.socket) -> None:
        sock.recv(65_536)
        asked.wait(10)
        if lives:
            sock.sendall(reply(5, 1))
        sock.recv(1)

    with peer(thinks) as address:
        client = ThriftClient(("localhost", address[1]), SERVICE, is_alive=is_alive)
        if lives:
            assert 5 == client.call(ECHO, (1,), 10_000)
            client.close()
        else:
            with pytest.raises(OutcomeUnknown, match="does not answer any more"):
                client.call(ECHO, (1,), 10_000)
    assert {"127.0.0.1"} == set(hosts)


def test_an_answer_that_comes_while_the_peer_is_asked_counts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(channel, "SILENT_MS", 50)
    asked, answered = threading.Event(), threading.Event()

    def is_alive(host: str) -> bool:
        asked.set()
        return not answered.wait(10)

    def wakes_up(sock: socket.socket) -> None:
        sock.recv(65_536)
        asked.wait(10)
        sock.sendall(reply(5, 1))
        answered.set()
        sock.recv(1)

    with peer(wakes_up) as address:
        client = ThriftClient(address, SERVICE, is_alive=is_alive)
        assert 5 == client.call(ECHO, (1,), 10_000)
        client.close()


def test_a_peer_that_takes_connections_but_says_nothing_does_not_live(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(caller, "ALIVE_TIMEOUT_MS", 200)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        assert not Liveness(silent.getsockname(), SERVICE, "getProperties")()
    with peer(answers(b"nonsense")) as address:
        assert Liveness(address, SERVICE, "getProperties")()


@pytest.mark.parametrize(
    ("error", "lives"),
    [
        (TimeoutError("timed out"), False),
        (OSError(errno.EHOSTUNREACH, "No route to host"), False),
        (ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused"), True),
        (OSError(errno.EMFILE, "Too many open files"), True),
    ],
)
def test_a_machine_is_gone_only_if_nothing_there_answers(
    monkeypatch: pytest.MonkeyPatch, error: OSError, lives: bool
) -> None:
    def connect(*_: object) -> socket.socket:
        raise error

    monkeypatch.setattr(socket, "create_connection", connect)
    assert lives == Liveness(("127.0.0.1", 1), SERVICE, "getProperties")()


def test_a_connection_that_is_reset_at_once_is_unreachable(monkeypatch: pytest.MonkeyPatch) -> None:
    """The system accepts connections for a process, which may be killed before it takes them."""
    connect = socket.create_connection

    def to_killed(address: tuple[str, int], timeout: float) -> socket.socket:
        sock = connect(address, timeout)
        accepted, _ = listener.accept()
        accepted.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        accepted.close()
        select.select([sock], [], [], 10)  # until the reset has arrived
        return sock

    monkeypatch.setattr(socket, "create_connection", to_killed)
    with socket.create_server(("127.0.0.1", 0)) as listener, pytest.raises(Unreachable, match="cannot be reached"):
        ThriftClient(listener.getsockname(), SERVICE)
