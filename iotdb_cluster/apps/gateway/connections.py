"""Adds TLS to HTTP connections, and limits them so that idle or slow clients cannot occupy all connections."""

import asyncio
import socket
from typing import Any

import structlog
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol

from iotdb_cluster.apps.gateway.requests import HAS_ARRIVED
from iotdb_cluster.apps.gateway.settings import GatewaySettings
from iotdb_cluster.tls import HANDSHAKE, Tls, cause_of

log = structlog.get_logger()

HEAD_MAX_BYTES = 64 * 1024

NEEDS_HTTPS = (
    b"HTTP/1.1 503 Service Unavailable\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n"
    b"This port requires TLS, but got plain text: use https:// instead of http://.\n"
)
"""The response to plain HTTP on a port that requires TLS.

Its status is 503, because collectors keep their batch after a 503, but drop it after a 400.
"""


def limited_protocol(settings: GatewaySettings) -> type[HttpToolsProtocol]:
    """Return a uvicorn protocol class that limits connections, and the size and arrival time of request headers."""

    class LimitedProtocol(HttpToolsProtocol):
        _head_bytes = 0
        _in_head = True
        _head_timer: asyncio.TimerHandle | None = None

        def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
            super().connection_made(transport)
            if len(self.connections) > settings.connections_max_count:
                transport.abort()
            else:
                self._expect_head()

        def connection_lost(self, exc: Exception | None) -> None:
            self._stop_timer()
            super().connection_lost(exc)

        def data_received(self, data: bytes | memoryview) -> None:
            if self._in_head:
                self._head_bytes += len(data)
            super().data_received(data)
            if not self._in_head or self.transport.is_closing():
                return
            if self._head_bytes > HEAD_MAX_BYTES:
                self.send_400_response(f"The head of a request has at most {HEAD_MAX_BYTES} bytes.")
            elif self._head_timer is None:
                # Most heads arrive in one piece, and need no timer.
                self._expect_head()

        def on_message_begin(self) -> None:
            self._in_head = True
            self._stop_timer()
            super().on_message_begin()

        def on_headers_complete(self) -> None:
            self._in_head = False
            self._head_bytes = 0
            self._stop_timer()
            super().on_headers_complete()

        def on_message_complete(self) -> None:
            self.scope[HAS_ARRIVED] = True  # type: ignore[literal-required]
            super().on_message_complete()

        def _expect_head(self) -> None:
            self._head_timer = self.loop.call_later(settings.head_timeout_s, self.transport.abort)

        def _stop_timer(self) -> None:
            if self._head_timer is not None:
                self._head_timer.cancel()
                self._head_timer = None

    return LimitedProtocol


def with_tls(protocol: type[asyncio.Protocol], tls: Tls, settings: GatewaySettings) -> type[asyncio.Protocol]:
    """Return a protocol class that runs `protocol` behind TLS, and also in plain text unless TLS is required.

    The TLS support of uvicorn can neither share a port with plain text nor load new certificates.
    """
    opening: set[asyncio.Task[None]] = set()

    async def open_connection(sock: socket.socket, peer: object, arguments: dict[str, Any]) -> None:
        loop = asyncio.get_running_loop()
        try:
            async with asyncio.timeout(settings.head_timeout_s):
                first = await _peek(sock)
                if first == HANDSHAKE or not tls.is_required:
                    context = tls.listener_context() if first == HANDSHAKE else None
                    await loop.connect_accepted_socket(lambda: protocol(**arguments), sock, ssl=context)
                    return
                await loop.sock_sendall(sock, NEEDS_HTTPS)
                sock.shutdown(socket.SHUT_WR)
                while await loop.sock_recv(sock, HEAD_MAX_BYTES):  # unread bytes would discard the response
                    await asyncio.sleep(0)
        except OSError as error:
            if not isinstance(error, ConnectionError):
                log.warning("tls_handshake_failed", peer=peer, why=cause_of(error))
        sock.close()

    class Opener(asyncio.Protocol):
        def __init__(self, **arguments: Any) -> None:
            self._arguments = arguments

        def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
            """Take over the socket from the transport before the transport reads the first byte.

            The connection is closed instead if too many others are still being opened.
            """
            if len(opening) < settings.connections_max_count:
                sock, peer = transport.get_extra_info("socket").dup(), transport.get_extra_info("peername")
                sock.setblocking(False)
                task = asyncio.create_task(open_connection(sock, peer, self._arguments))
                opening.add(task)
                task.add_done_callback(opening.discard)
            transport.abort()

    return Opener


async def _peek(sock: socket.socket) -> bytes:
    """Return the first byte of a connection without removing it from the socket."""
    loop, is_readable = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(sock, is_readable.set)
    try:
        await is_readable.wait()
    finally:
        loop.remove_reader(sock)
    return sock.recv(1, socket.MSG_PEEK)
