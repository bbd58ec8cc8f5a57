"""Asks for the snapshots that incomplete replicas wait for (docs/internals/consensus.md, "Incomplete replicas").

A replica is *incomplete* while it has installed only some steps of a snapshot. A leader sends a snapshot by itself only
if its log lacks entries for a follower, but a new leader may still have them all. And a leader that has restarted
cannot commit without this replica, so its files may never reach the awaited entry unless it is asked.
"""

from dataclasses import dataclass

import structlog

from iotdb_cluster.cluster.datagroup.copies.snapshots import SnapshotReceiver
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.errors import RequestError
from iotdb_cluster.pending import doubling_pause
from iotdb_cluster.types.history import CommittedHistory, history_of_snapshot
from iotdb_cluster.types.identity import EntryId, GroupId, Node

log = structlog.get_logger()

ASK_AGAIN_MS = 1_000
"""The pause after a request for a snapshot has failed. It doubles each time, because each request pins files at the
leader.
"""

ASK_AGAIN_MAX_MS = 60_000


@dataclass(slots=True)
class _Attempts:
    leader: Node
    count: int = 0
    retry_at_ms: int = 0


class IncompleteReplicas:
    """Asks the leader for a snapshot on behalf of each incomplete replica, with a growing pause after failures.

    The repair thread calls it. It asks only the leader, because the replica has compared its log with the leader's.
    """

    def __init__(self, context: Context, groups: DataGroups, receiver: SnapshotReceiver) -> None:
        self._context = context
        self._groups = groups
        self._receiver = receiver
        self._attempts: dict[GroupId, _Attempts] = {}

    async def complete(self) -> None:
        for member in self._groups:
            awaited, identifier = member.store.awaited, member.leader
            leader = None if identifier is None else self._context.address_book.find(identifier)
            if awaited is None:
                self._attempts.pop(member.group, None)
            elif leader is not None and not self._receiver.is_receiving(member.group):
                await self._ask_if_due(leader, member, awaited)

    async def _ask_if_due(self, leader: Node, member: DataGroupMember, awaited: EntryId) -> None:
        clock, group = self._context.clock, member.group
        if group not in self._attempts or self._attempts[group].leader != leader:
            self._attempts[group] = _Attempts(leader)
        attempts = self._attempts[group]
        if clock.now_ms() < attempts.retry_at_ms:
            return
        committed = CommittedHistory(history_of_snapshot((), awaited), awaited.index)
        try:
            snapshot = await self._context.peers.offer_store(leader, group, awaited.index, committed)
            await member.receive_snapshot(snapshot)
        except RequestError as error:
            log.info("replica_not_complete_yet", group=group, source=str(leader), reason=str(error))
            attempts.retry_at_ms = clock.now_ms() + doubling_pause(attempts.count, ASK_AGAIN_MS, ASK_AGAIN_MAX_MS)
            attempts.count += 1
