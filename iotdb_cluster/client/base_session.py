"""The calls to the client port of a cluster that all kinds of sessions share."""

# Some types are imported only for the type checker. Without this, `inspect.signature` would fail on public methods.
from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import date, datetime, tzinfo
from functools import partial, wraps
from typing import TYPE_CHECKING, Any, Literal, Self, cast, overload

import numpy as np
from numpy.typing import ArrayLike

from iotdb_cluster.client.calls.device_calls import DeviceBlock, DeviceCalls, rows_in
from iotdb_cluster.client.calls.row_calls import Refused, RowCalls, TextRow, check_all_written
from iotdb_cluster.client.calls.sql_calls import SqlCalls
from iotdb_cluster.client.connections.cluster_secrets import tls_for
from iotdb_cluster.client.connections.failover import Address, parse_addresses
from iotdb_cluster.client.connections.logins import Account, Login, Logins
from iotdb_cluster.client.connections.one_thread import UNCHECKED, Turn
from iotdb_cluster.client.connections.statuses import check, check_tablet
from iotdb_cluster.client.encoding.local_time import local_time_zone
from iotdb_cluster.client.encoding.values import time_of, type_of
from iotdb_cluster.client.result import QueryHandle, Result
from iotdb_cluster.client.tables.blocks import TableRows, read_table, read_tablet
from iotdb_cluster.client.tables.frames import Table, is_table
from iotdb_cluster.client.tables.given_rows import GivenRows, ListedRows, TabletRows, TableValues
from iotdb_cluster.client.tables.mixed_rows import MixedRows, calls_of
from iotdb_cluster.client.tables.single_rows import (
    RowValues,
    as_mixed_rows,
    read_row,
    rows_with_illegal_devices,
    values_by_name,
    with_doubles,
)
from iotdb_cluster.client.tables.typed_columns import TypedColumns, read_typed_columns
from iotdb_cluster.client.tables.write_checks import WriteChoices, check_single_rows
from iotdb_cluster.collisions.resolving import CLEAN, Resolution
from iotdb_cluster.collisions.stored_points import StoredPoints
from iotdb_cluster.columns.device_pages import Devices
from iotdb_cluster.columns.values import PACKED_TIME
from iotdb_cluster.errors import WARNING, RowsRefused, ValueRefused
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.protocol.wire.limits import Limits
from iotdb_cluster.tls import File
from iotdb_cluster.types.client_kinds import ClientKind
from iotdb_cluster.types.dates.time_zones import normalised, zone_of
from iotdb_cluster.types.devices import RowChoice
from iotdb_cluster.types.dialect import DIALECT_VARIABLE, KEEP_ALL, KEEP_LAST, STANDARD, SqlDialect
from iotdb_cluster.types.messages.wording import warning_text
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DEFAULT_ENCODING, Compression, DataType, Encoding

if TYPE_CHECKING:
    from iotdb_cluster.types.status.report import Report

FETCH_ROWS = 10_000

READING = frozenset({"SELECT", "SHOW", "COUNT", "LIST", "EXPLAIN"})
"""Statements that begin with these words are queries."""

_SESSION_SETTINGS = frozenset({("SET", "TIME_ZONE"), ("SET", "CONSISTENCY")})

_STANDARD_SETTINGS = frozenset({"SET", "RESET", "DISCARD"})
_STANDARD_CHANGES = _STANDARD_SETTINGS | {"CREATE", "DROP"}
"""The statements of standard SQL that begin with these words change the session or the cluster."""

MAY_WRITE = re.compile(r"\bINTO\b", re.IGNORECASE)
"""A query with this word may be a SELECT INTO. No other query changes anything."""

_FIRST_WORDS = re.compile(2 * r"(?:\s++|--[^\n]*+|/\*.*?\*/)*+(\w*)", re.DOTALL)

Time = int | datetime | date | np.datetime64
"""A number since 1970 UTC in the unit of the cluster, usually milliseconds, or a datetime, or a date for its midnight.

A time without a zone is in the session's zone.
"""

