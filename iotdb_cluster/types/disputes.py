"""What a replica concludes from its differences with others (docs/internals/storage.md, "Outvoted replicas")."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.membership import majority_of
from iotdb_cluster.types.periods import Checksum
from iotdb_cluster.types.spans import MarkedSpan, SpanLike, joined, overlapping, overlapping_sets

UNDECIDED_DIRECTORY = "damaged/undecided"
"""The directory for a node's notes on disputes (replicas with different points) in which one version of the points may
have been lost before a person chose between them.
"""


@dataclass(frozen=True, slots=True)
class Difference:
    """A time range in which two replicas had different points after the same log entry."""

    first: int
    last: int
    own: Checksum
    other: Checksum

    @property
    def excess(self) -> Checksum:
        """The own checksum minus the other one.

        Equal points cancel out, so it identifies the points that differ, whatever the borders of the range are.
        """
        return self.own - self.other


def excess_of(differences: Iterable[Difference]) -> Checksum:
    """Return the checksum that identifies all points in which two replicas differ, over all of these time ranges."""
    return sum((difference.excess for difference in differences), Checksum())


@dataclass(frozen=True, slots=True)
class Comparison:
    """The result of comparing one database with one peer. `skipped` are the time ranges that could not be compared."""

    differences: Sequence[Difference]
    skipped: Sequence[MarkedSpan]

    @property
    def unconfirmed_from(self) -> int | None:
        """The time before which all points were found equal, or None if all points were."""
        return min((each.first for each in self._unconfirmed()), default=None)

    def shows_equal(self, spans: Sequence[MarkedSpan]) -> bool:
        return not overlapping(spans, self._unconfirmed())

    def _unconfirmed(self) -> list[SpanLike]:
        return [*self.differences, *self.skipped]


@dataclass(frozen=True, slots=True)
class Verdict:
    """What a replica's comparisons with its peers have found in one database: where they differ, and where it is
    outvoted.

    `tests/models/disputes.py` is a model check of the rules.
    """

    differences: Mapping[NodeId, Sequence[Difference]] = field(default_factory=dict)
    """The differences with each peer that has any, in the order of time."""
    outvoted: tuple[MarkedSpan, ...] = ()
    """The time ranges in which a majority contradicts this replica, so that nobody may copy them from it."""

    def after(self, comparisons: Mapping[NodeId, Comparison], peers: Sequence[NodeId]) -> Verdict:
        """Return the verdict after comparisons with some of the other voters.

        `peers` are all other voters. The earlier differences with the peers that were not compared stay.
        """
        latest = {**self.differences, **{peer: each.differences for peer, each in comparisons.items()}}
        differences = {peer: tuple(latest[peer]) for peer in peers if latest.get(peer)}
        majority = majority_of(len(peers) + 1)
        # A mark must outlast the loss of a voter. Otherwise this replica could be the source of its successor.
        remaining = [span for span in self.outvoted if not majority_confirms(span, comparisons, len(peers))]
        lost = [span for span, sides in _other_sides(differences) if max(sides.values()) >= majority]
        return Verdict(differences, joined([*remaining, *lost]))

    @property
    def times(self) -> tuple[MarkedSpan, ...]:
        """The times at which any peer differs."""
        return joined(span for span, _ in _other_sides(self.differences))

    def minority_times(self, peer_count: int) -> tuple[MarkedSpan, ...]:
        """Return the times at which this replica is contradicted by a majority, or differs from all of its peers."""
        alone = [span for span, sides in _other_sides(self.differences) if sides.total() >= peer_count]
        return joined([*self.outvoted, *alone])

    @property
    def suspects(self) -> set[NodeId]:
        """The peers that differ where this replica is not outvoted. They may be outvoted themselves."""
        return {
            peer
            for peer, differences in self.differences.items()
            if len(overlapping(differences, self.outvoted)) < len(differences)
        }


def majority_confirms(span: MarkedSpan, comparisons: Mapping[NodeId, Comparison], peer_count: int) -> bool:
    """Tell whether a replica, together with the peers that it has found equal at these times, is a majority."""
    equal_count = 1 + sum(comparison.shows_equal([span]) for comparison in comparisons.values())
    return equal_count >= majority_of(1 + peer_count)


def _other_sides(differences: Mapping[NodeId, Sequence[Difference]]) -> Iterator[tuple[MarkedSpan, Counter[Checksum]]]:
    """Yield each time range that differs, with the number of peers that hold each other version of it.

    Peers that differ from this replica by the same points are equal to each other.
    """
    with_peers = [(difference, peer) for peer, own in differences.items() for difference in own]
    with_peers.sort(key=lambda pair: pair[0].first)
    for first, last, members in overlapping_sets(with_peers, lambda pair: (pair[0].first, pair[0].last)):
        excesses: dict[NodeId, Checksum] = {}
        for difference, peer in members:
            excesses[peer] = excesses.get(peer, Checksum()) + difference.excess
        yield MarkedSpan(first, last), Counter(excesses.values())
