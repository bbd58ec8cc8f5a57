"""Answers the messages of a logged-in client: simple queries, and the steps of extended ones."""

import struct
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial

import pyarrow as pa
import structlog

from iotdb_cluster.apps.standard_sql.backends import IDLE, Backend
from iotdb_cluster.apps.standard_sql.catalog.casts import oid_parameters
from iotdb_cluster.apps.standard_sql.engine.parsing import check_arrays
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState, StatementTimedOut
from iotdb_cluster.apps.standard_sql.protocol import commands
from iotdb_cluster.apps.standard_sql.protocol.copy_out import copy_messages, copy_response
from iotdb_cluster.apps.standard_sql.protocol.parameters import parameter_of
from iotdb_cluster.apps.standard_sql.protocol.portals import UNNAMED, Portal, Prepared, RowStream, formats_for
from iotdb_cluster.apps.standard_sql.protocol.rows import data_rows, row_description
from iotdb_cluster.apps.standard_sql.protocol.session import SqlSession, query_in
from iotdb_cluster.apps.standard_sql.protocol.tokens import split_statements
from iotdb_cluster.apps.standard_sql.protocol.transaction import Status
from iotdb_cluster.apps.standard_sql.protocol.variables import REPORTED
from iotdb_cluster.protocol.postgres.channel import Channel, Message
from iotdb_cluster.protocol.postgres.messages import Body, FromClient, FromServer, error_body, string
from iotdb_cluster.protocol.postgres.pg_types import TEXT, TYPES, pg_type_of
from iotdb_cluster.settings import Settings
from iotdb_cluster.types.helpers.sizes import MIB

log = structlog.get_logger()

MESSAGE_MAX_BYTES = MIB
ENCODED_MAX_BYTES = 4 * MIB
"""The size of the largest batch that is encoded at once.

A larger batch is encoded in parts, because encoding takes several times its memory.
"""

_STATEMENT, _PORTAL = b"S", b"P"
_TEXT_FORMAT, _BINARY_FORMAT = 0, 1
_IDLE_STATES = {Status.IDLE: IDLE, Status.OPEN: "idle in transaction", Status.FAILED: "idle in transaction (aborted)"}


class _ColumnsChanged(PgError):
    """The error for a prepared statement whose columns have changed since it was described, as new series can cause.

    Drivers know this error, and prepare the statement again.
    """

    ROUTINE = "RevalidateCachedQuery"

    def __init__(self) -> None:
        super().__init__(SqlState.FEATURE_NOT_SUPPORTED, "cached plan must not change result type")


