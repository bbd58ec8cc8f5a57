"""Finds the slips in a condition: the parts that are valid, but hardly ever mean what their author has meant.

A condition is judged as it was written, because its computed bounds no longer show a slip: `now() - 30` is an ordinary
time. So the times of a condition have types. A *date* is a timestamp literal or `now()`, perhaps with durations. A
*bare number* is arithmetic on numbers alone, and has no unit.
"""

import math
import operator
import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from iotdb_cluster.sql.expressions import (
    COMPARISONS,
    MIRRORED,
    OPPOSITE,
    Call,
    Constant,
    Expression,
    Path,
    Time,
    parts_of,
    text_of,
)
from iotdb_cluster.sql.time_spans import ORDER_TESTS, integer_of

_TESTS = ORDER_TESTS | {"like", "not like", "regexp", "not regexp", "is null", "is not null"}
_ARITHMETIC = frozenset({"+", "-", "*", "/", "%", "negative"})
_OPERATORS = {"+": operator.add, "-": operator.sub, "*": operator.mul}
_CAPITAL_M = re.compile(r"(?<![0-9hH])([0-9]+)M(?![oOsS])")
_MINUTES = re.compile(r"(?<![0-9h])([0-9]+)m(?![os])", re.IGNORECASE)
"""Both match minutes that may be meant as months. Those after hours, as in `1h30m`, cannot."""
_YEAR, _SMALL = r"(?:19|20)\d\d", r"\d\d?"
_DATE_IN_PARTS = re.compile(
    rf"{_YEAR}([-/.]){_SMALL}(?:\1{_SMALL})?|{_SMALL}([-/.])(?:{_SMALL}\2)?{_YEAR}|{_SMALL}([-/]){_SMALL}\3{_SMALL}"
)
"""Matches the arithmetic and the decimals that look like a date, such as `2026-12`, `2026.12` and `12/31/2026`."""
_SHORT_YEAR = re.compile(r"\d{1,3}(?!\d)")
_OFFSET_IN_DIGITS = re.compile(r"(0\d|1[0-4])(00|30|45)?")
_SHOWN = 60


class WrittenDate(NamedTuple):
    """How a statement has written a date."""

    start: int | None
    """The timestamp literal with which it begins, or None for `now()`."""
    durations: tuple[str, ...] = ()
    """The durations that are added or subtracted."""
    literal: str = ""
    """The text of `start`."""


Dates = Mapping[int, WrittenDate]
"""The dates of a statement, by their values."""


class BareTime(NamedTuple):
    """A bare number that a statement uses as a time. Only the clock and the points can tell whether it is a slip."""

    value: int
    date_text: str = ""
    """The number as it was written, if that looks like the parts of a date."""


class Slips(NamedTuple):
    """What is, or may be, wrong with the conditions of a statement."""

    doubts: tuple[str, ...] = ()
    """A message for each slip that the text alone shows."""
    bare_times: tuple[BareTime, ...] = ()


NO_SLIPS = Slips()


def slips_in(dates: Dates, *expressions: Expression | None) -> Slips:
    """Examine all comparisons and other tests in some expressions."""
    doubts = [doubt for date in dates.values() for doubt in _doubts_about_date(date)]
    bare_times: list[BareTime] = []
    for test in (part for each in expressions if each for part in parts_of(each)):
        if not isinstance(test, Call) or test.name not in _TESTS:
            continue
        if _compares_only_strings(test):
            doubts.append(_doubt_about_strings(test))
        if test.name not in ORDER_TESTS:
            continue
        subject, *others = test.arguments
        # The values of IN are constants, so one of them stands for all.
        compared = others[:1] if test.name in ("in", "not in") else others
        numbers = [_number_beside_date(dates, subject, other) for other in compared]
        doubts += [_doubt_about_number(dates, number) for number in numbers if number is not None]
        if Time in map(type, test.arguments):
            # Arithmetic makes a number of a date, too: `now() * 1000` is the present in another unit.
            computed = [each for each in test.arguments if isinstance(each, Call) or _is_bare(dates, each)]
            bare_times += [time for each in computed for time in _as_time(each)]
    return Slips(tuple(dict.fromkeys(doubts)), tuple(bare_times)) if doubts or bare_times else NO_SLIPS


def _doubts_about_date(date: WrittenDate) -> Iterator[str]:
    if year := _SHORT_YEAR.match(date.literal):
        yield (
            f"the date {date.literal[:_SHOWN]} lies in the year {int(year[0])}. "
            "Begin a date with all four digits of its year, as in 2026-12-31"
        )


# ---- strings


def _compares_only_strings(test: Call) -> bool:
    if type(test.arguments[0]) in (Path, Time):
        return False
    leaves = [part for part in parts_of(test) if not isinstance(part, Call)]
    values = [leaf.value for leaf in leaves if isinstance(leaf, Constant)]
    return len(values) == len(leaves) and str in map(type, values)


def _doubt_about_strings(test: Call) -> str:
    name = next(part.value for part in parts_of(test) if isinstance(part, Constant) and isinstance(part.value, str))
    meant = "time" if name.lower() == "time" else f"`{name[:_SHOWN]}`"
    return (
        f"{text_of(test)[: 2 * _SHOWN]} compares only strings, so it is the same for all rows. Double quotes make a "
        f"string here, as single quotes do. If the first string is a name, write {meant}"
    )


# ---- numbers


def _is_bare(dates: Dates, expression: Expression) -> bool:
    if isinstance(expression, Call):
        return expression.name in _ARITHMETIC and all(_is_bare(dates, each) for each in expression.arguments)
    return isinstance(expression, Constant) and type(expression.value) in (int, float) and expression.value not in dates


