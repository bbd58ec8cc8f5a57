"""Caches the finished windows of aggregate scans (docs/internals/reads.md, "Finished windows").

A dashboard repeats the same query again and again, with a time range that moves. With this cache, a refresh computes
only the two ends of the range. A window is *finished* if it lies wholly within the scan's range, and no later than the
window in which the data files end. The difficulty is that such a window can still change, through late rows or
deletions.

No write and no job has to notify this cache. Instead, each cached page records what it was computed from: its
*dependencies*, which are files and deletions, and a digest of the rows in memory for each window. Each reader compares
this record with what it sees now, and computes the windows that differ, called *gaps*. So a late row causes its window
to be recomputed, and a new file does the same for all windows that it overlaps. If a page has very many gaps, some
unchanged windows between them are recomputed, too.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import chain, filterfalse
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.device_pages import DevicePage, joined_pages
from iotdb_cluster.columns.values import Times, text_bytes_of
from iotdb_cluster.storage.timeseries.read.database_reader import Dependency
from iotdb_cluster.storage.timeseries.read.memory_digests import Digests
from iotdb_cluster.storage.timeseries.read.page_reader import PageLimits, PageReader
from iotdb_cluster.storage.timeseries.read.scan_columns import cells_of
from iotdb_cluster.types.devices import Aggregation
from iotdb_cluster.types.spans import Span, intersection, spans_without

_MOST_FILES = 2_048
"""The maximum number of data files from which a page may be computed and still be cached.

A page with more files comes from summaries, which cost less than checking each file.
"""

_MOST_PAGES = 32
"""The number of pages that are kept for one query: those of one long range, or of screens with different ranges."""

_SPANS_WITHOUT_FILES, _MOST_SPANS = 4, 16
"""The limit on the number of still valid time ranges (spans) into which changed data may cut a cached page.

The limit is `_SPANS_WITHOUT_FILES` plus one for each file, up to `_MOST_SPANS`. Recomputing the gap between two spans
decodes a row group of each device. So within few files, a handful of gaps cost as much as the whole page.
"""

_SPANS_AMONG_TOO_MANY = 2
"""How many of the longest valid time ranges of a cached page are used if changes have cut it into too many.

The windows between them are computed in one piece.
"""

_MOST_GAPS = 4
"""The number of uncached time ranges (gaps) that are computed for one page before the page ends.

Each gap may take as long as a page, and a request has a time limit.
"""

_CACHE_SHARE = 2
"""The divisor that limits the pages of one query to a fraction of the cache."""

_DEVICE_BYTES = 100
_OBJECT_BYTES = 300
"""The approximate memory of a dependency, a column or a function.

