"""A Thrift server with one thread for accepting connections and one for each connection."""

import errno
import socket
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from functools import partial
from typing import Any

import structlog

from iotdb_cluster.clock import Clock
from iotdb_cluster.errors import AddressMissing, Fault, StartRefused
from iotdb_cluster.metrics import Metrics
from iotdb_cluster.protocol.network.listening_socket import NOT_ON_THIS_MACHINE, bound_socket
from iotdb_cluster.protocol.rpc.connection import Connection
from iotdb_cluster.protocol.rpc.dialects import DialectDispatcher
from iotdb_cluster.protocol.rpc.dispatch import Dispatcher, Service
from iotdb_cluster.protocol.rpc.frames import TransportLimits
from iotdb_cluster.protocol.rpc.stream import Stream
from iotdb_cluster.protocol.wire.codec import Codec
from iotdb_cluster.system.budgets.admission import Admission
from iotdb_cluster.system.port_holders import holder_of, is_outgoing
from iotdb_cluster.tls import Tls
from iotdb_cluster.types.dialect import ClientProtocol
from iotdb_cluster.types.identity import address_text, caller_ip

log = structlog.get_logger()

BACKLOG = 512
"""Connections that the system queues between two accepts."""

SHORTAGE_PAUSE_S = 0.1
"""Pause when the system has no file descriptors or memory left for another connection."""

SHORTAGE_LOG_S = 60.0
"""The minimum time between two log messages about a lack of file descriptors or memory."""

PORT_WAIT_S = 75.0
"""How long a start waits for a port that an outgoing connection uses."""

PORT_POLL_S = 0.5
"""The pause between two attempts to bind a port that an outgoing connection uses."""

RESERVE = "'sysctl -w net.ipv4.ip_local_reserved_ports={port}' keeps it for this node"


_SHORTAGES = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM})


class ThriftServer:
    """Serves one service on one port. The constructor binds the port, so that a start fails early.

    Port 0 takes a free one. `on_fault` is called in a connection's thread when a handler raises a `Fault`.
    A connection may come with frames or without. `dialects` serves clients that speak another interface.
    """

    def __init__(
        self,
        address: tuple[str, int],
        service: Service,
        codec: Codec,
        *,
        limits: TransportLimits,
        clock: Clock,
        on_fault: Callable[[Fault], None],
        dialects: Mapping[ClientProtocol, tuple[Service, Codec]] | None = None,
        metrics: Metrics | None = None,
        tls: Tls | None = None,
        admission: Admission | None = None,
    ) -> None:
        self._service = service.name
        self._wire_limits = codec.limits
        self._limits = limits
        self._tls = tls
        self._admission = admission or Admission()
        served = {ClientProtocol.V2020: (service, codec), **(dialects or {})}
        dispatchers = {
            dialect: Dispatcher(
                *each, clock, limits.frame_max_bytes, on_fault, metrics or Metrics(), dialect is ClientProtocol.V2020
            )
            for dialect, each in served.items()
        }
        self._dispatcher = DialectDispatcher(codec, dispatchers) if dialects else dispatchers[ClientProtocol.V2020]
        self._listener = listen(address, service.name)
        host, port = self._listener.getsockname()[:2]
        self.address: tuple[str, int] = (host, port)
        """The address with the real port."""
        self._guard = threading.Lock()
        self._connections: dict[Connection, threading.Thread] = {}
        self._refused: set[Connection] = set()
        """The connections that are above the limit, and only wait for their refusal."""
        self._accepted = 0
        self._next_shortage_log_s = 0.0
        self._closing = False
        self.name = f"{service.name}-{port}"
        """Prefix for the names of the server's threads."""
        self._thread = threading.Thread(target=self._accept_until_closed, name=f"{self.name}-listener", daemon=True)

    def start(self) -> None:
        """Begin to accept connections, including those that are already queued."""
        self._thread.start()

    def close(self, timeout_s: float = 2.0) -> bool:
        """Stop accepting, let running calls end, and end all threads. False if some still run after `timeout_s`.

        Calls that still run in the last quarter of that time lose their connections.
        """
        ends_at_s = time.monotonic() + timeout_s
        self.drain(timeout_s * 3 / 4)
        return join_all(self._end_connections(at_once=True), ends_at_s)

    def drain(self, timeout_s: float) -> None:
        """Accept no more connections or calls. Wait at most `timeout_s` for the running calls, but do not end them."""
        ends_at_s = time.monotonic() + timeout_s
        self._closing = True
        if self._thread.ident is not None:
            Stream(self._listener).shut_down()  # this ends a waiting `accept`
            self._thread.join(timeout_s)
        self._listener.close()
        join_all(self._end_connections(at_once=False), ends_at_s)

    # ---- the listener's thread ----
    def _accept_until_closed(self) -> None:
        while not self._closing:
            try:
                sock, peer = self._listener.accept()
            except OSError as error:
                if error.errno in _SHORTAGES:
                    self._log_shortage(error)
                    time.sleep(SHORTAGE_PAUSE_S)
                elif not self._closing:
                    log.debug("connection_lost_before_accept", service=self._service, error=str(error))
            else:
                self._serve(Stream(sock), address_text((caller_ip(peer[0]), peer[1])))

    def _log_shortage(self, error: OSError) -> None:
        if time.monotonic() >= self._next_shortage_log_s:
            self._next_shortage_log_s = time.monotonic() + SHORTAGE_LOG_S
            log.error("cannot_accept", service=self._service, error=str(error), connections=len(self._connections))

    def _serve(self, stream: Stream, peer: str) -> None:
        """Start a thread for the connection. Above the limit, that thread only refuses the first call.

        If `refusal_max_count` connections are being refused already, the connection is closed at once instead.
        """
        self._accepted += 1
        connection = Connection(
            self._accepted, stream, peer, self._dispatcher, self._limits, self._wire_limits, self._tls, self._admission
        )
        with self._guard:
            is_full = len(self._connections) - len(self._refused) >= self._limits.connection_max_count
            if is_full and len(self._refused) >= self._limits.refusal_max_count:
                return stream.close()
            if is_full:
                self._refused.add(connection)
            thread = self._connections[connection] = threading.Thread(
                target=self._run, args=(connection, is_full), name=f"{self.name}-{self._accepted}", daemon=True
            )
        try:
            thread.start()
        except RuntimeError as error:
            log.error("no_thread_for_connection", service=self._service, error=str(error))
            self._forget(connection)
            # Refuse in the listener's thread. That delays other connections, but they could get no thread either.
            connection.serve("702 NO_LEADER: this node can start no more threads; try again later")

    # ---- connections ----
    def _run(self, connection: Connection, is_refused: bool) -> None:
        limit = f"{self._limits.connection_max_count} connections (max_concurrent_client_num)"
        refusal = f"702 NO_LEADER: this port has reached its limit of {limit}; try again later"
        try:
            connection.serve(refusal if is_refused else None)
        finally:
            self._forget(connection)

    def _forget(self, connection: Connection) -> None:
        with self._guard:
            self._connections.pop(connection, None)
            self._refused.discard(connection)

    def _end_connections(self, *, at_once: bool) -> list[threading.Thread]:
        with self._guard:
            connections = dict(self._connections)
        for connection in connections:
            connection.end(at_once=at_once)
        return list(connections.values())


