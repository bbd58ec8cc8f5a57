"""Bootstraps a new cluster: its seed nodes find each other, and enter the first membership."""

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.members.other_clusters import OtherClusters
from iotdb_cluster.cluster.controllers.own_node import OwnNode
from iotdb_cluster.cluster.controllers.startup.named_cluster import (
    check_named_cluster,
    may_begin_cluster,
    refusal_of_bootstrap,
)
from iotdb_cluster.cluster.metagroup.peers.introductions import Introductions
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.errors import NotAuthenticated, RequestError, StartRefused
from iotdb_cluster.pending import Pending, pause
from iotdb_cluster.topology.zones import IDENTIFIERS, seed_ranges
from iotdb_cluster.types.identity import Node
from iotdb_cluster.types.introduction import Introduction
from iotdb_cluster.types.status.report import ForeignCaller
from iotdb_cluster.types.zones import zone_of

log = structlog.get_logger()

ASK_MS = 250
"""The pause between two rounds of questions to the seed nodes."""


class ClusterExists(StartRefused):
    """Refuses to bootstrap a cluster from an empty directory, because the node should join an existing cluster."""


class Bootstrapper:
    """Asks the seed nodes who they are, until the first membership is known here."""

    def __init__(
        self, context: Context, cluster: ClusterView, introductions: Introductions, others: OtherClusters, node: OwnNode
    ) -> None:
        self._context = context
        self._cluster = cluster
        self._introductions = introductions
        self._others = others
        self._node = node
        self._seeds = context.settings.seeds
        self._met: dict[tuple[str, int], Introduction] = {}
        self._said: dict[str, str] = {}
        self._absent: dict[str, str] = {}
        self._silent: set[str] = set()
        self._built: frozenset[Node] = frozenset()

    async def run(self, end: Pending[None]) -> None:
        """Ask the seed nodes in rounds until the cluster is bootstrapped, or until `end` is done.

        Raises `StartRefused` if this node has no place in the cluster, or if its settings do not suit a new cluster.
        """
        own = self._context.me.meta_address
        if own not in [(seed.ip, seed.meta_port) for seed in self._seeds]:
            raise ClusterExists(
                f"{own[0]}:{own[1]} is not among seed_nodes ({self._context.settings.seed_nodes}): "
                "a node that is to join a running cluster is started by 'iotdb-cluster add' or sbin/add-node.sh"
            )
        listening = Deadline.after(self._context.clock, self._context.settings.listen_before_bootstrap_ms)
        while not self._cluster.state.is_bootstrapped and not end.done:
            for seed in self._seeds:
                if (seed.ip, seed.meta_port) != own:
                    await self._ask(seed.ip, seed.meta_port)
            self._node.silent_seeds = tuple(sorted(self._silent))
            self._node.waits_for = dict(self._absent)
            if await self._may_bootstrap(listening):
                self._bootstrap_if_complete()
            await pause(Deadline.after(self._context.clock, ASK_MS), end)
        # The node that has proposed the bootstrap may have another `cluster_id`. Say so now, not at the next start.
        check_named_cluster(self._context.settings, self._cluster.state.cluster_id or None)

    async def _may_bootstrap(self, listening: Deadline) -> bool:
        """Return True once this node has listened long enough for members of an earlier cluster without hearing one.

        The result is True at once if the bootstrap has already begun. Otherwise, raises `StartRefused` if it hears such
        a member, if it has no permit, or if its secrets do not suit a new cluster.
        """
        if self._cluster.member is not None:
            return True  # the bootstrap has begun, and the other seed nodes may have completed it
        has_listened = listening.has_passed(self._context.clock.now_ms())
        await self._others.call_back(at_once=has_listened)
        if callers := self._others.callers:
            raise _address_in_use(max(callers, key=lambda caller: caller.member is not None))
        if has_listened:
            if not may_begin_cluster(self._context.settings, self._context.disk):
                raise ClusterExists(refusal_of_bootstrap(self._context.settings))
            self._context.settings.check_for_new_cluster()
        return has_listened

    async def _ask(self, ip: str, meta_port: int) -> None:
        context, address = self._context, f"{ip}:{meta_port}"
        self._silent.discard(address)
        try:
            peer = await context.peers.introduce(ip, meta_port, context.settings.election_timeout_max_ms)
        except NotAuthenticated as refusal:
            fault: str | None = refusal.message
        except RequestError as error:
            fault = f"no answer yet: {error.message}"
            self._silent.add(address)
        else:
            if not peer.blind:
                self._check_place(peer)
            is_at_own_address = peer.node.meta_address == (ip, meta_port)
            fault = self._introductions.fault_of_answer(peer.node.identifier if is_at_own_address else None, peer)
        if fault is not None:
            self._absent[address] = fault
            self._say(address, fault)
            return
        self._absent.pop(address, None)
        self._say(address, f"met {peer.node}")
        if peer.node.identifier == self._context.me.identifier and (ip, meta_port) < self._context.me.meta_address:
            # Of two seed nodes with the same identifier, the one with the higher address takes a new one.
            self._node.regenerate_identifier(IDENTIFIERS)
        self._met[ip, meta_port] = peer

    def _check_place(self, peer: Introduction) -> None:
        """Raise `StartRefused` if the seed node belongs to a cluster without this node."""
        if peer.members and self._context.me.identifier not in [node.identifier for node in peer.members]:
            if (caller := self._others.as_caller(peer)) is not None:
                raise _address_in_use(caller)
            raise ClusterExists(
                f"{peer.node} belongs to a running cluster that does not know this node (identifier "
                f"{self._context.me.identifier}): add it to the cluster instead of starting it as a seed "
                "node, with 'iotdb-cluster add'"
            )

    def _bootstrap_if_complete(self) -> None:
        if len(self._met) + 1 < len(self._seeds) or not self._take_places():
            return
        nodes = [self._context.me, *(self._met[address].node for address in sorted(self._met))]
        if len({node.identifier for node in nodes}) == len(nodes) and frozenset(nodes) != self._built:
            self._built = frozenset(nodes)
            self._context.runtime.call_soon(lambda: self._node.bootstrap_cluster(nodes))

    def _take_places(self) -> bool:
        """Choose an identifier whose place on the ring suits the zones of all seed nodes.

        Returns True once every seed node has such a place.

        No node bootstraps before that, so none relies on an identifier that will change. After the bootstrap, all
        identifiers stay as they are.
        """
        own = self._introductions.own()
        seeds = [seed for _, seed in sorted({**self._met, own.node.meta_address: own}.items())]
        if not all(seed.blind for seed in seeds):
            return True
        ranges = seed_ranges([zone_of(seed.zone, seed.node.ip) for seed in seeds], own.replica_num)
        misplaced = {
            seed.node: among for seed, among in zip(seeds, ranges, strict=True) if seed.node.identifier not in among
        }
        if own.node in misplaced:
            self._node.regenerate_identifier(misplaced[own.node])
        return not misplaced

    def _say(self, address: str, what: str) -> None:
        if self._said.get(address) != what:
            self._said[address] = what
            log.info("seed_node", address=address, status=what)


def _address_in_use(caller: ForeignCaller) -> ClusterExists:
    return ClusterExists(
        f"this data directory is empty, but {caller.node} belongs to a cluster that has a member at this address. If "
        f"the directory of that member is lost, run '{caller.replace_command}', which needs a majority of that "
        "cluster. If it is not, check data_dir and that its disk is mounted. If that cluster is lost for good, stop "
        "its nodes, and start again to bootstrap a new one"
    )
