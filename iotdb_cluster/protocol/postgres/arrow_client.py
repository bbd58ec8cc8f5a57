"""The client with which a gateway or a node runs statements on the PostgreSQL port, with results in Arrow's format."""

import struct
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from math import inf
from typing import Self

import pyarrow as pa

from iotdb_cluster.errors import LookUpFailed
from iotdb_cluster.protocol.network.dialer import dial
from iotdb_cluster.protocol.postgres.channel import Channel, Message
from iotdb_cluster.protocol.postgres.errors import PgError, SqlState
from iotdb_cluster.protocol.postgres.messages import (
    CLEAR_TEXT_PASSWORD,
    VERSION_3_0,
    FromClient,
    FromServer,
    error_in,
    int32,
    string,
)
from iotdb_cluster.protocol.postgres.pg_types import BOOL, INT4, INT8, NUMERIC
from iotdb_cluster.protocol.rpc.stream import Stream
from iotdb_cluster.tls import Tls, cause_of
from iotdb_cluster.types.identity import address_text
from iotdb_cluster.types.processes.sql_process import ARROW_OPTION, TLS_REQUEST

LOGIN_TIMEOUT_S = 60.0
"""The time limit of a login. The first login waits until the process behind the port has started."""
MESSAGE_MAX_BYTES = 64 << 20
POLL_S = 0.25
AFTER_ERROR_S = 1.0
"""How long to wait after an error until the port is ready again."""


def _oid_of(value: str | float | None) -> int:
    """Return the type oid to declare for a parameter value. 0 lets the server infer the type from the query."""
    if isinstance(value, bool):
        return BOOL.oid
    if isinstance(value, int) and abs(value) < 2**63:
        return INT4.oid if abs(value) < 2**31 else INT8.oid
    return NUMERIC.oid if isinstance(value, int | float) else 0