class RequestLoop:
    """Receives and handles the messages of one logged-in client.

    With `sends_arrow`, results are sent in Arrow's format, which only our gateway and our node ask for.
    """

    def __init__(
        self, channel: Channel, session: SqlSession, backend: Backend, settings: Settings, *, sends_arrow: bool
    ) -> None:
        self._channel = channel
        self._session = session
        self._backend = backend
        self._settings = settings
        self._sends_arrow = sends_arrow
        self._reported: dict[str, str] = {}
        self._handlers: dict[bytes, Callable[[Body], None]] = {
            FromClient.QUERY.value: self._query,
            FromClient.PARSE.value: self._parse,
            FromClient.BIND.value: self._bind,
            FromClient.DESCRIBE.value: self._describe,
            FromClient.EXECUTE.value: self._execute,
            FromClient.CLOSE.value: self._close,
            FromClient.FLUSH.value: lambda body: channel.flush(),
        }

    def run(self) -> None:
        """Serve until the client sends Terminate. Raises `OSError`, or a `PgError` that ends the connection."""
        try:
            while self._serve_request():
                pass
        except OSError:
            self._end_if_terminated()
            raise

    def _end_if_terminated(self) -> None:
        if self._backend.termination is not None:
            raise self._backend.termination

    def _serve_request(self) -> bool:
        """Serve one request: a simple query, or all messages up to Sync.

        Returns False if the client ends the connection.
        """
        self._send_ready()
        message = self._receive()
        has_failed = False
        while message.kind != FromClient.SYNC:
            if message.kind == FromClient.TERMINATE:
                return False
            if message.kind not in self._handlers:
                raise PgError(SqlState.PROTOCOL_VIOLATION, f"messages of the kind {message.kind!r} are not supported")
            # The client may have sent more steps before it saw the error. They are skipped.
            if not has_failed:
                has_failed = not self._attempt(partial(self._handlers[message.kind], message.body))
                if message.kind == FromClient.QUERY:
                    break
            message = self._receive()
        if self._session.has_changes:
            self._attempt(self._session.commit_request)
        self._session.end_request()
        return True

    def _receive(self) -> Message:
        try:
            self._channel.wait(time.monotonic() + self._settings.session_idle_ms / 1000)
        except BlockingIOError:
            text = f"terminating connection: it was idle for session_idle_ms ({self._settings.session_idle_ms})"
            raise PgError(SqlState.IDLE_SESSION_TIMEOUT, text) from None
        return self._channel.receive(MESSAGE_MAX_BYTES, time.monotonic() + self._settings.frame_timeout_ms / 1000)

    def _attempt(self, handle: Callable[[], None]) -> bool:
        """Handle a message or commit, and return True. If that fails, send the error to the client and return False.

        An `OSError`, or the termination of the connection, is raised instead.
        """
        self._begin_statement()
        try:
            handle()
            return True
        except PgError as error:
            failure = error
        except OSError:
            raise
        except Exception as error:
            # This is our bug. The log gets the traceback, and the connection can go on.
            log.error("unexpected_error", exc_info=error)
            text = f"the statement failed with {type(error).__name__}: log/standard_sql.log of the node has the details"
            failure = PgError(SqlState.INTERNAL_ERROR, text)
        self._end_if_terminated()
        if isinstance(failure, StatementTimedOut):
            backend = self._backend
            log.warning(
                "query_timed_out", user=backend.user, address=backend.address, statement=backend.activity.statement
            )
        self._session.transaction.fail()
        routine = failure.ROUTINE if isinstance(failure, _ColumnsChanged) else ""
        self._channel.send(FromServer.ERROR, error_body("ERROR", failure.state, failure.message, routine=routine))
        self._channel.flush()
        return False

    def _begin_statement(self) -> None:
        self._session.guard.begin_statement(self._session.variables.statement_timeout_ms)
        self._end_if_terminated()

    def _parsed(self, text: str) -> commands.Statement:
        self._backend.note_statement(text)
        try:
            statement = self._session.parse(text)
        except PgError as error:
            if error.state is not SqlState.QUERY_CANCELED:
                self._backend.note_statement("")  # A refused statement may have a password.
            raise
        if self._sends_arrow and isinstance(statement, commands.Begin):
            # The next statement may use another connection, so a ROLLBACK could not undo it.
            text = "transactions need a client of the PostgreSQL port: here, each statement takes effect at once"
            raise PgError(SqlState.FEATURE_NOT_SUPPORTED, text)
        return statement

    def _send_ready(self) -> None:
        self._backend.note_idle(_IDLE_STATES[self._session.transaction.status])
        for name in REPORTED:
            value = self._session.variables[name.lower()]
            if self._reported.get(name) != value:
                self._channel.send(FromServer.PARAMETER_STATUS, string(name) + string(value))
                self._reported[name] = value
        self._channel.send(FromServer.READY, self._session.transaction.status.value)
        self._channel.flush()

    # -- simple queries ------------------------------------------------------------------------------------------------

    def _query(self, body: Body) -> None:
        texts = split_statements(body.string())
        if not texts:
            self._channel.send(FromServer.EMPTY_QUERY)
        for number, text in enumerate(texts, 1):
            statement = self._parsed(text)
            portal = Portal(Prepared(statement, [], len(text)), text_bytes=len(text))
            if isinstance(statement, commands.Fetch):
                portal.are_binary = self._session.portals[statement.name].are_binary
            self._session.portals.add(UNNAMED, portal)
            if (schema := self._session.columns_of(portal)) is not None:
                self._send_columns(schema, portal.are_binary)
            elif number == len(texts):
                # The client must not hear of a success that the commit then takes back.
                self._session.start(portal)
                self._session.commit_request()
            self._send_result(portal, None)
            self._begin_statement()
        self._session.portals.close(UNNAMED)

    # -- extended queries ----------------------------------------------------------------------------------------------

    def _parse(self, body: Body) -> None:
        name, text = body.string(), body.string()
        types = [TYPES.get(body.int32()) for _ in range(body.count())]
        texts = split_statements(text)
        if len(texts) > 1:
            raise PgError(SqlState.SYNTAX_ERROR, "cannot insert multiple commands into a prepared statement")
        statement = self._parsed(texts[0]) if texts else None
        if query := query_in(statement):
            types += [None] * (query.parameter_count - len(types))
            for at, kind in oid_parameters(query).items():
                types[at] = types[at] or kind
        self._session.statements.add(name, Prepared(statement, types, len(text) + len(types), "".join(texts)))
        self._channel.send(FromServer.PARSE_COMPLETE)

    def _bind(self, body: Body) -> None:
        name, prepared = body.string(), self._session.statements[body.string()]
        formats = _formats(body)
        values = [body.value() for _ in range(body.count())]
        types = prepared.parameter_types
        if len(values) != len(types):
            text = f"the Bind message has {len(values)} parameters, but the statement needs {len(types)}"
            raise PgError(SqlState.PROTOCOL_VIOLATION, text)
        parameters = [
            parameter_of(at + 1, values[at], types[at], is_binary=is_binary)
            for at, is_binary in enumerate(formats_for(formats, len(values)))
        ]
        check_arrays([each.value for each in parameters], self._session.guard.statement_max_bytes)
        size = prepared.text_bytes + sum(len(value or b"") for value in values)
        self._session.portals.add(name, Portal(prepared, parameters, _formats(body), size))
        self._channel.send(FromServer.BIND_COMPLETE)

    def _describe(self, body: Body) -> None:
        are_binary: Sequence[bool] = ()
        if _names_statement(body):
            prepared = self._session.statements[body.string()]
            self._backend.note_statement(prepared.text)
            schema = self._session.describe(prepared)
            oids = [(kind or TEXT).oid for kind in prepared.parameter_types]
            self._channel.send(FromServer.PARAMETER_DESCRIPTION, struct.pack(f"!H{len(oids)}I", len(oids), *oids))
        else:
            portal = self._session.portals[body.string()]
            prepared, are_binary = portal.prepared, portal.are_binary
            self._backend.note_statement(prepared.text)
            schema = self._session.columns_of(portal)
            if schema is not None and 1 < len(are_binary) != len(schema):
                _check_columns(prepared, schema)
        if schema is None:
            self._channel.send(FromServer.NO_DATA)
        else:
            self._send_columns(schema, are_binary)
        prepared.described = schema

    def _execute(self, body: Body) -> None:
        portal, max_rows = self._session.portals[body.string()], body.int32()
        if portal.prepared.statement is None:
            self._channel.send(FromServer.EMPTY_QUERY)
            return
        self._backend.note_statement(portal.prepared.text)
        is_first = portal.outcome is None
        rows = self._session.start(portal).rows
        if is_first and rows is not None:
            _check_columns(portal.prepared, rows.schema)
        self._send_result(portal, max_rows if max_rows > 0 else None)

    def _close(self, body: Body) -> None:
        registry = self._session.statements if _names_statement(body) else self._session.portals
        registry.close(body.string())
        self._channel.send(FromServer.CLOSE_COMPLETE)

    # -- results -------------------------------------------------------------------------------------------------------

    def _send_columns(self, schema: pa.Schema, are_binary: Sequence[bool]) -> None:
        if self._sends_arrow:
            self._channel.send(FromServer.COPY_DATA, schema.serialize().to_pybytes())
        else:
            formats = formats_for(are_binary, len(schema))
            self._channel.send(FromServer.ROW_DESCRIPTION, row_description(schema, formats))

    def _send_result(self, portal: Portal, max_rows: int | None) -> None:
        """Send the next rows of a portal, and then either its command tag or the message that more rows may follow."""
        tag, rows = self._session.start(portal)
        count = 0
        if rows is not None and isinstance(statement := portal.prepared.statement, commands.CopyOut):
            count, max_rows = self._send_copy(rows, statement.format), None
        elif rows is not None:
            formats = formats_for(portal.are_binary, len(rows.schema))
            for batch in _parts_of(rows.take(max_rows)):
                self._send_batch(batch, formats)
                count += len(batch)
        if count == max_rows:
            self._channel.send(FromServer.PORTAL_SUSPENDED)
        else:
            self._channel.send(FromServer.COMMAND_COMPLETE, string(tag.format(count)))

    def _send_copy(self, rows: RowStream, form: commands.CopyFormat) -> int:
        """Send all rows as the output of COPY, and return their number."""
        if self._sends_arrow:
            text = "COPY needs a client of the PostgreSQL port: use iotdb-cluster export, or over HTTP Accept: text/csv"
            raise PgError(SqlState.FEATURE_NOT_SUPPORTED, text)
        count = 0

        def counted() -> Iterator[pa.RecordBatch]:
            nonlocal count
            for batch in _parts_of(rows.take(None)):
                count += len(batch)
                yield batch

        self._channel.send(FromServer.COPY_OUT, copy_response(len(rows.schema), form))
        for messages in copy_messages(rows.schema, counted(), form, self._session.variables["timezone"]):
            self._channel.send_bytes(messages)
        self._channel.send(FromServer.COPY_DONE)
        return count

    def _send_batch(self, batch: pa.RecordBatch, are_binary: Sequence[bool]) -> None:
        if self._sends_arrow:
            self._channel.send(FromServer.COPY_DATA, batch.serialize().to_pybytes())
        else:
            self._channel.send_bytes(data_rows(batch, are_binary, self._session.variables["timezone"]))


