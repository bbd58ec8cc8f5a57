"""Makes sure that a query reads only the tables that the engine gives it.

For DuckDB, the name of a table may also be a file, a URL or one of its own views. So each name is replaced by that of a
registered source, and only a few functions may stand in FROM.
"""

import json
from collections.abc import Collection, Iterator
from typing import Any

import duckdb
from sqlglot import exp

from iotdb_cluster.standard_sql.engine.templates import call, function_name
from iotdb_cluster.standard_sql.errors import PgError, SqlState

_TABLE_FUNCTIONS = frozenset({"generate_series", "unnest"})

_REFUSED_FUNCTIONS = frozenset({"json_serialize_plan", "write_log", "getenv", "current_query"})
"""These scalar functions bind a string as a statement, or reach outside the query."""


_SERIALIZE = "SELECT json_serialize_sql(?, skip_null := true, skip_empty := true)"


def cte_of(node: exp.Table) -> exp.CTE | None:
    """The WITH query that a table name refers to, if any."""
    if node.db or not isinstance(node.this, exp.Identifier):
        return None
    child: exp.Expr = node
    while (parent := child.parent) is not None:
        if isinstance(parent, exp.With):
            visible = parent.expressions if parent.recursive else parent.expressions[: child.index]
        elif (clause := parent.args.get("with_")) is not None and clause is not child:
            visible = clause.expressions
        else:
            visible = []
        for cte in visible:
            if cte.alias.lower() == node.name.lower():
                assert isinstance(cte, exp.CTE)
                return cte
        child = parent
    return None


def named_tables(tree: exp.Expr) -> list[exp.Table]:
    """The nodes that name a table which the query does not define itself."""
    names = [node for node in tree.find_all(exp.Table) if isinstance(node.this, exp.Identifier)]
    return [node for node in names if cte_of(node) is None]


def point_to_source(node: exp.Table, source: str) -> None:
    """Let a table node read a registered source. The rest of the query still knows it by its name."""
    if not node.alias:
        node.set("alias", exp.TableAlias(this=node.this))
    node.set("this", exp.to_identifier(source, quoted=True))
    node.set("db", None)
    node.set("catalog", None)


def rewrite_table_functions(tree: exp.Expr) -> None:
    """Name the column of a function in FROM after its alias, as PostgreSQL does. Refuse unknown functions."""
    for node in list(tree.find_all(exp.Table, exp.Lateral, exp.Unnest)):
        function = node if isinstance(node, exp.Unnest) else node.this
        if not isinstance(node.parent, exp.From | exp.Join) or not isinstance(function, exp.Func):
            continue
        if isinstance(function, exp.GenerateSeries):
            name = "generate_series"
            node.set("this", call(name, *function.iter_expressions()))
        elif isinstance(function, exp.Unnest | exp.Explode):
            name = "unnest"
        elif isinstance(function, exp.StringToArray):
            name = "string_to_array"
        else:
            raise _function_refused(function_name(function))

        alias = node.args.get("alias") or exp.TableAlias(this=exp.to_identifier(name))
        if not alias.columns:
            alias.set("columns", [alias.this.copy()])
        node.set("alias", alias)
        if isinstance(function, exp.StringToArray):
            node.replace(exp.Subquery(this=exp.Select(expressions=[function]), alias=alias))


def check_statement(cursor: duckdb.DuckDBPyConnection, sql: str, sources: Collection[str]) -> None:
    """Check the translated statement as DuckDB's own parser reads it. Raises `PgError`.

    So the rules hold even where sqlglot and DuckDB understand a text differently.
    """
    ((text,),) = cursor.execute(_SERIALIZE, [sql]).fetchall()
    parsed = json.loads(text)
    if parsed["error"]:
        raise PgError(SqlState.SYNTAX_ERROR, parsed["error_message"])
    if len(parsed["statements"]) != 1:
        raise PgError(SqlState.SYNTAX_ERROR, "only one statement is possible here")

    nodes = list(_objects_in(parsed["statements"]))
    ctes = {entry["key"].lower() for node in nodes for entry in node.get("cte_map", {}).get("map", ())}
    for node in nodes:
        kind = node.get("type")
        name = node.get("table_name", "")
        if kind == "BASE_TABLE" and name not in sources and name.lower() not in ctes:
            raise PgError(SqlState.UNDEFINED_TABLE, f'relation "{name}" does not exist')
        if kind == "TABLE_FUNCTION" and node["function"].get("function_name", "").lower() not in _TABLE_FUNCTIONS:
            raise _function_refused(node["function"].get("function_name", ""))
        if kind == "FUNCTION" and node["function_name"].lower() in _REFUSED_FUNCTIONS:
            raise PgError(SqlState.INSUFFICIENT_PRIVILEGE, f"the function {node['function_name']} is not allowed")
        if kind == "SHOW_REF":
            raise PgError(SqlState.SYNTAX_ERROR, "syntax error: only a query can stand in FROM")


def _objects_in(value: Any) -> Iterator[dict[str, Any]]:
    pending = [value]
    while pending:
        value = pending.pop()
        if isinstance(value, dict):
            yield value
            pending.extend(value.values())
        elif isinstance(value, list):
            pending.extend(value)


def _function_refused(name: str) -> PgError:
    return PgError(
        SqlState.INSUFFICIENT_PRIVILEGE,
        f"the function {name} is not allowed in FROM: only generate_series and unnest are",
    )
