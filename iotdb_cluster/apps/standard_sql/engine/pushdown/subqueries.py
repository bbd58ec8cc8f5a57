"""Replaces a subquery such as `(SELECT max(time) FROM pump)` by its value, so that a scan can apply its condition.

The nodes can apply a comparison with a constant exactly, so aggregates and limits can then be pushed down too. The
module `partners` handles the other subqueries."""

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.casts import INEXACT_TYPE
from iotdb_cluster.apps.standard_sql.engine.meanings.type_names import name_of
from iotdb_cluster.apps.standard_sql.engine.pushdown.bindings import Bindings
from iotdb_cluster.apps.standard_sql.engine.pushdown.comparisons import has_cast_to_real
from iotdb_cluster.apps.standard_sql.engine.pushdown.early_queries import Runner, run_first
from iotdb_cluster.apps.standard_sql.engine.statement import INEXACT_MARK
from iotdb_cluster.apps.standard_sql.engine.templates import cast, find_all, has_only

_LIST_MAX_LENGTH = 1_000
_STRING_MAX_LENGTH = 1_000

_COMPARISONS = (exp.EQ, exp.GT, exp.GTE, exp.LT, exp.LTE, exp.Between)
_OF_ONE_VALUE = (exp.Paren, exp.Add, exp.Sub, exp.Mul, exp.Div, exp.Cast, exp.Coalesce, exp.Anonymous)


def replace_subqueries(tree: exp.Expr, bindings: Bindings, runner: Runner) -> None:
    """Run in advance the subqueries that WHERE compares with columns, and replace them with constants where possible.

    A subquery stays if, for example, it is correlated, has too many values, is compared with `<>`, or stands under OR
    or NOT. Inner subqueries come first, so an outer one already has their values."""
    for node in reversed(find_all(tree, exp.Subquery)):
        if not has_only(node, "this") or node.root() is not tree:
            continue
        condition = node.parent
        if isinstance(condition, exp.In) and node.arg_key == "query":
            # In WHERE, a list with only null has the effect of an empty one.
            is_list = isinstance(condition.this, exp.Column) and _is_required(condition)
            if is_list and (constants := _values_of(node, _LIST_MAX_LENGTH, bindings, runner)) is not None:
                condition.set("query", None)
                condition.set("expressions", constants)
        elif _is_compared(node) and (constants := _values_of(node, 1, bindings, runner)) is not None:
            node.replace(constants[0])


def _values_of(node: exp.Subquery, most: int, bindings: Bindings, runner: Runner) -> list[exp.Expr] | None:
    rows = run_first(node.this.copy(), node, most, bindings, runner) if bindings.is_self_contained(node) else None
    return None if rows is None or _mixes_real_and_integer(node, rows.schema, bindings) else constants_of(rows)


def _mixes_real_and_integer(node: exp.Subquery, result: pa.Schema, bindings: Bindings) -> bool:
    """Tell whether the comparison around a subquery may involve both a `real` and an integer.

    With a subquery, the two are compared as doubles. With a constant in its place, the integer would be rounded.
    """
    condition = node.find_ancestor(exp.In, *_COMPARISONS)
    assert condition is not None
    columns = [each for each in condition.find_all(exp.Column) if each.parent_select is condition.parent_select]
    column_types = [bindings.type_of(each) for each in columns]
    kinds = [*result.types, *[kind for kind in column_types if kind is not None]]
    has_real = pa.float32() in kinds or has_cast_to_real(condition)
    has_integer = any(map(pa.types.is_integer, kinds))
    # A column of an unknown type may be the other one of the two.
    return (has_real or has_integer) if None in column_types else (has_real and has_integer)


def _is_compared(node: exp.Subquery) -> bool:
    """Tell whether a condition of WHERE compares an expression of columns with an expression of this subquery.

    Only `=`, `<`, `<=`, `>`, `>=` and BETWEEN count, and only if nothing but AND joins them to the rest of WHERE."""
    operand: exp.Expr = node
    while isinstance(operand.parent, _OF_ONE_VALUE):
        operand = operand.parent
    if not isinstance(operand.parent, _COMPARISONS) or not _is_required(operand.parent):
        return False
    return any(each.find(exp.Column) for each in operand.parent.iter_expressions() if each is not operand)


def _is_required(condition: exp.Expr) -> bool:
    clause = condition.parent
    while isinstance(clause, exp.And | exp.Paren):
        clause = clause.parent
    return isinstance(clause, exp.Where)


def constants_of(rows: pa.Table) -> list[exp.Expr] | None:
    """Return the distinct non-null values of a one-column result as constants, or None if they cannot be written as
    such.

    An empty result gives one null.
    """
    if rows.num_columns != 1 or not _can_be_constant(rows.schema.types[0]):
        return None
    values = rows.column(0)
    try:
        texts = [str(each) for each in values.drop_null().unique().to_pylist()]
    except OverflowError, ValueError:
        # Python has no infinite times, and only years of four digits.
        return None
    if any("\0" in text or len(text) > _STRING_MAX_LENGTH for text in texts):
        return None
    literals: list[exp.Expr] = [exp.Literal.string(text) for text in texts]
    if rows.field(0).metadata == INEXACT_MARK:
        return [exp.Cast(this=each, to=exp.DataType(this=INEXACT_TYPE)) for each in literals or [exp.Null()]]
    return [cast(each, name_of(values.type)) for each in literals or [exp.Null()]]


def _can_be_constant(kind: pa.DataType) -> bool:
    """Tell whether this is one of the types whose values `constants_of` tries to write as strings with a cast."""
    is_number = pa.types.is_integer(kind) or pa.types.is_floating(kind)
    return is_number or pa.types.is_timestamp(kind) or kind in (pa.date32(), pa.string())
