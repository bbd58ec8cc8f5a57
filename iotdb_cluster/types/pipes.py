"""What the sender of a pipe and the nodes on both of its sides tell each other (docs/internals/pipes.md).

A *pipe* replicates a database from one cluster to another, and its *sender* is the program that copies the points. A
database has another name on each side. So paths here are *relative*: they lack the database, and are empty or begin
with a dot.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import NamedTuple

from iotdb_cluster.errors import MetadataRefused, ValueRefused
from iotdb_cluster.types.paths import ROOT
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.schema import Measurement
from iotdb_cluster.types.ttl_rules import expired_for

PIPE_JOB = "pipe"
"""The job kind under which the sender of a pipe reports its status to both clusters."""

DIGEST_MAX_POINTS = 16_000_000
"""The approximate maximum of points that a node counts for one call. That takes about a second."""
SCOPES_MAX = 64

INTERVAL_RANGE_MS = (100, 31 * 86_400_000)

WHOLE_DEVICE = ""

SeriesKey = tuple[str, str]
"""A device and a measurement."""

_NAME = re.compile(r"\w[\w.-]{0,63}")


class PipeRefused(MetadataRefused):
    """The pipe cannot go on until a person has decided something. Another attempt would not help."""


def check_pipe_name(name: str) -> None:
    if not _NAME.fullmatch(name):
        allowed = "up to 64 letters, digits, dots, hyphens or underscores"
        raise ValueRefused(f"{name[:80]!r} cannot name a pipe: use {allowed}")


class Database(NamedTuple):
    """The database on one side of a pipe.

    `id` differs for each cluster, and for each time that the database is created.
    """

    path: str
    id: bytes


class RangeDigest(NamedTuple):
    """The count and checksum of the points of a series, or of a `WHOLE_DEVICE`, in a time range.

    There is at least one point.
    """

    device: str
    name: str
    points: int
    checksum: int
    first: int
    last: int

    @property
    def key(self) -> SeriesKey:
        return self.device, self.name

    def with_more(self, other: RangeDigest) -> RangeDigest:
        """Combine this digest with that of additional points.

        Checksums add up, so it does not matter how the points were divided.
        """
        checksum = (self.checksum + other.checksum) % (1 << 64)
        first, last = min(self.first, other.first), max(self.last, other.last)
        return RangeDigest(self.device, self.name, self.points + other.points, checksum, first, last)


DigestTable = dict[SeriesKey, RangeDigest]


def add_digests(total: DigestTable, more: Sequence[RangeDigest]) -> None:
    for digest in more:
        total[digest.key] = total[digest.key].with_more(digest) if digest.key in total else digest


def times_of(digests: Sequence[RangeDigest]) -> tuple[int, int]:
    """Return the first and the last time that the digests cover. There must be at least one digest."""
    return min(digest.first for digest in digests), max(digest.last for digest in digests)


class Scope(NamedTuple):
    """A selection of points: those of `devices` (None for all) from `first` to `last`, both included."""

    first: int
    last: int
    devices: tuple[str, ...] | None = None


class DigestRequest(NamedTuple):
    """A request for the counts and checksums of the points in some scopes (devices and time ranges) of a database."""

    database: Database
    scopes: tuple[Scope, ...]
    by_series: bool = False
    max_points: int = DIGEST_MAX_POINTS
    """The maximum number of points to count, for all scopes together.

    It does not apply to a scope with a single timestamp, because such a scope could not be divided.
    """


@dataclass(frozen=True)
class ExpiredTimes:
    """The time up to which the points of each device of a database have expired.

    The keys of `rules` are TTL rules as in `ttl_rules.py`, but their paths lack the database.
    """

    rules: Mapping[str, int] = field(default_factory=dict)

    def of(self, device: str) -> int:
        return expired_for(ROOT + device, self._below_root) if self.rules else LEAST_TIME

    @cached_property
    def _below_root(self) -> Mapping[str, int]:
        return {ROOT + rule: time for rule, time in self.rules.items()}

    @property
    def earliest(self) -> int:
        """The time up to which the points of all devices have expired."""
        return min(self.rules.values(), default=LEAST_TIME)

    @property
    def latest(self) -> int:
        """The time after which no point of any device has expired."""
        return max(self.rules.values(), default=LEAST_TIME)


class DigestResponse(NamedTuple):
    by_scope: tuple[tuple[RangeDigest, ...], ...]
    """The digests for the first scopes of the request, as many as fit into `max_points`, but at least one."""
    is_complete: bool
    """False if the first scope alone has more than `max_points`. Its digests then cover only some of its points."""
    deleted: ExpiredTimes
    """The times up to which expiry may have deleted points, at any moment until the points were counted."""
    refused: ExpiredTimes
    """The times up to which the database refuses new points."""


@dataclass(frozen=True, slots=True)
class PipeSchema:
    """The series and tag keys that a pipe replicates.

    Similar devices share their tuple of measurements, which is sorted by name.
    """

    devices: Mapping[str, tuple[Measurement, ...]] = field(default_factory=dict)
    tag_keys: tuple[tuple[str, tuple[str, ...]], ...] = ()


class Sender(NamedTuple):
    """The identity of the sender of a write to a pipe's target.

    The receiving cluster accepts writes only with its current `fencing_token`.
    """

    target: Database
    fencing_token: bytes
