"""The only code that reads from a socket of the Thrift ports, or writes to one."""

import select
import socket
import struct
import time
from contextlib import suppress
from math import inf

from iotdb_cluster.types.disk import Bytes

FIRST_READ_BYTES = 16 * 1024
"""Most messages are smaller, so one `recv` is enough."""

LARGE_READ_BYTES = 4 * 1024 * 1024
"""Larger messages are received in parts of this size."""

JOIN_BYTES = 64 * 1024
"""Smaller messages are copied after their length, so that one system call sends both."""

AT_ONCE = 0.0
"""A deadline that is always over."""


class Stream:
    """A connected socket. One thread at a time uses it; others may call `shut_down` and `has_hung_up`.

    Deadlines are times of `time.monotonic`. An operation that would wait beyond its deadline raises `BlockingIOError`.
    Other failures are `OSError`s, too.
    """

    __slots__ = ("_timeouts_ms", "socket")

    def __init__(self, sock: socket.socket) -> None:
        self.socket = sock
        self._timeouts_ms = {socket.SO_RCVTIMEO: 0, socket.SO_SNDTIMEO: 0}

    def tune(self) -> None:
        """Send small messages immediately, and notice within two minutes if the other machine is gone."""
        self.socket.settimeout(None)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option, value in (("TCP_KEEPIDLE", 60), ("TCP_KEEPINTVL", 10), ("TCP_KEEPCNT", 6)):
            if hasattr(socket, option):
                self.socket.setsockopt(socket.IPPROTO_TCP, getattr(socket, option), value)

    def receive(self, max_bytes: int, ends_at_s: float = inf, *, expects_all: bool = False) -> bytes:
        """Receive at most `max_bytes`; empty if the other side has ended. `expects_all` saves system calls."""
        flags = self._limit(socket.SO_RCVTIMEO, ends_at_s)
        return self.socket.recv(max_bytes, flags or (socket.MSG_WAITALL if expects_all else 0))

    def peek(self, ends_at_s: float = inf) -> bytes:
        """The next byte on the socket, which stays there. Empty if the other side has ended."""
        return self.socket.recv(1, self._limit(socket.SO_RCVTIMEO, ends_at_s) | socket.MSG_PEEK)

    def begin_send(self, prefix: bytes, message: bytes) -> Bytes:
        """Send what the socket takes without waiting. Return the rest for `end_send`, also after an error."""
        sent = 0
        with suppress(OSError):  # `end_send` meets it again
            if len(message) > JOIN_BYTES:
                sent = self.socket.sendmsg((prefix, message), (), socket.MSG_DONTWAIT)
                if sent >= len(prefix):
                    return memoryview(message)[sent - len(prefix) :]
            else:
                sent = self.socket.send(prefix + message, socket.MSG_DONTWAIT)
        return b"" if sent == len(prefix) + len(message) else memoryview(prefix + message)[sent:]

    def end_send(self, rest: Bytes, ends_at_s: float) -> None:
        """Send what `begin_send` has left."""
        while rest:
            rest = rest[self.socket.send(rest, self._limit(socket.SO_SNDTIMEO, ends_at_s)) :]

    def linger(self, ends_at_s: float) -> None:
        """End this side, and discard what still comes. Closing a socket with unread bytes would discard our answer."""
        self.shut_down(socket.SHUT_WR)
        with suppress(OSError):
            while time.monotonic() < ends_at_s and self.peek(ends_at_s):
                self.socket.recv(1 << 20)

    def has_hung_up(self) -> bool:
        """True if the other side has ended, even if some of its bytes are unread."""
        if (descriptor := self.socket.fileno()) < 0:
            return True
        poll = select.poll()
        poll.register(descriptor, select.POLLRDHUP)
        return bool(poll.poll(0))

    def shut_down(self, how: int = socket.SHUT_RDWR) -> None:
        """Shut the connection down and wake up blocked threads, unless it is closed already."""
        with suppress(OSError):
            self.socket.shutdown(how)

    def close(self) -> None:
        self.socket.close()

    def _limit(self, option: int, ends_at_s: float) -> int:
        """Make the next receive (`SO_RCVTIMEO`) or send (`SO_SNDTIMEO`) end by a deadline. Returns its flags.

        Python's `settimeout` would need another system call for each of them. The kernel's timeout stays as it is if it
        is at most a tenth too long.
        """
        timeout_ms = 0
        if ends_at_s != inf and (timeout_ms := int((ends_at_s - time.monotonic()) * 1000)) <= 0:
            return socket.MSG_DONTWAIT
        if not timeout_ms <= self._timeouts_ms[option] <= timeout_ms * 1.1:
            seconds, rest_ms = divmod(timeout_ms, 1000)
            self.socket.setsockopt(socket.SOL_SOCKET, option, struct.pack("@ll", seconds, rest_ms * 1000))
            self._timeouts_ms[option] = timeout_ms
        return 0
