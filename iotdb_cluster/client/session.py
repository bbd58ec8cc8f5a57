"""The session of users' programs, which warns of doubtful writes and suggests names for paths without a match."""

from collections.abc import Callable, Sequence
from functools import cached_property, partial

import numpy as np

from iotdb_cluster.client.base_session import FETCH_ROWS, BaseSession, warning_in
from iotdb_cluster.client.calls.row_calls import Refused
from iotdb_cluster.client.connections.one_thread import OneThreadAtATime, Turn
from iotdb_cluster.client.data_warnings import WarningIssuer, as_warning_lines
from iotdb_cluster.client.result import QueryHandle, Result
from iotdb_cluster.client.tables.write_checks import (
    CheckedRows,
    warnings_about,
)
from iotdb_cluster.errors import DataWarning, StatusError
from iotdb_cluster.types.dialect import SqlDialect

_NO_MATCH = "matches no time series"
"""The words with which the 2020 dialect refuses a path without a match. That error has no code of its own."""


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
    - `dialect` of SQL: `"current"`, that of Apache IoTDB 2, or `"2020"`. Without it, the variable `IOTDB_DIALECT`
      counts. Without that, the 2020 dialect applies, and `warning` says if a statement would mean something else in
      the current one. docs/compatibility.md lists the differences.
    - `ca_file` turns TLS on: each node needs a certificate for its address from this authority. `tls=True` alone trusts
      the system's authorities. `cert_file` and `key_file` are a client certificate. Without any of these, the variables
      `IOTDB_CA_FILE`, `IOTDB_CERT_FILE` and `IOTDB_KEY_FILE` count, unless `tls=False`.

    A write that would lose or misplace rows first issues a `DataWarning`, and sets `warning`. To refuse such writes,
    call `warnings.simplefilter("error", DataWarning)`. docs/clients.md lists the cases.

    A call that overlaps another thread's call raises `SessionInUse`; only `cancel`, `drop` and `close` may overlap.

    A failed request raises a `RequestError` with the `code` of the interface. The constructor raises `ValueError` if
    `nodes` is empty or has a malformed address.
    """

    _suggested: str | None = None
    """The lines of `warning` that suggest names for the last query's unmatched paths.

    They stay if a later page has other warnings.
    """
    _unmatched: Sequence[Sequence[str]] = ()
    """The names of the last query that match no series, as the node has reported them."""

    def _new_turn(self) -> Turn:
        return OneThreadAtATime()

    @cached_property
    def _warnings(self) -> WarningIssuer:
        return WarningIssuer()

    # -- writes --------------------------------------------------------------------------------------------------------

    def _check(
        self, describe: Callable[[], CheckedRows], warning: str | None = None, *, is_atomic: bool = False
    ) -> Refused:
        """Warn of the rows that a write would lose or misplace, and return the rows that must not be sent.

        In the current dialect, rows after the year 2286 must not be sent. Raises `ValueRefused` if that applies to all
        rows, or if it applies to any and the write `is_atomic`.
        """
        self.warning = None
        rows, precision = describe(), self.precision
        times, is_current = rows.times.values, self.dialect == SqlDialect.CURRENT
        late = np.flatnonzero(times > precision.latest).tolist() if is_current else []
        if late and (is_atomic or len(late) == len(times)):
            raise precision.refusal(int(times[late[0]]))
        self._warn(warning, *warnings_about(rows, self._zone, precision, refuses_late_times=is_current))
        return {row: precision.refusal(int(times[row])) for row in late}

    def _warn(self, *messages: str | None) -> None:
        """Replace `warning` by the messages that are not None, and issue each as a `DataWarning`."""
        self.warning = as_warning_lines(filter(None, messages))
        for message in filter(None, messages):
            self._warnings.issue(message)

    # -- queries -------------------------------------------------------------------------------------------------------

    def _query(self, sql: str, fetch_size: int) -> Result:
        try:
            result = super()._query(sql, fetch_size)
        except StatusError as error:
            if _NO_MATCH in error.message:
                self._add_suggestions(error, sql)
            raise
        if self._unmatched:
            self._warn_of_unmatched(result)
        return result

    def _start(self, sql: str, fetch_size: int, *, is_query: bool, repeatable: bool) -> QueryHandle:
        self._suggested = None
        started = super()._start(sql, fetch_size, is_query=is_query, repeatable=repeatable)
        self._unmatched = started.first.unmatched or ()
        return started

    def _note_warning(self, message: str | None) -> None:
        if warning := warning_in(message):
            self.warning = "\n".join(filter(None, [warning, self._suggested]))

    def _add_suggestions(self, refusal: StatusError, sql: str) -> None:
        """Append suggestions of similar names, if there are any, to the error about a path that matches no series."""
        from iotdb_cluster.client.statement_trees import selected_paths
        from iotdb_cluster.client.suggestions import NO_SERIES

        hints = self._suggestions(selected_paths(sql, self.dialect))
        refusal.message = "\n".join([refusal.message, *(hint for hint in hints if not hint.endswith(f"{NO_SERIES}."))])
        refusal.args = (refusal.message,)

    def _warn_of_unmatched(self, result: Result) -> None:
        suggestions = self._suggestions(self._unmatched)
        self._suggested = as_warning_lines(suggestions)
        self.warning = "\n".join(filter(None, [self.warning, self._suggested])) or None
        try:
            for message in suggestions:
                self._warnings.issue(message)
        except DataWarning:
            result.close()
            raise

    def _suggestions(self, paths: Sequence[Sequence[str]]) -> list[str]:
        """Return hints for the paths that match no series. Only the first `MOST_CHECKED` paths are looked up.

        Each path is a pair: the path after FROM, and the selected path.
        """
        from iotdb_cluster.client.suggestions import NameLookup

        def query(sql: str) -> Result:
            # Unlike `self.query`, this leaves `warning` as it is.
            return Result(sql, FETCH_ROWS, partial(self._sql.start, sql, FETCH_ROWS, is_query=True, repeatable=True))

        return NameLookup(query, self.dialect).hints(paths)
