"""Sends and receives whole protocol messages over one connection, within limits on size and time."""

import socket
import ssl
import time
from typing import NamedTuple

from iotdb_cluster.protocol.postgres.errors import PgError, SqlState
from iotdb_cluster.protocol.postgres.messages import Body, int32
from iotdb_cluster.protocol.rpc.stream import Stream

LENGTH_BYTES = 4
RECEIVE_BYTES = 64 * 1024
SEND_BYTES = 64 * 1024
"""The size of the send buffer. Messages are collected until they reach this size, or until `flush`."""


class Message(NamedTuple):
    kind: bytes
    body: Body


class Channel:
    """A buffered connection that carries protocol messages, for use by one thread.

    Its methods raise `ConnectionError` if the other side has closed the connection, and `BlockingIOError` after a
    deadline. Deadlines are values of `time.monotonic`. A `PgError` means that the connection cannot continue.
    """

    def __init__(self, stream: Stream, send_timeout_s: float) -> None:
        self.stream = stream
        self._send_timeout_s = send_timeout_s
        self._received = bytearray()
        self._unsent = bytearray()
        self._is_waiting_to_send = False

    def wake_up(self) -> None:
        """Interrupt the current and all later waits for the other side of the connection.

        Any thread may call this. An error can still be sent afterwards, unless sending had stalled.
        """
        self._send_timeout_s = 0.0
        self.stream.shut_down(socket.SHUT_RDWR if self._is_waiting_to_send else socket.SHUT_RD)

    def start_tls(self, context: ssl.SSLContext, host: str | None, ends_at_s: float) -> None:
        # A third party could have added these bytes. They must not count as encrypted.
        if self._received:
            raise PgError(SqlState.PROTOCOL_VIOLATION, "received unencrypted data after the request for TLS")
        self.stream.start_tls(context, host, ends_at_s)

    def wait(self, ends_at_s: float) -> None:
        """Wait until the next message begins to arrive. If the deadline passes here, no data is lost."""
        self._fill(1, ends_at_s)

    def receive(self, max_bytes: int, ends_at_s: float) -> Message:
        return Message(self.receive_bytes(1, ends_at_s), self.receive_body(max_bytes, ends_at_s))

    def receive_body(self, max_bytes: int, ends_at_s: float) -> Body:
        size = int.from_bytes(self.receive_bytes(LENGTH_BYTES, ends_at_s)) - LENGTH_BYTES
        if size < 0:
            raise PgError(SqlState.PROTOCOL_VIOLATION, "a message has an invalid length")
        if size > max_bytes:
            text = f"a message has {size} bytes, and the limit is {max_bytes}: send shorter statements and parameters"
            raise PgError(SqlState.PROGRAM_LIMIT_EXCEEDED, text)
        return Body(self.receive_bytes(size, ends_at_s))

    def receive_bytes(self, size: int, ends_at_s: float) -> bytes:
        self._fill(size, ends_at_s)
        data = bytes(self._received[:size])
        del self._received[:size]
        return data

    def send(self, kind: bytes, body: bytes = b"") -> None:
        self.send_bytes(kind + int32(LENGTH_BYTES + len(body)) + body)

    def send_bytes(self, data: bytes) -> None:
        self._unsent += data
        if len(self._unsent) >= SEND_BYTES:
            self.flush()

    def flush(self) -> None:
        if self._unsent:
            data, self._unsent = bytes(self._unsent), bytearray()
            if rest := self.stream.begin_send(b"", data):
                self._is_waiting_to_send = True
                self.stream.end_send(rest, time.monotonic() + self._send_timeout_s)
                self._is_waiting_to_send = False

    def _fill(self, size: int, ends_at_s: float) -> None:
        while len(self._received) < size:
            part = self.stream.receive(RECEIVE_BYTES, ends_at_s)
            if not part:
                raise ConnectionAbortedError("the other side has closed the connection")
            self._received += part