Row = tuple[str, Time, Sequence[str], Sequence[object]]
"""Device, time, measurements, and a value or None for each of them."""


@dataclass(frozen=True, slots=True)
class ServerProperties:
    """The properties that a node reports about itself. `version` is the version of its client interface."""

    version: str
    time_aggregations: tuple[str, ...]
    timestamp_precision: str


def _takes_turn[Method: Callable[..., Any]](method: Method) -> Method:
    """Make a method enter the session's `Turn`, which in a `Session` detects another thread that is in a call."""

    @wraps(method)
    def guarded(self: BaseSession, *arguments: Any, **options: Any) -> Any:
        with self._turn:
            return method(self, *arguments, **options)

    return cast(Method, guarded)


class BaseSession:
    """Reads and writes through any node of a cluster. `Session` describes the arguments.

    It sends what it is given. `Session` adds the checks and hints that users' programs get, by overriding `_check`
    and its neighbours. `InternalSession` adds the calls that only the product's own programs make.
    """

    _limits_only_silence = False

    def __init__(
        self,
        nodes: Sequence[str | Address] | str,
        user: str = "root",
        password: str = "root",
        *,
        timeout_ms: int = 20_000,
        repeatable: bool = False,
        time_zone: str | None = None,
        direct: bool = False,
        dialect: str | None = None,
        keep_last: bool = False,
        keep_all: bool = False,
        elapsed_times: bool = False,
        tls: bool | None = None,
        ca_file: File | None = None,
        cert_file: File | None = None,
        key_file: File | None = None,
    ) -> None:
        given = [nodes] if isinstance(nodes, str) else nodes
        addresses = [each for node in given for each in (parse_addresses([node]) if isinstance(node, str) else [node])]
        self._dialect = _dialect_of(dialect)
        self._standard_settings: dict[object, str] = {}
        """The last statement of standard SQL that has changed each variable, in their order. Every node gets them."""
        zone = time_zone or local_time_zone()
        self._account = Account(user, password, zone, _dialect_at_login(self._dialect), ClientKind.TOOL)
        self._account.has_elapsed_times = elapsed_times
        self._account.configuration = {
            key: "" for key, is_set in ((KEEP_LAST, keep_last), (KEEP_ALL, keep_all)) if is_set
        }
        self._write_choices = WriteChoices(elapsed_times=elapsed_times).keeping(last=keep_last, every=keep_all)
        mode = None
        if tls is not None:
            mode = "require" if tls else "off"
        self._account.tls = tls_for(addresses[0], mode, ca_file, cert_file, key_file) if addresses else None
        self._logins = Logins(
            addresses, self._account, timeout_ms, direct=direct, limits_only_silence=self._limits_only_silence
        )
        self._rows = RowCalls(self._logins, repeatable=repeatable)
        self.warning: str | None = None
        """The warnings about the last statement, batch or write, if any: a line for each."""
        self._turn = self._new_turn()
        self._sql = SqlCalls(self._logins, timeout_ms)
        self._devices = DeviceCalls(self._logins, self._turn)
        self._repeatable = repeatable

    # -- login ---------------------------------------------------------------------------------------------------------

    @_takes_turn
    def open(self, *, within_ms: int | None = None) -> Self:
        """Log in now instead of with the first call; raises `StatusError` (600) for a wrong name or password.

        `within_ms` replaces `timeout_ms` for the login: people at a terminal should not wait for long.
        """
        self._logins.failover_for().run(lambda login, timeout_ms: None, repeatable=True, timeout_ms=within_ms)
        return self

    @property
    def node(self) -> Address:
        """The address of the client port that the session uses now, or will try next."""
        return self._logins.address

    def close(self) -> None:
        """Log out. If the node does not answer, it ends the session when the connection closes."""
        self._logins.close()

    def cancel(self) -> None:
        """Try to cancel the queries of this session on the node. Can be called from any thread.

        If the node can be reached, a call that waits for a query raises `StatusError`, and the next call logs in again.
        Writes are not undone.
        """
        self._logins.cancel()

    def drop(self) -> None:
        """Close all connections at once, such as after an interrupted call. The next call logs in again."""
        self._logins.drop()

    def __enter__(self) -> Self:
        return self.open()

    def __exit__(self, *_: object) -> None:
        self.close()

    # -- schema --------------------------------------------------------------------------------------------------------

    def set_storage_group(self, path: str) -> None:
        """Create a database, unless it exists."""
        self._call("setStorageGroup", lambda session_id: (session_id, path))

    def create_timeseries(
        self,
        path: str,
        data_type: DataType | str,
        encoding: Encoding | None = None,
        compression: Compression = Compression.SNAPPY,
    ) -> None:
        """Create a series; raises `StatusError` (300) if it exists."""
        kind = type_of(data_type)
        request = _request(
            structs.TSCreateTimeseriesReq,
            path=path,
            dataType=int(kind),
            encoding=int(DEFAULT_ENCODING[kind] if encoding is None else encoding),
            compressor=int(compression),
        )
        self._call("createTimeseries", request)

    # -- data ----------------------------------------------------------------------------------------------------------

    @_takes_turn
    def insert_row(
        self,
        device: str,
        time: Time,
        measurements: Sequence[str],
        values: Sequence[object],
        *,
        keep_last: bool = False,
        keep_all: bool = False,
    ) -> None:
        """Write values at one time: booleans, numbers, strings, bytes, dates and datetimes.

        None, `pandas.NA` and masked values are gaps. `keep_last` and `keep_all` are as for the session.
        """
        choices = self._write_choices.keeping(last=keep_last, every=keep_all)
        names, _, texts, has_dates = cells = read_row(measurements, values)
        time = self._with_fold(device, time, names)
        if has_dates:
            if refused := self._insert_rows([(device, time, measurements, values)], choices):
                raise refused[0]
            return

        def send(at: int) -> None:
            request = _request(structs.TSInsertReq, deviceId=device, measurements=names, values=texts, timestamp=at)
            self._call("insert", request, device=device)

        self._write_row(device, time, time_of(time, self._zone, self.precision), cells, send, choices)

    @_takes_turn
    def insert_rows(self, rows: Sequence[Row], *, keep_last: bool = False, keep_all: bool = False) -> None:
        """Write rows of any devices. Raises `RowsRefused` with the rows that were not written."""
        if not rows:
            self._warn()
            return
        choices = self._write_choices.keeping(last=keep_last, every=keep_all)
        check_all_written(self._insert_rows(rows, choices), len(rows))

    def _insert_rows(self, rows: Sequence[Row], choices: WriteChoices) -> Refused:
        zone, precision = self._zone, self.precision
        cells = [read_row(names, values) for _, _, names, values in rows]
        devices, given = [device for device, *_ in rows], [time for _, time, *_ in rows]
        checked = check_single_rows(devices, given, lambda row: values_by_name(cells[row]), zone, precision)
        typed = None
        if any(row.has_dates for row in cells):
            is_current = self._account.dialect is SqlDialect.CURRENT
            typed = as_mixed_rows(list(map(with_doubles, cells)) if is_current else cells, checked, zone, precision)
        listed = ListedRows(checked, cells)
        resolution = self._check(listed, choices)
        if resolution.times is not None:
            checked = replace(checked, times=replace(checked.times, values=resolution.times))
            listed, typed = ListedRows(checked, cells), typed and replace(typed, times=resolution.times)
        refused = {} if typed is None else rows_with_illegal_devices(devices)
        sent = [row for row in range(len(rows)) if row not in refused]
        if typed is None:
            times = checked.times.values.tolist()
            texts = [TextRow(devices[row], times[row], list(cells[row].names), cells[row].texts) for row in sent]
            errors = self._rows.insert_rows(texts)
        else:
            errors = self._insert_mixed(typed.take(np.array(sent, np.intp)), None)
        refused |= {sent[place]: error for place, error in errors.items()}
        self._note_stored(listed, refused, resolution)
        return refused

    @overload
    def insert_tablet(
        self,
        device: str,
        measurements: Sequence[str],
        data_types: Sequence[DataType | str],
        times: ArrayLike,
        columns: Sequence[ArrayLike | Sequence[str]],
        *,
        keep_last: bool = False,
        keep_all: bool = False,
    ) -> int: ...

    @overload
    def insert_tablet(
        self,
        device: str,
        table: Table,
        /,
        *,
        time: str | None = None,
        rows_max: int | None = None,
        keep_last: bool = False,
        keep_all: bool = False,
    ) -> int: ...

    @_takes_turn
    def insert_tablet(
        self,
        device: str,
        measurements: Any,
        data_types: Sequence[DataType | str] | None = None,
        times: ArrayLike | None = None,
        columns: Sequence[ArrayLike | Sequence[str]] | None = None,
        *,
        time: str | None = None,
        rows_max: int | None = None,
        keep_last: bool = False,
        keep_all: bool = False,
    ) -> int:
        """Write many rows of one device from columns or a table. Returns the number of points.

        With columns: `times` are numbers or timestamps. Each of `measurements` has a type, which must be that of its
        series, and a value for each time. Masked values, nulls, None, and `NA` or NaN in pandas are gaps. Columns with
        gaps, or with more than a million rows, are written as a table is, so their numbers are converted if they fit
        their series.

        With a table: `time` names the column of times. Without it, this is the column `Time` or `time`, or the index of
        a DataFrame. Times are timestamps or such numbers. All other columns are measurements. Nulls are gaps, and so is
        NaN in a DataFrame. A pandas Series is one measurement with the name of that Series. Parts, conversions and
        errors are those of `insert_table`.

        Unknown series are created with these types if the cluster allows it. Dates and timestamps in a table create
        DATE and TIMESTAMP series. Raises `ValueRefused` for other input (docs/clients.md, "Accepted values").
        """
        choices = self._write_choices.keeping(last=keep_last, every=keep_all)
        if data_types is None and times is None and columns is None:
            rows = read_tablet(device, measurements, time, self._zone, self.precision)
            return self._insert_table(rows, choices, rows_max)
        if data_types is None or times is None or columns is None:
            raise ValueRefused("a tablet of columns takes measurements, data_types, times and columns")
        if time is not None or is_table(measurements):
            raise ValueRefused("a table brings its own types, times and columns: give it alone, or with time=")
        typed = read_typed_columns(device, measurements, data_types, times, columns, self._zone, self.precision)
        # The response to a tablet has a status for each row, which must fit into one message.
        if typed.has_gaps or len(typed.times.values) > Limits().elements:
            return self._insert_table(typed.as_table(), choices)
        return self._insert_typed(typed, choices)

    def _insert_typed(self, typed: TypedColumns, choices: WriteChoices) -> int:
        size = len(typed.times.values)
        if size == 0:
            self._warn()
            return 0
        values, given = typed.packed_values(), TabletRows(typed)
        resolution = self._check(given, choices)
        if resolution.times is not None:
            given = TabletRows(typed := replace(typed, times=replace(typed.times, values=resolution.times)))
        request = _request(
            structs.TSBatchInsertionReq,
            deviceId=typed.device,
            measurements=typed.measurements,
            values=values,
            timestamps=typed.times.values.astype(PACKED_TIME).tobytes(),
            types=list(map(int, typed.kinds)),
            size=size,
        )
        self._call("insertBatch", request, device=typed.device, check_answer=check_tablet)
        self._note_stored(given, {}, resolution)
        return size * len(typed.kinds)

    @_takes_turn
    def insert_table(
        self,
        table: Table,
        *,
        device: str = "device",
        prefix: str | None = None,
        time: str | None = None,
        on_progress: Callable[[int], None] | None = None,
        rows_max: int | None = None,
        keep_last: bool = False,
        keep_all: bool = False,
    ) -> int:
        """Write rows of many devices from a table or a dict of numpy columns. Returns the number of points.

        `device` is the column with the device of each row: a name below `prefix`, or a whole path if there is no
        prefix. The other columns are as for `insert_tablet`. The table may be of any length. It is sent in parts of up
        to about 8 MB and `rows_max` rows; after each, `on_progress` gets the number of rows that are done.

        Numbers are converted to the type of their series if they fit. Unknown series are created with the types of the
        columns if the cluster allows it. Raises `ValueRefused` for columns that can't be written, and `RowsRefused` at
        the end if some rows were not written; the others are. An error of a whole part, such as a timeout, ends the
        call.
        """
        rows = read_table(table, device, prefix, time, self._zone, self.precision)
        choices = self._write_choices.keeping(last=keep_last, every=keep_all)
        return self._insert_table(rows, choices, rows_max, on_progress)

    def _insert_table(
        self,
        rows: TableRows,
        choices: WriteChoices,
        rows_max: int | None = None,
        on_progress: Callable[[int], None] | None = None,
    ) -> int:
        if rows_max is not None and rows_max < 1:
            raise ValueRefused(f"rows_max is at least 1, not {rows_max}")
        given = TableValues(rows)
        resolution = self._check(given, choices)
        if resolution.times is not None:
            given = TableValues(rows := replace(rows, times=replace(rows.times, values=resolution.times)))
        refused: Refused = {}
        points = done = 0
        for part in rows.blocks(rows_max):
            refused |= self._rows.insert_blocks([part])
            points += part.points
            done += part.block.rows
            if on_progress is not None:
                on_progress(done)
        self._note_stored(given, refused, resolution)
        check_all_written(refused, done)
        return points

    def _insert_mixed(self, rows: MixedRows, tag_keys_version: int | None) -> Refused:
        refused: Refused = {}
        for parts in calls_of(rows):
            refused |= self._rows.insert_blocks(parts, tag_keys_version)
        return refused

    @_takes_turn
    def delete_data(self, paths: Sequence[str] | str, time: Time) -> None:
        """Delete the points up to `time`, included, of the series that the paths match, as in DELETE FROM."""
        given = [paths] if isinstance(paths, str) else list(paths)
        last = time_of(time, self._zone, self.precision)
        self._warn()
        self._call("deleteData", _request(structs.TSDeleteDataReq, paths=given, timestamp=last))
        self._note_deletion()

    def _with_fold(self, device: str, time: Time, names: Sequence[str]) -> Time:
        """Choose the hour of a single row whose local time occurs twice. This class leaves that to its `fold`."""
        return time

    def _write_row(
        self, device: str, time: Time, at: int, cells: RowValues, send: Callable[[int], object], choices: WriteChoices
    ) -> None:
        """Call `send` with the timestamp of a single row, whose time `at` was given as `time`, and check nothing."""
        send(at)

    def _check(self, given: GivenRows, choices: WriteChoices) -> Resolution:
        """Refuse a write, or return where its rows move. This class checks nothing."""
        return CLEAN

    def _note_stored(self, given: GivenRows, refused: Refused, resolution: Resolution) -> None:
        """Take note that the rows of a write are stored, except for the refused ones. This class remembers nothing."""

    def _note_deletion(self) -> None:
        """Take note that this session has deleted points. This class remembers nothing."""

    def _read_stored(self, stored: StoredPoints) -> None:
        """Add the stored points around a collision.

        Series that the user may not read seem to have none, except to a gateway whose user may write them.
        """
        for scan in stored.scans():
            for page in self._devices.scan_pages(*scan, RowChoice.WITH_VALUES, for_collisions=True):
                stored.add_page(rows_in(page))

    def _warn(self, *messages: str | None) -> None:
        """Take the client's own warnings about a call. This class ignores them."""

    # -- many devices --------------------------------------------------------------------------------------------------

    def devices(self, pattern: str = "root.**") -> Devices:
        """List the devices that have matching series which the user may read, with these series and their tags.

        The pattern matches whole paths of series, as in the current dialect: `root.plant.**`.
        """
        return self._devices.devices(pattern)

    def schema_version(self, pattern: str = "root.**") -> int:
        """Return a number that changes whenever the series or databases that `pattern` covers change.

        The aliases and tags of series do not count. The number also changes with the tag keys and with the user's read
        grants, and may change for other reasons. The call is cheap, and the number is the same on all nodes.
        """
        return self._devices.schema_version(pattern)

    def scan(
        self,
        devices: Sequence[str] | str,
        measurements: Sequence[str] | None = None,
        first: Time | None = None,
        last: Time | None = None,
        *,
        all_rows: bool = False,
    ) -> Iterator[DeviceBlock]:
        """Read the rows of many devices from `first` to `last`, both included, in blocks of about a million cells.

        `devices` are distinct paths, or one pattern as for `devices`. Without `measurements`, all are read. A row has a
        value in at least one of them; with `all_rows`, in any series of its device. Unknown devices, and series that
        the user may not read, are left out. Each block is one request, so the blocks are not one snapshot.
        Raises `RequestError` if a series is deleted, renamed or revoked before all its rows are read.
        """
        rows = RowChoice.ALL if all_rows else RowChoice.WITH_VALUES
        return self._devices.scan(devices, measurements, self._bound(first), self._bound(last), rows)

    def newest_rows(
        self,
        devices: Sequence[str] | str,
        measurements: Sequence[str] | None = None,
        first: Time | None = None,
        last: Time | None = None,
    ) -> Iterator[DeviceBlock]:
        """Read only the last row of each device. Otherwise this is the same as `scan` with `all_rows`."""
        return self._devices.scan(devices, measurements, self._bound(first), self._bound(last), RowChoice.NEWEST)

    def _bound(self, time: Time | None) -> int | None:
        return None if time is None else time_of(time, self._zone, self.precision)

    # -- SQL -----------------------------------------------------------------------------------------------------------

    def query(self, sql: str, *, fetch_size: int = FETCH_ROWS) -> Result:
        """Run a query. Its rows arrive in pages of `fetch_size`. Raises `StatusError`."""
        with self._turn:
            if self._dialect == STANDARD:
                if first_words(sql)[0] in _STANDARD_CHANGES:
                    raise ValueRefused(f"{first_words(sql)[0]} returns no rows: run it with execute")
                return self._execute_standard(sql, needs_rows=True)
            repeatable = MAY_WRITE.search(sql) is None
            ask = partial(self._start, sql, fetch_size, is_query=True, repeatable=repeatable)
            return self._result(sql, fetch_size, ask, repeatable=repeatable)

    @overload
    def _execute_standard(self, sql: str, *, needs_rows: Literal[True]) -> Result: ...

    @overload
    def _execute_standard(self, sql: str) -> Result | None: ...

    def _execute_standard(self, sql: str, *, needs_rows: bool = False) -> Result | None:
        from iotdb_cluster.client.standard_result import StandardResult

        verb, variable = first_words(sql)
        repeatable = verb not in ("CREATE", "DROP")

        def ask() -> QueryHandle:
            started = self._sql.start_standard(sql, list(self._standard_settings.values()), repeatable=repeatable)
            self._note_warning(warning_text(started.first.warnings))
            return replace(started, on_message=self._note_warning)

        self.warning = None
        unread = [ask()]
        if unread[0].first.parts:
            return StandardResult(
                sql, FETCH_ROWS, lambda: unread.pop() if unread else ask(), turn=self._turn, warn=self._warn
            )
        if needs_rows:
            raise ValueRefused("the statement returns no rows: run it with execute")
        self._account.time_zone = unread[0].first.timeZone
        if verb in _STANDARD_SETTINGS:
            key = sql if variable in ("", "SESSION", "LOCAL") else variable
            self._standard_settings.pop(key, None)
            self._standard_settings[key] = sql
        return None

    def _result(self, sql: str, fetch_size: int, ask: Callable[[], QueryHandle], *, repeatable: bool) -> Result:
        return Result(
            sql,
            fetch_size,
            ask,
            self._zone,
            repeatable=repeatable,
            dialect=self.dialect,
            turn=self._turn,
            warn=self._warn,
        )

    @_takes_turn
    def execute(self, sql: str, *, fetch_size: int = FETCH_ROWS) -> Result | None:
        """Run any statement. Returns the result of a query, and None for other statements.

        A statement that may have had an effect is never retried, not even with `repeatable`: `INSERT ... VALUES(now(),
        ...)` would write a second row.
        """
        if self._dialect == STANDARD:
            return self._execute_standard(sql)
        if first_words(sql)[0] in READING:
            return self.query(sql, fetch_size=fetch_size)
        self._check_statements([sql])
        started = self._start(sql, fetch_size, is_query=False, repeatable=False)
        if started.first.answer.columns is None:
            self._note_executed([sql])
            return None
        return self._result(sql, fetch_size, lambda: started, repeatable=False)

    @_takes_turn
    def execute_batch(self, statements: Sequence[str]) -> None:
        """Run all statements in order, even if some fail. Raises `RowsRefused` with the statements that failed."""
        self.warning = None
        if not statements:
            return
        if self._dialect == STANDARD:
            raise ValueRefused("standard SQL has no batches: run each statement with execute")
        self._check_statements(statements)
        try:
            self.warning = warning_in(self._sql.batch(statements))
        except RowsRefused as refused:
            self._note_executed([sql for number, sql in enumerate(statements) if number not in refused.errors])
            raise
        self._note_executed(statements)

    def _check_statements(self, statements: Sequence[str]) -> None:
        """Raise `ValueRefused` if statements must not be sent. This class checks nothing."""

    def _note_executed(self, statements: Sequence[str]) -> None:
        """Remember the time zone and the consistency level that these successful statements have set.

        The settings must also hold after a login at another node.
        """
        for sql in statements:
            if first_words(sql) in _SESSION_SETTINGS:
                # Most programs never need the parser, which takes a while to import.
                from iotdb_cluster.client.session_settings import keep_setting

                keep_setting(self._account, sql)

    def paths(self, pattern: str = "root") -> list[str]:
        """Return the paths of all series that a prefix or pattern matches."""
        request = _request(structs.TSFetchMetadataReq, type="ALL_COLUMNS", columnPath=pattern)
        return list(self._call("fetchMetadata", request).columnsList or ())

    # -- the session ---------------------------------------------------------------------------------------------------

    @property
    def dialect(self) -> str:
        """The dialect of SQL: `current`, `2020` or `standard`. Setting it logs in again, which ends open queries."""
        return self._dialect

    @dialect.setter
    def dialect(self, name: str | None) -> None:
        with self._turn:
            self._dialect = _dialect_of(name)
            self._account.dialect = _dialect_at_login(self._dialect)
            self._logins.close()

    @property
    def write_choices(self) -> WriteChoices:
        """The arguments `keep_last`, `keep_all` and `elapsed_times` of the session."""
        return self._write_choices

    @property
    def nodes_check_time_units(self) -> bool:
        """False while a node of release 0.13.0 may be in the cluster. Delete when the minimum format is 14."""
        with self._turn:
            return self._logins.checks_time_units

    @property
    def time_zone(self) -> str:
        """The zone of times without an offset, as `+08:00` or a name."""
        return self._account.time_zone

    @property
    def precision(self) -> Precision:
        """The unit of the cluster's times: `ms`, `us` or `ns`. Logs in if the session has not yet."""
        if self._logins.knows_precision:
            return self._logins.precision
        with self._turn:
            return self._logins.precision

    @property
    def _zone(self) -> tzinfo:
        return zone_of(normalised(self._account.time_zone))

    def get_time_zone(self) -> str:
        """Ask the node for the time zone of the session."""
        return str(self._call("getTimeZone", lambda session_id: (session_id,)).timeZone)

    def set_time_zone(self, zone: str) -> None:
        """Change the time zone of the session; raises `StatusError` (403) for an unknown one."""
        self._call("setTimeZone", _request(structs.TSSetTimeZoneReq, timeZone=zone))
        self._account.time_zone = zone

    def properties(self) -> ServerProperties:
        """Ask the node for its properties."""
        answer = self._call("getProperties", lambda session_id: (), check_answer=lambda answer: None)
        aggregations = tuple(answer.supportedTimeAggregationOperations)
        return ServerProperties(answer.version, aggregations, answer.timestampPrecision)

    def report(self) -> Report:
        """Return the state of the node and its cluster, with the databases that the user may see."""
        from iotdb_cluster.types.status.report import Report

        return Report.from_json(self._call("report", lambda at: (at,), check_answer=lambda answer: None).json)

    # -- inside --------------------------------------------------------------------------------------------------------

    def _new_turn(self) -> Turn:
        """Return the context manager that each call enters."""
        return UNCHECKED

    def _start(self, sql: str, fetch_size: int, *, is_query: bool, repeatable: bool) -> QueryHandle:
        self.warning = None
        started = self._sql.start(sql, fetch_size, is_query=is_query, repeatable=repeatable)
        self._note_warning(started.first.answer.status.statusType.message)
        return replace(started, on_message=self._note_warning)

    def _note_warning(self, message: str | None) -> None:
        if warning := warning_in(message):
            self.warning = warning

    def _call(
        self,
        method: str,
        args: Callable[[int], tuple[Any, ...]],
        *,
        device: str | None = None,
        check_answer: Callable[[Any], None] = lambda answer: check(getattr(answer, "status", answer)),
    ) -> Any:
        """Call a Thrift method, check the status of the response, and return the response.

        `args` builds the arguments from the session id. `device` is the device of the written rows, whose leader gets
        the call with `direct`.
        """

        def attempt(login: Login, timeout_ms: int) -> Any:
            answer = login.client.call(method, args(login.session_id), timeout_ms)
            check_answer(answer)
            return answer

        with self._turn:
            return self._logins.failover_for(device).run(attempt, repeatable=self._repeatable)


