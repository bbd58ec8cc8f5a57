"""Reads series by scans of their devices, and joins them by time (docs/internals/reads.md, "Rows of series").

The rows are read one *slice* of time after the other. A slice begins with an open end. As soon as a device has more
rows in it than its share of memory allows, the slice is cut there for all devices. So many devices share a page, and
nothing stays open between two slices, neither on this node nor on another.

No row is returned before all devices have been read up to its time, and no time is read again after it was returned.
SELECT INTO relies on that when it overwrites the series that it reads.
"""

from bisect import bisect_left
from collections.abc import Sequence
from dataclasses import replace
from itertools import accumulate, groupby, pairwise
from operator import attrgetter, itemgetter

import numpy as np

from iotdb_cluster.columns.coded_texts import text_lengths
from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.columns.frames import Mask, merged_times
from iotdb_cluster.columns.values import TIME, Times
from iotdb_cluster.pending import gather
from iotdb_cluster.server.query.operators.streams import RowStream, project
from iotdb_cluster.server.query.predicates import Predicate
from iotdb_cluster.server.query.rows import CELL_BYTES, TEXT_BYTES, DataTypes, Rows, empty_rows, join_by_time
from iotdb_cluster.server.query.scan.devices import edge_times, scan_devices
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.server.query.scan.row_plan import RowPlan, SharedScan
from iotdb_cluster.server.query.scan.sources import Sources
from iotdb_cluster.server.query.scan.whole_devices import rows_between
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.types.devices import SCAN_MAX_DEVICES, SCAN_MAX_LIMIT, RowLimit
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.spans import Span

SLICE_ROWS = 1 << 18
"""The maximum number of rows of one device in a slice. At this length, the fixed cost of a page no longer matters."""

_GROWTH = 8
"""The factor by which each slice may be longer than the one before, because the caller has wanted more rows."""

_MEMORY_DIVISOR = 4
"""The divisor that gives a slice a quarter of the free memory. Joined rows and the next page take more."""

_OLDEST_ROW = RowLimit(1, is_newest=False)


def scan_rows(
    sources: Sources,
    known: Sequence[KnownSeries],
    condition: Predicate | None,
    wanted: Sequence[int],
    limit: int | None = None,
) -> RowStream:
    """Return a stream of the rows that meet a condition on the `known` series.

    The columns are the series at the `wanted` positions, and each row has a value in at least one of them. `limit` says
    how many rows the caller needs. It only saves work: the stream may return more.
    """
    plan = RowPlan(known, condition, wanted)
    first_rows = limit or SLICE_ROWS
    if plan.residual is not None:
        # Most rows may still fail the condition.
        first_rows *= _GROWTH**2
    stream = _RowScan(sources, plan, min(first_rows, SLICE_ROWS))
    if plan.residual is None and plan.places == list(range(len(stream.data_types))):
        return stream
    return project(stream, plan.residual, plan.places)


async def newest_span(
    finder: RouteFinder, known: Sequence[KnownSeries], condition: Predicate | None, count: int, last: int
) -> Span | None:
    """Return the time range of about the `count` newest rows up to `last`, or None if there are none.

    No later row meets the condition. The rows in the range may still fail a part of it that scans cannot test.
    """
    plan = RowPlan(known, condition, range(len(known)))
    spans = [(first, min(own_last, last)) for first, own_last in plan.spans if first <= last]
    if not spans:
        return None
    scans = plan.searches[0] if plan.searches else [plan.search_for_values()]
    limit = RowLimit(min(SCAN_MAX_LIMIT, count * sum([len(scan.devices) for scan in scans])), is_newest=True)
    times = await edge_times(finder, scans, (spans[0][0], spans[-1][1]), limit)
    return (times.item(0), times.item(-1)) if len(times) else None