def listen(address: tuple[str, int], service: str) -> socket.socket:
    """Bind a port; raises `StartRefused` or a `Fault`."""
    try:
        with ExitStack() as on_error:
            listener = on_error.enter_context(bound_socket(address, partial(_bind, service=service)))
            listener.listen(BACKLOG)
            on_error.pop_all()
    except OSError as error:
        raise _start_error(f"{address_text(address)} ({service})", address, error) from error
    return listener


def _start_error(place: str, address: tuple[str, int], error: OSError) -> Fault | StartRefused:
    """Return the error for a port that cannot be bound.

    It is a `Fault` if another start may help: after a power cut, the network may come up later than the node.
    """
    why = error.strerror or str(error)
    host, port = address
    if isinstance(error, socket.gaierror) or error.errno in NOT_ON_THIS_MACHINE:
        return AddressMissing(f"{place}: this machine does not have the address (yet): {why}")
    if error.errno == errno.EADDRINUSE:
        if is_outgoing(port):
            return Fault(f"{place}: an outgoing connection of this machine has this port; {RESERVE.format(port=port)}")
        holder = holder_of(host, port) or "perhaps another node"
        why = f"another process listens on this port ({holder}): stop it, or set another port"
    return StartRefused(f"{place}: {why}")


def _bind(listener: socket.socket, where: Any, service: str) -> None:
    """Bind the port. If an outgoing connection has it, wait: such a connection keeps it for a minute after its end.

    Unless they are reserved, the system may give the node's default ports to outgoing connections.
    """
    ends_at_s = time.monotonic() + PORT_WAIT_S
    is_logged = False
    while True:
        try:
            return listener.bind(where)
        except OSError as error:
            if error.errno != errno.EADDRINUSE or time.monotonic() >= ends_at_s:
                raise
        if not is_outgoing(where[1]):
            return listener.bind(where)  # A process listens on it, or the connection has just ended.
        if not is_logged:
            is_logged = True
            log.warning(
                "port_taken_by_connection",
                service=service,
                port=where[1],
                waits_s=PORT_WAIT_S,
                advice=RESERVE.format(port=where[1]),
            )
        time.sleep(PORT_POLL_S)


def join_all(threads: list[threading.Thread], ends_at_s: float) -> bool:
    """Wait for threads until a time. True if all have ended."""
    for thread in threads:
        # The listener may not have started it yet, and joining it would raise then.
        if thread.is_alive():
            thread.join(max(0.0, ends_at_s - time.monotonic()))
    return not any(thread.is_alive() for thread in threads)
