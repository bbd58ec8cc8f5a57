"""Finds out that this node is partly cut off, and should not lead (docs/internals/consensus.md, "Partial cuts").

Raft keeps a leader that reaches a majority, although other nodes cannot send it their writes. So the nodes probe each
other, and pass on what they found. The probes also tell how fast each disk is, how much room each node has, which
nodes copy files or cannot catch up, and which are reluctant to lead.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from functools import partial
from typing import NamedTuple

import structlog

from iotdb_cluster.cluster.controllers.leaders import partial_cuts
from iotdb_cluster.cluster.controllers.leaders.disk_watch import DiskWatch
from iotdb_cluster.cluster.controllers.leaders.link_watch import LinkWatch
from iotdb_cluster.cluster.controllers.leaders.pause import LeadingPause
from iotdb_cluster.cluster.controllers.members.series_fit import SeriesFit
from iotdb_cluster.cluster.datagroup.planning.series_limit import SeriesRoom
from iotdb_cluster.cluster.replication.context import PROBE_ROUND_MS, Context
from iotdb_cluster.types.disk_floors import DiskFloors
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import Node, NodeId
from iotdb_cluster.types.membership import majority_of
from iotdb_cluster.types.status.links import DiskSpeed, Links, Reluctance
from iotdb_cluster.types.status.report import LinkReport

log = structlog.get_logger()

RECENT_ROUNDS = 2
"""The number of rounds for which the links that another node has reported stay valid."""
CONFIRMING_ROUNDS = 3
"""The number of rounds of probes in a row with a broken link, after which this node counts as partly cut off.