`_DEVICE_BYTES` is that of a device in a key, without its name.
"""


class _MemoryWindows(NamedTuple):
    """The windows that have rows in memory: their ascending starts, and a digest of the rows in each."""

    starts: Times
    digests: Digests

    def changed_since(self, earlier: _MemoryWindows) -> Times:
        """Return the starts of the windows whose rows differ between the two states of memory."""
        common, own, theirs = np.intersect1d(self.starts, earlier.starts, assume_unique=True, return_indices=True)
        unchanged = common[self.digests[own] == earlier.digests[theirs]]
        return np.setdiff1d(np.union1d(self.starts, earlier.starts), unchanged, assume_unique=True)

    def between(self, first: int, last: int) -> _MemoryWindows:
        is_kept = (first <= self.starts) & (self.starts <= last)
        return _MemoryWindows(self.starts[is_kept], self.digests[is_kept])


class _KnownPage(NamedTuple):
    page: DevicePage
    span: Span
    """The time range of the whole windows for which the cached page may be reused. Its other rows do not count."""
    dependencies: frozenset[Dependency]
    """The files and deletions that overlapped `span` when the page was read."""
    memory: _MemoryWindows
    """The windows within `span` that had rows in memory when the page was read."""
    size_bytes: int


class _Piece(NamedTuple):
    """A time range within a scan, which is either served from a cached page of window results or must be computed.

    `known` is the cached page, or None if the range must be computed.
    """

    first: int
    last: int
    known: DevicePage | None = None


class FinishedWindows:
    """Serves one request of an aggregate scan with time windows, from cached results of earlier requests if possible.

    `compute` returns the first page of a part of the scan's range.
    """

    def __init__(
        self, pages: PageReader, aggregation: Aggregation, limits: PageLimits, compute: Callable[[int, int], DevicePage]
    ) -> None:
        self._scan = pages.scan
        self._reader = pages.reader
        self._aggregation = aggregation
        self._limits = limits
        self._compute = compute
        self._key, self._key_bytes = _key_of(pages, aggregation, limits)
        end_of_files = self._start_of(self._reader.timeline.files.max_time) + aggregation.width - 1
        self._finished = self._whole_windows([(self._scan.first, min(self._scan.last, end_of_files))])
        """The time range of the scan's whole windows up to the end of the data files, as a list of one span or none.

        Later windows still receive rows, so they are not cached.
        """

    def page(self) -> DevicePage:
        """Return the first page of the scan, and cache its finished windows for the next request if possible."""
        memory = self._windows_in_memory()
        known: Sequence[_KnownPage] = self._reader.results.get(self._key) or ()
        page = self._page_of(self._pieces(known, memory))
        if len(page.counts) == len(self._scan.devices):
            self._remember(page, memory, known)
        return page

    def _windows_in_memory(self) -> _MemoryWindows:
        """Find the cacheable windows (`_finished`) in which the scan's devices have rows that are still in memory."""
        first, last = self._finished[0] if self._finished else (0, -1)
        times, digests = self._reader.digests_in_memory(first, last)
        if not len(times):
            return _MemoryWindows(times, digests)
        # The difference of two i64 may overflow. Read as u64, the result is correct.
        offsets = (times - np.int64(first)).view(np.uint64) % np.uint64(self._aggregation.width)
        starts, begins = np.unique(times - offsets.view(np.int64), return_index=True)
        return _MemoryWindows(starts, np.add.reduceat(digests, begins))

    def _valid_spans(self, known: _KnownPage, memory: _MemoryWindows) -> list[Span]:
        """Return the time ranges in which a cached page is still valid.

        These are the windows that would be computed from the same files, deletions and rows in memory as before. If
        changes have cut the page into too many ranges, only the longest ones are returned.
        """
        wanted = intersection([known.span], self._finished)
        if not wanted:
            return []
        dependencies = known.dependencies ^ self._reader.dependencies(*known.span)
        changed = [(dependency.first, dependency.last) for dependency in dependencies]
        starts = memory.between(*wanted[0]).changed_since(known.memory.between(*wanted[0]))
        changed += [(start, start + self._aggregation.width - 1) for start in starts.tolist()]
        spans = self._whole_windows(intersection(wanted, spans_without(changed)))
        if len(spans) > min(_MOST_SPANS, _SPANS_WITHOUT_FILES + len(known.dependencies)):
            return sorted(spans, key=lambda span: span[1] - span[0])[-_SPANS_AMONG_TOO_MANY:]
        return spans

    def _pieces(self, known_pages: Sequence[_KnownPage], memory: _MemoryWindows) -> Iterator[_Piece]:
        """Divide the scan's time range, at borders of windows, into pieces that are cached and pieces to compute."""
        valid = [_Piece(*span, known.page) for known in known_pages for span in self._valid_spans(known, memory)]
        first = self._scan.first
        for piece in sorted(valid, key=lambda piece: piece.first):
            if first < piece.first:
                yield _Piece(first, piece.first - 1)
            if first <= piece.last:
                yield piece._replace(first=max(first, piece.first))
                first = piece.last + 1
        if first <= self._scan.last:
            yield _Piece(first, self._scan.last)

    def _page_of(self, pieces: Iterable[_Piece]) -> DevicePage:
        """Join the results of as many leading time ranges as fit into one page. Uncached ranges are computed.

        The page also ends before it would need more than `_MOST_GAPS` uncached ranges.
        """
        pages: list[DevicePage] = []
        gap_count = 0
        for first, last, known in pieces:
            if known is None and gap_count == _MOST_GAPS:
                return joined_pages(pages, resume=first)
            gap_count += known is None
            page = self._compute(first, last) if known is None else known.between(first, last)
            has_all_devices = len(page.counts) == len(self._scan.devices)
            if pages and not (has_all_devices and self._fit([*pages, page])):
                return joined_pages(pages, resume=first)
            if not has_all_devices and page.resume is None and last < self._scan.last:
                page = replace(page, resume=last + 1)
            pages.append(page)
            if page.resume is not None:
                break
        return joined_pages(pages, resume=pages[-1].resume)

    def _fit(self, pages: Sequence[DevicePage]) -> bool:
        cells = sum(len(page.times) * (1 + sum(cells_of(data_type) for _, data_type in page.columns)) for page in pages)
        text_bytes = sum(text_bytes_of(column.values) for page in pages for column in page.columns.values())
        return cells <= self._limits.cells and text_bytes <= self._limits.text_bytes

    def _remember(self, page: DevicePage, memory: _MemoryWindows, older: Sequence[_KnownPage]) -> None:
        covered = self._scan.first, self._scan.last if page.resume is None else page.resume - 1
        finished = self._whole_windows(intersection([covered], self._finished))
        if not finished or self._reader.timeline.is_long(*finished[0], _MOST_FILES):
            return
        (span,) = finished
        dependencies = self._reader.dependencies(*span)
        memory = memory.between(*span)
        size_bytes = page.size_bytes + _OBJECT_BYTES * len(dependencies) + memory.starts.nbytes + memory.digests.nbytes

        def is_superseded(known: _KnownPage) -> bool:
            is_needed_next = page.resume is not None and page.resume <= known.span[1]
            return _has_most_of(covered, known.span) and not is_needed_next

        self._keep([_KnownPage(page, span, dependencies, memory, size_bytes), *filterfalse(is_superseded, older)])

    def _keep(self, known_pages: Sequence[_KnownPage]) -> None:
        """Replace the cached pages of this query with as many of `known_pages` as fit, preferring the first ones.

        Only the first `_MOST_PAGES` pages are considered.
        """
        cache = self._reader.results
        kept = []
        size_bytes = self._key_bytes
        for known in known_pages[:_MOST_PAGES]:
            if size_bytes + known.size_bytes <= cache.limit_bytes // _CACHE_SHARE:
                kept.append(known)
                size_bytes += known.size_bytes
        cache.forget(self._key)
        if kept:
            cache.put(self._key, kept, size_bytes)

    def _whole_windows(self, spans: Iterable[Span]) -> list[Span]:
        """Shrink time ranges to the whole windows within them, and leave out the ranges that contain none."""
        width = self._aggregation.width
        whole = [(self._start_of(first + width - 1), self._start_of(last + 1) - 1) for first, last in spans]
        return [(first, last) for first, last in whole if first <= last]

    def _start_of(self, time: int) -> int:
        return time - (time - self._aggregation.origin) % self._aggregation.width


