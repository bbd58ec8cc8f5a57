"""The session of users' programs, which checks their writes before it sends them."""

from collections.abc import Callable, Sequence
from datetime import datetime
from functools import cached_property

import numpy as np

from iotdb_cluster.client.base_session import BaseSession, Time, first_words
from iotdb_cluster.client.calls.row_calls import Refused
from iotdb_cluster.client.connections.one_thread import OneThreadAtATime, Turn
from iotdb_cluster.client.data_warnings import WarningIssuer, as_warning_lines
from iotdb_cluster.client.encoding.plain_values import plain_time
from iotdb_cluster.client.tables.given_rows import GivenRows
from iotdb_cluster.client.tables.given_times import rest_of, time_of_row
from iotdb_cluster.client.tables.latest_writes import LatestWrites, SentInsert
from iotdb_cluster.client.tables.local_times import is_skipped
from iotdb_cluster.client.tables.second_hour import SecondHour, repeated_length
from iotdb_cluster.client.tables.single_rows import RowValues
from iotdb_cluster.client.tables.time_units import check_for_old_nodes
from iotdb_cluster.client.tables.write_checks import (
    WriteChoices,
    check_rows,
    check_single_rows,
    stored_or_same,
)
from iotdb_cluster.collisions.resolving import CLEAN, Resolution
from iotdb_cluster.collisions.sent_values import RowWrite
from iotdb_cluster.columns.mistaken_units import LEAST_SUSPECT
from iotdb_cluster.columns.values import Times
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.dialect import SqlDialect
from iotdb_cluster.types.messages.overwrites import moved_rows
from iotdb_cluster.types.paths import stored_nodes


def check_time_units(session: BaseSession, times: Times) -> None:
    """Refuse times in a wrong unit, unless all nodes do that. Delete when the minimum format is 14."""
    if not session.nodes_check_time_units:
        is_current, are_elapsed = session.dialect != SqlDialect.V2020, session.write_choices.elapsed_times
        check_for_old_nodes(times, session.precision, is_current=is_current, are_elapsed=are_elapsed)


