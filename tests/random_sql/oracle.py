"""The right answer to a SELECT, as slowly and plainly as docs/internals/wire/client-2020.md says it."""

import math
import struct
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from functools import lru_cache
from typing import Any
from zoneinfo import ZoneInfo

from tests.random_sql.database import Database, Mistake, Series, Value
from tests.random_sql.local_windows import HOUR, local_windows
from tests.random_sql.select import Between, Both, Compare, Condition, Either, FillRule, Item, Not, Select, Windows

NUMBERS = ("INT32", "INT64", "FLOAT", "DOUBLE")
INTEGERS = {"INT32": 2**31, "INT64": 2**63}
FIRST_TIME, LAST_TIME = -(2**63), 2**63 - 1
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
DAY = 86_400_000
ZONE = ZoneInfo("Europe/Berlin")
"""The time zone of all sessions."""

Points = list[tuple[int, Value]]
Cell = Any
"""A value, None, or `Near`."""


@dataclass(frozen=True)
class Near:
    """A number that is calculated: in which order is free, so the answer may differ by `error`."""

    value: float
    error: float


@dataclass
class Answer:
    """Names and types of the columns as they are listed, and the rows, in which each distinct column stands once.

    DISABLE ALIGN has points for each column instead of rows.
    """

    operation: str
    columns: list[tuple[str, str]]
    rows: list[tuple[int, list[Cell]]] = field(default_factory=list)
    apart: list[list[tuple[int, Cell]]] | None = None


@dataclass(frozen=True)
class Column:
    """A selected series, plain or in a function, with name and type as the answer lists them."""

    name: str
    data_type: str
    series: Series
    function: str = ""


def answer(select: Select, database: Database) -> Answer:
    """The answer; raises `Mistake` for a statement that must be refused."""
    _check(select)
    return _by_device(select, database) if select.by_device else _by_time(select, database)


def _check(select: Select) -> None:
    functions = [bool(item.function) for item in select.items]
    if any(functions) != all(functions):
        raise Mistake("paths and functions are selected together")
    if select.windows and not all(functions):
        raise Mistake("GROUP BY without functions")
    if select.windows and select.windows.step < select.windows.length:
        raise Mistake("the step is shorter than the window")
    if not select.aligned and (any(functions) or select.windows or select.fill):
        raise Mistake("DISABLE ALIGN is for plain points")
    if any(rule.method == "linear" and rule.data_type in ("text", "boolean") for rule in select.fill):
        raise Mistake("only numbers are filled by linear")
    if select.last and (any(functions) or select.windows or select.fill or not select.aligned or select.by_device):
        raise Mistake("SELECT LAST is for plain points")
    if select.last and select.where and not _bounds_time(select.where):
        raise Mistake("the condition of SELECT LAST can only bound the time")
    if select.by_device and any("." in item.path for item in select.items):
        raise Mistake("with GROUP BY DEVICE a path is one node")


# ---- one row for each time


def _by_time(select: Select, database: Database) -> Answer:
    columns = []
    for item in select.items:
        for prefix in select.prefixes:
            for series in _found(f"{prefix}.{item.path}", database):
                columns.append(_column(select, item, series, series.path))
    columns = _cut(select, columns)
    _check_types(columns)
    holds = _condition(select, database, select.prefixes)
    distinct = list({column.name: column for column in columns}.values())
    listed = [(column.name, column.data_type) for column in columns]
    if select.last:
        return _newest(select, distinct, holds)
    if not select.aligned:
        apart = [
            _limited(select, [(time, value) for time, value in sorted(column.series.points.items()) if holds(time)])
            for column in distinct
        ]
        return Answer("QUERY", listed, apart=apart)
    if select.windows:
        # There may be more windows than anybody could count.
        starts = _limited(select, starts_of(select.windows))
        return Answer("GROUPBY", listed, _windows(select.windows, starts, distinct, holds))
    return Answer(_operation(select), listed, _limited(select, _rows(select, distinct, holds)))


