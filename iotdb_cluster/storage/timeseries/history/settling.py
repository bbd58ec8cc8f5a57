"""Finds the periods of a database whose files have stopped changing, and whose checksums are still unknown.

A *period* is a set of data files whose time ranges overlap. A *page* of the catalog lists the files of some consecutive
partitions.
"""

from collections.abc import Container, Iterator, Sequence
from itertools import takewhile, zip_longest

from iotdb_cluster.storage.timeseries.history.checksums import PeriodChecksums
from iotdb_cluster.storage.timeseries.history.periods import Period, clipped, periods_from
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion
from iotdb_cluster.storage.timeseries.parquet.file_set import CatalogPage, FileSet
from iotdb_cluster.types.precision import GREATEST_TIME

_PageState = tuple[CatalogPage | None, bytes, frozenset[tuple[Deletion, bool]]]
"""What the checksums of a catalog page's periods depend on besides the page itself.

These are the next page, a digest of the widened series, and the result of `_deletions_in`.
"""


class SettledPeriods:
    """Finds the settled periods (sets of overlapping files) of one database that still need a checksum, in rounds.

    A period has *settled* if all of its files were there when the previous round began. That does not depend on its
    timestamps, so an import of old data settles like new data. Catalog pages whose periods all have checksums are
    skipped until they change, so a round is cheap if little has changed since the last one.

    A period in which an expiry is advancing needs no checksum, because the next expiry would outdate it.
    """

    def __init__(self) -> None:
        self._settled: FileSet | None = None
        self._latest: FileSet | None = None
        self._complete: dict[CatalogPage, _PageState] = {}
        self._visited: set[int] = set()
        """The first times of the periods that this round has yielded.

        Each comes only once, because new deletions could otherwise keep the round from ending.
        """

    def begin_round(self, files: FileSet) -> None:
        self._settled = self._latest
        self._latest = files
        self._visited = set()
        self._complete = {page: self._complete[page] for page in files.pages if page in self._complete}

    @property
    def pending_files(self) -> int:
        """The number of files in the catalog pages in which a period may lack its checksum."""
        pages = () if self._latest is None else self._latest.pages
        return sum(len(page.files) for page in pages if page not in self._complete)

    def unknown(
        self, files: FileSet, deletions: Sequence[Deletion], expiry_times: Container[int], checksums: PeriodChecksums
    ) -> Iterator[Period]:
        """Yield the periods that lack a checksum and whose files have not changed since the previous round began.

        Periods that are expiring, have a damaged file, or were already yielded in this round are skipped. The latest
        page of the catalog comes first. The caller computes each checksum before it takes the next period.
        """
        settled = self._settled
        if settled is None:
            return
        for page, following in reversed(list(zip_longest(files.pages, files.pages[1:]))):
            state = following, checksums.conversions, _deletions_in(page, following, deletions, expiry_times)
            if self._complete.get(page) == state:
                continue
            is_complete = True
            for period in _beginning_in(page, following, files, deletions):
                if period.is_expiring(expiry_times) or checksums.known(period) is not None:
                    continue
                is_intact = not checksums.has_damage(period)
                if is_intact and period.first not in self._visited and all(file in settled for file in period.files):
                    self._visited.add(period.first)
                    yield period
                is_complete &= checksums.known(period) is not None
            if is_complete:
                self._complete[page] = state


def _deletions_in(
    page: CatalogPage, following: CatalogPage | None, deletions: Sequence[Deletion], expiry_times: Container[int]
) -> frozenset[tuple[Deletion, bool]]:
    """Return the deletions, clipped to what matters for the files of a catalog page, each with whether it is an expiry.

    The TTL of a device repeats its deletion over all older pages with a new number and end. The result for these pages
    stays the same, so they need not be looked at again.
    """
    near = [each for each in deletions if each.hides_in(page.least_clean, page.min_time, page.max_time)]
    if not near:
        return frozenset()
    last = max(page.max_time, (following or page).max_time)
    unapplied = max([file.clean for file in page.files]) + 1
    return frozenset(
        (clipped(each, page.min_time, last, min(each.number, unapplied)), each.is_expiry(expiry_times)) for each in near
    )


def _beginning_in(
    page: CatalogPage, following: CatalogPage | None, files: FileSet, deletions: Sequence[Deletion]
) -> Iterator[Period]:
    last = GREATEST_TIME if following is None else following.min_time - 1
    periods = takewhile(lambda period: period.first <= last, periods_from(files, deletions, page.min_time))
    return (period for period in periods if period.first >= page.min_time)
