"""Questions about expressions that several rules of the pushdown ask."""

from sqlglot import exp

from iotdb_cluster.standard_sql.engine.templates import function_name, without_parentheses

_PURE_FUNCTIONS = frozenset(
    {"date_bin", "date_part", "date_trunc", "time_bucket", "to_char", "to_date", "to_timestamp", "timezone"}
    | {"make_date", "make_timestamptz", "epoch_ms", "btrim", "make_interval", "substr", "unhex"}
)
"""Of the functions that sqlglot does not know, these are scalar, and give the same result for the same arguments."""

_CHANGING = (exp.Rand, exp.Randn, exp.Randstr, exp.Normal, exp.Uniform, exp.Uuid, exp.CurrentTime, exp.Localtime)
_OF_MANY_ROWS = (exp.Query, exp.UDTF, exp.GenerateSeries, exp.Explode, exp.List)
"""`list(x)` is an aggregate in DuckDB, but not for sqlglot."""
_OF_UNNAMED_COLUMNS = (exp.Columns, exp.PositionalColumn, exp.Lambda)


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


def is_transparent(node: exp.Expr) -> bool:
    """True if the expression has no subquery, and no function that is random, unknown or returns rows."""
    for part in node.walk():
        if isinstance(part, (*_CHANGING, *_OF_MANY_ROWS, *_OF_UNNAMED_COLUMNS)):
            return False
        if isinstance(part, exp.Anonymous) and function_name(part) not in _PURE_FUNCTIONS:
            return False
    return True


def is_scalar(node: exp.Expr) -> bool:
    """True if the value of an expression depends only on the columns of one row."""
    return is_transparent(node) and node.find(exp.AggFunc, exp.Window) is None


def is_constant(node: exp.Expr) -> bool:
    return is_scalar(node) and node.find(exp.Column, exp.Star) is None


def has_only(node: exp.Expr, *clauses: str) -> bool:
    """True if a node has no other clauses than these. So a clause that we do not know prevents a pushdown."""
    return all(key in clauses for key, value in node.args.items() if value)


def is_plain_relation(node: exp.Expr) -> bool:
    """True for a table or subquery in FROM that keeps its rows and the names of its columns."""
    return has_only(node, "this", "db", "catalog", "alias") and not node.alias_column_names


def only_reader_of(node: exp.Table) -> exp.Select | None:
    """The SELECT that has this table, and nothing else, in its FROM."""
    select = node.parent.parent if isinstance(node.parent, exp.From) else None
    if isinstance(select, exp.Select) and not select.args.get("joins") and is_plain_relation(node):
        return select
    return None


def clauses_of(select: exp.Select) -> list[exp.Expr]:
    """The parts of a SELECT that work on the rows of its FROM."""
    return [child for child in select.iter_expressions() if not isinstance(child, exp.From | exp.With)]