def _bounds_time(condition: Condition) -> bool:
    """True for comparisons with the time, joined by AND, that leave one range of times."""
    match condition:
        case Compare(path, op):
            return path == "time" and op != "!="
        case Between(path):
            return path == "time"
        case Both(left, right):
            return _bounds_time(left) and _bounds_time(right)
    return False


def _newest(select: Select, columns: list[Column], holds: Callable[[int], bool]) -> Answer:
    """SELECT LAST: the newest point of each series, its value as text."""
    rows: list[tuple[int, list[Cell]]] = []
    for column in columns:
        times = [time for time in column.series.points if holds(time)]
        if times:
            value = column.series.points[max(times)]
            rows.append((max(times), [column.name, _text(value, column.data_type), column.data_type]))
    return Answer("LAST", [(name, "TEXT") for name in ("Timeseries", "Value", "DataType")], _limited(select, rows))


def _text(value: Value, data_type: str) -> str:
    """The shortest text that means the value, with an exponent where Java writes one."""
    if isinstance(value, bool):
        return str(value).lower()
    if not isinstance(value, float):
        return str(value)
    if data_type == "FLOAT" and math.isfinite(value):
        texts = (f"{value:.{digits}g}" for digits in range(1, 10))
        value = next(float(text) for text in texts if as_float32(float(text)) == value)
    if not math.isfinite(value) or value == 0 or 1e-3 <= abs(value) < 1e7:
        return str(value).replace("nan", "NaN").replace("inf", "Infinity")
    exact = Decimal(repr(value)).normalize()
    first, *others = map(str, exact.as_tuple().digits)
    return f"{'-' * exact.is_signed()}{first}.{''.join(others) or '0'}E{exact.adjusted()}"


# ---- GROUP BY DEVICE


def _by_device(select: Select, database: Database) -> Answer:
    columns = []
    of_device: dict[str, dict[str, Column]] = {}
    for prefix in select.prefixes:
        for item in select.items:
            for series in database.matching(f"{prefix}.{item.path}"):
                of_device.setdefault(series.device, {})
    for item in select.items:
        of_item = {}
        matches = [series for prefix in select.prefixes for series in database.matching(f"{prefix}.{item.path}")]
        # A wildcard stands for the measurements of the first device, then for the further ones of the next.
        in_order = list(dict.fromkeys(series.device for series in matches))
        for series in sorted(matches, key=lambda series: in_order.index(series.device)):
            column = _column(select, item, series, series.measurement)
            of_item.setdefault(column.name, column)
            of_device[series.device][column.name] = column
        columns += of_item.values()
    if not columns:
        raise Mistake("no device has any of the measurements")
    columns = _cut(select, columns)
    names = list(dict.fromkeys(column.name for column in columns))
    _check_types([known[name] for known in of_device.values() for name in names if name in known])
    devices = [device for device, known in of_device.items() if any(name in known for name in names)]
    rows = []
    for device in devices:
        known = [of_device[device][name] for name in names if name in of_device[device]]
        holds = _condition(select, database, [device], others=devices)
        for time, cells in _rows(select, known, holds):
            of_name = dict(zip((column.name for column in known), cells, strict=True))
            rows.append((time, [device, *(of_name.get(name) for name in names)]))
    listed = [("Device", "TEXT"), *((column.name, column.data_type) for column in columns)]
    return Answer(_operation(select), listed, _limited(select, rows))


# ---- columns


def _found(pattern: str, database: Database) -> list[Series]:
    found = database.matching(pattern)
    if not found:
        raise Mistake(f"{pattern} matches no series")
    return found


def _column(select: Select, item: Item, series: Series, name: str) -> Column:
    if not item.function or select.fill:
        return Column(name, series.data_type, series)
    data_type = {"count": "INT64", "min_time": "INT64", "max_time": "INT64", "sum": "DOUBLE", "avg": "DOUBLE"}
    return Column(item.label(name), data_type.get(item.function, series.data_type), series, item.function)


def _check_types(columns: list[Column]) -> None:
    types: dict[str, str] = {}
    for column in columns:
        if column.function in ("sum", "avg") and column.series.data_type not in NUMBERS:
            raise Mistake(f"{column.function} of {column.series.data_type}")
        if types.setdefault(column.name, column.data_type) != column.data_type:
            raise Mistake(f"{column.name} has two types")


