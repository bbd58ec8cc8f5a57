"""The DB-API (PEP 249) on top of a `Session`. There are no transactions: a statement is durable when it returns."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import islice
from typing import Any, Self

from iotdb_cluster.client.base_session import first_words
from iotdb_cluster.client.calls.row_calls import Refused, check_all_written
from iotdb_cluster.client.connections.failover import Address
from iotdb_cluster.client.dbapi_errors import (
    DatabaseError,
    DataError,
    Error,
    IntegrityError,
    InterfaceError,
    InternalError,
    NotSupportedError,
    OperationalError,
    ProgrammingError,
    Warning,
    translated,
)
from iotdb_cluster.client.dbapi_parameters import bind_parameters
from iotdb_cluster.client.dbapi_types import (
    BINARY,
    DATETIME,
    NUMBER,
    ROWID,
    STRING,
    Binary,
    Date,
    DateFromTicks,
    Time,
    TimeFromTicks,
    Timestamp,
    TimestampFromTicks,
    TypeCode,
    TypeObject,
)
from iotdb_cluster.client.result import TIME, Result
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RowsRefused, ValueRefused
from iotdb_cluster.sql.rules import RULES
from iotdb_cluster.sql.tokens import pieces
from iotdb_cluster.tls import File
from iotdb_cluster.types.dialect import STANDARD
from iotdb_cluster.types.schema import DataType, LogicalType

__all__ = [
    "BINARY",
    "DATETIME",
    "NUMBER",
    "ROWID",
    "STRING",
    "Binary",
    "Connection",
    "Cursor",
    "DataError",
    "DatabaseError",
    "Date",
    "DateFromTicks",
    "Error",
    "IntegrityError",
    "InterfaceError",
    "InternalError",
    "NotSupportedError",
    "OperationalError",
    "ProgrammingError",
    "Time",
    "TimeFromTicks",
    "Timestamp",
    "TimestampFromTicks",
    "TypeObject",
    "Warning",
    "connect",
]

BATCH_STATEMENTS = 1_000


Description = tuple[str, str, None, None, None, None, bool]
"""One item of `Cursor.description`: a column's label, its type code, four unused fields, and whether it can be None.

