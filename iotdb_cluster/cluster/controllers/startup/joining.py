"""Adds this node to an existing cluster (docs/internals/life-cycle.md, "Node")."""

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.members.other_clusters import OtherClusters
from iotdb_cluster.cluster.controllers.own_node import Obstacle, OwnNode
from iotdb_cluster.cluster.controllers.startup.join_guard import JoinGuard
from iotdb_cluster.cluster.controllers.startup.named_cluster import is_other_cluster, refusal_of_bootstrap
from iotdb_cluster.cluster.controllers.startup.options import StartOptions
from iotdb_cluster.cluster.metagroup.peers.introductions import Introductions
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.peers import AGREE, ASK_AGAIN, IDENTIFIER_CONFLICT
from iotdb_cluster.errors import MalformedInput, NotAuthenticated, RemoteError, RequestError, StartRefused
from iotdb_cluster.pending import Pending, pause
from iotdb_cluster.protocol.payloads.tables import decode_table
from iotdb_cluster.types.formats import MINIMUM_FORMAT
from iotdb_cluster.types.introduction import Introduction

log = structlog.get_logger()

_MEANINGS = {
    IDENTIFIER_CONFLICT: "this node needs another identifier, and chooses one",
    ASK_AGAIN: "this node has no place on the ring yet, so it asks again",
}

ASK_MS = 500
"""The pause between two rounds of questions to the seed nodes."""

NO_CLUSTER = (
    "this node waits to join a cluster, but no seed node responds as a member of one: start them, or name nodes that "
    "run in seed_nodes. A new cluster needs a start of all seed nodes, with directories that have not tried to join"
)
NO_MAJORITY = (
    "this node waits to join a cluster that has no majority: start the nodes that are off. If this machine had a "
    "member, check data_dir, and that its volume is mounted. If a majority is lost for good, see 'After the loss of a "
    "majority' in docs/recovery.md"
)


