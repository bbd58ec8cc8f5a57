"""Lists the kinds of single value that the client knows, and converts each to one of Python's plain types.

Rows, columns of objects and the parameters of DB-API all use these rules, so a value means the same in each.
"""

import math
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from numbers import Number
from uuid import UUID

import numpy as np

from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.schema import EXACT_IN_DOUBLE

PlainValue = bool | int | float | str | bytes | date | datetime

PLAIN_TYPES = frozenset({bool, int, float, str, bytes})
"""The types whose values need no conversion, and never stand for a gap."""

DURATION_ADVICE = "convert durations to numbers, as with total_seconds() or by dividing by numpy.timedelta64(1, 's')"


class _FineDatetime(datetime):
    """A datetime that also has nanoseconds, as the timestamps of pandas do."""

    nanosecond = 0


def plain_value(value: object) -> PlainValue:
    """Convert a value of Python, numpy or pandas to a plain one. Raises `ValueRefused` for a kind that is not listed.

    A subclass, such as an `IntEnum`, counts as the number or string that it holds, however it prints itself.
    """
    match value:
        case float():
            return float(value)
        case bool() | np.bool_():
            return bool(value)
        case str():
            return str.__str__(value)
        case timedelta() | np.timedelta64():  # For numpy, the latter is an integer.
            advice = DURATION_ADVICE
        case int() | np.integer():
            return int(value)
        case np.floating():
            return float(value)
        case bytes() | bytearray() | memoryview():
            return bytes(value)
        case Decimal():
            return number_of_decimal(value)
        case date():
            return value
        case np.datetime64():
            return _date_of_numpy(value)
        case _:
            advice = "convert it to a bool, int, float, str, date or datetime, as with str() or an Enum's .value"
    raise ValueRefused(f"{value!r:.80} is a {type(value).__name__}, which no series holds: {advice}")


def number_of_decimal(value: Decimal) -> int | float:
    """Convert a `Decimal` to an integer or to the nearest float. Raises `ValueRefused` rather than round a whole one.

    As in Python's own literals, 22 is an integer and 22.0 a float, unless that float would be beyond 2^53.
    """
    if value.is_nan():
        return math.nan
    nearest = float(value)
    if value.is_infinite() or value != value.to_integral_value():
        return nearest
    if -(2**63) <= value < 2**63:
        has_decimals = int(value.as_tuple().exponent) < 0
        return nearest if has_decimals and -EXACT_IN_DOUBLE <= value <= EXACT_IN_DOUBLE else int(value)
    if value in (Decimal.from_float(nearest), Decimal(repr(nearest))):
        return nearest
    raise ValueRefused(
        f"{value!r:.80} does not fit into 64 bits, and a DOUBLE would round it: convert it with str(), or with float() "
        "to accept the rounding"
    )


def plain_time(value: object) -> object:
    """Convert a date or a `numpy.datetime64` to a datetime, and return any other value as it is.

    A date stands for its local midnight.
    """
    if type(value) in (int, datetime):
        return value
    if isinstance(value, np.datetime64):
        value = _date_of_numpy(value)
    return datetime.combine(value, time.min) if isinstance(value, date) and not isinstance(value, datetime) else value


def plain_name(value: object) -> str:
    """Convert the label of a column, or the cell that names a device, to a string. Raises `ValueRefused`."""
    if isinstance(value, str):
        return str.__str__(value)
    if isinstance(value, Number | np.bool_ | np.datetime64 | date | time | timedelta | UUID):
        return str(value)
    if not isinstance(value, bytes):
        raise ValueRefused(f"{value!r:.80} is a {type(value).__name__}, not a name: convert it with str()")
    try:
        return value.decode()
    except UnicodeDecodeError:
        raise ValueRefused(f"the name {value!r:.80} is not UTF-8: convert it with decode() or hex()") from None


def in_plain_unit(times: np.ndarray) -> np.ndarray:
    """Convert an array of `datetime64` in any unit, such as `10s` or `h`, to days, seconds, ms, us or ns.

    Raises `ValueRefused` for times that do not fit into that unit.
    """
    unit, _ = np.datetime_data(times.dtype)
    plain = {"Y": "D", "M": "D", "W": "D", "h": "s", "m": "s", "generic": "s", "ps": "ns", "fs": "ns", "as": "ns"}
    wanted = np.dtype(f"datetime64[{plain.get(unit, unit)}]")
    is_exact = wanted == times.dtype or unit in ("generic", "ps", "fs", "as")
    # Only the newer releases of numpy report an overflow. With the others, it shows on the way back.
    with suppress(OverflowError):
        converted = times.astype(wanted, copy=False)
        if is_exact or np.array_equal(converted.astype(times.dtype), times, equal_nan=True):
            return converted
    raise ValueRefused(f"some times of type {times.dtype} do not fit into {wanted}")


def _date_of_numpy(value: np.datetime64) -> date:
    """Convert a `datetime64` to a date if it counts days or longer units, and otherwise to a datetime."""
    value = in_plain_unit(np.array([value]))[0]
    nanosecond = 0
    if np.datetime_data(value.dtype)[0] == "ns" and not np.isnat(value):
        microseconds, nanosecond = divmod(int(value.astype(np.int64)), 1_000)
        value = np.datetime64(microseconds, "us")
    moment = value.item()
    if not isinstance(moment, date):
        raise ValueRefused(f"{value!r} is not a time in the years 1 to 9999")
    if not nanosecond or not isinstance(moment, datetime):
        return moment
    fine = _FineDatetime.combine(moment.date(), moment.time())
    fine.nanosecond = nanosecond
    return fine
