"""The logged-in connections of the PostgreSQL port, and what each one runs. PostgreSQL calls them backends."""

import itertools
import secrets
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import NamedTuple

from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.types.messages.stopped_queries import QUERY_KILLED
from iotdb_cluster.types.processes.sql_process import STATEMENT_MAX_CHARACTERS, PortQuery, QueryRequest

ACTIVE = "active"
IDLE = "idle"
_PID_MAX = 2**31 - 1


class Activity(NamedTuple):
    """The state of a connection, with its running or last statement."""

    state: str
    changed_at: datetime
    statement: str = ""
    query_id: str = ""
    started_at: datetime | None = None
    started_at_s: float = 0.0
    """The start of the statement according to the monotonic clock."""
    transaction_started_at: datetime | None = None
    """The start of the transaction. Outside a transaction block, it is the start of the running request."""


@dataclass(eq=False)
class Backend:
    """One logged-in connection. The connection's own thread replaces `activity`, and any thread may read it."""

    user: str
    address: str
    database: str
    application_name: Callable[[], str]
    stop_step: Callable[[PgError], None]
    wake_up: Callable[[], None]
    """A callback that wakes the connection's thread if it is waiting for the client."""
    send_in_step: Callable[[PgError], bool]
    """A callback that sends a fatal error if the connection's thread is busy in the engine. It returns True if so."""
    pid: int = 0
    """The process ID that clients see, assigned by `Backends.listing`.

    It is random, so that it means nothing at another node behind the same load balancer.
    """
    secret: bytes = field(default_factory=lambda: secrets.token_bytes(4))
    """The key that a cancel request must present. Such a request needs no login."""
    logged_in_at: datetime = field(default_factory=lambda: datetime.now(UTC))
    activity: Activity = field(default_factory=lambda: Activity(IDLE, datetime.now(UTC)))
    termination: PgError | None = None
    """The reason why the connection must close, once it has been told to."""
    has_ended: threading.Event = field(default_factory=threading.Event)
    _stopped: tuple[str, PgError] | None = None
    """The id of the last statement that was stopped, and the reason."""
    _statement_numbers: Iterator[int] = field(default_factory=lambda: itertools.count(1))

    def note_statement(self, text: str) -> None:
        """Record that the connection is running this statement.

        In the extended query protocol, each message (such as Bind or Execute) reports the same statement again. If the
        statement was canceled since the previous message, the work for the new message is canceled too."""
        statement = text[:STATEMENT_MAX_CHARACTERS]
        if (self.activity.state, self.activity.statement) != (ACTIVE, statement):
            now = datetime.now(UTC)
            query_id = f"{now:%Y%m%d_%H%M%S}_pg{self.pid}_{next(self._statement_numbers)}"
            begun_at = self.activity.transaction_started_at or now
            self.activity = Activity(ACTIVE, now, statement, query_id, now, time.monotonic(), begun_at)
        elif self._stopped is not None and self._stopped[0] == self.activity.query_id:
            self.stop_step(self._stopped[1])

    def stop_statement(self, reason: PgError) -> None:
        """Cancel the current statement, even between two of the protocol messages that run it. This has no effect on an
        idle connection."""
        self._stopped = self.activity.query_id, reason
        self.stop_step(reason)

    def note_idle(self, state: str) -> None:
        begun_at = None if state == IDLE else self.activity.transaction_started_at
        self.activity = self.activity._replace(
            state=state, changed_at=datetime.now(UTC), transaction_started_at=begun_at
        )

    def cancel(self) -> None:
        self.stop_statement(PgError(SqlState.QUERY_CANCELED, "canceling statement due to user request"))

    def terminate(self, reason: PgError | None = None) -> None:
        """Close the connection with a fatal error, which by default names an administrator as the cause."""
        self.termination = reason or PgError(
            SqlState.ADMIN_SHUTDOWN, "terminating connection due to administrator command"
        )
        self.stop_statement(self.termination)
        self.wake_up()


class Backends:
    """The registry of all logged-in connections of this process. Any thread may use it."""

    def __init__(self) -> None:
        self._guard = threading.Lock()
        self._by_pid: dict[int, Backend] = {}

    @contextmanager
    def listing(self, backend: Backend) -> Iterator[None]:
        with self._guard:
            while not backend.pid or backend.pid in self._by_pid:
                backend.pid = 1 + secrets.randbelow(_PID_MAX)
            self._by_pid[backend.pid] = backend
        try:
            yield
        finally:
            with self._guard:
                del self._by_pid[backend.pid]
            backend.has_ended.set()

    @contextmanager
    def holding(self, pid: int) -> Iterator[Backend | None]:
        """Yield the connection with this process ID, or None. Its socket stays open until the `with` block ends."""
        with self._guard:
            yield self._by_pid.get(pid)

    def announce_exit(self, reason: PgError) -> list[Backend]:
        """Tell all clients why the process is about to exit, and return the connections of those that know it already.

        These are the clients whose query is in the engine, where it may not react to a stop. The others hear it from
        the threads of their connections.
        """
        told = []
        with self._guard:
            for backend in self._by_pid.values():
                backend.terminate(reason)
                if backend.send_in_step(reason):
                    told.append(backend)
        return told

    def of_user(self, user: str) -> list[Backend]:
        """Return the connections of a user, or all connections if the name is empty. The oldest comes first."""
        with self._guard:
            return [backend for backend in self._by_pid.values() if user in ("", backend.user)]

    def running(self, request: QueryRequest) -> list[PortQuery]:
        """Return the running queries that match the user and query id of a request from the node. If `request.kill` is
        set, also cancel these queries."""
        queries = []
        for backend in self.of_user(request.user):
            activity = backend.activity
            if activity.state != ACTIVE or request.query_id not in ("", activity.query_id):
                continue
            if request.kill:
                backend.stop_statement(PgError(SqlState.QUERY_CANCELED, QUERY_KILLED))
            elapsed_ms = int(1000 * (time.monotonic() - activity.started_at_s))
            queries.append(PortQuery(activity.query_id, elapsed_ms, activity.statement, backend.user, backend.address))
        return queries
