"""Converts a column of times, of any library, to timestamps in the cluster's unit."""

from datetime import datetime, tzinfo
from time import time_ns
from typing import Any

import numpy as np
import pyarrow as pa
from numpy.typing import ArrayLike, NDArray

from iotdb_cluster.client.encoding.plain_values import plain_time
from iotdb_cluster.client.tables.arrow import is_bytes, is_local, is_text
from iotdb_cluster.client.tables.containers import ColumnErrors, cells_of, check_no_gaps, decoded
from iotdb_cluster.client.tables.given_times import FLOAT_ERROR_REST_NS, GivenTimes, read_single_times
from iotdb_cluster.client.tables.local_times import DeviceNumbers, place_local_times
from iotdb_cluster.columns.mistaken_units import UNITS_NS, mistaken_units
from iotdb_cluster.columns.values import Times
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.precision import Precision


def times_of(name: str, given: ArrayLike, zone: tzinfo, precision: Precision) -> NDArray[np.int64]:
    """Convert timestamps, dates or integers to times in the unit of the cluster. Raises `ValueRefused`."""
    times = read_times(name, given, zone, precision, rounds_up=False)
    if times.doubt:
        raise ValueRefused(f"{name}: {times.doubt}")
    return times.values


def read_times(
    name: str,
    given: Any,
    zone: tzinfo,
    precision: Precision,
    devices: DeviceNumbers = lambda: None,
    *,
    rounds_up: bool = True,
) -> GivenTimes:
    """Convert a column of any library as `times_of` does, and keep what the checks of a write need to know.

    With `rounds_up`, timestamps whose rest exceeds `FLOAT_ERROR_REST_NS` count as the next millisecond.
    """
    with ColumnErrors(name):
        cells = cells_of(given)
        check_no_gaps(cells)
        if isinstance(cells, list):
            cells = cells if set(map(type, cells)) == {datetime} else list(map(plain_time, cells))
            if not all(map(_is_plain_local_time, cells)):
                return read_single_times(cells, zone, precision, devices)
            cells = pa.chunked_array([pa.array(cells, pa.timestamp("us"))])
        column = decoded(cells)
        if pa.types.is_integer(column.type) or not len(column):
            numbers = column.cast(pa.int64()).to_numpy() if len(column) else np.zeros(0, np.int64)
            return GivenTimes(numbers, numbers)
        if not pa.types.is_timestamp(column.type) and not pa.types.is_date(column.type):
            raise ValueRefused(
                f"times are timestamps or integers ({precision}), not {column.type}: {_conversion(column.type)}"
            )
        times, rests_ns = in_unit_of_cluster(column, precision)
        doubt = None
        if rests_ns is not None:
            doubt = _doubt_about_unit(column.cast(pa.int64()).to_numpy(), column.type.unit, precision)
            if rounds_up and (is_short := rests_ns > FLOAT_ERROR_REST_NS).any():
                times, rests_ns = times + is_short, np.where(is_short, 0, rests_ns)
    if not is_local(column.type):
        return GivenTimes(times, rests_ns=rests_ns, doubt=doubt)
    times, changes = place_local_times(times, zone, precision, devices)
    return GivenTimes(times, rests_ns=rests_ns, clock_changes=changes, doubt=doubt)


def _is_plain_local_time(time: object) -> bool:
    """Return True for a datetime without a zone, `fold` or nanoseconds. Arrow's timestamps hold all of such a time."""
    if type(time) is datetime:
        return not (time.tzinfo or time.fold)
    return isinstance(time, datetime) and not (time.tzinfo or time.fold or getattr(time, "nanosecond", 0))


def _conversion(kind: pa.DataType) -> str:
    """Say how to make times of a column of another type."""
    if is_text(kind) or is_bytes(kind):
        return "parse the strings, as with pandas.to_datetime(strings) or str.to_datetime() in Polars"
    if pa.types.is_floating(kind) or pa.types.is_decimal(kind):
        return "convert the numbers with their unit, as in pandas.to_datetime(numbers, unit='s', utc=True)"
    if pa.types.is_duration(kind) or pa.types.is_time(kind):
        return "add them to the time or the date from which they count"
    return "convert them, as with pandas.to_datetime(), or with to_timestamp() for periods"


def in_unit_of_cluster(column: pa.ChunkedArray, precision: Precision) -> tuple[Times, Times | None]:
    """Convert timestamps or dates to integers in the cluster's unit.

    Also returns the nanoseconds that this cuts off from each, or None if the column's unit is not finer.
    """
    unit_ns = UNITS_NS[column.type.unit] if pa.types.is_timestamp(column.type) else UNITS_NS["s"]
    if unit_ns >= UNITS_NS[precision]:
        target = pa.timestamp(precision.value, getattr(column.type, "tz", None))
        return column.cast(target).cast(pa.int64()).to_numpy(), None
    numbers = column.cast(pa.int64()).to_numpy()
    times = numbers // (UNITS_NS[precision] // unit_ns)
    return times, (numbers - times * (UNITS_NS[precision] // unit_ns)) * unit_ns


def _doubt_about_unit(numbers: Times, unit: str, precision: Precision) -> str | None:
    """Return a message if timestamps were made of numbers in a coarser unit, as `pandas.to_datetime` does by default.

    The column is doubted only if all its timestamps look mistaken. If only some do, it more likely holds the time
    elapsed since some start.
    """
    units = mistaken_units(numbers, UNITS_NS[unit], precision, time_ns())
    if not units or len(units) < len(numbers):
        return None
    return (
        f"the time {numbers[0]} {unit} is in January 1970: "
        f"convert the numbers with their unit, as in pandas.to_datetime(numbers, unit='{units[0]}', utc=True)"
    )
