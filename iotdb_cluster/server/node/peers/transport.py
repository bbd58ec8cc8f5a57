"""Calls to other nodes over sockets."""

import threading
from collections.abc import Callable
from math import inf
from time import monotonic
from typing import Any

import structlog

from iotdb_cluster.clock import OnProgress, RequestProgress
from iotdb_cluster.errors import RemoteError, StatusCode, Unreachable
from iotdb_cluster.pending import BlockingCall, Pending
from iotdb_cluster.protocol.rpc.transport import Invocation, Lane, Port
from iotdb_cluster.server.node.peers.lanes import IDLE_S, Lanes, QueuedCall
from iotdb_cluster.server.node.peers.peer_connection import Connector, PeerConnection
from iotdb_cluster.types.identity import Node
from iotdb_cluster.types.introduction import Introduction

log = structlog.get_logger()

IDLE_MAX_COUNT = 32
"""The most idle connections that are kept for one port of one node."""

IDLE_MS = 60_000

Place = tuple[Node, Port]


class PeerTransport:
    """Sends calls to other nodes over sockets. Any thread may call it.

    `send` does not wait: it queues the call in a lane, which has its own thread and connection. `call` runs in the
    thread that waits for it, on a pooled connection.
    """

    def __init__(self, connector: Connector, lane_idle_s: float = IDLE_S) -> None:
        self._connector = connector
        self.lanes = Lanes(connector, lane_idle_s)
        self._guard = threading.Lock()
        self._idle: dict[Place, list[PeerConnection]] = {}

    def send(
        self,
        to: Node,
        port: Port,
        lane: tuple[Lane, int],
        build: Callable[[], Invocation],
        timeout_ms: int,
        on_done: Callable[[Any], None],
        on_progress: OnProgress | None = None,
    ) -> None:
        ends_at_ms = self._connector.now_ms() + timeout_ms
        self.lanes.put((to, port, lane), QueuedCall(build, timeout_ms, ends_at_ms, on_done, on_progress))

    def call(self, to: Node, port: Port, method: str, arguments: tuple[Any, ...], timeout_ms: int) -> Pending[Any]:
        ends_at_ms = self._connector.now_ms() + timeout_ms

        def note_progress(moved_bytes: int) -> bool:
            nonlocal ends_at_ms
            now_ms = self._connector.now_ms()
            ends_at_ms = now_ms + timeout_ms
            RequestProgress.current().note(now_ms)
            return True

        def send() -> Callable[[float | None], Any]:
            connection, seqid = self._send_on_idle_or_new((to, port), method, arguments, ends_at_ms, note_progress)

            def receive(timeout_s: float | None) -> Any:
                left_ms = self._connector.left_ms(ends_at_ms)
                if timeout_s is not None:
                    left_ms = min(left_ms, int(timeout_s * 1000))
                    connection.allow_progress_until(monotonic() + timeout_s)
                try:
                    result = connection.receive(method, seqid, timeout_ms, timeout_ms - left_ms)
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
        ends_at_ms = self._connector.now_ms() + timeout_ms
        return BlockingCall(lambda: lambda _: self._connector.introduce((ip, meta_port), ends_at_ms))

    def call_as_tool(
        self, to: Node, method: str, arguments: tuple[Any, ...], timeout_ms: int, *, accepts_any_node: bool = False
    ) -> Pending[Any]:
        ends_at_ms = self._connector.now_ms() + timeout_ms
        expected = None if accepts_any_node else to
        outcome: Pending[Any] = Pending()

        def call() -> None:
            try:
                outcome.resolve(self._connector.call_as_tool(to, expected, method, arguments, ends_at_ms))
            except Exception as error:  # noqa: BLE001 - any error is the outcome, raised where the call is awaited
                outcome.fail(error)

        # Each call has a thread, so that several nodes that do not respond cost one timeout together.
        threading.Thread(target=call, name="tool-call", daemon=True).start()
        return outcome

    def close(self, timeout_s: float = 2.0) -> bool:
        with self._guard:
            self._connector.is_closed = True
            idle, self._idle = self._idle, {}
        for connections in idle.values():
            for connection in connections:
                connection.close()
        return self.lanes.close(timeout_s)

    def _send_on_idle_or_new(
        self, place: Place, method: str, arguments: tuple[Any, ...], ends_at_ms: int, on_progress: OnProgress
    ) -> tuple[PeerConnection, int]:
        """Send a call on an idle connection, or on a new one. Return the connection and the call's sequence id.

        If an idle connection turns out to be closed, nothing was sent, so another one is tried.
        """
        while (connection := self._take_idle(place)) is not None:
            if self._connector.is_outdated(connection):
                connection.close()
                continue
            connection.on_progress = on_progress
            try:
                return connection, connection.send(method, arguments, self._connector.left_ms(ends_at_ms))
            except Unreachable as error:
                log.debug("idle_connection_lost", peer=str(place[0]), why=error.message)
        if self._connector.left_ms(ends_at_ms) == 0:
            raise Unreachable(f"no time was left to call {place[0]}")
        connection = self._connector.connect(*place, ends_at_ms)
        if self._connector.left_ms(ends_at_ms) == 0:
            self._give_back(place, connection)
            raise Unreachable(f"connecting took all the time of the call; {place[0]} was not called")
        connection.on_progress = on_progress
        return connection, connection.send(method, arguments, self._connector.left_ms(ends_at_ms))

    def _take_idle(self, place: Place) -> PeerConnection | None:
        with self._guard:
            idle = self._idle.get(place)
            return idle.pop() if idle else None

    def _give_back(self, place: Place, connection: PeerConnection) -> None:
        """Keep the connection for the next call, and close those that were idle for too long.

        At most `IDLE_MAX_COUNT` are kept for one port of a node. If the transport is closed, the connection is closed
        too.
        """
        connection.allow_progress_until(inf)
        connection.idle_since_ms = now_ms = self._connector.now_ms()
        surplus = []
        with self._guard:
            if self._connector.is_closed:
                surplus.append(connection)
            else:
                self._idle.setdefault(place, []).append(connection)
                for idle in self._idle.values():
                    while idle and (len(idle) > IDLE_MAX_COUNT or idle[0].idle_since_ms < now_ms - IDLE_MS):
                        surplus.append(idle.pop(0))
        for old in surplus:
            old.close()
