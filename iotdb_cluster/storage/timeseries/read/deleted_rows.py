"""Estimates by the index of a data file how many of its rows are deleted. The file itself is not read."""

from collections.abc import Sequence
from dataclasses import replace
from functools import lru_cache
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.frames import ranges
from iotdb_cluster.columns.time_lists import bounds_of
from iotdb_cluster.columns.values import Times
from iotdb_cluster.storage.timeseries.memory.affected_devices import affected_devices
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion, concerns, leaves_times
from iotdb_cluster.storage.timeseries.parquet.file_facts import NO_DELETED_ROWS, DeletedRows, facts_of
from iotdb_cluster.storage.timeseries.parquet.format import FIXED_COLUMNS, FileIndex, Fill
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile, Manifest
from iotdb_cluster.types.paths import WILDCARD, is_prefix
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.span_lists import SpanList


class DatabaseDeletions(NamedTuple):
    """The deletions of a catalog that concern one database."""

    deletions: Sequence[Deletion] = ()
    last_number: int = 0
    expiry_times: frozenset[int] = frozenset()

    @classmethod
    def of(cls, root: Manifest, path: str) -> DatabaseDeletions:
        deletions = [deletion for deletion in root.deletions if concerns(deletion, path)]
        times = (each.device_expiry.all_times(each.expired) for each in root.databases if each.path == path)
        return cls(deletions, root.next_deletion - 1, next(times, frozenset()))


_NO_DELETIONS = DatabaseDeletions()

_SCATTERED_WEIGHT = 1_000
"""The number of deletions that a list of time ranges counts as, so that compaction rewrites its files at once.

Its few points are scattered, and make the statistics and summaries of all these files useless until then.
"""


def hiding_in(file: DataFile, deletions: Sequence[Deletion]) -> list[Deletion]:
    """Return those of a database's deletions that may hide points of this file."""
    return [each for each in deletions if each.hides_in(file.clean, file.min_time, file.max_time)]


def is_deleted_whole(file: DataFile, deletions: Sequence[Deletion]) -> bool:
    """True if the times and buckets of a file prove that none of its points is left."""
    of_all = [each for each in deletions if _has_all_devices(each, file)]
    return not leaves_times(of_all, file.clean, file.min_time, file.max_time)


def uncounted(file: DataFile) -> DataFile:
    """Return the file with its count of deleted rows cleared, because a new deletion may affect it.

    A background job (a survey) will count the rows again from the file's index.
    """
    return file if file.facts is None else replace(file, facts=replace(file.facts, deleted=None))


def surveyed(file: DataFile, index: FileIndex, known: DatabaseDeletions = _NO_DELETIONS) -> DataFile:
    """Return the file with its `facts` filled in from its index, including the estimate of its deleted rows.

    If deletions in `known` may hide points of the file, but turn out to remove nothing, the file counts as having
    applied them: its `clean` becomes the number of the last deletion.
    """
    facts = file.facts or facts_of(index, file.size)
    file = replace(file, facts=replace(facts, deleted=NO_DELETED_ROWS))
    late = hiding_in(file, known.deletions)
    if not late:
        return file
    counts = [(each, _deleted_rows(index, each)) for each in late]
    if not any(rows for _, rows in counts):
        return file.with_clean(known.last_number)
    return replace(file, facts=replace(facts, deleted=_summed(counts, file, known.expiry_times)))


def _summed(counts: Sequence[tuple[Deletion, float]], file: DataFile, expiry_times: frozenset[int]) -> DeletedRows:
    """Add up the rows that each deletion removes from a file."""
    expiries = {each for each, _ in counts if each.is_expiry(expiry_times)}
    partial = {each for each, rows in counts if rows and each.since == LEAST_TIME and each.until < file.max_time}
    # While one TTL is on its way through a file, those that have passed it wait. Else each would cause a rewrite.
    waiting = partial | expiries if partial & expiries else partial
    has_listed = any(rows and each.listed is not None for each, rows in counts)
    advancing = {each for each in partial if each in expiries or _has_all_devices(each, file)}
    return DeletedRows(
        rows=sum([rows for _, rows in counts]),
        expired=sum([rows for each, rows in counts if each in advancing]),
        final=sum([rows for each, rows in counts if each not in waiting]),
        greatest=max([rows for _, rows in counts]),
        # A rewrite ends no expiry, because the next one brings its deletion back.
        deletions=_SCATTERED_WEIGHT * has_listed + len(counts) - len(expiries),
        released=sum([rows for each, rows in counts if _is_release(each, file)]),
    )


