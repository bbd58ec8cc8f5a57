"""Remembers the finished windows of aggregates (docs/internals/reads.md, "Finished windows").

A dashboard asks the same again and again, with a range that moves. Its refresh then computes only the two ends.
No write and no job has to tell this cache anything: each reader compares what it sees with what a page came from.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from iotdb_cluster.storage.columns.device_pages import DevicePage, joined_pages
from iotdb_cluster.storage.columns.values import text_bytes_of
from iotdb_cluster.storage.timeseries.read.database_reader import Dependency
from iotdb_cluster.storage.timeseries.read.page_reader import PageLimits, PageReader
from iotdb_cluster.storage.timeseries.read.scan_columns import cells_of
from iotdb_cluster.types.devices import Aggregation
from iotdb_cluster.types.spans import Span, intersection, spans_without

_MOST_FILES = 2_048
"""A page of more files is not remembered. It comes from summaries, which cost less than a look at each file."""

_MOST_PAGES = 32
"""A question keeps so many pages: those of one long range, or of screens with different ranges."""

_SPANS_OF_A_PAGE = 2
"""Only the longest unchanged spans of a page count, because each gap between two has the fixed cost of a page."""

_MOST_GAPS = 4
"""A page ends after so many computed gaps. Each may take as long as a page, and a request has a time limit."""

_CACHE_SHARE = 2
"""The pages of one question take at most this fraction of the cache."""

_DEVICE_BYTES = 100
_OBJECT_BYTES = 300
"""About the memory of a device in a key without its name, and that of a dependency, a column or a function."""


class _KnownPage(NamedTuple):
    page: DevicePage
    finished: Sequence[Span]
    """Ascending spans of whole windows in which memory had no row. The other rows of the page do not count."""
    dependencies: frozenset[Dependency]
    """Those that reached into `span` when the page was read."""
    size_bytes: int

    @property
    def span(self) -> Span:
        return self.finished[0][0], self.finished[-1][1]


class _Piece(NamedTuple):
    """A part of the range of a scan. Without a known page, it is a gap that must be computed."""

    first: int
    last: int
    known: DevicePage | None = None


class FinishedWindows:
    """Answers one request of a scan with windows. `compute` gives the first page of a part of its range."""

    def __init__(
        self, pages: PageReader, aggregation: Aggregation, limits: PageLimits, compute: Callable[[int, int], DevicePage]
    ) -> None:
        self._scan = pages.scan
        self._reader = pages.reader
        self._aggregation = aggregation
        self._limits = limits
        self._compute = compute
        self._key, self._key_bytes = _key_of(pages, aggregation, limits)

    def page(self) -> DevicePage:
        """Return the first page of the scan, and remember it for the next request."""
        scan = self._scan
        in_files = self._spans_without_memory()
        known: Sequence[_KnownPage] = self._reader.results.get(self._key) or ()
        page = self._page_of(self._pieces(known, in_files))
        if len(page.counts) == len(scan.devices):
            self._remember(page, in_files, known)
        return page

    def _spans_without_memory(self) -> list[Span]:
        """Find the longest spans of the scan in which memory has no row of its devices."""
        first = self._scan.first
        last = min(self._scan.last, self._start_of(self._reader.timeline.files.max_time) + self._aggregation.width - 1)
        times = self._reader.times_in_memory(first, last)
        if not len(times):
            return self._longest_windows([(first, last)])
        # The difference of two i64 may overflow. Read as u64, the result is correct.
        distances = np.diff(times).view(np.uint64)
        wide = np.flatnonzero(distances > self._aggregation.width)
        widest = wide[distances[wide].argsort()[-_SPANS_OF_A_PAGE:]]
        between = [(int(times[at]) + 1, int(times[at + 1]) - 1) for at in widest]
        return self._longest_windows([(first, int(times[0]) - 1), *between, (int(times[-1]) + 1, last)])

    def _valid_spans(self, known: _KnownPage, in_files: Sequence[Span]) -> list[Span]:
        """Find the windows of a page that the reader would compute from the same files and deletions."""
        wanted = intersection(known.finished, in_files)
        if not wanted:
            return []
        changed = known.dependencies ^ self._reader.dependencies(*known.span)
        unchanged = spans_without((dependency.first, dependency.last) for dependency in changed)
        return self._longest_windows(intersection(wanted, unchanged))

    def _pieces(self, known_pages: Sequence[_KnownPage], in_files: Sequence[Span]) -> Iterator[_Piece]:
        """Divide the range of the scan at borders of windows."""
        valid = [_Piece(*span, known.page) for known in known_pages for span in self._valid_spans(known, in_files)]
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
        """Join the first pieces, as many as fit into a page."""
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

    def _remember(self, page: DevicePage, in_files: Sequence[Span], older: Sequence[_KnownPage]) -> None:
        covered = self._scan.first, self._scan.last if page.resume is None else page.resume - 1
        finished = self._longest_windows(intersection([covered], in_files))
        if not finished:
            return
        span = finished[0][0], finished[-1][1]
        if self._reader.timeline.is_long(*span, _MOST_FILES):
            return
        dependencies = self._reader.dependencies(*span)
        newest = _KnownPage(page, finished, dependencies, page.size_bytes + _OBJECT_BYTES * len(dependencies))
        self._keep([newest, *(known for known in older if not _has_most_of(covered, known.span))])

    def _keep(self, known_pages: Sequence[_KnownPage]) -> None:
        """Replace the pages of the question by those of the first ones that fit."""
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

    def _longest_windows(self, spans: Iterable[Span]) -> list[Span]:
        """Cut some spans down to their whole windows, and return the longest ones in ascending order."""
        width = self._aggregation.width
        whole = [(self._start_of(first + width - 1), self._start_of(last + 1) - 1) for first, last in spans]
        longest = sorted(whole, key=lambda span: span[1] - span[0])[-_SPANS_OF_A_PAGE:]
        return sorted((first, last) for first, last in longest if first <= last)

    def _start_of(self, time: int) -> int:
        return time - (time - self._aggregation.origin) % self._aggregation.width


def _key_of(pages: PageReader, aggregation: Aggregation, limits: PageLimits) -> tuple[Hashable, int]:
    """Return all that decides a page besides its range and its points, and the memory that this takes.

    The cache adds the opened store.
    """
    scan = pages.scan
    # As Python's values, the constants True, 1 and 1.0 would be equal, and two NaN would not.
    condition = repr(scan.condition)
    windows = aggregation.width, aggregation.origin % aggregation.width
    question = tuple(scan.devices), tuple(aggregation.groups), aggregation.partials, scan.rows, condition, windows
    # These are the columns that exist, and that the user may read.
    columns = tuple(pages.columns.row_rule.keys)
    widened = tuple(map(pages.reader.widened.of_device.get, scan.devices))
    size_bytes = _DEVICE_BYTES * len(scan.devices) + sum(map(len, scan.devices)) + len(condition)
    size_bytes += _OBJECT_BYTES * (len(aggregation.partials) + len(columns))
    return (question, scan.readable, pages.reader.devices, columns, widened, limits), size_bytes


def _has_most_of(span: Span, other: Span) -> bool:
    return 2 * (min(span[1], other[1]) - max(span[0], other[0])) >= other[1] - other[0]