def _terms(expression: Expression) -> list[Expression]:
    """Return what an expression adds or subtracts."""
    if isinstance(expression, Call) and expression.name in ("+", "-"):
        return [term for each in expression.arguments for term in _terms(each)]
    return [expression]


def _number_beside_date(dates: Dates, left: Expression, right: Expression) -> Expression | None:
    """Return a bare number that a comparison uses as the distance from a date, as in `now() - time > 30`."""
    if not dates:
        return None
    terms = [*_terms(left), *_terms(right)]
    if len(terms) == 2 or not any(isinstance(term, Constant) and term.is_date for term in terms):
        return None
    return next((term for term in terms if _is_bare(dates, term) and integer_of(term) != 0), None)


def _doubt_about_number(dates: Dates, number: Expression) -> str:
    offset = _OFFSET_IN_DIGITS.fullmatch(text_of(number))
    if offset and any(":" in date.literal for date in dates.values()):
        return (
            f"the number {offset[0]} after a time of day has no unit. If it is the offset from UTC, write "
            f"{offset[1]}:{offset[2] or '00'}. If it is a duration, add one of y, mo, w, d, h, s and ms"
        )
    return (
        f"the number {text_of(number)[:_SHOWN]} is added to a time or subtracted from it, but has no unit. "
        "Write a duration with one of y, mo, w, d, h, s and ms, as in time < now() - 30d"
    )


def doubt_about_factor(duration: str, sign: str) -> str:
    """Return the message for a factor or divisor after a duration, as in `now() - 1d * 30`."""
    return (
        f"the {sign} after {duration[:_SHOWN]} would apply to the whole time, because a duration cannot be multiplied "
        "or divided. Write the whole duration, as in now() - 30d"
    )


def _as_time(number: Expression) -> list[BareTime]:
    value = integer_of(number)
    if isinstance(number, Constant) and value is not None:
        return [BareTime(value)]
    text = text_of(number).replace(" ", "")
    if _DATE_IN_PARTS.fullmatch(text):
        return [BareTime(value or 0, text)]
    if value is None and abs(decimal := _decimal_of(number)) < 2**63:
        value = int(decimal)
    return [] if value is None else [BareTime(value)]


def _decimal_of(number: Expression) -> float:
    """Return the approximate result of arithmetic on constants, or NaN for any other expression."""
    match number:
        case Constant(int(value) | float(value)):
            return float(value)
        case Call("/", (dividend, divisor)):
            return _decimal_of(dividend) / (_decimal_of(divisor) or math.nan)
        case Call(name, (left, right)) if name in _OPERATORS:
            return float(_OPERATORS[name](_decimal_of(left), _decimal_of(right)))
    return math.nan


# ---- minutes and months


def doubt_about_capital_m(duration: str) -> str:
    """Return a message if a duration has the unit `M`, which many other programs take for months, or else ""."""
    if not _CAPITAL_M.search(duration):
        return ""
    in_months = _CAPITAL_M.sub(r"\1mo", duration[:_SHOWN])
    return f"the unit M would mean minutes, not months: write {in_months}, or use d, h or s"


def doubt_about_minutes(duration: str) -> str:
    """Return a message if a duration has the unit `m` where it may be meant as months, or else ""."""
    if (minutes := _MINUTES.search(duration)) is None:
        return ""
    count, before, after = int(minutes[1]), duration[: minutes.start()], duration[minutes.end() :]
    return (
        f"the unit m in {duration} is easily taken for months, but means minutes. "
        f"Write {before}{count}mo{after} for months, or {before}{60 * count}s{after} for minutes"
    )


def doubts_about_upper_bounds(
    dates: Dates, condition: Expression, starts: frozenset[int | None] = frozenset(), *, is_negated: bool = False
) -> Iterator[str]:
    """Yield a message for each upper bound with the unit `m`, which would delete far more than months would.

    A bound passes if a lower bound that must hold with it counts from the same start, as in `time > now() - 10m AND
    time < now() - 5m`. `starts` has the starts of such lower bounds outside of `condition`.
    """
    if not isinstance(condition, Call):
        return
    name, terms = condition.name, condition.arguments
    if name in ("between", "not between"):
        both = Call("and", (Call(">=", terms[:2]), Call("<=", terms[::2])))
        yield from doubts_about_upper_bounds(dates, both, starts, is_negated=is_negated != (name == "not between"))
    elif name in COMPARISONS:
        date = _bound(dates, condition, "<", is_negated=is_negated)
        if date is not None and date.start not in starts:
            yield from filter(None, map(doubt_about_minutes, date.durations))
    else:
        if name == ("or" if is_negated else "and"):
            lower_bounds = [_bound(dates, term, ">", is_negated=is_negated) for term in terms]
            starts |= {date.start for date in lower_bounds if date is not None}
        for term in terms:
            yield from doubts_about_upper_bounds(dates, term, starts, is_negated=is_negated != (name == "not"))


def _bound(dates: Dates, test: Expression, sign: str, *, is_negated: bool) -> WrittenDate | None:
    """Return the date of a comparison that bounds the time from above (`<`) or from below (`>`)."""
    match test:
        case Call(name, (Time(), Constant(int(time)))) if name in COMPARISONS:
            pass
        case Call(mirrored, (Constant(int(time)), Time())) if mirrored in COMPARISONS:
            name = MIRRORED[mirrored]
        case _:
            return None
    return dates.get(time) if (OPPOSITE[name] if is_negated else name).startswith(sign) else None