def _is_release(deletion: Deletion, file: DataFile) -> bool:
    """Tell whether a deletion removes whole buckets from a file, as when a group drops the data that it has moved away.

    The deletion need only cover the file's time range, because a copy may have narrowed its timestamps.
    """
    has_all_times = deletion.since <= file.min_time and file.max_time <= deletion.until
    return has_all_times and deletion.buckets is not None and is_prefix(deletion.path, file.database)


def _has_all_devices(deletion: Deletion, file: DataFile) -> bool:
    if not is_prefix(deletion.path, file.database):
        return False
    return deletion.buckets is None or (file.facts is not None and file.facts.shares.lie_in(deletion.buckets))


def _deleted_rows(index: FileIndex, deletion: Deletion) -> float:
    """Estimate how many rows of a file a deletion removes. A result of zero is exact.

    A row that loses only one of its measurements counts as a fraction.
    """
    parts, count = index.parts, 0.0
    for affected, measurement in affected_devices(index.devices, deletion.target):
        starts = index.part_starts[affected]
        own = ranges(starts, index.part_starts[affected + 1] - starts)
        share = _deleted_shares(deletion, parts.min_time[own], parts.max_time[own])
        if measurement != WILDCARD:
            share *= _shares_of_column(index, parts.fill[own], measurement)
        count += float(parts.rows[own] @ share)
    return count


def _deleted_shares(deletion: Deletion, firsts: Times, lasts: Times) -> NDArray[np.float64]:
    """Return the share that a deletion removes of each time range from `firsts` to `lasts`. A zero is exact."""
    # As floats, because the difference of two times may exceed 64 bits.
    first, last = firsts.astype(float), lasts.astype(float)
    if deletion.listed is None:
        deleted = np.maximum(np.minimum(last, deletion.until) - np.maximum(first, deletion.since) + 1, 0)
    else:
        since, until = bounds_of(deletion.listed)
        totals = _total_lengths(deletion.listed)
        low, high = until.searchsorted(firsts, "left"), since.searchsorted(lasts, "right")
        lengths = totals[high] - totals[low]
        counts = high - low
        deleted = lengths.clip(counts).clip(max=last - first + 1)
    shares: NDArray[np.float64] = deleted / (last - first + 1)
    return shares


@lru_cache(1)
def _total_lengths(spans: SpanList) -> NDArray[np.float64]:
    """Return the total length of the first 0, 1, 2 and more ranges of a list."""
    firsts, lasts = bounds_of(spans)
    return np.append(0, (lasts.astype(float) - firsts + 1).cumsum())


def _shares_of_column(index: FileIndex, fills: Times, measurement: str) -> NDArray[np.float64]:
    """Return, for each fill pattern in `fills`, the share of one measurement among the columns that have values.

    A fill pattern says which columns have values in a device's rows of a row group. The share is 0 if the measurement
    has none.
    """
    if measurement not in index.columns:
        return np.zeros(len(fills))
    positions = [index.columns[measurement][0], *[at for key, at in index.doubled.items() if key[0] == measurement]]
    different, which = np.unique(fills, return_inverse=True)
    patterns = [index.fills[fill] for fill in different.tolist()]
    shares = np.zeros(len(patterns))
    for at, pattern in enumerate(patterns):
        if any(pattern[position - len(FIXED_COLUMNS)] != Fill.NONE for position in positions):
            shares[at] = 1 / (len(pattern) - pattern.count(Fill.NONE))
    return shares[which]
