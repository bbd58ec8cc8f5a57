"""Pushdown: translates a condition, or a part of it, to comparisons with constants.

These are tested where the points are stored. `query/predicates.py` has the translated form.
"""

from collections.abc import Mapping
from math import ceil, floor, inf, isnan

from iotdb_cluster.columns.values import Value
from iotdb_cluster.server.query.functions.evaluation import needs_all_rows
from iotdb_cluster.server.query.predicates import AllOf, AnyOf, Never, Predicate, all_of, time_test, value_test
from iotdb_cluster.sql.expressions import MIRRORED, OPPOSITE, Call, Constant, Expression, Path, Time
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.types.filters import CompareOp
from iotdb_cluster.types.schema import DataType

_OPERATORS = {
    "=": CompareOp.EQ, "!=": CompareOp.NEQ, "<": CompareOp.LT, "<=": CompareOp.LTEQ, ">": CompareOp.GT,
    ">=": CompareOp.GTEQ,
}  # fmt: skip
_LIMITS = {DataType.INT32: 1 << 31, DataType.INT64: 1 << 63}

Columns = Mapping[str, tuple[int, DataType]]
"""The position and the type of each series, by its path."""


def without_times(condition: Expression | None, rules: Rules) -> tuple[Predicate | None, Expression | None]:
    """Divide a condition into the terms that only compare the time with constants, and the rest.

    Only simple comparisons with integers are split off, and only from the outermost AND. Nothing is split off if the
    rest has a function that needs other rows, such as `diff`.
    """
    if condition is None:
        return None, None
    times: list[Predicate | None] = []
    rest: list[Expression] = []
    terms = condition.arguments if isinstance(condition, Call) and condition.name == "and" else (condition,)
    for term in terms:
        found, is_whole = push_down(term, {}, rules) if _compares_time(term) else (None, False)
        if is_whole:
            times.append(found)
        else:
            rest.append(term)
    if not times or needs_all_rows(*rest):
        return None, condition
    return all_of(*times), Call("and", tuple(rest)) if len(rest) > 1 else next(iter(rest), None)


def _compares_time(term: Expression) -> bool:
    match term:
        case Call(name, (Time(), *others)) if name in _OPERATORS or name == "between":
            return all(isinstance(each, Constant) and type(each.value) is int for each in others)
    return False


def push_down(
    condition: Expression, columns: Columns, rules: Rules, *, negated: bool = False
) -> tuple[Predicate | None, bool]:
    """Translate a condition to a predicate that can be tested where the points are stored.

    Returns a predicate that is true wherever the condition is, and whether the two are equivalent. The predicate is
    None if it would restrict nothing, for example because no part can be translated. If they are not equivalent, the
    rows must be tested again with the condition. With `negated`, the negation of the condition is translated.
    """
    match condition:
        case Call(name, (Time(), Constant(int(time)))) if name in _OPERATORS and not isinstance(time, bool):
            return time_test(_OPERATORS[OPPOSITE[name] if negated else name], time), True
        case Call(name, (Time(), Constant(float(time)))) if name in _OPERATORS and abs(time) < _LIMITS[DataType.INT64]:
            return _decimal_time_test(OPPOSITE[name] if negated else name, time), True
        case Call(name, (Path(path), Constant(value))) if name in _OPERATORS:
            test = _comparison(name, *columns[path], value, rules, negated=negated)
            return test, test is not None
        case Constant(bool() | None as value):
            return (None if value is (not negated) else Never()), True
        case Call("not", (term,)):
            return push_down(term, columns, rules, negated=not negated)
        case Call("not in" | "not between" as name, arguments):
            return push_down(Call(name.removeprefix("not "), arguments), columns, rules, negated=not negated)
        case Call("and" | "or" as name, terms):
            found = [push_down(term, columns, rules, negated=negated) for term in terms]
            known, is_whole = [each for each, _ in found if each is not None], all(each for _, each in found)
            if (name == "and") != negated:
                return all_of(*known), is_whole
            return (AnyOf(tuple(known)), is_whole) if len(known) == len(terms) else (None, False)
    simpler = _simpler(condition)
    return (None, False) if simpler is None else push_down(simpler, columns, rules, negated=negated)


def _decimal_time_test(name: str, time: float) -> Predicate | None:
    """Build the test that compares the time with a floating-point number, such as the result of a division.

    Returns None if all timestamps pass.
    """
    if name in ("=", "!=") and not time.is_integer():
        return Never() if name == "=" else None
    return time_test(_OPERATORS[name], ceil(time) if name in ("<", ">=") else floor(time))


def _simpler(condition: Expression) -> Expression | None:
    """Rewrite a condition as comparisons with the constant on the right, or return None if no rule applies."""
    match condition:
        case Path():
            return Call("=", (condition, Constant(True, "true")))
        case Call("between", (subject, low, high)):
            return Call("and", (Call(">=", (subject, low)), Call("<=", (subject, high))))
        case Call("in", (subject, *wanted)):
            return Call("or", tuple([Call("=", (subject, each)) for each in wanted]))
        case Call(name, (Constant() as constant, other)) if name in MIRRORED and not isinstance(other, Constant):
            return Call(MIRRORED[name], (other, constant))
    return None


def _comparison(
    name: str, position: int, data_type: DataType, constant: object, rules: Rules, *, negated: bool
) -> Predicate | None:
    value = _value(data_type, constant)
    if value is None:
        return None
    op = _OPERATORS[OPPOSITE[name] if negated else name]
    test = value_test(position, data_type, op, value)
    if not isinstance(value, float) or rules.nan_is_greatest:
        return test
    if isnan(value):
        return None
    # In filters, NaN is greater than all other values, because it is in the protocol of 2020.
    passes_nan, wants_nan = op in (CompareOp.GT, CompareOp.GTEQ, CompareOp.NEQ), (name == "!=") != negated
    if passes_nan == wants_nan:
        return test
    if wants_nan:
        return AnyOf((test, value_test(position, data_type, CompareOp.GT, inf)))
    return AllOf((test, value_test(position, data_type, CompareOp.LTEQ, inf)))


def _value(data_type: DataType, value: object) -> Value | None:
    """Convert a constant to a value of the series' type, or return None if that type cannot represent it exactly.

    For FLOAT and DOUBLE, the constant must already be a float. For FLOAT, finite numbers beyond ±1e38 give None, too.
    """
    match data_type, value:
        case DataType.BOOLEAN, bool():
            return value
        case ((DataType.INT32 | DataType.INT64), (int() | float())) if value == value // 1:
            limit = _LIMITS[data_type]
            return int(value) if -limit <= value < limit else None
        case DataType.DOUBLE, float():
            return value
        case DataType.FLOAT, float() if not 1e38 < abs(value) < inf:  # The binder has rounded it.
            return value
        case DataType.TEXT, (str() | bytes()):
            return value.encode("utf-8", "surrogateescape") if isinstance(value, str) else value
    return None
