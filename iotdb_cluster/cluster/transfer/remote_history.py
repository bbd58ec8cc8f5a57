"""The receiver's view of the files that another replica offers for a copy.

The files are listed in pages, by *period* (a set of files with overlapping time ranges). Each page is validated, so
that no period is silently lost.
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace

from iotdb_cluster.cluster.transfer.offered_history import OfferedHistory
from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.widening import NONE_WIDENED, WidenedSeries
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.nodes import read_node
from iotdb_cluster.protocol.payloads.periods import (
    PAGED_OFFER,
    Detail,
    DisputedRange,
    HistoryMark,
    OfferHead,
    PeriodsPage,
    PeriodsRequest,
    WideSeries,
    decode_message,
)
from iotdb_cluster.protocol.payloads.reader import read_all
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.protocol.payloads.snapshots import decode_data_snapshot
from iotdb_cluster.storage.timeseries.history.checksums import PeriodChecksums
from iotdb_cluster.storage.timeseries.history.periods import Period, deletions_of, periods_of
from iotdb_cluster.storage.timeseries.jobs.snapshots import decode_snapshot
from iotdb_cluster.storage.timeseries.parquet.manifest import DatabaseContent, DataFile, Manifest
from iotdb_cluster.types.identity import EntryId, Node
from iotdb_cluster.types.periods import PeriodSummary
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.spans import MarkedSpan
from iotdb_cluster.types.unknown_ranges import UnknownRange
from iotdb_cluster.types.widening import NARROWER

Ask = Callable[[Node, bytes], Awaitable[bytes]]
"""Sends an encoded `PeriodsRequest` to the node of an offer, and returns the encoded `PeriodsPage`."""


@dataclass(frozen=True, slots=True)
class RemoteHistory:
    """An offer of a store at the log entry `manifest.covered`, usually from another node.

    The manifest has everything but the files, which are listed in pages on request.
    """

    manifest: Manifest
    node: Node | None
    """The node that offers the files. It is None after `of_manifest`."""
    directory: str
    number: int
    get_page: Callable[[PeriodsRequest], Awaitable[PeriodsPage]]
    has_checksums: bool = True
    widened: WidenedSeries = NONE_WIDENED
    marks: tuple[HistoryMark, ...] = ()
    log_bytes: int = 0
    unknown: tuple[UnknownRange, ...] = ()
    disputed: tuple[DisputedRange, ...] = ()
    """The time ranges in which replicas disagree. This field and the four before it are as in `OfferHead`."""
    is_own: bool = False
    """True for the receiver's own store, whose files need no copy."""

    @classmethod
    def of(cls, snapshot: bytes, ask: Ask) -> RemoteHistory:
        """Decode the bytes of `sendSnapshot` or `offerStore`. Raise `MalformedInput`."""
        image = decode_data_snapshot(snapshot)
        if not image.extension.startswith(PAGED_OFFER):
            raise MalformedInput("a data snapshot without the head of an offer cannot be installed")
        offer = cls.paged(image.extension, ask)
        if offer.manifest.covered != EntryId(image.last_term, image.last_index):
            raise MalformedInput("a data snapshot ends at another entry than its manifest")
        return offer

    @classmethod
    def paged(cls, data: bytes, ask: Ask) -> RemoteHistory:
        """Decode another replica's offer of its files for a copy, in the form that lists the files later, page by page.

        `data` is the marker `PAGED_OFFER` followed by an `OfferHead`, and `ask` fetches a page from the offering node.
        Raise `MalformedInput` if `data` cannot be decoded or its content is invalid.
        """
        head = decode_message(OfferHead, data.removeprefix(PAGED_OFFER))
        node = read_all(read_node, "the node of an offer", head.node)

        async def get_page(request: PeriodsRequest) -> PeriodsPage:
            return decode_message(PeriodsPage, await ask(node, encode_record(request)))

        manifest = decode_snapshot(head.manifest)
        widened = _widened(head.widened)
        if any(each.first > each.last for each in head.unknown) or (head.unknown and head.marks):
            raise MalformedInput("an offer has an impossible unknown range, or marks beside one")
        if any(each.first > each.last for each in head.disputed):
            raise MalformedInput("an offer has an impossible disputed range")
        return cls(
            manifest,
            node,
            head.directory,
            head.number,
            get_page,
            widened=widened,
            marks=head.marks,
            log_bytes=head.log_bytes,
            unknown=head.unknown,
            disputed=head.disputed,
        )

    @classmethod
    def of_manifest(
        cls,
        manifest: Manifest,
        directory: str,
        checksums_of: Callable[[DatabaseContent], PeriodChecksums] | None = None,
    ) -> RemoteHistory:
        """Return an offer for a manifest that is already in this process. It has no node."""
        history = OfferedHistory(manifest, checksums_of)

        async def get_page(request: PeriodsRequest) -> PeriodsPage:
            return history.page(request)

        databases = tuple(replace(database, files=()) for database in manifest.databases)
        head = replace(manifest, databases=databases)
        return cls(head, None, directory, 0, get_page, has_checksums=checksums_of is not None)

    def database(self, path: str) -> DatabaseContent | None:
        return next((database for database in self.manifest.databases if database.path == path), None)

    def unknown_in(self, database: str) -> list[UnknownRange]:
        return [unknown for unknown in self.unknown if unknown.database == database]

    def disputed_in(self, database: str) -> list[MarkedSpan]:
        return [MarkedSpan(each.first, each.last) for each in self.disputed if each.database == database]

    def path_of(self, file: DataFile) -> str:
        """Return the path at which `readFile` finds a file of `periods_with_files`."""
        return f"{self.directory}/{file.directory_path}"

    async def periods(
        self,
        database: str,
        first: int = LEAST_TIME,
        last: int = GREATEST_TIME,
        detail: Detail = Detail.KNOWN_CHECKSUMS,
    ) -> list[PeriodSummary]:
        """Return the time range and checksum of each period (set of overlapping files) that begins from `first` to
        `last`, oldest first.
        """
        pages = await self._pages(PeriodsRequest(self.number, database, first, last, detail))
        return [listed.summary() for page in pages for listed in page.periods]

    async def periods_with_files(self, database: str, wanted: Sequence[PeriodSummary]) -> list[Period]:
        """Return the files and deletions of `wanted`, which are consecutive results of `periods`."""
        pages = await self._pages(PeriodsRequest(self.number, database, wanted[0].first, wanted[-1].last, Detail.FILES))
        files = [file for page in pages for file in decode_snapshot(page.files).files if file.database == database]
        periods = list(periods_of(files, deletions_of(database, self.manifest.deletions)))
        if [period.summary(None) for period in periods] != [replace(each, checksum=None) for each in wanted]:
            raise MalformedInput(f"the files of {database} in an offer are not those of its periods")
        return periods

    def withdrawal(self, database: str) -> PeriodsRequest:
        """Return the request that tells the other node to stop keeping the files that it has offered for a copy."""
        detail = Detail.KNOWN_CHECKSUMS
        return PeriodsRequest(self.number, database, GREATEST_TIME, GREATEST_TIME, detail, withdraws=True)

    async def _pages(self, request: PeriodsRequest) -> list[PeriodsPage]:
        pages: list[PeriodsPage] = []
        while True:
            page = await self.get_page(request)
            pages.append(page)
            first = request.first
            for listed in page.periods:
                if not first <= listed.first <= min(listed.last, request.last):
                    raise MalformedInput(f"an offer lists the periods of {request.database} out of order")
                first = listed.last + 1
            if not page.has_more:
                return pages
            if not page.periods or first > request.last:
                raise MalformedInput(f"an offer announces periods of {request.database} that cannot exist")
            request = replace(request, first=first)


def _widened(listed: Sequence[WideSeries]) -> WidenedSeries:
    of_device: dict[str, set[ColumnKey]] = {}
    for series in listed:
        if series.data_type not in NARROWER:
            raise MalformedInput(f"an offer has a series that was widened to {series.data_type.name}")
        of_device.setdefault(series.device, set()).add((series.measurement, series.data_type))
    return WidenedSeries({device: frozenset(keys) for device, keys in of_device.items()})