def _cut(select: Select, columns: list[Column]) -> list[Column]:
    if select.series_offset and select.series_offset >= len(columns):
        raise Mistake("SOFFSET leaves no column")
    most = len(columns) if select.series_limit is None else select.series_limit
    return columns[select.series_offset :][:most]


def _limited(select: Select, rows: Any) -> Any:
    """Of a list, or of a range."""
    return rows[select.offset :] if select.limit is None else rows[select.offset : select.offset + select.limit]


def _operation(select: Select) -> str:
    if select.fill:
        return "FILL"
    if select.windows:
        return "GROUPBY"
    return "AGGREGATION" if select.items[0].function else "QUERY"


# ---- rows


def _rows(select: Select, columns: list[Column], holds: Callable[[int], bool]) -> list[tuple[int, list[Cell]]]:
    if select.fill:
        assert isinstance(select.where, Compare)
        time = int(select.where.constant)
        return [(time, [_filled(column.series, time, select.fill) for column in columns])]
    if select.windows:
        return _windows(select.windows, starts_of(select.windows), columns, holds)
    if select.items[0].function:
        row = [_gathered(column, FIRST_TIME, LAST_TIME, holds) for column in columns]
        return [] if all(cell is None for cell in row) else [(0, row)]
    times = sorted({time for column in columns for time in column.series.points if holds(time)})
    return [(time, [column.series.points.get(time) for column in columns]) for time in times]


def starts_of(windows: Windows) -> Sequence[int]:
    if windows.unit == "ms":
        return range(windows.start, windows.last + 1, windows.step)
    if windows.unit == "h":
        return list(_local_windows(windows))
    days = (windows.last - windows.start) // DAY + 2
    starts = [_days_later(windows.start, number) for number in range(0, max(0, days), windows.step)]
    return [start for start in starts if start <= windows.last]


@lru_cache(16)
def _local_windows(windows: Windows) -> dict[int, int]:
    return dict(local_windows(windows.start, windows.last + 1, windows.length * HOUR, windows.step * HOUR, ZONE))


def _days_later(time: int, days: int) -> int:
    """The same time of day: a day has 23 or 25 hours where the clocks change."""
    later = (EPOCH + timedelta(milliseconds=time)).astimezone(ZONE) + timedelta(days=days)
    return (later - EPOCH) // timedelta(milliseconds=1)


def end_of(start: int, windows: Windows) -> int:
    """The last time of the window that begins at `start`."""
    if windows.unit == "h":
        return _local_windows(windows)[start] - 1
    next_start = start + windows.length if windows.unit == "ms" else _days_later(start, windows.length)
    return min(next_start - 1, windows.last)


def _windows(
    windows: Windows, starts: Sequence[int], columns: list[Column], holds: Callable[[int], bool]
) -> list[tuple[int, list[Cell]]]:
    return [
        (start, [_gathered(column, start, end_of(start, windows), holds) for column in columns]) for start in starts
    ]


# ---- functions


def _gathered(column: Column, first: int, last: int, holds: Callable[[int], bool]) -> Cell:
    """A function over the points from `first` to `last` at which the condition holds."""
    points = [(time, value) for time, value in sorted(column.series.points.items()) if first <= time <= last]
    points = [(time, value) for time, value in points if holds(time)]
    values = [value for _, value in points]
    match column.function:
        case "count":
            return len(points)
        case "sum":
            return _sum(values)
    if not points:
        return None
    match column.function:
        case "avg":
            total = _sum(values)
            return Near(total.value / len(values), total.error / len(values))
        case "min_time":
            return points[0][0]
        case "max_time":
            return points[-1][0]
        case "first_value":
            return values[0]
        case "last_value":
            return values[-1]
        case "min_value":
            return min(values, key=rank)
        case "max_value":
            return max(values, key=rank)
    raise AssertionError(column.function)


def _sum(values: Iterable[Any]) -> Near:
    numbers = [float(value) for value in values]
    return Near(sum(numbers, 0.0), 1e-14 * len(numbers) * sum(map(abs, numbers)))