Probes disagree for a round or two when a node starts or stops.
"""


class HeardLinks(NamedTuple):
    """The last probe report of another node, and when it arrived."""

    at_ms: int
    links: Links


class MoveActivity(NamedTuple):
    """Functions that tell what this node is doing for moves of slots, for its probes."""

    copied_bytes: Callable[[], int]
    """Returns a byte count that grows while the files of moves arrive at this node."""
    is_fetching_rest: Callable[[], bool]
    is_splitting: Callable[[int], bool]


class Reachability:
    """Runs the rounds of probes, and keeps what the nodes have told each other in them.

    `exchange`, `has_heard`, `link_reports`, `silent_ms` and `spare_bytes` are for any thread. The others are called in
    a turn.
    """

    def __init__(
        self,
        context: Context,
        series_room: SeriesRoom,
        series_fit: SeriesFit,
        moves: MoveActivity,
        refuses_data: Callable[[], bool],
    ) -> None:
        """Store the dependencies. `refuses_data` returns True while a replica of this node takes no data."""
        self.series_fit = series_fit
        self._refuses_data = refuses_data
        self._moves = moves
        self._last_copied_bytes = 0
        self._context = context
        context.silent_ms = self.silent_ms
        self._series_room = series_room
        self._round_ms = max(PROBE_ROUND_MS, context.settings.election_timeout_min_ms)
        self._next_round_ms = 0
        self.pause = LeadingPause()
        self.disk = DiskWatch(context, self.pause)
        self._own = Links(should_lead=not context.settings.avoid_leading)
        self._heard: dict[NodeId, HeardLinks] = {}
        self._watches: dict[NodeId, LinkWatch] = {}
        """The watch of the link to each peer. The dictionary is replaced in each round, so any thread may read it."""
        self._bad_rounds = 0
        self._is_outnumbered = False
        """True if this node is cut off and reaches no majority.

        It could win an election with small calls, but not lead.
        """
        self.cut_off_from: tuple[NodeId, ...] = ()
        """The nodes at the other ends of the broken links, while this node is cut off. Any thread may read it."""

    @property
    def is_cut_off(self) -> bool:
        return self._bad_rounds >= CONFIRMING_ROUNDS

    def should_lead(self, peer: NodeId) -> bool:
        return peer not in self._heard or self._heard[peer].links.should_lead

    @property
    def own_reluctance(self) -> Reluctance:
        if self._is_outnumbered:
            return Reluctance.BAD_LINK
        if self.disk.is_slow:
            return Reluctance.SLOW_DISK
        return Reluctance.AVOIDS_LEADING if self._context.settings.avoid_leading else Reluctance.NONE

    def reluctance_of(self, peer: NodeId) -> Reluctance:
        """Return the reluctance to lead that a peer has last reported, however long ago.

        A node with a slow disk may respond late.
        """
        return self._heard[peer].links.reluctance if peer in self._heard else Reluctance.NONE

    def reluctant_nodes(self) -> Mapping[NodeId, Reluctance]:
        """Return all nodes that have a reason not to lead, possibly including this one."""
        known = {peer: self.reluctance_of(peer) for peer in list(self._heard)}
        known[self._context.me.identifier] = self.own_reluctance
        return {node: reluctance for node, reluctance in known.items() if reluctance}

    def is_connected(self, peer: NodeId, now_ms: int) -> bool:
        """Return True if all links of `peer` work now, as far as this node has heard.

        The peer may have been cut off a moment ago.
        """
        known = {**self._recent_links(list(self._heard), now_ms), self._context.me.identifier: self._own}
        return partial_cuts.is_connected(peer, known)

    def is_copying(self, node: NodeId, now_ms: int) -> bool:
        """True if a node, possibly this one, has just advanced in copying a move (`CopyController.copied_bytes`)."""
        return self._links_of(node, now_ms).is_copying

    def is_splitting(self, node: NodeId, now_ms: int) -> bool:
        """Return True if a node is splitting data files for a move, so that the moving buckets get files of their own.

        A stalled node does not count, because it must not delay the others. A node is stalled if it has a slow disk, is
        cut off by bad links, lacks memory for its series, or has a replica that takes no data.
        """
        links = self._links_of(node, now_ms)
        return links.is_splitting and not links.is_stalled and links.reluctance is not Reluctance.SLOW_DISK

    def is_fetching_rest(self, node: NodeId, now_ms: int) -> bool:
        """Return True if a node is making its first attempt to fetch a move's last files, after the source has stopped
        its writes.

        That counts only if the files come from the node that gave the initial copy.
        """
        return self._links_of(node, now_ms).is_fetching_rest

    def _links_of(self, node: NodeId, now_ms: int) -> Links:
        """Return what a node, possibly this one, has recently reported in probes, or defaults if it is silent."""
        if node == self._context.me.identifier:
            return self._own
        return self._recent_links([node], now_ms).get(node, Links())

    def link_reports(self) -> dict[NodeId, LinkReport]:
        return {
            peer: LinkReport(
                watch.round_trip_ms, watch.lost_large_count if watch.lost_large_count >= CONFIRMING_ROUNDS else 0
            )
            for peer, watch in self._watches.items()
        }

    def has_heard(self, peer: NodeId, after_ms: int) -> bool:
        """Return True if a peer has sent or answered a probe after `after_ms`. Any thread may call this method."""
        heard = self._heard.get(peer)
        return heard is not None and heard.at_ms > after_ms

    def silent_ms(self) -> dict[NodeId, int]:
        """Return the time since each peer last sent or answered a probe, if it has done so since this node started."""
        now_ms = self._context.clock.now_ms()
        return {peer: max(0, now_ms - heard.at_ms) for peer in self._watches if (heard := self._heard.get(peer))}

    def spare_bytes(self, nodes: Iterable[NodeId], now_ms: int) -> dict[NodeId, int]:
        """Return the spare disk space that each of `nodes`, and this node, has recently reported. Silent nodes are left
        out, and so are those that report no such figure.
        """
        known = {**self._recent_links(nodes, now_ms), self._context.me.identifier: self._own}
        return {node: links.spare_mb * MIB for node, links in known.items() if links.spare_mb is not None}

    def exchange(self, peer: NodeId, links: Links) -> Links:
        """Record what a peer has reported in a probe, and return this node's own report."""
        self._heard[peer] = HeardLinks(self._context.clock.now_ms(), links)
        if links.spare_series_bytes is not None:
            self._series_room.note_peer(peer, links.spare_series_bytes)
        if links.series_load is not None:
            self.series_fit.note(peer, links.series_load)
        if self._own.disk_speed is not None and self._context.is_disk_hanging:
            # No round ends while the turn waits for the disk.
            return replace(self._own, reluctance=Reluctance.SLOW_DISK)
        return self._own

    def probe(self, nodes: Iterable[Node], now_ms: int) -> bool:
        """Evaluate the last round of probes and begin the next one, if that is due. Return True if it was."""
        if now_ms < self._next_round_ms:
            return False
        self._next_round_ms = now_ms + self._round_ms
        peers = {node.identifier: node for node in nodes if node.identifier != self._context.me.identifier}
        self._watches = {peer: self._watches.get(peer) or self._new_watch(peer) for peer in sorted(peers)}
        answering = frozenset(peer for peer, watch in self._watches.items() if watch.is_answering)
        silent = frozenset(peer for peer, watch in self._watches.items() if watch.is_silent)
        recent = self._recent_links(peers, now_ms)
        me = self._context.me.identifier
        self._judge(partial_cuts.broken_links(me, {**recent, me: Links(answering, silent)}), now_ms)
        self._is_outnumbered = self.is_cut_off and 1 + len(answering) < majority_of(1 + len(peers))
        speed = self.disk.end_round([recent[peer].disk_speed if peer in recent else None for peer in peers], now_ms)
        self._own = self._own_links(answering, silent, speed, now_ms)
        known = {**recent, me: self._own}
        self._context.stalled_nodes = frozenset(node for node, links in known.items() if links.is_stalled)
        for peer, watch in self._watches.items():
            is_suspect = any((me if other == peer else peer) not in links.answering for other, links in recent.items())
            watch.begin_round(peers[peer], self._own, self._round_ms, is_suspect=is_suspect)
        return True

    def _new_watch(self, peer: NodeId) -> LinkWatch:
        return LinkWatch(self._context, peer, partial(self.exchange, peer))

    def _own_links(
        self, answering: frozenset[NodeId], silent: frozenset[NodeId], speed: DiskSpeed, now_ms: int
    ) -> Links:
        """Return what this node tells the others about itself in a new round of probes."""
        copied_before = self._last_copied_bytes
        self._last_copied_bytes = self._moves.copied_bytes()
        series_load = self.series_fit.begin_round()
        return Links(
            answering,
            silent,
            should_lead=not self._bad_rounds and not self.pause.is_running(now_ms),
            spare_mb=self._spare_mb(),
            reluctance=self.own_reluctance,
            disk_speed=speed,
            spare_series_bytes=self._series_room.spare_bytes,
            is_copying=self._last_copied_bytes > copied_before,
            series_load=series_load,
            is_stalled=self._is_stalled(),
            is_splitting=self._moves.is_splitting(now_ms),
            is_fetching_rest=self._moves.is_fetching_rest(),
        )

    def _is_stalled(self) -> bool:
        lacks_memory = self.series_fit.own_needed_bytes > 0
        return lacks_memory or self.is_cut_off or self.disk.is_slow or self._refuses_data()

    def _spare_mb(self) -> int:
        low_bytes = DiskFloors.of_mb(self._context.settings.disk_reserve_mb).low_bytes
        return (self._context.disk.free_bytes() - low_bytes) // MIB

    def _recent_links(self, peers: Iterable[NodeId], now_ms: int) -> dict[NodeId, Links]:
        heard = {peer: self._heard[peer] for peer in peers if peer in self._heard}
        oldest_ms = now_ms - RECENT_ROUNDS * self._round_ms
        return {peer: each.links for peer, each in heard.items() if each.at_ms >= oldest_ms}

    def _judge(self, broken: list[NodeId], now_ms: int) -> None:
        was_cut_off = self.is_cut_off
        self._bad_rounds = self._bad_rounds + 1 if broken else 0
        if self.is_cut_off:
            self.pause.note_failure(now_ms)
        self.cut_off_from = tuple(broken) if self.is_cut_off else ()
        if self.is_cut_off and not was_cut_off:
            log.warning("partly_cut_off", nodes=[str(self._context.address_book.find(peer)) for peer in broken])
        elif was_cut_off and not self.is_cut_off:
            log.info("connected_again")
