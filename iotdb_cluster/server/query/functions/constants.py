"""Converts the constants of a comparison to the type of what they are compared with.

The binder does this once. So a condition means the same where the points are stored and where rows are evaluated.
"""

import re
from collections.abc import Mapping
from dataclasses import replace
from datetime import date

import numpy as np

from iotdb_cluster.columns.values import CONVERTERS, Value
from iotdb_cluster.server.query.context import BatchTooLarge
from iotdb_cluster.server.query.functions.evaluation import constant_value
from iotdb_cluster.server.query.functions.options import ExpressionRefused, option
from iotdb_cluster.server.query.functions.scalars import SCALARS
from iotdb_cluster.server.query.functions.sql_types import SqlType, TypedConstant, kind_of, stored_as
from iotdb_cluster.sql.expressions import COMPARISONS, Call, Constant, Expression, Path, parts_of, text_of
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.types.schema import DataType, LogicalType

COMPARING = COMPARISONS | {"in", "not in", "between", "not between", "in_range", "on_off"}

_DATE = re.compile(r"([0-9]{4})(?:([-/.])([0-9]{1,2})\2([0-9]{1,2})|([0-9]{2})([0-9]{2}))")
_GREATEST_FLOAT = float(np.finfo(np.float32).max)


def with_typed_constants(call: Call, kinds: Mapping[Expression, SqlType], rules: Rules) -> Call:
    """Return a comparison with its constants converted to the type of the value that they are compared with.

    Unless the rules say `converts_constants` and the value is a series, only two kinds of constants may be converted:
    dates, and numbers that are compared with a floating-point value. The call's function must be in `COMPARING`. Raises
    an SQL error (401) if a constant cannot be converted.
    """
    if call.name in SCALARS:
        kind_of(call, kinds)
        limits = [option(call, name, _number, "a number") for name in SCALARS[call.name].options]
        call = Call("between" if call.name == "in_range" else ">=", (*call.arguments, *limits))
        rules = replace(rules, converts_constants=False)
    arguments = [_folded(each) for each in call.arguments]
    subject = next((each for each in arguments if not isinstance(each, Constant)), None)
    kind = None if subject is None else kind_of(subject, kinds)
    if subject is not None and kind is not None:
        arguments = [_typed(each, subject, kind, rules) if isinstance(each, Constant) else each for each in arguments]
    return Call(call.name, tuple(arguments), call.options, call.written)


def date_number(text: str) -> int:
    """Convert a date such as `2024-02-29` or `2024/2/29` to its stored number, 20240229. Raises `ValueError`."""
    found = _DATE.fullmatch(text)
    if found is None:
        raise ValueError("not a date")
    day = date(int(found[1]), int(found[3] or found[5]), int(found[4] or found[6]))
    return day.year * 10_000 + day.month * 100 + day.day


def _number(text: str) -> Constant:
    is_integer = text.removeprefix("-").isdecimal() and abs(int(text)) < 2**63
    return Constant(int(text) if is_integer else float(text), text)


def _folded(expression: Expression) -> Expression:
    """Replace an expression of constants, such as `10 - 1`, with its value, unless that is null or very long.

    Return other expressions unchanged.
    """
    if isinstance(expression, Call) and all(isinstance(part, Call | Constant) for part in parts_of(expression)):
        try:
            value = constant_value(expression)
        except BatchTooLarge:
            return expression  # It is computed with the rows, under the query's memory limit.
        if value is not None:
            return Constant(value, str(value))
    return expression


def _typed(constant: Constant, subject: Expression, kind: SqlType, rules: Rules) -> Constant:
    value, is_series = constant.value, isinstance(subject, Path)
    try:
        if kind is LogicalType.DATE and isinstance(value, str):
            return TypedConstant(date_number(value), constant.text, kind)
        if rules.converts_constants and is_series and not isinstance(value, bytes | None):
            return TypedConstant(_converted(constant, stored_as(kind)), constant.text, kind)
    except ValueError:
        advice = ": write a date that exists, as in '2024-01-31'" if kind is LogicalType.DATE else ""
        name = rules.path_text(subject.path) if isinstance(subject, Path) else text_of(subject)
        raise ExpressionRefused(
            f"{name} is {kind.name} and cannot be compared with {constant.text[:60]!r}{advice}"
        ) from None
    if isinstance(value, int | float) and not isinstance(value, bool):
        # The constant is rounded as INSERT rounds it, so that `f = 0.1` finds the 0.1 that was written.
        if kind is DataType.FLOAT and abs(value) <= _GREATEST_FLOAT:
            return Constant(CONVERTERS[kind](repr(value)), constant.text)
        if kind is DataType.DOUBLE and is_series:
            return Constant(float(value), constant.text)
    return constant


def _converted(constant: Constant, data_type: DataType) -> Value:
    """Convert a constant, as it was written, to a value of a type (docs/internals/wire/client-2020.md, "SQL")."""
    value, text = constant.value, constant.text
    if data_type is DataType.TEXT:
        return (value if isinstance(value, str) else text).encode("utf-8", "surrogateescape")
    if data_type is DataType.BOOLEAN and text == value:
        return False  # Any word but `true`.
    return CONVERTERS[data_type](str(value) if type(value) is int else text)
