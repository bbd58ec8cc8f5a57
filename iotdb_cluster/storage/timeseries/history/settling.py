"""Finds the periods of a database that have settled, and whose checksums are still unknown."""

from collections.abc import Iterator, Sequence
from itertools import takewhile, zip_longest

from iotdb_cluster.storage.timeseries.history.checksums import PeriodChecksums
from iotdb_cluster.storage.timeseries.history.periods import Period, periods_from
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion
from iotdb_cluster.storage.timeseries.parquet.file_set import CatalogPage, FileSet
from iotdb_cluster.types.precision import GREATEST_TIME

_PageState = tuple[CatalogPage | None, bytes, tuple[Deletion, ...]]
"""What else the checksums of a page's periods depend on: the next page, the widened series, and its deletions."""


class SettledPeriods:
    """A period has settled if all of its files were there when the round before the present one began.

    That holds whatever its times are, so an import of old data settles like new data. Pages whose periods all have
    checksums are skipped, so a round costs what has changed since the last one.
    """

    def __init__(self) -> None:
        self._settled: FileSet | None = None
        self._latest: FileSet | None = None
        self._complete: dict[CatalogPage, _PageState] = {}

    def begin_round(self, files: FileSet) -> None:
        self._settled = self._latest
        self._latest = files
        self._complete = {page: self._complete[page] for page in files.pages if page in self._complete}

    @property
    def pending_files(self) -> int:
        """The files of the pages in which a period may lack its checksum."""
        pages = () if self._latest is None else self._latest.pages
        return sum(len(page.files) for page in pages if page not in self._complete)

    def unknown(self, files: FileSet, deletions: Sequence[Deletion], checksums: PeriodChecksums) -> Iterator[Period]:
        """The settled periods without a checksum, latest page first. The caller computes each before it goes on."""
        settled = self._settled
        if settled is None:
            return
        for page, following in reversed(list(zip_longest(files.pages, files.pages[1:]))):
            near = tuple(each for each in deletions if each.hides_in(page.least_clean, page.min_time, page.max_time))
            state = following, checksums.conversions, near
            if self._complete.get(page) == state:
                continue
            is_complete = True
            for period in _beginning_in(page, following, files, deletions):
                is_intact = not any(file.directory_path in checksums.damaged for file in period.files)
                if checksums.known(period) is None and is_intact and all(file in settled for file in period.files):
                    yield period
                is_complete &= checksums.known(period) is not None
            if is_complete:
                self._complete[page] = state


def _beginning_in(
    page: CatalogPage, following: CatalogPage | None, files: FileSet, deletions: Sequence[Deletion]
) -> Iterator[Period]:
    last = GREATEST_TIME if following is None else following.min_time - 1
    periods = takewhile(lambda period: period.first <= last, periods_from(files, deletions, page.min_time))
    return (period for period in periods if period.first >= page.min_time)
