"""The ways out of a removal that lacks room (docs/internals/life-cycle.md, "Joining" and "The number of replicas").

A node leaves a cluster with three replicas, and another one has no room for a further replica. The operator lowers the
number of replicas, replaces the full node, or removes it while it runs, at any moment. The rules are pure functions, so
the search runs the real ones. A change of members and a move are one step each; `membership.py` and `slot_move.py`
search their insides.

One group is slow: its leader acts on an old roster, and reports late. Groups only meet in the roster, so each search
has one slow group, which keeps it small.
"""

from contextlib import suppress
from dataclasses import dataclass, replace
from typing import NamedTuple

from iotdb_cluster.cluster.controllers.members.membership import next_group_membership, next_meta_membership
from iotdb_cluster.cluster.metagroup.membership.majorities import MajorityMissing, checked_change, checked_takeover
from iotdb_cluster.cluster.metagroup.membership.takeovers import Takeover
from iotdb_cluster.errors import ChangeRunning, MetadataRefused
from iotdb_cluster.protocol.payloads.reader import read_all
from iotdb_cluster.protocol.payloads.roster import read_removal, remove_node_payload, replicas_payload
from iotdb_cluster.topology.moves import MoveBook
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.identity import Node
from iotdb_cluster.types.membership import Membership
from iotdb_cluster.types.replacements import Replacements

RULES = {
    "fewer_replicas_overtake": "a lower number of replicas does not wait for a removal",
    "successor_overtakes": "the named successor of a silent node does not wait for a removal",
    "dead_node_overtakes": "the removal of a dead node does not wait for another one",
    "stalled_node_overtakes": "nor does the removal of a node that responds, but cannot catch up",
    "newcomer_relieves": "a new node does not wait for a removal if too few would stay without the stalled node",
}

LEAVING = 10
"""The first nodes are 10, 20, and so on. A successor stands between two of them."""

DEATH = "the leaving node dies"
REFUSALS = (ChangeRunning, MetadataRefused, MajorityMissing)

INDEX = 0
"""All entries have this index, so that different orders of the same steps lead to the same state."""


class State(NamedTuple):
    roster: Roster
    groups: frozenset[tuple[int, Membership]]
    """By header, the members that each data group really has."""
    slow_wanted: frozenset[int] | None
    """The members that the slow group should have, as far as its leader knows."""
    dead: frozenset[int] = frozenset()

    @property
    def live(self):
        return frozenset(node.identifier for node in self.roster.nodes) - self.dead

    def with_group(self, header, membership):
        return self._replace(groups=frozenset((dict(self.groups) | {header: membership}).items()))

    def with_roster(self, roster):
        """Groups begin and end with their records."""
        known = dict(self.groups)
        initial = {record.header.identifier: Membership(record.initial_members) for record in roster.groups}
        groups = frozenset((header, known.get(header, initial[header])) for header in initial)
        return self._replace(roster=roster, groups=groups)

    def with_report(self, header):
        voters = dict(self.groups)[header].voters
        old = self.roster.group(header)
        records = tuple(replace(old, members=voters) if record is old else record for record in self.roster.groups)
        return self._replace(roster=replace(self.roster, groups=records))


def _node(identifier):
    return Node(f"10.0.0.{identifier}", 9003, identifier, 40010)


def fault_of(state):
    if not all(membership.has_quorum(state.live) for _, membership in state.groups):
        return "a data group has lost its majority"
    return None if state.roster.membership.has_quorum(state.live) else "the meta group has lost its majority"


def is_done(state):
    roster = state.roster
    if roster.leaving or roster.joining or state.dead - roster.tombstones:
        return False
    return all(Membership(roster.wanted_members(header)) == members for header, members in state.groups)


