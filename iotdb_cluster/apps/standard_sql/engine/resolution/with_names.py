"""Decides which names in FROM mean a WITH query, and keeps the name of each such query apart from all others."""

from collections import Counter
from collections.abc import Callable

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.relations import visible_ctes
from iotdb_cluster.apps.standard_sql.engine.resolution.scopes import FindTable
from iotdb_cluster.apps.standard_sql.engine.schemas import Listed
from iotdb_cluster.apps.standard_sql.engine.templates import find_all, identifier
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState


def resolve_with_names(tree: exp.Expr, find_table: FindTable) -> None:
    """Rename WITH queries and their uses, so that a name in FROM means a WITH query exactly if one has that name.

    Afterwards, neither case nor nesting depth matters.
    """
    nodes = find_all(tree, exp.CTE, exp.Table)
    ctes = [node for node in nodes if isinstance(node, exp.CTE)]
    if not ctes:
        return
    _check_duplicates(ctes)
    tables = [node for node in nodes if isinstance(node, exp.Table)]
    meanings = [(table, meant_cte(table, find_table)) for table in tables]
    names = [cte.alias for cte in ctes] + [table.name for table, cte in meanings if cte is None]
    uses = Counter(map(str.lower, names))
    for cte in ctes:
        if uses[cte.alias.lower()] > 1:
            cte.args["alias"].set("this", identifier(_unused_name(cte.alias, uses)))
    for table, meant in meanings:
        if meant is not None:
            alias = table.args.get("alias") or exp.TableAlias(this=table.this)
            table.set("alias", alias)
            table.set("this", identifier(meant.alias))


def _check_duplicates(ctes: list[exp.CTE]) -> None:
    for (_, name), count in Counter((id(cte.parent), cte.alias) for cte in ctes).items():
        if count > 1:
            raise PgError(SqlState.SYNTAX_ERROR, f'WITH query name "{name}" specified more than once')


def meant_cte(node: exp.Table, find_table: Callable[[exp.Table], Listed | pa.Table | None]) -> exp.CTE | None:
    """Return the WITH query that a table name means, if any.

    One that differs in case counts only if no table has the exact spelling.
    """
    similar = [cte for cte in visible_ctes(node) if cte.alias.lower() == node.name.lower()]
    for cte in similar:
        if cte.alias == node.name:
            return cte
    if not similar:
        return None
    table = find_table(node)
    is_exact_table = table.name == node.name if isinstance(table, Listed) else table is not None
    return None if is_exact_table else similar[0]


def _unused_name(stem: str, uses: Counter[str]) -> str:
    number = 1
    while f"{stem.lower()} ({number})" in uses:
        number += 1
    uses[f"{stem.lower()} ({number})"] = 1
    return f"{stem} ({number})"
