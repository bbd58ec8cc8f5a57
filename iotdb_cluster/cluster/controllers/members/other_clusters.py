"""Finds nodes of another cluster that count this node's address as one of their members.

See docs/internals/consensus.md, "Bootstrap".

A machine that lost its directory knows nothing of its cluster, but the other members still call it. Their `hello` is
only a hint, because a caller proves the secret later, and hangs up before that if the wrong node answers. So this node
calls back, and believes only the response, which has the proof.

An old copy of a directory has the right cluster id, but may know none of today's members. It finds them this way,
too.
"""

import threading
from collections.abc import Sequence

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.metagroup.peers.introductions import Introductions
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.errors import RequestError, StartRefused
from iotdb_cluster.settings import is_callable_address
from iotdb_cluster.types.identity import Node, address_text
from iotdb_cluster.types.introduction import Introduction
from iotdb_cluster.types.status.report import ForeignCaller

log = structlog.get_logger()

CALL_BACK_MS = 2_000
"""The minimum time between two rounds of calls to the unknown nodes that have called this one."""

HINTS_MAX_COUNT = 8
"""The maximum number of addresses that wait to be called back.

It is limited because anybody may send `hello`. A member that is turned away calls again.
"""


class OtherClusters:
    """Calls back unknown callers, to find out whether they belong to another cluster or to this node's own.

    Any thread may use `note_hello` and `callers`. The thread that joins and watches the cluster drives the rest.
    """

    def __init__(self, context: Context, cluster: ClusterView, introductions: Introductions) -> None:
        self._context = context
        self._cluster = cluster
        self._introductions = introductions
        self._guard = threading.Lock()
        self._hints: dict[tuple[str, int], Introduction] = {}
        """The meta addresses to call back, each with its unproven `hello`."""
        self._asked: frozenset[tuple[str, int]] = frozenset()
        self._next_round_ms = 0
        self._callers: tuple[ForeignCaller, ...] = ()
        self.unknown_members: tuple[Node, ...] = ()
        """The callers, verified in the last round of calls back, that belong to this node's cluster but are not in its
        meta log.
        """

    @property
    def callers(self) -> tuple[ForeignCaller, ...]:
        """The verified callers of the last round that belong to another cluster than this node's present one."""
        own = self._introductions.cluster_id
        return tuple(each for each in self._callers if own is None or each.cluster_id != own.hex())

    @property
    def due_in_ms(self) -> int | None:
        """The time until unknown callers are next called back, or None if there is nobody to call."""
        if not self._hints and not self._callers and not self.unknown_members:
            return None
        return max(0, self._next_round_ms - self._context.clock.now_ms())

    def note_hello(self, peer: Introduction) -> bool:
        """Remember to call back a node of another cluster, or an unknown member. Return True if it was added."""
        address = peer.node.meta_address
        if not self._is_stranger(peer) or not is_callable_address(*address):
            return False
        with self._guard:
            # A call back is a `hello`, too. Without this pause, two nodes would call each other back for ever.
            was_just_asked = address in self._asked and self._context.clock.now_ms() < self._next_round_ms
            if was_just_asked or address in self._hints or len(self._hints) >= HINTS_MAX_COUNT:
                return False
            self._hints[address] = peer
        return True

    def _is_stranger(self, peer: Introduction) -> bool:
        if peer.cluster_id is None:
            return False
        return peer.cluster_id != self._introductions.cluster_id or self._is_unknown_member(peer)

    def _is_unknown_member(self, peer: Introduction) -> bool:
        state, identifier = self._cluster.state, peer.node.identifier
        if not state.is_bootstrapped or peer.cluster_id != state.cluster_id:
            return False
        return state.node(identifier) is None and identifier not in state.tombstones

    async def call_back(self, *, at_once: bool = False) -> None:
        """Call back the noted addresses if a round is due, and renew `callers` and `unknown_members`.

        With `at_once`, a newly noted address does not wait for the next round.
        """
        if self.due_in_ms != 0 and not (at_once and self._hints):
            return
        with self._guard:
            hinted = {address for address, peer in self._hints.items() if self._is_stranger(peer)}
            self._asked = frozenset(hinted | {each.node.meta_address for each in self.callers})
            self._hints = {}
            self._next_round_ms = self._context.clock.now_ms() + CALL_BACK_MS
        answers = [await self._ask(address) for address in sorted(self._asked)]
        proven = [peer for peer in answers if peer is not None]
        self.unknown_members = tuple(peer.node for peer in proven if self._is_unknown_member(peer))
        found = tuple(filter(None, map(self.as_caller, proven)))
        for caller in found:
            if caller not in self._callers:
                log.warning("called_by_other_cluster", caller=str(caller.node), cluster_id=caller.cluster_id)
        self._callers = found

    async def _ask(self, address: tuple[str, int]) -> Introduction | None:
        try:
            peer = await self._context.peers.introduce(*address, self._context.settings.election_timeout_max_ms)
        except RequestError as error:
            log.debug("caller_not_verified", address=address_text(address), reason=error.message)
            return None
        # The proof covers the name of the node. A program without the secret could pass on the proof of another one.
        return peer if peer.node.meta_address == address else None

    def as_caller(self, peer: Introduction) -> ForeignCaller | None:
        """Return the peer as a `ForeignCaller` if its cluster is another one that may have a member at this address.

        `peer` must be a verified response to `hello`. In all other cases the result is None.
        """
        if peer.cluster_id is None or peer.cluster_id == self._introductions.cluster_id:
            return None
        lost = self._lost_among(peer.members)
        # A restarted node may name no members until its cluster has a leader, but it calls those in its log.
        # That proves nothing if this node calls its address as a member: then it has only called back.
        if lost is None and (peer.members or self._has_member_at(peer.node.meta_address)):
            return None
        return ForeignCaller(peer.node, peer.cluster_id.hex(), None if lost is None else lost.identifier)

    def _has_member_at(self, address: tuple[str, int]) -> bool:
        return any(node.meta_address == address for node in self._cluster.state.nodes)

    def _lost_among(self, members: Sequence[Node]) -> Node | None:
        me = self._context.me
        return next((each for each in members if each.meta_address == me.meta_address and each != me), None)

    async def check(self) -> None:
        """Call back unknown callers, and raise `StartRefused` if this node's cluster must give way to another one.

        Only a lone node gives way, and only to a live majority. Otherwise, one survivor of a lost cluster could stop
        the cluster that has taken over its addresses and its data.
        """
        await self.call_back()
        for caller in self.callers:
            if caller.member is None or not self._has_always_been_alone:
                continue
            timeout_ms = self._context.settings.election_timeout_max_ms
            try:
                confirmed = await self._context.peers.confirmed_report(caller.node, timeout_ms)
                lost = self._lost_among(confirmed.members)
                # After a start, the applied state may lack nodes that the log has.
                await self._cluster.catch_up(Deadline.after(self._context.clock, timeout_ms))
            except RequestError as error:
                log.debug("majority_not_confirmed", caller=str(caller.node), reason=error.message)
                continue
            if lost is not None and self._has_always_been_alone:
                raise StartRefused(
                    f"this node has bootstrapped a second cluster: {caller.node} belongs to a running cluster that has "
                    f"node {lost.identifier} at this address. Run 'iotdb-cluster replace {lost.identifier}' to join "
                    "that cluster again. It keeps what was written here for 'iotdb-cluster backup --from-dir'. To keep "
                    "this cluster instead, stop the nodes of the other one, and start again"
                )

    @property
    def _has_always_been_alone(self) -> bool:
        state = self._cluster.state
        return state.nodes == (self._context.me,) and not state.tombstones
