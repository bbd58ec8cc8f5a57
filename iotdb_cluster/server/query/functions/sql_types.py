"""Determines the types of expressions and refuses wrong argument types."""

from collections.abc import Mapping, Sequence

from iotdb_cluster.errors import StatusCode
from iotdb_cluster.server.query.functions.options import ExpressionRefused, check_options
from iotdb_cluster.server.query.functions.scalars import SCALARS
from iotdb_cluster.server.query.functions.unknown import unknown_function
from iotdb_cluster.sql.expressions import COMPARISONS, Call, Constant, Expression, Time, text_of
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.schema import STRING_TYPES, DataType, LogicalType

SqlType = DataType | LogicalType
"""The type of an expression as current clients know it: a stored type, or a logical one such as DATE."""

NUMBERS: frozenset[SqlType] = frozenset({DataType.INT32, DataType.INT64, DataType.FLOAT, DataType.DOUBLE})
BOOLEANS: frozenset[SqlType] = frozenset({DataType.BOOLEAN})
_COUNTED: frozenset[SqlType] = NUMBERS | {LogicalType.TIMESTAMP}

_OF_CONSTANTS: dict[type, SqlType] = {
    bool: DataType.BOOLEAN, int: DataType.INT64, float: DataType.DOUBLE, str: DataType.TEXT, bytes: LogicalType.BLOB,
}  # fmt: skip

ARITHMETIC = frozenset({"+", "-", "*", "/", "%"})
_OF_NUMBERS = frozenset({"diff", "round"})
"""The numeric functions for which Apache IoTDB has a special error message about wrong argument types."""


@value
class TypedConstant(Constant):
    """A constant that the binder has converted to the type of the series that it is compared with."""

    kind: SqlType


def stored_as(kind: SqlType) -> DataType:
    """Return the data type in which values of an SQL type are stored, such as INT32 for DATE."""
    return kind.stored_as if isinstance(kind, LogicalType) else kind


def stored_type(expression: Expression, known: Mapping[Expression, SqlType]) -> DataType:
    """Return the type in which values of an expression are stored, or TEXT if it has no type, like NULL."""
    kind = kind_of(expression, known)
    return DataType.TEXT if kind is None else stored_as(kind)


def kind_of(expression: Expression, known: Mapping[Expression, SqlType]) -> SqlType | None:
    """Return the type of an expression, given the types of its columns, or None if it has no type, like NULL."""
    if expression in known:
        return known[expression]
    match expression:
        case TypedConstant():
            return expression.kind
        case Constant():
            return _OF_CONSTANTS.get(type(expression.value))
        case Time():
            return DataType.INT64
        case Call():
            return _kind_of_call(expression, [kind_of(each, known) for each in expression.arguments])
    raise ExpressionRefused(f"{text_of(expression)} cannot be used here")


def _kind_of_call(call: Call, kinds: Sequence[SqlType | None]) -> SqlType | None:
    name = call.name
    if name in ARITHMETIC:
        _check(call, kinds, NUMBERS)
        return DataType.DOUBLE
    match name:
        case "negative":
            _check(call, kinds, NUMBERS)
            return kinds[0]
        case "and" | "or" | "not":
            _check(call, kinds, BOOLEANS)
            return DataType.BOOLEAN
        case "is null" | "is not null":
            return DataType.BOOLEAN
        case "like" | "not like" | "regexp" | "not regexp":
            _check(call, kinds, STRING_TYPES)
            return DataType.BOOLEAN
        case "in" | "not in" | "between" | "not between":
            _check_castable(call, kinds)
            _check_comparable(call, kinds)
            return DataType.BOOLEAN
        case "case":
            return _kind_of_case(call, kinds)
    if name in COMPARISONS:
        _check_comparable(call, kinds)
        return DataType.BOOLEAN
    scalar = SCALARS.get(name)
    if scalar is None:
        raise unknown_function(call)
    check_options(call, scalar.options)
    if not scalar.least <= len(kinds) <= scalar.most:
        raise ExpressionRefused(f"{text_of(call)}: {len(kinds)} arguments, expected {scalar.least}")
    if scalar.constants and any(not isinstance(each, Constant) for each in call.arguments[1:]):
        raise ExpressionRefused(f"{text_of(call)}: all arguments but the first one must be constants")
    if name in _OF_NUMBERS and kinds[0] is not None and kinds[0] not in NUMBERS:
        raise ExpressionRefused(
            f"Input series of Scalar function [{name.upper()}] only supports numeric data types "
            "[INT32, INT64, FLOAT, DOUBLE]"
        )
    if scalar.constants:
        _check(call, [None, *kinds[1:]], scalar.constants)
    if scalar.takes is not None:
        _check(call, kinds[:1], scalar.takes)
    kind: SqlType = scalar.gives(kinds[0], call) if callable(scalar.gives) else scalar.gives
    return kind


def _check(call: Call, kinds: Sequence[SqlType | None], expected: frozenset[SqlType], advice: str = "") -> None:
    for argument, kind in zip(call.arguments, kinds, strict=False):
        if kind is not None and kind not in expected:
            raise ExpressionRefused(
                f"Invalid input expression data type. expression: {text_of(argument)}, actual data type: {kind.name}, "
                f"expected data type(s): [{', '.join(each.name for each in sorted(expected))}].{advice}"
            )


def _check_castable(call: Call, kinds: Sequence[SqlType | None]) -> None:
    """Refuse an IN or BETWEEN that tests a number (other than the time) or a boolean against a string."""
    if kinds[0] in NUMBERS | BOOLEANS and DataType.TEXT in kinds[1:] and call.arguments[0] != Time():
        text = text_of(call.arguments[kinds.index(DataType.TEXT)])
        raise ExpressionRefused(f"{text} cannot be cast to [{kinds[0].name}]", code=StatusCode.EXECUTE_STATEMENT_ERROR)


def _check_comparable(call: Call, kinds: Sequence[SqlType | None]) -> None:
    """Refuse to compare values of different families: strings, booleans, blobs, dates, or numbers and timestamps."""
    if LogicalType.DATE in kinds:
        # A date without quotes is a time, which is a much larger number than the one that stores a date.
        _check(call, kinds, frozenset({LogicalType.DATE}), " Write a date in quotes: '2024-01-31'")
        return
    if Time() in call.arguments:
        _check(call, kinds, _COUNTED, " Write a time without quotes: time > 2024-01-31 08:00:00")
    groups = (STRING_TYPES, BOOLEANS, _COUNTED, frozenset({LogicalType.BLOB}))
    expected = next((group for group in groups if group.intersection(kinds)), None)
    if expected is not None:
        _check(call, kinds, expected)


def _kind_of_case(call: Call, kinds: Sequence[SqlType | None]) -> SqlType | None:
    pairs = len(kinds) // 2 * 2
    for condition, kind in zip(call.arguments[:pairs:2], kinds[:pairs:2], strict=True):
        if kind not in (DataType.BOOLEAN, None):
            raise ExpressionRefused(
                f"The expression in the WHEN clause must return BOOLEAN. expression: {text_of(condition)}, "
                f"actual data type: {kind.name}."
            )
    found = {kind for kind in [*kinds[1:pairs:2], *kinds[pairs:]] if kind is not None}
    for group, result in ((STRING_TYPES, DataType.TEXT), (BOOLEANS, DataType.BOOLEAN), (NUMBERS, DataType.DOUBLE)):
        if found <= group:
            return result if found else None
    if len(found) == 1:
        return found.pop()
    first = "TEXT" if found & STRING_TYPES else "BOOLEAN"
    raise ExpressionRefused(f"CASE expression: {first} and other types cannot exist at the same time")
