"""Runs a part of a query before the rest, so that its result can bound the scans.

If such a part, for example a subquery, reads stored data, its rows bound a scan only if they also take its place. If it
ran again with the query, it could find a newly written row whose matches in the other tables the narrowed scans have
left out. For the same reason, a WITH query that summarizes rows has one result for all its readers."""

from typing import Protocol

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.pushdown.bindings import Bindings
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import is_repeatable
from iotdb_cluster.apps.standard_sql.engine.pushdown.with_queries import only_filters
from iotdb_cluster.apps.standard_sql.engine.relations import cte_of, named_tables

ROWS_MAX_COUNT = 100_000
"""The most rows of a part that runs in advance. A part with more rows stays in the query."""


class Runner(Protocol):
    """The interface through which the pushdown has the engine run parts of a query in advance."""

    def run(self, query: exp.Expr, most: int, *, keeps_types: bool) -> pa.Table | None:
        """Run a query and return its rows. The query's tree may be changed.

        Returns None if, for example, DuckDB refuses the query or it has more than `most` rows. The error of a failed
        scan is raised. Set `keeps_types` if the rows will replace the query.
        """

    def table_for(self, rows: pa.Table) -> exp.Table:
        """Return a table node through which the statement can read these rows."""


def run_first(
    query: exp.Expr, original: exp.Expr, most: int, bindings: Bindings, runner: Runner, *, keeps_types: bool = False
) -> pa.Table | None:
    """Run `query` in advance and return its rows.

    `query` contains a copy of `original`, which is a part of the statement such as a subquery. The WITH queries that
    `original` reads are added to `query`.

    Returns None if it cannot run in advance, or has more than `most` rows.
    """
    needed = needed_ctes(original)
    if needed is None:
        return None
    for cte in needed:
        if _summarizes_tables(cte) and _is_read_outside(cte, [original, *needed]):
            if not _replace_by_its_rows(cte, bindings, runner):
                return None
            return run_first(query, original, most, bindings, runner, keeps_types=keeps_types)
    if needed:
        if query.args.get("with_") or not isinstance(query, exp.Select):
            return None
        query.set("with_", exp.With(expressions=[cte.copy() for cte in needed]))
    return runner.run(query, most, keeps_types=keeps_types)


def needed_ctes(part: exp.Expr) -> list[exp.CTE] | None:
    """Return the statement's WITH queries that a part of the statement reads, directly or indirectly, in the order of
    their definitions.

    Returns None if the part or one of these queries cannot run in advance."""
    outermost = part.root().args.get("with_")
    is_recursive = outermost is not None and outermost.recursive
    needed: dict[int, exp.CTE] = {}
    pending: list[exp.Expr] = [part]
    while pending:
        node = pending.pop()
        # The part runs again if it has too many rows. And its rows would lose a collation.
        if not is_repeatable(node) or node.find(exp.Collate) is not None:
            return None
        own = {id(cte) for cte in node.find_all(exp.CTE)}
        for cte in filter(None, map(cte_of, node.find_all(exp.Table))):
            if id(cte) in own:
                continue
            if cte.parent is not outermost or is_recursive:
                return None
            if (position := cte.index or 0) not in needed:
                needed[position] = cte
                pending.append(cte)
    return [needed[position] for position in sorted(needed)]


def _summarizes_tables(cte: exp.CTE) -> bool:
    queries = [each.this for each in (cte, *(needed_ctes(cte) or ()))]
    return any(map(named_tables, queries)) and not all(map(only_filters, queries))


def _is_read_outside(cte: exp.CTE, parts: list[exp.Expr]) -> bool:
    inside = {id(table) for part in parts for table in part.find_all(exp.Table)}
    return any(id(table) not in inside and cte_of(table) is cte for table in cte.root().find_all(exp.Table))


def _replace_by_its_rows(cte: exp.CTE, bindings: Bindings, runner: Runner) -> bool:
    # Only a SELECT can get the WITH queries that this one reads.
    query = bindings.select_all(exp.Subquery(this=cte.this.copy()))
    rows = run_first(query, cte, ROWS_MAX_COUNT, bindings, runner, keeps_types=True)
    if rows is None:
        return False
    cte.set("this", bindings.select_all(runner.table_for(rows)))
    return True
