"""Random columns in all containers and types, each with the plain values that it stands for.

The plain values come first, and the container is built from them. So the expected result does not depend on how any
library reads that container.
"""

import array
import enum
import math
from collections import deque
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from zoneinfo import ZoneInfo

import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa

ZONE = "America/New_York"
"""The zone of the session."""
FAMILIES = ("python", "numpy", "pandas", "arrow", "polars")

_ZONES = [UTC, ZoneInfo("Asia/Kolkata"), ZoneInfo("Europe/Berlin"), timezone(timedelta(hours=-3))]
_EPOCH = datetime(1970, 1, 1)  # noqa: DTZ001
_DAY_NS = 86_400 * 10**9
_UNITS_NS = {
    "ns": 1,
    "us": 10**3,
    "ms": 10**6,
    "s": 10**9,
    "m": 60 * 10**9,
    "h": 3_600 * 10**9,
    "D": _DAY_NS,
    "10ns": 10,
    "250us": 250_000,
    "100ms": 10**8,
    "10s": 10**10,
    "15m": 900 * 10**9,
    "2D": 2 * _DAY_NS,
    "W": 7 * _DAY_NS,
}
_ARROW_UNITS = ["s", "ms", "us", "ns"]


class State(str, enum.Enum):  # noqa: UP042 - unlike a StrEnum, it prints its name
    RUNNING = "running"


class Level(int, enum.Enum):
    HIGH = 7


class Colour(enum.Enum):
    RED = 1