class Joiner:
    """Asks the seed nodes one after another to add this node, until its own copy of the meta log includes it.

    The first node of a cluster has only itself as a seed node. A node that replaces it therefore asks the members that
    call its address. No other node does so, because its seed nodes may only be slow, and the callers may belong to
    another cluster.
    """

    def __init__(
        self,
        context: Context,
        cluster: ClusterView,
        introductions: Introductions,
        others: OtherClusters,
        node: OwnNode,
        options: StartOptions,
    ) -> None:
        self._context = context
        self._cluster = cluster
        self._introductions = introductions
        self._others = others
        self._node = node
        self._guard = JoinGuard(context, others) if options.is_auto else None
        named = (*context.settings.seeds, *options.former_members)
        addresses = dict.fromkeys((seed.ip, seed.meta_port) for seed in named)
        self._seeds = [address for address in addresses if address != context.me.meta_address]
        self._no_cluster = refusal_of_bootstrap(context.settings) if context.settings.cluster_id else NO_CLUSTER
        self._obstacle: Obstacle | None = None
        """The reason why the node could not join in this round of requests."""
        self._is_removed = False
        self._has_found_cluster = False
        self._said: dict[tuple[str, int], str] = {}

    async def run(self, end: Pending[None]) -> None:
        """Ask to be added until the node is on the ring, is registered as a member's replacement, or is removed, or
        until `end` is done.

        Raises `StartRefused` if `JoinGuard` finds two clusters, or if this directory has begun to bootstrap a cluster.
        Until the node has applied the cluster's bootstrap entry, it also does so if a seed node refuses it and no other
        one that responds may add it, or if it finds no node to ask.
        """
        await self._ask_in_rounds(end)
        self._node.set_obstacle(None)

    async def _ask_in_rounds(self, end: Pending[None]) -> None:
        seeds = self._seeds
        listening = Deadline.after(self._context.clock, self._context.settings.member_call_ms)
        asks_callers = not seeds
        while not self._is_in and not end.done:
            refusals: list[str] = []
            was_heard = False
            self._obstacle = Obstacle(self._no_cluster)
            for seed in seeds:
                refusal, is_welcome = await self._ask(*seed)
                was_heard = was_heard or is_welcome
                refusals += [refusal] if refusal is not None else []
                if self._is_in or self._is_removed:
                    return
            callers = await self._calling_members() if asks_callers else []
            if unasked := [address for address in callers if address not in seeds]:
                seeds += unasked
                continue
            if not was_heard and not self._cluster.state.is_bootstrapped:
                if refusals:
                    raise StartRefused(f"this node can't join: {refusals[0]}")
                if not seeds and listening.has_passed(self._context.clock.now_ms()):
                    if self._context.settings.cluster_id:
                        raise StartRefused(self._no_cluster)
                    raise StartRefused(
                        "seed_nodes names no other node, and no cluster calls this address: it must name nodes of the "
                        "cluster that is to be joined"
                    )
            self._node.set_obstacle(None if self._cluster.state.is_bootstrapped else self._obstacle)
            await pause(Deadline.after(self._context.clock, ASK_MS), end)

    async def _calling_members(self) -> list[tuple[str, int]]:
        if self._has_found_cluster or self._cluster.state.is_bootstrapped:
            return []
        await self._others.call_back()
        return [each.node.meta_address for each in self._others.callers]

    @property
    def _is_in(self) -> bool:
        state, me = self._cluster.state, self._context.me
        return state.table is not None and (me in state.table.nodes or state.is_awaiting_takeover(me.identifier))

    async def _ask(self, ip: str, meta_port: int) -> tuple[str | None, bool]:
        """Ask one seed node to add this node.

        Return its final refusal, if any, and whether it may still add the node.
        """
        context = self._context
        try:
            peer = await context.peers.introduce(ip, meta_port, context.settings.raft_call_timeout_ms)
        except NotAuthenticated as error:
            self._say(ip, meta_port, error.message)
            return error.message, False
        except RequestError as error:
            self._say(ip, meta_port, f"no answer: {error.message}")
            return None, False
        if peer.removed_at is not None:
            self._is_removed = True
            self._node.removed(peer.removed_at)
            return None, False
        fault = self._introductions.fault_of_answer(None, peer)
        if is_other_cluster(context.settings, peer.cluster_id):
            fault = f"{peer.node} belongs to another cluster than the one that cluster_id names"
        if fault is not None:
            self._say(ip, meta_port, fault)
            return fault, False
        if peer.blind:
            self._say(ip, meta_port, f"{peer.node} knows no cluster yet")
            return None, True
        self._has_found_cluster = True
        try:
            if await self._may_join(peer):
                await self._ask_to_be_added(peer)
        except RemoteError as refusal:
            self._say(ip, meta_port, refusal.message)
        except RequestError as error:
            self._say(ip, meta_port, f"no answer: {error.message}")
        return None, True

    async def _may_join(self, peer: Introduction) -> bool:
        """Return True if this node may join the cluster of `peer` now, and record the obstacle otherwise.

        Raises `RequestError` if the seed node cannot tell.
        """
        if peer.required_format < MINIMUM_FORMAT:
            # Such a cluster may need this node's takeover before its format can rise, and the takeover waits for that.
            self._obstacle = Obstacle(
                f"the cluster has format {peer.required_format}, and this release can join only from format "
                f"{MINIMUM_FORMAT} on. Upgrade its nodes first: see 'Upgrade from an older format' in docs/upgrade.md"
            )
            return False
        if self._guard is None:
            self._obstacle = None
            return True
        if self._obstacle == Obstacle(self._no_cluster):
            self._obstacle = Obstacle(NO_MAJORITY)
        self._obstacle = await self._guard.obstacle(peer, self._seeds)
        return self._obstacle is None

    async def _ask_to_be_added(self, peer: Introduction) -> None:
        context, seed = self._context, peer.node
        await self._node.begin_joining()
        answer, table = await context.peers.add_node(seed, context.me)
        meaning = f": {_MEANINGS[answer]}" if answer in _MEANINGS else ""
        self._say(*seed.meta_address, f"{seed} answers {answer}{meaning}")
        if answer == IDENTIFIER_CONFLICT:
            among = await context.peers.find_place(seed, self._introductions.own())
            await self._node.take_new_identifier(among)
        elif answer == AGREE and table is not None:
            self._meet_nodes(table)

    def _meet_nodes(self, table: bytes) -> None:
        """Remember the addresses in a partition table, to find the nodes of the cluster."""
        try:
            layout = decode_table(table)
        except MalformedInput as error:
            log.warning("partition_table_not_understood", reason=str(error))
            return
        for node, _ in layout.nodes:
            self._node.remember_address(node)

    def _say(self, ip: str, meta_port: int, what: str) -> None:
        """Log the answer of a seed node when it changes."""
        if self._said.get((ip, meta_port)) != what:
            self._said[ip, meta_port] = what
            self._node.waits_for = {**self._node.waits_for, f"{ip}:{meta_port}": what}
            log.info("asked_to_be_added", seed=f"{ip}:{meta_port}", outcome=what)
