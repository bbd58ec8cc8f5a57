"""The state of one logged-in connection, and what each statement does to it. It knows nothing of messages."""

import json
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from dataclasses import replace
from typing import assert_never

import pyarrow as pa

from iotdb_cluster.apps.standard_sql.catalog.catalog import reads_only_catalog
from iotdb_cluster.apps.standard_sql.engine import Engine, Parameter, Query, Rows, parse
from iotdb_cluster.apps.standard_sql.engine.zone_warnings import warning_about
from iotdb_cluster.apps.standard_sql.engine.zones import known_zone
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.apps.standard_sql.protocol import commands
from iotdb_cluster.apps.standard_sql.protocol.command_parser import parse_statement
from iotdb_cluster.apps.standard_sql.protocol.commands import Statement
from iotdb_cluster.apps.standard_sql.protocol.limits import QueryGuard
from iotdb_cluster.apps.standard_sql.protocol.portals import (
    PORTALS,
    STATEMENTS,
    Outcome,
    Portal,
    Prepared,
    Registry,
    RowStream,
)
from iotdb_cluster.apps.standard_sql.protocol.transaction import Status, Transaction
from iotdb_cluster.apps.standard_sql.protocol.variables import Variables
from iotdb_cluster.protocol.postgres.pg_types import pg_type_of

LIGHT_TEXT_MAX_CHARACTERS = 4_000
"""The length of the longest statement that counts as quick to parse. Parsing it may use one of the spare permits, so it
need not wait for long queries."""

_PLAN = "QUERY PLAN"

_NO_SNAPSHOT = "this port has no snapshots: as with READ COMMITTED, each statement sees the newest data"


