"""The source's side of a copy: it lists the periods and files of one snapshot in pages of a bounded size."""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Sequence
from operator import attrgetter

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.periods import Detail, ListedPeriod, PeriodsPage, PeriodsRequest
from iotdb_cluster.storage.timeseries.history.checksums import PeriodChecksums
from iotdb_cluster.storage.timeseries.history.periods import Period, deletions_of, periods_of
from iotdb_cluster.storage.timeseries.parquet.manifest import DatabaseContent, Manifest
from iotdb_cluster.types.helpers.sizes import MIB

PAGE_FILES = 2_048
"""A page ends with the period that reaches so many files. They take less than 1 MB in a response."""

PAGE_READ_BYTES = 32 * MIB
"""A page ends when so many bytes were read for its checksums. That takes a few seconds."""

_FIRST = attrgetter("first")


class OfferedHistory:
    """Answers requests about the files of a manifest, which stay on the disk meanwhile. For any thread.

    Without `checksums_of`, all checksums are unknown.
    """

    def __init__(
        self, manifest: Manifest, checksums_of: Callable[[DatabaseContent], PeriodChecksums] | None = None
    ) -> None:
        self._manifest = manifest
        self._checksums_of = checksums_of
        self._databases = {database.path: database for database in manifest.databases}
        self._divided: dict[str, tuple[list[Period], PeriodChecksums | None]] = {}

    def page(self, request: PeriodsRequest) -> PeriodsPage:
        """Raise `FileDamaged` if a period cannot be read for its checksum."""
        periods, checksums = self._periods_of(request.database)
        begin = bisect_left(periods, request.first, key=_FIRST)
        end = bisect_right(periods, request.last, key=_FIRST)
        listed: list[ListedPeriod] = []
        file_count = 0
        read_bytes = 0
        for period in periods[begin:end]:
            if file_count >= PAGE_FILES or read_bytes >= PAGE_READ_BYTES:
                break
            checksum = None if checksums is None else checksums.known(period)
            if checksum is None and checksums is not None and request.detail is Detail.ALL_CHECKSUMS:
                checksum = checksums.computed(period)
                read_bytes += period.size
            listed.append(ListedPeriod.of(period.summary(checksum)))
            file_count += len(period.files)
        taken = periods[begin : begin + len(listed)]
        files = _encoded_files(request.database, taken) if request.detail is Detail.FILES else b""
        return PeriodsPage(tuple(listed), begin + len(listed) < end, files)

    def _periods_of(self, path: str) -> tuple[list[Period], PeriodChecksums | None]:
        if path not in self._divided:
            database = self._databases.get(path)
            if database is None:
                raise MalformedInput(f"the offer has no database {path[:200]!r}")
            periods = list(periods_of(database.files, deletions_of(path, self._manifest.deletions)))
            self._divided[path] = periods, None if self._checksums_of is None else self._checksums_of(database)
        return self._divided[path]


def _encoded_files(database: str, periods: Sequence[Period]) -> bytes:
    files = tuple(file for period in periods for file in period.files)
    return Manifest(databases=(DatabaseContent(database, files=files),)).encode()
