"""Simulates a bad network link on loopback: a TCP relay with a rate limit and a delay, which can be cut."""

import queue
import socket
import threading
import time
from contextlib import suppress
from typing import Self

from iotdb_cluster.client.connections.failover import Address

PART_BYTES = 1_400
BUFFER_BYTES = 8 * 1024
"""The size of the relay's receive buffer under a rate limit.

The buffer is small, so that the relay accepts bytes no faster than it passes them on, and a sender sees its progress as
on a real link.
"""


class Link:
    """A TCP relay that forwards connections from its `address` to `target`.

    `kbit` limits the rate of each direction of a connection.
    """

    def __init__(self, target: Address, *, kbit: float | None = None, round_trip_s: float = 0.0) -> None:
        self.target = target
        self.sent_bytes = 0
        """The number of bytes that have been relayed to the target."""
        self.received_bytes = 0
        self._kbit = kbit
        self._delay_s = round_trip_s / 2
        self._is_up = True
        self._fails_after_bytes: int | None = None
        self._guard = threading.Lock()
        self._sockets: set[socket.socket] = set()
        self._listener = socket.create_server(("127.0.0.1", 0))
        if kbit is not None:
            self._listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER_BYTES)
        self.address: Address = self._listener.getsockname()
        threading.Thread(target=self._accept, name="link", daemon=True).start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.cut()
        _end(self._listener)

    def cut(self) -> None:
        """Close all connections, and close each new one until `restore` is called."""
        self._is_up = False
        self._end_connections()

    def restore(self) -> None:
        self._is_up = True

    def fail_after(self, count: int | None) -> None:
        """Make one connection fail, after `count` more bytes have passed the link in both directions together.

        None cancels a failure that has not happened yet.
        """
        self._fails_after_bytes = count

    def _end_connections(self) -> None:
        with self._guard:
            ended, self._sockets = self._sockets, set()
        for each in ended:
            _end(each)

    def _accept(self) -> None:
        with suppress(OSError):  # The listener was closed.
            while True:
                threading.Thread(target=self._connect, args=(self._listener.accept()[0],), daemon=True).start()

    def _connect(self, near: socket.socket) -> None:
        try:
            far = socket.create_connection(self.target)
        except OSError:
            _end(near)
            return
        with self._guard:
            self._sockets |= {near, far}
        if not self._is_up:
            self._end_connections()
            return
        for source, sink in ((near, far), (far, near)):
            under_way: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()
            threading.Thread(target=self._take, args=(source, under_way, source is near), daemon=True).start()
            threading.Thread(target=self._deliver, args=(under_way, sink, source), daemon=True).start()

    def _take(self, source: socket.socket, under_way: queue.SimpleQueue[tuple[float, bytes]], is_sent: bool) -> None:
        free_at_s = 0.0
        with suppress(OSError):  # An ended connection is passed on like its last bytes.
            source.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while part := source.recv(1 << 20 if self._kbit is None else PART_BYTES):
                passed = self._passed(part, is_sent)
                if self._kbit is not None:
                    free_at_s = max(free_at_s, time.monotonic() - 0.1) + len(passed) / (self._kbit * 125)
                    time.sleep(max(0.0, free_at_s - time.monotonic()))
                if passed:
                    under_way.put((time.monotonic() + self._delay_s, passed))
                if len(passed) < len(part):
                    break
        under_way.put((time.monotonic() + self._delay_s, b""))

    def _passed(self, part: bytes, is_sent: bool) -> bytes:
        """Count a chunk of data, and return those of its bytes that get through before the link fails."""
        with self._guard:
            if (left := self._fails_after_bytes) is not None:
                self._fails_after_bytes = left - len(part) if left >= len(part) else None
                part = part[:left]
            if is_sent:
                self.sent_bytes += len(part)
            else:
                self.received_bytes += len(part)
        return part

    def _deliver(
        self, under_way: queue.SimpleQueue[tuple[float, bytes]], sink: socket.socket, source: socket.socket
    ) -> None:
        with suppress(OSError):  # The other direction has ended the connection.
            while True:
                arrives_at_s, part = under_way.get()
                time.sleep(max(0.0, arrives_at_s - time.monotonic()))
                if not part:
                    break
                sink.sendall(part)
        with self._guard:
            self._sockets -= {sink, source}
        _end(sink)
        _end(source)


def _end(sock: socket.socket) -> None:
    with suppress(OSError):  # It has ended already.
        sock.shutdown(socket.SHUT_RDWR)
    sock.close()