class ArrowClient:
    """A connection to the PostgreSQL port that gets results in Arrow's format. Its methods report every failure as a
    `PgError`.

    Use it as a context manager. While it waits, it calls `is_abandoned` regularly, and gives up if that returns true.
    Closing the connection ends the query.
    """

    def __init__(self, address: tuple[str, int], is_abandoned: Callable[[], bool] = lambda: False) -> None:
        self._address = address
        self._is_abandoned = is_abandoned
        self.warnings: list[str] = []
        """The warnings that the port has sent so far."""
        self.time_zone = ""
        """The time zone of the connection, as the port has last reported it."""
        self.is_ready = False
        """True if the port waits for the next statement. That is so after a whole result, and after most errors."""
        with self._as_pg_errors():
            stream = Stream(dial(address, LOGIN_TIMEOUT_S))
            stream.tune()
        self._channel = Channel(stream, LOGIN_TIMEOUT_S)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._channel.stream.close()

    def has_hung_up(self) -> bool:
        """Tell whether the port has closed the connection, as it does after a long idle time."""
        return self._channel.stream.has_hung_up()

    def log_in(self, user: str, password: str, options: Mapping[str, str], tls: Tls | None) -> None:
        """Log in with a password. `options` go into the startup message, such as `database` and `timezone`."""
        ends_at_s = time.monotonic() + LOGIN_TIMEOUT_S
        entries = {**options, "user": user, ARROW_OPTION: "on"}
        with self._as_pg_errors():
            if tls is not None:
                self._start_tls(tls, ends_at_s)
            pairs = b"".join(string(name) + string(value) for name, value in entries.items())
            self._channel.send(b"", int32(VERSION_3_0) + pairs + b"\0")
            while (message := self._receive(ends_at_s)).kind != FromServer.READY:
                if message.kind == FromServer.AUTHENTICATION and message.body.int32() == CLEAR_TEXT_PASSWORD:
                    self._channel.send(FromClient.PASSWORD, string(password))

    def query(
        self, sql: str, parameters: Sequence[str | float | None] = ()
    ) -> tuple[pa.Schema, Iterator[pa.RecordBatch]]:
        """Run a statement, and return the schema and the batches of its result.

        `parameters` are the values of `$1`, `$2`, ... Each has the type that it would have as a constant. A statement
        that returns no rows, such as SET, has no columns.
        """
        parts = map(pa.py_buffer, self.parts(sql, parameters))
        first = next(parts, None)
        schema = pa.schema([]) if first is None else pa.ipc.read_schema(first)
        return schema, (pa.ipc.read_record_batch(part, schema) for part in parts)

    def parts(self, sql: str, parameters: Sequence[str | float | None] = ()) -> Iterator[bytes]:
        """Run a statement like `query`, and yield the schema and the batches as messages of Arrow's IPC format."""
        if "\0" in sql:
            raise PgError(SqlState.CHARACTER_NOT_IN_REPERTOIRE, "the statement has a zero byte")
        unnamed, none = string(""), struct.pack("!H", 0)
        encoded = [None if value is None else str(value).encode(errors="replace") for value in parameters]
        types = struct.pack(f"!H{len(parameters)}I", len(parameters), *map(_oid_of, parameters))
        values = b"".join(int32(-1) if value is None else int32(len(value)) + value for value in encoded)
        self.is_ready = False
        # The port bounds the time of a query, and the system notices a machine that is gone.
        with self._as_pg_errors():
            self._channel.send(FromClient.PARSE, unnamed + string(sql) + types)
            self._channel.send(FromClient.BIND, 2 * unnamed + none + struct.pack("!H", len(encoded)) + values + none)
            self._channel.send(FromClient.DESCRIBE, b"P" + unnamed)
            self._channel.send(FromClient.EXECUTE, unnamed + int32(0))
            self._channel.send(FromClient.SYNC)
            while (message := self._receive(inf)).kind != FromServer.READY:
                if message.kind == FromServer.COPY_DATA:
                    yield message.body.rest()

    def _start_tls(self, tls: Tls, ends_at_s: float) -> None:
        self._channel.send(b"", int32(TLS_REQUEST))
        self._channel.flush()
        if self._channel.receive_bytes(1, ends_at_s) == b"S":
            self._channel.start_tls(tls.certificates.contexts().caller, tls.host or self._address[0], ends_at_s)
        elif tls.is_required:
            raise ConnectionRefusedError("it has no TLS")

    def _receive(self, ends_at_s: float) -> Message:
        self._channel.flush()
        while not self._has_message(min(ends_at_s, time.monotonic() + POLL_S)):
            if self._is_abandoned():
                raise PgError(SqlState.QUERY_CANCELED, "canceling statement because its client has left")
            if time.monotonic() >= ends_at_s:
                raise ConnectionError("it has not responded in time")
        message = self._channel.receive(MESSAGE_MAX_BYTES, ends_at_s)
        if message.kind == FromServer.ERROR:
            error = error_in(message.body)
            self._skip_to_ready(ends_at_s)
            raise error
        self.is_ready = message.kind == FromServer.READY
        if message.kind == FromServer.PARAMETER_STATUS and message.body.string() == "TimeZone":
            self.time_zone = message.body.string()
        if message.kind == FromServer.NOTICE:
            self.warnings.append(error_in(message.body).message)
        return message

    def _skip_to_ready(self, ends_at_s: float) -> None:
        """Read the messages that follow an error. After a fatal error, the port closes the connection instead."""
        ends_at_s = min(ends_at_s, time.monotonic() + AFTER_ERROR_S)
        with suppress(OSError):
            while self._channel.receive(MESSAGE_MAX_BYTES, ends_at_s).kind != FromServer.READY:
                pass
            self.is_ready = True

    def _has_message(self, ends_at_s: float) -> bool:
        try:
            self._channel.wait(ends_at_s)
        except BlockingIOError:
            return False
        return True

    @contextmanager
    def _as_pg_errors(self) -> Iterator[None]:
        try:
            yield
        except LookUpFailed as error:
            raise PgError(SqlState.CONNECTION_FAILURE, error.message) from error
        except OSError as error:
            text = f"the PostgreSQL port {address_text(self._address)} has failed: {cause_of(error)}"
            raise PgError(SqlState.CONNECTION_FAILURE, text) from error
