"""Rewrite rules for comparisons with rows and arrays, and for FETCH."""

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.array_literals import array_of
from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import Types
from iotdb_cluster.apps.standard_sql.engine.meanings.places import COMPARISONS
from iotdb_cluster.apps.standard_sql.engine.meanings.rules import Rules, unsupported
from iotdb_cluster.apps.standard_sql.engine.meanings.type_names import BOOLEAN, decimals_of, is_inexact
from iotdb_cluster.apps.standard_sql.engine.meanings.value_texts import text_of
from iotdb_cluster.apps.standard_sql.engine.relations import is_recursion
from iotdb_cluster.apps.standard_sql.engine.templates import call, cast, filled, function_name, without_parentheses
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState

ROW_TEXT = "text_of_row"
"""The name of our function that formats its arguments as PostgreSQL formats a row: `(1,"a b",)`."""

_MACROS = r"""
    CREATE MACRO pg_row_member(s) AS CASE WHEN s = '' OR regexp_matches(s, '[",()\\\s]')
        THEN '"' || regexp_replace(s, '(["\\])', '\1\1', 'g') || '"' ELSE s END;
"""


def is_row(node: exp.Expr) -> bool:
    """Tell whether a node is a row constructor such as `(a, b)`.

    IS NULL tests the members of such a row, but not those of a column that holds a row.
    """
    return isinstance(node, exp.Tuple) or function_name(node) == "row"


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
    """Translate `= ANY('{1,2}')` to a list after IN, where the strings take the type of the value."""
    elements = array_of(array).expressions
    return exp.paren(exp.In(this=value, expressions=elements) if elements else exp.false(), copy=False)


def _equal_rows(left: exp.Expr, right: exp.Expr) -> exp.Expr:
    """Translate `(a, b) = (c, d)` to one comparison per pair. Inside a row, DuckDB would treat two nulls as equal."""
    pairs = _pairs_of(left, right)
    return exp.paren(exp.and_(*[filled("_0 = _1", *pair) for pair in pairs]), copy=False)


def _ordering(node: exp.Expr) -> exp.Expr:
    """Translate `(a, b) < (c, d)`, in which the first pair that differs or has a null decides.

    DuckDB would treat null as the greatest value.
    """
    if not isinstance(node.this, exp.Tuple) or not isinstance(node.expression, exp.Tuple):
        return node
    *earlier, last = _pairs_of(node.this, node.expression)
    strict = "<" if isinstance(node, exp.LT | exp.LTE) else ">"
    test = filled(f"_0 {strict}= _1" if isinstance(node, exp.LTE | exp.GTE) else f"_0 {strict} _1", *last)
    for pair in reversed(earlier):
        test = filled(f"_0 {strict} _1 OR (_0 = _1 AND _2)", *pair, test)
    return test


def _pairs_of(left: exp.Expr, right: exp.Expr) -> list[tuple[exp.Expr, exp.Expr]]:
    if len(left.expressions) != len(right.expressions) or not left.expressions:
        raise PgError(SqlState.SYNTAX_ERROR, "unequal number of entries in row expressions")
    return list(zip(left.expressions, right.expressions, strict=True))


def _compared_row(node: exp.Expr, _: Types) -> exp.Expr:
    """Rewrite a compared `ROW(a, b)` or `((a, b))` as `(a, b)`, so that the comparison rules see only one spelling."""
    row = without_parentheses(node)
    is_compared = isinstance(node.parent, (*COMPARISONS, exp.In))
    if is_compared and is_row(row) and len(row.expressions) > 1:
        return exp.Tuple(expressions=row.expressions)
    return node


def _null_test(node: exp.Is) -> exp.Expr:
    """Translate IS [NOT] NULL for a row. A row is null if all its values are, and is not null if none of them is."""
    row = without_parentheses(node.this)
    if not isinstance(node.expression, exp.Null) or not is_row(row):
        return node
    template = "_0 IS NOT NULL" if node.args.get("negate") else "_0 IS NULL"
    return exp.paren(exp.and_(exp.true(), *[filled(template, value) for value in row.expressions]), copy=False)


def _row_text(node: exp.Anonymous, types: Types) -> exp.Expr:
    parts: list[exp.Expr] = []
    for value in node.expressions:
        kind = types.of(value)
        text = filled("left(CAST(_0 AS TEXT), 1)", value) if kind == BOOLEAN else cast(text_of(value, kind), "TEXT")
        parts += [exp.Literal.string("," if parts else "("), call("pg_row_member", text)]
    return call("concat", *parts, exp.Literal.string(")"))


def _recursion(node: exp.Union, types: Types) -> exp.Expr:
    """Refuse a recursive query whose steps have more decimal places than its first row.

    DuckDB would round the values of each step to the type of the first row.
    """
    if is_recursion(node):
        for first, later in zip(types.outputs(node.this), types.outputs(node.expression), strict=False):
            kept, needed = decimals_of(types.of_output(first)), decimals_of(types.of_output(later))
            if kept is not None and needed is not None and needed > kept:
                raise unsupported("a recursive query adds decimals to a value: cast its start to double precision")
    return node


def _fetch(node: exp.Fetch) -> exp.Expr:
    options = node.args.get("limit_options")
    if options is not None and (options.args.get("with_ties") or options.args.get("percent")):
        raise unsupported("FETCH takes only a number of rows: for ties, use rank() OVER (ORDER BY ...)")
    return node


def _row_count(node: exp.Limit | exp.Offset, types: Types) -> exp.Expr:
    """Round the count of a LIMIT or OFFSET if it is a double that stands in for a numeric. A half is rounded up, as in
    a cast of a numeric."""
    if node.expression is not None and is_inexact(types.of(node.expression)):
        node.set("expression", call("round", node.expression))
    return node


def _json_aggregate(node: exp.JSONArrayAgg) -> exp.Expr:
    """Refuse `json_agg`. sqlglot renames it, so DuckDB's error would show a name that the user has not written."""
    raise PgError(SqlState.UNDEFINED_FUNCTION, "function json_agg does not exist: use to_json(array_agg(value))")


def _position_in_array(node: exp.ArrayPosition) -> exp.Expr:
    if node.args.get("zero_based") is not None:
        # sqlglot takes the third argument for an option of another dialect.
        raise unsupported("array_position takes no start: search a slice, such as a[3:]")
    return node


RULES = Rules(
    nodes={
        exp.EQ: _equality,
        exp.NEQ: _equality,
        **dict.fromkeys((exp.LT, exp.LTE, exp.GT, exp.GTE), _ordering),
        exp.ArrayPosition: _position_in_array,
        exp.Fetch: _fetch,
        exp.Is: _null_test,
        exp.JSONArrayAgg: _json_aggregate,
    },
    typed={
        exp.Union: _recursion,
        exp.Limit: _row_count,
        exp.Offset: _row_count,
        ROW_TEXT: _row_text,
        "row": _compared_row,
        exp.Paren: _compared_row,
    },
    macros=_MACROS,
)
