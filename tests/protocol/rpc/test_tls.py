"""TLS on one port: what passes, and what each side is told when it fails."""

import os
import socket
import ssl
from contextlib import closing, suppress

import pytest
from structlog.testing import capture_logs

from iotdb_cluster.errors import RemoteError, TlsFailed
from iotdb_cluster.protocol.rpc.caller import ThriftClient, liveness_at
from iotdb_cluster.protocol.rpc.stream import Stream
from iotdb_cluster.protocol.wire.idl import STRUCTS
from iotdb_cluster.tls import Certificates, Tls, is_issued_for
from tests.certificates import issued
from tests.nodes.rig import wait_for
from tests.protocol.rpc.rig import ECHO, SERVICE, RawCaller, echo_call, framed, serving

IP = "127.0.0.1"
EXPIRED = {"days": -0.5}


@pytest.fixture
def tls(tmp_path):
    def make(name, *hosts, is_required=True, verifies_callers=False, **more):
        return Tls(Certificates(**issued(tmp_path, name, *hosts, **more)), is_required, verifies_callers)

    return make


def connect(server, tls):
    return closing(ThriftClient(server.address, SERVICE, tls=tls))


def echo(server, tls):
    with connect(server, tls) as client:
        return client.call(ECHO, (5,), 10_000)


def reason_in(logs):
    return wait_for(lambda: next((each["why"] for each in logs if each["log_level"] == "warning"), None), "a warning")


def test_messages_of_any_size_pass_both_ways(tls):
    def mirror(request, connection):
        status = STRUCTS["TSStatus"].make(statusType=STRUCTS["TSStatusType"].make(code=200, message=""))
        return STRUCTS["TSFetchMetadataResp"].make(status=status, metadataInJson=request.columnPath)

    with serving({"fetchMetadata": mirror}, tls=tls("a", IP)) as server, connect(server, tls("c")) as client:
        for size in (0, *range(16_300, 16_390), 70_000, 262_144, 9_000_000, 1):
            text = os.urandom(size).hex()[:size]
            request = STRUCTS["TSFetchMetadataReq"].make(sessionId=1, type="COLUMN", columnPath=text)
            assert text == client.call("fetchMetadata", (request,), 60_000).metadataInJson
            assert client.is_usable


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_a_stock_client_may_send_calls_together_or_in_pieces_and_say_goodbye(tls, tmp_path, version):
    with serving(tls=tls("a", IP)) as server, RawCaller(server) as caller:
        context = ssl.create_default_context(cafile=tmp_path / "ours" / "ca.pem")
        context.maximum_version = version
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        caller.socket = context.wrap_socket(caller.socket, server_hostname=IP)
        caller.send(b"".join(framed(echo_call(n, seqid=n)) for n in range(1, 6)))
        assert [1, 2, 3, 4, 5] == [caller.answer(seqid=n) for n in range(1, 6)]
        for byte in framed(echo_call(9)):
            caller.send(bytes([byte]))
        assert 9 == caller.answer()
        with suppress(OSError):  # the server closes without a goodbye of its own
            caller.socket.unwrap()
        wait_for(lambda: not server._connections, "the connection ends")


def test_a_goodbye_that_is_not_read_yet_does_not_hide_that_the_caller_has_left():
    with socket.create_server((IP, 0)) as listener, socket.create_connection(listener.getsockname()) as caller:
        with closing(Stream(listener.accept()[0])) as stream:
            caller.send(b"goodbye")
            assert not stream.has_hung_up()
            caller.close()
            wait_for(stream.has_hung_up, "the end is seen")
        assert stream.has_hung_up()


def test_allow_serves_both_and_only_allow_falls_back_to_plain_text(tls):
    with serving(tls=tls("a", IP, is_required=False)) as server:
        assert [5, 5] == [echo(server, None), echo(server, tls("c"))]
    with serving() as server, capture_logs() as logs:
        with pytest.raises(TlsFailed, match="this port speaks plain text"):
            echo(server, tls("c"))
        assert "got a TLS handshake" in reason_in(logs)
        assert 5 == echo(server, tls("c", is_required=False))


