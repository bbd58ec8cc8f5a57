"""Reduces a condition on the time to a single time range."""

from operator import add, mul, sub

from iotdb_cluster.sql.expressions import COMPARISONS, MIRRORED, OPPOSITE, Call, Constant, Expression, Time, parts_of
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME

TIME_SPAN_ONLY = "can only bound the time, as in time >= 2024-03-05 AND time < 2024-03-06"

_OPPOSITE = {**OPPOSITE, "and": "or", "or": "and"}
_ARITHMETIC = {"+": add, "-": sub, "*": mul}
ORDER_TESTS = COMPARISONS | {"between", "not between", "in", "not in"}
"""The tests that compare their first operand with each of the others."""


def time_span(condition: Expression, *, negated: bool = False) -> tuple[int, int] | None:
    """Return the first and the last timestamp that meet a condition on the time.

    Returns None unless the condition reduces to comparisons of the time with integers that are joined by AND.

    If no timestamp meets the condition, the first is greater than the last.
    """
    if not isinstance(condition, Call):
        return None
    match _OPPOSITE.get(condition.name, f"not {condition.name}") if negated else condition.name, condition.arguments:
        case "not" | "not not", (term,):
            return time_span(term, negated=not negated)
        case "and", terms:
            spans = [span for term in terms if (span := time_span(term, negated=negated))]
            firsts, lasts = [first for first, _ in spans], [last for _, last in spans]
            return (max(firsts), min(lasts)) if len(spans) == len(terms) else None
        case "between", (Time() as time, low, high):
            return time_span(Call("and", (Call(">=", (time, low)), Call("<=", (time, high)))))
        case name, (Time(), bound):
            return _bounded(name, integer_of(bound))
        case name, (bound, Time()):
            return _bounded(MIRRORED.get(name, name), integer_of(bound))
    return None


def enclosing_span(condition: Expression) -> tuple[int, int]:
    """Return a time range outside of which a condition cannot hold, from those of its terms that bound the time."""
    if isinstance(condition, Call) and condition.name == "and":
        firsts, lasts = zip(*map(enclosing_span, condition.arguments), strict=True)
        return max(firsts), min(lasts)
    return time_span(condition) or (LEAST_TIME, GREATEST_TIME)


def inner_bounds(condition: Expression) -> list[int]:
    """Return the timestamps with which a condition compares the time where `enclosing_span` cannot use them.

    For example, `bar < 0 OR time > 5` may hold at any time, but the bound 5 still decides which rows fulfil it.
    """
    if isinstance(condition, Call) and condition.name == "and":
        return [bound for term in condition.arguments for bound in inner_bounds(term)]
    if time_span(condition) is not None:
        return []
    tests = [part for part in parts_of(condition) if isinstance(part, Call) and part.name in ORDER_TESTS]
    operands = [operand for test in tests if Time() in test.arguments for operand in test.arguments]
    return [bound for bound in map(integer_of, operands) if bound is not None]


def _bounded(operator: str, time: int | None) -> tuple[int, int] | None:
    if time is None or not LEAST_TIME <= time <= GREATEST_TIME:
        return None
    return {
        "=": (time, time),
        "<": (LEAST_TIME, time - 1),
        "<=": (LEAST_TIME, time),
        ">": (time + 1, GREATEST_TIME),
        ">=": (time, GREATEST_TIME),
    }.get(operator)


def integer_of(expression: Expression) -> int | None:
    """Return the exact value of an expression of integer constants with `+`, `-` and `*`, or None for any other
    expression."""
    match expression:
        case Constant(int(value)) if not isinstance(value, bool):
            return value
        case Call("negative", (operand,)):
            return integer_of(Call("-", (Constant(0, "0"), operand)))
        case Call(name, (left, right)) if name in _ARITHMETIC:
            first, second = integer_of(left), integer_of(right)
            return None if first is None or second is None else int(_ARITHMETIC[name](first, second))
    return None
