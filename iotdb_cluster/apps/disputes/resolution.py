"""Resolves a time range in which replicas differ, by giving all of them the points of the one that a person chose.

No node remembers the choice. Each replacement is atomic, and the dispute stays until the replicas are found equal. So
after any interruption, the same command goes on with the replicas that still differ.
"""

from collections.abc import Mapping
from dataclasses import replace

from iotdb_cluster.apps.copying.progress import Progress
from iotdb_cluster.apps.disputes.replicas import Dispute, ReplicaFailed, Replicas, disputes_in
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.protocol.payloads.disputes import (
    EXCESS_MODULUS,
    Action,
    DisputeListing,
    DisputeRequest,
    ListedReplica,
)
from iotdb_cluster.types.spans import SpanLike, overlapping

POLL_S = 1.0

RETRY_S = 2.0


class Resolution:
    """Makes the replicas that differ in a time range copy the replica that the user has chosen, until all are equal.

    Nodes that did not respond at the start are left out. It waits up to `timeout_s` in total, for comparisons, for
    copies and for nodes that fail later.
    """

    def __init__(self, replicas: Replicas, dispute: Dispute, chosen: int, progress: Progress, timeout_s: float) -> None:
        """Prepare to copy the replica of the node `chosen`, without changing anything yet.

        Raises `CommandRefused` if that node has no replica of the dispute's group, or has not responded.
        """
        if chosen not in dispute.voters:
            raise CommandRefused(
                f"{replicas.address_of(chosen)} has no replica of dispute {dispute.name}: "
                f"choose one of {', '.join(map(replicas.address_of, dispute.voters))}"
            )
        if chosen in replicas.silent:
            raise CommandRefused(f"{replicas.silent[chosen]}. Start that node, or choose another one")
        self._replicas = replicas
        self._dispute = dispute
        self._chosen = chosen
        self._progress = progress
        self._left_s = timeout_s
        self._nodes = replicas.responding(dispute)
        self._replaced: list[int] = []

    def run(self) -> list[int]:
        """Copy the chosen replica's points to the replicas that differ, and return the nodes that were changed.

        It ends when the comparisons no longer find a difference in the range.
        """
        said: set[str] = set()
        while True:
            try:
                if self._is_settled_after_round():
                    return self._replaced
            except ReplicaFailed as failure:
                if str(failure) not in said:
                    said.add(str(failure))
                    self._progress.say(f"{failure}; trying again")
                self._wait(RETRY_S, str(failure))

    def _is_settled_after_round(self) -> bool:
        listings = self._compare_now()
        pairs = [
            (node, difference.peer)
            for node, listing in listings.items()
            for replica in listing.replicas
            for difference in replica.differences
            if difference.peer in self._nodes and self._concerns(difference.database, difference)
        ]
        if not pairs:
            # In this round, the replicas have still named the times to each other. The next one lets them forget these.
            self._compare_now()
            return True
        others = {node for pair in pairs if self._chosen in pair for node in pair} - {self._chosen, *self._replaced}
        if not others:
            self._wait(RETRY_S, "the replicas were not found equal yet")
            return False
        self._check_unchanged(listings)
        # A replica is closed for a moment, so the group keeps its majority only if they take turns.
        for node in sorted(others):
            # The node checks its copy against its latest comparison. That may have run during the previous copy.
            if self._excess_in(self._listing(node)) != self._excess_in(listings[node]):
                break
            self._replace_at(node)
            self._replaced.append(node)
        return False

    def _excess_in(self, listing: DisputeListing) -> int:
        """Return by how much a node's checksum of the disputed time range differs from that of the chosen replica.

        The number identifies the points in which the two differ.
        """
        excesses = [
            difference.excess
            for replica in listing.replicas
            for difference in replica.differences
            if (replica.group, difference.peer) == (self._dispute.group, self._chosen)
            and self._concerns(difference.database, difference)
        ]
        return sum(excesses) % EXCESS_MODULUS

    def _concerns(self, database: str, times: SpanLike) -> bool:
        return database == self._dispute.database and bool(overlapping([times], [self._dispute]))

    def _check_unchanged(self, listings: Mapping[int, DisputeListing]) -> None:
        """Raise `CommandRefused` if other points differ now than when the dispute was listed.

        The user has chosen a replica only for the differences that were shown. For new ones, another replica may be
        right.
        """
        for dispute in disputes_in(listings):
            if self._concerns(dispute.database, dispute) and not dispute.excesses <= self._dispute.excesses:
                raise CommandRefused(
                    f"other points differ now in the time range of dispute {self._dispute.name}. "
                    "Run 'iotdb-cluster resolve' again to see them"
                )

    def _compare_now(self) -> dict[int, DisputeListing]:
        """Make each responding replica compare itself with the others now, and return the differences found, by node.

        The result covers only the data group of the dispute.
        """
        self._progress.begin("comparing the replicas", len(self._nodes))
        for node in self._nodes:
            self._replicas.ask(node, self._dispute.request(Action.COMPARE), DisputeListing)
        return {node: DisputeListing((self._after_comparison(node),)) for node in self._nodes}

    def _after_comparison(self, node: int) -> ListedReplica:
        while True:
            for replica in self._listing(node).replicas:
                if replica.group == self._dispute.group and not replica.awaits_comparison:
                    self._progress.advance(1)
                    return replica
            self._wait(POLL_S, f"{self._replicas.address_of(node)} has not compared its replica yet")

    def _replace_at(self, node: int) -> None:
        address = self._replicas.address_of(node)
        request = replace(self._dispute.request(Action.TAKE), source=self._chosen)
        listing = self._replicas.ask(node, request, DisputeListing)
        while True:
            replacement = next((each for each in listing.replacements if each.request == request), None)
            if replacement is None:
                raise ReplicaFailed(f"{address} has restarted")
            if replacement.failure:
                raise ReplicaFailed(f"{address} has not replaced its points: {replacement.failure}")
            if replacement.has_ended:
                return
            self._progress.begin(f"copying to {address}", replacement.total_bytes)
            self._progress.advance(replacement.copied_bytes)
            self._wait(POLL_S, f"{address} is still copying")
            listing = self._listing(node)

    def _listing(self, node: int) -> DisputeListing:
        return self._replicas.ask(node, DisputeRequest(Action.LIST), DisputeListing)

    def _wait(self, seconds: float, reason: str) -> None:
        if self._left_s <= 0:
            raise CommandRefused(
                f"dispute {self._dispute.name} has not ended in time: {reason}. "
                "Look at 'iotdb-cluster status', and run this command again"
            )
        self._left_s -= seconds
        self._replicas.calls.pause(seconds)