class _RowScan:
    """The rows of all devices of a plan, joined by time. The columns are those of one device after the other."""

    def __init__(self, sources: Sources, plan: RowPlan, first_rows: int) -> None:
        self._sources = sources
        self._plan = plan
        self._types = [tuple([data_type for _, data_type in keys]) for scan in plan.scans for keys in scan.keys]
        self.data_types: DataTypes = tuple([data_type for types in self._types for data_type in types])
        self._slice_rows = first_rows
        self._next_time = LEAST_TIME
        """The time from which no slice was read yet."""
        self._of_devices: Sequence[Rows] = ()
        """The rows of each device in the present slice."""
        self._times: Times = np.empty(0, TIME)
        """The times of the slice's rows that were not returned yet."""
        self._share_bytes = 0

    async def next_rows(self) -> Rows:
        """Return the next rows, or an empty batch at the end."""
        while not len(self._times):
            self._free()
            if (first := await self._next_possible_time()) is None:
                self.close()
                return empty_rows(self.data_types)
            await self._read_slice(first)
        self._sources.context.check()
        if len(self._of_devices) == 1:
            self._times = self._times[:0]
            return self._of_devices[0]
        # Devices with different times need far more cells than they have points.
        # The caller may still hold the previous rows, so these get half of the share.
        count = max(1, self._share_bytes // (2 * CELL_BYTES * (1 + len(self.data_types))))
        times, self._times = self._times[:count], self._times[count:]
        parts = (_between(rows, times.item(0), times.item(-1)) for rows in self._of_devices)
        return join_by_time(parts, self._types, times)

    def close(self) -> None:
        """Free the memory and return no more rows."""
        self._free()
        self._next_time = GREATEST_TIME + 1

    def _free(self) -> None:
        self._of_devices = ()
        self._times = np.empty(0, TIME)
        self._sources.context.track_memory(self, 0)

    async def _next_possible_time(self) -> int | None:
        """Return a time before which no unread row meets the condition, or None if none does."""
        plan = self._plan
        at = bisect_left(plan.spans, self._next_time, key=itemgetter(1))
        if at == len(plan.spans) or not plan.scans:
            return None
        first = max(self._next_time, plan.spans[at][0])
        for scans in () if plan.tests_while_reading else plan.searches:
            times = await edge_times(self._sources.finder, scans, (first, plan.spans[-1][1]), _OLDEST_ROW)
            if not len(times):
                return None
            first = times.item(0)
        return first

    async def _read_slice(self, first: int) -> None:
        context, plan = self._sources.context, self._plan
        share_bytes = context.spare_bytes // (_MEMORY_DIVISOR * self._sources.stream_count)
        self._share_bytes = min(share_bytes, self._sources.allotted_bytes or share_bytes)
        row_bytes = CELL_BYTES * sum([len(scan.keys) * scan.width for scan in plan.scans])
        most_rows = max(1, min(self._slice_rows, self._share_bytes // row_bytes))
        self._slice_rows = min(SLICE_ROWS, _GROWTH * self._slice_rows)
        share_of_device = self._share_bytes // len(self._types)
        time_slice = _Slice(self._sources.finder, self, (first, plan.spans[-1][1]), most_rows, share_of_device)
        of_scans = await time_slice.read(plan.scans)
        self._next_time = time_slice.last + 1
        self._of_devices = [_between(rows, first, time_slice.last) for own in of_scans for rows in own]
        different: list[Times] = []
        for rows in self._of_devices:
            # Devices often have the same times.
            if len(rows) and not (different and np.array_equal(rows.times, different[-1])):
                different.append(rows.times)
        if different:
            self._times = merged_times(different) if len(different) > 1 else different[0]


class _Slice:
    """Reads the rows of devices from the start of a time range, as far as each has at most its share of them.

    The memory of the rows is charged to `owner`.
    """

    def __init__(self, finder: RouteFinder, owner: object, span: Span, most_rows: int, most_text_bytes: int) -> None:
        self._finder = finder
        self._owner = owner
        self._first = span[0]
        self.last = span[1]
        """The end of the slice, as far as it is known. It only moves to earlier times, but never before the start."""
        self._most_rows = most_rows
        self._most_text_bytes = most_text_bytes
        self._held_bytes = 0

    async def read(self, scans: Sequence[SharedScan]) -> list[list[Rows]]:
        """Return the rows of each device of each scan. Those that were read before a cut may lie beyond `last`."""
        rows: dict[SharedScan, list[Rows]] = {}

        async def read_group(own: Sequence[SharedScan]) -> None:
            for scan in own:
                rows[scan] = await self._read_scan(scan)

        await gather([read_group(list(own)) for _, own in groupby(scans, attrgetter("group"))])
        return [rows[scan] for scan in scans]

    async def _read_scan(self, shared: SharedScan) -> list[Rows]:
        rows: dict[int, Rows] = {}
        waiting = list(range(len(shared.keys)))
        while waiting:
            # The first device mostly shows where the slice ends, so the first page has room for no other.
            cells = self._most_rows * shared.width * (len(waiting) if rows else 1)
            offered = waiting[:SCAN_MAX_DEVICES]
            devices = tuple(map(shared.scan.devices.__getitem__, offered))
            scan = replace(shared.scan, devices=devices, first=self._first, last=self.last)
            places, page, _ = await scan_devices(self._finder, scan, None, cells)
            page = self._cut(page)
            self._held_bytes += page.size_bytes
            self._finder.context.track_memory(self._owner, self._held_bytes)
            bounds = pairwise(accumulate(page.counts.tolist(), initial=0))
            for place, (begin, end) in zip(places, bounds, strict=False):
                rows[offered[place]] = rows_between(page, begin, end, shared.keys[offered[place]])
            waiting = [device for device in waiting if device not in rows]
        return [rows[device] for device in range(len(shared.keys))]

    def _cut(self, page: DevicePage) -> DevicePage:
        """End the slice before the first row that exceeds a device's share, and return what is complete of a page.

        If the page ends within a device that is not its first one, the result lacks that device.
        """
        is_over = self._rows_over_share(page)
        if is_over is not None and is_over.any():
            self.last = min(self.last, int(page.times[is_over].min()) - 1)
        counts = page.counts
        if page.resume is not None and len(counts) == 1:
            self.last = min(self.last, page.resume - 1)
        elif page.resume is not None and page.resume <= self.last:
            counts = counts[:-1]
        # A copy frees the rows beyond the end.
        kept = page if is_over is None else page.between(self._first, self.last)
        return kept if len(counts) == len(page.counts) else replace(kept, counts=kept.counts[:-1])

    def _rows_over_share(self, page: DevicePage) -> Mask | None:
        """Return a mask of the rows that exceed the share of their device, or None if no row does.

        The first row of a device is always allowed.
        """
        texts = [column for (_, data_type), column in page.columns.items() if data_type is DataType.TEXT]
        if not len(page.times) or (not texts and page.counts.max() <= self._most_rows):
            return None
        firsts = (page.counts.cumsum() - page.counts).repeat(page.counts)
        is_over: Mask = np.arange(len(firsts)) - firsts >= self._most_rows
        if texts:
            sizes = np.sum([text_lengths(column) + TEXT_BYTES for column in texts], axis=0)
            ends = sizes.cumsum()
            is_over |= ends - ends[firsts] > self._most_text_bytes
        return is_over


def _between(rows: Rows, first: int, last: int) -> Rows:
    """Return the rows from one time to another, both included, without copying."""
    times = rows.times
    if not len(times) or (first <= times.item(0) and times.item(-1) <= last):
        return rows
    return rows.slice(int(times.searchsorted(first)), int(times.searchsorted(last, "right")))
