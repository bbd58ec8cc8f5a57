"""Finds points that overwrite each other, for `Session`, the command `import` and the gateway.

A series holds one value per timestamp, and the last one that is written wins. Two points *collide* if they have the
same series and timestamp. That only loses data if their values differ.
"""

from collections.abc import Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.storage.columns.frames import Mask
from iotdb_cluster.storage.columns.values import Times
from iotdb_cluster.types.precision import Precision


def find_replaced(times: Times, *keys: NDArray[Any]) -> tuple[NDArray[np.intp], Mask]:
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


def rows_that_share_a_time(times: Times, devices: NDArray[Any] | None) -> NDArray[np.intp]:
    """Return the rows, in ascending order, that have the same device and time as another row.

    `devices` has a number for each row, or is None for one device. Most tables are in the order of time, at least
    within each device, and then they need no sort by time.
    """
    no_rows = np.zeros(0, np.intp)
    if (times[1:] > times[:-1]).all() or (times[1:] < times[:-1]).all():
        return no_rows
    if devices is None:
        devices = np.zeros(len(times), np.int8)
    else:
        by_device = np.argsort(devices, kind="stable")
        if are_ascending(times[by_device], devices[by_device]):
            return no_rows
    order, is_replaced = find_replaced(times, devices)
    return np.sort(order[is_replaced | np.roll(is_replaced, 1)])


def fingerprints(values: NDArray[Any]) -> NDArray[np.int64]:
    """Return an integer for each value, such that identical values get equal integers.

    It is the hash of bytes, the bits of a float as a DOUBLE, or the integer itself.
    """
    if values.dtype.hasobject:
        return np.fromiter(map(hash, values), np.int64, len(values))
    if values.dtype.kind == "f":
        return np.where(np.isnan(values), np.nan, values.astype(np.float64)).view(np.int64)
    return values.astype(np.int64)


def unit_that_keeps_apart(times_ns: Sequence[int], cluster: Precision) -> Precision | None:
    """Return the coarsest unit in which these colliding times would all differ, or None if there is no such unit."""
    # Only the part below the cluster's unit counts: two spellings of one time may have been read in different zones.
    rests = [time % (10**9 // cluster.per_second) for time in times_ns]
    finer = (unit for unit in (Precision.US, Precision.NS) if unit.per_second > cluster.per_second)
    return next((unit for unit in finer if 1 < len(rests) == len(set(map(unit.from_ns, rests)))), None)
