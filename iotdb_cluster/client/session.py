"""The session of users' programs, which checks their writes before it sends them."""

from collections.abc import Callable
from functools import cached_property

import numpy as np

from iotdb_cluster.client.base_session import BaseSession
from iotdb_cluster.client.calls.row_calls import Refused
from iotdb_cluster.client.connections.one_thread import OneThreadAtATime, Turn
from iotdb_cluster.client.data_warnings import WarningIssuer, as_warning_lines
from iotdb_cluster.client.tables.write_checks import (
    CheckedRows,
    warnings_about,
)
from iotdb_cluster.types.dialect import SqlDialect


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
    - `dialect` of SQL: `"current"`, that of Apache IoTDB 2, or `"2020"` (docs/compatibility.md). The default is the
      variable `IOTDB_DIALECT`, or else the current dialect.
    - `ca_file` turns TLS on: each node needs a certificate for its address from this authority. `tls=True` alone trusts
      the system's authorities. `cert_file` and `key_file` are a client certificate. Without any of these, the variables
      `IOTDB_CA_FILE`, `IOTDB_CERT_FILE` and `IOTDB_KEY_FILE` count, unless `tls=False`.

    A write that would lose or misplace rows first issues a `DataWarning`, and sets `warning`. To refuse such writes,
    call `warnings.simplefilter("error", DataWarning)`. docs/clients.md lists the cases.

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
