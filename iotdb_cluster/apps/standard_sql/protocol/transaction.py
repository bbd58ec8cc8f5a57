"""The transaction of a session. It decides how long variables and cursors last, and keeps changes of views and
tables until they are stored."""

from collections.abc import Mapping, Sequence
from enum import Enum
from typing import NamedTuple

from iotdb_cluster.apps.standard_sql.engine import Engine
from iotdb_cluster.apps.standard_sql.engine.schemas import Changes
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.apps.standard_sql.protocol.variables import Variables

SAVEPOINTS_MAX_COUNT = 1_000


class Status(bytes, Enum):
    """The state of a transaction, with the values that the message ReadyForQuery uses."""

    IDLE = b"I"
    OPEN = b"T"
    FAILED = b"E"


class _Savepoint(NamedTuple):
    name: str | None
    """The savepoint's name, or None for the start of the transaction."""
    values: Mapping[str, str]
    lasting: Mapping[str, str]
    changes: Changes


class Transaction:
    def __init__(self, variables: Variables, engine: Engine) -> None:
        self._engine = engine
        self.status = Status.IDLE
        self._variables = variables
        self._savepoints: list[_Savepoint] = []
        self._lasting = variables.values
        """The variables as they will be after a commit, which undoes SET LOCAL."""
        self._committed = variables.values
        """The variables as they were when the last transaction ended. A rollback restores them."""

    def begin(self) -> None:
        if self.status == Status.IDLE:
            self.status = Status.OPEN
            self._savepoints = [_Savepoint(None, self._variables.values, self._lasting, {})]

    def fail(self) -> None:
        """Handle an error. A transaction without BEGIN is rolled back at once.

        One that BEGIN has opened is marked as failed. From then on, it can only be rolled back.
        """
        if self.status == Status.IDLE:
            self.end(commits=False)
        else:
            self.status = Status.FAILED

    def end(self, *, commits: bool) -> None:
        """End the transaction. Without BEGIN, the statements of one request are a transaction, too.

        As in PostgreSQL, a transaction includes the statements that precede its BEGIN in the same request. The caller
        of a commit first stores the engine's changes.
        """
        if self._engine.changes:
            self._engine.changes = {}
        if commits:
            self._committed = self._lasting
        self._lasting = self._committed
        self._variables.restore(self._lasting)
        self.status, self._savepoints = Status.IDLE, []

    def set_variable(self, name: str, values: Sequence[str] | None, *, is_local: bool) -> None:
        self._variables.set(name, values)
        if not is_local:
            self._lasting = {**self._lasting, name: self._variables[name]}

    def set_read_only(self, *, is_read_only: bool, is_for_session: bool) -> None:
        value = ["on" if is_read_only else "off"]
        if is_for_session or not is_read_only:
            self.set_variable("default_transaction_read_only", value, is_local=not is_for_session)
        if not is_for_session:
            self.set_variable("transaction_read_only", value, is_local=True)

    def require_writable(self, command: str) -> None:
        if "on" in (self._variables["transaction_read_only"], self._variables["default_transaction_read_only"]):
            raise PgError(SqlState.READ_ONLY_SQL_TRANSACTION, f"cannot execute {command} in a read-only transaction")

    def reset_variables(self) -> None:
        self._variables.reset_all()
        self._lasting = self._variables.values

    def add_savepoint(self, name: str) -> None:
        self.require_open("SAVEPOINT")
        if len(self._savepoints) > SAVEPOINTS_MAX_COUNT:
            text = f"the transaction has {SAVEPOINTS_MAX_COUNT} savepoints: release some, or end it"
            raise PgError(SqlState.PROGRAM_LIMIT_EXCEEDED, text)
        self._savepoints.append(_Savepoint(name, self._variables.values, self._lasting, self._engine.changes))

    def release(self, name: str) -> None:
        self.require_open("RELEASE SAVEPOINT")
        del self._savepoints[self._position_of(name) :]

    def roll_back_to(self, name: str) -> None:
        self.require_open("ROLLBACK TO SAVEPOINT")
        del self._savepoints[self._position_of(name) + 1 :]
        self._variables.restore(self._savepoints[-1].values)
        self._engine.changes = self._savepoints[-1].changes
        self.status, self._lasting = Status.OPEN, self._savepoints[-1].lasting

    def require_open(self, command: str) -> None:
        if self.status == Status.IDLE:
            text = f"{command} can only be used in a transaction: run BEGIN first"
            raise PgError(SqlState.NO_ACTIVE_SQL_TRANSACTION, text)

    def _position_of(self, name: str) -> int:
        """Return the position of the newest savepoint with this name, which hides older ones of the same name."""
        positions = [at for at, savepoint in enumerate(self._savepoints) if savepoint.name == name]
        if not positions:
            raise PgError(SqlState.INVALID_SAVEPOINT_SPECIFICATION, f'savepoint "{name}" does not exist')
        return positions[-1]
