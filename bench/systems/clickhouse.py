"""ClickHouse in this process."""

import time
from collections.abc import Iterable
from contextlib import ExitStack
from pathlib import Path

import pyarrow as pa

from bench.systems.system import System

_SETTINGS = {
    "max_threads": 1,
    "session_timezone": "'UTC'",
    "output_format_arrow_compression_method": "'none'",
    "output_format_parallel_formatting": 0,
}
_INTEGER_CODECS = ("Delta, ZSTD", "DoubleDelta, ZSTD", "GCD, Delta, ZSTD", "GCD, DoubleDelta, ZSTD")
_FLOAT_CODECS = ("ZSTD", "Delta, ZSTD", "Gorilla, ZSTD", "ALP, ZSTD")


class ClickHouse(System):
    """Keeps one device in the table `points`, ordered by time, and reads it on one thread."""

    def __init__(self, directory: Path) -> None:
        try:
            import chdb.session
        except ImportError:
            raise SystemExit("clickhouse needs the package chdb: run pip install -e '.[peers]'") from None
        super().__init__(directory)
        self.name = f"ClickHouse {'.'.join(chdb.engine_version.split('.')[:2])}"
        self._open_session = chdb.session.Session
        self._running = ExitStack()

    def start(self) -> None:
        self._session = self._running.enter_context(self._open_session(str(self.directory)))
        for name, value in _SETTINGS.items():
            self._session.query(f"SET {name} = {value}")

    def stop(self) -> None:
        self._running.close()

    def load(self, fields: Iterable[str], batches: Iterable[pa.Table]) -> None:
        """Replace the table. Each batch has `time` in milliseconds, and these fields."""
        columns = ", ".join(f"{name} Float64 CODEC(ZSTD)" for name in fields)
        engine = "ENGINE = MergeTree ORDER BY time"
        self._session.query("DROP TABLE IF EXISTS points")
        self._session.query(f"CREATE TABLE points (time Int64 CODEC(Delta, ZSTD), {columns}) {engine}")
        path = self.directory / "batch.arrow"
        for batch in batches:
            with pa.ipc.new_file(path, batch.schema) as file:
                file.write(batch)
            self._session.query(f"INSERT INTO points SELECT * FROM file('{path}', Arrow)")
        # A merge in the background would count as CPU time of a query.
        self._session.query("OPTIMIZE TABLE points FINAL")

    def smallest_bytes(self, points: pa.Table) -> int:
        """Store the columns `series`, `time` and `value` with four codecs each, and add up their smallest sizes."""
        value_type = f"Float{points['value'].type.bit_width}"
        kinds = {"series": "Int64", "time": "Int64", "value": value_type}
        copies = [
            f"{name}_{number} {kind} MATERIALIZED {name} CODEC({codec})"
            for name, kind in kinds.items()
            for number, codec in enumerate(_FLOAT_CODECS if kind == value_type else _INTEGER_CODECS)
        ]
        columns = ", ".join([*(f"{name} {kind}" for name, kind in kinds.items()), *copies])
        # Only a wide part tells the size of each column.
        engine = "ENGINE = MergeTree ORDER BY (series, time) SETTINGS min_bytes_for_wide_part = 0"
        path = self.directory / "batch.arrow"
        with pa.ipc.new_file(path, points.schema) as file:
            file.write(points)
        self._session.query("SET enable_alp_codec = 1, allow_suspicious_codecs = 1")
        self._session.query("DROP TABLE IF EXISTS sizes")
        self._session.query(f"CREATE TABLE sizes ({columns}) {engine}")
        self._session.query(f"INSERT INTO sizes SELECT * FROM file('{path}', Arrow)")
        self._session.query("OPTIMIZE TABLE sizes FINAL")
        sizes, _ = self.timed(
            "SELECT min(column_bytes_on_disk) AS size, min(rows) AS points FROM system.parts_columns "
            "WHERE table = 'sizes' AND active GROUP BY splitByChar('_', column)[1]"
        )
        assert [len(points)] * len(kinds) == sizes["points"].to_pylist(), "one part has all points"
        return sum(sizes["size"].to_pylist())

    def timed(self, sql: str) -> tuple[pa.Table, float]:
        """The answer to a query, and its CPU time in milliseconds."""
        before_s = time.process_time()
        result = self._session.query(sql, "Arrow")
        took_ms = 1000 * (time.process_time() - before_s)
        return pa.ipc.open_file(result.bytes()).read_all(), took_ms