def test_plain_text_is_refused_in_plain_text(tls):
    with serving(tls=tls("a", IP)) as server, capture_logs() as logs:
        with pytest.raises(RemoteError, match="requires TLS") as refused:
            echo(server, None)
        assert 602 == refused.value.code
        assert "requires TLS" in reason_in(logs)


@pytest.mark.parametrize(
    ("host", "fault", "cause"),
    [
        ("db1.example.com", {}, "not valid for '127.0.0.1'; use a name that it has"),
        (IP, EXPIRED, "has expired; renew it"),
        (IP, {"by": "others"}, "not from a trusted authority"),
    ],
)
def test_a_bad_certificate_of_the_port_is_refused_even_where_plain_text_is_allowed(tls, host, fault, cause):
    with serving(tls=tls("a", host, is_required=False, **fault)) as server, capture_logs() as logs:
        with pytest.raises(TlsFailed, match=cause):
            echo(server, tls("c", is_required=False))
        assert "our certificate" in reason_in(logs)


@pytest.mark.parametrize(
    ("fault", "told", "logged"),
    [
        (None, "requires a client certificate", "has no client certificate"),
        (EXPIRED, "our certificate has expired", "has expired"),
        ({"by": "others"}, "does not trust the authority", "not from a trusted authority"),
    ],
)
def test_a_bad_certificate_of_the_caller_is_refused(tls, tmp_path, fault, told, logged):
    with serving(tls=tls("a", IP, verifies_callers=True)) as server, capture_logs() as logs:
        caller = Tls(Certificates(tmp_path / "ours" / "ca.pem")) if fault is None else tls("c", **fault)
        with pytest.raises(TlsFailed, match=told):
            echo(server, caller)
        assert logged in reason_in(logs)
        assert 5 == echo(server, tls("good"))


@pytest.mark.parametrize("sent", [b"", b"\x16\x03\x01"])
def test_a_handshake_that_stalls_ends_and_holds_up_nobody(tls, sent):
    port, caller = tls("a", IP), tls("c")
    with serving(tls=port) as server, RawCaller(server) as silent:
        silent.send(sent)
        assert 5 == echo(server, caller)
    with serving(tls=port, frame_timeout_ms=50) as server, capture_logs() as logs, RawCaller(server) as silent:
        silent.send(sent)
        assert silent.receive() is None
        assert "stalled" in reason_in(logs)
    with socket.create_server((IP, 0)) as listener, pytest.raises(TlsFailed, match="stalled"):
        ThriftClient(listener.getsockname(), SERVICE, connect_timeout_ms=50, tls=caller)


def test_a_connection_above_the_limit_is_told_so_over_tls(tls):
    with (
        serving(tls=tls("a", IP), connection_max_count=1) as server,
        connect(server, tls("c")),
        pytest.raises(RemoteError, match="max_concurrent_client_num"),
    ):
        echo(server, tls("d"))


def test_liveness_asks_an_address_and_verifies_the_name(tls):
    with serving(tls=tls("a", "localhost")) as server, capture_logs() as logs:
        assert liveness_at(("localhost", server.address[1]), SERVICE, "getProperties", tls("c"))(IP)
    assert [] == [each for each in logs if each["log_level"] == "warning"]


def test_changed_files_are_loaded_and_faulty_ones_are_not(tls, tmp_path, caplog):
    with serving(tls=tls("a", IP, **EXPIRED)) as server:
        with pytest.raises(TlsFailed, match="expired"):
            echo(server, tls("c"))
        issued(tmp_path, "a", IP)
        assert 5 == echo(server, tls("c"))
        (tmp_path / "c" / "client.key").replace(tmp_path / "a" / "node.key")
        assert [5, 5] == [echo(server, tls("c")), echo(server, tls("c"))]
        (warning,) = [each for each in caplog.messages if each.startswith("certificates_not_reloaded")]
        assert "the key does not belong to the certificate" in warning


def test_names_in_a_certificate():
    names = (("DNS", "DB1.example.com"), ("DNS", "*.plant.example"), ("IP Address", "0:0:0:0:0:0:0:1"), ("DNS", IP))
    hosts = ["db1.example.com.", "a.plant.example", "::1", "a.b.plant.example", "plant.example", "db2.example.com", IP]
    assert hosts[:3] == [host for host in hosts if is_issued_for({"subjectAltName": names}, host)]
