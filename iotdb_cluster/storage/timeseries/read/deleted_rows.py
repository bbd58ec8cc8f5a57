"""Estimates by the index of a data file how many of its rows are deleted. The file itself is not read."""

from collections.abc import Sequence
from dataclasses import replace

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.storage.columns.values import Times
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion, spans_left
from iotdb_cluster.storage.timeseries.memory.device_masks import affected_devices
from iotdb_cluster.storage.timeseries.parquet.format import FIXED_COLUMNS, FileIndex, Fill
from iotdb_cluster.storage.timeseries.read.database import Indexed
from iotdb_cluster.types.paths import WILDCARD, is_prefix
from iotdb_cluster.types.precision import LEAST_TIME


def checked(source: Indexed, deletions: Sequence[Deletion], clean: int) -> Indexed | None:
    """Compare a file with all deletions that concern its database. `clean` is the number of the last one.

    Return None if everything is deleted. If nothing is, the returned file has the new `clean`. Otherwise, the index
    keeps the estimated number of deleted rows.
    """
    file, index = source
    late = [each for each in deletions if each.hides_in(file.clean, file.min_time, file.max_time)]
    if not late:
        return source
    of_all = [each for each in late if _has_all_devices(each, source)]
    if not spans_left(of_all, file.clean, file.min_time, file.max_time):
        return None
    known = index.deleted.copy()
    index.deleted.clear()
    for each in late:
        if each.number not in known:
            known[each.number] = _deleted_rows(index, each)
        index.deleted[each.number] = known[each.number]
    return source if any(index.deleted.values()) else (replace(file, clean=clean), index)


def deleted_share(source: Indexed) -> float:
    """About what share of a file is deleted, as the last flush has counted it. For any thread."""
    file, index = source
    return min(1, sum(index.deleted.copy().values()) / file.rows)


def is_expiry_of(deletion: Deletion, source: Indexed) -> bool:
    """True if a deletion removes the oldest points of all devices of a file."""
    return deletion.since == LEAST_TIME and _has_all_devices(deletion, source)


def _has_all_devices(deletion: Deletion, source: Indexed) -> bool:
    file, index = source
    return is_prefix(deletion.path, file.database) and index.lies_in(deletion.buckets)


def _deleted_rows(index: FileIndex, deletion: Deletion) -> float:
    """About how many rows a deletion removes. Zero is exact. A row counts in part if it keeps other values."""
    parts, count = index.parts, 0.0
    for is_matching, measurement in affected_devices(index.devices, deletion.target):
        own = np.flatnonzero(np.repeat(is_matching, np.diff(index.part_starts[:])))
        # As floats, because the difference of two times may exceed 64 bits.
        first, last = parts.min_time[own].astype(float), parts.max_time[own].astype(float)
        deleted = np.minimum(last, deletion.until) - np.maximum(first, deletion.since) + 1
        share = np.maximum(deleted, 0) / (last - first + 1)
        if measurement != WILDCARD:
            share *= _shares_of_column(index, parts.fill[own], measurement)
        count += float(parts.rows[own] @ share)
    return count


def _shares_of_column(index: FileIndex, fills: Times, measurement: str) -> NDArray[np.float64]:
    """For each of these fill patterns, the share of a measurement in all columns with values."""
    if measurement not in index.columns:
        return np.zeros(len(fills))
    column = index.columns[measurement][0] - len(FIXED_COLUMNS)
    different, which = np.unique(fills, return_inverse=True)
    patterns = [index.fills[fill] for fill in different.tolist()]
    shares = [0 if each[column] == Fill.NONE else 1 / (len(each) - each.count(Fill.NONE)) for each in patterns]
    return np.array(shares, float)[which]
