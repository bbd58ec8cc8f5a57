"""The source's side of a copy: it lists the files of one snapshot, in pages of a bounded size.

The files are listed by *period*, which is a set of files with overlapping time ranges and has one checksum.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Sequence
from dataclasses import replace
from operator import attrgetter

from iotdb_cluster.cluster.transfer.history_marks import marks_of
from iotdb_cluster.columns.widening import NONE_WIDENED, WidenedSeries
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.nodes import encode_node
from iotdb_cluster.protocol.payloads.periods import (
    Detail,
    ListedPeriod,
    OfferHead,
    PeriodsPage,
    PeriodsRequest,
    WideSeries,
)
from iotdb_cluster.storage.timeseries.history.checksums import PeriodChecksums
from iotdb_cluster.storage.timeseries.history.periods import Period, deletions_of, periods_of
from iotdb_cluster.storage.timeseries.parquet.manifest import DatabaseContent, Manifest
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import Node
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.unknown_ranges import UnknownRange

PAGE_FILES = 2_048
"""The number of files at which a page of the list ends, after its current period. They take less than 1 MB in a
response.
"""

PAGE_READ_BYTES = 32 * MIB
"""A page ends when so many bytes were read for its checksums. That takes a few seconds."""

_FIRST = attrgetter("first")


class OfferedHistory:
    """Lists the files of a manifest for a replica that copies them, by period (a set of files with overlapping time
    ranges).

    The files stay on the disk meanwhile, and any thread may call it. Without `checksums_of`, all checksums are unknown.

    `tells_keys` is for a receiver that may have these very files. It adds digests of the list of files: a *key* for
    each period, and *marks* for the history up to some timestamps. There are no marks if `unknown` has a range.

    `unknown` has the time ranges in which this replica is damaged or outvoted. Their periods are listed like all
    others, and the receiver decides what they are still good for.
    """

    def __init__(
        self,
        manifest: Manifest,
        checksums_of: Callable[[DatabaseContent], PeriodChecksums] | None = None,
        *,
        tells_keys: bool = False,
        unknown: tuple[UnknownRange, ...] = (),
    ) -> None:
        self._unknown = unknown
        self._tells_keys = tells_keys
        self._manifest = manifest
        self._checksums_of = checksums_of
        self._databases = {database.path: database for database in manifest.databases}
        self._divided: dict[str, tuple[int, list[Period], PeriodChecksums | None]] = {}
        """For each database: a timestamp, the periods from that timestamp on, and their checksums."""

    def head(self, number: int, node: Node, directory: str, widened: WidenedSeries = NONE_WIDENED) -> OfferHead:
        """Return the message that opens the offer with this number. It has everything but the list of files."""
        databases = tuple(replace(database, files=()) for database in self._manifest.databases)
        without_files = replace(self._manifest, databases=databases).encode()
        series = sorted((device, *key) for device, keys in widened.of_device.items() for key in keys)
        wide = tuple(WideSeries(device, name, data_type) for device, name, data_type in series)
        # A mark would tell the next round that the receiver has this node's points, although helpers have served some.
        marked = self._manifest.databases if self._tells_keys and not self._unknown else ()
        marks = tuple(mark for database in marked for mark in marks_of(database, self._manifest.deletions))
        return OfferHead(number, encode_node(node), directory, without_files, wide, marks, unknown=self._unknown)

    def page(self, request: PeriodsRequest) -> PeriodsPage:
        """Return one page of the requested periods. Raise `FileDamaged` if one cannot be read for its checksum."""
        periods, checksums = self._periods_of(request.database, request.first)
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
            summary = period.summary(checksum)
            if self._tells_keys:
                summary = replace(summary, key=period.key(b""))
            listed.append(ListedPeriod.of(summary))
            file_count += len(period.files)
        taken = periods[begin : begin + len(listed)]
        files = _encoded_files(request.database, taken) if request.detail is Detail.FILES else b""
        return PeriodsPage(tuple(listed), begin + len(listed) < end, files)

    def _periods_of(self, path: str, first: int) -> tuple[list[Period], PeriodChecksums | None]:
        """Return a database's periods (sets of overlapping files) from the timestamp `first` on, and their checksums.

        Earlier periods may be included. They are not computed unless needed, because a move may ask only for the last
        few.
        """
        divided = self._divided.get(path)
        if divided is None or first < divided[0]:
            database = self._databases.get(path)
            if database is None:
                raise MalformedInput(f"the offer has no database {path[:200]!r}")
            if any(file.min_time < first <= file.max_time for file in database.files):
                first = LEAST_TIME
            files = [file for file in database.files if file.min_time >= first]
            periods = list(periods_of(files, deletions_of(path, self._manifest.deletions)))
            checksums = None if self._checksums_of is None else self._checksums_of(database)
            divided = first, periods, checksums
            self._divided[path] = divided
        return divided[1:]


def _encoded_files(database: str, periods: Sequence[Period]) -> bytes:
    files = tuple(file for period in periods for file in period.files)
    return Manifest(databases=(DatabaseContent(database, files=files),)).encode()
