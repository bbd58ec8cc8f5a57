"""Turns a condition on measurement columns (fields) into tests that the nodes apply, and by which they skip parts of
files."""

import math
import re
from collections.abc import Sequence
from decimal import Decimal

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.type_names import name_of
from iotdb_cluster.apps.standard_sql.engine.pushdown.comparisons import NEGATED, Comparison, comparison_in
from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import column_in
from iotdb_cluster.apps.standard_sql.engine.statement import Statement
from iotdb_cluster.apps.standard_sql.engine.tables import Field, Table
from iotdb_cluster.apps.standard_sql.engine.templates import cast, without_parentheses
from iotdb_cluster.columns.mixed_numbers import is_same_as_float
from iotdb_cluster.types.devices import SCAN_MAX_TESTS, Condition, MeasurementTest
from iotdb_cluster.types.filters import CompareOp
from iotdb_cluster.types.schema import DataType

Constant = bool | int | float | bytes

_SHORT_NUMBER = re.compile(r"(?=.{1,15}\Z)[0-9]+(\.[0-9]+)?")
"""Matches the numbers that DuckDB converts to a double without rounding twice."""
_EXACT_IN_ANY_TYPE = 2**24
"""The bound below which integers are exact in every numeric type.

DuckDB converts an integer to a real or a double to compare it with one, and so may round a larger integer. The nodes do
not.
"""
_STRING_MAX_LENGTH = 1_000


def tests_for(node: exp.Expr, table: Table, statement: Statement, *, is_negated: bool = False) -> Condition | None:
    """Translate a condition on measurement values into tests that the cluster's nodes apply. A row passes the tests
    exactly if the condition is true (or false, with `is_negated`).

    Returns None if there are no such tests.
    """
    node = without_parentheses(node)
    if isinstance(node, exp.Not):
        return tests_for(node.this, table, statement, is_negated=not is_negated)
    if isinstance(node, exp.And | exp.Or):
        parts = [tests_for(each, table, statement, is_negated=is_negated) for each in node.flatten(unnest=False)]
        return _combined(parts, is_choice=isinstance(node, exp.Or) != is_negated)
    if isinstance(node, exp.Is):
        return _of_is(node, table, is_negated=is_negated != bool(node.args.get("negate")))
    if (field := _field_in(node, table)) is not None:
        return _of_truth(field, truth=not is_negated)
    comparison = comparison_in(node)
    return comparison and _of_comparison(comparison, table, statement, is_negated=is_negated)


def count_tests(condition: Condition) -> int:
    return sum(map(len, condition))


def _combined(parts: Sequence[Condition | None], *, is_choice: bool) -> Condition | None:
    """Join conditions with OR if `is_choice`, or else with AND.

    Returns None if one is None or the result is too big.
    """
    combined: Condition = ((),) if is_choice else ()
    for part in parts:
        if part is None or (is_choice and len(combined) * len(part) > SCAN_MAX_TESTS):
            return None
        combined = tuple(left + right for left in combined for right in part) if is_choice else combined + part
        if count_tests(combined) > SCAN_MAX_TESTS:
            return None
    return combined


def _field_in(node: exp.Expr, table: Table) -> Field | None:
    """Return the measurement column that an expression names, if the nodes can test its values, or else None.

    The nodes test all series of a measurement. So they cannot test a measurement that is split into several columns,
    such as one for numbers and one for strings."""
    field = table.fields.get(column_in(node, table) or "")
    return None if field is None or field.measurement in table.divided_measurements else field


def _of_is(node: exp.Is, table: Table, *, is_negated: bool) -> Condition | None:
    """Return the tests for an IS condition, or None.

    No test holds for a missing value, so IS NULL and IS NOT TRUE cannot be pushed down.
    """
    field = _field_in(node.this, table)
    if field is not None and isinstance(node.expression, exp.Null) and is_negated:
        return ((MeasurementTest(field.measurement),),)
    if field is not None and isinstance(node.expression, exp.Boolean) and not is_negated:
        return _of_truth(field, truth=node.expression.this)
    return None


def _of_truth(field: Field, *, truth: bool) -> Condition | None:
    return ((MeasurementTest(field.measurement, CompareOp.EQ, truth),),) if field.type == pa.bool_() else None


def _of_comparison(comparison: Comparison, table: Table, statement: Statement, *, is_negated: bool) -> Condition | None:
    field = _field_in(comparison.subject, table)
    if field is None or len(comparison.constants) > SCAN_MAX_TESTS:
        return None
    if pa.types.is_temporal(field.type) or pa.types.is_binary(field.type):
        return None
    values = _values_of(comparison.constants, field, statement)
    if values is None:
        return None
    tests = []
    for operator, value in zip(comparison.operators, values, strict=True):
        constant = _constant_for(value, operator, field)
        if constant is None:
            return None
        tests.append(MeasurementTest(field.measurement, NEGATED[operator] if is_negated else operator, constant))
    return (tuple(tests),) if comparison.is_choice != is_negated else tuple((test,) for test in tests)


def _values_of(constants: Sequence[exp.Expr], field: Field, statement: Statement) -> Sequence[object] | None:
    """Evaluate the constants in the type in which DuckDB compares them with the field.

    An array of the field's type and the constants has that common type.
    """
    is_short = (isinstance(each, exp.Literal) and _SHORT_NUMBER.fullmatch(each.name) for each in constants)
    if field.type == pa.float64() and all(is_short):
        return [float(each.name) for each in constants]
    array = exp.Array(expressions=[cast(exp.Null(), name_of(field.type)), *[each.copy() for each in constants]])
    rows = statement.evaluate_once(exp.Select(expressions=[array]))
    return None if rows is None else rows[0][0][1:]


def _constant_for(value: object, operator: CompareOp, field: Field) -> Constant | None:
    """Return a constant with which the nodes' comparison gives the same result as DuckDB's, if there is one."""
    if field.type == pa.bool_():
        return value if isinstance(value, bool) else None
    if field.type == pa.string():
        # Queries see stored bytes that are no UTF-8 as the replacement character, which has another place in the order.
        is_plain = isinstance(value, str) and "\ufffd" not in value and len(value) <= _STRING_MAX_LENGTH
        return str(value).encode() if is_plain and operator in (CompareOp.EQ, CompareOp.NEQ) else None
    if isinstance(value, float):
        # The nodes compare the bits of a FLOAT, but a column of doubles has its shortest decimal.
        if DataType.FLOAT in field.series_types and field.type == pa.float64() and not is_same_as_float(value):
            return None
        return value if not field.has_integers or abs(value) < _EXACT_IN_ANY_TYPE else None
    if not isinstance(value, int | Decimal) or not pa.types.is_integer(field.type):
        return None
    if value == int(value):
        return int(value) if abs(int(value)) < 2**63 else None
    # All numbers between two integers compare alike with an integer.
    return math.floor(value) + 0.5 if abs(int(value)) < _EXACT_IN_ANY_TYPE else None
