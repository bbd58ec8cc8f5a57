"""An accepted connection. Its thread reads a call, answers it, and reads the next."""

import socket
import time
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import partial
from math import inf
from typing import Any

import structlog

from iotdb_cluster.clock import RequestProgress
from iotdb_cluster.errors import NoLeader
from iotdb_cluster.protocol.rpc.dialects import DialectDispatcher
from iotdb_cluster.protocol.rpc.dispatch import Answer, Dispatcher
from iotdb_cluster.protocol.rpc.frames import (
    HEAD_BYTES,
    FramedMessages,
    MessageNotAdmitted,
    MessageRefused,
    Messages,
    MessageStalled,
    TransportLimits,
    open_messages,
)
from iotdb_cluster.protocol.rpc.handshake import Handshake
from iotdb_cluster.protocol.rpc.other_clients import HTTP_REFUSAL, NOT_HTTP, is_http
from iotdb_cluster.protocol.rpc.patience import PROGRESS_NOTE, Patience
from iotdb_cluster.protocol.rpc.stream import FIRST_READ_BYTES, Stream
from iotdb_cluster.protocol.wire.limits import Limits
from iotdb_cluster.system.budgets.admission import SMALL_REQUEST_BYTES, Admission, Ticket
from iotdb_cluster.system.switch_interval import SHORT_INTERVAL
from iotdb_cluster.tls import HANDSHAKE, Tls, cause_of
from iotdb_cluster.types.identity import Node
from iotdb_cluster.types.introduction import Introduction

log = structlog.get_logger()


LINGER_S = 1.0
"""How long to read and discard after a refusal.

Closing with unread bytes would reset the connection and lose the refusal.
"""

LATE_CALL_S = 0.1
"""When the server stops, how long to wait for a call that was sent just after the last answer.

Such a call is refused, so the caller knows that it had no effect.
"""

LATE_CALL_POLL_S = 0.005

STOPPING = "this node stops; the call had no effect"
NEEDS_TLS = (
    "this port requires TLS, but got plain text: give the client the cluster's authority (ca_file, --ca-file), or set "
    "peer_tls on a node"
)
HAS_NO_TLS = "this port speaks plain text, but got a TLS handshake: see client_tls and peer_tls"


