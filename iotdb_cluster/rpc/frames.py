"""Splits the bytes of a connection into messages, within limits of size and time."""

import socket
import time
from dataclasses import dataclass
from typing import Protocol

from iotdb_cluster.errors import ClusterError, MalformedInput
from iotdb_cluster.rpc.channel import FIRST_READ_BYTES, LARGE_READ_BYTES, set_timeout
from iotdb_cluster.settings import MIB, Settings
from iotdb_cluster.wire.header import Protocol as ThriftProtocol
from iotdb_cluster.wire.limits import Limits
from iotdb_cluster.wire.scanner import MessageScanner

FIRST_READ_MAX_BYTES = 256 * 1024
"""A connection that waits for a message reserves at most so much memory."""

HEAD_BYTES = 512
"""How much of a refused message is kept to identify its call."""

HEAD_TIMEOUT_MS = 200
"""How long to wait for these bytes."""


@dataclass(frozen=True, slots=True)
class TransportLimits:
    """Limits of one port."""

    connection_max_count: int = 1024
    """Connections served at the same time. Each needs a thread."""
    frame_max_bytes: int = 64 * MIB
    """Limit for calls and answers."""
    frame_timeout_ms: int = 20_000
    """From the first to the last byte of a message. Between messages there is no limit."""
    send_timeout_ms: int = 20_000
    """How long a caller may take to read an answer."""
    refusal_max_count: int = 64
    """Connections above the limit that wait for their refusal. If there are more, the oldest is closed."""
    refusal_timeout_ms: int = 5_000
    """How long such a connection may take to send its first call."""

    @classmethod
    def of(cls, settings: Settings) -> "TransportLimits":
        return cls(
            connection_max_count=settings.max_concurrent_client_num,
            frame_max_bytes=settings.frame_max_mb * MIB,
            frame_timeout_ms=settings.frame_timeout_ms,
            send_timeout_ms=settings.send_timeout_ms,
        )


class MessageRefused(ClusterError):
    """The bytes are no valid message, so the connection must end. `head` is the beginning of the message."""

    def __init__(self, message: str, head: bytes = b"") -> None:
        super().__init__(message)
        self.message = message
        self.head = head


class ReceiveBuffer:
    """Receives from a blocking socket and buffers surplus bytes."""

    __slots__ = ("_socket", "buffer", "read_bytes")

    def __init__(self, sock: socket.socket) -> None:
        self._socket = sock
        self.buffer = b""
        self.read_bytes = FIRST_READ_BYTES
        """How much `fill` asks for."""

    def fill(self) -> bool:
        """Wait without a limit for more bytes. False if the other side has ended."""
        received = self._socket.recv(self.read_bytes)
        self.buffer += received
        return bool(received)

    def fill_until(self, length: int, ends_at_s: float) -> bool:
        """Receive until the buffer has `length` bytes. False if the other side ends or the time is over.

        Memory grows with received data, not with the announced length.
        """
        parts = [self.buffer]
        missing = length - len(self.buffer)
        try:
            while missing > 0:
                left_ms = int((ends_at_s - time.monotonic()) * 1000)
                if left_ms <= 0:
                    return False
                set_timeout(self._socket, socket.SO_RCVTIMEO, left_ms)
                part = self._socket.recv(min(missing, LARGE_READ_BYTES), socket.MSG_WAITALL)
                if not part:
                    return False
                parts.append(part)
                missing -= len(part)
        except BlockingIOError:
            return False
        finally:
            set_timeout(self._socket, socket.SO_RCVTIMEO, 0)
            self.buffer = b"".join(parts)
        return True

    def receive(self, max_bytes: int, ends_at_s: float) -> bytes:
        """Receive at most `max_bytes`. Empty if the other side ends or the time is over."""
        left_ms = int((ends_at_s - time.monotonic()) * 1000)
        if left_ms <= 0:
            return b""
        set_timeout(self._socket, socket.SO_RCVTIMEO, left_ms)
        try:
            return self._socket.recv(max_bytes)
        except BlockingIOError:
            return b""
        finally:
            set_timeout(self._socket, socket.SO_RCVTIMEO, 0)


class Messages(Protocol):
    """A way to split a connection into messages."""

    def read(self) -> bytes | None:
        """The next message; None if the other side has ended. Raises `MessageRefused`."""

    def prefix(self, message: bytes) -> bytes:
        """The bytes to send before a message."""