class Session(BaseSession):
    """Reads and writes through any node of a cluster. A context manager, for one thread at a time.

    - `nodes` are `host:client_port`, in a list or between commas. If one fails, the session continues at the next one.
    - `timeout_ms` limits each call, including its retries. A call that had no effect is retried.
    - `repeatable`: also retry a write that may have had an effect, instead of raising `OutcomeUnknown`. This is only
      safe if nobody else writes to the same series: the retry could overwrite a newer value with the old one.
    - `time_zone` is the zone of times without an offset, and of times in Arrow tables and DataFrames. The default is
      the zone of this machine.
    - `direct`: send rows to the leaders of their data groups, so that no node has to forward them. A large table is
      divided, and its leaders are called in parallel. Leaders need not be among `nodes`; these take the rows of one
      that cannot be reached. `insert_rows` always goes to one node, as all calls do without `direct`.
    - `dialect` of SQL: `"current"`, that of Apache IoTDB 2, `"2020"` (docs/dialect-2020.md), or `"standard"`
      (docs/standard-sql.md). The default is the variable `IOTDB_DIALECT`, or else the current dialect.
    - `keep_last`: let a value replace another one of its call that has the same timestamp, or one of an earlier call
      whose time differs only below the cluster's unit. The write methods also take this argument for a single call.
    - `keep_all`: move a row that would replace such a value, or one that an earlier call has written with the same
      time, to the next free timestamp. `warning` then says how many rows have moved. It is an argument of the write
      methods, too.
    - `elapsed_times`: the times count from the start of a recording, so none is taken for a date in a wrong unit.
    - `ca_file` turns TLS on: each node needs a certificate for its address from this authority. `tls=True` alone trusts
      the system's authorities. `cert_file` and `key_file` are a client certificate. Without any of these, the variables
      `IOTDB_CA_FILE`, `IOTDB_CERT_FILE` and `IOTDB_KEY_FILE` count, unless `tls=False`.

    A write that would lose or misplace rows raises `ValueRefused`. docs/clients.md lists the cases.

    A statement whose result would probably be wrong, such as one with a misspelt name, is refused with advice.

    A call that overlaps another thread's call raises `SessionInUse`; only `cancel`, `drop` and `close` may overlap.

    A failed request raises a `RequestError` with the `code` of the interface. The constructor raises `ValueError` if
    `nodes` is empty or has a malformed address.
    """

    def _new_turn(self) -> Turn:
        return OneThreadAtATime()

    @cached_property
    def _warnings(self) -> WarningIssuer:
        return WarningIssuer()

    @cached_property
    def _latest(self) -> LatestWrites:
        return LatestWrites(self._read_stored)

    @cached_property
    def _second_hour(self) -> SecondHour:
        return SecondHour()

    def _with_fold(self, device: str, time: Time, names: Sequence[str]) -> Time:
        if type(time) is int or not isinstance(local := time_of_row(time, self.precision), datetime):
            return time
        if local.tzinfo or local.fold or not repeated_length(local, zone := self._zone):
            return local
        device = stored_or_same(device)
        return self._second_hour.with_fold(local, device, names, self._latest.horizon(device), zone, self.precision)

    def _write_row(
        self, device: str, time: Time, at: int, cells: RowValues, send: Callable[[int], object], choices: WriteChoices
    ) -> None:
        """Check, send and remember a single row. Most rows need no arrays for that."""
        self.warning = None
        zone, precision, given = self._zone, self.precision, plain_time(time)
        if isinstance(given, datetime) and is_skipped(given, zone):
            check_rows(check_single_rows([device], [time], lambda _: {}, zone, precision), zone, precision, choices)
        if at >= LEAST_SUSPECT and not precision.elapsed_max < at <= precision.latest:
            check_time_units(self, np.array([at]))
        rest_ns = rest_of(given, precision) if isinstance(given, datetime) else 0
        row = RowWrite(stored_or_same(device), at, rest_ns, stored_nodes(cells.names), cells.values)
        if self._latest.unread:
            self._latest.read_inserts()
        resolution = self._latest.resolve_row(row, choices, zone, precision) if rest_ns or choices.keep_all else CLEAN
        if resolution.times is not None:
            row.newest = resolution.times.item(0)
        send(row.newest)
        self._latest.remember(row)
        if resolution is not CLEAN:
            self._note_moves(resolution)

    def _check(self, given: GivenRows, choices: WriteChoices) -> Resolution:
        self.warning = None
        check_rows(given.checked, self._zone, self.precision, choices)
        check_time_units(self, given.checked.times.values)
        self._latest.read_inserts()
        return self._latest.resolve(given.checked, choices, self._zone, self.precision)

    def _note_stored(self, given: GivenRows, refused: Refused, resolution: Resolution) -> None:
        self._latest.note_stored(given, refused)
        if resolution is not CLEAN and not refused:
            self._note_moves(resolution)

    def _note_moves(self, resolution: Resolution) -> None:
        """Remember moves, and report them. The caller has asked for them, so they get no `DataWarning`."""
        resolution.remember()
        if resolution.moved_rows:
            self.warning = as_warning_lines([moved_rows(resolution.moved_rows, resolution.farthest, self.precision)])

    def _note_deletion(self) -> None:
        self._latest.read_inserts()
        self._latest.note_deletion()

    def _check_statements(self, statements: Sequence[str]) -> None:
        # With `keep_all`, the node compares each INSERT with the stored points.
        choices = self.write_choices
        if choices.keep_all and not self.nodes_check_time_units and self._inserts_among(statements):
            # Delete when the minimum format is 14.
            raise ValueRefused(
                "nothing was written, because an INSERT with keep_all needs release 0.14.0 on all nodes. Use "
                "insert_rows, or finish the upgrade and open a new session"
            )
        for insert in () if choices.keep_last or choices.keep_all else self._inserts_among(statements):
            self._latest.check_insert(insert)

    def _note_executed(self, statements: Sequence[str]) -> None:
        super()._note_executed(statements)
        inserts = self._inserts_among(statements)
        if inserts and self.write_choices.keep_all:
            self._latest.has_unknown_moves = True
        else:
            for insert in inserts:
                self._latest.note_insert(insert)
        if len(inserts) < len(statements) and any(first_words(sql)[0] in ("DELETE", "DROP") for sql in statements):
            self._note_deletion()

    def _inserts_among(self, statements: Sequence[str]) -> list[SentInsert]:
        inserts = [sql for sql in statements if first_words(sql)[0] == "INSERT"]
        if not inserts:
            return []
        settings = self.dialect, self._zone, self.precision
        return [SentInsert(sql, *settings) for sql in inserts]

    def _warn(self, *messages: str | None) -> None:
        """Replace `warning` by the messages that are not None, and issue each as a `DataWarning`."""
        self.warning = as_warning_lines(filter(None, messages))
        for message in filter(None, messages):
            self._warnings.issue(message)
