"""Lets a subquery use a name of GROUP BY that stands for an expression: an alias, or a merged column of USING.

DuckDB finds a grouped column in a subquery, but no grouped expression. So LATERAL makes a column of such a key.
"""

from collections.abc import Sequence

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.function_kinds import has_random_part, is_aggregate
from iotdb_cluster.apps.standard_sql.engine.resolution.scopes import Resolution
from iotdb_cluster.apps.standard_sql.engine.templates import find_all, identifier, nodes_in, qualified

_BEFORE_GROUPS = ("with_", "from_", "joins", "where")
_KEY = "key"


def give_columns_to_keys(select: exp.Select, keys: Sequence[exp.Expr], resolution: Resolution) -> None:
    """Call this last for a SELECT, with the values of its GROUP BY. Keys that no subquery uses stay as they are."""
    for key in keys:
        if not _needs_own_column(key, keys):
            continue
        clauses = [clause for clause in select.iter_expressions() if clause.arg_key not in _BEFORE_GROUPS]
        uses = [node for clause in clauses for node in find_all(clause, type(key)) if node == key]
        if all(use.parent_select is select for use in uses):
            continue
        alias = resolution.new_alias("<grouped>")
        query = exp.Select(expressions=[exp.Alias(this=key.copy(), alias=identifier(_KEY))])
        lateral = exp.Lateral(this=exp.Subquery(this=query), alias=exp.TableAlias(this=identifier(alias)))
        select.append("joins", exp.Join(this=lateral))
        for use in uses:
            use.replace(qualified(alias, _KEY))


def _needs_own_column(key: exp.Expr, keys: Sequence[exp.Expr]) -> bool:
    """True if a key is computed from one row, and from a column that is no key itself."""
    if all(column in keys for column in find_all(key, exp.Column)) or has_random_part(key):
        return False
    return not any(isinstance(part, exp.Query | exp.Window) or is_aggregate(part) for part in nodes_in(key))
