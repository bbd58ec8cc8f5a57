"""Calls to one service of one node over one connection."""

import errno
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import cache, lru_cache
from threading import Lock
from time import monotonic, perf_counter
from typing import Any, NamedTuple

from iotdb_cluster.errors import MalformedInput, OutcomeUnknown, RequestError
from iotdb_cluster.rpc.channel import Channel
from iotdb_cluster.tls import Tls
from iotdb_cluster.types.disk import Bytes
from iotdb_cluster.wire.codec import Codec
from iotdb_cluster.wire.header import Protocol

CONNECT_TIMEOUT_MS = 5_000
ALIVE_TIMEOUT_MS = 2_000
"""Even a busy node takes a connection and answers the smallest call within this time."""
FRESH_S = 1.0
"""For so long, other threads use what one has found out."""
_NO_MACHINE = frozenset({errno.EHOSTUNREACH, errno.ENETUNREACH, errno.EHOSTDOWN})


@cache
def shared_codec() -> Codec:
    """The codec with default limits. All threads share it, so each struct is compiled once."""
    return Codec()


class BegunCall(NamedTuple):
    """A call that was sent without waiting. `unsent` is what the socket did not take, usually nothing."""

    method: str
    seqid: int
    unsent: Bytes
    begun_at_s: float


class SentCall:
    """A call that was sent. Its answer is read by `result`, or before the connection sends another call."""

    __slots__ = ("_error", "_receive", "_result")

    def __init__(self, receive: Callable[[], Any]) -> None:
        self._receive: Callable[[], Any] | None = receive
        self._result: Any = None
        self._error: RequestError | None = None

    def read_answer(self) -> None:
        """Read the answer or the error, unless that has been done."""
        receive, self._receive = self._receive, None
        if receive is not None:
            try:
                self._result = receive()
            except RequestError as error:
                self._error = error

    def result(self) -> Any:
        """Return the answer, or raise what `call` would have raised."""
        self.read_answer()
        if self._error is not None:
            raise self._error
        return self._result


class ThriftClient:
    """A connection for one call at a time, used by one thread at a time.

    Calls raise `Unreachable` if they had no effect, and `OutcomeUnknown` if they may have had one. An error of the
    other side is a `RemoteError`. The first two close the connection, so that a late answer is not mistaken for the
    next call's.
    """

    __slots__ = ("_channel", "_codec", "_seqid", "_service", "_unread", "protocol")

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
        """`is_alive` is called now and then while an answer is missing. If it returns false, the call ends.

        It gets the IP address of the other side; see `liveness_at`.
        """
        self._codec = shared_codec() if codec is None else codec
        self._channel = Channel(
            address, connect_timeout_ms, frame_max_bytes=self._codec.limits.frame_bytes, is_alive=is_alive, tls=tls
        )
        self._service = service
        self._seqid = 0
        self._unread: SentCall | None = None
        self.protocol = protocol

    @property
    def name(self) -> str:
        """Host and port of the other side."""
        return self._channel.name

    @property
    def descriptor(self) -> int:
        """The file descriptor, to wait for an answer; -1 once it is closed."""
        return self._channel.descriptor

    @property
    def is_open(self) -> bool:
        """False after an error of the connection."""
        return self._channel.is_open

    @property
    def is_usable(self) -> bool:
        """False if the connection is known to be closed. This makes no call."""
        return not self._channel.is_stale()

    def call(self, method: str, args: Sequence[Any], timeout_ms: int) -> Any:
        """Send a call and wait for its result, each for at most `timeout_ms`."""
        if self._unread is not None:
            self._unread.read_answer()
            self._unread = None
        return self.receive(method, self.send(method, args, timeout_ms), timeout_ms)

    def start_call(self, method: str, args: Sequence[Any], timeout_ms: int) -> SentCall:
        """Send a call and read its answer later, so that the other side can work meanwhile."""
        if self._unread is not None:
            self._unread.read_answer()
        seqid = self.send(method, args, timeout_ms)
        self._unread = SentCall(lambda: self.receive(method, seqid, timeout_ms))
        return self._unread

    def begin_call(self, method: str, args: Sequence[Any]) -> BegunCall:
        """Send a call without waiting for the other side. `end_call` reports errors, and must follow."""
        begun_at_s = perf_counter()
        self._seqid = seqid = self._seqid % 0x7FFFFFFF + 1
        message = self._codec.encode_call(self._service, method, args, seqid=seqid, protocol=self.protocol)
        return BegunCall(method, seqid, self._channel.begin_send(message), begun_at_s)

    def end_call(self, begun: BegunCall, timeout_ms: int) -> Any:
        """Wait for the answer to a call."""
        if begun.unsent:
            self._channel.end_send(begun.unsent, timeout_ms)
        return self.receive(begun.method, begun.seqid, timeout_ms)

    def send(self, method: str, args: Sequence[Any], timeout_ms: int) -> int:
        """Send a call and return its sequence number."""
        self._seqid = seqid = self._seqid % 0x7FFFFFFF + 1
        message = self._codec.encode_call(self._service, method, args, seqid=seqid, protocol=self.protocol)
        self._channel.send(message, timeout_ms)
        return seqid

    def receive(self, method: str, seqid: int, timeout_ms: int) -> Any:
        message = self._channel.receive(timeout_ms)
        try:
            return self._codec.decode_reply(message, self._service, method, seqid)
        except MalformedInput as error:
            self.close()
            raise OutcomeUnknown(f"{self.name} gave an invalid answer to {method}: {error.message}") from error

    def interrupt(self) -> None:
        """Make a blocked send or receive fail immediately. Callable from any thread."""
        self._channel.interrupt()

    def close(self) -> None:
        self._channel.close()


class Liveness:
    """Finds out whether a node still answers. Threads that ask at the same time share one call."""

    def __init__(self, address: tuple[str, int], service: str, method: str, tls: Tls | None = None) -> None:
        """`method` needs no arguments and no login."""
        self._address = address
        self._service = service
        self._method = method
        self._tls = tls
        self._lock = Lock()
        self._asked_at_s = -FRESH_S
        self._is_alive = True

    def __call__(self) -> bool:
        """False if the node gave no answer twice."""
        with self._lock:
            if monotonic() - self._asked_at_s >= FRESH_S:
                self._is_alive = self._answers() or self._answers()
                self._asked_at_s = monotonic()
            return self._is_alive

    def _answers(self) -> bool:
        """Also a refusal is an answer. An error of this machine says nothing about the other one."""
        client = None
        try:
            client = ThriftClient(self._address, self._service, connect_timeout_ms=ALIVE_TIMEOUT_MS // 2, tls=self._tls)
            client.call(self._method, (), ALIVE_TIMEOUT_MS // 2)
        except RequestError as error:
            cause = error.__context__
            return not (
                isinstance(cause, TimeoutError | BlockingIOError)
                or (isinstance(cause, OSError) and cause.errno in _NO_MACHINE)
            )
        finally:
            if client is not None:
                client.close()
        return True


def liveness_at(address: tuple[str, int], service: str, method: str, tls: Tls | None) -> Callable[[str], bool]:
    """A function that finds out whether the node at `address` still answers, given the IP address of its host."""
    named = tls and replace(tls, host=address[0])
    return lambda ip: _shared_liveness((ip, address[1]), service, method, named)()


_shared_liveness = lru_cache(1024)(Liveness)
"""The `Liveness` that all connections to an address share."""
