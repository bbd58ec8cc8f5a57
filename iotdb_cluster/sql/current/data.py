"""Parses INSERT and DELETE."""

from iotdb_cluster.sql import statements as sql
from iotdb_cluster.sql.current.expressions import parse_constant, parse_expression
from iotdb_cluster.sql.current.tokens import Tokens, checked_node, raise_semantic_error
from iotdb_cluster.sql.expressions import Call, Constant, Expression, Time, paths_in
from iotdb_cluster.sql.times import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.sql.tree import CurrentStatement, InsertRows
from iotdb_cluster.types.paths import node_of

_TIMES = ("TIME", "TIMESTAMP")
_MOST_DIGITS = 300
"""All numbers of so many digits are a DOUBLE."""


def insert(tokens: Tokens) -> CurrentStatement:
    """`INSERT INTO device(time, ...) [ALIGNED] VALUES (...), (...)`."""
    tokens.expect("INTO")
    device = tokens.pattern()
    tokens.expect("(")
    names = [_column(tokens)]
    while tokens.accept(","):
        names.append(_column(tokens))
    tokens.expect(")")
    aligned = tokens.accept("ALIGNED")
    tokens.expect("VALUES")
    rows = [_row(tokens)]
    while tokens.accept(","):
        rows.append(_row(tokens))
    measurements = tuple([name for name in names if name is not None])
    _check(names, measurements, rows)
    if len(measurements) == len(names):
        return InsertRows(device, measurements, (), tuple(rows), aligned)
    at = names.index(None)
    times = tuple([_time(row[at]) for row in rows])
    return InsertRows(device, measurements, times, tuple([row[:at] + row[at + 1 :] for row in rows]), aligned)


def _column(tokens: Tokens) -> str | None:
    """The node of a measurement; None for the time."""
    is_word = tokens.next.kind == "word"
    name = tokens.name()
    if name.upper() in _TIMES:
        return None
    return node_of(checked_node(name) if is_word else name)


def _row(tokens: Tokens) -> tuple[Constant, ...]:
    tokens.expect("(")
    values = [_value(tokens)]
    while tokens.accept(","):
        values.append(_value(tokens))
    tokens.expect(")")
    return tuple(values)


def _value(tokens: Tokens) -> Constant:
    """A constant. A whole number beyond 64 bits is a decimal, as DOUBLE series take it."""
    text = tokens.next.text
    if text.isdecimal() and len(text) <= _MOST_DIGITS and int(text) > GREATEST_TIME:
        tokens.take()
        return Constant(float(text), text)
    return parse_constant(tokens)


def _check(names: list[str | None], measurements: tuple[str, ...], rows: list[tuple[Constant, ...]]) -> None:
    if len(names) > len(measurements) + 1:
        raise_semantic_error("One row should only have one time value")
    if not measurements:
        raise_semantic_error("InsertStatement should contain at least one measurement")
    seen: set[str] = set()
    for name in measurements:
        if name in seen:
            raise_semantic_error(f"Insertion contains duplicated measurement: {name[:200]}")
        seen.add(name)
    for row in rows:
        if len(row) != len(names):
            values = len(row) - len(names) + len(measurements)
            raise_semantic_error(
                f"the measurementList's size {len(measurements)} is not consistent with the valueList's size {values}"
            )
    if len(measurements) == len(names) and len(rows) > 1:
        raise_semantic_error("need timestamps when insert multi rows")


def _time(constant: Constant) -> int:
    if isinstance(constant.value, int) and not isinstance(constant.value, bool):
        return constant.value
    raise_semantic_error(f"{constant.text[:40]} is not a time: write a number or a date")


def delete(tokens: Tokens) -> sql.Statement:
    """`DELETE FROM patterns [WHERE condition]`. The condition must be a range of times."""
    patterns = tokens.patterns()
    if not tokens.accept("WHERE"):
        return sql.DeleteData(patterns)
    first, last = LEAST_TIME, GREATEST_TIME
    for low, high in _spans(parse_expression(tokens)):
        first, last = max(first, low), min(last, high)
    return sql.DeleteData(patterns, first, last)


def _spans(condition: Expression) -> list[tuple[int, int]]:
    """The range of times of each comparison in an AND. Their intersection fulfils the condition."""
    match condition:
        case Call("and", terms):
            return [span for term in terms for span in _spans(term)]
        case Call(name, (Time(), Constant(int(time)))):
            spans = {
                "=": (time, time),
                "<": (LEAST_TIME, time - 1),
                "<=": (LEAST_TIME, time),
                ">": (time + 1, GREATEST_TIME),
                ">=": (time, GREATEST_TIME),
            }
            if name in spans:
                return [spans[name]]
        case Call("between", (Time(), Constant(int(low)), Constant(int(high)))):
            return [(low, high)]
    if paths_in(condition):
        raise_semantic_error(
            "For delete statement, where clause can only contain time expressions, "
            "value filter is not currently supported."
        )
    raise_semantic_error(
        "For delete statement, where clause can only contain atomic expressions like : time > XXX, time <= XXX, "
        "or two atomic expressions connected by 'AND'"
    )