def _key_of(pages: PageReader, aggregation: Aggregation, limits: PageLimits) -> tuple[Hashable, int]:
    """Return the cache key of a scan, and its size in memory.

    The key has everything that determines a page, apart from its range and its points.

    The cache itself adds the identity of the opened store to the key.
    """
    scan = pages.scan
    # As Python's values, the constants True, 1 and 1.0 would be equal, and two NaN would not.
    condition = repr(scan.condition)
    windows = aggregation.width, aggregation.origin % aggregation.width
    question = tuple(scan.devices), tuple(aggregation.groups), aggregation.partials, scan.rows, condition, windows
    # Other series matter only if they decide which rows the user may see.
    rule = pages.columns.row_rule
    columns = (*chain(*pages.columns.chosen), *pages.columns.tested) if rule.are_all else tuple(rule.keys)
    widened = tuple(map(pages.reader.widened.of_device.get, scan.devices))
    size_bytes = _DEVICE_BYTES * len(scan.devices) + sum(map(len, scan.devices)) + len(condition)
    size_bytes += _OBJECT_BYTES * (len(aggregation.partials) + len(columns))
    return (question, scan.readable, pages.reader.devices, columns, widened, limits), size_bytes


def _has_most_of(span: Span, other: Span) -> bool:
    return 2 * (min(span[1], other[1]) - max(span[0], other[0])) >= other[1] - other[0]
