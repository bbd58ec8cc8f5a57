"""Pushdown: translates a condition, or a part of it, to comparisons with constants.

These are tested where the points are stored. `query/predicates.py` has the translated form.
"""

import struct
from collections.abc import Mapping
from math import inf, isnan

from iotdb_cluster.query.functions.sql_types import SqlType, stored_as
from iotdb_cluster.query.predicates import VALUE_CLASSES, AllOf, AnyOf, Never, Predicate, ValueTest, time_test
from iotdb_cluster.sql.expressions import Call, Constant, Expression, Path, Time
from iotdb_cluster.types.filters import Compare, CompareOp, FilterKind, Scalar
from iotdb_cluster.types.schema import DataType, LogicalType

_OPERATORS = {
    "=": CompareOp.EQ, "!=": CompareOp.NEQ, "<": CompareOp.LT, "<=": CompareOp.LTEQ, ">": CompareOp.GT,
    ">=": CompareOp.GTEQ,
}  # fmt: skip
_MIRRORED = {"=": "=", "!=": "!=", "<": ">", "<=": ">=", ">": "<", ">=": "<="}
_DECIMALS = (DataType.FLOAT, DataType.DOUBLE)
_LIMITS = {DataType.INT32: 1 << 31, DataType.INT64: 1 << 63}


def push_down(
    condition: Expression, places: Mapping[str, int], kinds: Mapping[Expression, SqlType]
) -> tuple[Predicate | None, bool]:
    """Translate a condition. Returns a condition that is true wherever the given one is, and whether both are equal.

    The first is None if no part can be translated. If they are not equal, the rows must be tested again with the given
    condition.
    """
    match condition:
        case Constant(False):
            return Never(), True
        case Constant(True):
            return None, True
        case Path():
            return push_down(Call("=", (condition, Constant(True, "true"))), places, kinds)
        case Call("and", terms):
            found = [push_down(term, places, kinds) for term in terms]
            known = [bound for bound, _ in found if bound is not None]
            return _joined(AllOf, known), all(is_whole for _, is_whole in found)
        case Call("or", terms):
            found = [push_down(term, places, kinds) for term in terms]
            known = [bound for bound, is_whole in found if is_whole and bound is not None]
            return (AnyOf(tuple(known)), True) if len(known) == len(terms) else (None, False)
        case Call("between", (value, low, high)):
            both = Call("and", (Call(">=", (value, low)), Call("<=", (value, high))))
            return push_down(both, places, kinds)
        case Call("in", (value, *wanted)) if len(wanted) > 1:
            return push_down(Call("or", tuple([Call("=", (value, each)) for each in wanted])), places, kinds)
        case Call("in", (value, wanted_one)):
            return push_down(Call("=", (value, wanted_one)), places, kinds)
        case Call(name, (Constant() as constant, other)) if name in _MIRRORED and not isinstance(other, Constant):
            return push_down(Call(_MIRRORED[name], (other, constant)), places, kinds)
        case Call(name, (Time(), Constant(int(time)))) if name in _OPERATORS and not isinstance(time, bool):
            return time_test(_OPERATORS[name], time), True
        case Call(name, (Path(path) as column, Constant() as constant)) if name in _OPERATORS:
            test = _value_test(_OPERATORS[name], places[path], kinds[column], constant)
            return test, test is not None
    return None, False


def _joined(join: type[AllOf], known: list[Predicate]) -> Predicate | None:
    return known[0] if len(known) == 1 else join(tuple(known)) if known else None


def _value_test(op: CompareOp, place: int, kind: SqlType, constant: Constant) -> Predicate | None:
    data_type = stored_as(kind)
    value = _value(data_type, kind, constant.value)
    if value is None or (data_type is DataType.BOOLEAN and op not in (CompareOp.EQ, CompareOp.NEQ)):
        return None
    value_class = VALUE_CLASSES[data_type]
    test = ValueTest(place, data_type, Compare(op, FilterKind.VALUE, Scalar(value_class, value)))
    if data_type in _DECIMALS and op in (CompareOp.GT, CompareOp.GTEQ):
        # In filters, NaN is greater than all other values, because it is in the protocol of 2020.
        is_number = Compare(CompareOp.LTEQ, FilterKind.VALUE, Scalar(value_class, inf))
        return AllOf((test, ValueTest(place, data_type, is_number)))
    return test


def _value(data_type: DataType, kind: SqlType, value: object) -> bool | int | float | bytes | None:
    """A constant as a value of the series' type. None if the type cannot represent it exactly."""
    match data_type, value:
        case DataType.BOOLEAN, bool():
            return value
        case ((DataType.INT32 | DataType.INT64), (int() | float())) if (
            not isinstance(value, bool) and value == value // 1
        ):
            limit = _LIMITS[data_type]
            return int(value) if -limit <= value < limit else None
        case DataType.DOUBLE, (int() | float()) if not isinstance(value, bool) and not isnan(value):
            return float(value)
        case DataType.FLOAT, (int() | float()) if not isinstance(value, bool) and abs(value) < 1e38:
            narrow: float = struct.unpack("<f", struct.pack("<f", value))[0]
            return narrow
        case DataType.TEXT, str() if kind is not LogicalType.BLOB:
            return value.encode("utf-8", "surrogateescape")
    return None
