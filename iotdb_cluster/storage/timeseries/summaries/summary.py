"""Reads one summary file, a few blocks at a time. A summary has the statistics of many data files, by series."""

from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager

import numpy as np

from iotdb_cluster.columns.runs import Positions, RunStatistics, joined_runs
from iotdb_cluster.columns.values import DECIMALS
from iotdb_cluster.errors import Corruption, MalformedInput
from iotdb_cluster.storage.timeseries.parquet.read_caches import ReadCache
from iotdb_cluster.storage.timeseries.summaries.format import (
    HEAD_BYTES,
    SummaryIndex,
    digest_of,
    index_bytes_in,
    read_runs,
    read_summary_index,
)
from iotdb_cluster.storage.timeseries.summaries.stored_series import StoredSeries
from iotdb_cluster.types.damage import read_stored
from iotdb_cluster.types.disk import Disk

_NOTHING = np.empty(0, np.int64)


class SummaryUnusable(Exception):
    """A summary is damaged, or was removed while it was read. Its store has stopped using it, so read again."""


def load_summary_index(disk: Disk, path: str) -> SummaryIndex:
    """Read the index of a summary file. Raises `Corruption` or `MalformedInput` if it is missing or damaged."""
    head = read_stored(disk, path, 0, HEAD_BYTES)
    size = disk.size(path)
    index = read_stored(disk, path, HEAD_BYTES, min(size, index_bytes_in(head)))
    return read_summary_index(head, index, size)


class Summary:
    """A summary on the disk: the statistics of many data files, by series. Any thread may read it.

    Every read compares the bytes with their checksum.

    A summary may be removed while it is read. If it is missing or damaged, each method tells `on_failure` the cause,
    and raises `SummaryUnusable`.
    """

    def __init__(
        self,
        disk: Disk,
        path: str,
        index: SummaryIndex,
        cache: ReadCache,
        on_failure: Callable[[Summary, Exception], None],
    ) -> None:
        self.path = path
        self.index = index
        self._disk = disk
        self._cache = cache
        self._on_failure = on_failure

    def series(self) -> StoredSeries:
        index = self.index
        found: StoredSeries | None = self._cache.get(index.series_key)
        if found is None:
            with self._noticing_failure():
                data = self._bytes(*index.series_bytes)
                if digest_of(data) != index.series_digest:
                    raise MalformedInput("the series of a summary have a wrong checksum")
                found = StoredSeries.decode(data, index.series_count)
            self._cache.put(index.series_key, found, found.size_bytes)
        return found

    def runs(self, numbers: Positions, names: Collection[str] = (), *, by_hour: bool = False) -> RunStatistics:
        """Read the statistics of the series with these numbers, as totals or by hour.

        `numbers` are positions in `series()`. `names` are the aggregates to include; `SummaryContent` gives their
        form. A summary in which a wanted minimum may be wrong counts as damaged, so that it is written again.
        """
        if "least" in names and not self.index.has_sure_minima:
            self._check_for_nan(numbers)
        blocks = self.index.hours if by_hour else self.index.totals
        assert blocks is not None, "the caller has seen that there are hours"
        is_wanted = np.zeros(self.index.series_count, np.bool_)
        is_wanted[numbers] = True
        # The first count is for series before the first block, which have no points.
        per_block = np.bincount(blocks.first_series.searchsorted(numbers, "right"))[1:]
        found = []
        with self._noticing_failure():
            for at in np.flatnonzero(per_block).tolist():
                block = self._bytes(int(blocks.begins[at]), int(blocks.ends[at]))
                found.append(read_runs(block, int(blocks.run_counts[at]), is_wanted, names))
        if not found:
            return RunStatistics(_NOTHING, _NOTHING, _NOTHING, _NOTHING, dict.fromkeys(names, _NOTHING))
        return joined_runs(found)

    def _check_for_nan(self, numbers: Positions) -> None:
        series = self.series()
        is_decimal = np.array([data_type in DECIMALS for _, data_type in series.keys], np.bool_)
        totals = self.runs(numbers[is_decimal[series.key_positions(numbers)]], ("greatest",))
        if np.isnan(totals.partials["greatest"].view(np.float64)).any():
            with self._noticing_failure():
                raise MalformedInput("it has version 1, in which a NaN may have hidden a minimum")

    def _bytes(self, begin: int, end: int) -> bytes:
        return read_stored(self._disk, self.path, begin, end - begin)

    @contextmanager
    def _noticing_failure(self) -> Iterator[None]:
        try:
            yield
        except (Corruption, MalformedInput) as error:
            self._on_failure(self, error)
            raise SummaryUnusable(self.path) from error
