"""A client's connection on Windows and macOS, which lack some of the calls that make `Stream` fast on Linux."""

import socket
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from math import inf

from iotdb_cluster.protocol.rpc.stream import AT_ONCE, Stream
from iotdb_cluster.types.disk import Bytes

SEND_BYTES = 64 * 1024
"""The size of the parts in which a message is sent.

Windows takes a buffer of any size at once. Only smaller parts show whether a slow link makes progress.
"""


class PortableStream(Stream):
    """A `Stream` that keeps its deadlines with Python's socket timeouts, which cost additional system calls."""

    __slots__ = ()

    def begin_send(self, prefix: bytes, message: bytes) -> Bytes:
        frame = prefix + message
        rest = memoryview(frame if self._tls is None else self._encrypt(self._tls, frame))
        self._undelivered_bytes = len(rest)
        with suppress(OSError):  # `end_send` meets it again
            while rest:
                rest = rest[self._send(rest, AT_ONCE) :]
        return rest

    def _send(self, data: Bytes, ends_at_s: float) -> int:
        with self._until(ends_at_s):
            return self.socket.send(data[:SEND_BYTES])

    def _receive(self, max_bytes: int, ends_at_s: float, flags: int = 0) -> bytes:
        with self._until(ends_at_s):
            # Windows refuses MSG_WAITALL on a socket with a timeout.
            received = self.socket.recv(max_bytes, flags & socket.MSG_PEEK)
        self._received_bytes += len(received)
        return received

    def _unacknowledged_bytes(self) -> int:
        return 0

    @contextmanager
    def _until(self, ends_at_s: float) -> Iterator[None]:
        self.socket.settimeout(None if ends_at_s == inf else max(0.0, ends_at_s - time.monotonic()))
        try:
            yield
        except TimeoutError as error:
            if error.errno is not None:
                raise  # The system has given the connection up.
            raise BlockingIOError("the deadline has passed") from None


ClientStream: type[Stream] = Stream if sys.platform == "linux" else PortableStream
