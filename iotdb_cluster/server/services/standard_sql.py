"""Runs the standard SQL of a Thrift session, by passing it on to the node's own PostgreSQL port.

The node logs in there as the session's user, as the gateway does, so all limits of that port apply. It passes the Arrow
messages of a result on without reading them.
"""

import itertools
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import NamedTuple

from iotdb_cluster.errors import RequestError, StatusCode, Unsupported
from iotdb_cluster.protocol.postgres.arrow_client import ArrowClient
from iotdb_cluster.protocol.postgres.errors import PgError, SqlState
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.server.requests.clients import Clients
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.server.services.convert import status
from iotdb_cluster.tls import Tls
from iotdb_cluster.types.dates.posix_zones import posix_name, zone_id_of
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import host_to_reach
from iotdb_cluster.types.processes.gateway_proof import forwarded_for
from iotdb_cluster.types.processes.sql_process import ALL_DATABASES

PAGE_BYTES = MIB
"""The size from which a response gets no more batches."""
OPEN_RESULTS_MAX_COUNT = 8
"""The most unfinished results of a session. Each takes a connection of the port, so another one closes the oldest."""

_CODES = {
    SqlState.SYNTAX_ERROR: StatusCode.SQL_PARSE_ERROR,
    SqlState.INVALID_PASSWORD: StatusCode.WRONG_LOGIN_PASSWORD_ERROR,
    SqlState.INVALID_AUTHORIZATION_SPECIFICATION: StatusCode.NO_PERMISSION_ERROR,
    SqlState.INSUFFICIENT_PRIVILEGE: StatusCode.NO_PERMISSION_ERROR,
    SqlState.FEATURE_NOT_SUPPORTED: StatusCode.UNSUPPORTED_OPERATION,
    SqlState.CANNOT_CONNECT_NOW: StatusCode.NO_LEADER,
    SqlState.TOO_MANY_CONNECTIONS: StatusCode.NO_LEADER,
    SqlState.CONNECTION_FAILURE: StatusCode.TIME_OUT,
    SqlState.INTERNAL_ERROR: StatusCode.INTERNAL_SERVER_ERROR,
}
"""The status code for each SQLSTATE. It decides whether a client tries another node. All other errors get 400."""


class _Setup(NamedTuple):
    """What a connection to the port was opened with. It serves only statements that need the same."""

    settings: tuple[str, ...]
    time_zone: str
    databases: tuple[str, ...]
    grants: object
    """The accounts. Together with the databases, they decide the search path that a login gets."""


@dataclass(slots=True)
class _Connection:
    client: ArrowClient
    setup: _Setup
    parts: Iterator[bytes]
    """The messages of the running result that have not been read yet."""


class _Connections:
    """The connections of one session that no call is using. Any thread may use it."""

    def __init__(self) -> None:
        self.has_ended = False
        self._guard = threading.Lock()
        self._by_result: dict[int | None, _Connection] = {}
        """The connection of each unfinished result, the oldest first. The key None has the one that is idle."""

    def take(self, result_id: int | None) -> _Connection | None:
        with self._guard:
            return self._by_result.pop(result_id, None)

    def keep(self, result_id: int | None, connection: _Connection) -> None:
        with self._guard:
            if self.has_ended or result_id in self._by_result:
                connection.client.close()
                return
            self._by_result[result_id] = connection
            unfinished = [each for each in self._by_result if each is not None]
            if len(unfinished) > OPEN_RESULTS_MAX_COUNT:
                self._by_result.pop(unfinished[0]).client.close()

    def end(self) -> None:
        with self._guard:
            self.has_ended = True
            while self._by_result:
                self._by_result.popitem()[1].client.close()


