"""Finds old partitions whose files are much smaller than they could be (docs/internals/storage.md, "Partitions").

A partition is halved by the cells of all its files. If each kind of device has files of its own, that leaves many
small ones, and so does a large deletion. Once such partitions are complete, they are joined, and merged kind by kind.
"""

from collections import Counter

from iotdb_cluster.storage.timeseries.memory.deletions import Span
from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.parquet.partitions import (
    KINDS_MAX,
    Partition,
    PartitionState,
    cells_by_kind,
    doubled,
    load_of,
)

_LEAST_GAIN = 4
"""A join writes its points once more, so it must leave at most one in so many files."""

_LEAST_EARLY_GAIN = 32
"""The same for a span that will be joined again, because a longer one would fit, too, and is still being filled."""

_LARGE_FLUSHES = 4
"""The files of a kind may reach so many times `large_flush_bytes`. A full disk has room to write that again."""

_FINISHED = (PartitionState.TIDY, PartitionState.AWAITS_SWEEP)


def joined_around(files: FileSet, time: int) -> FileSet:
    """Join the longest span around a time in which one merge can take each kind, if all its partitions are finished."""
    partition = files.partition_at(time)
    if partition is None:
        return files
    span, members = partition.span, [partition]
    least_gain = _LEAST_GAIN
    while True:
        longer = doubled(span)
        more = _fitting_partitions(files, longer)
        if more is None:
            break
        if longer[1] >= files.max_time or _has_no_earlier(files, span):
            least_gain = _LEAST_EARLY_GAIN
            break
        span, members = longer, more
    loads = [load_of(file) for each in members for file in each.files]
    is_worth = len(members) > 1 and len(loads) >= least_gain * len(cells_by_kind(loads))
    if is_worth and all(each.state in _FINISHED for each in members):
        return files.with_joined(span, members)
    return files


def _has_no_earlier(files: FileSet, span: Span) -> bool:
    """True if a span that ends at time 0 has all files before that time. Such a span could be doubled for ever."""
    return span[1] == -1 and span[0] <= files.pages[0].first


def _fitting_partitions(files: FileSet, span: Span) -> list[Partition] | None:
    """The partitions that begin in a span, or None if they are too much for one partition.

    This runs in a turn, and the span around a stray timestamp may have all history. So it stops at the first excess.
    """
    settings = files.settings
    partitions: list[Partition] = []
    cells: Counter[int] = Counter()
    sizes: Counter[int] = Counter()
    for partition in (each for each in files.partitions_between(*span) if each.first >= span[0]):
        partitions.append(partition)
        for file in partition.files:
            load = load_of(file)
            cells[load.kind] += load.cells
            sizes[load.kind] += file.size
        if (
            max(cells.values()) > min(settings.partition_cells, settings.compacted_max_cells)
            or cells.total() > KINDS_MAX * settings.partition_cells
            or max(sizes.values()) > _LARGE_FLUSHES * settings.large_flush_bytes
        ):
            return None
    return partitions
