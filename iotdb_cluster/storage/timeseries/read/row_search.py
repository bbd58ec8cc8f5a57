"""Finds the timestamps of the newest or oldest rows of a scan, and stops once no unread rows can change them.

The terms *chunk* and *part* are explained in `chunks.py`.
"""

from collections.abc import Callable, Iterator
from functools import partial

import numpy as np

from iotdb_cluster.columns.frames import Mask, ranges
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.series_table import SeriesTable
from iotdb_cluster.columns.values import TIME, Times
from iotdb_cluster.storage.timeseries.read.chunks import (
    BEGIN,
    DEVICE,
    END,
    FIRST,
    LAST,
    NO_PARTS,
    WHOLE,
    Chunk,
    between,
)
from iotdb_cluster.storage.timeseries.read.page_reader import PageLimits, PageReader
from iotdb_cluster.storage.timeseries.read.visible_cells import existing_rows
from iotdb_cluster.types.devices import SCAN_MAX_LIMIT, RowLimit
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME

_ONE_NEWEST = RowLimit(1, is_newest=True)


class RowSearch:
    """Finds the timestamps of a scan's newest or oldest rows that pass its condition, from `first` to `last`."""

    def __init__(self, pages: PageReader, limits: PageLimits, first: int, last: int) -> None:
        self._pages = pages
        self._reader = pages.reader
        self._limits = limits
        self._first = first
        self._last = last

    def range_of(self, limit: RowLimit) -> tuple[int, int]:
        """Return the time range that a scan must read to get the newest or oldest `limit.count` rows.

        For a limit above `SCAN_MAX_LIMIT`, that is the whole range of the search. Otherwise, if there are no rows, the
        range is empty.
        """
        if limit.count > SCAN_MAX_LIMIT:
            return self._first, self._last
        ranking = _Ranking(limit)
        wanted = partial(self._pages.wanted_series, len(self._pages.scan.devices))
        for batch in self._reader.growing_batches(self._first, self._last, wanted, newest_first=limit.is_newest):
            self._pages.check()
            parts = self._reader.parts(*batch)
            ranking.expect(self._certain(parts)[:, LAST if limit.is_newest else FIRST])
            for _, times in self._rows(parts, limit, ranking.better_parts):
                ranking.add(times)
            if ranking.border is not None:
                return (ranking.border, self._last) if limit.is_newest else (self._first, ranking.border)
        return ranking.range_of_all()

    def newest_times(self) -> tuple[Mask, Times]:
        """For each device of the request: whether it has a row, and the time of its newest one."""
        in_request = self._pages.in_request
        has_row = np.zeros(len(self._pages.columns.kind_of), np.bool_)
        newest = np.full(len(has_row), LEAST_TIME)

        def note(devices: Positions, times: Times) -> None:
            has_row[devices] = True
            np.maximum.at(newest, devices, times)

        def later_parts(parts: Positions) -> Positions:
            devices = in_request[parts[:, DEVICE]]
            is_later = ~has_row[devices] | (parts[:, LAST] > newest[devices])
            devices = devices[is_later]
            return between(parts[is_later], newest[devices] + has_row[devices], GREATEST_TIME)

        reader = self._reader
        lacking = np.arange(len(in_request))

        def still_wanted() -> SeriesTable:
            return reader.rows_of(lacking)

        for batch in reader.growing_batches(self._first, self._last, still_wanted, newest_first=True):
            self._pages.check()
            parts = self._reader.parts(*batch, places=lacking)
            certain = self._certain(parts)
            note(in_request[certain[:, DEVICE]], certain[:, LAST])
            for devices, times in self._rows(parts, _ONE_NEWEST, later_parts):
                note(devices, times)
            (lacking,) = (~has_row[in_request]).nonzero()
            if not len(lacking):
                break
        return has_row, newest

    def _certain(self, parts: Positions) -> Positions:
        """Return the row ranges (parts) whose `FIRST` and `LAST` are known, without a read, to be times of result rows.

        No other range has cells of these rows, so none is counted twice.
        """
        columns = self._pages.columns
        if columns.filter is not None or not columns.row_rule.are_all:
            return NO_PARTS
        certain: Positions = parts[(parts[:, WHOLE] == 1) & ~self._reader.may_share_rows(parts)]
        return certain

    def _rows(
        self, parts: Positions, limit: RowLimit, narrowed: Callable[[Positions], Positions]
    ) -> Iterator[tuple[Positions, Times]]:
        """Yield the devices and timestamps of the result rows in these row ranges (`parts`), each row once.

        Of each device, only the newest or oldest `limit.count` rows are certain to be included. Before each read,
        `narrowed` is called with a table of ranges, and returns it cut to the timestamps that can still change the
        result.
        """
        reader = self._reader
        row_filter = self._pages.columns.filter
        parts = narrowed(parts)
        if row_filter is not None:
            parts = row_filter.candidates(reader, parts)
        is_shared = reader.may_share_rows(parts)

        def distance(chunk: Chunk) -> int:
            return -int(chunk.parts[:, LAST].max()) if limit.is_newest else int(chunk.parts[:, FIRST].min())

        for chunk in sorted(reader.chunks(parts[~is_shared]), key=distance):
            self._pages.check()
            own = reader.with_exact_rows(narrowed(chunk.parts), self._pages.check)
            if len(own):
                yield self._rows_of_chunk(Chunk(chunk.source, chunk.number, own), limit)
        for nearest in self._from_one_end(parts[is_shared], limit, narrowed):
            for page in self._pages.pages(nearest, self._limits):
                yield np.arange(len(page.counts)).repeat(page.counts), page.times

    def _from_one_end(
        self, parts: Positions, limit: RowLimit, narrowed: Callable[[Positions], Positions]
    ) -> Iterator[Positions]:
        """Yield a table of row ranges (`parts`) in slices of time, from the newest or oldest end, as `limit` wants.

        The first slice has about a page of rows, and each next one is at least twice as long, or has all the rest.
        Ranges with cells of the same rows must be merged. Without slices that would be expensive, because the files
        with different measurements of a wide device (bands) overlap for a whole partition.
        """
        length = 0
        while len(parts := narrowed(parts)):
            first, last = int(parts[:, FIRST].min()), int(parts[:, LAST].max())
            cells = int((parts[:, END] - parts[:, BEGIN]).sum()) * int(self._pages.columns.widths[-1])
            length = max(2 * length, 1 + (last - first) * self._limits.cells // cells)
            if length > last - first:
                yield parts
                return
            border = last - length + 1 if limit.is_newest else first + length
            earlier, later = between(parts, first, border - 1), between(parts, border, last)
            nearest, parts = (later, earlier) if limit.is_newest else (earlier, later)
            yield nearest

    def _rows_of_chunk(self, chunk: Chunk, limit: RowLimit) -> tuple[Positions, Times]:
        columns = self._pages.columns
        begins, ends = chunk.parts[:, BEGIN], chunk.parts[:, END]
        if columns.filter is None:
            exists = existing_rows(self._reader, chunk, columns.row_rule)
            passing = None if exists is None else np.flatnonzero(exists)
        else:
            passing = columns.filter.passing_rows(self._reader, chunk)
        if passing is not None:
            begins, ends = passing.searchsorted(begins), passing.searchsorted(ends)
        counts = np.minimum(ends - begins, limit.count)
        rows = ranges(ends - counts if limit.is_newest else begins, counts)
        if not len(rows):
            return rows, rows
        times = chunk.source.times(chunk.number, rows if passing is None else passing[rows])
        return self._pages.in_request[chunk.parts[:, DEVICE]].repeat(counts), times


class _Ranking:
    """Finds the timestamp of the last row that is within a limit on the newest or oldest rows.

    Internally, timestamps are turned into ranks, of which the greater one is better.
    """

    def __init__(self, limit: RowLimit) -> None:
        self._count = limit.count
        self._flip = 0 if limit.is_newest else -1
        """The value whose XOR turns timestamps into ranks, and back. Unlike a negation, that cannot overflow."""
        self._best = np.empty(0, TIME)
        self._floor: int | None = None
        """The greatest rank that `limit.count` rows are known to reach. Only better rows can still raise it."""

    @property
    def border(self) -> int | None:
        """The timestamp of the last row within the limit, or None while there are too few rows."""
        return None if self._floor is None else self._floor ^ self._flip

    def range_of_all(self) -> tuple[int, int]:
        """Return the first and the last timestamp of all rows. It is valid only while they are fewer than the limit."""
        times = self._best ^ self._flip
        return int(times.min(initial=GREATEST_TIME)), int(times.max(initial=LEAST_TIME))

    def expect(self, times: Times) -> None:
        """Tighten `border` by rows that are known to exist at these timestamps, without storing them.

        So the same rows may be passed to `add` later, and are not counted twice.
        """
        self._best_with(times)

    def add(self, times: Times) -> None:
        self._best = self._best_with(times)

    def better_parts(self, parts: Positions) -> Positions:
        """Narrow row ranges (`parts`) to the timestamps that could displace one of the rows now within the limit."""
        if self._floor is None:
            return parts
        if self._floor == GREATEST_TIME:
            return NO_PARTS
        first, last = sorted([(self._floor + 1) ^ self._flip, GREATEST_TIME ^ self._flip])
        return between(parts, first, last)

    def _best_with(self, times: Times) -> Times:
        ranks = np.concatenate((self._best, times ^ self._flip))
        if len(ranks) >= self._count:
            ranks = np.partition(ranks, -self._count)[-self._count :]
            self._floor = int(ranks[0]) if self._floor is None else max(self._floor, int(ranks[0]))
        return ranks
