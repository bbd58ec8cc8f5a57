"""Checks whether a node may join a cluster automatically (docs/internals/life-cycle.md, "One command").

A volume that is not mounted looks like a new one. So an empty directory does not prove that anybody wants the node to
join as a new member.
"""

from collections.abc import Sequence

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.members.other_clusters import OtherClusters
from iotdb_cluster.cluster.controllers.own_node import Obstacle
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.errors import RequestError, StartRefused
from iotdb_cluster.pending import pause
from iotdb_cluster.types.identity import Node, address_text
from iotdb_cluster.types.introduction import Introduction
from iotdb_cluster.types.replacements import ConfirmationMissing
from iotdb_cluster.types.status.needed_members import group_that_needs
from iotdb_cluster.types.status.report import Report

log = structlog.get_logger()


class JoinGuard:
    def __init__(self, context: Context, others: OtherClusters) -> None:
        self._context = context
        self._others = others
        self._timeout_ms = context.settings.election_timeout_max_ms
        self._listening = Deadline.after(context.clock, context.settings.listen_before_bootstrap_ms)

    async def obstacle(self, peer: Introduction, seeds: Sequence[tuple[str, int]]) -> Obstacle | None:
        """Return the reason why this node must not join the cluster of `peer` yet, or None if it may.

        Raises `RequestError` if no majority confirms the members, and `StartRefused` if there are two clusters.
        """
        me = self._context.me
        if me in peer.members:
            return None
        await pause(self._listening)  # By then, any other cluster that has this address has called it.
        await self._check_one_cluster(peer, seeds)
        newest = await self._context.peers.confirmed_report(peer.node, self._timeout_ms)
        at_address = [node for node in newest.members if node.meta_address == me.meta_address]
        lost = [node.identifier for node in at_address if node != me]
        if not lost:
            return None
        if self._context.settings.confirm_replacements:
            try:
                newest.replacements.check_automatic(address_text(me.meta_address))
            except ConfirmationMissing as missing:
                return Obstacle.of(missing)
        reports = [await self._report_of(node) for node in newest.members if node not in at_address]
        group = group_that_needs(lost, newest, filter(None, reports))
        if group is None:
            return None
        return Obstacle(
            f"this data directory is empty, but node {lost[0]} has this address, and the group '{group}' has no "
            "majority without it. So its directory may have the only copy of some data: check data_dir, and that its "
            "volume is mounted. Start the nodes that are off. If that directory is lost for good, see 'After the loss "
            "of a majority' in docs/recovery.md"
        )

    async def _check_one_cluster(self, peer: Introduction, seeds: Sequence[tuple[str, int]]) -> None:
        assert peer.cluster_id is not None, "only a node of a cluster is asked to add this one"
        await self._others.call_back(at_once=True)
        clusters = {caller.cluster_id: caller.node for caller in self._others.callers}
        for address in seeds:
            seed = await self._introduction_at(address)
            if seed is not None and seed.cluster_id is not None:
                clusters[seed.cluster_id.hex()] = seed.node
        clusters.pop(peer.cluster_id.hex(), None)
        if clusters:
            raise StartRefused(
                f"this node has joined no cluster, because it finds two: that of {peer.node}, and that of "
                f"{clusters[min(clusters)]}. Stop the nodes of the wrong one, or correct seed_nodes, and start again. "
                "See 'A second cluster' in docs/recovery.md"
            )

    async def _introduction_at(self, address: tuple[str, int]) -> Introduction | None:
        try:
            return await self._context.peers.introduce(*address, self._timeout_ms)
        except RequestError as error:
            log.debug("seed_node_silent", address=address, reason=error.message)
            return None

    async def _report_of(self, member: Node) -> Report | None:
        try:
            return await self._context.peers.report_of(member, self._timeout_ms)
        except RequestError as error:
            log.debug("member_silent", node=str(member), reason=error.message)
            return None
