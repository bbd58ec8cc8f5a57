"""Applies filters to arrays of points, and finds the times that can match (docs/internals/wire/payloads.md, "Filter").

Comparisons are mathematically exact for all types of values and constants. NaN equals itself and is greater than every
number, and both zeros are equal. So the order is total, and NOT is the exact opposite. TEXT is compared by unsigned
bytes.
"""

import math
import operator
from collections.abc import Callable
from typing import Any, assert_never

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.coded_texts import CodedTexts
from iotdb_cluster.columns.frames import Column, Mask, Points
from iotdb_cluster.columns.values import NATIVE, Values
from iotdb_cluster.errors import Unsupported, ValueRefused
from iotdb_cluster.types.filters import And, Compare, CompareOp, Filter, FilterKind, GroupByWindows, Not, Or, ValueClass
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType

_OPERATORS: dict[CompareOp, Callable[[Any, Any], Any]] = {
    CompareOp.EQ: operator.eq,
    CompareOp.NEQ: operator.ne,
    CompareOp.GT: operator.gt,
    CompareOp.GTEQ: operator.ge,
    CompareOp.LT: operator.lt,
    CompareOp.LTEQ: operator.le,
}
_OPPOSITE = {
    CompareOp.EQ: CompareOp.NEQ,
    CompareOp.NEQ: CompareOp.EQ,
    CompareOp.GT: CompareOp.LTEQ,
    CompareOp.LTEQ: CompareOp.GT,
    CompareOp.LT: CompareOp.GTEQ,
    CompareOp.GTEQ: CompareOp.LT,
}
_NUMBERS = (ValueClass.LONG, ValueClass.INTEGER, ValueClass.DOUBLE, ValueClass.FLOAT)
_TEXTS = (ValueClass.BINARY, ValueClass.STRING)


def check_filter(condition: Filter, data_type: DataType | None) -> None:
    """Raise `ValueRefused` or `Unsupported` if a filter is invalid or does not fit `data_type` (None: unknown)."""
    match condition:
        case And(left, right) | Or(left, right):
            check_filter(left, data_type)
            check_filter(right, data_type)
        case Not(inner):
            check_filter(inner, data_type)
        case GroupByWindows(unit, step, _, _):
            if unit <= 0 or step <= 0:
                raise ValueRefused(f"windows of {unit} ms every {step} ms: both must be above 0")
        case Compare():
            _check_compare(condition, data_type)
        case _:
            assert_never(condition)


def fulfilled(condition: Filter, points: Points, data_type: DataType) -> Mask:
    """True for each point that matches a checked filter."""
    match condition:
        case And(left, right):
            return fulfilled(left, points, data_type) & fulfilled(right, points, data_type)
        case Or(left, right):
            return fulfilled(left, points, data_type) | fulfilled(right, points, data_type)
        case Not(inner):
            return ~fulfilled(inner, points, data_type)
        case GroupByWindows():
            return _in_windows(condition, points.times)
        case Compare(op, FilterKind.TIME, constant):
            return _compare_integers(op, points.times, constant.value)
        case Compare(op, _, constant):
            return compare(op, points.values, data_type, constant.value)
        case _:
            assert_never(condition)


def may_compare(op: CompareOp, least: Values, greatest: Values, data_type: DataType, constant: Any) -> Mask:
    """Tell for each range from `least` to `greatest` whether `compare` may be true for a value in it."""
    if op is CompareOp.EQ:
        is_above = compare(CompareOp.GT, least, data_type, constant)
        return ~is_above & compare(CompareOp.GTEQ, greatest, data_type, constant)
    return compare(op, least, data_type, constant) | compare(op, greatest, data_type, constant)


def time_bounds(condition: Filter | None) -> tuple[int, int]:
    """Return a first and a last time, as i64, outside of which no time can match the filter.

    The range may be wider than necessary. If the first time is the greater one, no time can match.
    """
    if condition is None:
        return LEAST_TIME, GREATEST_TIME
    first, last = _bounds(condition, negated=False)
    if first > GREATEST_TIME or last < LEAST_TIME:
        return GREATEST_TIME, LEAST_TIME
    return max(first, LEAST_TIME), min(last, GREATEST_TIME)


def _needs_both(condition: And | Or, *, negated: bool) -> bool:
    """Tell whether a point must match both sides of an AND or OR.

    By De Morgan's laws, a negated OR is an AND of its negated sides.
    """
    return isinstance(condition, Or if negated else And)


def _bounds(condition: Filter, *, negated: bool) -> tuple[int, int]:
    match condition:
        case Not(inner):
            return _bounds(inner, negated=not negated)
        case And(left, right) | Or(left, right):
            left_first, left_last = _bounds(left, negated=negated)
            right_first, right_last = _bounds(right, negated=negated)
            if _needs_both(condition, negated=negated):
                return max(left_first, right_first), min(left_last, right_last)
            # A side that matches no time must not widen the other one.
            if left_first > left_last:
                return right_first, right_last
            if right_first > right_last:
                return left_first, left_last
            return min(left_first, right_first), max(left_last, right_last)
        case GroupByWindows(_, _, start, end) if not negated:
            return start, end
        case Compare(op, FilterKind.TIME, constant):
            return _compare_bounds(_OPPOSITE[op] if negated else op, constant.value)
    return LEAST_TIME, GREATEST_TIME


