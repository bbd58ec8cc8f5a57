"""Connections to other nodes. Both sides prove who they are before anything else is sent.

The check of whether a node is still alive is an exception: it has a connection of its own, and needs no proof.
"""

import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from time import perf_counter
from typing import Any

import structlog

from iotdb_cluster.cluster.metagroup.peers.introductions import Introductions
from iotdb_cluster.errors import NotAuthenticated, RemoteError, RequestError, Unreachable
from iotdb_cluster.metrics import Durations
from iotdb_cluster.protocol.network.host_names import host_name
from iotdb_cluster.protocol.rpc.caller import BegunCall, ThriftClient, liveness_at
from iotdb_cluster.protocol.rpc.handshake import MIXED_WITH_FORMAT_1, Greeting
from iotdb_cluster.protocol.rpc.transport import Port
from iotdb_cluster.protocol.wire.codec import ApplicationError, Codec
from iotdb_cluster.server.node.peers.backoff import Backoff
from iotdb_cluster.tls import Tls
from iotdb_cluster.types.identity import Node, is_host_name
from iotdb_cluster.types.introduction import Introduction

log = structlog.get_logger()

CONNECT_TIMEOUT_MS = 2_000
"""Maximum time to connect, even if the call itself may take longer."""

HEARTBEAT = "sendHeartBeat"
"""The only call whose duration is recorded as a network round trip. Others may also wait for a disk."""

SERVICES = {Port.META: "MetaExtension", Port.DATA: "DataExtension"}
"""The Thrift service on each port of our nodes. They extend those of IoTDB 0.10."""


class PeerConnection(ThriftClient):
    peer: Introduction
    idle_since_ms = 0
    greeting_ends_at_ms = 0
    """The deadline for the handshake.

    It is separate from the deadline of the call, because the first DNS look-up may use up all of the call's time.
    """


