"""Checks that all groups work while a minority of the nodes stays faulty (invariant 35).

The idea is that of the liveness mode of TigerBeetle's simulator.
"""

from random import Random
from typing import TYPE_CHECKING

from iotdb_cluster.cluster.replication.raft_member import RaftMember
from iotdb_cluster.cluster.replication.waiting import Proposal
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.identity import META_GROUP, GroupId, LogIndex
from tests.sim.cluster.minority import is_running, is_slow
from tests.sim.cluster.node import SimNode
from tests.sim.cluster.oracle import Fate

if TYPE_CHECKING:
    from tests.sim.cluster.world import World

PROGRESS_TIMEOUTS = 20
"""Every group commits within so many election timeouts. A write through a healthy node has as long."""

SLOW_PROGRESS_TIMEOUTS = 200
"""The same if the minority is slow. It may stay the leader, and send a follower its log entry by entry."""


def propose(node: SimNode, group: GroupId, payload: Payload) -> Proposal:
    """Give an entry to a node's member of a group, as its controllers do."""
    proposal = Proposal((payload,), (None,))
    node.now(lambda: node.node.context.runtime.propose(group, proposal))
    return proposal


class CommitProbe:
    """Proposes an empty entry in every group, and waits until all healthy voters have applied it.

    An entry of its own is needed because most groups own no database of the clients.
    """

    def __init__(self, world: World) -> None:
        self._world = world
        self._proposals: dict[tuple[RaftMember, int], Proposal] = {}
        """The last proposal to each leader, by member and term."""
        self._committed: dict[GroupId, LogIndex] = {}
        """For each group that has committed its entry: the commit index soon after that."""

    def objection(self) -> str | None:
        """Which group has not come so far; None if all have. Each call also proposes the entries that are missing."""
        world = self._world
        self._note_commits()
        self._propose_to_leaders()
        roster = world.newest_state().roster
        if roster is None:
            return "no node has applied the meta log"
        for group in (META_GROUP, *map(GroupId, roster.table.headers)):
            if group not in self._committed:
                return f"group {group} commits nothing: {self._positions(group)}"
            membership = world.watch.groups[group].ledger.membership
            assert membership is not None
            voters = {node.ip for node in roster.nodes if node.identifier in membership.voters}
            for node in world.healthy:
                if node.host in voters and self._applied(node, group) < self._committed[group]:
                    return f"{node.place} does not follow group {group}: {self._positions(group)}"
        return None

    def _note_commits(self) -> None:
        for (member, _), proposal in self._proposals.items():
            if proposal.pending.done and proposal.pending.error is None:
                self._committed.setdefault(member.group, member.raft.commit_index)

    def _propose_to_leaders(self) -> None:
        for node, member in self._world.members():
            if is_running(node) and member.raft.is_leader and member.group not in self._committed:
                last = self._proposals.get((member, member.raft.term))
                if last is None or last.pending.done:
                    empty = Payload(EntryKind.EMPTY_CONTENT, b"")
                    self._proposals[member, member.raft.term] = propose(node, member.group, empty)

    def _applied(self, node: SimNode, group: GroupId) -> LogIndex:
        found = (member for each, member in self._world.members() if each is node and member.group == group)
        return max((member.applied.index for member in found), default=0)

    def _positions(self, group: GroupId) -> str:
        return ", ".join(
            f"{node.place} is {member.raft.role.name.lower()} in term {member.raft.term}, "
            f"and has applied {member.applied.index} of {member.raft.last_id.index}"
            for node, member in self._world.members()
            if member.group == group
        )


class Writer:
    """A client that writes a row for every device, through healthy nodes."""

    def __init__(self, world: World, name: str) -> None:
        self._world = world
        self._client = world.connect_client(name, Random(f"{world.seed}/{name}"))
        self._is_busy = False
        self._first_attempt = len(world.oracle.attempts)

    def write(self) -> None:
        """Begin one request, unless the last one is still under way."""

        def done(_: None, error: Exception | None) -> None:
            if error is not None:
                raise error
            self._is_busy = False

        if not self._is_busy:
            self._is_busy = True
            self._client.run(self._client.insert_rows(everywhere=True), done)

    def objection(self) -> str | None:
        """Which device has no acknowledged row yet; None if all have one. Each call also repeats the request."""
        attempts = self._world.oracle.attempts[self._first_attempt :]
        own = [attempt for attempt in attempts if attempt.client == self._client.place]
        acked = {series.rpartition(".")[0] for each in own if each.fate is Fate.ACKED for series, _ in each.writes}
        missing = [device for device in self._world.space.devices if device not in acked]
        if not missing:
            return None
        self.write()
        failed = [attempt for attempt in own if attempt.is_over and attempt.fate is not Fate.ACKED]
        return f"{missing[0]} takes no row, the last failure is {failed[-1] if failed else None}"


def check_commits(world: World) -> None:
    """Every group commits a new entry, and its healthy voters apply it."""
    timeouts = SLOW_PROGRESS_TIMEOUTS if any(map(is_slow, world.faulty)) else PROGRESS_TIMEOUTS
    world.run_until(CommitProbe(world).objection, timeouts * world.short_ms, "35: no progress with a faulty minority")


def check_writes(world: World) -> None:
    """Every healthy node on the ring takes writes for all devices.

    A node with a slow network keeps its groups (docs/guarantees.md). They commit, but a write may need longer than its
    deadline. So this is not checked while the minority is slow. `check_latency` judges slow disks.
    """
    roster = world.newest_state().roster
    assert roster is not None, "the meta group has committed"
    if any(map(is_slow, world.faulty)):
        return
    staying = {node.ip for node in roster.table.nodes if node.identifier in roster.staying}
    for node in world.healthy:
        if node.host in staying and not node.may_be_removed:
            with world.clients_at(node):
                what = f"35: no writes through {node.place} with a faulty minority"
                world.run_until(Writer(world, f"via {node.place}").objection, PROGRESS_TIMEOUTS * world.short_ms, what)
