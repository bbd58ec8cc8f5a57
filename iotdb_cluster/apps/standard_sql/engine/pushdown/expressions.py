"""Questions about expressions that several rules of the pushdown ask."""

from contextlib import closing
from functools import cache

import duckdb
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.rules import string_in
from iotdb_cluster.apps.standard_sql.engine.tables import Table
from iotdb_cluster.apps.standard_sql.engine.templates import column, function_name, without_parentheses
from iotdb_cluster.apps.standard_sql.engine.zones import known_zone

_TRANSLATED_FUNCTIONS = frozenset(
    {"date_bin", "date_part", "date_trunc", "time_bucket", "to_char", "to_date", "to_timestamp", "timezone"}
    | {"make_date", "make_timestamptz", "epoch_ms", "btrim", "make_interval", "substr", "unhex"}
)
"""These are pure, too. DuckDB lacks them, or they are so usual that they should not wait for its list."""

_PURE_IN_DUCKDB = """
    SELECT function_name, len(parameters) FROM duckdb_functions() WHERE function_name NOT IN (
        SELECT function_name FROM duckdb_functions() WHERE function_type <> 'scalar' OR stability = 'VOLATILE'
    )
    GROUP BY ALL HAVING bool_and(stability = 'CONSISTENT')
"""

_RANDOM = (exp.Rand, exp.Randn, exp.Randstr, exp.Normal, exp.Uniform, exp.Uuid, exp.TableSample)
_OF_THE_CLOCK = (
    exp.CurrentDatetime,
    exp.CurrentTime,
    exp.CurrentTimestampLTZ,
    exp.Localtime,
    exp.UtcDate,
    exp.UtcTime,
    exp.UtcTimestamp,
)
"""Unlike `now()`, these stay in the tree. They must not count as constants, whose values a connection keeps."""
_CHANGING = (*_RANDOM, *_OF_THE_CLOCK)
_OF_MANY_ROWS = (exp.Query, exp.UDTF, exp.GenerateSeries, exp.Explode, exp.List)
"""`list(x)` is an aggregate in DuckDB, but not for sqlglot."""
_OF_UNNAMED_COLUMNS = (exp.Columns, exp.PositionalColumn, exp.Lambda)
_OPAQUE = (*_CHANGING, *_OF_MANY_ROWS, *_OF_UNNAMED_COLUMNS)
_NOT_SCALAR = (*_OPAQUE, exp.AggFunc, exp.Window)
_SEVERAL_GROUPINGS = (exp.Rollup, exp.Cube, exp.GroupingSets)
_NOT_CONSTANT = (*_NOT_SCALAR, exp.Column, exp.Star)


def conjuncts(condition: exp.Expr | None) -> list[exp.Expr]:
    """The parts of a condition that AND joins."""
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
    """The conditions are moved, and not copied, so the nodes of their tables stay in the tree."""
    enclosed = [exp.Paren(this=each) for each in conditions]
    select.set("where", exp.Where(this=exp.and_(*enclosed, copy=False)) if enclosed else None)


def set_on(join: exp.Expr, conditions: list[exp.Expr]) -> None:
    enclosed = [exp.Paren(this=each) for each in conditions]
    join.set("on", exp.and_(*enclosed, copy=False) if enclosed else exp.true())


def joins_of(select: exp.Select) -> list[exp.Join]:
    joins: list[exp.Join] = select.args.get("joins") or []
    return joins


def relations_of(select: exp.Select) -> list[exp.Expr]:
    """The tables, subqueries and functions in FROM and after JOIN, in their order."""
    return [clause.this for clause in (select.args.get("from_"), *joins_of(select)) if clause is not None]


def is_comma(clause: exp.Expr) -> bool:
    return isinstance(clause, exp.Join) and has_only(clause, "this")


def left_side_of(join: exp.Join, select: exp.Select) -> list[exp.Expr]:
    """The relations that ON and USING join with the right one. A comma binds less, so they begin after the last one."""
    earlier = joins_of(select)[: join.index or 0]
    start = max((number for number, each in enumerate(earlier, 1) if is_comma(each)), default=0)
    return relations_of(select)[start : len(earlier) + 1]


def using_names(clause: exp.Expr) -> list[str]:
    """The names after USING, in lower case."""
    return [name.name.lower() for name in clause.args.get("using") or ()]


def is_repeatable(node: exp.Expr) -> bool:
    """True if an expression or a query has no function that is random or unknown."""
    return _lacks(node, _CHANGING)


def is_transparent(node: exp.Expr) -> bool:
    """True if the expression has no subquery, and no function that is random, unknown or returns rows."""
    return _lacks(node, _OPAQUE)


def is_scalar(node: exp.Expr) -> bool:
    """True if the value of an expression depends only on the columns of one row."""
    return _lacks(node, _NOT_SCALAR)


def is_constant(node: exp.Expr) -> bool:
    return _lacks(node, _NOT_CONSTANT)


def _lacks(node: exp.Expr, kinds: tuple[type[exp.Expr], ...]) -> bool:
    for part in node.walk():
        if isinstance(part, kinds) or (isinstance(part, exp.Anonymous) and not _is_pure(part)):
            return False
    return True


