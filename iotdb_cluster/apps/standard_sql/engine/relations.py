"""Makes sure that a query reads only the tables that the engine gives it.

For DuckDB, the name of a table may also be a file, a URL or one of its own views. So each name is replaced by that of a
registered source, and only a few functions may stand in FROM.
"""

import json
import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from typing import Any

import duckdb
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.templates import call, find_all, function_name, has_only
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState

_TABLE_FUNCTIONS = frozenset({"generate_series", "unnest"})

_REFUSED_FUNCTIONS = frozenset({"json_serialize_plan", "write_log", "getenv", "current_query"})
"""The forbidden scalar functions. They bind a string as a statement, or reach outside the query."""

_DIGITS = re.compile(r"(?<=[ (])[0-9]+(\.[0-9]+)?\b")

_SERIALIZE = "SELECT json_serialize_sql(?, skip_null := true, skip_empty := true)"


def visible_ctes(node: exp.Table) -> Iterator[exp.CTE]:
    """Yield the WITH queries that are in scope for a name in FROM, nearest first."""
    if node.db or not isinstance(node.this, exp.Identifier):
        return
    child: exp.Expr = node
    while (parent := child.parent) is not None:
        if isinstance(parent, exp.With):
            yield from parent.expressions if parent.recursive else parent.expressions[: child.index]
        elif (clause := parent.args.get("with_")) is not None and clause is not child:
            yield from clause.expressions
        child = parent


def cte_of(node: exp.Table) -> exp.CTE | None:
    """Return the WITH query that a table name refers to, if any. In a resolved tree, the spellings match exactly."""
    return next((cte for cte in visible_ctes(node) if cte.alias == node.name), None)


def is_recursion(node: exp.Expr) -> bool:
    """Tell whether a set operation is the UNION of a recursive WITH query. The query before the UNION decides the
    column types."""
    cte = node.parent
    is_recursive = isinstance(cte, exp.CTE) and isinstance(cte.parent, exp.With) and cte.parent.recursive
    return is_recursive and any(cte_of(table) is cte for table in node.expression.find_all(exp.Table))


def parts_of(node: exp.Expr) -> list[exp.Expr]:
    """Return the queries that a chain of UNION, INTERSECT and EXCEPT combines."""
    parts = []
    while isinstance(node, exp.SetOperation):
        parts.append(node.expression)
        node = node.this
    return [node, *reversed(parts)]


def is_comma(clause: exp.Expr) -> bool:
    return isinstance(clause, exp.Join) and has_only(clause, "this")


def holds_relations(node: exp.Expr) -> bool:
    """Tell whether a node is parentheses around a join or a table, which sqlglot also represents as a subquery."""
    if not isinstance(node, exp.Subquery):
        return False
    inner = node.this
    is_relation = isinstance(inner, exp.Subquery | exp.Values) and bool(inner.alias or inner.args.get("joins"))
    return is_relation or isinstance(inner, exp.Table) or holds_relations(inner)


def table_function_of(relation: exp.Expr) -> exp.Expr | None:
    """Return the function call if an item of FROM is a function, or else None."""
    if isinstance(relation, exp.Unnest):
        return relation
    is_call = isinstance(relation, exp.Table | exp.Lateral) and isinstance(relation.this, exp.Func)
    return relation.this if is_call else None


def table_function_name(function: exp.Expr) -> str | None:
    """Return the name of a function that is allowed in FROM, or None for any other function."""
    if isinstance(function, exp.GenerateSeries):
        return "generate_series"
    if isinstance(function, exp.Unnest | exp.Explode):
        return "unnest"
    return "string_to_array" if isinstance(function, exp.StringToArray) else None


def named_tables(tree: exp.Expr) -> list[exp.Table]:
    """Return the table nodes that have a name rather than a function, except those that refer to one of the query's own
    WITH queries."""
    names = [node for node in find_all(tree, exp.Table) if isinstance(node.this, exp.Identifier)]
    return [node for node in names if cte_of(node) is None]


def point_to_source(node: exp.Table, source: str) -> None:
    """Make a table node read `source`, the name of a scan or of rows that are registered in DuckDB. An alias keeps the
    original name valid for the rest of the query."""
    if not node.alias:
        node.set("alias", exp.TableAlias(this=node.this))
    node.set("this", exp.to_identifier(source, quoted=True))
    node.set("db", None)
    node.set("catalog", None)