class FramedMessages:
    """Thrift's framed transport: each message follows its length, an i32."""

    __slots__ = ("_incoming", "_max_bytes", "_timeout_s")

    def __init__(self, incoming: ReceiveBuffer, limits: TransportLimits) -> None:
        self._incoming = incoming
        self._max_bytes = limits.frame_max_bytes
        self._timeout_s = limits.frame_timeout_ms / 1000

    def read(self) -> bytes | None:
        incoming = self._incoming
        if not incoming.buffer and not incoming.fill():
            return None
        ends_at_s = 0.0
        if len(incoming.buffer) < 4:
            ends_at_s = time.monotonic() + self._timeout_s
            if not incoming.fill_until(4, ends_at_s):
                raise MessageRefused(f"the length of a frame was cut off or took longer than {self._timeout_s} s")
        buffer = incoming.buffer
        length = int.from_bytes(buffer[:4], "big", signed=True)
        end = 4 + length
        if not 0 < length <= self._max_bytes:
            raise self._refusal(length)
        # The next message is usually similar. Then one system call receives it.
        incoming.read_bytes = min(end + FIRST_READ_BYTES, FIRST_READ_MAX_BYTES)
        if len(buffer) < end:
            # Drop the length first: cutting it off later would copy the whole message.
            incoming.buffer = buffer[4:]
            if not incoming.fill_until(length, ends_at_s or time.monotonic() + self._timeout_s):
                came = len(incoming.buffer)
                raise MessageRefused(
                    f"a frame of {length} bytes was cut off after {came} or took longer than {self._timeout_s} s",
                    incoming.buffer[:HEAD_BYTES],
                )
            message, incoming.buffer = incoming.buffer, b""
            return message
        incoming.buffer = buffer[end:]
        return buffer[4:end]

    def prefix(self, message: bytes) -> bytes:
        return len(message).to_bytes(4, "big")

    def _refusal(self, length: int) -> MessageRefused:
        """Explain an invalid length. Wait briefly for the bytes that identify the call."""
        if length > 0 and len(self._incoming.buffer) < HEAD_BYTES:
            self._incoming.fill_until(min(4 + length, HEAD_BYTES), time.monotonic() + HEAD_TIMEOUT_MS / 1000)
        head = self._incoming.buffer[4 : 4 + HEAD_BYTES]
        if length <= 0:
            return MessageRefused(f"this port uses the framed transport: no frame has {length} bytes", head)
        return MessageRefused(f"a frame of {length} bytes is above the limit of {self._max_bytes}", head)


class PlainMessages:
    """Messages without frames. A scanner finds the end of each."""

    __slots__ = ("_buffer", "_incoming", "_scanner", "_timeout_s")

    def __init__(self, incoming: ReceiveBuffer, limits: TransportLimits, wire_limits: Limits) -> None:
        self._incoming = incoming
        self._buffer = bytearray()
        self._scanner = MessageScanner(wire_limits)
        self._timeout_s = limits.frame_timeout_ms / 1000

    def read(self) -> bytes | None:
        buffer, incoming = self._buffer, self._incoming
        if not buffer and not incoming.buffer and not incoming.fill():
            return None
        buffer += incoming.buffer
        incoming.buffer = b""
        ends_at_s = time.monotonic() + self._timeout_s
        while True:
            try:
                length = self._scanner.scan(buffer)
            except MalformedInput as error:
                raise MessageRefused(error.message, bytes(buffer[:HEAD_BYTES])) from error
            if length is not None:
                message = bytes(buffer[:length])
                del buffer[:length]
                return message
            received = incoming.receive(
                LARGE_READ_BYTES if len(buffer) > FIRST_READ_BYTES else FIRST_READ_BYTES, ends_at_s
            )
            if not received:
                raise MessageRefused(
                    f"a message was cut off after {len(buffer)} bytes or took longer than {self._timeout_s} s",
                    bytes(buffer[:HEAD_BYTES]),
                )
            buffer += received

    def prefix(self, message: bytes) -> bytes:
        return b""


def is_plain(first_bytes: bytes) -> bool:
    """True if a connection uses no frames. No valid frame length begins with the first byte of a message."""
    return first_bytes[:1] in _PLAIN_STARTS


_PLAIN_STARTS = (bytes((ThriftProtocol.BINARY,)), bytes((ThriftProtocol.COMPACT,)))


def open_messages(incoming: ReceiveBuffer, limits: TransportLimits, plain: Limits | None) -> Messages:
    """Detect frames by the first byte of a connection.

    `plain` has the limits of messages without frames, or is None if this port requires frames.
    """
    if plain is not None and (incoming.buffer or incoming.fill()) and is_plain(incoming.buffer):
        return PlainMessages(incoming, limits, plain)
    return FramedMessages(incoming, limits)