def _is_pure(function: exp.Anonymous) -> bool:
    """True if a function that sqlglot does not know is scalar, and gives the same result for the same arguments."""
    name = function_name(function)
    return name in _TRANSLATED_FUNCTIONS or (name, len(function.expressions)) in _pure_functions()


@cache
def _pure_functions() -> frozenset[tuple[str, int]]:
    """DuckDB's own, each with its number of arguments. A macro may hide an aggregate, so none is among them."""
    with closing(duckdb.connect(config={"threads": 1, "enable_external_access": False})) as connection:
        return frozenset(connection.execute(_PURE_IN_DUCKDB).fetchall())


def is_about_keys(node: exp.Expr, table: Table) -> bool:
    """True if an expression has columns, and its value is the same for all rows of a device."""
    names = [table.column_named(each.name) for each in node.find_all(exp.Column)]
    return bool(names) and all(name in table.keys for name in names) and is_scalar(node)


def column_in(node: exp.Expr | None, table: Table) -> str | None:
    """The listed name, if an expression is just a column of the table."""
    node = None if node is None else without_parentheses(node)
    return table.column_named(node.name) if isinstance(node, exp.Column) else None


def unqualified(node: exp.Expr) -> exp.Expr:
    """A copy whose columns do not name their table."""
    return node.transform(lambda part: column(part.name) if isinstance(part, exp.Column) else part)


def qualified(relation: str, name: str) -> exp.Column:
    return exp.Column(this=exp.to_identifier(name, quoted=True), table=exp.to_identifier(relation, quoted=True))


def field_of(node: exp.Expr) -> str | None:
    """The field that `extract` or `date_part` takes."""
    if isinstance(node, exp.Extract):
        return node.name.lower()
    if function_name(node) == "date_part" and len(node.expressions) == 2:
        return (string_in(node.expressions[0]) or "").lower()
    return None


def zone_in(node: exp.Expr) -> str | None:
    """The zone that a constant names, if it is a known one."""
    return known_zone(string_in(node) or "")


def is_plain_star(item: exp.Expr) -> bool:
    """True for `*` and `name.*`, without DuckDB's EXCLUDE or REPLACE."""
    star = item.this if isinstance(item, exp.Column) else item
    return isinstance(star, exp.Star) and has_only(star)


def is_sort_key(node: exp.Expr) -> bool:
    """True for a whole item of the ORDER BY or DISTINCT ON of a SELECT. Those prefer the columns of the result."""
    while isinstance(node.parent, exp.Paren):
        node = node.parent
    clause = node.parent and node.parent.parent
    is_in_clause = isinstance(clause, exp.Order | exp.Distinct) and isinstance(clause.parent, exp.Select)
    return is_in_clause and isinstance(node.parent, exp.Ordered | exp.Tuple)


def sorts_by_selected(column: exp.Column) -> bool:
    """True if ORDER BY or DISTINCT ON means a column of the result by this name."""
    select = column.parent_select
    if select is None or column.table or not is_sort_key(column):
        return False
    return any(item.alias_or_name.lower() == column.name.lower() for item in select.expressions)


def sort_key(node: exp.Expr, select: exp.Select) -> exp.Expr | None:
    """The expression that ORDER BY or DISTINCT ON means by a position or an alias. None if that is not certain."""
    node = without_parentheses(node)
    items = select.expressions
    if isinstance(node, exp.Literal):
        is_position = node.is_int and 1 <= int(node.name) <= len(items)
        if not is_position or any(item.is_star for item in items[: int(node.name)]):
            return None
        return without_parentheses(items[int(node.name) - 1].unalias())
    if isinstance(node, exp.Column) and not node.table:
        # DuckDB's `* REPLACE (...)` can give the name to another value.
        if not all(has_only(star) for item in items if item.is_star for star in item.find_all(exp.Star)):
            return None
        named = [item for item in items if item.alias_or_name.lower() == node.name.lower()]
        if named:
            return without_parentheses(named[0].unalias()) if len(named) == 1 else None
    return node


def has_only(node: exp.Expr, *clauses: str) -> bool:
    """True if a node has no other clauses than these. So a clause that we do not know prevents a pushdown."""
    return all(key in clauses for key, value in node.args.items() if value)


def is_plain_relation(node: exp.Expr) -> bool:
    """True for a table or subquery in FROM that keeps its rows and the names of its columns."""
    return has_only(node, "this", "db", "catalog", "alias") and not node.alias_column_names


def clauses_of(select: exp.Select) -> list[exp.Expr]:
    """The parts of a SELECT that work on the rows of its FROM."""
    return [child for child in select.iter_expressions() if not isinstance(child, exp.From | exp.With)]


def has_plain_groups(select: exp.Select) -> bool:
    """False with ROLLUP and its kin, which put a row into several groups, and nulls in place of its keys."""
    group = select.args.get("group")
    return group is None or (has_only(group, "expressions") and group.find(*_SEVERAL_GROUPINGS) is None)


def has_independent_rows(select: exp.Select) -> bool:
    """True if each row of a SELECT is computed from one row or one group of its source, and from no others."""
    return has_plain_groups(select) and all(_lacks(clause, (*_OPAQUE, exp.Window)) for clause in clauses_of(select))
