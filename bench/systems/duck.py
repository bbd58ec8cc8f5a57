"""DuckDB in this process."""

import time

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq
from numpy.typing import ArrayLike

from bench.answers import check
from bench.systems.system import System


class DuckDb(System):
    """Reads the table `points` from Parquet files, on one thread."""

    name = f"DuckDB {duckdb.__version__}"

    def start(self) -> None:
        self.directory.mkdir()
        self._files = 0

    def stop(self) -> None:
        """Nothing runs between queries."""

    def clear(self) -> None:
        for file in self.directory.iterdir():
            file.unlink()

    def add(self, points: pa.Table) -> None:
        self._files += 1
        pq.write_table(points, self.directory / f"{self._files:05}.parquet", compression="zstd")

    def query_ms(self, sql: str, expected: ArrayLike) -> float:
        """The CPU time for a query, whose answer must be right."""
        with duckdb.connect(config={"threads": 1}) as connection:
            connection.read_parquet(f"{self.directory}/*.parquet").create_view("points")
            before = time.process_time()
            answer = pa.table(connection.sql(sql))
            took_ms = 1000 * (time.process_time() - before)
        check(answer, expected, sql)
        return took_ms
