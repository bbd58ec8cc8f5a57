"""Makes a scan fail instead of silently ending early.

A scan finds no values for series that were dropped or widened, or that the user may no longer read. That looks the same
as the end of their data.
"""

import time
from collections.abc import Iterator
from itertools import chain, islice

import pyarrow as pa

from iotdb_cluster.apps.standard_sql.engine.reader import NodeReader
from iotdb_cluster.apps.standard_sql.engine.scans.selection import Scan
from iotdb_cluster.apps.standard_sql.engine.schemas import ListTables
from iotdb_cluster.apps.standard_sql.engine.tables import ALL_DEVICES
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState, pg_error_of
from iotdb_cluster.errors import RequestError

_PAUSE_FACTOR = 10
"""The time from one check that a scan's series are still readable to the next, as a multiple of the check's duration.

While series are being created, each check lists the devices, and this pause keeps the checks' share of the time small.
"""

_UNRELATED_TO_SCHEMA = (SqlState.CANNOT_CONNECT_NOW, SqlState.INSUFFICIENT_RESOURCES, SqlState.QUERY_CANCELED)
"""The states of failures that no outdated listing can have caused. Another request would only wait or fail again."""


class CompleteScan:
    """Checks from time to time between the batches of a scan, and after the last one, that its series can still be
    read."""

    def __init__(self, scan: Scan, reader: NodeReader, list_tables: ListTables) -> None:
        self._scan = scan
        self._reader = reader
        self._list_tables = list_tables
        self._database, self._version = scan.selection.table.database
        self._begun: Iterator[pa.RecordBatch] | None = None

    def begin_if_current(self) -> bool:
        """Read the first batch in advance, and tell whether the listing of the scan's table was still current then.

        If it was not, the scan must not be used.
        """
        self._reader.version_of_last_page = None
        batches = self._scan.batches(self._reader)
        try:
            first = list(islice(batches, 1))
        except (RequestError, PgError) as error:
            is_unrelated = pg_error_of(error).state in _UNRELATED_TO_SCHEMA
            if is_unrelated or self._reader.schema_version(self._database) == self._version:
                raise
            return False
        self._begun = chain(first, batches)
        return self._reader.version_after_page(self._database) == self._version

    def batches(self) -> Iterator[pa.RecordBatch]:
        next_check_s = 0.0
        batches = self._begun or self._scan.batches(self._reader)
        self._begun = None  # DuckDB may read a scan several times.
        for number, batch in enumerate(batches):
            # Most scans have one batch, and need only the last check.
            if number and (began_s := time.monotonic()) >= next_check_s:
                self._check()
                next_check_s = began_s + _PAUSE_FACTOR * (time.monotonic() - began_s)
            yield batch
        self._check()

    def _check(self) -> None:
        selection = self._scan.selection
        if selection.is_empty or self._reader.version_of_last_page == self._version:
            return
        if self._reader.schema_version(self._database) == self._version:
            return
        present = self._list_tables(selection.table.schema_name, self._database, self._reader).by_name[ALL_DEVICES]
        if (device := selection.table.devices.first_reduced(selection.devices, present.devices)) is not None:
            raise PgError(
                SqlState.UNDEFINED_TABLE,
                f"series of {device} were dropped, changed their type, or their privilege was revoked, while "
                "the query read them: its result is incomplete, so run it again",
            )
        self._version = present.database.schema_version
