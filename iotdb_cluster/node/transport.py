"""Calls to other nodes over sockets."""

import threading
from collections import defaultdict
from collections.abc import Callable
from time import perf_counter
from typing import Any

import structlog

from iotdb_cluster.clock import Clock
from iotdb_cluster.errors import RemoteError, StatusCode, Unreachable
from iotdb_cluster.metagroup.introductions import Introductions
from iotdb_cluster.metrics import Durations, Metrics
from iotdb_cluster.node.backoff import Backoff
from iotdb_cluster.node.lanes import IDLE_S, Lanes, QueuedCall
from iotdb_cluster.node.peer_connection import Connector, PeerConnection
from iotdb_cluster.pending import BlockingCall, Pending
from iotdb_cluster.rpc.caller import BegunCall
from iotdb_cluster.rpc.transport import Invocation, Lane, Port
from iotdb_cluster.tls import Tls
from iotdb_cluster.types.identity import Node
from iotdb_cluster.types.introduction import Introduction
from iotdb_cluster.wire.codec import Codec

log = structlog.get_logger()

CONNECT_TIMEOUT_MS = 2_000
"""Maximum time to connect, even if the call itself may take longer."""

IDLE_MAX_COUNT = 32
"""Idle connections that are kept for one port of one node."""

IDLE_MS = 60_000

HEARTBEAT = "sendHeartBeat"
"""Only this call measures the network. Others may wait for a disk, too."""

Place = tuple[Node, Port]


class PeerTransport:
    """Thread-safe. `send` uses lanes; `call` runs in the thread that waits for it, on a pooled connection."""

    def __init__(
        self,
        codec: Codec,
        secret: bytes,
        introductions: Callable[[], Introductions],
        clock: Clock,
        draw: Callable[[int, int], int],
        *,
        connect_timeout_ms: int = CONNECT_TIMEOUT_MS,
        lane_idle_s: float = IDLE_S,
        round_trips: Callable[[str], Durations] | None = None,
        tls: Tls | None = None,
    ) -> None:
        """`round_trips` returns the `Durations` of a peer, which collect its answer times to heartbeats."""
        self.now_ms = clock.now_ms
        self._round_trips = round_trips or Metrics().round_trips
        self._connector = Connector(codec, secret, introductions, self._left_ms, connect_timeout_ms, tls)
        self.lanes = Lanes(self, lane_idle_s)
        self._guard = threading.Lock()
        self._idle: dict[Place, list[PeerConnection]] = {}
        self._backoffs: defaultdict[Place, Backoff] = defaultdict(lambda: Backoff(clock.now_ms, draw))
        self._closed = False

    def send(
        self,
        to: Node,
        port: Port,
        lane: tuple[Lane, int],
        build: Callable[[], Invocation],
        timeout_ms: int,
        on_done: Callable[[Any], None],
    ) -> None:
        self.lanes.put((to, port, lane), QueuedCall(build, self.now_ms() + timeout_ms, on_done))

    def call(self, to: Node, port: Port, method: str, arguments: tuple[Any, ...], timeout_ms: int) -> Pending[Any]:
        ends_at_ms = self.now_ms() + timeout_ms

        def send() -> Callable[[float | None], Any]:
            connection, seqid = self._send_on_idle_or_new((to, port), method, arguments, ends_at_ms)

            def receive(timeout_s: float | None) -> Any:
                left_ms = self._left_ms(ends_at_ms)
                if timeout_s is not None:
                    left_ms = min(left_ms, int(timeout_s * 1000))
                try:
                    result = connection.receive(method, seqid, left_ms)
                except RemoteError as error:
                    if error.code == StatusCode.NO_LEADER:
                        connection.close()  # a stopping node sends this once, and then closes the connection
                    else:
                        self._give_back((to, port), connection)
                    raise
                self._give_back((to, port), connection)
                return result

            return receive

        return BlockingCall(send)

    def introduce(self, ip: str, meta_port: int, timeout_ms: int) -> Pending[Introduction]:
        ends_at_ms = self.now_ms() + timeout_ms
        return BlockingCall(lambda: lambda _: self._connector.introduce((ip, meta_port), ends_at_ms))

    def connect(self, to: Node, port: Port, ends_at_ms: int) -> PeerConnection:
        """Connect, unless it is too early for another attempt; raises `Unreachable`."""
        if self._closed:
            raise Unreachable(f"this node stops; {to} was not called")
        with self._guard:
            backoff = self._backoffs[to, port]
        backoff.check()
        try:
            connection = self._connector.open(to, port, ends_at_ms)
        except Unreachable as error:
            if backoff.failed(error.message):
                log.warning("peer_not_reached", peer=str(to), port=port.value, why=error.message)
            raise
        if backoff.succeeded():
            log.info("peer_reached", peer=str(to), port=port.value)
        return connection

    def end_call(self, connection: PeerConnection, call: BegunCall, ends_at_ms: int) -> Any:
        answer = connection.end_call(call, self._left_ms(ends_at_ms))
        if call.method == HEARTBEAT:
            self._round_trips(str(connection.peer.node.identifier)).add(perf_counter() - call.begun_at_s)
        return answer

    def close(self, timeout_s: float = 2.0) -> bool:
        with self._guard:
            self._closed = True
            idle, self._idle = self._idle, {}
        for connections in idle.values():
            for connection in connections:
                connection.close()
        return self.lanes.close(timeout_s)

    def _send_on_idle_or_new(
        self, place: Place, method: str, arguments: tuple[Any, ...], ends_at_ms: int
    ) -> tuple[PeerConnection, int]:
        """Send on an idle connection. If it turns out to be closed, nothing was sent, so try another one."""
        while (connection := self._take_idle(place)) is not None:
            try:
                return connection, connection.send(method, arguments, self._left_ms(ends_at_ms))
            except Unreachable as error:
                log.debug("idle_connection_lost", peer=str(place[0]), why=error.message)
        if self._left_ms(ends_at_ms) == 0:
            raise Unreachable(f"no time was left to call {place[0]}")
        connection = self.connect(*place, ends_at_ms)
        return connection, connection.send(method, arguments, self._left_ms(ends_at_ms))

    def _take_idle(self, place: Place) -> PeerConnection | None:
        while True:
            with self._guard:
                idle = self._idle.get(place)
                connection = idle.pop() if idle else None
            if connection is None or connection.is_usable:
                return connection
            connection.close()

    def _give_back(self, place: Place, connection: PeerConnection) -> None:
        """Keep the connection for the next call, and close those that were idle for too long."""
        connection.idle_since_ms = now_ms = self.now_ms()
        surplus = []
        with self._guard:
            if self._closed:
                surplus.append(connection)
            else:
                self._idle.setdefault(place, []).append(connection)
                for idle in self._idle.values():
                    while idle and (len(idle) > IDLE_MAX_COUNT or idle[0].idle_since_ms < now_ms - IDLE_MS):
                        surplus.append(idle.pop(0))
        for old in surplus:
            old.close()

    def _left_ms(self, ends_at_ms: int) -> int:
        return max(0, ends_at_ms - self.now_ms())
