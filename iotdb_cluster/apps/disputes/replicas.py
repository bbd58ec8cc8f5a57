"""Asks single nodes where their replicas differ from others. The client port of any node relays the requests."""

import zlib
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from iotdb_cluster.apps.copying.calls import Calls, state_of
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.protocol.payloads.disputes import (
    EXCESS_MODULUS,
    Action,
    DisputeListing,
    DisputeRequest,
    ListedDifference,
    RelayedResponse,
)
from iotdb_cluster.protocol.payloads.periods import decode_message
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.types.identity import NodeId, address_text
from iotdb_cluster.types.spans import overlapping_sets


class ReplicaFailed(CommandRefused):
    """The error for a node that does not respond, or whose replica cannot serve a request now."""


@dataclass(frozen=True, slots=True)
class Dispute:
    """A time range of a database in which the replicas of a data group differ."""

    group: int
    database: str
    first: int
    last: int
    voters: tuple[int, ...]
    outvoted: frozenset[int]
    excesses: frozenset[int]
    """The difference between the checksums of each two replicas that disagree.

    Each number identifies the points in which the two differ.
    """

    @property
    def name(self) -> str:
        """The short name by which a user chooses this dispute.

        It stays the same while flushes and compactions move the borders of the time range, but changes if other points
        differ.
        """
        return f"{zlib.crc32(f'{self.group} {self.database} {sorted(self.excesses)}'.encode()):08x}"

    def request(self, action: Action) -> DisputeRequest:
        return DisputeRequest(action, self.group, self.database, self.first, self.last)


class Replicas:
    def __init__(self, calls: Calls) -> None:
        self.calls = calls
        self.state = state_of(calls)
        self.silent: dict[int, str] = {}
        """The nodes that failed to list their replicas' differences when they were last asked, each with the reason."""

    def address_of(self, identifier: int) -> str:
        node = self.state.node(NodeId(identifier))
        return f"node {identifier}" if node is None else address_text(node.meta_address)

    def ask[R](self, node: int, request: DisputeRequest, response_class: type[R]) -> R:
        """Send a request to one node, and return its decoded response. Raise `ReplicaFailed`."""
        response = decode_message(RelayedResponse, self.calls.call("relayDispute", node, encode_record(request)))
        if response.failure:
            raise ReplicaFailed(f"{self.address_of(node)} cannot take part: {response.failure}")
        return decode_message(response_class, response.body)

    def listings(self, nodes: Iterable[int], request: DisputeRequest) -> dict[int, DisputeListing]:
        """Send a request to each of these nodes, and return the lists of replica differences of those that respond."""
        listings: dict[int, DisputeListing] = {}
        for node in nodes:
            try:
                listings[node] = self.ask(node, request, DisputeListing)
                self.silent.pop(node, None)
            except ReplicaFailed as failure:
                self.silent[node] = str(failure)
        return listings

    def disputes(self) -> list[Dispute]:
        """Return the time ranges in which replicas differ, as far as the responding nodes know them.

        They are sorted by database, group and time.
        """
        nodes = [node.identifier for node in self.state.nodes]
        return disputes_in(self.listings(nodes, DisputeRequest(Action.LIST)))

    def responding(self, dispute: Dispute) -> list[int]:
        return [node for node in dispute.voters if node not in self.silent and self.state.node(NodeId(node))]


def disputes_in(listings: Mapping[int, DisputeListing]) -> list[Dispute]:
    """Combine the replica differences that some nodes have listed into disputes: time ranges in which replicas differ.

    Each pair of replicas reports its own borders, so differences whose time ranges overlap form one dispute.
    """
    voters: dict[int, set[int]] = {}
    differences: dict[tuple[str, int], list[tuple[ListedDifference, int]]] = {}
    for node, listing in listings.items():
        for replica in listing.replicas:
            voters.setdefault(replica.group, set()).update(replica.voters)
            for difference in replica.differences:
                differences.setdefault((difference.database, replica.group), []).append((difference, node))
    disputes: list[Dispute] = []
    for (database, group), with_nodes in sorted(differences.items()):
        with_nodes.sort(key=lambda pair: pair[0].first)
        for first, last, members in overlapping_sets(with_nodes, lambda pair: (pair[0].first, pair[0].last)):
            outvoted = frozenset(node for difference, node in members if difference.is_outvoted)
            disputes.append(
                Dispute(group, database, first, last, tuple(sorted(voters[group])), outvoted, _excesses_of(members))
            )
    return disputes


def _excesses_of(with_nodes: Iterable[tuple[ListedDifference, int]]) -> frozenset[int]:
    """Return the distinct differences between the checksums of each pair of nodes, which identify the differing points.

    A number does not depend on which node of the pair has listed the difference.
    """
    by_pair = Counter[tuple[int, int]]()
    for difference, node in with_nodes:
        by_pair[node, difference.peer] += difference.excess
    return frozenset(min(excess % EXCESS_MODULUS, -excess % EXCESS_MODULUS) for excess in by_pair.values())
