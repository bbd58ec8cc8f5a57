"""An accepted connection. Its thread reads a call, answers it, and reads the next."""

import socket
import time
from collections.abc import Callable

import structlog

from iotdb_cluster.rpc.channel import send_message, set_timeout, shut_down, tune
from iotdb_cluster.rpc.dialects import DialectDispatcher
from iotdb_cluster.rpc.dispatch import Dispatcher
from iotdb_cluster.rpc.frames import MessageRefused, Messages, ReceiveBuffer, TransportLimits, open_messages
from iotdb_cluster.rpc.handshake import Handshake
from iotdb_cluster.types.identity import Node
from iotdb_cluster.wire.limits import Limits

log = structlog.get_logger()


LINGER_S = 1.0
"""How long to read and discard after a refusal. Closing a socket with unread bytes would discard the answer, too."""

LATE_CALL_S = 0.1
"""When the server stops, how long to wait for a call that was sent just after the last answer.

Such a call is refused, so the caller knows that it had no effect.
"""

LATE_CALL_POLL_S = 0.005

STOPPING = "702 NO_LEADER: this node stops; the call had no effect"


class Connection:
    """One accepted connection, which is the caller to handlers. Other threads call only `end` and `has_hung_up`."""

    __slots__ = (
        "_is_answering",
        "_limits",
        "_on_close",
        "_plain",
        "_socket",
        "closing",
        "dispatcher",
        "handshake",
        "id",
        "is_proven",
        "name",
        "peer",
    )

    def __init__(
        self,
        number: int,
        sock: socket.socket,
        name: str,
        dispatcher: Dispatcher | DialectDispatcher,
        limits: TransportLimits,
        plain: Limits | None,
    ) -> None:
        self.id = number
        """Unique in the server."""
        self.name = name
        """Address and port of the caller."""
        self.handshake: tuple[Handshake, Node | None] | None = None
        """Set by `hello`: the nonces, and the node that the caller claims to be."""
        self.is_proven = False
        """True once the caller has proved that it knows the cluster's secret."""
        self.peer: Node | None = None
        """The node that the caller has proved to be; None for tools."""
        self.closing = False
        self.dispatcher = dispatcher
        """Answers the calls. It is replaced once the client's interface is known."""
        self._socket = sock
        self._limits = limits
        self._plain = plain
        self._on_close: list[Callable[[Connection], None]] = []
        self._is_answering = False

    def add_close_callback(self, callback: "Callable[[Connection], None]") -> None:
        """Call `callback(connection)` in the connection's thread when it ends. Adding it twice has no effect."""
        if callback not in self._on_close:
            self._on_close.append(callback)

    def has_hung_up(self) -> bool:
        """True if the caller has closed the connection. Its thread does not notice that while it answers a call."""
        try:
            return not self._socket.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT)
        except OSError as error:
            return not isinstance(error, BlockingIOError)

    def end(self, *, at_once: bool) -> None:
        """Answer no further calls. `at_once` also interrupts the current answer. Callable from any thread."""
        self.closing = True
        if at_once or not self._is_answering:
            shut_down(self._socket, socket.SHUT_RDWR if at_once else socket.SHUT_RD)

    def serve(self) -> None:
        """Answer calls until either side ends the connection. Never raises."""
        try:
            tune(self._socket)
            set_timeout(self._socket, socket.SO_SNDTIMEO, self._limits.send_timeout_ms)
            self._serve()
        except OSError as error:
            log.debug("connection_lost", peer=self.name, error=str(error))
        finally:
            self._socket.close()
            self._run_close_callbacks()

    def _serve(self) -> None:
        incoming = ReceiveBuffer(self._socket)
        messages = open_messages(incoming, self._limits, self._plain)
        while not self.closing:
            try:
                message = messages.read()
            except MessageRefused as refusal:
                log.info("message_refused", peer=self.name, why=refusal.message)
                answer = self.dispatcher.refuse(refusal)
            else:
                if message is None:
                    break
                if self.closing:
                    # This call arrived while the connection was closing. A socket that is shut down still returns such
                    # data.
                    self._refuse_as_not_begun(messages, message)
                    return
                self._is_answering = True
                answer = self.dispatcher.answer(message, self)
            if answer.message is None:
                self._is_answering = False
                continue
            if not self._send(messages.prefix(answer.message), answer.message):
                log.info("caller_does_not_read", peer=self.name, timeout_ms=self._limits.send_timeout_ms)
                return
            if not answer.go_on:
                self._linger()
                return
            self._is_answering = False
        if self.closing:
            self._refuse_late_call(messages)

    def _refuse_late_call(self, messages: Messages) -> None:
        """Refuse a call that followed the last answer."""
        ends_at_s = time.monotonic() + LATE_CALL_S
        set_timeout(self._socket, socket.SO_RCVTIMEO, int(LATE_CALL_S * 1000))
        try:
            while (message := messages.read()) is None and time.monotonic() < ends_at_s:
                time.sleep(LATE_CALL_POLL_S)
        except (MessageRefused, BlockingIOError):
            return
        if message is not None:
            self._refuse_as_not_begun(messages, message)

    def _refuse_as_not_begun(self, messages: Messages, message: bytes) -> None:
        refusal = self.dispatcher.refuse_connection(message, STOPPING, is_all=True)
        if refusal is not None and self._send(messages.prefix(refusal), refusal):
            self._linger()

    def _send(self, prefix: bytes, message: bytes) -> bool:
        """False if the caller did not read the answer in time."""
        return send_message(self._socket, prefix, message, time.monotonic() + self._limits.send_timeout_ms / 1000)

    def _linger(self) -> None:
        if not shut_down(self._socket, socket.SHUT_WR):
            return
        ends_at_s = time.monotonic() + LINGER_S
        while (left_ms := int((ends_at_s - time.monotonic()) * 1000)) > 0:
            set_timeout(self._socket, socket.SO_RCVTIMEO, left_ms)
            if not self._socket.recv(1 << 20):
                return

    def _run_close_callbacks(self) -> None:
        for callback in self._on_close:
            try:
                callback(self)
            except Exception as error:
                log.error("close_callback_failed", peer=self.name, exc_info=error)
