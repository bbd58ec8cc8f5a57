"""One run of a query: its cursor in DuckDB, and the sources that it reads."""

from collections.abc import Iterator
from typing import Any

import duckdb
import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.standard_sql.engine.completeness import CompleteScan
from iotdb_cluster.standard_sql.engine.duck import arrow_type, with_postgres_types
from iotdb_cluster.standard_sql.engine.meanings.expression_types import Types
from iotdb_cluster.standard_sql.engine.meanings.scopes import Schemas
from iotdb_cluster.standard_sql.engine.meanings.translation import with_postgres_meanings
from iotdb_cluster.standard_sql.engine.reader import NodeReader
from iotdb_cluster.standard_sql.engine.relations import check_statement, point_to_source, rewrite_table_functions
from iotdb_cluster.standard_sql.engine.scans import Scan
from iotdb_cluster.standard_sql.engine.templates import to_sql
from iotdb_cluster.standard_sql.errors import PgError


class _Source:
    """A scan as an Arrow stream. DuckDB asks for a new stream each time that it reads the source."""

    def __init__(self, scan: Scan, reader: NodeReader) -> None:
        self.scan = scan
        self.schema = scan.schema
        self.error: Exception | None = None
        self._complete = CompleteScan(scan, reader)

    def __arrow_c_schema__(self) -> object:
        return self.schema.__arrow_c_schema__()

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        return pa.RecordBatchReader.from_batches(self.schema, self._batches()).__arrow_c_stream__()

    def _batches(self) -> Iterator[pa.RecordBatch]:
        try:
            yield from self._complete.batches()
        except Exception as error:
            # DuckDB passes on only the text of a traceback.
            self.error = error
            raise


class Statement:
    def __init__(self, cursor: duckdb.DuckDBPyConnection, reader: NodeReader) -> None:
        self._cursor = cursor
        self._reader = reader
        self._schemas: dict[str, pa.Schema] = {}
        """The columns of each source, by its name."""
        self._sources: list[_Source] = []

    def read_scan(self, node: exp.Table, scan: Scan) -> None:
        """Let a table of the query read from the nodes."""
        self._sources.append(_Source(scan, self._reader))
        self._register(node, self._sources[-1])

    def read_rows(self, node: exp.Table, rows: pa.Table) -> None:
        """Let a table of the query read rows in memory."""
        self._register(node, rows)

    def bind(self, tree: exp.Expr) -> tuple[duckdb.DuckDBPyRelation, pa.Schema]:
        """Translate a query whose tables have their sources, and find the columns of its result. Reads nothing."""
        tree = with_postgres_meanings(tree, self.types_in(tree, lambda node: self._schemas.get(node.name)))
        rewrite_table_functions(tree)
        if isinstance(tree, exp.Values):
            tree = exp.Select(expressions=[exp.Star()], from_=exp.From(this=tree))
        sql = to_sql(tree)
        check_statement(self._cursor, sql, self._schemas)
        relation = self._cursor.sql(sql)
        names = relation.columns
        relation = with_postgres_types(relation)
        types = [arrow_type(kind) for kind in relation.types]
        return relation, pa.schema(zip(names, types, strict=True))

    def evaluate(self, query: exp.Expr, rows: pa.Table | None = None) -> list[tuple[Any, ...]] | None:
        """Run a part of the query before the rest. It may read `rows` under the name `given`.

        Returns None if it fails. The whole query then decides whether that is an error.
        """
        query = query.copy()
        types = self.types_in(query, lambda node: None if rows is None else rows.schema)
        sql = to_sql(with_postgres_meanings(query, types))
        check_statement(self._cursor, sql, ["given"])
        if rows is not None:
            self._cursor.register("given", rows)
        try:
            return self._cursor.execute(sql).fetchall()
        except (duckdb.DataError, duckdb.ProgrammingError):
            return None
        finally:
            if rows is not None:
                self._cursor.unregister("given")

    def types_in(self, tree: exp.Expr, schemas: Schemas) -> Types:
        return Types(tree, schemas, self._type_of)

    def _type_of(self, expression: str) -> str | None:
        """None if DuckDB refuses the expression. The whole query then fails with a better message."""
        sql = f"SELECT {expression}"
        try:
            check_statement(self._cursor, sql, ())
            return str(self._cursor.sql(sql).types[0])
        except (PgError, duckdb.DataError, duckdb.ProgrammingError, duckdb.NotSupportedError):
            return None

    def describe_scans(self) -> list[str]:
        return [source.scan.describe() for source in self._sources]

    @property
    def scan_error(self) -> Exception | None:
        """The error of a scan, if one has failed."""
        return next((source.error for source in self._sources if source.error is not None), None)

    def interrupt(self) -> None:
        self._cursor.interrupt()

    def close(self) -> None:
        self._cursor.close()

    def _register(self, node: exp.Table, source: _Source | pa.Table) -> None:
        name = f"source {len(self._schemas) + 1}"
        self._schemas[name] = source.schema
        self._cursor.register(name, source)
        point_to_source(node, name)
