"""The query engine of one connection, which describes and executes parsed queries."""

from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from functools import partial
from typing import NamedTuple, Protocol, Self

import duckdb
import pyarrow as pa
from sqlglot import exp
from sqlglot.errors import SqlglotError

from iotdb_cluster.apps.standard_sql.engine.arguments import Arguments
from iotdb_cluster.apps.standard_sql.engine.binder import QueryBinder
from iotdb_cluster.apps.standard_sql.engine.definitions import (
    RelationName,
    check_column_names,
    schema_for_new,
    store,
    with_view,
    without,
)
from iotdb_cluster.apps.standard_sql.engine.device_paths import respell_device_paths
from iotdb_cluster.apps.standard_sql.engine.duck import Limits, error_of
from iotdb_cluster.apps.standard_sql.engine.interruption import Interruption
from iotdb_cluster.apps.standard_sql.engine.listings import ListingCache
from iotdb_cluster.apps.standard_sql.engine.names import Written
from iotdb_cluster.apps.standard_sql.engine.parameters import Parameter, parameter_types, stand_ins
from iotdb_cluster.apps.standard_sql.engine.parsing import Query, nested_too_deeply, parse
from iotdb_cluster.apps.standard_sql.engine.plans import Plan
from iotdb_cluster.apps.standard_sql.engine.reader import NodeReader
from iotdb_cluster.apps.standard_sql.engine.resolution.resolver import resolve_names
from iotdb_cluster.apps.standard_sql.engine.resolution.scopes import written_name
from iotdb_cluster.apps.standard_sql.engine.resolution.using import drop_needless_widening
from iotdb_cluster.apps.standard_sql.engine.schemas import Changes, Listed, Schemas, UserTable
from iotdb_cluster.apps.standard_sql.engine.series_table import SeriesTable
from iotdb_cluster.apps.standard_sql.engine.statement import Statement
from iotdb_cluster.apps.standard_sql.engine.stored_tables import StoredTable, View
from iotdb_cluster.apps.standard_sql.engine.tables import Table
from iotdb_cluster.apps.standard_sql.engine.templates import identifier, nodes_in
from iotdb_cluster.apps.standard_sql.engine.views import ViewExpansion, ViewFailed, blaming, text_to_store
from iotdb_cluster.apps.standard_sql.engine.workspaces import ViewColumns, Workspaces
from iotdb_cluster.apps.standard_sql.engine.zones import zone_named
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState, pg_error_of
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import ClusterError
from iotdb_cluster.types.relations import RelationKind

_EXPLAIN_SCHEMA = pa.schema([("QUERY PLAN", pa.string())])


class Extension(Protocol):
    """A plug-in that adds tables and functions to the engine, such as the emulation of PostgreSQL's catalog."""

    def rewrite(self, tree: exp.Expr) -> exp.Expr:
        """Change a query before it is translated, or return another one. Its parameters are constants already."""

    def has_table(self, schema: str | None, name: str) -> bool:
        """Tell whether a name is that of one of the extension's tables."""

    def table(self, schema: str | None, name: str) -> pa.Table | None:
        """Return the rows of one of the extension's tables, or None to let the engine search the user's tables."""


class Description(NamedTuple):
    parameters: tuple[pa.DataType, ...]
    schema: pa.Schema


class _Prepared(NamedTuple):
    tree: exp.Expr
    is_resolved: bool
    """Whether all names in the query were resolved.

    If a name is left for DuckDB to resolve, the pushdown cannot tell which columns are needed."""
    is_extended: bool
    """Whether the extension has changed the query, which may then depend on the session or on the catalog."""


