"""Looks up facts in a resolved tree: the relation that a column names, and the columns of a relation.

Nothing here decides what a name means. The answers follow the tree while rules change it.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.type_names import BIGINT, name_of
from iotdb_cluster.apps.standard_sql.engine.relations import (
    cte_of,
    holds_relations,
    is_recursion,
    parts_of,
    table_function_of,
)

Schemas = Callable[[exp.Table], pa.Schema | None]
"""A function that returns the columns of a table which the query does not define itself."""


class Output(NamedTuple):
    """A column of a table or a query."""

    name: str
    origin: str | Callable[[], Sequence[exp.Expr]]
    """The column's type, or a function that returns the expressions which give its values.

    Rules replace these expressions, so they are looked up late.
    """
    item: exp.Expr | None = None
    """The expression in the SELECT list that computes the column.

    It is None for a table, and also for a UNION, where several expressions give the values, and for a WITH query, which
    may have several readers."""


def relation_named_by(column: exp.Column) -> exp.Expr | None:
    """Return the table, subquery or function in FROM that a column names, or None if the name is left to DuckDB."""
    alias = column.table
    select = column.parent_select if alias else None
    while select is not None:
        for clause in filter(None, [select.args.get("from_"), *(select.args.get("joins") or ())]):
            for relation in _with_joined(clause.this):
                if relation.alias_or_name == alias:
                    return relation
        select = select.parent_select
    return None


def outputs_of(node: exp.Expr, schemas: Schemas) -> list[Output]:
    """Return the columns of a relation or a query, under the names that its alias gives them.

    The list is empty if they are unknown.
    """
    outputs = _before_alias(node, schemas)
    renamed = [output._replace(name=name) for name, output in zip(node.alias_column_names, outputs, strict=False)]
    return renamed + outputs[len(renamed) :]


def values_of(output: Output) -> Sequence[exp.Expr]:
    """Return expressions that together determine the type of a column."""
    if isinstance(output.origin, str):
        return [exp.Cast(this=exp.Null(), to=exp.DataType.build(output.origin, dialect="duckdb"))]
    return output.origin()


def _with_joined(relation: exp.Expr) -> Iterator[exp.Expr]:
    """Yield a relation or, for a join in parentheses, all the relations in it."""
    if holds_relations(relation):
        yield from _with_joined(relation.this)
    else:
        yield relation
    for join in relation.args.get("joins") or ():
        yield from _with_joined(join.this)


def _before_alias(node: exp.Expr, schemas: Schemas) -> list[Output]:
    if isinstance(node, exp.Select):
        has_star = any(isinstance(item, exp.Star | exp.Column) and item.is_star for item in node.expressions)
        return [] if has_star else list(map(_selected, node.expressions))
    if isinstance(node, exp.SetOperation):
        parts = [outputs_of(part, schemas) for part in ([node.this] if is_recursion(node) else parts_of(node))]
        return [Output(each[0].name, _united(each)) for each in zip(*parts, strict=False)]
    if isinstance(node, exp.Values):
        return [_of_values(node, at) for at in range(len(node.expressions[0].expressions))]
    if (function := table_function_of(node)) is not None:
        is_numbered = node.args.get("ordinality") or function.args.get("offset")
        return [Output("", lambda: _values_of_function(node)), *([Output("", BIGINT)] if is_numbered else [])]
    if not isinstance(node, exp.Table) or not isinstance(node.this, exp.Identifier):
        return outputs_of(node.this, schemas) if isinstance(node.this, exp.Query | exp.Values) else []
    if (cte := cte_of(node)) is not None:
        return [Output(output.name, output.origin) for output in outputs_of(cte, schemas)]
    return [Output(field.name, name_of(field.type)) for field in schemas(node) or ()]


def _selected(item: exp.Expr) -> Output:
    if isinstance(item, exp.Alias):
        return Output(item.alias, lambda: [item.this], item.this)
    return Output(item.name, lambda: [item], item)


def _of_values(node: exp.Values, at: int) -> Output:
    return Output(
        f"column{at + 1}", lambda: [cell for row in node.expressions for cell in row.expressions[at : at + 1]]
    )


def _united(outputs: Sequence[Output]) -> Callable[[], list[exp.Expr]]:
    return lambda: [value for output in outputs for value in values_of(output)]


def _values_of_function(node: exp.Expr) -> list[exp.Expr]:
    function = node if isinstance(node, exp.Unnest) else node.this
    if isinstance(function, exp.GenerateSeries):
        return [function.args["start"], function.args["end"]]
    if isinstance(function, exp.Unnest | exp.Explode):
        return [exp.Anonymous(this="unnest", expressions=[next(function.iter_expressions()).copy()])]
    return [function]