def first_words(sql: str) -> tuple[str, str]:
    """Return the first two words of a statement in capitals, skipping comments.

    A word is empty if the statement ends before it, or has a symbol in its place.
    """
    found = _FIRST_WORDS.match(sql)
    assert found is not None, "all its parts are optional"
    return found[1].upper(), found[2].upper()


def warning_in(message: str | None) -> str | None:
    """Return the message of a node's response if it is a warning, and otherwise None."""
    return message if message and message.startswith(WARNING) else None


def _dialect_of(name: str | None) -> str:
    """Return the SQL dialect that the argument chooses, or else the environment. The default is the current one."""
    chosen = (os.environ.get(DIALECT_VARIABLE) or SqlDialect.CURRENT) if name is None else name
    if chosen not in (*SqlDialect, STANDARD):
        source = DIALECT_VARIABLE if name is None else "dialect"
        choices = "'current', '2020' or 'standard'"
        raise ValueRefused(f"{source} is {chosen!r}, but there is no such dialect: choose {choices}")
    return str(chosen)


def _dialect_at_login(name: str) -> SqlDialect:
    """Return the dialect whose rules hold for a session's other calls, such as its writes."""
    return SqlDialect.CURRENT if name == STANDARD else SqlDialect(name)


def _request(struct: Callable[..., Any], **fields: object) -> Callable[[int], tuple[Any]]:
    """Return a function that builds the arguments of a call from a session id: one struct with these fields."""
    return lambda session_id: (struct(sessionId=session_id, **fields),)