def _parts_of(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    for batch in batches:
        if len(batch) > 1 and batch.nbytes > ENCODED_MAX_BYTES:
            yield from _parts_of([batch.slice(0, len(batch) // 2), batch.slice(len(batch) // 2)])
        else:
            yield batch


def _formats(body: Body) -> list[bool]:
    """Read a list of format codes, and return True for each binary one."""
    codes = [body.int16() for _ in range(body.count())]
    if unknown := set(codes) - {_TEXT_FORMAT, _BINARY_FORMAT}:
        raise PgError(SqlState.PROTOCOL_VIOLATION, f"unsupported format code: {min(unknown)}")
    return [code == _BINARY_FORMAT for code in codes]


def _names_statement(body: Body) -> bool:
    """Read the target of a Describe or Close message, and tell whether it is a prepared statement or else a portal."""
    target = body.take(1)
    if target not in (_STATEMENT, _PORTAL):
        raise PgError(SqlState.PROTOCOL_VIOLATION, f"{target!r} stands for neither a statement nor a portal")
    return target == _STATEMENT


def _check_columns(prepared: Prepared, schema: pa.Schema) -> None:
    """Raise `_ColumnsChanged` if the result's columns differ from those that were described to the client.

    A client that decodes rows by an outdated description would get wrong values.
    """

    def as_told(columns: pa.Schema) -> list[tuple[str, int]]:
        return [(field.name, pg_type_of(field.type).oid) for field in columns]

    if prepared.described is not None and as_told(prepared.described) != as_told(schema):
        raise _ColumnsChanged
