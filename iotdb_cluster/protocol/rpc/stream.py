"""The only code that reads from a socket of the Thrift ports and the PostgreSQL port, or writes to one.

It also encrypts. On other systems than Linux, `PortableStream` replaces its system calls.
"""

import select
import socket
import ssl
import struct
import sys
import time
from contextlib import suppress
from math import inf
from typing import Any

from iotdb_cluster.protocol.rpc.patience import Patience
from iotdb_cluster.tls import ALERT, HANDSHAKE
from iotdb_cluster.types.disk import Bytes
from iotdb_cluster.types.identity import is_same_machine

if sys.platform == "linux":
    import fcntl
    import termios

FIRST_READ_BYTES = 16 * 1024
"""The size of the first read of a message. Most messages are smaller, so one `recv` is enough."""

LARGE_READ_BYTES = 4 * 1024 * 1024
"""The size of the parts in which larger messages are received."""

JOIN_BYTES = 64 * 1024
"""The size up to which a message is copied behind its length prefix, so that one system call sends both."""

AT_ONCE = 0.0
"""A deadline that is always over."""

POLL_S = 0.5
"""How often a thread that waits for a slow transfer checks whether the transfer has made progress."""

RECORD_BYTES = 16 * 1024
"""The most that TLS puts into one record."""

TLS_PART_BYTES = 256 * 1024
"""The most bytes that are passed to TLS at a time, because its buffers never shrink."""


class PlainAnswer(OSError):
    """The other side has answered a handshake in plain text."""