The type code is a `TypeCode`: the name of a data type, which is INT64 for the time.
"""


class Connection:
    """A session with one of several nodes, for one thread. As a context manager it is closed at the end."""

    Warning = Warning
    Error = Error
    InterfaceError = InterfaceError
    DatabaseError = DatabaseError
    DataError = DataError
    OperationalError = OperationalError
    IntegrityError = IntegrityError
    InternalError = InternalError
    ProgrammingError = ProgrammingError
    NotSupportedError = NotSupportedError

    def __init__(self, session: Session) -> None:
        with translated():
            self._session: Session | None = session.open()

    @property
    def session(self) -> Session:
        """The session underneath, for tablets and tables; raises `InterfaceError` when it is closed."""
        if self._session is None:
            raise InterfaceError("the connection is closed")
        return self._session

    def cursor(self) -> Cursor:
        """Return a new cursor. Several cursors may be open at once, but only in one thread."""
        return Cursor(self, self.session)

    def commit(self) -> None:
        """Only check that the connection is open: a statement is durable when it returns."""
        _ = self.session

    def rollback(self) -> None:
        """Raise `NotSupportedError`, because there are no transactions to roll back."""
        raise NotSupportedError("there are no transactions: a statement is durable when it returns")

    def close(self) -> None:
        """End the session with all its queries; a second time does nothing."""
        session, self._session = self._session, None
        if session is not None:
            session.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Cursor:
    """Runs statements and fetches rows. As a context manager it is closed at the end."""

    def __init__(self, connection: Connection, session: Session) -> None:
        self.connection = connection
        self.arraysize = 1
        self.rowcount = -1
        """The number of rows that an INSERT wrote. -1 for all other statements."""
        self.description: list[Description] | None = None
        self._session = session
        self._result: Result | None = None
        self._is_closed = False

    def execute(self, operation: str, parameters: Sequence[object] = ()) -> Self:
        """Run a statement. Each `?` in it is replaced by the literal for a parameter."""
        self._reset()
        with translated():
            (sql,) = bind_parameters(self._session, operation, [parameters])
            result = self._session.execute(sql)
        if result is None:
            self.rowcount = self._rows_of(operation)
            return self
        self._result = result
        columns = [
            (label, TypeCode(kind.name, name), True)
            for label, kind, name in zip(result.columns, result.types, result.type_names, strict=True)
        ]
        if result.has_time:
            columns.insert(0, (TIME, TypeCode(DataType.INT64.name, LogicalType.TIMESTAMP.name), False))
        self.description = [(label, code, None, None, None, None, null_ok) for label, code, null_ok in columns]
        return self

    def executemany(self, operation: str, seq_of_parameters: Sequence[Sequence[object]]) -> Self:
        """Run a statement once for each set of parameters, in large batches. It must not be a query.

        If the node refuses some statements, the others run all the same, and the error names those that failed. An
        error of a whole batch, such as a lost connection, ends the call.
        """
        self._reset()
        with translated():
            statements = bind_parameters(self._session, operation, seq_of_parameters)
            failed: Refused = {}
            for first in range(0, len(statements), BATCH_STATEMENTS):
                try:
                    self._session.execute_batch(statements[first : first + BATCH_STATEMENTS])
                except RowsRefused as refused:
                    failed |= {first + number: error for number, error in refused.errors.items()}
            check_all_written(failed, len(statements))
        self.rowcount = max(-1, len(statements) * self._rows_of(operation))
        return self

    def fetchone(self) -> tuple[Any, ...] | None:
        """Return the next row, or None at the end."""
        with translated():
            return next(self._open_rows(), None)

    def fetchmany(self, size: int | None = None) -> list[tuple[Any, ...]]:
        """Return the next `size` rows, or `arraysize` by default. The list is shorter or empty at the end."""
        with translated():
            return list(islice(self._open_rows(), self.arraysize if size is None else size))

    def fetchall(self) -> list[tuple[Any, ...]]:
        """Return all rows that are left."""
        with translated():
            return list(self._open_rows())

    def __iter__(self) -> Iterator[tuple[Any, ...]]:
        while (row := self.fetchone()) is not None:
            yield row

    def setinputsizes(self, sizes: object) -> None:
        """Do nothing. PEP 249 requires this method."""

    def setoutputsize(self, size: object, column: object = None) -> None:
        """Do nothing. PEP 249 requires this method."""

    def close(self) -> None:
        """End the query; this is harmless if the cursor or its connection is closed already."""
        # In both cases the query has ended, so the node need not be told.
        with suppress(InterfaceError):
            self._reset()
        self._result, self._is_closed = None, True

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _rows_of(self, operation: str) -> int:
        """The number of rows in an INSERT; -1 for other statements."""
        if first_words(operation)[0] != "INSERT":
            return -1
        tokens = [operation[start:end] for _, start, end in pieces(operation, RULES[self._session.dialect])]
        return 1 + sum(three == (")", ",", "(") for three in zip(tokens, tokens[1:], tokens[2:], strict=False))

    def _open_rows(self) -> Iterator[tuple[Any, ...]]:
        self._check_open()
        if self._result is None:
            raise ProgrammingError("there are no rows: run a query first")
        return iter(self._result)

    def _reset(self) -> None:
        self._check_open()
        result, self._result = self._result, None
        self.description, self.rowcount = None, -1
        if result is not None:
            result.close()

    def _check_open(self) -> None:
        if self._is_closed:
            raise InterfaceError("the cursor is closed")
        _ = self.connection.session  # raises if the connection is closed


def connect(
    nodes: Sequence[str | Address] | str,
    user: str = "root",
    password: str = "root",
    *,
    timeout_ms: int = 20_000,
    time_zone: str | None = None,
    dialect: str | None = None,
    keep_last: bool = False,
    keep_all: bool = False,
    elapsed_times: bool = False,
    tls: bool | None = None,
    ca_file: File | None = None,
    cert_file: File | None = None,
    key_file: File | None = None,
) -> Connection:
    """Log in to one of these nodes (`host:client_port`). If it fails, the next one is used.

    `dialect` is that of the SQL: `"current"` or `"2020"`. Its default, and all other arguments, are as for `Session`.
    """
    secure: dict[str, Any] = {"tls": tls, "ca_file": ca_file, "cert_file": cert_file, "key_file": key_file}
    with translated():
        session = Session(
            nodes,
            user,
            password,
            timeout_ms=timeout_ms,
            time_zone=time_zone,
            dialect=dialect,
            keep_last=keep_last,
            keep_all=keep_all,
            elapsed_times=elapsed_times,
            **secure,
        )
        if session.dialect == STANDARD:
            raise ValueRefused(
                "this DB-API has only IoTDB's SQL: for standard SQL, use Session(dialect='standard'), or psycopg with "
                "the PostgreSQL port"
            )
    return Connection(session)