def rank(value: Value) -> tuple[bool, Value]:
    """The order of values: NaN equals itself and is greater than every number."""
    return (True, 0) if isinstance(value, float) and math.isnan(value) else (False, value)


# ---- FILL


def _filled(series: Series, time: int, rules: tuple[FillRule, ...]) -> Cell:
    rule = {rule.data_type.upper(): rule for rule in rules}.get(series.data_type)
    if time in series.points or rule is None:
        return series.points.get(time)
    before = [at for at in series.points if at < time and (rule.before is None or at >= time - rule.before)]
    if not before:
        return None
    start, low = max(before), series.points[max(before)]
    if rule.method == "previous":
        return low
    after = [at for at in series.points if at > time and (rule.after is None or at <= time + rule.after)]
    if not after:
        return None
    end, high = min(after), series.points[min(after)]
    assert not isinstance(low, str) and not isinstance(high, str)
    if series.data_type in INTEGERS:
        share = abs(high - low) * (time - start) // (end - start)
        return low + share if high > low else low - share
    value = low + (high - low) * ((time - start) / (end - start))
    return Near(value, 1e-6 * (abs(low) + abs(high)))


# ---- conditions


def _condition(
    select: Select, database: Database, prefixes: Iterable[str], others: Iterable[str] = ()
) -> Callable[[int], bool]:
    """Whether the condition holds at a time.

    A suffix stands behind each prefix and must hold for all series that it meets. Of a device that lacks the series
    nothing holds, if one of the `others` has it.
    """
    if select.where is None or select.fill:
        return lambda time: True
    known = list(prefixes)

    def series_of(path: str) -> list[Series] | None:
        if path.startswith("root."):
            return _found(path, database)
        is_lacking = others and not database.matching(f"{known[0]}.{path}")
        if is_lacking and any(database.matching(f"{other}.{path}") for other in others):
            return None
        return [series for prefix in known for series in _found(f"{prefix}.{path}", database)]

    def holds(condition: Condition, *, negated: bool) -> Callable[[int], bool]:
        match condition:
            case Not(term):
                return holds(term, negated=not negated)
            case Both(left, right) | Either(left, right):
                one, other = holds(left, negated=negated), holds(right, negated=negated)
                # Not both is one of them not.
                if isinstance(condition, Both) is not negated:
                    return lambda time: one(time) and other(time)
                return lambda time: one(time) or other(time)
            case Between():
                return holds(condition.meaning, negated=negated)
            case Compare("time", op, constant):
                moment = int(constant)
                return lambda time: _compares(time, op, moment, negated=negated)
            case Compare(path, op, constant):
                compared = series_of(path)
                if compared is None:
                    return lambda time: False
                tests = [(series.points, _constant(constant, series.data_type)) for series in compared]
                return lambda time: all(
                    time in points and _compares(points[time], op, wanted, negated=negated) for points, wanted in tests
                )

    return holds(select.where, negated=False)


def _compares(value: Value, op: str, constant: Value, *, negated: bool) -> bool:
    left, right = rank(value), rank(constant)
    found = {
        "=": left == right, "!=": left != right, "<": left < right, "<=": left <= right, ">": left > right,
        ">=": left >= right,
    }[op]  # fmt: skip
    return found is not negated


def _constant(text: str, data_type: str) -> Value:
    """A constant as a value of the type of its series; raises `Mistake` where it is none."""
    is_text = text[0] in "'\""
    try:
        match data_type:
            case "TEXT":
                return text[1:-1] if is_text else text
            case "BOOLEAN":
                if text[0].isalpha():
                    return text.lower() == "true"
                return {"0": False, "1": True}[text]
            case "INT32" | "INT64":
                number = int(text)
                if not -INTEGERS[data_type] <= number < INTEGERS[data_type]:
                    raise Mistake(f"{text} is no {data_type}")
                return number
            case "FLOAT":
                return as_float32(float(text))
        return float(text)
    except ValueError, KeyError:
        raise Mistake(f"{text} is no {data_type}") from None


def as_float32(number: float) -> float:
    """The nearest number that a FLOAT can be."""
    found: float = struct.unpack("f", struct.pack("f", number))[0]
    return found
