"""Applies the entries that a replica has only in its log, because they may be the last copy of some rows.

After a start, a replica applies its log only when a leader commits it again. A leader that no longer has these entries
sends a snapshot instead, and the rows would be discarded without ever having been in memory or in a file.
"""

from typing import Protocol

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.raft.core import Raft
from iotdb_cluster.cluster.raft.events import CommitReported, Event
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.errors import Busy
from iotdb_cluster.pending import Pending, gather
from iotdb_cluster.types.history import CommittedHistory
from iotdb_cluster.types.identity import GroupId, Node


class LogOwner(Protocol):
    """The part of a `DataGroupMember` that `apply_own_log` needs."""

    context: Context
    group: GroupId
    raft: Raft
    is_closed: bool

    def step(self, event: Event) -> None:
        """Pass one event to the Raft core. Call it in a turn."""


async def apply_own_log(member: LogOwner) -> None:
    """Apply the entries of a replica's log that it has stored as committed, or that another member has committed.

    The stored commit index may lag by the last writes before a crash, so the other members are asked, too.
    """
    context, raft = member.context, member.raft
    if raft.membership is None or raft.commit_index >= raft.last_id.index:
        return
    deadline = Deadline.after(context.clock, 2 * context.settings.connection_time_out_ms)
    too_late = Busy("this replica must first learn which entries of its log are committed")

    async def ask(node: Node) -> CommittedHistory | None:
        response: Pending[CommittedHistory | None] = Pending()
        context.peers.ask_history(node, member.group, response.resolve)
        return await response.within(deadline, too_late)

    others = map(context.address_book.find, sorted(set(raft.membership.members) - {context.me.identifier}))
    responses = await gather([ask(node) for node in others if node is not None])

    def commit() -> None:
        for committed in filter(None, () if member.is_closed else [raft.committed_history, *responses]):
            # The log may end with entries that a later leader has replaced. They begin where its term does.
            ends = [start.index - 1 for start in committed.history if start.index > raft.commit_index + 1]
            for index in (*ends, committed.commit_index):
                member.step(CommitReported(CommittedHistory(committed.history, min(index, committed.commit_index))))

    await context.runtime.run_in_turn(commit).within(deadline, too_late)
