"""Lets DuckDB see that a name is grouped if it stands for an expression: an alias, or a merged column of USING."""

from collections.abc import Sequence

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.function_kinds import has_random_part, is_aggregate
from iotdb_cluster.apps.standard_sql.engine.resolution.namespaces import DECIDING_COUNT
from iotdb_cluster.apps.standard_sql.engine.resolution.scopes import Resolution
from iotdb_cluster.apps.standard_sql.engine.templates import find_all, has_only, identifier, nodes_in, qualified

_BEFORE_GROUPS = ("with_", "from_", "joins", "where")
_SEVERAL_GROUPINGS = (exp.Rollup, exp.Cube, exp.GroupingSets)
_KEY = "key"


def add_equal_keys(select: exp.Select, keys: Sequence[exp.Expr]) -> None:
    """Add the other form of a column merged by USING to GROUP BY, where the query needs both forms.

    If the two sides may differ in type, the merged column is written as `coalesce(a.x, b.x)` to get the wider type.
    That has the same value as the plain `a.x`, so the groups stay the same. `keys` are the expressions of the GROUP
    BY. A GROUP BY with ALL, ROLLUP, CUBE or GROUPING SETS stays as it is."""
    group = select.args.get("group")
    if group is None or not has_only(group, "expressions") or find_all(group, *_SEVERAL_GROUPINGS):
        return
    items = [item.unalias() for item in select.expressions]
    merges = [node for clause in _after_groups(select) for node in find_all(clause, exp.Coalesce)]
    for merge in dict.fromkeys(node for node in merges if node.meta_get(DECIDING_COUNT) == 1):
        if merge.this in keys and merge not in keys:
            group.append("expressions", merge.copy())
        elif merge in keys and merge.this in items and merge.this not in keys:
            group.append("expressions", merge.this.copy())


def give_columns_to_keys(select: exp.Select, keys: Sequence[exp.Expr], resolution: Resolution) -> None:
    """Turn each computed GROUP BY key that a subquery uses into a column of a LATERAL join.

    In a subquery, DuckDB recognizes a grouped column, but not a grouped expression. Call this last for a SELECT, with
    the expressions of its GROUP BY.
    """
    for key in keys:
        if not _needs_own_column(key, keys):
            continue
        uses = [node for clause in _after_groups(select) for node in find_all(clause, type(key)) if node == key]
        if all(use.parent_select is select for use in uses):
            continue
        alias = resolution.new_alias("<grouped>")
        query = exp.Select(expressions=[exp.Alias(this=key.copy(), alias=identifier(_KEY))])
        lateral = exp.Lateral(this=exp.Subquery(this=query), alias=exp.TableAlias(this=identifier(alias)))
        select.append("joins", exp.Join(this=lateral))
        for use in uses:
            use.replace(qualified(alias, _KEY))


def _after_groups(select: exp.Select) -> list[exp.Expr]:
    """Return the GROUP BY clause and the clauses that see its groups."""
    return [clause for clause in select.iter_expressions() if clause.arg_key not in _BEFORE_GROUPS]


def _needs_own_column(key: exp.Expr, keys: Sequence[exp.Expr]) -> bool:
    """Tell whether a GROUP BY key is an expression that is computed from one row, and uses a column that is not itself
    a GROUP BY key."""
    if all(column in keys for column in find_all(key, exp.Column)) or has_random_part(key):
        return False
    return not any(isinstance(part, exp.Query | exp.Window) or is_aggregate(part) for part in nodes_in(key))
