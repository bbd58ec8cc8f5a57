"""The gateway as a process: start, TLS and shutdown."""

import signal
import socket
import ssl
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import pytest
from cryptography import x509

from tests.apps.gateway.rig import TIMEOUT_S
from tests.certificates import issued
from tests.foreign_certificates import certify, write_certificates, write_key
from tests.nodes.rig import RunningNode, free_ports, wait_for

COMMAND = [sys.executable, "-m", "iotdb_cluster.apps.gateway"]


def is_open(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def started(node: RunningNode, *options: str) -> Iterator[tuple[subprocess.Popen[bytes], int]]:
    """A gateway's process, and its port."""
    (port,) = free_ports(1)
    address = ":".join(map(str, node.client_address))
    process = subprocess.Popen([*COMMAND, "--node", address, "--port", str(port), *options])
    try:
        wait_for(lambda: is_open(port), "the gateway listens")
        yield process, port
    finally:
        process.kill()
        process.wait()


@pytest.mark.slow
def test_sigterm_lets_running_requests_finish(node: RunningNode, database: str) -> None:
    with started(node) as (process, port), closing(socket.create_connection(("127.0.0.1", port), TIMEOUT_S)) as client:
        head = f"POST /write?db={database}&u=root&p=root HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n"
        client.sendall(f"{head}Expect: 100-continue\r\n\r\n".encode())
        assert client.recv(100).startswith(b"HTTP/1.1 100 ")
        process.send_signal(signal.SIGTERM)
        wait_for(lambda: not is_open(port), "nobody else is let in")
        client.sendall(b"m v=1")
        assert client.recv(100).startswith(b"HTTP/1.1 204 ")
        assert 0 == process.wait(TIMEOUT_S)


@pytest.mark.slow
def test_https(node: RunningNode, tmp_path: Path) -> None:
    self_signed = certify("localhost", x509.SubjectAlternativeName([x509.DNSName("localhost")]))
    cert = write_certificates(tmp_path / "cert.pem", self_signed)
    key = write_key(tmp_path / "key.pem", self_signed)
    trusting = ssl.create_default_context(cafile=cert)
    with (
        started(node, "--tls-cert", cert, "--tls-key", key) as (_, port),
        socket.create_connection(("127.0.0.1", port), TIMEOUT_S) as plain,
        trusting.wrap_socket(plain, server_hostname="localhost") as client,
    ):
        client.sendall(b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert client.recv(100).startswith(b"HTTP/1.1 200 ")


def ping(port: int, context: ssl.SSLContext | None) -> bytes:
    """The status of the response; empty if there is none."""
    with (
        suppress(OSError),
        socket.create_connection(("127.0.0.1", port), TIMEOUT_S) as plain,
        context.wrap_socket(plain, server_hostname="localhost") if context else plain as client,
    ):
        client.sendall(b"GET /ping HTTP/1.1\r\nHost: localhost\r\n\r\n")
        return client.recv(100)[9:12]
    return b""


@pytest.mark.slow
def test_https_beside_http_or_only_with_a_client_certificate(node: RunningNode, tmp_path: Path) -> None:
    ca, cert, key = issued(tmp_path, "gateway", "localhost").values()
    anonymous, known = ssl.create_default_context(cafile=ca), ssl.create_default_context(cafile=ca)
    known.load_cert_chain(*list(issued(tmp_path, "anna").values())[1:])
    for options, expected in ((["--allow-http"], [b"200"] * 3), (["--client-ca", ca], [b"503", b"", b"200"])):
        with (
            started(node, "--tls-cert", cert, "--tls-key", key, *options) as (_, port),
            socket.create_connection(("127.0.0.1", port)) as stalled,
        ):
            stalled.send(b"\x16")
            assert expected == [ping(port, context) for context in (None, anonymous, known)]


@pytest.mark.slow
def test_a_start_that_is_refused_says_why_in_one_line(node: RunningNode) -> None:
    taken = str(node.client_address[1])
    for options, reason in (
        (["--port", taken], f"cannot listen on 127.0.0.1:{taken}: Address already in use"),
        (["--tls-cert", "x"], "--tls-key is missing: HTTPS needs --tls-cert and --tls-key"),
        (
            ["--tls-cert", "x", "--tls-key", "y"],
            "cannot load the certificate x with the key y: No such file or directory",
        ),
        (["--node", "nowhere"], "'nowhere' is not an address: host:port is needed"),
    ):
        done = subprocess.run([*COMMAND, *options], capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
        assert (2, f"iotdb-cluster gateway: {reason}") == (done.returncode, done.stderr.strip())