class Rows:
    """The result of a query, as record batches that are computed while they are read.

    No batch is empty, and column names may repeat.
    """

    def __init__(
        self,
        schema: pa.Schema,
        batches: Iterator[pa.RecordBatch],
        step: Callable[[], AbstractContextManager[None]],
        resources: ExitStack,
    ) -> None:
        self.schema = schema
        self._batches = batches
        self._step = step
        self._resources = resources

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> pa.RecordBatch:
        batch = None
        try:
            with self._step():
                batch = next(filter(len, self._batches), None)
        finally:
            if batch is None:
                self.close()
        if batch is None:
            raise StopIteration
        return pa.record_batch(batch.columns, schema=self.schema)

    def close(self) -> None:
        """Stop the query. A second call does nothing."""
        self._batches = iter(())
        self._resources.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Engine:
    """Runs the queries of one connection, for one thread at a time. All methods raise only `PgError`.

    The caller opens and closes the `session`, which must use the current dialect. The engines of one `user` may share
    `listings` and `workspaces`. Without `workspaces`, an engine has a DuckDB of its own with the given `limits`.
    """

    def __init__(
        self,
        session: InternalSession,
        limits: Limits | None = None,
        extension: Extension | None = None,
        *,
        pushdown: bool = True,
        user: str = "",
        listings: ListingCache | None = None,
        workspaces: Workspaces | None = None,
    ) -> None:
        self.search_path: list[str] = []
        self.has_chosen_path = True
        """Whether the user chose the search path.

        If not, the path is simply all databases, and a table name that occurs in several of them is ambiguous.
        """
        self.extension = extension
        self.pushdown = pushdown
        """Whether the nodes do part of a query's work.

        Without pushdown, DuckDB gets all rows and columns of each table. The results are the same.
        """
        self._time_zone = "UTC"
        self._interruption = Interruption()
        self._reader = NodeReader(session, self._interruption)
        listings = listings or ListingCache()
        self._list_tables = partial(listings.tables, user)
        self._schemas = Schemas(
            self._reader,
            self._list_tables,
            partial(listings.cached_tables, user),
            partial(listings.stored_rows, self._reader),
        )
        self._resolved: dict[tuple[Written | None, Written], Listed | pa.Table] = {}
        self._is_describing_view = False
        self._user = user
        self._workspaces = workspaces or Workspaces(limits or Limits(), idle_max_count=0)
        self._workspace = self._workspaces.take(user)
        self._duck = self._workspace.duck
        self.memory = self._duck.memory
        self._open_result_count = 0
        self._is_in_call = False

    @property
    def time_zone(self) -> str:
        return self._time_zone

    @time_zone.setter
    def time_zone(self, name: str) -> None:
        zone = zone_named(name)
        if zone == self._time_zone:
            return
        try:
            self._duck.use_time_zone(zone)
        except duckdb.Error:
            raise PgError(SqlState.INVALID_PARAMETER_VALUE, f'the time zone "{name}" is not supported') from None
        self._time_zone = zone

    def schemas(self) -> list[str]:
        """Return the names of the schemas: one for each database that the user may see."""
        with self._call():
            return list(self._schemas.databases())

    def tables(self, schema: str) -> Mapping[str, Listed]:
        with self._call():
            return self._schemas.tables(schema)

    def find_table(self, schema: str | None, name: str) -> Listed:
        """Find a table in a schema, or in the search path if `schema` is None. The names are treated as quoted."""
        return self._find_table(Written(schema, is_quoted=True) if schema else None, Written(name, is_quoted=True))

    def columns_of(self, table: Listed) -> pa.Schema:
        """Return the columns of a table or view for the catalog. A view that does not work has none."""
        if not isinstance(table, View):
            return table.listed_schema if isinstance(table, StoredTable) else table.schema
        if self._is_describing_view:  # The view reads the catalog, of which it now needs no rows.
            return pa.schema([])
        with self._call():
            if self.changes:
                return self._columns_of_view(table)
            # Each query of the catalog's columns needs those of all views.
            known = self._workspace.view_columns.get(key := (table.schema_name, table.name))
            if known is None or not self._schemas.are_current(known.sources):
                known = ViewColumns(self._columns_of_view(table), self._schemas.name_sources())
                self._workspace.view_columns.put(key, known, len(known.schema) + len(known.sources.listings))
            return known.schema

    def _columns_of_view(self, view: View) -> pa.Schema:
        resolved, self._resolved = self._resolved, {}
        self._is_describing_view = True
        try:
            return self._check_view(view)
        except ViewFailed:
            return pa.schema([])
        finally:
            self._resolved = resolved
            self._is_describing_view = False

    @property
    def changes(self) -> Changes:
        """The new and the dropped tables and views of the open transaction. It is never changed in place."""
        return self._schemas.changes

    @changes.setter
    def changes(self, changes: Changes) -> None:
        self._schemas.changes = changes
        self._schemas.expire()
        self._resolved.clear()

    def create_view(self, name: RelationName, columns: Sequence[str], query: str, *, replaces: bool) -> None:
        """Add a view to `changes`, after checking that its query works. `columns` may name its first columns."""
        before = self.changes
        with self._call():
            schema = schema_for_new(name, self._schemas, self.search_path, has_order=self.has_chosen_path)
            text = text_to_store(query, columns, schema, self._find_named, self._is_in_catalog)
            check_column_names(self.describe(parse(query)).schema.names, columns)
            self.changes, relation = with_view(self._schemas, schema, name.name, text, replaces=replaces)
            try:
                tables = self._schemas.tables(schema).values()
                (view,) = [each for each in tables if isinstance(each, View) and each.relation is relation]
                self._check_view(view)
            except BaseException:
                self.changes = before
                raise

    def drop(self, name: RelationName, kind: RelationKind) -> bool:
        """Add the removal of a table without time, or of a view, to `changes`. Returns False if there is none."""
        with self._call():
            found = self._schemas.candidates(*name, self.search_path, has_order=self.has_chosen_path)
            if found:
                self.changes = without(self.changes, found, name, kind)
            return bool(found)

    def commit(self) -> None:
        """Store `changes` in the cluster. They are forgotten even if that fails."""
        changes, self.changes = self.changes, {}
        with self._call():
            store(changes, self._reader)

    def describe(self, query: Query, declared: Sequence[pa.DataType | None] = ()) -> Description:
        """Return the types of a query's parameters and the columns of its result, without reading any data."""
        with closing(self._new_statement()) as statement, self._call(statement):
            types = self._parameter_types(statement, query, declared)
            tree = self._prepared(statement, query, Arguments(query.literals, stand_ins(query.tree, types))).tree
            schema = self._new_binder(statement).bind_plain(tree)
            return Description(types, _EXPLAIN_SCHEMA if query.is_explain else schema)

    def execute(self, query: Query, parameters: Sequence[Parameter] = ()) -> Rows:
        """Start a query. Several results may be open at a time."""
        with ExitStack() as resources:
            resources.enter_context(self._counted_result())
            statement = resources.enter_context(closing(self._new_statement()))
            with self._call(statement):
                schema = self._bind_by_plan(statement, query, parameters)
                if schema is None:
                    schema = self._bind_to_run(statement, query, parameters)
                if query.is_explain:
                    schema = _EXPLAIN_SCHEMA
                    batches = iter([pa.record_batch([[scan.describe() for scan in statement.scans]], schema=schema)])
                else:
                    batches = statement.start()
            return Rows(schema, batches, partial(self._call, statement), resources.pop_all())

    def may_maintain(self) -> bool:
        """Tell whether the user may see and stop the queries of all users."""
        with self._call():
            return self._reader.may_maintain()

    def define_action(self, name: str, action: Callable[[int], bool]) -> None:
        """Add an SQL function with a side effect. DuckDB calls it only while a query runs, and never for a null."""
        self._duck.define_action(name, action)

    def interrupt(self) -> None:
        """Make the running call raise `PgError`. Any thread may call this, and should repeat it until the call ends."""
        self._interruption.request()

    def has_spilled(self) -> bool:
        """Tell whether a query currently has temporary files. Any thread may call this."""
        return self._duck.has_spilled()

    def close(self) -> None:
        """Release the engine's DuckDB. Call this only once, because another engine may own the DuckDB afterwards."""
        if self._open_result_count:
            self._workspace.close()
        else:
            self._workspaces.give_back(self._user, self._workspace)

    @contextmanager
    def _counted_result(self) -> Iterator[None]:
        self._open_result_count += 1
        try:
            yield
        finally:
            self._open_result_count -= 1

    def _new_statement(self) -> Statement:
        return Statement(self._duck, self._time_zone, self._workspace.shapes, self._reader, self._list_tables)

    def _prepared(
        self, statement: Statement, query: Query, arguments: Arguments, *, checks_views: bool = True
    ) -> _Prepared:
        """Return a copy of the query in which names are resolved, and constants replace the arguments and the session
        functions. Views are written out."""
        tree = query.tree.copy()
        arguments.fill_literals(tree)
        arguments.fill_parameters(tree)
        views = self._expand_views(tree)
        is_extended = False
        if self.extension is not None:
            nodes = nodes_in(tree)
            tree = self.extension.rewrite(tree)
            is_extended = list(map(id, nodes)) != list(map(id, nodes_in(tree)))
        arguments.fill_now(tree)
        is_resolved = resolve_names(tree, self._resolve_known)
        if not is_resolved:
            # A column of a view may be gone. DuckDB would look for it in the query around the view.
            for view in dict.fromkeys(views) if checks_views else ():
                self._check_view(view)
        if is_resolved:
            respell_device_paths(tree, self._resolve)
        drop_needless_widening(tree, partial(statement.types_in, schemas=self._columns_of))
        return _Prepared(tree, is_resolved, is_extended)

    def _expand_views(self, tree: exp.Expr) -> list[View]:
        expansion = ViewExpansion(self._find_listed, self._is_in_catalog)
        expansion.expand(tree)
        return expansion.views

    def _check_view(self, view: View) -> pa.Schema:
        """Return the columns of a view. Raises `ViewFailed` if its query does not work by itself."""
        source = exp.Table(this=identifier(view.name), db=identifier(view.schema_name))
        query = Query(exp.Select(expressions=[exp.Star()], from_=exp.From(this=source)), 0)
        with closing(self._new_statement()) as statement, blaming(view):
            try:
                tree = self._prepared(statement, query, Arguments((), ()), checks_views=False).tree
                return self._new_binder(statement).bind_plain(tree)
            except (duckdb.ProgrammingError, duckdb.DataError, duckdb.NotSupportedError) as error:
                raise error_of(error, self._column_names()) from None
            except SqlglotError as error:
                raise PgError(SqlState.FEATURE_NOT_SUPPORTED, str(error)) from None
            except RecursionError:
                raise nested_too_deeply() from None

    def _new_binder(self, statement: Statement) -> QueryBinder:
        return QueryBinder(statement, self._source_of, self._new_statement, self._interruption)

    def _source_of(self, node: exp.Table) -> Table | pa.Table:
        found = self._resolve(node)
        return found.rows if isinstance(found, SeriesTable | StoredTable) else found

    def _context_of(self, query: Query, parameters: Sequence[Parameter]) -> Hashable:
        """Return the key under which the plans of a query are kept, or None if it has none."""
        if query.form is None or query.is_explain or not self.pushdown or self.changes:
            return None
        types = [(each.known_type, each.is_untyped) for each in parameters]
        return query.form, self._time_zone, tuple(self.search_path), self.has_chosen_path, *types

    def _bind_by_plan(self, statement: Statement, query: Query, parameters: Sequence[Parameter]) -> pa.Schema | None:
        """Bind a query as an earlier one of its form was bound. Returns None if no plan of that form is valid."""
        arguments = Arguments(query.literals, parameters)
        plan = self._workspace.plans.find(self._context_of(query, parameters), arguments)
        if plan is None:
            return None
        table = self._schemas.unconfirmed_table(plan.name_sources, plan.schema_name, plan.table_name)
        arguments.give_types(plan.parameter_types)
        scan = None if table is None else plan.scan_for(arguments, table, statement)
        return None if scan is None else statement.bind_again(plan.shape, scan)

    def _bind_to_run(self, statement: Statement, query: Query, parameters: Sequence[Parameter]) -> pa.Schema:
        arguments = Arguments(query.literals, parameters)
        types: tuple[pa.DataType, ...] = ()
        if any(each.is_untyped for each in parameters):
            types = self._parameter_types(statement, query, [each.known_type for each in parameters])
            arguments.give_types(types)
        tree, is_resolved, is_extended = self._prepared(statement, query, arguments)
        binder = self._new_binder(statement)
        are_of_nodes = [isinstance(found, Table) for found in self._resolved.values() if not isinstance(found, View)]
        if not (self.pushdown and is_resolved and any(are_of_nodes)):
            return binder.bind_plain(tree)
        try:
            schema = binder.bind_with_pushdown(tree)
        except duckdb.BinderException:
            # The message would show the names and forms that the pushdown has made, and not those of the user.
            with closing(self._new_statement()) as plain:
                self._new_binder(plain).bind_plain(self._prepared(plain, query, arguments).tree)
            raise
        context = self._context_of(query, parameters)
        if context is not None and binder.only_scan is not None and all(are_of_nodes) and not is_extended:
            plan = Plan(binder.only_scan, arguments.slots, statement.shape, self._schemas.name_sources(), types)
            self._workspace.plans.keep(context, arguments, plan)
        return schema

    def _resolve(self, node: exp.Table) -> UserTable | pa.Table:
        """Look up a table in a tree whose views are written out."""
        found = self._look_up(node)
        if isinstance(found, View):  # Only a column can still name one, as in `works.report.power`.
            raise PgError(SqlState.UNDEFINED_TABLE, f'"{found.full_name}" is a view, which cannot stand here')
        return found

    def _is_in_catalog(self, node: exp.Table) -> bool:
        return self.extension is not None and self.extension.has_table(node.db or None, node.name)

    def _find_named(self, node: exp.Table) -> Listed:
        return self._find_table(written_name(node.args["db"]) if node.db else None, written_name(node.this))

    def _find_listed(self, node: exp.Table) -> Listed | None:
        """Look up one of the user's tables or views, and return None if it does not exist."""
        try:
            found = None if self._is_in_catalog(node) else self._look_up(node)
        except PgError as error:
            if error.state is not SqlState.UNDEFINED_TABLE:
                raise
            return None
        return found if isinstance(found, Listed) else None

    def _column_names(self) -> Iterator[str]:
        """Yield the columns of the tables that the statement has looked up, for the advice in a message."""
        for table in list(self._resolved.values()):
            if not isinstance(table, View):
                yield from (table.listed_schema if isinstance(table, StoredTable) else table.schema).names

    def _look_up(self, node: exp.Table) -> Listed | pa.Table:
        key = written_name(node.args["db"]) if node.db else None, written_name(node.this)
        if key not in self._resolved:
            rows = None if self.extension is None else self.extension.table(node.db or None, node.name)
            self._resolved[key] = self._find_table(*key) if rows is None else rows
        return self._resolved[key]

    def _find_table(self, schema: Written | None, name: Written) -> Listed:
        with self._call():
            return self._schemas.find(schema, name, self.search_path, has_order=self.has_chosen_path)

    def _parameter_types(
        self, statement: Statement, query: Query, declared: Sequence[pa.DataType | None]
    ) -> tuple[pa.DataType, ...]:
        types_in = partial(statement.types_in, schemas=self._columns_of)
        tree = query.tree.copy()
        Arguments(query.literals, ()).fill_literals(tree)
        self._expand_views(tree)
        resolve_names(tree, self._resolve_known)
        return parameter_types(tree, query.parameter_count, declared, types_in)

    def _columns_of(self, node: exp.Table) -> pa.Schema | None:
        return None if (found := self._resolve_known(node)) is None else found.schema

    def _resolve_known(self, node: exp.Table) -> UserTable | pa.Table | None:
        """Look up a table, and return None if it does not exist.

        That is not yet an error, because the extension may still remove the table from the query."""
        try:
            return self._resolve(node)
        except PgError as error:
            if error.state is not SqlState.UNDEFINED_TABLE:
                raise
            return None

    @contextmanager
    def _call(self, statement: Statement | None = None) -> Iterator[None]:
        """Wrap a public call: make it interruptible, convert its errors to `PgError`, and afterwards forget the tables
        that it looked up.

        A nested call does none of this, because the extension calls back into the engine and must see the same tables
        as its statement.
        """
        if self._is_in_call:
            yield
            return
        self._is_in_call = True
        try:
            with self._interruption.stoppable(statement.interrupt if statement else lambda: None):
                yield
        except ClusterError as error:
            raise pg_error_of(error) from None
        except (duckdb.Error, pa.ArrowException, OSError) as error:
            cause = statement.scan_error if statement else None
            if isinstance(cause, ClusterError):
                raise pg_error_of(cause) from None
            if isinstance(cause, PgError):
                raise cause from None
            failure = error_of(cause or error, self._column_names())
            if failure.state is SqlState.OUT_OF_MEMORY:
                failure = self._duck.out_of_memory()
            raise failure from cause or error
        except SqlglotError as error:
            raise PgError(SqlState.FEATURE_NOT_SUPPORTED, str(error)) from None
        except RecursionError:
            raise nested_too_deeply() from None
        finally:
            # An idle connection must not keep a listing alive that the cache has replaced.
            self._schemas.expire()
            self._resolved.clear()
            self._is_in_call = False
