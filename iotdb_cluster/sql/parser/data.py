"""Parses INSERT."""

from iotdb_cluster.errors import StatusCode
from iotdb_cluster.sql.expressions import NULL, Constant
from iotdb_cluster.sql.parse_error import ParseError
from iotdb_cluster.sql.parser import v2020_forms
from iotdb_cluster.sql.parser.expressions import parse_constant, with_quoted_time
from iotdb_cluster.sql.parser.reader import Reader, checked_node, raise_semantic_error
from iotdb_cluster.sql.slips import slips_in
from iotdb_cluster.sql.statements import AFTER_NOW, AT_NOW, InsertRows
from iotdb_cluster.sql.times import rest_of
from iotdb_cluster.sql.tokens import Token
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.paths import node_of
from iotdb_cluster.types.precision import GREATEST_TIME

_TIMES = ("TIME", "TIMESTAMP")
_MOST_DIGITS = 300
"""The most digits of an integer in an INSERT that is read as a DOUBLE because it exceeds 64 bits.

Every number with this many digits is in the range of a DOUBLE.
"""


def insert(reader: Reader) -> InsertRows:
    """Parse the rest of `INSERT INTO device(time, ...) [ALIGNED] VALUES (...), (...)`."""
    device = reader.path()
    reader.expect("(")
    if reader.is_strict and reader.next.key not in _TIMES:
        reader.refuse("TIMESTAMP")
    columns = reader.list_of(_column)
    reader.expect(")")
    aligned = reader.accept_new("ALIGNED")
    if not reader.accept_2020("VALUE"):
        reader.expect("VALUES")
    at = _time_column(reader, [token for token, _ in columns])
    measurements = tuple([name for place, (_, name) in enumerate(columns) if place != at])
    rests_ns: list[int] = []
    rows = [_row(reader, at, rests_ns)]
    while reader.accept_new(","):
        rows.append(_row(reader, at, rests_ns))
    _check(reader, measurements, [len(row) - (at is not None) for row in rows])
    if at is None:
        if len(rows) > 1:
            raise_semantic_error("need timestamps when insert multi rows")
        return InsertRows(device, measurements, (), tuple(rows), aligned)
    times = tuple([_time(with_quoted_time(reader, row[at])) for row in rows])
    values = tuple([row[:at] + row[at + 1 :] for row in rows])
    doubt = reader.doubt_about_dates(are_bounds=False) or next(iter(slips_in(reader.dates).doubts), "")
    return InsertRows(device, measurements, times, values, aligned, tuple(rests_ns), doubt, frozenset(reader.dates))


def _column(reader: Reader) -> tuple[Token, str]:
    token = reader.next
    if not reader.is_2020:
        return token, node_of(checked_node(reader.name()) if token.kind == "word" else reader.name())
    name = v2020_forms.measurement(token)
    return reader.refuse("a name") if name is None else (reader.take(), name)


def _time_column(reader: Reader, columns: list[Token]) -> int | None:
    """Return the position of the time column, or None if there is none.

    If there is a time column without backticks, another `time` in backticks is a measurement. In the 2020 dialect, a
    second `time` is always a measurement.
    """
    found = [place for place, token in enumerate(columns) if token.key in _TIMES]
    found = found or [place for place, token in enumerate(columns) if token.content.upper() in _TIMES]
    if len(found) > 1 and not reader.is_2020:
        raise_semantic_error("One row should only have one time value")
    return found[0] if found else None


def _row(reader: Reader, time_column: int | None, rests_ns: list[int]) -> tuple[Constant, ...]:
    """Parse the constants of a row, and append the item of `InsertRows.rests_ns` for its time."""
    reader.expect("(")
    values: list[Constant] = []
    while not values or reader.accept(","):
        if len(values) != time_column:
            values.append(_value(reader))
            continue
        first = reader.next
        if reader.is_2020:
            time = reader.timestamp()
            values.append(Constant(time, str(time)))
        else:
            values.append(_value(reader))
        if first.key == "NOW":
            rests_ns.append(AT_NOW if reader.peek(-1).key == ")" else AFTER_NOW)
        else:
            rests_ns.append(rest_of(first.text, reader.source.precision) if first.kind == "timestamp" else 0)
    if reader.is_strict and len(values) == 1:
        reader.refuse()
    reader.expect(")")
    return tuple(values)


def _value(reader: Reader) -> Constant:
    """Parse one value of a row.

    In the current dialect, an integer beyond 64 bits becomes a float, so that a DOUBLE series can take it. Such an
    integer is refused if it has a sign, or more than `_MOST_DIGITS` digits.
    """
    if reader.is_2020:
        return NULL if reader.accept_new("NULL") else v2020_forms.required_value(reader)
    token = reader.next
    if token.kind == "integer" and len(token.text) <= _MOST_DIGITS and int(token.text) > GREATEST_TIME:
        return Constant(float(reader.take().text), token.text)
    return parse_constant(reader)


def _check(reader: Reader, measurements: tuple[str, ...], counts: list[int]) -> None:
    """Raise an error if the measurements of an INSERT are missing, repeated, or do not match the values.

    `counts` has the number of values in each row. The 2020 dialect allows repeated measurements.
    """
    if not measurements:
        reader.invalid(reader.peek(-1), "InsertStatement should contain at least one measurement")
    seen: set[str] = set()
    for name in measurements:
        if name in seen and not reader.is_2020:
            raise_semantic_error(f"Insertion contains duplicated measurement: {name[:200]}")
        seen.add(name)
    for number, count in enumerate(counts, 1):
        if count != len(measurements):
            where = f" in row {number}" if len(counts) > 1 else ""
            if reader.is_2020:
                problem = f"{counted(len(measurements), 'measurement')} and {counted(count, 'value')}{where}"
                last = reader.peek(-2)
                raise ParseError(problem, last.start_pos, last.end_pos, code=StatusCode.EXECUTE_STATEMENT_ERROR)
            raise_semantic_error(
                f"the measurementList's size {len(measurements)} is not consistent with the valueList's size "
                f"{count}{where}"
            )


def _time(constant: Constant) -> int:
    if type(constant.value) is int:
        return constant.value
    raise_semantic_error(f"{constant.text[:40]} is not a time: write a number or a date")