class SqlSession:
    """Runs the statements of one connection, and holds its transaction, prepared statements and portals.

    Its methods report failures as `PgError`. `warn` sends a warning to the client. `database` is the name with which
    the client has connected."""

    def __init__(
        self, engine: Engine, variables: Variables, guard: QueryGuard, warn: Callable[[str], None], database: str
    ) -> None:
        self._database = database
        self._engine = engine
        self._warn = warn
        self.variables = variables
        self.guard = guard
        self.transaction = Transaction(variables, engine)
        self.statements: Registry[Prepared] = Registry(STATEMENTS)
        self.portals: Registry[Portal] = Registry(PORTALS)
        self._ends_with_set_local = False
        """True if the last statement so far in the client's request is SET LOCAL. Outside a transaction block it would
        have no effect, and the client gets a warning."""

    def parse(self, text: str) -> Statement:
        """Parse a statement.

        Only the parsing of a query waits for a permit (a slot for running queries), so a client can end its transaction
        while the port is busy."""

        def parse_query(query: str) -> Query:
            with self.guard.step(is_light=len(query) <= LIGHT_TEXT_MAX_CHARACTERS):
                return parse(query, self.guard.statement_max_bytes)

        return parse_statement(text, parse_query, self._database)

    def describe(self, prepared: Prepared) -> pa.Schema | None:
        """Return the columns of a statement, or None if it returns no rows.

        This also infers the parameter types that the client has not declared, and stores them in `prepared`. It reads
        no data, except that describing a FETCH starts its portal if that has not started yet."""
        statement = prepared.statement
        self._refuse_if_failed(statement)
        if query := query_in(statement):
            declared = prepared.parameter_types
            with self.guard.step(is_light=reads_only_catalog(query.tree)):
                description = self._engine.describe(query, [kind and kind.arrow for kind in declared])
            inferred = map(pg_type_of, description.parameters)
            prepared.parameter_types[: len(description.parameters)] = [
                kind or found for kind, found in zip(declared, inferred, strict=False)
            ]
            if statement is query:
                return description.schema
        if isinstance(statement, commands.Explain):
            return pa.schema([(_PLAN, pa.json_() if statement.is_json else pa.string())])
        if isinstance(statement, commands.Show):
            return self._shown(statement.name).schema
        if isinstance(statement, commands.Fetch) and not statement.only_moves:
            return self._cursor_rows(statement.name).schema
        return None

    def columns_of(self, portal: Portal) -> pa.Schema | None:
        """Return the columns of a portal, or None if it returns no rows.

        A query is started for this, so that it is translated only once. A command is only described, because it must
        not run before the client executes it.
        """
        if isinstance(portal.prepared.statement, commands.CopyOut):
            return None
        if portal.outcome is None and not isinstance(portal.prepared.statement, Query):
            return self.describe(portal.prepared)
        rows = self.start(portal).rows
        return None if rows is None else rows.schema

    def start(self, portal: Portal) -> Outcome:
        """Run the statement of a portal, unless it has started before."""
        statement = portal.prepared.statement
        assert statement is not None
        self._refuse_if_failed(statement)
        if portal.outcome is None:
            portal.outcome = self._run(statement, portal)
            self._ends_with_set_local = isinstance(statement, commands.Set) and statement.is_local
        return portal.outcome

    @property
    def has_changes(self) -> bool:
        return bool(self._engine.changes)

    def commit_request(self) -> None:
        """Store the views and removals of a request outside a transaction block, after its last statement."""
        if self.transaction.status == Status.IDLE and self.has_changes:
            self._commit_changes()

    def end_request(self) -> None:
        """Finish a request of the client. Outside a transaction block, each request is a transaction of its own."""
        if self.transaction.status == Status.IDLE:
            if self._ends_with_set_local:
                self._warn("SET LOCAL can only be used in transaction blocks")
            self.transaction.end(commits=True)
            self._close_unheld_portals()
        self._ends_with_set_local = False

    def _refuse_if_failed(self, statement: Statement | None) -> None:
        ends_failure = isinstance(statement, commands.Commit | commands.Rollback | commands.RollbackTo)
        if self.transaction.status == Status.FAILED and not ends_failure:
            text = "current transaction is aborted, commands ignored until end of transaction block"
            raise PgError(SqlState.IN_FAILED_SQL_TRANSACTION, text)

    def _run(self, statement: Statement, portal: Portal) -> Outcome:
        if isinstance(statement, Query):
            return self._query(statement, portal.parameters)
        if isinstance(statement, commands.Transactional):
            return Outcome(self._change_transaction(statement))
        if isinstance(statement, commands.Explain):
            return self._explain(statement, portal.parameters)
        match statement:
            case commands.Set(name, values, is_local):
                self.transaction.set_variable(name, values, is_local=is_local)
                return Outcome("SET")
            case commands.Reset(name):
                if name is None:
                    self.transaction.reset_variables()
                else:
                    self.transaction.set_variable(name, None, is_local=False)
                return Outcome("RESET")
            case commands.Show(name):
                return Outcome("SHOW", RowStream.of(self._shown(name)))
            case commands.Declare():
                self._declare(statement, portal)
                return Outcome("DECLARE CURSOR")
            case commands.Fetch(name, count, only_moves):
                rows = self._cursor_rows(name)
                if only_moves:
                    return Outcome(f"MOVE {sum(map(len, rows.take(count)))}")
                return Outcome("FETCH {}", RowStream(rows.schema, rows.take(count)))
            case commands.CopyOut(query):
                return self._query(query, ())._replace(tag="COPY {}")
            case commands.Close(name):
                self.portals.close_named(name)
                return Outcome("CLOSE CURSOR" if name else "CLOSE CURSOR ALL")
            case commands.Deallocate(name):
                self.statements.close_named(name)
                return Outcome("DEALLOCATE" if name else "DEALLOCATE ALL")
            case commands.DiscardAll():
                self.portals.close_all()
                self.statements.close_all()
                self.transaction.reset_variables()
                return Outcome("DISCARD ALL")
            case commands.CreateView() | commands.Drop():
                return Outcome(self._define(statement))
            case commands.NoEffect(tag):
                return Outcome(tag)
            case _:
                assert_never(statement)

    def _define(self, command: commands.CreateView | commands.Drop) -> str:
        """Create or drop views or tables, and return the command tag. Only a commit stores the change."""
        tag = "CREATE VIEW" if isinstance(command, commands.CreateView) else f"DROP {command.kind.name}"
        self.transaction.require_writable(tag)
        skipped = []
        with self.guard.step():
            if isinstance(command, commands.CreateView):
                self._engine.create_view(command.name, command.columns, command.query, replaces=command.replaces)
            else:
                for name in command.names:
                    if not self._engine.drop(name, command.kind):
                        text = f'{command.kind.noun} "{name}" does not exist'
                        if not command.may_be_missing:
                            raise PgError(SqlState.UNDEFINED_TABLE, text)
                        skipped.append(f"{text}, skipping")
        for text in skipped:
            self._warn(text)
        return tag

    def _commit_changes(self) -> None:
        """Store the changes of the open transaction. As in PostgreSQL, a failed commit ends the transaction."""
        try:
            with self.guard.step(is_light=True):
                self._engine.commit()
        except PgError:
            self.transaction.end(commits=False)
            raise

    def _query(self, query: Query, parameters: Sequence[Parameter]) -> Outcome:
        is_light = reads_only_catalog(query.tree)
        with self.guard.step(is_light=is_light):
            warnings = self._zone_warnings(query, parameters)
            rows = self._engine.execute(query, parameters)
        for warning in warnings:
            self._warn(warning)
        return Outcome("SELECT {}", RowStream(rows.schema, self._guarded_batches(rows, is_light=is_light), rows.close))

    def _explain(self, command: commands.Explain, parameters: Sequence[Parameter]) -> Outcome:
        if isinstance(command, commands.ExplainAsJson):
            return _as_json(self._query(command.query, parameters))
        prepared = self.statements[command.name]
        if not isinstance(prepared.statement, Query):
            raise PgError(SqlState.FEATURE_NOT_SUPPORTED, f'"{command.name}" is no query, so it has no plan')
        if command.argument_count != len(prepared.parameter_types):
            text = f'prepared statement "{command.name}" needs {len(prepared.parameter_types)} parameters'
            raise PgError(SqlState.SYNTAX_ERROR, f"{text}, not {command.argument_count}")
        nulls = [Parameter(None, kind and kind.arrow) for kind in prepared.parameter_types]
        outcome = self._query(replace(prepared.statement, is_explain=True), nulls)
        return _as_json(outcome) if command.is_json else outcome

    def _zone_warnings(self, query: Query, parameters: Sequence[Parameter]) -> list[str]:
        """Return the warnings about a query's time zones for which DuckDB and the node have different rules.

        Every affected query gets them, because a pool shares its connections among many users.
        """
        named = [known_zone(parameter.value) for parameter in parameters if isinstance(parameter.value, str)]
        zones = {self._engine.time_zone, *query.zones, *filter(None, named)}
        return [warning for zone in sorted(zones) if (warning := warning_about(zone)) is not None]

    def _guarded_batches(self, rows: Rows, *, is_light: bool) -> Iterator[pa.RecordBatch]:
        with rows:
            batches = iter(rows)
            while True:
                with self.guard.step(is_light=is_light):
                    batch = next(batches, None)
                if batch is None:
                    return
                yield batch

    def _change_transaction(self, command: commands.Transactional) -> str:
        """Run a transaction command, and return its command tag."""
        match command:
            case commands.Begin(wants_snapshot, is_read_only) | commands.SetTransaction(wants_snapshot, is_read_only):
                if is_read_only is not None:
                    is_for_session = isinstance(command, commands.SetTransaction) and command.is_for_session
                    self.transaction.set_read_only(is_read_only=is_read_only, is_for_session=is_for_session)
                if wants_snapshot:
                    self._warn(_NO_SNAPSHOT)
                if isinstance(command, commands.SetTransaction):
                    return "SET"
                self.transaction.begin()
                return "BEGIN"
            case commands.Commit() | commands.Rollback():
                commits = isinstance(command, commands.Commit) and self.transaction.status != Status.FAILED
                if commits and self.has_changes:
                    self._commit_changes()
                self.transaction.end(commits=commits)
                self._close_unheld_portals()
                return "COMMIT" if commits else "ROLLBACK"
            case commands.Savepoint(name):
                self.transaction.add_savepoint(name)
                return "SAVEPOINT"
            case commands.Release(name):
                self.transaction.release(name)
                return "RELEASE"
            case commands.RollbackTo(name):
                self.transaction.roll_back_to(name)
                return "ROLLBACK"
            case _:
                assert_never(command)

    def _close_unheld_portals(self) -> None:
        self.portals.close_all(is_kept=lambda portal: portal.is_held)

    def _shown(self, name: str | None) -> pa.Table:
        if name is not None:
            return pa.table({name: [self.variables[name]]})
        names = sorted(self.variables.values)
        return pa.table({"name": names, "setting": [self.variables[each] for each in names]})

    def _declare(self, command: commands.Declare, declaration: Portal) -> None:
        if not command.is_held:
            self.transaction.require_open("DECLARE CURSOR")
        cursor = Portal(
            Prepared(command.query, [], 0),
            declaration.parameters,
            are_binary=[command.is_binary],
            text_bytes=declaration.text_bytes,
            is_held=command.is_held,
        )
        self.portals.add(command.name, cursor)
        try:
            self.start(cursor)
        except PgError:
            self.portals.close(command.name)
            raise

    def _cursor_rows(self, name: str) -> RowStream:
        portal = self.portals[name]
        rows = self.start(portal).rows if isinstance(portal.prepared.statement, Query) else None
        if rows is None:
            raise PgError(SqlState.INVALID_CURSOR_NAME, f'portal "{name}" is no cursor')
        return rows


def _as_json(explained: Outcome) -> Outcome:
    """Convert the lines of an EXPLAIN, each of which describes a scan, to a document in the form of PostgreSQL's."""
    assert explained.rows is not None
    with closing(explained.rows) as rows:
        lines = [line for batch in rows.take(None) for line in batch.column(0).to_pylist()]
    scans = [{"Node Type": "Foreign Scan", "Description": line} for line in lines]
    document = json.dumps([{"Plan": {"Node Type": "Result", "Plans": scans}}], ensure_ascii=False, indent=2)
    return explained._replace(rows=RowStream.of(pa.table({_PLAN: pa.array([document], pa.json_())})))


def query_in(statement: Statement | None) -> Query | None:
    """Return the query that a statement is, explains or declares a cursor for. Only that part may have parameters."""
    if isinstance(statement, commands.Declare | commands.ExplainAsJson):
        return statement.query
    return statement if isinstance(statement, Query) else None
