"""Calls to one service of one node over one connection."""

import errno
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import cache, lru_cache
from threading import Lock
from time import monotonic, perf_counter
from typing import Any, NamedTuple

from iotdb_cluster.errors import MalformedInput, OutcomeUnknown, RequestError
from iotdb_cluster.pending import BlockingCall, Pending
from iotdb_cluster.protocol.rpc.channel import Channel
from iotdb_cluster.protocol.wire.codec import Codec
from iotdb_cluster.protocol.wire.header import Protocol
from iotdb_cluster.tls import Tls
from iotdb_cluster.types.disk import Bytes

CONNECT_TIMEOUT_MS = 5_000
ALIVE_TIMEOUT_MS = 2_000
"""The timeout of a liveness check. Even a busy node takes a connection and answers the smallest call within this time.
"""
FRESH_S = 1.0
"""How long other threads reuse the result of a liveness check."""
_NO_MACHINE = frozenset({errno.EHOSTUNREACH, errno.ENETUNREACH, errno.EHOSTDOWN})


@cache
def shared_codec() -> Codec:
    """Return the codec with default limits. All threads share it, so each struct is compiled once."""
    return Codec()


class BegunCall(NamedTuple):
    """A call that was sent without waiting. `unsent` is what the socket did not take, usually nothing."""

    method: str
    seqid: int
    unsent: Bytes
    begun_at_s: float


class ThriftClient(Channel):
    """A connection for one call at a time, used by one thread at a time.

    Calls raise `Unreachable` if they had no effect, and `OutcomeUnknown` if they may have had one. An error of the
    other side is a `RemoteError`. The first two close the connection, so that a late answer is not mistaken for the
    next call's.
    """

    __slots__ = ("_codec", "_seqid", "_service", "_unread", "protocol")

    def __init__(
        self,
        address: tuple[str, int],
        service: str,
        codec: Codec | None = None,
        *,
        connect_timeout_ms: int = CONNECT_TIMEOUT_MS,
        protocol: Protocol = Protocol.BINARY,
        is_alive: Callable[[str], bool] = lambda host: True,
        tls: Tls | None = None,
    ) -> None:
        self._codec = shared_codec() if codec is None else codec
        super().__init__(address, connect_timeout_ms, self._codec.limits.frame_bytes, is_alive, tls)
        self._service = service
        self._seqid = 0
        self._unread: Pending[Any] | None = None
        self.protocol = protocol

    def call(self, method: str, args: Sequence[Any], timeout_ms: int) -> Any:
        """Send a call and wait for its result. Sending and waiting each fail after `timeout_ms` without progress."""
        return self.receive(method, self.send(method, args, timeout_ms), timeout_ms)

    def start_call(self, method: str, args: Sequence[Any], timeout_ms: int) -> Pending[Any]:
        """Send a call, so that the other side can work meanwhile.

        The response is read when the result is awaited, or before the next call is sent.
        """
        seqid = self.send(method, args, timeout_ms)
        self._unread = BlockingCall(lambda: lambda _: self.receive(method, seqid, timeout_ms))
        return self._unread

    def begin_call(self, method: str, args: Sequence[Any]) -> BegunCall:
        """Send a call without waiting for the other side. `end_call` reports errors, and must follow."""
        begun_at_s = perf_counter()
        self._seqid = seqid = self._seqid % 0x7FFFFFFF + 1
        message = self._codec.encode_call(self._service, method, args, seqid=seqid, protocol=self.protocol)
        return BegunCall(method, seqid, self.begin_send(message), begun_at_s)

    def end_call(self, begun: BegunCall, timeout_ms: int, waited_ms: int = 0) -> Any:
        """Send the rest of a call, if there is any, and wait for the answer.

        `waited_ms` of the timeout have passed already. They count only if the whole call had been sent.
        """
        if not begun.unsent:
            return self.receive(begun.method, begun.seqid, timeout_ms, waited_ms)
        self.end_send(begun.unsent, timeout_ms)
        return self.receive(begun.method, begun.seqid, timeout_ms)

    def send(self, method: str, args: Sequence[Any], timeout_ms: int) -> int:
        """Send a call and return its sequence number."""
        if self._unread is not None:
            self._unread.block(None)
            self._unread = None
        self.check_open()
        begun = self.begin_call(method, args)
        if begun.unsent:
            self.end_send(begun.unsent, timeout_ms)
        return begun.seqid

    def receive(self, method: str, seqid: int, timeout_ms: int, waited_ms: int = 0) -> Any:
        return self.result_in(self.receive_frame(timeout_ms, waited_ms), method, seqid)

    def result_in(self, message: bytes, method: str, seqid: int) -> Any:
        """Decode the response to a call, and return its result or raise its error."""
        try:
            return self._codec.decode_reply(message, self._service, method, seqid)
        except MalformedInput as error:
            self.close()
            raise OutcomeUnknown(f"{self.name} gave an invalid answer to {method}: {error.message}") from error


@dataclass
class Liveness:
    """A check of whether a node still responds. Threads that ask at the same time share one call."""

    _address: tuple[str, int]
    _service: str
    _method: str
    """The method to call, which must need no arguments and no login."""
    _tls: Tls | None = None
    _round_trip_s: int = 0
    _lock: Lock = field(default_factory=Lock)
    _asked_at_s: float = -FRESH_S
    _is_alive: bool = True

    def __call__(self) -> bool:
        """Tell whether the node is alive. It counts as dead if two calls in a row get no response."""
        with self._lock:
            if monotonic() - self._asked_at_s >= FRESH_S:
                self._is_alive = self._answers() or self._answers()
                self._asked_at_s = monotonic()
            return self._is_alive

    def _answers(self) -> bool:
        """Call the node once, and tell whether it responds.

        A refusal counts as a response. So does a local error, because it says nothing about the other machine.
        """
        timeout_ms = ALIVE_TIMEOUT_MS // 2 + 2_000 * self._round_trip_s
        try:
            with ThriftClient(self._address, self._service, connect_timeout_ms=timeout_ms, tls=self._tls) as client:
                client.call(self._method, (), timeout_ms)
        except RequestError as error:
            cause = error.__context__
            return not (
                isinstance(cause, TimeoutError | BlockingIOError)
                or (isinstance(cause, OSError) and cause.errno in _NO_MACHINE)
            )
        return True


def liveness_at(
    address: tuple[str, int], service: str, method: str, tls: Tls | None, round_trip_s: float = 0.0
) -> Callable[[str], bool]:
    """Return a function that finds out whether the node at `address` still answers, given the IP address of its host.

    The node gets more time if the link to it has a long round trip.
    """
    named = tls and replace(tls, host=address[0])
    return lambda ip: _shared_liveness((ip, address[1]), service, method, named, round(round_trip_s))()


_shared_liveness = lru_cache(1024)(Liveness)
"""The `Liveness` that all connections to an address share."""
