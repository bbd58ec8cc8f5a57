"""One run of a query: its cursor in DuckDB, and the sources that it reads."""

from collections.abc import Callable, Collection, Hashable, Iterator
from contextlib import ExitStack
from typing import Any

import duckdb
import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.duck import Duck, arrow_type, survives_arrow, with_postgres_types
from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import Types
from iotdb_cluster.apps.standard_sql.engine.meanings.translation import with_postgres_meanings
from iotdb_cluster.apps.standard_sql.engine.meanings.type_names import is_inexact
from iotdb_cluster.apps.standard_sql.engine.reader import NodeReader
from iotdb_cluster.apps.standard_sql.engine.relations import (
    check_statement,
    point_to_source,
    rewrite_table_functions,
    without_numbers,
)
from iotdb_cluster.apps.standard_sql.engine.resolution.outputs import Schemas
from iotdb_cluster.apps.standard_sql.engine.scans.completeness import CompleteScan
from iotdb_cluster.apps.standard_sql.engine.scans.selection import Scan
from iotdb_cluster.apps.standard_sql.engine.schemas import ListTables
from iotdb_cluster.apps.standard_sql.engine.shapes import BoundQuery, Shapes, Source, shape_of
from iotdb_cluster.apps.standard_sql.engine.templates import to_sql
from iotdb_cluster.apps.standard_sql.errors import PgError

GIVEN = "given"
"""The table name under which a query in `Statement.evaluate` reads the rows that the caller passes."""

INEXACT_MARK = {b"numeric": b"inexact"}
"""The Arrow metadata that marks a result column whose doubles stand in for PostgreSQL numerics."""

_BATCH_ROWS = 16_384
_BATCH_CELLS = 500_000

Values = list[tuple[Any, ...]]


