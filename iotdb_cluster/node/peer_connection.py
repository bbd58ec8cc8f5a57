"""Connections to other nodes. Both sides prove who they are before anything else is sent."""

from collections.abc import Callable
from dataclasses import dataclass

from iotdb_cluster.errors import ClusterError, NotAuthenticated, RemoteError, RequestError, Unreachable
from iotdb_cluster.metagroup.introductions import Introductions
from iotdb_cluster.rpc.caller import ThriftClient, liveness_at
from iotdb_cluster.rpc.handshake import MIXED_WITH_FORMAT_1, Greeting
from iotdb_cluster.rpc.transport import Port
from iotdb_cluster.tls import Tls
from iotdb_cluster.types.identity import Node, NodeId
from iotdb_cluster.types.introduction import Introduction
from iotdb_cluster.wire.codec import ApplicationError, Codec

SERVICES = {Port.META: "MetaExtension", Port.DATA: "DataExtension"}
"""The services of our nodes, which extend the mirrored ones."""


@dataclass(slots=True)
class PeerConnection:
    client: ThriftClient
    peer: NodeId
    idle_since_ms: int = 0


class Connector:
    """`introductions` is a function, because the node is created after its transport."""

    def __init__(
        self,
        codec: Codec,
        secret: bytes,
        introductions: Callable[[], Introductions],
        now_ms: Callable[[], int],
        connect_timeout_ms: int,
        tls: Tls | None,
    ) -> None:
        self._codec = codec
        self._secret = secret
        self._introductions = introductions
        self._now_ms = now_ms
        self._connect_timeout_ms = connect_timeout_ms
        self._tls = tls

    def open(self, to: Node, port: Port, ends_at_ms: int) -> PeerConnection:
        """Connect to exactly this node; raises `Unreachable`."""
        address = to.meta_address if port is Port.META else to.data_address
        is_alive = liveness_at(to.meta_address, SERVICES[Port.META], "checkAlive", self._tls)
        try:
            client, peer, proof = self._greet(address, port, ends_at_ms, is_alive)
        except NotAuthenticated as error:
            raise Unreachable(error.message) from error
        fault = self._introductions().fault_of_answer(to.identifier, peer)
        if fault is not None:
            client.close()
            raise Unreachable(f"{client.name} is not used: {fault}")
        try:
            client.call("prove", (proof,), self._left_ms(ends_at_ms))
        except RequestError as error:
            client.close()
            raise Unreachable(f"{client.name} does not take this node's proof: {error.message}") from error
        return PeerConnection(client, to.identifier)

    def introduce(self, address: tuple[str, int], port: Port, ends_at_ms: int) -> Introduction:
        """The introduction of the node that answers at an address, which may be unknown.

        Raises `Unreachable`, or `NotAuthenticated` if that node has another secret.
        """
        client, peer, _ = self._greet(address, port, ends_at_ms)
        client.close()
        return peer

    def _greet(
        self, address: tuple[str, int], port: Port, ends_at_ms: int, is_alive: Callable[[str], bool] = lambda host: True
    ) -> tuple[ThriftClient, Introduction, bytes]:
        connect_ms = min(self._connect_timeout_ms, self._left_ms(ends_at_ms))
        client = ThriftClient(
            address, SERVICES[port], self._codec, connect_timeout_ms=connect_ms, is_alive=is_alive, tls=self._tls
        )
        greeting = Greeting(self._secret, self._introductions().own())
        try:
            answer = client.call("hello", (greeting.request(),), self._left_ms(ends_at_ms))
            return client, *greeting.accepted(answer)
        except (Unreachable, NotAuthenticated):
            client.close()
            raise
        except RequestError as error:
            client.close()
            if isinstance(error, RemoteError) and error.type == ApplicationError.PROTOCOL_ERROR:
                if port is Port.META:
                    self._introductions().note_format_conflict(address, MIXED_WITH_FORMAT_1)
                raise Unreachable(f"{client.name}: {MIXED_WITH_FORMAT_1}") from error
            raise Unreachable(f"{client.name}: no hello: {error.message}") from error
        except ClusterError:
            client.close()
            raise

    def _left_ms(self, ends_at_ms: int) -> int:
        return max(0, ends_at_ms - self._now_ms())
