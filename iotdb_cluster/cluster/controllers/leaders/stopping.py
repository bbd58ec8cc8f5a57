"""Hands all groups of a node over before a planned stop (docs/internals/life-cycle.md, "A planned stop")."""

from collections.abc import Callable, Sequence

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.raft.effects import Role
from iotdb_cluster.cluster.raft.events import PrepareStop
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.raft_member import RaftMember
from iotdb_cluster.errors import OutcomeUnknown
from iotdb_cluster.pending import pause
from iotdb_cluster.types.identity import GroupId

HAND_OVER_MS = 1_000
"""The longest time that a stopping node waits for other nodes to take over its groups."""

HAND_OVER_POLL_MS = 5


class StopController:
    """Hands over the leadership of all groups before this node stops.

    `members` returns this node's group members, and is called in a turn.
    """

    def __init__(self, context: Context, members: Callable[[], Sequence[RaftMember]]) -> None:
        self._context = context
        self._members = members
        self._led: set[GroupId] = set()
        """The groups that this node has led, or campaigned for, since the stop began."""
        self.has_begun = False

    async def hand_over(self) -> None:
        """Hand over all groups, and wait until none depends on this node, but at most for `HAND_OVER_MS`."""
        clock, runtime = self._context.clock, self._context.runtime
        deadline = Deadline.after(clock, HAND_OVER_MS)
        while not deadline.has_passed(clock.now_ms()):
            try:
                if await runtime.run_in_turn(self._advance).within(deadline):
                    return
            except OutcomeUnknown:
                return  # the runtime has stopped already, or hangs
            await pause(Deadline.after(clock, HAND_OVER_POLL_MS))

    def _advance(self) -> bool:
        """Tell all members that the node will stop. Return True if all are ready for that."""
        self.has_begun = True
        members = self._members()
        for member in members:
            if member.raft.role is not Role.FOLLOWER:
                self._led.add(member.group)
            member.step(PrepareStop())
        return all(map(self._is_ready, members))

    def _is_ready(self, member: RaftMember) -> bool:
        """Return True if a group no longer needs this node to be reachable, so that the node may close its ports."""
        if member.has_waiting_proposals or member.raft.seeks_next_leader:
            return False
        # The next leader may need this member's vote. And until it leads, other nodes ask this one for a leader.
        return member.group not in self._led or member.leader is not None
