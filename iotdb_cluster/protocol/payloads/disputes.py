"""The messages of `iotdb-cluster resolve` (docs/internals/wire/payloads.md, "Disputes")."""

from dataclasses import dataclass
from enum import IntEnum
from typing import Annotated

from iotdb_cluster.types.pipes import RangeDigest

LISTED_VALUES = 256
"""The maximum number of values in a `ValuePage`."""

EXCESS_MODULUS = 1 << 63

_MODULUS = 1 << 64


class Action(IntEnum):
    LIST = 1
    """The response is a `DisputeListing`."""
    DIGESTS = 2
    """The response is a `DigestPage`."""
    VALUES = 3
    """The response is a `ValuePage`."""
    COMPARE = 4
    """The replica compares itself with the others soon. The response is a `DisputeListing`."""
    TAKE = 5
    """The replica begins to replace the time range by that of `source`. The response is a `DisputeListing`."""


@dataclass(frozen=True, slots=True)
class Position:
    """A place in the rows of a database, which are ordered by device and time."""

    device: Annotated[str, 1] = ""
    time: Annotated[int, 2] = 0


@dataclass(frozen=True, slots=True)
class DisputeRequest:
    """A request of `iotdb-cluster resolve` to one node.

    All actions but `LIST` concern a time range of a database in one data group.
    """

    action: Annotated[Action, 1]
    group: Annotated[int, 2] = 0
    database: Annotated[str, 3] = ""
    first: Annotated[int, 4] = 0
    last: Annotated[int, 5] = 0
    device: Annotated[str, 6] = ""
    measurement: Annotated[str, 7] = ""
    """The series that the request concerns. Device and measurement are both empty for all series."""
    resume: Annotated[Position, 8] = Position()
    source: Annotated[int, 9] = 0


@dataclass(frozen=True, slots=True)
class RelayedResponse:
    """What a node has responded, or why it has not.

    Another node relays the response, and the two nodes' failures must not be confused.
    """

    body: Annotated[bytes, 1] = b""
    failure: Annotated[str, 2] = ""


@dataclass(frozen=True, slots=True)
class ListedDifference:
    database: Annotated[str, 1]
    peer: Annotated[int, 2]
    first: Annotated[int, 3]
    last: Annotated[int, 4]
    is_outvoted: Annotated[bool, 5]
    """True if the replica that lists the difference is contradicted by a majority in this time range."""
    excess: Annotated[int, 6]
    """The checksum of the listing replica minus that of the peer, modulo `EXCESS_MODULUS`."""


@dataclass(frozen=True, slots=True)
class ListedReplica:
    group: Annotated[int, 1]
    voters: Annotated[tuple[int, ...], 2]
    differences: Annotated[tuple[ListedDifference, ...], 3]
    awaits_comparison: Annotated[bool, 4]


@dataclass(frozen=True, slots=True)
class ListedReplacement:
    """The state of a replica's latest `Action.TAKE`, which replaces a time range by another replica's, since the node
    has started.
    """

    request: Annotated[DisputeRequest, 1]
    has_ended: Annotated[bool, 2]
    failure: Annotated[str, 3] = ""
    total_bytes: Annotated[int, 4] = 0
    copied_bytes: Annotated[int, 5] = 0


@dataclass(frozen=True, slots=True)
class DisputeListing:
    """A node's open replicas with their differences from peers, and the time ranges that it was told to replace."""

    replicas: Annotated[tuple[ListedReplica, ...], 1]
    replacements: Annotated[tuple[ListedReplacement, ...], 2] = ()


@dataclass(frozen=True, slots=True)
class ListedDigest:
    device: Annotated[str, 1]
    measurement: Annotated[str, 2]
    points: Annotated[int, 3]
    checksum: Annotated[int, 4]
    """The 64 bits of the checksum as a signed number."""
    first: Annotated[int, 5]
    last: Annotated[int, 6]

    @classmethod
    def of(cls, digest: RangeDigest) -> ListedDigest:
        signed = digest.checksum - _MODULUS if 2 * digest.checksum >= _MODULUS else digest.checksum
        return cls(digest.device, digest.name, digest.points, signed, digest.first, digest.last)

    def digest(self) -> RangeDigest:
        return RangeDigest(self.device, self.measurement, self.points, self.checksum % _MODULUS, self.first, self.last)


@dataclass(frozen=True, slots=True)
class DigestPage:
    """One page of point counts and checksums, one for each series, sorted.

    The last device may have further points on the next page.
    """

    digests: Annotated[tuple[ListedDigest, ...], 1]
    resume: Annotated[Position, 2] = Position()
    """The position at which the next page begins. Its device is empty on the last page."""
    devices_left: Annotated[int, 3] = 0


@dataclass(frozen=True, slots=True)
class ListedValue:
    time: Annotated[int, 1]
    text: Annotated[str, 2]
    """The value for a person. A long string is cut."""
    bits: Annotated[str, 3]
    """The type and the bits of the value, or a hash of a string. They tell values with equal texts apart."""


@dataclass(frozen=True, slots=True)
class ValuePage:
    """The first points of one series in the requested time range, at most `LISTED_VALUES`."""

    values: Annotated[tuple[ListedValue, ...], 1]
    has_more: Annotated[bool, 2]
