"""The data files of one database: an immutable tree of pages, partitions and files.

A *partition* is a time range with the files that begin in it, and its *span* is that time range. A *page* is a list of
consecutive partitions, which the catalog saves as a unit. A *tile* is a data file with few series over a long time.

A change makes a new `FileSet`, which shares all untouched pages with the old one. So a job, a reader and the catalog
pay for the partitions that they need and for the list of pages, but never for all files.
"""

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from itertools import accumulate
from operator import attrgetter

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.storage.timeseries.memory.deletions import Deletion
from iotdb_cluster.storage.timeseries.parquet.file_facts import BucketShares
from iotdb_cluster.storage.timeseries.parquet.manifest import OLDEST_FIRST, DataFile
from iotdb_cluster.storage.timeseries.parquet.partitions import (
    Load,
    Partition,
    PartitionState,
    all_time,
    divided,
    halves,
    load_of,
    possible_times,
    span_around,
)
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.buckets import BUCKETS
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.spans import Span

_FIRST = attrgetter("first")


class CatalogPage:
    """A page of a database's file list: consecutive time partitions with their data files. It never changes.

    Its totals let most searches skip all its files.
    """

    def __init__(self, partitions: Iterable[Partition]) -> None:
        self.partitions = tuple(partitions)
        self.files = tuple([file for partition in self.partitions for file in partition.files])
        self.first = self.partitions[0].first
        self.min_time = min([file.min_time for file in self.partitions[0].files])
        self.max_time = max([file.max_time for file in self.files])
        self.size = sum([file.size for file in self.files])
        self.newest_version = max([partition.files[-1].version for partition in self.partitions])
        self.states = frozenset([partition.state for partition in self.partitions])

    @cached_property
    def least_clean(self) -> int:
        return min([file.clean for file in self.files])

    @cached_property
    def unsurveyed(self) -> tuple[DataFile, ...]:
        """The files whose `FileFacts` are missing, or lack the count of deleted rows."""
        return tuple([file for file in self.files if not file.is_surveyed])

    @cached_property
    def greatest_deleted_share(self) -> float:
        return max([file.deleted_share for file in self.files])

    @cached_property
    def least_left_bytes(self) -> int:
        """The smallest size that any of the page's files with deleted rows would have after a rewrite without them."""
        return min([file.size - file.deleted_bytes for file in self.files if file.deleted_share], default=0)

    @cached_property
    def bytes_by_shares(self) -> Mapping[BucketShares | None, int]:
        """The total size of the page's files for each distribution of rows over buckets (hash partitions).

        None stands for files whose distribution is not known yet.
        """
        sizes: Counter[BucketShares | None] = Counter()
        for file in self.files:
            sizes[None if file.facts is None else file.facts.shares] += file.size
        return sizes

    @cached_property
    def bytes_by_bucket(self) -> NDArray[np.float64]:
        sizes = np.zeros(BUCKETS)
        for shares, size in self.bytes_by_shares.items():
            if shares is None:
                sizes += size / BUCKETS
            else:
                weights = np.frombuffer(shares.weights, np.uint8).astype(float)
                sizes[np.frombuffer(shares.buckets, np.uint8)] += weights * size / weights.sum()
        return sizes


