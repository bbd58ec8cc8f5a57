"""Questions about expressions that several rules of the pushdown ask."""

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.tables import Table
from iotdb_cluster.apps.standard_sql.engine.templates import column, function_name, without_parentheses

_PURE_FUNCTIONS = frozenset(
    {"date_bin", "date_part", "date_trunc", "time_bucket", "to_char", "to_date", "to_timestamp", "timezone"}
    | {"make_date", "make_timestamptz", "epoch_ms", "btrim", "make_interval", "substr", "unhex"}
)
"""Of the functions that sqlglot does not know, these are scalar, and give the same result for the same arguments."""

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
        if isinstance(part, kinds) or (isinstance(part, exp.Anonymous) and function_name(part) not in _PURE_FUNCTIONS):
            return False
    return True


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
        named = [item for item in items if item.alias.lower() == node.name.lower()]
        if named:
            return without_parentheses(named[0].unalias()) if len(named) == 1 else None
    return node


def has_only(node: exp.Expr, *clauses: str) -> bool:
    """True if a node has no other clauses than these. So a clause that we do not know prevents a pushdown."""
    return all(key in clauses for key, value in node.args.items() if value)


def is_plain_relation(node: exp.Expr) -> bool:
    """True for a table or subquery in FROM that keeps its rows and the names of its columns."""
    return has_only(node, "this", "db", "catalog", "alias") and not node.alias_column_names


def only_reader_of(node: exp.Expr) -> exp.Select | None:
    """The SELECT that has this table or subquery, and nothing else, in its FROM."""
    select = node.parent.parent if isinstance(node.parent, exp.From) else None
    if isinstance(select, exp.Select) and not select.args.get("joins") and is_plain_relation(node):
        return select
    return None


def clauses_of(select: exp.Select) -> list[exp.Expr]:
    """The parts of a SELECT that work on the rows of its FROM."""
    return [child for child in select.iter_expressions() if not isinstance(child, exp.From | exp.With)]


def own_columns(node: exp.Expr, select: exp.Select) -> list[exp.Column]:
    """The columns in a clause of a SELECT of one table, without those that name a table of an outer query."""
    qualifiers = ("", select.args["from_"].this.alias_or_name.lower())
    return [each for each in node.find_all(exp.Column) if each.table.lower() in qualifiers]


def has_independent_rows(select: exp.Select) -> bool:
    """True if each row of a SELECT is computed from one row or one group of its source, and from no others."""
    group = select.args.get("group")
    if group is not None and not has_only(group, "expressions"):
        return False
    across_groups = (exp.Window, exp.Rollup, exp.Cube, exp.GroupingSets)
    return all(_lacks(clause, (*_OPAQUE, *across_groups)) for clause in clauses_of(select))
