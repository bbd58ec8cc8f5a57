"""Finds out that this node is partly cut off, and should not lead (docs/internals/consensus.md, "Partial cuts").

Raft keeps a leader that reaches a majority, although other nodes cannot send it their writes. So the nodes probe each
other, and pass on what they found. A node that nobody reaches is simply down, and counts for nothing here.
The probes also tell how fast each disk is, how much room each node has, and which nodes are reluctant to lead.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from functools import partial
from typing import NamedTuple

import structlog

from iotdb_cluster.cluster.controllers.leaders.disk_watch import DiskWatch
from iotdb_cluster.cluster.datagroup.series_limit import SeriesRoom
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.types.disk import low_disk_bytes
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import Node, NodeId
from iotdb_cluster.types.status.links import Links, Reluctance

log = structlog.get_logger()

ROUND_MS = 1_000
"""The interval and timeout of probes, unless the election timeout is longer."""
RECENT_ROUNDS = 2
"""The links that another node has reported count for so many rounds."""
CONFIRMING_ROUNDS = 3
"""Probes disagree for a round or two when a node starts or stops."""
CALM_ROUNDS = 30
"""After a cut, a node gets no group back until its connections have worked for so long."""


class HeardLinks(NamedTuple):
    """The links that another node has reported last."""

    at_ms: int
    links: Links


class Reachability:
    """`exchange` is for any thread, the others are called in a turn."""

    def __init__(self, context: Context, series_room: SeriesRoom) -> None:
        self._context = context
        self._series_room = series_room
        self._round_ms = max(ROUND_MS, context.settings.election_timeout_min_ms)
        self._next_round_ms = 0
        self.disk = DiskWatch(context)
        self._own = Links(should_lead=not context.settings.avoid_leading)
        self._heard: dict[NodeId, HeardLinks] = {}
        self._has_answered: dict[NodeId, bool] = {}
        self._probing: set[NodeId] = set()
        self._bad_rounds = 0
        self._rounds_to_wait = 0
        self.cut_off_from: tuple[NodeId, ...] = ()
        """While this node is cut off: the nodes at the other ends of the broken links. For any thread."""

    @property
    def is_cut_off(self) -> bool:
        return self._bad_rounds >= CONFIRMING_ROUNDS

    def should_lead(self, peer: NodeId) -> bool:
        return peer not in self._heard or self._heard[peer].links.should_lead

    @property
    def own_reluctance(self) -> Reluctance:
        if self.disk.is_slow:
            return Reluctance.SLOW_DISK
        return Reluctance.AVOIDS_LEADING if self._context.settings.avoid_leading else Reluctance.NONE

    def reluctance_of(self, peer: NodeId) -> Reluctance:
        """What another node has said last, however long ago. A node with a slow disk may answer late."""
        return self._heard[peer].links.reluctance if peer in self._heard else Reluctance.NONE

    def reluctant_nodes(self) -> Mapping[NodeId, Reluctance]:
        """All nodes that have a reason not to lead, maybe including this one."""
        known = {peer: self.reluctance_of(peer) for peer in list(self._heard)}
        known[self._context.me.identifier] = self.own_reluctance
        return {node: reluctance for node, reluctance in known.items() if reluctance}

    def is_connected(self, peer: NodeId, now_ms: int) -> bool:
        """True if all links of a node work now, as far as this one has heard. It may have been cut off a moment ago."""
        recent = self._recent_links(list(self._heard), now_ms)
        if peer not in recent:
            return False
        known = (self._own, *recent.values())
        return all(peer not in links.silent and recent[peer].silent.isdisjoint(links.answering) for links in known)

    def has_heard(self, peer: NodeId, after_ms: int) -> bool:
        """True if a node has sent or answered a probe after that time. For any thread."""
        heard = self._heard.get(peer)
        return heard is not None and heard.at_ms > after_ms

    def spare_bytes(self, nodes: Iterable[NodeId], now_ms: int) -> dict[NodeId, int]:
        """The disk that each node has said lately it can spare. A node that is silent is left out."""
        known = {**self._recent_links(nodes, now_ms), self._context.me.identifier: self._own}
        return {node: links.spare_mb * MIB for node, links in known.items() if links.spare_mb is not None}

    def exchange(self, peer: NodeId, links: Links) -> Links:
        """Note the links of another node, and return those of this one."""
        self._heard[peer] = HeardLinks(self._context.clock.now_ms(), links)
        if links.spare_series_bytes is not None:
            self._series_room.note_peer(peer, links.spare_series_bytes)
        if self._own.disk_speed is not None and self._context.is_disk_hanging:
            # No round ends while the turn waits for the disk.
            return replace(self._own, reluctance=Reluctance.SLOW_DISK)
        return self._own

    def probe(self, nodes: Iterable[Node], cluster_format: int, now_ms: int) -> bool:
        """Judge the last round and begin the next one, if it is due. Returns whether it was."""
        if now_ms < self._next_round_ms:
            return False
        self._next_round_ms = now_ms + self._round_ms
        peers = {node.identifier: node for node in nodes if node.identifier != self._context.me.identifier}
        # A probe that is still unanswered after a whole round counts as failed.
        answering = frozenset(peer for peer in peers if self._has_answered.get(peer) and peer not in self._probing)
        silent = frozenset(peers.keys() & (self._has_answered.keys() | self._probing)) - answering
        self._judge(self._broken_links(peers, silent, now_ms))
        spare_mb = self._spare_mb() if supports(cluster_format, Feature.AUTO_GROUPS) else None
        recent = self._recent_links(peers, now_ms)
        speed = self.disk.end_round([recent[peer].disk_speed if peer in recent else None for peer in peers], now_ms)
        should_lead = not (self._bad_rounds or self._rounds_to_wait or self.disk.has_just_stalled(now_ms))
        if supports(cluster_format, Feature.RELUCTANT_NODES):
            self._own = Links(answering, silent, should_lead, spare_mb, self.own_reluctance, speed)
        else:
            self._own = Links(answering, silent, should_lead and not self.own_reluctance, spare_mb)
        if supports(cluster_format, Feature.SERIES_ROOM):
            self._own = replace(self._own, spare_series_bytes=self._series_room.spare_bytes)
        for peer in sorted(peers.keys() - self._probing):
            self._probing.add(peer)
            self._context.peers.probe(peers[peer], self._own, self._round_ms, partial(self._probed, peer))
        return True

    def _spare_mb(self) -> int:
        low_bytes = low_disk_bytes(self._context.settings.disk_reserve_mb * MIB)
        return (self._context.disk.free_bytes() - low_bytes) // MIB

    def _probed(self, peer: NodeId, links: Links | None) -> None:
        if links is not None:
            self.exchange(peer, links)
        self._has_answered[peer] = links is not None
        self._probing.discard(peer)

    def _broken_links(self, peers: Iterable[NodeId], silent: frozenset[NodeId], now_ms: int) -> list[NodeId]:
        """The nodes that cannot call this one, and those that only others can call."""
        recent = self._recent_links(peers, now_ms)
        broken = {peer for peer, links in recent.items() if self._context.me.identifier in links.silent}
        return sorted(broken.union(*(silent & links.answering for links in recent.values())))

    def _recent_links(self, peers: Iterable[NodeId], now_ms: int) -> dict[NodeId, Links]:
        heard = {peer: self._heard[peer] for peer in peers if peer in self._heard}
        oldest_ms = now_ms - RECENT_ROUNDS * self._round_ms
        return {peer: each.links for peer, each in heard.items() if each.at_ms >= oldest_ms}

    def _judge(self, broken: list[NodeId]) -> None:
        was_cut_off = self.is_cut_off
        self._bad_rounds = self._bad_rounds + 1 if broken else 0
        self._rounds_to_wait = CALM_ROUNDS if self.is_cut_off else max(0, self._rounds_to_wait - 1)
        self.cut_off_from = tuple(broken) if self.is_cut_off else ()
        if self.is_cut_off and not was_cut_off:
            log.warning("partly_cut_off", nodes=[str(self._context.address_book.find(peer)) for peer in broken])
        elif was_cut_off and not self.is_cut_off:
            log.info("connected_again")