@dataclass
class Connector:
    """Opens authenticated connections to other nodes, for lanes and for waiting callers. Any thread may call it."""

    codec: Codec
    secret: bytes
    introductions: Callable[[], Introductions]
    """Returns the node's `Introductions`. It is a function because the node is created after its transport."""
    now_ms: Callable[[], int]
    draw: Callable[[int, int], int]
    round_trips: Callable[[str], Durations]
    """Returns the `Durations` of a peer, which collect its answer times to heartbeats."""
    tls: Tls | None = None
    accepts_empty_secret: Callable[[], bool] = lambda: False
    """Tells whether a node that does not know `secret` may be called with the empty secret."""
    is_closed: bool = False
    _guard: threading.Lock = field(default_factory=threading.Lock)
    _backoffs: dict[tuple[Node, Port], Backoff] = field(default_factory=dict)

    def connect(self, to: Node, port: Port, ends_at_ms: int) -> PeerConnection:
        """Connect to a node's port. Raises `Unreachable` on a failure, or if it is too early for another attempt.

        This may return after `ends_at_ms`. The caller should then keep the connection for the next call.
        """
        if self.is_closed:
            raise Unreachable(f"this node stops; {to} was not called")
        with self._guard:
            backoff = self._backoffs.setdefault((to, port), Backoff(self.now_ms, self.draw))
        backoff.check()
        try:
            connection = self._open(to, port, ends_at_ms)
        except Unreachable as error:
            if backoff.failed(error.message):
                log.warning("peer_not_reached", peer=str(to), port=port.value, why=error.message)
            raise
        if backoff.succeeded():
            log.info("peer_reached", peer=str(to), port=port.value)
        return connection

    def is_outdated(self, connection: PeerConnection) -> bool:
        """Tell whether the node at the other end is known to have restarted since the connection was opened.

        A call on such a connection would have an unknown outcome.
        """
        return self.introductions().has_started_again(connection.peer)

    def end_call(self, connection: PeerConnection, call: BegunCall, ends_at_ms: int, timeout_ms: int) -> Any:
        """Wait for the response to a call that was already sent, and return it, or raise the call's error."""
        answer = connection.end_call(call, timeout_ms, timeout_ms - self.left_ms(ends_at_ms))
        if call.method == HEARTBEAT:
            self.round_trips(str(connection.peer.node.identifier)).add(perf_counter() - call.begun_at_s)
        return answer

    def introduce(self, address: tuple[str, int], ends_at_ms: int) -> Introduction:
        """Call `hello` at a meta port, and return the introduction of whichever node responds there.

        Raises `Unreachable`, or `NotAuthenticated` if that node has another secret.
        """
        with self._connect(address, Port.META, ends_at_ms) as client:
            return self._greet(client, address, Port.META)[0]

    def call_as_tool(
        self, to: Node, expected: Node | None, method: str, arguments: tuple[Any, ...], ends_at_ms: int
    ) -> Any:
        """Make one call to a node's meta port as a command-line tool does: with the secret, but not as a node.

        Raises `RequestError`, also if a node is `expected` and another one responds.
        """
        greeting = Greeting(self.secret, None, expected=expected, others=self._other_secrets())
        with self._connect(to.meta_address, Port.META, ends_at_ms) as client:
            ends_at_ms = client.greeting_ends_at_ms
            _, proof = greeting.accepted(client.call("hello", (greeting.request(),), self.left_ms(ends_at_ms)))
            client.call("prove", (proof,), self.left_ms(ends_at_ms))
            return client.call(method, arguments, self.left_ms(ends_at_ms))

    def left_ms(self, ends_at_ms: int) -> int:
        return max(0, ends_at_ms - self.now_ms())

    def _other_secrets(self) -> Iterator[bytes]:
        if self.accepts_empty_secret():
            yield b""

    def _open(self, to: Node, port: Port, ends_at_ms: int) -> PeerConnection:
        """Connect to exactly this node; raises `Unreachable`."""
        address = to.meta_address if port is Port.META else to.data_address
        is_alive = liveness_at(to.meta_address, SERVICES[Port.META], "checkAlive", self.tls)
        with ExitStack() as on_error:
            client = on_error.enter_context(self._connect(address, port, ends_at_ms, is_alive=is_alive))
            if is_host_name(to.ip):
                # The name may still have an old address, at which another node runs now.
                on_error.callback(host_name(to.ip).note_failure, client.ip)
            try:
                client.peer, proof = self._greet(client, address, port)
            except NotAuthenticated as error:
                self.introductions().note_secret(to, is_common=False)
                raise Unreachable(error.message) from error
            if (fault := self.introductions().fault_of_answer(to.identifier, client.peer)) is not None:
                raise Unreachable(f"{client.name} is not used: {fault}")
            try:
                client.call("prove", (proof,), self.left_ms(client.greeting_ends_at_ms))
            except RemoteError as error:
                raise Unreachable(f"{client.name} does not accept this node: {error.message}") from error
            except RequestError as error:
                if self.left_ms(client.greeting_ends_at_ms):
                    raise Unreachable(f"the greeting of {client.name} broke off: {error.message}") from error
                raise Unreachable(
                    f"the greeting of {client.name} took too long: one of the nodes is overloaded, or the link is slow"
                ) from error
            on_error.pop_all()
        return client

    def _connect(self, address: tuple[str, int], port: Port, ends_at_ms: int, **more: Any) -> PeerConnection:
        left_ms = self.left_ms(ends_at_ms)
        timeout_ms = min(CONNECT_TIMEOUT_MS, left_ms)
        client = PeerConnection(
            address, SERVICES[port], self.codec, connect_timeout_ms=timeout_ms, tls=self.tls, **more
        )
        client.greeting_ends_at_ms = self.now_ms() + left_ms
        return client

    def _greet(self, client: PeerConnection, address: tuple[str, int], port: Port) -> tuple[Introduction, bytes]:
        timeout_ms = self.left_ms(client.greeting_ends_at_ms)
        greeting = Greeting(self.secret, self.introductions().own(), others=self._other_secrets())
        try:
            peer, proof = greeting.accepted(client.call("hello", (greeting.request(),), timeout_ms))
        except Unreachable, NotAuthenticated:
            raise
        except RequestError as error:
            if isinstance(error, RemoteError) and error.type == ApplicationError.PROTOCOL_ERROR:
                if port is Port.META:
                    self.introductions().note_format_conflict(address, MIXED_WITH_FORMAT_1)
                raise Unreachable(f"{client.name}: {MIXED_WITH_FORMAT_1}") from error
            raise Unreachable(f"{client.name}: no hello: {error.message}") from error
        self.introductions().note_secret(peer.node, is_common=greeting.used_secret == self.secret)
        return peer, proof
