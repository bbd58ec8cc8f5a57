"""Helpers with which several pushdown rules inspect and edit expressions."""

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.rules import string_in
from iotdb_cluster.apps.standard_sql.engine.pushdown.known_kinds import (
    AGGREGATED,
    CONSTANT,
    REPEATABLE,
    SCALAR,
    WINDOWED,
    consists_of,
)
from iotdb_cluster.apps.standard_sql.engine.tables import Table
from iotdb_cluster.apps.standard_sql.engine.templates import function_name, has_only, qualified, without_parentheses
from iotdb_cluster.apps.standard_sql.engine.zones import known_zone

_SEVERAL_GROUPINGS = (exp.Rollup, exp.Cube, exp.GroupingSets)


def conjuncts(condition: exp.Expr | None) -> list[exp.Expr]:
    """Return the parts of a condition that are joined by AND."""
    found = []
    pending = [] if condition is None else [condition]
    while pending:
        node = without_parentheses(pending.pop())
        if isinstance(node, exp.And):
            pending += [node.expression, node.this]
        else:
            found.append(node)
    return found


def where_of(select: exp.Select) -> list[exp.Expr]:
    where = select.args.get("where")
    return conjuncts(where.this if where else None)


def set_where(select: exp.Select, conditions: list[exp.Expr]) -> None:
    """Replace a SELECT's WHERE with the AND of these conditions.

    The conditions are moved rather than copied, because the pushdown refers to the tables in their subqueries by node
    identity."""
    enclosed = [exp.Paren(this=each) for each in conditions]
    select.set("where", exp.Where(this=exp.and_(*enclosed, copy=False)) if enclosed else None)


def set_on(join: exp.Expr, conditions: list[exp.Expr]) -> None:
    enclosed = [exp.Paren(this=each) for each in conditions]
    join.set("on", exp.and_(*enclosed, copy=False) if enclosed else exp.true())


def joins_of(select: exp.Select) -> list[exp.Join]:
    joins: list[exp.Join] = select.args.get("joins") or []
    return joins


def relations_of(select: exp.Select) -> list[exp.Expr]:
    """Return the tables, subqueries and functions in FROM and after JOIN, in order."""
    return [clause.this for clause in (select.args.get("from_"), *joins_of(select)) if clause is not None]


def is_repeatable(node: exp.Expr) -> bool:
    """Tell whether an expression or a query is free of random and unknown functions."""
    return consists_of(node, REPEATABLE)


def is_transparent(node: exp.Expr) -> bool:
    """Tell whether an expression has no subquery, and no function that is random, unknown or returns rows."""
    return consists_of(node, WINDOWED)


def is_scalar(node: exp.Expr) -> bool:
    """Tell whether the value of an expression depends only on the columns of one row."""
    return consists_of(node, SCALAR)


def is_constant(node: exp.Expr) -> bool:
    return consists_of(node, CONSTANT)


def is_about_keys(node: exp.Expr, table: Table) -> bool:
    """Tell whether an expression depends on key columns (tags and `device`) alone, so it has one value per device."""
    names = [table.column_named(each.name) for each in node.find_all(exp.Column)]
    return bool(names) and all(name in table.keys for name in names) and is_scalar(node)


def column_in(node: exp.Expr | None, table: Table) -> str | None:
    """Return the column's name as the table spells it if an expression is just a column of the table, or else None.
    The column's table qualifier is ignored."""
    node = None if node is None else without_parentheses(node)
    return table.column_named(node.name) if isinstance(node, exp.Column) else None


def moved_to(relation: str, node: exp.Expr) -> exp.Expr:
    """Return a copy of a scalar expression in which all columns belong to the relation with this alias."""
    return node.transform(lambda part: qualified(relation, part.name) if isinstance(part, exp.Column) else part)


def field_of(node: exp.Expr) -> str | None:
    """Return the name of the field that a call of `extract` or `date_part` extracts, or None for other nodes. The name
    is empty if `date_part` does not get it as a string constant."""
    if isinstance(node, exp.Extract):
        return node.name.lower()
    if function_name(node) == "date_part" and len(node.expressions) == 2:
        return (string_in(node.expressions[0]) or "").lower()
    return None


def zone_in(node: exp.Expr) -> str | None:
    """Return the time zone that a constant names, if it is a known one."""
    return known_zone(string_in(node) or "")


def sort_key(node: exp.Expr, select: exp.Select) -> exp.Expr | None:
    """Return the expression that a key of ORDER BY or DISTINCT ON means, or None if that is uncertain. A position, as
    in `ORDER BY 2`, gives the selected expression."""
    node = without_parentheses(node)
    items = select.expressions
    if not isinstance(node, exp.Literal):
        return node
    if not (node.is_int and 1 <= int(node.name) <= len(items)) or select.is_star:
        return None
    return without_parentheses(items[int(node.name) - 1].unalias())


def is_plain_relation(node: exp.Expr) -> bool:
    """Tell whether a table or subquery in FROM has no clause that changes its rows, such as TABLESAMPLE, and no alias
    that renames its columns."""
    return has_only(node, "this", "db", "catalog", "alias") and not node.alias_column_names


def clauses_of(select: exp.Select) -> list[exp.Expr]:
    """Return the clauses and selected expressions of a SELECT, except FROM and WITH. These work on the rows that FROM
    delivers."""
    return [child for child in select.iter_expressions() if not isinstance(child, exp.From | exp.With)]


def has_plain_groups(select: exp.Select) -> bool:
    """Tell whether a SELECT is free of ROLLUP, CUBE and GROUPING SETS.

    These put a row into several groups, with nulls in place of its keys.
    """
    group = select.args.get("group")
    return group is None or (has_only(group, "expressions") and group.find(*_SEVERAL_GROUPINGS) is None)


def has_independent_rows(select: exp.Select) -> bool:
    """Tell whether each row of a SELECT is computed from just one row or one group of its source."""
    return has_plain_groups(select) and all(consists_of(clause, AGGREGATED) for clause in clauses_of(select))