def rewrite_table_functions(tree: exp.Expr) -> None:
    """Rewrite the functions in FROM in the form that DuckDB needs, and refuse unknown functions."""
    for node in find_all(tree, exp.Table, exp.Lateral, exp.Unnest):
        function = table_function_of(node)
        if not isinstance(node.parent, exp.From | exp.Join) or function is None:
            continue
        if table_function_name(function) is None:
            raise _function_refused(function_name(function))
        if isinstance(function, exp.GenerateSeries):
            node.set("this", call("generate_series", *function.iter_expressions()))
        elif isinstance(function, exp.StringToArray):
            node.replace(exp.Subquery(this=exp.Select(expressions=[function]), alias=node.args["alias"]))


def check_statement(cursor: duckdb.DuckDBPyConnection, sql: str, sources: Collection[str]) -> None:
    """Check that a translated statement reads only `sources` and calls no forbidden function. Raises `PgError`.

    The check uses DuckDB's own parser, so the rules hold even where sqlglot and DuckDB understand a text differently.
    """
    ((text,),) = cursor.execute(_SERIALIZE, [sql]).fetchall()
    parsed = json.loads(text)
    if parsed["error"]:
        raise PgError(SqlState.SYNTAX_ERROR, parsed["error_message"])
    if len(parsed["statements"]) != 1:
        raise PgError(SqlState.SYNTAX_ERROR, "only one statement is possible here")

    source_names = set(map(_folded, sources))
    for node, scope in _objects_in(parsed["statements"]):
        kind = node.get("type")
        for cte in _ctes_of(node):
            if _folded(cte["key"]) in source_names:
                raise PgError(SqlState.SYNTAX_ERROR, f'the name "{cte["key"]}" is reserved: choose another one')
        if kind == "BASE_TABLE":
            _check_table(node, source_names, scope)
        if kind == "TABLE_FUNCTION" and node["function"].get("function_name", "").lower() not in _TABLE_FUNCTIONS:
            raise _function_refused(node["function"].get("function_name", ""))
        if kind == "FUNCTION" and node["function_name"].lower() in _REFUSED_FUNCTIONS:
            raise PgError(SqlState.INSUFFICIENT_PRIVILEGE, f"the function {node['function_name']} is not allowed")
        if kind == "SHOW_REF":
            raise PgError(SqlState.SYNTAX_ERROR, "syntax error: only a query can stand in FROM")


def without_numbers(sql: str) -> str:
    """Return a text that two statements have in common only if `check_statement` accepts both or neither.

    Other digits cannot change where a word or a quote ends. They could change a name, but only digits after a space or
    a parenthesis are replaced, and no source or listed function has these in its name. A WITH query may have any name.
    """
    return sql if "with" in sql.lower() else _DIGITS.sub(lambda number: "0.0" if number[1] else "0", sql)


@dataclass(frozen=True, slots=True)
class _Scope:
    """A linked list of the WITH queries that a part of the statement can name, innermost first."""

    name: bytes
    outer: _Scope | None


def _check_table(node: dict[str, Any], sources: Collection[bytes], scope: _Scope | None) -> None:
    """Raise `PgError` unless a table name means a registered source or a WITH query.

    DuckDB would look for any other name among its own views, and then for a file.
    """
    name = _folded(node["table_name"])
    while scope is not None and scope.name != name:
        scope = scope.outer
    is_known = name in sources or scope is not None
    if not is_known or node.get("schema_name") or node.get("catalog_name"):
        raise PgError(SqlState.UNDEFINED_TABLE, f'relation "{node["table_name"]}" does not exist')


def _objects_in(value: Any) -> Iterator[tuple[dict[str, Any], _Scope | None]]:
    """Yield each object of DuckDB's parse tree, with the WITH queries that are in scope there.

    A WITH query sees the earlier ones. It sees itself only after the UNION of a recursion.
    """
    pending: list[tuple[Any, _Scope | None]] = [(value, None)]
    while pending:
        value, scope = pending.pop()
        if isinstance(value, list):
            pending += [(each, scope) for each in value]
        elif isinstance(value, dict):
            yield value, scope
            for cte in _ctes_of(value):
                pending.append((cte["value"], scope))
                scope = _Scope(_folded(cte["key"]), scope)
            for key, child in value.items():
                if key == "right" and value.get("type") == "RECURSIVE_CTE_NODE":
                    pending.append((child, _Scope(_folded(value["cte_name"]), scope)))
                elif key != "cte_map":
                    pending.append((child, scope))


def _ctes_of(node: dict[str, Any]) -> list[dict[str, Any]]:
    ctes: list[dict[str, Any]] = node.get("cte_map", {}).get("map", [])
    return ctes


def _folded(name: str) -> bytes:
    """Fold the case of a name as DuckDB does, which ignores only the case of ASCII letters."""
    return name.encode().lower()


def _function_refused(name: str) -> PgError:
    return PgError(
        SqlState.INSUFFICIENT_PRIVILEGE,
        f"the function {name} is not allowed in FROM: only generate_series and unnest are",
    )