class Statement:
    """One run of a query in DuckDB. Give each table its source, then call `bind`, and then `start`."""

    def __init__(self, duck: Duck, zone: str, shapes: Shapes, reader: NodeReader, list_tables: ListTables) -> None:
        duck.use_time_zone(zone)
        self.zone = zone
        self.reader = reader
        self.earlier_scans: list[Scan] = []
        """The scans of the subqueries that ran in advance of the query."""
        self._list_tables = list_tables
        self._duck = duck
        self._shapes = shapes
        self._scans: dict[str, Scan] = {}
        self._tables: dict[str, pa.Table] = {}
        self._own_cursor: duckdb.DuckDBPyConnection | None = None
        self._bound: BoundQuery | None = None
        self.shape: Hashable = None
        """The key under which `Shapes` keeps the translation of the bound query."""
        self._is_reusable = False
        self._streams = ExitStack()

    def read_scan(self, node: exp.Table, scan: Scan) -> None:
        """Let a table of the query read from the nodes."""
        self._scans[self._new_source(node)] = scan

    def read_rows(self, node: exp.Table, rows: pa.Table) -> None:
        """Let a table of the query read rows in memory."""
        self._tables[self._new_source(node)] = rows

    def bind(self, tree: exp.Expr, *, marks_numerics: bool = False) -> pa.Schema:
        """Translate a query whose tables have their sources, and return its result schema. No data is read.

        Set `marks_numerics` if another query will use the result, so that columns of doubles that stand in for numerics
        get the metadata `INEXACT_MARK`."""
        schemas = [(name, schema.serialize().to_pybytes()) for name, schema in self._schemas.items()]
        self.shape = self.zone, shape_of(tree), marks_numerics, *schemas
        self._bound = self._shapes.take(self.shape) or self._translated(tree, marks_numerics=marks_numerics)
        self._is_reusable = True
        for name, scan in self._scans.items():
            self._bound.sources[name].read = CompleteScan(scan, self.reader, self._list_tables).batches
        for name, rows in self._tables.items():
            self._bound.sources[name].read = rows.to_batches
        return self._bound.schema

    def bind_again(self, shape: Hashable, scan: Scan) -> pa.Schema | None:
        """Let the cached translation of a query of one table read another scan, and return its result schema.

        The scan begins at once, because its first page tells whether the listing of its table is still current. Returns
        None if it is not, or if no such translation is idle. The statement is then still unbound.
        """
        bound = self._shapes.take(shape)
        if bound is None:
            return None
        ((name, source),) = bound.sources.items()
        complete = CompleteScan(scan, self.reader, self._list_tables)
        with ExitStack() as unused:
            unused.callback(self._shapes.keep, shape, bound)
            if not (source.was_read and complete.begin_if_current()):
                return None
            unused.pop_all()
        source.read = complete.batches
        self._scans[name] = scan
        self.shape = shape
        self._bound = bound
        self._is_reusable = True
        return bound.schema

    def start(self) -> Iterator[pa.RecordBatch]:
        """Run the query. Its result is computed while it is read."""
        assert self._bound is not None
        self._is_reusable = False
        batch_rows = min(_BATCH_ROWS, 1 + _BATCH_CELLS // len(self._bound.schema))
        return self._to_the_end(self._streams.enter_context(self._bound.relation.to_arrow_reader(batch_rows)))

    def all_rows(self, max_count: int, max_bytes: int) -> pa.Table | None:
        """Run the query and return all its rows, or None if they exceed a limit or DuckDB fails.

        The error of a failed scan is raised instead.
        """
        assert self._bound is not None
        schema = self._bound.schema
        batches = []
        try:
            for batch in self.start():
                batches.append(pa.record_batch(batch.columns, schema=schema))
                if sum(map(len, batches)) > max_count or sum(each.nbytes for each in batches) > max_bytes:
                    return None
        except duckdb.Error, pa.ArrowException, OSError:
            if self.scan_error is not None:
                raise self.scan_error from None
            return None
        return pa.Table.from_batches(batches, schema)

    def evaluate(self, query: exp.Expr, rows: pa.Table | None = None) -> Values | None:
        """Run a part of the query in advance, and return its values. It may read `rows` under the name `GIVEN`.

        Returns None if DuckDB finds fault with the part or its data. The run of the whole query then decides whether
        that is an error. Other failures are raised, such as a refusal by a rewrite rule or by `check_statement`.
        """
        query = query.copy()
        types = self.types_in(query, lambda node: None if rows is None else rows.schema)
        sql = to_sql(with_postgres_meanings(query, types))
        self._check(sql, [GIVEN])
        if rows is not None:
            self._cursor.register(GIVEN, rows)
        try:
            return self._cursor.execute(sql).fetchall()
        except duckdb.DataError, duckdb.ProgrammingError:
            return None
        finally:
            if rows is not None:
                self._cursor.unregister(GIVEN)

    def evaluate_once(
        self, query: exp.Expr, rows: Callable[[], pa.Table | None] = lambda: None, version: Hashable = None
    ) -> Values | None:
        """Run a query as `evaluate` does, and cache the result unless it is None or too large.

        The query must always give the same result for the same `version` of the rows.
        """
        key = self.zone, shape_of(query), version
        values = self._shapes.values.get(key)
        if values is None and (values := self.evaluate(query, rows())) is not None:
            self._shapes.keep_values(key, values)
        return values

    def types_in(self, tree: exp.Expr, schemas: Schemas) -> Types:
        return Types(tree, schemas, self._type_of)

    @property
    def scans(self) -> list[Scan]:
        return [*self.earlier_scans, *self._scans.values()]

    @property
    def keeps_types(self) -> bool:
        """True if another query could read the result, and find the types that this one has computed."""
        assert self._bound is not None
        return self._bound.keeps_types and not any(field.metadata for field in self._bound.schema)

    @property
    def scan_error(self) -> Exception | None:
        """The error of a scan, if one has failed."""
        sources = self._bound.sources.values() if self._bound else []
        return next((source.error for source in sources if source.error is not None), None)

    def interrupt(self) -> None:
        for cursor in (self._own_cursor, self._bound.cursor if self._bound else None):
            if cursor is not None:
                cursor.interrupt()

    def close(self) -> None:
        self._streams.close()
        if self._own_cursor is not None:
            self._own_cursor.close()
            self._own_cursor = None
        bound = self._bound
        self._bound = None
        if bound is None:
            return
        if self._is_reusable:
            self._shapes.keep(self.shape, bound)
        else:
            bound.cursor.close()

    @property
    def _cursor(self) -> duckdb.DuckDBPyConnection:
        """The statement's own cursor, opened on first use. A statement whose translation is cached usually needs
        none."""
        if self._own_cursor is None:
            self._own_cursor = self._duck.cursor()
        return self._own_cursor

    @property
    def _schemas(self) -> dict[str, pa.Schema]:
        return {name: source.schema for name, source in (self._scans | self._tables).items()}

    def _new_source(self, node: exp.Table) -> str:
        name = f"source#{len(self._scans) + len(self._tables) + 1}"
        point_to_source(node, name)
        return name

    def _translated(self, tree: exp.Expr, *, marks_numerics: bool) -> BoundQuery:
        cursor = self._cursor
        schemas = self._schemas
        sources = {name: Source(schema) for name, schema in schemas.items()}
        for name, source in sources.items():
            cursor.register(name, source)
        types = self.types_in(tree, lambda node: schemas.get(node.name))
        tree = with_postgres_meanings(tree, types)
        result_types = [types.of_output(output) for output in types.outputs(tree)] if marks_numerics else []
        rewrite_table_functions(tree)
        if isinstance(tree, exp.Values):
            tree = exp.Select(expressions=[exp.Star()], from_=exp.From(this=tree))
        sql = to_sql(tree)
        self._check(sql, schemas)
        computed = cursor.sql(sql)
        relation = with_postgres_types(computed)
        schema = pa.schema(zip(computed.columns, map(arrow_type, relation.types), strict=True))
        for position, kind in enumerate(result_types[: len(schema)]):
            if is_inexact(kind):
                schema = schema.set(position, schema.field(position).with_metadata(INEXACT_MARK))
        self._own_cursor = None
        keeps_types = all(map(survives_arrow, computed.types))
        return BoundQuery(sql, cursor, sources, relation, schema, keeps_types)

    def _check(self, sql: str, sources: Collection[str]) -> None:
        key = without_numbers(sql), *sources
        if not self._shapes.checked.get(key):
            check_statement(self._cursor, sql, sources)
            self._shapes.checked.put(key, value=True, size=len(sql))

    def _to_the_end(self, batches: pa.RecordBatchReader) -> Iterator[pa.RecordBatch]:
        """Yield all batches, and then mark the bound query as reusable unless a scan failed.

        Only a query that has run to its end is sure to hold no memory and no temporary file.
        """
        yield from batches
        self._is_reusable = self.scan_error is None

    def _type_of(self, expression: str) -> str | None:
        """Return DuckDB's type for an expression, or None if DuckDB refuses it.

        The whole query then fails with a better message.
        """
        sql = f"SELECT {expression}"
        if (known := self._shapes.types.get(sql)) is not None:
            return known
        try:
            self._check(sql, ())
            return self._shapes.types.put(sql, str(self._cursor.sql(sql).types[0]), len(sql))
        except PgError, duckdb.DataError, duckdb.ProgrammingError, duckdb.NotSupportedError:
            return None