@dataclass(eq=False, slots=True)
class Connection:
    """One accepted connection. Handlers get it as their `caller`. Other threads call only `end` and `has_hung_up`."""

    id: int
    """A number that is unique within the server."""
    _stream: Stream
    name: str
    """Address and port of the caller."""
    dispatcher: Dispatcher | DialectDispatcher
    """The dispatcher that answers the calls. It is replaced once the client's interface is known."""
    _limits: TransportLimits
    _wire_limits: Limits
    _tls: Tls | None
    _admission: Admission
    handshake: tuple[Handshake, Introduction | None] | None = None
    """Set by `hello`: the nonces, and the node that the caller claims to be."""
    is_proven: bool = False
    """True once the caller has proved that it knows the cluster's secret."""
    has_empty_secret: bool = False
    """True if that secret was the empty one, which counts only until root has a password."""
    peer: Node | None = None
    """The node that the caller has proved to be; None for tools."""
    certificate: dict[str, Any] | None = None
    """The caller's verified certificate, if it has shown one."""
    reads_progress_notes: bool = False
    """True once the caller has said, at its login or in its `hello`, that it accepts progress notes (empty frames).

    Other callers would take a note for a bad response.
    """
    closing: bool = False
    _on_close: list[Callable[[Connection], None]] = field(default_factory=list)
    _is_answering: bool = False

    def add_close_callback(self, callback: Callable[[Connection], None]) -> None:
        """Call `callback(connection)` in the connection's thread when it ends. Adding it twice has no effect."""
        if callback not in self._on_close:
            self._on_close.append(callback)

    def is_from_this_machine(self) -> bool:
        return self._stream.is_from_this_machine()

    def has_hung_up(self) -> bool:
        """Tell whether the caller has closed the connection, or `end` has shut it down.

        Its thread does not notice that while it answers a call.
        """
        return self._stream.has_hung_up()

    def end(self, *, at_once: bool) -> None:
        """Answer no further calls. `at_once` also interrupts the current answer. Callable from any thread."""
        self.closing = True
        if at_once or not self._is_answering:
            self._stream.shut_down(socket.SHUT_RDWR if at_once else socket.SHUT_RD)

    def serve(self, refusal: str | None = None) -> None:
        """Answer calls until either side ends the connection, or only answer the first with `refusal`. Never raises."""
        ticket = self._admission.issue_ticket(lambda: self.closing or self.has_hung_up())
        try:
            self._stream.tune()
            ends_at_s = inf if refusal is None else time.monotonic() + self._limits.refusal_timeout_ms / 1000
            if mismatch := self._agree_on_tls(ends_at_s):
                log.warning("connection_refused", peer=self.name, why=mismatch)
                refusal = f"602 NO_PERMISSION_ERROR: {mismatch}"
            first_bytes = self._stream.receive(FIRST_READ_BYTES, ends_at_s)
            if is_http(first_bytes):
                self._refuse_http()
            elif first_bytes and refusal is not None:
                self._refuse_first_call(first_bytes, refusal, ticket)
            elif first_bytes:
                self._serve(open_messages(self._stream, first_bytes, self._limits, self._wire_limits, ticket), ticket)
        except OSError as error:
            log.debug("connection_lost", peer=self.name, error=str(error))
        finally:
            ticket.end_request()
            self._stream.close()
            for callback in self._on_close:
                try:
                    callback(self)
                except Exception as error:
                    log.error("close_callback_failed", peer=self.name, exc_info=error)

    def _agree_on_tls(self, ends_at_s: float) -> str | None:
        """Make the TLS handshake if the caller begins one. Returns why to refuse, if only one side wants TLS."""
        tls, timeout_s = self._tls, self._limits.frame_timeout_ms / 1000
        if tls is None:
            return HAS_NO_TLS if self._stream.peek(ends_at_s) == HANDSHAKE else None
        try:
            # A caller with TLS begins at once. Others may be silent until their first call.
            first = self._stream.peek(min(ends_at_s, time.monotonic() + timeout_s) if tls.is_required else ends_at_s)
            if first != HANDSHAKE:
                return NEEDS_TLS if first and tls.is_required else None
            self.certificate = self._stream.start_tls(tls.listener_context(), None, time.monotonic() + timeout_s)
        except OSError as error:
            # Load balancers check a port by resetting a connection.
            if not self.closing and not isinstance(error, ConnectionResetError):
                log.warning("tls_handshake_failed", peer=self.name, why=cause_of(error))
            self._stream.linger(time.monotonic() + LINGER_S)
            raise
        return None

    def _serve(self, messages: Messages, ticket: Ticket) -> None:
        RequestProgress(partial(self._tell_progress, messages)).make_current()
        while not self.closing:
            ticket.is_exempt = self.is_proven
            answer = self._next_answer(messages)
            # This comes before the answer is sent, so that a slow reader keeps nobody waiting.
            ticket.end_request()
            if answer is None:
                break
            if answer.message is not None:
                self._send(messages.prefix(answer.message), answer.message, is_last=not answer.go_on)
            if not answer.go_on:
                return
            self._is_answering = False
            del answer  # An idle connection must not keep megabytes alive.
        if self.closing:
            self._refuse_late_call(messages)

    def _tell_progress(self, messages: Messages) -> bool:
        """Tell the caller that its request advances, if it reads progress notes. False if it has left."""
        if self.has_hung_up():
            return False
        if self.reads_progress_notes and isinstance(messages, FramedMessages):
            try:
                self._send(b"", PROGRESS_NOTE, is_last=False)
            except OSError:
                self.end(at_once=True)  # No answer can follow a part of a note.
                return False
        return True

    def _next_answer(self, messages: Messages) -> Answer | None:
        """Read a call, and carry it out. None if the caller has ended the connection."""
        try:
            message = messages.read()
        except MessageNotAdmitted as unread:
            return self.dispatcher.refuse_unread(unread)
        except MessageStalled as stalled:
            log.info("message_refused", peer=self.name, why=stalled.message)
            error = NoLeader(f"{stalled.message}; the call had no effect")
            return Answer(self.dispatcher.refuse_last_call(stalled.head, error), go_on=False)
        except MessageRefused as refusal:
            return self.dispatcher.refuse(refusal, self)
        if message is None:
            return None
        if self.closing:
            # This call arrived while the connection was closing. A socket that is shut down still returns such data.
            return Answer(self.dispatcher.refuse_last_call(message, NoLeader(STOPPING)), go_on=False)
        self._is_answering = True
        if len(message) <= SMALL_REQUEST_BYTES:
            return self.dispatcher.answer(message, self)
        with SHORT_INTERVAL:
            return self.dispatcher.answer(message, self)

    def _refuse_late_call(self, messages: Messages) -> None:
        """Refuse a call that followed the last answer."""
        ends_at_s = time.monotonic() + LATE_CALL_S
        try:
            while (message := messages.read(ends_at_s)) is None and time.monotonic() < ends_at_s:
                time.sleep(LATE_CALL_POLL_S)
        except MessageRefused, BlockingIOError:
            return
        if message is not None:
            self._send_last(messages, self.dispatcher.refuse_last_call(message, NoLeader(STOPPING)))

    def _refuse_first_call(self, first_bytes: bytes, why: str, ticket: Ticket) -> None:
        """Read just enough to identify the call, and refuse it."""
        limits = replace(self._limits, frame_max_bytes=HEAD_BYTES, frame_timeout_ms=self._limits.refusal_timeout_ms)
        wire_limits = replace(self._wire_limits, frame_bytes=HEAD_BYTES)
        messages = open_messages(self._stream, first_bytes, limits, wire_limits, ticket)
        try:
            head = messages.read() or b""
        except MessageRefused as refusal:
            head = refusal.head
        self._send_last(messages, self.dispatcher.refuse_connection(head, why))

    def _refuse_http(self) -> None:
        log.info("message_refused", peer=self.name, why=NOT_HTTP)
        self._send(b"", HTTP_REFUSAL, is_last=True)

    def _send_last(self, messages: Messages, refusal: bytes) -> None:
        self._send(messages.prefix(refusal), refusal, is_last=True)

    def _send(self, prefix: bytes, message: bytes, *, is_last: bool) -> None:
        try:
            if rest := self._stream.begin_send(prefix, message):
                self._stream.end_send_patiently(rest, Patience(self._limits.send_timeout_ms / 1000))
        except BlockingIOError:
            log.info("caller_does_not_read", peer=self.name, timeout_ms=self._limits.send_timeout_ms)
            raise
        if is_last:
            self._stream.linger(time.monotonic() + LINGER_S)
