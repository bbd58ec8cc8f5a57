"""Array operations that find the points which share a series and a timestamp."""

import struct
from collections.abc import Sequence
from datetime import date
from typing import Any

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import Times
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import EXACT_IN_DOUBLE

type Keys = NDArray[np.int64]
"""Integers that stand for other things, such as series or values, and are equal if these things are."""

NO_ROWS: Positions = np.zeros(0, np.intp)


def find_collisions(
    series: Keys, times: Times, rests_ns: Times, values: Keys, replaces: Mask
) -> tuple[Positions, Positions]:
    """Return the points of a request that a later one would overwrite with another value, and these later points.

    Each array has an item for each point, in the order of the request. If all points of a series and timestamp have the
    same rest and are marked in `replaces`, they are corrections of each other, and do not count.
    """
    order, is_replaced = find_replaced(times, series)
    places = is_replaced.nonzero()[0]
    earlier, later = order[places], order[places + 1]
    is_correction = replaces[earlier] & replaces[later] & (rests_ns[earlier] == rests_ns[later])
    group_of = (~is_replaced).cumsum()[places]
    is_lost = (values[earlier] != values[later]) & np.isin(group_of, group_of[~is_correction])
    return earlier[is_lost], later[is_lost]


def find_replaced(times: Times, *keys: NDArray[Any]) -> tuple[Positions, Mask]:
    """Sort points by their keys and then by time, and mark those that a later point replaces.

    The keys together name the series of each point. Returns the sorting order and a mask in that order. The point that
    replaces a marked one is the next in the order.
    """
    order = np.lexsort((times, *reversed(keys)))
    is_replaced = np.zeros(len(times), np.bool_)
    is_replaced[:-1] = np.logical_and.reduce([np.diff(part[order]) == 0 for part in (times, *keys)])
    return order, is_replaced


def are_ascending(times: Times, keys: NDArray[Any]) -> bool:
    """Return True if rows are sorted by key and then strictly by time, which proves that none of them collide."""
    is_later = times[1:] > times[:-1]
    return bool(((keys[1:] > keys[:-1]) | ((keys[1:] == keys[:-1]) & is_later)).all())


def rows_that_share_a_time(times: Times, devices: NDArray[Any] | None) -> Positions:
    """Return the rows, in ascending order, that have the same device and time as another row.

    `devices` has a number for each row, or is None for one device. Most tables are in the order of time, at least
    within each device, and then they need no sort by time.
    """
    if (times[1:] > times[:-1]).all() or (times[1:] < times[:-1]).all():
        return NO_ROWS
    if devices is None:
        devices = np.zeros(len(times), np.int8)
    else:
        by_device = np.argsort(devices, kind="stable")
        if are_ascending(times[by_device], devices[by_device]):
            return NO_ROWS
    order, is_replaced = find_replaced(times, devices)
    return np.sort(order[is_replaced | np.roll(is_replaced, 1)])


def repeated_keys(keys: Keys) -> Keys:
    """Return the keys that occur more than once, sorted."""
    ordered = np.sort(keys)
    repeated: Keys = ordered[1:][ordered[1:] == ordered[:-1]]
    return repeated


def are_within(keys: Keys, lows: Keys, highs: Keys) -> Mask:
    """Mark the keys that lie in any of some closed intervals, which may overlap."""
    if not len(lows):
        return np.zeros(len(keys), np.bool_)
    order = lows.argsort()
    places = lows[order].searchsorted(keys, "right") - 1
    is_within: Mask = (places >= 0) & (keys <= np.maximum.accumulate(highs[order])[places])
    return is_within


def fingerprints(values: NDArray[Any]) -> Keys:
    """Return an integer for each value, such that identical values of one type get equal integers.

    It is the hash of bytes, the bits of a float as a DOUBLE, or the integer itself.
    """
    if values.dtype.hasobject:
        return np.fromiter(map(hash, values), np.int64, len(values))
    if values.dtype.kind == "f":
        return np.where(np.isnan(values), np.nan, values.astype(np.float64)).view(np.int64)
    return values.astype(np.int64)


def value_keys(values: NDArray[Any]) -> Keys:
    """Return `fingerprints` that do not depend on the type of a number, because a DOUBLE series stores 2 as 2.0."""
    keys = fingerprints(values)
    if values.dtype.kind not in "biu":
        return keys
    return np.where((keys >= -EXACT_IN_DOUBLE) & (keys <= EXACT_IN_DOUBLE), fingerprints(keys.astype(np.float64)), keys)


def value_key(value: object) -> int:
    """Return the `value_keys` of a single value."""
    match value.item() if isinstance(value, np.generic) else value:
        case str() as text:
            return hash(text.encode(errors="surrogatepass"))
        case int() as number if abs(number) > EXACT_IN_DOUBLE:
            return number if -(2**63) <= number < 2**63 else hash(number)
        case int() | float() as number:
            is_nan = number != number  # noqa: PLR0124 - only NaN differs from itself
            return int(struct.unpack("q", struct.pack("d", np.nan if is_nan else number))[0])
        case bytes() | date() as other:
            return hash(other)
    return hash(repr(value))


def unit_that_keeps_apart(times_ns: Sequence[int], cluster: Precision) -> Precision | None:
    """Return the coarsest unit in which these colliding times would all differ, or None if there is no such unit."""
    # Only the part below the cluster's unit counts: two spellings of one time may have been read in different zones.
    rests = [time % (10**9 // cluster.per_second) for time in times_ns]
    finer = (unit for unit in (Precision.US, Precision.NS) if unit.per_second > cluster.per_second)
    return next((unit for unit in finer if 1 < len(rests) == len(set(map(unit.from_ns, rests)))), None)