def _compare_bounds(op: CompareOp, constant: float | bytes) -> tuple[int, int]:
    if isinstance(constant, bytes) or isinstance(constant, float) and not math.isfinite(constant):
        return LEAST_TIME, GREATEST_TIME
    low, high = math.ceil(constant), math.floor(constant)
    match op:
        case CompareOp.EQ:
            return low, high
        case CompareOp.GT:
            return high + 1, GREATEST_TIME
        case CompareOp.GTEQ:
            return low, GREATEST_TIME
        case CompareOp.LT:
            return LEAST_TIME, low - 1
        case CompareOp.LTEQ:
            return LEAST_TIME, high
    return LEAST_TIME, GREATEST_TIME


def _check_compare(condition: Compare, data_type: DataType | None) -> None:
    of, constant = condition.constant.value_class, condition.constant.value
    match condition.kind:
        case FilterKind.TIME:
            if of not in _NUMBERS:
                raise ValueRefused(f"time is compared with a {of.name}")
        case FilterKind.VALUE:
            allowed = {
                DataType.BOOLEAN: (ValueClass.BOOLEAN,),
                DataType.TEXT: _TEXTS,
                None: tuple(ValueClass),
            }.get(data_type, _NUMBERS)
            if of not in allowed:
                assert data_type is not None
                raise ValueRefused(f"a {data_type.name} value is compared with the {of.name} {constant!r}")
        case _:
            raise Unsupported(f"a comparison of the kind {condition.kind.name}")


def compare(op: CompareOp, values: Values, data_type: DataType, constant: Any) -> Mask:
    """True for each value for which `value op constant` holds. The constant must fit the type."""
    match data_type:
        case DataType.INT32 | DataType.INT64:
            return _compare_integers(op, values, constant)
        case DataType.FLOAT | DataType.DOUBLE:
            return _compare_floats(op, values, constant)
        case DataType.BOOLEAN | DataType.TEXT:
            # Use an array of objects, because numpy would cut trailing NULs from bytes.
            wanted = np.array(constant, NATIVE[data_type])
            found: NDArray[Any] = _OPERATORS[op](values, wanted)
            return found.astype(np.bool_, copy=False)
        case _:
            assert_never(data_type)


def compare_column(op: CompareOp, column: Column, data_type: DataType, constant: Any) -> Mask:
    """Like `compare`, for the cells of a column.

    For `CodedTexts` with at least as many rows as dictionary entries, each entry is compared only once.
    """
    if isinstance(column, CodedTexts) and len(column.dictionary) <= len(column.codes):
        return compare(op, column.dictionary.entries(), data_type, constant).take(column.codes)
    return compare(op, column.values, data_type, constant)


def _compare_integers(op: CompareOp, values: Values, constant: Any) -> Mask:
    """Compare integers with any number. A fraction is replaced by an integer that gives the same result."""
    if isinstance(constant, float):
        if math.isnan(constant) or math.isinf(constant):
            above = not constant < 0  # NaN counts as above all numbers.
            return np.full(len(values), _OPERATORS[op](0, 1 if above else -1), dtype=np.bool_)
        if not constant.is_integer():
            if op in (CompareOp.EQ, CompareOp.NEQ):
                return np.full(len(values), op is CompareOp.NEQ, dtype=np.bool_)
            # x > 2.5 and x >= 2.5 both begin at 3; x < 2.5 and x <= 2.5 both end at 2.
            op = CompareOp.GT if op in (CompareOp.GT, CompareOp.GTEQ) else CompareOp.LTEQ
        constant = math.floor(constant)
    limits = np.iinfo(values.dtype)
    if not limits.min <= constant <= limits.max:
        return np.full(len(values), _OPERATORS[op](0, 1 if constant > 0 else -1), dtype=np.bool_)
    found: Mask = _OPERATORS[op](values, values.dtype.type(constant))
    return found


def _compare_floats(op: CompareOp, values: Values, constant: Any) -> Mask:
    if isinstance(constant, int):
        op, constant = _as_double(op, constant)
        if constant is None:
            return np.full(len(values), op is CompareOp.NEQ, dtype=np.bool_)
    if math.isnan(constant):
        is_nan: Mask = np.isnan(values)
        # No value is greater than NaN, and only NaN equals it.
        match op:
            case CompareOp.EQ | CompareOp.GTEQ:
                return is_nan
            case CompareOp.NEQ | CompareOp.LT:
                return ~is_nan
            case _:
                return np.full(len(values), op is CompareOp.LTEQ, dtype=np.bool_)
    # An array keeps its width. Beside float32 values, a Python float is narrowed, and in NumPy 1 also np.float64.
    found: Mask = _OPERATORS[op](values, np.array([constant], np.float64))
    if op in (CompareOp.GT, CompareOp.GTEQ):
        found |= np.isnan(values)
    return found


def _as_double(op: CompareOp, constant: int) -> tuple[CompareOp, float | None]:
    """Replace an integer constant by a double that gives the same result, and adjust the operator to it.

    For EQ and NEQ, the result has None in place of the double if no double equals the constant.
    """
    near = float(constant)
    if near == constant:
        return op, near
    if op in (CompareOp.EQ, CompareOp.NEQ):
        return op, None
    if op in (CompareOp.GT, CompareOp.GTEQ):
        return (CompareOp.GTEQ if near > constant else CompareOp.GT), near
    return (CompareOp.LT if near > constant else CompareOp.LTEQ), near


def _in_windows(windows: GroupByWindows, times: NDArray[np.int64]) -> Mask:
    inside: Mask = (times >= np.int64(windows.start_time)) & (times <= np.int64(windows.end_time))
    # The difference of two i64 may overflow. Read as u64, it is correct wherever it is not negative.
    distance = (times - np.int64(windows.start_time)).view(np.uint64)
    inside &= distance % np.uint64(windows.sliding_step) < np.uint64(windows.unit)
    return inside
