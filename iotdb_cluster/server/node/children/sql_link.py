"""Asks the process behind the PostgreSQL port for its queries, for SHOW QUERIES and KILL QUERY."""

import itertools
import socket
import threading
import time

import structlog

from iotdb_cluster.types.processes.sql_process import PortQuery, QueryRequest, decode_response

log = structlog.get_logger()

TIMEOUT_S = 0.8
"""How long to wait for the process's response. Another node waits only a second for this node's whole list."""
RESPONSE_MAX_BYTES = 64 * 1024 * 1024
RECEIVE_BYTES = 64 * 1024


class SqlProcessLink:
    """The node's connection, over a socket pair, to the process behind the PostgreSQL port. Any thread may use it.

    That process runs the queries of users, so its responses are untrusted.
    """

    def __init__(self) -> None:
        self._guard = threading.Lock()
        self._socket: socket.socket | None = None
        self._received = bytearray()
        self._numbers = itertools.count(1)

    def connect(self, own_end: socket.socket | None) -> None:
        """Use this socket to reach an SQL process that now serves, or None after its exit. The caller closes it."""
        with self._guard:
            self._socket = own_end
            self._received.clear()

    def queries(self, user: str, query_id: str, *, kill: bool) -> list[PortQuery]:
        """List the queries of the PostgreSQL port, or with `kill` stop them. `QueryRequest` explains the arguments.

        The list is empty if no process runs, or if it does not respond.
        """
        ends_at_s = time.monotonic() + TIMEOUT_S
        with self._guard:
            if self._socket is None:
                return []
            try:
                return self._ask(self._socket, QueryRequest(next(self._numbers), user, query_id, kill), ends_at_s)
            except (OSError, ValueError) as error:
                log.warning("standard_sql_queries_unknown", why=str(error))
                return []

    def _ask(self, link: socket.socket, request: QueryRequest, ends_at_s: float) -> list[PortQuery]:
        _limit_wait(link, ends_at_s)
        link.sendall(request.encoded())
        while True:
            # The response to an earlier request may have come too late.
            number, queries = decode_response(self._next_line(link, ends_at_s))
            if number == request.number:
                return queries

    def _next_line(self, link: socket.socket, ends_at_s: float) -> bytes:
        while b"\n" not in self._received:
            if len(self._received) > RESPONSE_MAX_BYTES:
                self._received.clear()
                raise ValueError(f"the response is longer than {RESPONSE_MAX_BYTES} bytes")
            _limit_wait(link, ends_at_s)
            if not (part := link.recv(RECEIVE_BYTES)):
                raise ConnectionAbortedError("the process has exited")
            self._received += part
        line, _, self._received = self._received.partition(b"\n")
        return bytes(line)


def _limit_wait(link: socket.socket, ends_at_s: float) -> None:
    left_s = ends_at_s - time.monotonic()
    if left_s <= 0:
        raise TimeoutError(f"no response within {TIMEOUT_S} s")
    link.settimeout(left_s)
