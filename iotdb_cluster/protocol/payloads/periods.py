"""The messages by which replicas compare and list their periods (docs/internals/wire/payloads.md).

A *period* is a set of data files of one database whose times overlap. An *offer* is the state of a store (the files and
schema of a replica) or of a slot move, which a node keeps available for others to copy.
"""

import struct
from dataclasses import dataclass
from enum import IntEnum
from functools import partial
from typing import Annotated

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.reader import read_all
from iotdb_cluster.protocol.payloads.records import read_record
from iotdb_cluster.types.periods import Checksum, PeriodSummary
from iotdb_cluster.types.precision import GREATEST_TIME
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.spans import SPANS_MAX, MarkedSpan
from iotdb_cluster.types.unknown_ranges import UnknownRange

PAGED_OFFER = b"periods\n"
"""The prefix of a data snapshot's extension if an `OfferHead` follows. Otherwise the extension is a whole manifest."""

_CHECKSUM = struct.Struct(">QQ")


@dataclass(frozen=True, slots=True)
class WideSeries:
    """A series that was widened, with its present type."""

    device: Annotated[str, 1]
    measurement: Annotated[str, 2]
    data_type: Annotated[DataType, 3]


@dataclass(frozen=True, slots=True)
class HistoryMark:
    """A digest of the files of a database up to the time `last`, and of the deletions that may affect them."""

    database: Annotated[str, 1]
    last: Annotated[int, 2]
    digest: Annotated[bytes, 3]


@dataclass(frozen=True, slots=True)
class DisputedRange:
    database: Annotated[str, 1]
    first: Annotated[int, 2]
    last: Annotated[int, 3]


@dataclass(frozen=True, slots=True)
class OfferHead:
    """The first message with which a node offers a store or a move for copying.

    Its size grows with the schema and the deletions, but not with the number of data files.
    """

    number: Annotated[int, 1]
    """The id of the offer. It is random, so that no offer after a restart is taken for this one."""
    node: Annotated[bytes, 2]
    directory: Annotated[str, 3]
    """The store's directory at that node, for `readFile`."""
    manifest: Annotated[bytes, 4]
    """The store's manifest without its files."""
    widened: Annotated[tuple[WideSeries, ...], 5] = ()
    """For a slot move, whose first copy comes without the schema: the series that the checksums count in a wider type.
    """
    marks: Annotated[tuple[HistoryMark, ...], 6] = ()
    """For a move: digests of the files up to certain times, at most nine for each database."""
    log_bytes: Annotated[int, 7] = 0
    """For a snapshot: the size of the entries that the leader can send instead, or 0."""
    unknown: Annotated[tuple[UnknownRange, ...], 8] = ()
    """The time ranges that must not be copied from this node."""
    disputed: Annotated[tuple[DisputedRange, ...], 9] = ()
    """For a store: the time ranges in which replicas were found to differ."""


class Detail(IntEnum):
    KNOWN_CHECKSUMS = 1
    ALL_CHECKSUMS = 2
    """The source reads its files to compute the checksums that it does not know yet."""
    FILES = 3
    """The known checksums, and the files."""


@dataclass(frozen=True, slots=True)
class PeriodsRequest:
    """A request for the periods (sets of data files with overlapping times) of a database that begin from `first` to
    `last`.

    `offer` is the `OfferHead.number` under which the other node offers its files for copying.
    """

    offer: Annotated[int, 1]
    database: Annotated[str, 2]
    first: Annotated[int, 3]
    last: Annotated[int, 4]
    detail: Annotated[Detail, 5]
    withdraws: Annotated[bool, 6] = False
    """True if the caller has finished, so the offer ends."""


@dataclass(frozen=True, slots=True)
class ListedPeriod:
    first: Annotated[int, 1]
    last: Annotated[int, 2]
    size: Annotated[int, 3]
    checksum: Annotated[bytes, 4] = b""
    """The number of points and the sum of their hashes, each as u64. It is empty if they are unknown."""
    key: Annotated[bytes, 5] = b""
    """For a move: a digest of the period's files and of the deletions that affect them."""

    @classmethod
    def of(cls, summary: PeriodSummary) -> ListedPeriod:
        known = summary.checksum
        packed = b"" if known is None else _CHECKSUM.pack(known.points, known.total)
        return cls(summary.first, summary.last, summary.size, packed, summary.key)

    def summary(self) -> PeriodSummary:
        if self.first > self.last or self.size < 0 or len(self.checksum) not in (0, _CHECKSUM.size):
            raise MalformedInput(f"a period from {self.first} to {self.last} has impossible times, size or checksum")
        checksum = Checksum(*_CHECKSUM.unpack(self.checksum)) if self.checksum else None
        return PeriodSummary(self.first, self.last, self.size, checksum, self.key)


@dataclass(frozen=True, slots=True)
class PeriodsPage:
    """Consecutive periods (sets of data files with overlapping times), oldest first.

    With `has_more`, the caller asks again from the end of the last one.
    """

    periods: Annotated[tuple[ListedPeriod, ...], 1]
    has_more: Annotated[bool, 2]
    files: Annotated[bytes, 3] = b""
    """For `Detail.FILES`: a manifest with one database, which has the files of these periods."""


@dataclass(frozen=True, slots=True)
class DisputedTimes:
    first: Annotated[int, 1]
    last: Annotated[int, 2]


@dataclass(frozen=True, slots=True)
class PresentRequest:
    """A request for a replica's current periods (sets of data files with overlapping times) in a database, from `first`
    on.

    The replica responds once it has applied the log entry `at_least`.
    """

    database: Annotated[str, 1]
    first: Annotated[int, 2]
    at_least: Annotated[int, 3]
    disputed: Annotated[tuple[DisputedTimes, ...], 4] = ()
    """The time ranges in which the caller has found different points. The replica saves that before it responds."""
    last: Annotated[int, 5] = GREATEST_TIME
    is_exact: Annotated[bool, 6] = False
    """If true, the response has one period from `first` to `last`. The replica reads its files for that."""

    def disputed_spans(self) -> list[MarkedSpan]:
        """Return the disputed time ranges as spans.

        Raises `MalformedInput` if there are too many, or one is impossible.
        """
        if len(self.disputed) > SPANS_MAX or any(times.first > times.last for times in self.disputed):
            raise MalformedInput("a comparison disputes too many time ranges, or an impossible one")
        return [MarkedSpan(times.first, times.last) for times in self.disputed]


@dataclass(frozen=True, slots=True)
class PresentPage:
    """The periods (sets of data files with overlapping times) of a replica up to the time `last`, after the entry
    `applied`.

    The time ranges of the replica's rows in memory are listed as periods without a checksum, and may overlap the
    others.
    """

    applied: Annotated[int, 1]
    last: Annotated[int, 2]
    periods: Annotated[tuple[ListedPeriod, ...], 3]


def decode_message[R](message_class: type[R], data: bytes) -> R:
    """Decode a record of this class that takes up all of `data`. Raises `MalformedInput`."""
    return read_all(partial(read_record, message_class), message_class.__name__, data)
