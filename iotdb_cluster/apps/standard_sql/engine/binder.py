"""Connects each table of a query to its data source.

With pushdown, the cluster's nodes do part of the filtering and aggregation. Small parts of the query, such as
subqueries, may then run in advance, so that their results can narrow the scans of the tables."""

from collections.abc import Callable, Mapping
from contextlib import closing

import duckdb
import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.interruption import Interruption
from iotdb_cluster.apps.standard_sql.engine.pushdown.bindings import Bindings
from iotdb_cluster.apps.standard_sql.engine.pushdown.normal_form import normalize
from iotdb_cluster.apps.standard_sql.engine.pushdown.planner import OnlyScan, plan_scans
from iotdb_cluster.apps.standard_sql.engine.pushdown.subqueries import replace_subqueries
from iotdb_cluster.apps.standard_sql.engine.relations import named_tables
from iotdb_cluster.apps.standard_sql.engine.scans.rows import RowScan
from iotdb_cluster.apps.standard_sql.engine.scans.selection import Scan, Selection
from iotdb_cluster.apps.standard_sql.engine.statement import Statement
from iotdb_cluster.apps.standard_sql.engine.tables import Table
from iotdb_cluster.apps.standard_sql.errors import PgError

_EARLY_SCHEMA = "\0"
"""The schema that holds the results of the query parts that ran in advance. No client can name it."""

_EARLY_ROWS_MAX_BYTES = 32_000_000
"""The limit on the total size of the results of the query parts that one statement runs in advance. DuckDB's memory
limit does not count these results."""
_EARLY_RUNS_MAX_COUNT = 200
"""The limit on a statement's attempts to run a part in advance.

Attempts add up, because a part that cannot run in advance is tried again with each part that encloses it.
"""


class QueryBinder:
    """Connects the tables of one statement to their data sources. It also implements `Runner`, through which the
    pushdown runs parts of the query in advance."""

    def __init__(
        self,
        statement: Statement,
        find: Callable[[exp.Table], Table | pa.Table],
        new_statement: Callable[[], Statement],
        interruption: Interruption,
    ) -> None:
        self._statement = statement
        self._find_table = find
        self._new_statement = new_statement
        self._interruption = interruption
        self._bindings = Bindings(self._find)
        self._early_rows: list[pa.Table] = []
        self._early_run_count = 0
        self.only_scan: OnlyScan | None = None
        """After `bind_with_pushdown`, the scan of a query that reads one table, and of which no part ran in advance."""

    def bind_plain(self, tree: exp.Expr) -> pa.Schema:
        """Connect a query's tables to full scans, and return the schema of the query's result.

        Nothing is pushed down to the nodes: DuckDB gets all rows and columns of each table."""
        return self._bind(self._statement, tree, {})

    def bind_with_pushdown(self, tree: exp.Expr) -> pa.Schema:
        normalize(tree, self._bindings, self._statement)
        replace_subqueries(tree, self._bindings, self)
        pushdown = plan_scans(tree, self._bindings, self._statement, self)
        self.only_scan = None if self._early_run_count else pushdown.only
        return self._bind(self._statement, tree, pushdown.scans)

    def run(self, query: exp.Expr, most: int, *, keeps_types: bool) -> pa.Table | None:
        """Run a part of the query in advance, and return its rows.

        Returns None if there are more than `most` rows, a limit of the statement is reached, or `keeps_types` is set
        and Arrow would change a type. Also returns None if DuckDB refuses the part: the run of the whole query then
        decides whether that is an error.
        """
        self._early_run_count += 1
        if self._early_run_count > _EARLY_RUNS_MAX_COUNT:
            return None
        with closing(self._new_statement()) as statement, self._interruption.stoppable(statement.interrupt):
            try:
                normalize(query, self._bindings, statement)
                self._bind(statement, query, plan_scans(query, self._bindings, statement, self).scans)
            except PgError, duckdb.DataError, duckdb.ProgrammingError:
                self._interruption.check()
                return None
            if keeps_types and not statement.keeps_types:
                return None
            left_bytes = _EARLY_ROWS_MAX_BYTES - sum(rows.nbytes for rows in self._early_rows)
            rows = statement.all_rows(most, left_bytes)
            self._interruption.check()
            if rows is not None:
                self._statement.earlier_scans += statement.scans
            return rows

    def table_for(self, rows: pa.Table) -> exp.Table:
        self._early_rows.append(rows)
        name = exp.to_identifier(str(len(self._early_rows) - 1), quoted=True)
        return exp.Table(this=name, db=exp.to_identifier(_EARLY_SCHEMA, quoted=True))

    def _find(self, node: exp.Table) -> Table | pa.Table:
        return self._early_rows[int(node.name)] if node.db == _EARLY_SCHEMA else self._find_table(node)

    def _bind(self, statement: Statement, tree: exp.Expr, scans: Mapping[int, Scan]) -> pa.Schema:
        for node in named_tables(tree):
            found = self._find(node)
            if isinstance(found, Table):
                statement.read_scan(node, scans.get(id(node)) or RowScan(Selection.of_all(found), found.schema.names))
            else:
                statement.read_rows(node, found)
        return statement.bind(tree, marks_numerics=statement is not self._statement)