class FileSet:
    """The data files of a database at one moment, by time partition. Any thread may read it. It compares by identity.

    Invariant: partitions ascend and share no time, and each file is in the partition of its first time. No tile (a file
    of history that is sorted by series) reaches into another partition.
    """

    def __init__(self, settings: StoreSettings, pages: Iterable[CatalogPage] = ()) -> None:
        self.settings = settings
        self.pages = tuple(pages)

    @classmethod
    def of(cls, files: Iterable[DataFile], settings: StoreSettings) -> FileSet:
        """Build a set from a plain list of files, by dividing them into partitions."""
        return cls(settings).replaced((), files, PartitionState.DEFERRED)

    # -- reading

    def __bool__(self) -> bool:
        return bool(self.pages)

    def __iter__(self) -> Iterator[DataFile]:
        """All files, by partition. `between` orders them by version."""
        return (file for page in self.pages for file in page.files)

    def __contains__(self, file: DataFile) -> bool:
        partition = self.partition_at(file.min_time)
        return partition is not None and any(each.name == file.name for each in partition.files)

    @cached_property
    def size(self) -> int:
        return sum([page.size for page in self.pages])

    @cached_property
    def newest_version(self) -> int:
        return max([page.newest_version for page in self.pages], default=0)

    @property
    def max_time(self) -> int:
        return self._reach[-1] if self.pages else LEAST_TIME

    @cached_property
    def bytes_by_bucket(self) -> list[int]:
        """The estimated bytes of the files in each bucket (hash partition of the devices), judged by their rows."""
        sizes: list[int] = sum([page.bytes_by_bucket for page in self.pages], np.zeros(BUCKETS)).astype(int).tolist()
        return sizes

    @cached_property
    def _reach(self) -> list[int]:
        """For each page of partitions, the greatest timestamp in the files of that page and of all earlier pages."""
        return list(accumulate([page.max_time for page in self.pages], max))

    def pages_between(self, first: int, last: int) -> list[CatalogPage]:
        """Return the pages (lists of partitions) whose files may have times from `first` to `last`, ascending."""
        near = self.pages[bisect_left(self._reach, first) : bisect_right(self.pages, last, key=_FIRST)]
        return [page for page in near if page.max_time >= first]

    def between(self, first: int = LEAST_TIME, last: int = GREATEST_TIME) -> list[DataFile]:
        """The files with times from `first` to `last`. The oldest version comes first."""
        return sorted(self._overlapping(first, last), key=OLDEST_FIRST)

    def has_times(self, first: int, last: int) -> bool:
        """True if the time range of any file overlaps the range from `first` to `last`."""
        return any(True for _ in self._overlapping(first, last))

    def _overlapping(self, first: int, last: int) -> Iterator[DataFile]:
        for page in self.pages_between(first, last):
            yield from [file for file in page.files if file.min_time <= last and first <= file.max_time]

    def size_within(self, first: int, last: int) -> int:
        """The size of the files that have only times from `first` to `last`."""
        size = 0
        for page in self.pages_between(first, last):
            if first <= page.min_time and page.max_time <= last:
                size += page.size
            else:
                size += sum([file.size for file in page.files if first <= file.min_time and file.max_time <= last])
        return size

    def may_hide_points(self, deletion: Deletion) -> bool:
        """True if a file overlaps the time range of a deletion, and was written without applying that deletion."""
        return any(
            deletion.hides_in(file.clean, file.min_time, file.max_time)
            for page in self.pages_between(deletion.since, deletion.until)
            if page.least_clean < deletion.number
            for file in page.files
        )

    def changes_since(self, earlier: FileSet) -> tuple[list[DataFile], list[DataFile]]:
        """Return the files that only `earlier` has, and those that only this set has.

        A file whose entry was replaced, for example to update its `FileFacts`, is in both lists.
        """
        old_pages = set(earlier.pages)
        new_pages = set(self.pages)
        old = {id(file): file for page in earlier.pages if page not in new_pages for file in page.files}
        new = {id(file): file for page in self.pages if page not in old_pages for file in page.files}
        removed = [file for key, file in old.items() if key not in new]
        added = [file for key, file in new.items() if key not in old]
        return removed, added

    # -- partitions

    def partitions(self) -> Iterator[Partition]:
        return (partition for page in self.pages for partition in page.partitions)

    def partitions_between(self, first: int, last: int, *, newest_first: bool = False) -> Iterator[Partition]:
        """Yield the partitions that overlap the range from `first` to `last`, or have a file that does."""
        begin = min(bisect_left(self._reach, first), self._page_at(first))
        pages = self.pages[begin : bisect_right(self.pages, last, key=_FIRST)]
        for page in reversed(pages) if newest_first else pages:
            near = page.partitions[: bisect_right(page.partitions, last, key=_FIRST)]
            for partition in reversed(near) if newest_first else near:
                if partition.last >= first or any(file.max_time >= first for file in partition.files):
                    yield partition

    def partitions_in(self, states: Container[PartitionState], before: float) -> Iterator[Partition]:
        """The partitions in some states that begin before a time. The latest one comes first."""
        for page in reversed(self.pages):
            if page.first < before and any(state in states for state in page.states):
                yield from (each for each in reversed(page.partitions) if each.state in states and each.first < before)

    def partition_at(self, time: int) -> Partition | None:
        """Return the partition whose time range includes `time`, or None. Partitions exist only where a file begins."""
        partition = next(self._up_to(time), None)
        return partition if partition is not None and time <= partition.last else None

    def span_at(self, time: int) -> Span:
        """Return the time range of the partition at `time`.

        If there is no such partition, return the longest range that a new one could have.
        """
        earlier = next(self._up_to(time), None)
        if earlier is not None and time <= earlier.last:
            return earlier.span
        later = self._after(time)
        span = all_time(self.settings)
        least = span[0] if earlier is None else earlier.last + 1
        greatest = span[1] if later is None else later.first - 1
        while span[0] < least or greatest < span[1]:
            left, right = halves(span)
            span = left if time <= left[1] else right
        return span

    def spans_for(self, span: Span, loads: Sequence[Load] = ()) -> list[Span]:
        """Return the time ranges of the partitions into which `span`, a result of `span_at`, would be divided.

        `loads` are the time ranges and sizes of rows that are about to be added.
        """
        partition = self.partition_at(span[0])
        if partition is None:
            return divided(span, list(loads), self._loads_before(span[0]), self.settings)
        if not loads:
            return [span]
        return divided(span, [*map(load_of, partition.files), *loads], [], self.settings)

    def spans_over(self, first: int, last: int) -> Iterator[Span]:
        """Yield the time ranges of the present and the future partitions from `first` to `last`."""
        time = first
        while time <= last:
            span = self.span_at(time)
            yield from [possible_times(each) for each in self.spans_for(span) if each[0] <= last and first <= each[1]]
            time = span[1] + 1

    def _page_at(self, time: int) -> int:
        """The position of the page to which a partition that begins at this time belongs."""
        return max(0, bisect_right(self.pages, time, key=_FIRST) - 1)

    def _up_to(self, time: int) -> Iterator[Partition]:
        """The partitions that begin at or before a time. The latest one comes first."""
        for at in reversed(range(bisect_right(self.pages, time, key=_FIRST))):
            partitions = self.pages[at].partitions
            for place in reversed(range(bisect_right(partitions, time, key=_FIRST))):
                yield partitions[place]

    def _after(self, time: int) -> Partition | None:
        at = self._page_at(time)
        near = (partition for page in self.pages[at : at + 2] for partition in page.partitions)
        return next((partition for partition in near if partition.first > time), None)

    def _loads_before(self, time: int) -> list[Load]:
        """Return the time range and the cells of each of the latest files that end before `time`.

        It stops once these files would fill a partition, because more of them would not change how time is divided.
        """
        loads: list[Load] = []
        cells = 0
        for partition in self._up_to(time):
            own = [load_of(file) for file in partition.files if file.max_time < time]
            loads += own
            cells += sum([load.cells for load in own])
            if cells > self.settings.partition_cells:
                break
        return loads

    # -- changing

    def replaced(
        self,
        removed: Iterable[DataFile],
        added: Iterable[DataFile],
        state: PartitionState | None = PartitionState.CHANGED,
    ) -> FileSet:
        """Return a set in which some files are removed and others are added.

        An affected partition may be halved if it now has too many cells (see `divided`), and partitions that an added
        tile reaches across are joined. The partitions get `state` unless it is None.

        A file may be both removed and added, in order to update its `FileFacts`.
        """
        added = list(added)
        files = self
        last = LEAST_TIME - 1
        for tile in sorted([file for file in added if file.is_tile], key=attrgetter("min_time")):
            if tile.max_time > last:
                files = files._without_borders(tile.min_time, tile.max_time)
                _, last = files.span_at(tile.min_time)
        return files._replaced(list(removed), added, state)

    def _without_borders(self, first: int, last: int) -> FileSet:
        """Return a set in which one partition covers a whole time range.

        A tile (a file that is sorted by series) must lie in one partition, but one that arrives by a copy or a move may
        be longer than the partitions here.
        """
        if last <= self.span_at(first)[1]:
            return self
        span = span_around(first, last, self.settings)
        partitions = [each for each in self.partitions_between(*span) if each.first >= span[0]]
        files = sorted([file for partition in partitions for file in partition.files], key=OLDEST_FIRST)
        return self.with_partitions(partitions, [Partition(*span, tuple(files))])

    def _replaced(self, removed: list[DataFile], added: list[DataFile], state: PartitionState | None) -> FileSet:
        gone = {file.name for file in removed}
        touched = {each.span: each for each in self._partitions_of([*removed, *added])}
        files = {span: [file for file in each.files if file.name not in gone] for span, each in touched.items()}
        span: Span | None = None
        for file in sorted(added, key=attrgetter("min_time")):
            if span is None or file.min_time > span[1]:
                span = self.span_at(file.min_time)
            files.setdefault(span, []).append(file)
        new = [
            each for span, own in files.items() if own for each in self._arranged(span, own, touched.get(span), state)
        ]
        return self.with_partitions(touched.values(), new)

    def _partitions_of(self, files: Iterable[DataFile]) -> Iterator[Partition]:
        """Yield the partitions whose time ranges overlap these files. A partition may come several times."""
        if not self.pages:
            return
        for first, last in sorted({(file.min_time, file.max_time) for file in files}):
            for partition in self._up_to(last):
                if partition.last < first:
                    break
                yield partition

    def _arranged(
        self, span: Span, files: list[DataFile], old: Partition | None, state: PartitionState | None
    ) -> Iterator[Partition]:
        """Yield the partitions for the files that begin in `span`, which `divided` may halve, even repeatedly."""
        files.sort(key=OLDEST_FIRST)
        if state is None:
            state = PartitionState.CHANGED if old is None else old.state
        earlier = self._loads_before(span[0]) if old is None else []
        spans = divided(span, list(map(load_of, files)), earlier, self.settings)
        firsts = [first for first, _ in spans]
        by_span: dict[int, list[DataFile]] = {}
        for file in files:
            by_span.setdefault(bisect_right(firsts, file.min_time) - 1, []).append(file)
        for at, own in by_span.items():
            yield Partition(*spans[at], tuple(own), state)

    def with_states(self, states: Mapping[Partition, PartitionState]) -> FileSet:
        changed = {partition: state for partition, state in states.items() if state is not partition.state}
        return self.with_partitions(changed, [replace(partition, state=state) for partition, state in changed.items()])

    def with_partitions(self, removed: Iterable[Partition], added: Iterable[Partition]) -> FileSet:
        """Return a set in which some partitions are removed and others are added.

        The added partitions must not overlap each other, or those that stay.
        """
        gone = set(removed)
        changed: dict[int, list[Partition]] = {self._page_at(partition.first): [] for partition in gone}
        for partition in added:
            changed.setdefault(self._page_at(partition.first), []).append(partition)
        if not changed:
            return self
        pages: list[CatalogPage] = []
        done = 0
        for at in sorted(changed):
            pages += self.pages[done:at]
            done = at + 1
            kept = [each for page in self.pages[at:done] for each in page.partitions if each not in gone]
            _append_pages(pages, sorted([*kept, *changed[at]], key=_FIRST), self.settings.page_files)
        return FileSet(self.settings, [*pages, *self.pages[done:]])


def _append_pages(pages: list[CatalogPage], partitions: list[Partition], most_files: int) -> None:
    """Append partitions to `pages`, as new pages that usually have at most `most_files` files each.

    A full page is cut into halves, and two neighbours that together fill only half a page are joined. So no page is cut
    and joined again and again, and the number of pages stays proportional to the number of files.

    A partition is never cut, so a page may exceed the limit if one of its partitions has more than half that many
    files.
    """
    if not partitions:
        return
    count = sum([len(partition.files) for partition in partitions])
    if pages and len(pages[-1].files) + count <= most_files // 2:
        partitions = [*pages.pop().partitions, *partitions]
    if count <= most_files:
        pages.append(CatalogPage(partitions))
        return
    begin = filled = 0
    for end, partition in enumerate(partitions, 1):
        filled += len(partition.files)
        if filled >= most_files // 2 or end == len(partitions):
            pages.append(CatalogPage(partitions[begin:end]))
            begin, filled = end, 0
