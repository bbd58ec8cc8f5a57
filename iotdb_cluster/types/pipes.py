"""What the sender of a pipe and the nodes on both of its sides tell each other (docs/internals/pipes.md).

A database has another name on each side. So paths here are *relative*: they lack the database, and are empty or begin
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
"""The kind of job as which a sender reports to both sides."""

DIGEST_MAX_POINTS = 16_000_000
"""A node counts at most about so many points for one call. That takes about a second."""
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
    """One side of a pipe. `id` differs for each cluster, and for each time that the database is created."""

    path: str
    id: bytes


class RangeDigest(NamedTuple):
    """Count and checksum of the points of a series, or of a `WHOLE_DEVICE`, in a time range. There is at least one."""

    device: str
    name: str
    points: int
    checksum: int
    first: int
    last: int

    @property
    def key(self) -> SeriesKey:
        return self.device, self.name

    def with_more(self, other: "RangeDigest") -> "RangeDigest":
        """Checksums add up, so it does not matter how the points were divided."""
        checksum = (self.checksum + other.checksum) % (1 << 64)
        first, last = min(self.first, other.first), max(self.last, other.last)
        return RangeDigest(self.device, self.name, self.points + other.points, checksum, first, last)


DigestTable = dict[SeriesKey, RangeDigest]


def add_digests(total: DigestTable, more: Sequence[RangeDigest]) -> None:
    for digest in more:
        total[digest.key] = total[digest.key].with_more(digest) if digest.key in total else digest


def times_of(digests: Sequence[RangeDigest]) -> tuple[int, int]:
    """The first and the last time of at least one digest."""
    return min(digest.first for digest in digests), max(digest.last for digest in digests)


class Scope(NamedTuple):
    """The points from `first` to `last`, both included. `devices` are None for all."""

    first: int
    last: int
    devices: tuple[str, ...] | None = None


class DigestRequest(NamedTuple):
    """Asks for the digests of each of some scopes."""

    database: Database
    scopes: tuple[Scope, ...]
    by_series: bool = False
    max_points: int = DIGEST_MAX_POINTS
    """For all scopes together. It does not apply to a single time, which could not be divided."""


@dataclass(frozen=True)
class ExpiredTimes:
    """The last expired time of each device of a database, by the rules of `ttl_rules.py` with relative paths."""

    rules: Mapping[str, int] = field(default_factory=dict)

    def of(self, device: str) -> int:
        return expired_for(ROOT + device, self._below_root) if self.rules else LEAST_TIME

    @cached_property
    def _below_root(self) -> Mapping[str, int]:
        return {ROOT + rule: time for rule, time in self.rules.items()}

    @property
    def earliest(self) -> int:
        """Up to this time, all devices have expired."""
        return min(self.rules.values(), default=LEAST_TIME)

    @property
    def latest(self) -> int:
        """After this time, no device has expired."""
        return max(self.rules.values(), default=LEAST_TIME)


class DigestResponse(NamedTuple):
    by_scope: tuple[tuple[RangeDigest, ...], ...]
    """For the first scopes of a request, as many as fit into its `max_points`, but at least one."""
    is_complete: bool
    """False if the first scope alone has more points. Its digests then cover only some of them."""
    deleted: ExpiredTimes
    """How far expiry may ever have deleted points, including the time of the count."""
    refused: ExpiredTimes
    """How far the database takes no new points."""


@dataclass(frozen=True, slots=True)
class PipeSchema:
    """All that a pipe carries apart from points. Similar devices share their tuple, which is sorted by name."""

    devices: Mapping[str, tuple[Measurement, ...]] = field(default_factory=dict)
    tag_keys: tuple[tuple[str, tuple[str, ...]], ...] = ()


class Removal(NamedTuple):
    """Deletes the points of one series from `first` to `last`, both included."""

    device: str
    name: str
    first: int
    last: int


class Sender(NamedTuple):
    """Names the sender of a write to the target. The centre takes writes only with its present `fencing_token`."""

    target: Database
    fencing_token: bytes
