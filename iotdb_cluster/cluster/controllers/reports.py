"""Sends reports to the meta group, and notices to removed nodes."""

from dataclasses import dataclass
from functools import partial

import structlog

from iotdb_cluster.cluster.metagroup.member import plan_of
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.waiting import Proposal
from iotdb_cluster.types.entries import Payload
from iotdb_cluster.types.identity import META_GROUP, Node, NodeId

log = structlog.get_logger()

KEYS_MAX_COUNT = 1_000

NOTICES_MAX_COUNT = 5
"""Maximum number of notices to one removed node, which may be dead. A living node also asks others by itself."""


class RepeatLimit:
    """Allows the same proposal only once in `interval_ms`. A repeated one is harmless, but costs a log entry."""

    def __init__(self, interval_ms: int) -> None:
        self._interval_ms = interval_ms
        self._next_at_ms: dict[object, int] = {}

    def allows(self, key: object, now_ms: int) -> bool:
        if now_ms < self._next_at_ms.get(key, 0):
            return False
        if len(self._next_at_ms) > KEYS_MAX_COUNT:
            self._next_at_ms = {other: at_ms for other, at_ms in self._next_at_ms.items() if at_ms > now_ms}
        self._next_at_ms[key] = now_ms + self._interval_ms
        return True


class MetaReports:
    """Sends reports on groups and moves to the meta log. Controllers repeat a report until it is applied."""

    def __init__(self, context: Context, cluster: ClusterView, interval_ms: int) -> None:
        self._context = context
        self._cluster = cluster
        self._repeats = RepeatLimit(interval_ms)
        self._unsent: list[Payload] = []

    def report(self, key: object, payload: Payload, now_ms: int) -> None:
        """Queue a report for the next `send`, unless a report with the same key was queued recently, or this node has
        no member of the meta group.
        """
        if self._cluster.member is not None and self._repeats.allows(key, now_ms):
            self._unsent.append(payload)

    def send(self) -> None:
        """Send the queued reports to the leader of the meta group in one call, or drop them if no leader is known.

        If this node is the leader, it proposes each report itself.
        """
        meta, payloads = self._cluster.member, self._unsent
        if meta is None or not payloads:
            return
        self._unsent = []
        context = self._context
        if meta.raft.is_leader:
            for payload in payloads:
                context.runtime.propose(META_GROUP, Proposal((payload,), (None,)))
            return
        leader = None if meta.raft.leader is None else context.address_book.find(meta.raft.leader)
        if leader is not None:
            context.peers.report(leader, [plan_of(payload) for payload in payloads])


@dataclass(slots=True)
class _Notice:
    node: Node
    next_at_ms: int = 0
    count: int = 0


class RemovalNotices:
    """Tells removed nodes that they are removed, while this node leads the meta group."""

    def __init__(self, context: Context, cluster: ClusterView, interval_ms: int) -> None:
        self._context = context
        self._cluster = cluster
        self._interval_ms = interval_ms
        self._open: dict[NodeId, _Notice] = {}

    def add(self, node: Node) -> None:
        self._open[node.identifier] = _Notice(node)

    def send(self, now_ms: int) -> None:
        meta = self._cluster.member
        for identifier, notice in list(self._open.items()):
            if now_ms < notice.next_at_ms:
                continue
            notice.next_at_ms = now_ms + self._interval_ms
            notice.count += 1
            if notice.count > NOTICES_MAX_COUNT:
                del self._open[identifier]
            elif meta is not None and meta.raft.is_leader:
                answered = partial(self._context.runtime.call_soon, partial(self._answered, identifier))
                self._context.peers.tell_removed(notice.node, answered)

    def _answered(self, identifier: NodeId) -> None:
        if self._open.pop(identifier, None) is not None:
            log.info("removed_node_told", node=identifier)