@dataclass
class Model:
    node_count: int
    full: int
    slow: int
    replica_counts: tuple[int, ...] = ()
    """The numbers that the operator may ask for."""
    successor: int | None = None
    """The node by which the operator replaces the full one."""
    without: str | None = None
    takes_over: bool = False
    """True for format 11, in which the successor and the full node change places in one entry."""

    def initial(self):
        nodes = [_node(10 * number) for number in range(1, self.node_count + 1)]
        before = Roster.bootstrapped(PartitionTable.initial(nodes, replica_num=3, slot_count=len(nodes)))
        roster = before.after_removing(_node(LEAVING), is_urgent=False)
        return State(roster, frozenset(), before.wanted_members(self.slow)).with_roster(roster)

    def steps(self, state):
        for actor in (self.lowering, self.replacing, self.meta_leader, self.group_leaders):
            yield from ((label, after, None) for label, after in actor(state))
        # Three replicas bear one failure, and a replacement begins with one.
        if self.successor is None and LEAVING in state.live:
            yield DEATH, state._replace(dead=frozenset({LEAVING})), None

    def lowering(self, state):
        roster = state.roster
        if not roster.leaving or (self.successor is not None and not state.dead):
            return
        for count in self.replica_counts:
            with suppress(*REFUSALS):
                checked_change(replicas_payload(count), roster, MoveBook(), state.live)
                after = roster.after_replicas(count, INDEX, may_relieve=self.without != "fewer_replicas_overtake")
                yield f"replicas {count}", state.with_roster(after)

    def replacing(self, state):
        """As `iotdb-cluster replace`, which removes the old node when the new one gets its place on the ring."""
        roster = state.roster
        if self.successor is None or self.full not in roster.staying:
            return
        if self.full in state.live:
            yield "the full node is stopped", state._replace(dead=frozenset({self.full}))
        elif roster.node(self.successor) is None:
            yield "the successor is added", state.with_roster(roster.after_adding(_node(self.successor)))
        elif self.takes_over:
            replacements = self.replacements
            with suppress(*REFUSALS):
                takeover = checked_takeover(Takeover(self.successor), replacements, roster, MoveBook(), state.live)
                yield "the successor takes over", state.with_roster(takeover.roster_after(roster, replacements, INDEX))
        elif self.successor in roster.staying:
            with suppress(*REFUSALS):
                checked_change(remove_node_payload(_node(self.full)), roster, MoveBook(), state.live)
                after = roster.after_removing(_node(self.full), is_urgent=self.without != "dead_node_overtakes")
                yield "the full node is removed", state.with_roster(after)

    def meta_leader(self, state):
        roster = state.roster
        sources = frozenset(filter(roster.table.slots_of, roster.leaving))
        if due := self.due_membership(state, sources):
            yield f"the meta group enters {due}", state.with_roster(roster.after_membership(due, INDEX))
        elif all(map(roster.is_settled_group, roster.groups)):
            for source in sources:
                table = roster.table.with_owner(roster.table.slots_of(source), roster.staying[0])
                moved = replace(roster, table=replace(table, previous=()))
                yield f"the slots of {source} move", state.with_roster(moved)

    @property
    def replacements(self):
        return Replacements().after_arrival(self.successor, frozenset({self.full}), takes_over=True)

    def due_membership(self, state, sources):
        relieving = frozenset() if self.without == "successor_overtakes" else frozenset({self.successor})
        roster, replacements = state.roster, self.replacements if self.takes_over else Replacements()
        return next_meta_membership(
            roster,
            roster.membership,
            state.live,
            sources,
            state.dead,
            relieving,
            replacements=replacements,
        )

    def group_leaders(self, state):
        for header, members in state.groups:
            wanted = state.roster.wanted_members(header)
            is_slow = header == self.slow
            if is_slow and wanted != state.slow_wanted:
                yield f"group {header} learns of the roster", state._replace(slow_wanted=wanted)
            caught_up = state.live & (members.voters | (members.learners - {self.full}))
            if due := next_group_membership(members, state.slow_wanted if is_slow else wanted, caught_up):
                after = state.with_group(header, due)
                yield f"group {header} enters {due}", after if is_slow else after.with_report(header)
            elif is_slow and not members.learners:
                yield f"group {header} reports", state.with_report(header)


class StalledModel(Model):
    """The full node is never stopped, so the meta leader hears it. It is among the `dead`, since it takes no entry."""

    def initial(self):
        return super().initial()._replace(dead=frozenset({self.full}))

    def steps(self, state):
        return (step for step in super().steps(state) if step[0] != DEATH)

    def replacing(self, state):
        """As `addNode` and `removeNode`, in any order."""
        roster = state.roster
        if self.successor is not None and roster.node(self.successor) is None:
            yield "a node is added", state.with_roster(roster.after_adding(_node(self.successor)))
        stalled = frozenset() if self.without == "stalled_node_overtakes" else state.dead
        with suppress(*REFUSALS):
            request = remove_node_payload(_node(self.full))
            entry = checked_change(request, roster, MoveBook(), state.live | state.dead, stalled)
            node, is_urgent = read_all(read_removal, "REMOVE_NODE", entry.body)
            yield "the full node is removed", state.with_roster(roster.after_removing(node, is_urgent=is_urgent))

    def due_membership(self, state, sources):
        stalled = frozenset() if self.without == "newcomer_relieves" else state.dead
        return next_meta_membership(state.roster, state.roster.membership, state.live, sources, stalled=stalled)