@dataclass(frozen=True)
class Moment:
    """What a clock shows, in nanoseconds since 1970. Without a zone, it is the session's clock."""

    clock_ns: int
    zone: object = None

    @property
    def clock(self):
        return _EPOCH + timedelta(microseconds=self.clock_ns // 1000)

    @property
    def utc_ns(self):
        offset = self.clock.replace(tzinfo=self.zone or ZoneInfo(ZONE)).utcoffset()
        return self.clock_ns - offset // timedelta(seconds=1) * 10**9


@dataclass(frozen=True)
class Column:
    container: object
    plain: list | None
    """For each row a bool, int, float, str, bytes, date, `Moment` or None. None for a column to refuse."""
    type_name: str = ""
    """The type to declare for the column, if it has one."""


# -- containers --------------------------------------------------------------------------------------------------------


def _object_array(objects):
    return np.fromiter(objects, object, len(objects))


def _of_objects(random, family, objects):
    """Put objects with None for gaps into a container of a family, which must not be Arrow."""
    marks = {"python": [None, None, pd.NA, pd.NaT, np.ma.masked], "numpy": [None, pd.NA], "polars": [None]}
    mark = random.choice(marks.get(family, [None, pd.NA, math.nan]))
    marked = [mark if each is None else each for each in objects]
    if family == "python":
        return random.choice([list, list, tuple, deque])(marked)
    if family == "polars":
        return pl.Series(marked, dtype=pl.Object)
    if family == "pandas":
        return pd.Series(_object_array(marked), dtype=object)
    if random.random() < 0.3:
        return np.ma.array(_object_array(objects), mask=[each is None for each in objects])
    return _object_array(marked)


def _of_numpy(random, values, plain):
    """Vary the layout of an array, and mask its gaps."""
    if values.dtype.kind in "iufM" and random.random() < 0.2:
        values = values.astype(values.dtype.newbyteorder())
    if random.random() < 0.2:
        values = np.repeat(values, 2)[::2]
    is_gap = [each is None for each in plain]
    return np.ma.array(values, mask=is_gap) if any(is_gap) or random.random() < 0.1 else values


def _of_arrow(random, family, values):
    """Put an Arrow array into a container of a family, which is Arrow, Polars or pandas."""
    kind = values.type
    is_text = pa.types.is_string(kind) or pa.types.is_large_string(kind)
    if family == "polars":
        series = pl.Series(values)
        return series.cast(pl.Categorical) if is_text and random.random() < 0.4 else series
    can_encode = not (pa.types.is_float16(kind) or pa.types.is_string_view(kind) or pa.types.is_binary_view(kind))
    can_encode &= not pa.types.is_nested(kind)
    if family == "pandas" and random.random() < 0.7:
        nullable = {pa.int64(): pd.Int64Dtype(), pa.uint64(): pd.UInt64Dtype(), pa.bool_(): pd.BooleanDtype()}
        nullable |= {pa.float64(): pd.Float64Dtype()}
        needs_nullable = values.null_count and (pa.types.is_integer(kind) or pa.types.is_boolean(kind))
        if not needs_nullable or kind in nullable:
            series = values.to_pandas(types_mapper=nullable.get if needs_nullable or random.random() < 0.3 else None)
            return series.astype("category") if can_encode and random.random() < 0.25 else series
    cut = random.randrange(len(values) + 1)
    chunks = random.choice(
        [[values], [values[:cut], values[cut:]], [pa.concat_arrays([values, values])[len(values) :]]]
    )
    if can_encode and random.random() < 0.35:
        null_encoding = random.choice(["mask", "encode"])
        chunks = [chunk.dictionary_encode(null_encoding=null_encoding) for chunk in chunks]
    if family == "pandas":
        return pd.Series(pd.arrays.ArrowExtensionArray(pa.chunked_array(chunks)))
    return chunks[0] if len(chunks) == 1 else pa.chunked_array(chunks)


def _takes_objects(random, family):
    return family == "python" or (family != "arrow" and random.random() < 0.3)


def _with_gaps(random, values):
    """Make gaps of some values, but never of all."""
    kept = random.randrange(len(values))
    share = random.choice([0, 0.4])
    return [None if place != kept and random.random() < share else value for place, value in enumerate(values)]


# -- times -------------------------------------------------------------------------------------------------------------


def _clocks_ns(random, count):
    """Return clock readings that are weeks apart, and far from the nightly changes of the clocks."""
    first_day = random.choice([19_700, 19_700, 11_000, -4_000])
    days = [first_day + 20 * row + random.randrange(5) for row in range(count)]
    return [day * _DAY_NS + random.randrange(_DAY_NS // 4, _DAY_NS) for day in days]


def _floored(clock_ns, unit):
    return clock_ns - clock_ns % _UNITS_NS[unit]


def _time_object(random, form, clock_ns, per_second):
    zone = random.choice(_ZONES) if form.startswith("aware") else None
    if form in ("int", "numpy int"):
        number = clock_ns * per_second // 10**9
        return (number if form == "int" else np.int64(number)), number
    if form.endswith("pandas"):
        return pd.Timestamp(clock_ns).tz_localize(zone), Moment(clock_ns, zone)
    if form in _UNITS_NS:
        return np.datetime64(clock_ns // _UNITS_NS[form], form), Moment(_floored(clock_ns, form))
    moment = Moment(_floored(clock_ns, "D" if form == "date" else "us"), zone)
    return (moment.clock.date() if form == "date" else moment.clock.replace(tzinfo=zone)), moment


def _timestamps(random, family, clocks, *, units, forms, per_second=None):
    """Return a container of times, and their plain values. A clock reading of None is a gap."""
    if _takes_objects(random, family):
        chosen = random.sample([*forms, random.choice(units)], random.choice([1, 1, 2, 3]))
        pairs = [
            (None, None) if clock is None else _time_object(random, random.choice(chosen), clock, per_second)
            for clock in clocks
        ]
        return _of_objects(random, family, [given for given, _ in pairs]), [plain for _, plain in pairs]
    unit = random.choice(units if family == "numpy" else _ARROW_UNITS)
    zone = random.choice([None, None, *_ZONES[:3]]) if family != "numpy" else None
    plain = [None if clock is None else Moment(_floored(clock, unit), zone) for clock in clocks]
    numbers = [each and (each.utc_ns if zone else each.clock_ns) // _UNITS_NS[unit] for each in plain]
    if family == "numpy":
        values = np.array([number or 0 for number in numbers]).view(f"datetime64[{unit}]")
        return _of_numpy(random, values, plain), plain
    return _of_arrow(random, family, pa.array(numbers, pa.timestamp(unit, zone and str(zone)))), plain


_DATETIME_FORMS = ["naive", "aware", "naive pandas", "aware pandas"]


def time_column(random, family, count, per_second):
    clocks = _clocks_ns(random, count)
    kind = random.choices(["timestamps", "numbers", "dates", "unknown"], [12, 3, 2, 1])[0]
    if kind == "timestamps":
        forms = [*_DATETIME_FORMS, "date", "int", "numpy int"]
        clocks = [abs(clock) for clock in clocks] if random.random() < 0.5 else clocks
        return Column(*_timestamps(random, family, clocks, units=list(_UNITS_NS), forms=forms, per_second=per_second))
    if kind == "dates":
        plain = [Moment(_floored(clock, "D")) for clock in clocks]
        return Column(_dates(random, family, [moment.clock.date() for moment in plain]), plain)
    if kind == "numbers":
        numbers = [abs(clock) * per_second // 10**9 for clock in clocks]
        return Column(_numbers(random, family, numbers, random.choice(["int64", "uint64"])), numbers)
    objects = random.choice(
        [
            [Moment(clock).clock.isoformat() for clock in clocks],
            [clock / 10**9 for clock in clocks],
            [timedelta(seconds=row) for row in range(count)],
            [None, *(Moment(clock).clock for clock in clocks[1:])],
            [row % 2 == 0 for row in range(count)],
        ]
    )
    return _unknown(random, family, objects)


def _dates(random, family, days):
    if _takes_objects(random, family):
        return _of_objects(random, family, days)
    if family == "numpy":
        return _of_numpy(random, np.array([day or date.min for day in days], "datetime64[D]"), days)
    # Polars reads date64 as timestamps.
    kind = pa.date32() if family == "polars" else random.choice([pa.date32(), pa.date64()])
    return _of_arrow(random, family, pa.array(days, kind))


def _unknown(random, family, objects):
    if _takes_objects(random, family):
        return Column(_of_objects(random, family, objects), None)
    if family == "numpy":
        is_duration = isinstance(objects[0], timedelta)
        return Column(np.array(objects, "timedelta64[ns]") if is_duration else _object_array(objects), None)
    return Column(_of_arrow(random, family, pa.array(objects)), None)


# -- values ------------------------------------------------------------------------------------------------------------


def _numbers(random, family, plain, dtype):
    scalar = np.dtype(dtype).type
    if family == "python" and dtype == "int64" and None not in plain and random.random() < 0.2:
        return array.array("q", plain)
    if _takes_objects(random, family):
        share = random.choice([0, 0.5, 1])
        objects = [scalar(each) if each is not None and random.random() < share else each for each in plain]
        return _of_objects(random, family, objects)
    values = np.array([0 if each is None else each for each in plain], dtype)
    if family == "numpy":
        return _of_numpy(random, values, plain)
    return _of_arrow(random, family, pa.array(values, mask=np.array([each is None for each in plain])))


def _integers(random, family, count):
    dtype = random.choice(["int8", "int16", "int32", "int64", "int64", "uint8", "uint16", "uint32", "uint64"])
    least, greatest = np.iinfo(dtype).min, min(np.iinfo(dtype).max, 2**63 - 1)
    plain = _with_gaps(random, [random.choice([least, greatest, 0, 100]) for _ in range(count)])
    return Column(_numbers(random, family, plain, dtype), plain, "INT64")


def _floats(random, family, count):
    dtype = random.choice(["float16", "float32", "float64", "float64"])
    samples = [1.5, -0.25, 0.0, 1024.0, math.inf, *([0.1, 1e300, 5e-324] if dtype == "float64" else [])]
    plain = _with_gaps(random, random.choices(samples, k=count))
    return Column(_numbers(random, family, plain, dtype), plain, "DOUBLE")


def _booleans(random, family, count):
    plain = _with_gaps(random, random.choices([True, False], k=count))
    return Column(_numbers(random, family, plain, "bool"), plain, "BOOLEAN")


def _mixed_numbers(random, family, count):
    if family == "arrow":
        return _floats(random, family, count)
    samples = [(2.5, 2.5), (3, 3), (np.float32(0.5), 0.5), (np.int8(-4), -4), (Level.HIGH, 7), (Decimal("0.1"), 0.1)]
    pairs = [(0.1, 0.1), *random.choices([*samples, (2**24 + 1, 2**24 + 1), (None, None)], k=count - 1)]
    return Column(_of_objects(random, family, [given for given, _ in pairs]), [plain for _, plain in pairs], "DOUBLE")


def _decimals(random, family, count):
    is_whole = random.random() < 0.5
    samples = [2**53 + 1, -(2**63), 2**62 + 1] if is_whole else [0.25, 19.99, -3.5]
    plain = _with_gaps(random, random.choices(samples, k=count))
    objects = [None if each is None else Decimal(str(each)) for each in plain]
    if family == "numpy" or _takes_objects(random, family):
        container = _of_objects(random, family, objects)
    else:
        container = _of_arrow(random, family, pa.array(objects, pa.decimal128(30, random.choice([2, 6]))))
    return Column(container, plain, "INT64" if is_whole else "DOUBLE")


def _strings(random, family, count, samples=("running", "", "größer", "a\0b", "007", "it's")):
    plain = _with_gaps(random, random.choices(samples, k=count)) if "" in samples else random.choices(samples, k=count)
    if _takes_objects(random, family):
        forms = [str, np.str_, lambda text: State.RUNNING if text == "running" else text]
        container = _of_objects(random, family, [each and random.choice(forms)(each) for each in plain])
    elif family == "numpy":
        container = _of_numpy(random, np.array([each or "" for each in plain], random.choice("UT")), plain)
    else:
        kinds = [pa.string(), pa.large_string(), *([pa.string_view()] if family != "pandas" else [])]
        container = _of_arrow(random, family, pa.array(plain, random.choice(kinds)))
    return Column(container, plain, "TEXT")


def _bytes_in(random, family, plain):
    if _takes_objects(random, family):
        return _of_objects(random, family, plain)
    if family == "numpy":
        return _of_numpy(random, np.array([each or b"" for each in plain]), plain)
    kinds = [pa.binary(), pa.large_binary(), *([pa.binary_view()] if family != "pandas" else [])]
    return _of_arrow(random, family, pa.array(plain, random.choice(kinds)))


def _bytes(random, family, count):
    plain = _with_gaps(random, random.choices([b"a\0b", b"\0z", b"", b"press"], k=count))
    return Column(_bytes_in(random, family, plain), plain, "TEXT")


def _date_values(random, family, count):
    plain = _with_gaps(random, random.choices([date(2024, 2, 29), date(1969, 12, 31), date(2200, 1, 1)], k=count))
    return Column(_dates(random, family, plain), plain)


def _timestamp_values(random, family, count):
    units = [unit for unit, length in _UNITS_NS.items() if length < _DAY_NS]
    clocks = _with_gaps(random, _clocks_ns(random, count))
    return Column(*_timestamps(random, family, clocks, units=units, forms=_DATETIME_FORMS))


def _unknown_values(random, family, count):
    if family != "arrow" and random.random() < 0.5:
        # Polars itself would make integers of these.
        others = [] if family == "polars" else [Colour.RED, np.timedelta64(5, "us")]
        value = random.choice([1j, Decimal(10**20 + 1), object(), *others])
        return Column(_of_objects(random, family, [value] * count), None, "INT64")
    objects = [random.choice([timedelta(seconds=5), [1], {"a": 1}])] * count
    return Column(_unknown(random, family, objects).container, None, "INT64")


def value_column(random, family, count):
    kinds = [_integers, _floats, _booleans, _mixed_numbers, _decimals, _strings, _bytes, _date_values]
    return random.choice([*kinds, _timestamp_values, _unknown_values])(random, family, count)


def device_column(random, family, count):
    """Return a column of devices, whose plain values are their names."""
    kind = random.choices(["strings", "bytes", "numbers", "gap"], [5, 2, 2, 1])[0]
    if kind == "strings":
        return _strings(random, family, count, ("running", "press"))
    if kind == "bytes":
        names = random.choices(["press", "oven"], k=count)
        return Column(_bytes_in(random, family, [name.encode() for name in names]), names)
    if kind == "numbers":
        numbers = random.choices([1, 20], k=count)
        return Column(_numbers(random, family, numbers, "int64"), [f"`{number}`" for number in numbers])
    return _unknown(random, family, [None, *["press"] * (count - 1)])