class Stream:
    """A connected socket. One thread at a time uses it; others may call `shut_down` and `has_hung_up`.

    Deadlines are times of `time.monotonic`. An operation that would wait beyond its deadline raises `BlockingIOError`.
    Other failures are `OSError`s, too. TLS works on buffers in memory, so the socket keeps its flags and timeouts.
    """

    __slots__ = ("_incoming", "_outgoing", "_received_bytes", "_timeouts_ms", "_tls", "_undelivered_bytes", "socket")

    def __init__(self, sock: socket.socket) -> None:
        self.socket = sock
        self._timeouts_ms = {socket.SO_RCVTIMEO: 0, socket.SO_SNDTIMEO: 0}
        self._tls: ssl.SSLObject | None = None
        self._received_bytes = 0
        """The total bytes received from the socket. With TLS, this grows before a record is complete."""
        self._undelivered_bytes = 0
        """How much of the last message had not reached the other machine at the last `count_delivered`."""

    def tune(self) -> None:
        """Set the socket to send small messages immediately, and to notice within two minutes if the other machine is
        gone while the connection is idle. That can take longer on systems that lack some of the keepalive options.
        """
        self.socket.settimeout(None)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option, value in (("TCP_KEEPIDLE", 60), ("TCP_KEEPINTVL", 10), ("TCP_KEEPCNT", 6)):
            with suppress(AttributeError, OSError):  # macOS and older releases of Windows lack some of these.
                self.socket.setsockopt(socket.IPPROTO_TCP, getattr(socket, option), value)

    def start_tls(self, context: ssl.SSLContext, host: str | None, ends_at_s: float) -> dict[str, Any] | None:
        """Make the TLS handshake, as the caller of `host` or else as the listener.

        Returns the other side's certificate.
        """
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        tls = context.wrap_bio(self._incoming, self._outgoing, server_side=host is None, server_hostname=host)
        is_first = True
        while True:
            try:
                with suppress(ssl.SSLWantReadError):
                    tls.do_handshake()
                    self._tls = tls
                    return tls.getpeercert()
            finally:
                with suppress(OSError):  # the next receive meets it again
                    self.end_send(self._outgoing.read(), ends_at_s)  # after a failure, this tells the other side why
            if not (received := self._receive(RECORD_BYTES, ends_at_s)):
                raise ConnectionAbortedError("the other side closed the connection during the handshake")
            if is_first and received[:1] not in (HANDSHAKE, ALERT):
                raise PlainAnswer("this port speaks plain text; see client_tls and peer_tls of the node")
            is_first = False
            self._incoming.write(received)

    def receive(self, max_bytes: int, ends_at_s: float = inf, *, expects_all: bool = False) -> bytes:
        """Receive at most `max_bytes`; empty if the other side has ended. `expects_all` saves system calls."""
        if self._tls is None:
            return self._receive(max_bytes, ends_at_s, socket.MSG_WAITALL if expects_all else 0)
        while (plain := self._decrypt(self._tls, max_bytes)) is None:
            if not (received := self._receive(min(max_bytes + RECORD_BYTES, TLS_PART_BYTES), ends_at_s)):
                return b""
            self._incoming.write(received)
        return plain

    def receive_patiently(self, max_bytes: int, patience: Patience, *, expects_all: bool = False) -> bytes:
        """Receive like `receive`, but keep waiting for as long as bytes keep coming."""
        while True:
            try:
                return self.poll(max_bytes, patience, patience.ends_at_s, expects_all=expects_all)
            except BlockingIOError:
                if patience.is_over:
                    raise

    def poll(self, max_bytes: int, patience: Patience, ends_at_s: float, *, expects_all: bool = False) -> bytes:
        """Receive like `receive`, for at most `POLL_S`.

        What has arrived counts as progress, even if it is only a part of a TLS record.
        """
        before = self._received_bytes
        try:
            return self.receive(max_bytes, min(ends_at_s, time.monotonic() + POLL_S), expects_all=expects_all)
        finally:
            patience.count(self._received_bytes - before)

    def peek(self, ends_at_s: float = inf) -> bytes:
        """Return the next byte on the socket without consuming it. The result is empty if the other side has ended."""
        return self._receive(1, ends_at_s, socket.MSG_PEEK)

    def begin_send(self, prefix: bytes, message: bytes) -> Bytes:
        """Send what the socket takes without waiting. Return the rest for `end_send`, also after an error."""
        if self._tls is not None:
            prefix, message = b"", self._encrypt(self._tls, prefix + message)
        self._undelivered_bytes = len(prefix) + len(message)
        try:
            if len(message) > JOIN_BYTES:
                sent = self.socket.sendmsg((prefix, message), (), socket.MSG_DONTWAIT)
                if sent >= len(prefix):
                    return memoryview(message)[sent - len(prefix) :]
            else:
                sent = self.socket.send(prefix + message, socket.MSG_DONTWAIT)
        except OSError:
            sent = 0  # `end_send` meets it again
        return b"" if sent == len(prefix) + len(message) else memoryview(prefix + message)[sent:]

    def end_send(self, rest: Bytes, ends_at_s: float) -> None:
        """Send what `begin_send` has left."""
        while rest:
            rest = rest[self._send(rest, ends_at_s) :]

    def end_send_patiently(self, rest: Bytes, patience: Patience) -> None:
        """Send the rest like `end_send`, but keep waiting for as long as the other side keeps taking bytes.

        The kernel wakes a sender only when much of its buffer is free, which can take a minute on a slow link. A new
        call takes whatever is free.
        """
        while rest:
            poll_at_s = min(patience.ends_at_s, time.monotonic() + POLL_S)
            with suppress(BlockingIOError):
                rest = rest[self._send(rest, poll_at_s) :]
            self.count_delivered(patience, len(rest))
            if rest and patience.is_over:
                raise BlockingIOError("the other side takes no more bytes")

    def count_delivered(self, patience: Patience, unsent_bytes: int = 0) -> None:
        """Count the bytes of the last message that have reached the other machine since the last count.

        What the own kernel has taken proves nothing: it takes megabytes at once, however slow the link is.
        """
        before = self._undelivered_bytes
        self._undelivered_bytes = unsent_bytes + self._unacknowledged_bytes()
        patience.count(max(0, before - self._undelivered_bytes))

    def _unacknowledged_bytes(self) -> int:
        """Return how much of what was sent has not reached the other machine yet. 0 if the system does not tell."""
        try:
            return int(struct.unpack("i", fcntl.ioctl(self.socket, termios.TIOCOUTQ, bytes(4)))[0])
        except OSError:
            return 0

    def linger(self, ends_at_s: float) -> None:
        """Stop sending, and discard what still arrives until the other side ends or the deadline passes.

        Closing a socket with unread bytes would discard our answer.
        """
        self.shut_down(socket.SHUT_WR)
        with suppress(OSError):
            while time.monotonic() < ends_at_s and self._receive(1 << 20, ends_at_s):
                pass

    def is_from_this_machine(self) -> bool:
        """Tell whether the other side is on this machine. The result is False once the connection is lost."""
        try:
            return is_same_machine(self.socket.getpeername()[0], self.socket.getsockname()[0])
        except OSError:
            return False

    def has_hung_up(self) -> bool:
        """Tell whether either side has closed the connection, even if some received bytes are unread."""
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
        self._tls = None

    def _send(self, data: Bytes, ends_at_s: float) -> int:
        return self.socket.send(data, self._limit(socket.SO_SNDTIMEO, ends_at_s))

    def _receive(self, max_bytes: int, ends_at_s: float, flags: int = 0) -> bytes:
        received = self.socket.recv(max_bytes, flags | self._limit(socket.SO_RCVTIMEO, ends_at_s))
        self._received_bytes += len(received)
        return received

    def _encrypt(self, tls: ssl.SSLObject, plain: bytes) -> bytes:
        parts = []
        for start in range(0, len(plain), TLS_PART_BYTES):
            tls.write(memoryview(plain)[start : start + TLS_PART_BYTES])
            parts.append(self._outgoing.read())
        return b"".join(parts)

    def _decrypt(self, tls: ssl.SSLObject, max_bytes: int) -> bytes | None:
        """Decrypt the complete records that have arrived.

        Return None if there are none, and no bytes if the other side has ended.
        """
        parts: list[bytes] = []
        with suppress(ssl.SSLWantReadError):
            while max_bytes and (self._incoming.pending or tls.pending()) and parts[-1:] != [b""]:
                parts.append(tls.read(min(max_bytes, RECORD_BYTES)))
                max_bytes -= len(parts[-1])
        return b"".join(parts) if parts else None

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
