"""Comparisons with rows and arrays, names of columns, and FETCH."""

from sqlglot import exp

from iotdb_cluster.standard_sql.engine.meanings.array_literals import array_of
from iotdb_cluster.standard_sql.engine.meanings.rules import Rules, unsupported
from iotdb_cluster.standard_sql.engine.templates import filled, without_parentheses
from iotdb_cluster.standard_sql.errors import PgError, SqlState


def _equality(node: exp.EQ | exp.NEQ) -> exp.Expr:
    is_equal = isinstance(node, exp.EQ)
    left, right = node.this, node.expression
    if isinstance(left, exp.Tuple) and isinstance(right, exp.Tuple):
        test = _equal_rows(left, right)
    elif isinstance(right, exp.Any if is_equal else exp.All) and without_parentheses(right.this).is_string:
        test = _is_element(left, without_parentheses(right.this).name)
    else:
        return node
    return test if is_equal else exp.paren(exp.Not(this=test), copy=False)


def _is_element(value: exp.Expr, array: str) -> exp.Expr:
    """`= ANY('{1,2}')`. In a list after IN, the strings take the type of the value."""
    elements = array_of(array).expressions
    return exp.paren(exp.In(this=value, expressions=elements) if elements else exp.false(), copy=False)


def _equal_rows(left: exp.Expr, right: exp.Expr) -> exp.Expr:
    """`(a, b) = (c, d)`. In a row, DuckDB takes null for a value that equals itself."""
    if len(left.expressions) != len(right.expressions):
        raise PgError(SqlState.SYNTAX_ERROR, "unequal number of entries in row expressions")
    pairs = zip(left.expressions, right.expressions, strict=True)
    return exp.paren(exp.and_(*[filled("_0 = _1", *pair) for pair in pairs]), copy=False)


def _fetch(node: exp.Fetch) -> exp.Expr:
    options = node.args.get("limit_options")
    if options is not None and (options.args.get("with_ties") or options.args.get("percent")):
        raise unsupported("FETCH takes only a number of rows: for ties, use rank() OVER (ORDER BY ...)")
    return node


def _column(node: exp.Column) -> exp.Expr:
    """`works.press.time`. A table keeps its name as an alias, which has no schema."""
    node.set("db", None)
    node.set("catalog", None)
    return node


RULES = Rules(
    nodes={exp.EQ: _equality, exp.NEQ: _equality, exp.Fetch: _fetch, exp.Column: _column},
)