class StandardSqlService:
    """Handles the calls `standardSql`, `fetchStandardSql` and `closeStandardSql`.

    `tls` is the configuration of the node's ports for clients. With `key`, the node names the address of its client.
    """

    def __init__(self, clients: Clients, tls: Tls | None = None, key: str = "") -> None:
        self.port = 0
        """The PostgreSQL port, once the node has bound it. Otherwise a password could go to another program."""
        self._node = clients.node
        self._sessions = clients.sessions
        self._tls = tls
        self._key = key
        self._of_sessions: dict[int, _Connections] = {}
        self._result_ids = itertools.count(1)

    def start(
        self, session_id: int, statement: str, settings: Sequence[str], session: Session
    ) -> structs.StandardSqlAnswer:
        state = self._node.cluster.ready_state()
        setup = _Setup(tuple(settings), session.time_zone, state.databases, state.accounts)
        connections = self._connections_of(session)
        with _as_request_errors():
            connection = connections.take(None)
            if connection is not None and (connection.setup != setup or connection.client.has_hung_up()):
                connection.client.close()
                connection = None
            connection = connection or self._connect(session, setup, connections)
            connection.parts = connection.client.parts(statement)
            return self._next_page(next(self._result_ids), connection, session, connections)

    def fetch(self, session_id: int, result_id: int, session: Session) -> structs.StandardSqlAnswer:
        connections = self._connections_of(session)
        if (connection := connections.take(result_id)) is None:
            raise RequestError(
                f"this result was closed, because a session can have only {OPEN_RESULTS_MAX_COUNT} unfinished results "
                "of standard SQL: read or close them before you start more"
            )
        with _as_request_errors():
            return self._next_page(result_id, connection, session, connections)

    def close(self, session_id: int, result_id: int, session: Session) -> None:
        if (connection := self._connections_of(session).take(result_id)) is not None:
            connection.client.close()

    def _connections_of(self, session: Session) -> _Connections:
        if session.id not in self._of_sessions:
            self._of_sessions.setdefault(session.id, _Connections())
            session.on_end = lambda: self._end(session.id)
            if not self._sessions.is_open(session):  # Another connection has just closed it.
                self._end(session.id)
        return self._of_sessions.get(session.id) or _ended()

    def _end(self, session_id: int) -> None:
        if (connections := self._of_sessions.pop(session_id, None)) is not None:
            connections.end()

    def _connect(self, session: Session, setup: _Setup, connections: _Connections) -> _Connection:
        settings = self._node.context.settings
        if not self.port:
            raise Unsupported(
                f"standard SQL needs the PostgreSQL port, which the node at {settings.local_ip} does not serve: "
                "check its setting pg_port, and its log for pg_port_not_served"
            )
        address = host_to_reach(settings.pg_bind_address), self.port
        client = ArrowClient(address, lambda: connections.has_ended or session.is_abandoned())
        zone = posix_name(setup.time_zone)
        options = {"database": ALL_DATABASES, "timezone": zone, **forwarded_for(session.login.address, self._key)}
        try:
            # The port may listen on loopback, which the certificate does not name.
            client.log_in(
                session.user, session.password, options, self._tls and replace(self._tls, host=settings.local_ip)
            )
            for statement in (*setup.settings, f"SET TIME ZONE '{zone}'"):
                list(client.parts(statement))
        except BaseException:
            client.close()
            raise
        return _Connection(client, setup, iter(()))

    def _next_page(
        self, result_id: int, connection: _Connection, session: Session, connections: _Connections
    ) -> structs.StandardSqlAnswer:
        """Read the next messages of a result, and then keep its connection, or close it if it has failed."""
        client = connection.client
        zone_before = client.time_zone
        parts: list[bytes] = []
        size = 0
        try:
            while size < PAGE_BYTES and (part := next(connection.parts, None)) is not None:
                parts.append(part)
                size += len(part)
        except BaseException:
            if client.is_ready:
                connections.keep(None, connection)
            else:
                client.close()
            raise
        if client.time_zone != zone_before:
            session.time_zone = zone_id_of(client.time_zone)
        warnings = client.warnings.copy()
        client.warnings.clear()
        is_all = client.is_ready
        connections.keep(None if is_all else result_id, connection)
        return structs.StandardSqlAnswer(
            status=status(),
            resultId=result_id,
            parts=parts,
            isAll=is_all,
            warnings=warnings,
            timeZone=session.time_zone,
        )


def _ended() -> _Connections:
    connections = _Connections()
    connections.end()
    return connections


@contextmanager
def _as_request_errors() -> Iterator[None]:
    try:
        yield
    except PgError as error:
        raise RequestError(error.message, code=_CODES.get(error.state)) from error
