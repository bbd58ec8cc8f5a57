"""The memory use and memory limit of one connection's DuckDB, for the watchdog thread."""

from threading import Lock

import duckdb

from iotdb_cluster.types.helpers.sizes import MIB


class DuckMemory:
    """Measures the memory of one DuckDB and changes its limit.

    One other thread may use it, even while a query runs or after the connection has closed.
    """

    def __init__(self, cursor: duckdb.DuckDBPyConnection, limit_mb: int) -> None:
        self.limit_mb = limit_mb
        self.is_contested = False
        """Whether the limit would be higher without the queries of other connections."""
        self._cursor: duckdb.DuckDBPyConnection | None = cursor
        self._lock = Lock()

    def used_mb(self) -> int:
        with self._lock:
            if self._cursor is None:
                return 0
            try:
                rows = self._cursor.execute("SELECT memory_usage_bytes FROM duckdb_memory()").fetchall()
            except duckdb.Error:
                # Even this query found no memory, or DuckDB has failed. The connection's own query reports that.
                return self.limit_mb
        return sum(int(size) for (size,) in rows) // MIB

    def try_limit(self, limit_mb: int) -> None:
        """Try to change the memory limit.

        A lower limit moves data to temporary files. If that is not possible, `limit_mb` stays as it was.
        """
        with self._lock:
            if self._cursor is not None and limit_mb != self.limit_mb:
                try:
                    self._cursor.execute(f"SET GLOBAL memory_limit = '{limit_mb}MiB'")
                except duckdb.Error:
                    return
            self.limit_mb = limit_mb

    def close(self) -> None:
        with self._lock:
            if self._cursor is not None:
                self._cursor.close()
                self._cursor = None
