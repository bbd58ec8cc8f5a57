"""The arithmetic of long lists of time ranges (`types/span_lists.py`), without a loop over the ranges."""

from collections.abc import Iterable
from functools import cache

import numpy as np

from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.values import Times
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.span_lists import DeletedTimes, SpanList


def bounds_of(spans: SpanList) -> tuple[Times, Times]:
    """Return the first times and the last times of some ranges, without copying them."""
    bounds = np.frombuffer(spans.packed, np.int64)
    return bounds[::2], bounds[1::2]


def list_of_times(times: Times) -> SpanList:
    """Return a range for each of some ascending timestamps."""
    return SpanList(times.astype(np.int64).repeat(2).tobytes())


def are_listed(times: Times, spans: SpanList) -> Mask:
    """Return a mask of the timestamps that lie in one of the ranges."""
    firsts, lasts = bounds_of(spans)
    return firsts.searchsorted(times, "right") > lasts.searchsorted(times, "left")


def gaps_of(*lists: SpanList) -> SpanList:
    """Return the times that lie in none of the lists."""
    spans = np.frombuffer(b"".join([each.packed for each in lists]), np.int64).reshape(-1, 2)
    firsts, lasts = spans[spans[:, 0].argsort(kind="stable")].T
    reach = np.maximum.accumulate(lasts)
    gaps = np.stack([np.append(LEAST_TIME, reach + 1), np.append(firsts - 1, GREATEST_TIME)], 1)
    has_wrapped = np.append(False, reach == GREATEST_TIME) | np.append(firsts == LEAST_TIME, False)
    return SpanList(gaps[(gaps[:, 0] <= gaps[:, 1]) & ~has_wrapped].tobytes())


def union_of(*lists: SpanList) -> SpanList:
    """Return the times that lie in one of the lists."""
    return lists[0] if len(lists) == 1 else gaps_of(gaps_of(*lists))


def grouped(deleted: Iterable[DeletedTimes]) -> list[DeletedTimes]:
    """Rewrite deletions so that each series occurs once, and the series of a device with the same times share an item.

    Items without a time range are left out.
    """
    lists: dict[tuple[str, str], list[SpanList]] = {}
    for device, names, spans in deleted:
        for name in names if spans else ():
            lists.setdefault((device, name), []).append(spans)
    union = cache(union_of)
    sharing: dict[tuple[str, SpanList], list[str]] = {}
    for (device, name), own in lists.items():
        sharing.setdefault((device, union(*own)), []).append(name)
    return [DeletedTimes(device, tuple(names), spans) for (device, spans), names in sharing.items()]
