"""The replacement of a member by new nodes that may fail (docs/internals/life-cycle.md, "Replacing a node").

One member is to be replaced. If its successor stays off, the operator starts the next one, which names the old member
or the failed successor. There are two rules, and a model for each:

- `Model`: the other members alone are a quorum of every group, whatever the old node and its successors do.
- `OneFailure`: if all nodes run at first, every group has a quorum whichever single node is off.

The decisions are pure functions, so the search runs the real ones. A move and a change of a data group are one step
each; `membership.py` and `slot_move.py` search their insides, the former also with the old node as the leader. One data
group is slow: its leader acts on an old roster, and reports late.
"""

from contextlib import suppress
from dataclasses import dataclass, replace
from types import SimpleNamespace
from typing import NamedTuple

from iotdb_cluster.cluster.controllers.members.membership import next_group_membership, next_meta_membership
from iotdb_cluster.cluster.metagroup.membership.arrivals import arrival_of, named_by
from iotdb_cluster.cluster.metagroup.membership.majorities import checked_takeover
from iotdb_cluster.cluster.metagroup.membership.takeovers import Takeover
from iotdb_cluster.cluster.raft.changes import first_step, last_step
from iotdb_cluster.topology.moves import MoveBook
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.identity import Node
from iotdb_cluster.types.membership import Membership
from iotdb_cluster.types.replacements import Replacements
from tests.models.removals import INDEX, REFUSALS

RULES = {
    "successor_waits": "the meta leader does not promote a successor before its takeover",
    "no_vote_beside": "the successor gains no vote in the meta group while a node that it replaces keeps one",
    "inheritance": "a node that replaces one side of an unfinished replacement also replaces the other side",
    "group_skips_predecessors": "the data group of a successor starts without the nodes that it replaces",
}

OLD = 10
"""The member that is replaced. The first nodes are 10, 20, and so on, and the successors stand between two of them."""

FAULT = "fault"


def without_swaps(replacements):
    """Return records that lead to the steps of format 11, in which the old node loses its vote first."""
    return SimpleNamespace(taking_over=replacements.taking_over, taken_over_by=lambda successor: frozenset())


class State(NamedTuple):
    roster: Roster
    groups: frozenset[tuple[int, Membership]]
    """By header, the members that each data group really has."""
    slow_wanted: frozenset[int] | None
    """The members that the slow group should have, as far as its leader knows."""
    stopped: frozenset[int]
    replacements: Replacements = Replacements()
    started: int = 0
    """The number of successors so far."""
    swaps_votes: bool = True
    """False until the cluster has format 12."""

    @property
    def live(self):
        return frozenset(node.identifier for node in self.roster.nodes) - self.stopped

    def with_roster(self, roster):
        """Groups begin and end with their records, and replacements end with their nodes."""
        known = dict(self.groups)
        initial = {record.header.identifier: Membership(record.initial_members) for record in roster.groups}
        groups = frozenset((header, known.get(header, initial[header])) for header in initial)
        return self._replace(
            roster=roster, groups=groups, replacements=self.replacements.limited_to(roster.identifiers, roster.leaving)
        )

    def with_group(self, header, membership):
        return self._replace(groups=frozenset((dict(self.groups) | {header: membership}).items()))

    def with_report(self, header):
        return self._replace(roster=_with_record(self.roster, header, members=dict(self.groups)[header].voters))


def _with_record(roster, header, **fields):
    old = roster.group(header)
    return replace(
        roster, groups=tuple(replace(old, **fields) if record is old else record for record in roster.groups)
    )


def _node(identifier, machine=None):
    return Node(f"10.0.0.{machine or identifier}", 9003, identifier, 40010)


@dataclass
class Model:
    node_count: int
    slow: int
    successors: tuple[int, ...]
    """Their identifiers, in the order in which the operator tries them."""
    is_old_running: bool = False
    without: str | None = None
    formats: tuple[int, ...] = (12,)
    """With two formats, the cluster is upgraded at some moment."""

    @property
    def healthy(self):
        return frozenset(range(OLD + 10, 10 * self.node_count + 1, 10))

    @property
    def final_count(self):
        """The number of nodes after the replacement."""
        return self.node_count

    def initial(self):
        nodes = [_node(identifier) for identifier in (OLD, *self.healthy)]
        roster = Roster.bootstrapped(
            PartitionTable.initial(nodes, replica_num=min(3, len(nodes)), slot_count=len(nodes))
        )
        stopped = frozenset() if self.is_old_running else frozenset({OLD})
        state = State(roster, frozenset(), roster.wanted_members(self.slow), stopped, swaps_votes=self.formats[0] == 12)
        return state.with_roster(roster)

    def steps(self, state):
        for actor in (self.machines, self.operator, self.newest_successor, self.meta_leader, self.group_leaders):
            yield from ((label, after, None) for label, after in actor(state))

    def fault_of(self, state):
        if not state.roster.membership.has_quorum(self.healthy):
            return "the meta group needs a node that may fail"
        if not all(membership.has_quorum(self.healthy) for _, membership in state.groups):
            return "a data group needs a node that may fail"
        return None

    def is_done(self, state):
        roster = state.roster
        if roster.leaving or roster.joining or not state.live or roster.membership != Membership(state.live):
            return False
        are_groups_settled = all(Membership(roster.wanted_members(header)) == found for header, found in state.groups)
        return are_groups_settled and OLD in roster.tombstones and len(state.live) == self.final_count

    def machines(self, state):
        if OLD in state.live:
            yield f"{FAULT}: the old node stops", state._replace(stopped=state.stopped | {OLD})
        if not state.started:
            return
        newest = self.successors[state.started - 1]
        if newest in state.live:
            yield f"{FAULT}: {newest} stops", state._replace(stopped=state.stopped | {newest})
        else:
            # While the operator has another machine, the cluster must recover without this one.
            label = "" if state.started == len(self.successors) else f"{FAULT}: "
            yield f"{label}{newest} starts again", state._replace(stopped=state.stopped - {newest})

    def operator(self, state):
        """Start the next successor, on the machine of the node that it names or on another one."""
        earlier = self.successors[: state.started]
        if earlier == self.successors or not state.stopped.issuperset(earlier):
            return
        roster, identifier = state.roster, self.successors[state.started]
        if not roster.membership.has_quorum(state.live):
            return
        for named in filter(None, map(roster.node, (OLD, *earlier[-1:]))):
            for machine in self.machines_for(named, state):
                new = SimpleNamespace(
                    node=_node(identifier, machine), zone="", replaces=named.identifier, removes_replaced=True
                )
                replaced = arrival_of(new, roster, state.replacements).replaced
                if not (replaced - named_by(new, roster) - roster.leaving).isdisjoint(state.live):
                    continue  # `addNode` refuses to replace a running node that nobody has named.
                if self.without == "inheritance":
                    replaced = named_by(new, roster)
                after = state._replace(
                    started=state.started + 1,
                    replacements=state.replacements.after_arrival(identifier, replaced, takes_over=True),
                )
                yield f"{new.node} replaces {named}", after.with_roster(roster.after_adding(new.node))

    def machines_for(self, named, state):
        """Where a successor of `named` can run. None stands for a new machine."""
        return [None] if named.identifier in state.live else [None, named.ip.rpartition(".")[2]]

    def newest_successor(self, state):
        for successor in state.replacements.taking_over & state.live:
            with suppress(*REFUSALS):
                takeover = checked_takeover(
                    Takeover(successor), state.replacements, state.roster, MoveBook(), state.live
                )
                roster = takeover.roster_after(state.roster, state.replacements, INDEX)
                if self.without == "group_skips_predecessors" and roster is not state.roster:
                    members = frozenset(node.identifier for node in roster.table.group_of(successor))
                    roster = _with_record(roster, successor, initial_members=members, members=members)
                yield f"{successor} takes over", state.with_roster(roster)

    def meta_leader(self, state):
        roster = state.roster
        if not state.swaps_votes and 12 in self.formats:
            yield "the cluster gets format 12", state._replace(swaps_votes=True)
        sources = frozenset(filter(roster.table.slots_of, roster.leaving & roster.table.identifiers))
        if due := self.due_membership(state, sources):
            yield f"the meta group enters {due}", state.with_roster(roster.after_membership(due, INDEX))
        elif all(map(roster.is_settled_group, roster.groups)):
            for source in sources:
                table = roster.table.with_owner(roster.table.slots_of(source), min(self.healthy or roster.staying))
                moved = replace(roster, table=replace(table, previous=()))
                yield f"the slots of {source} move", state.with_roster(moved)

    def due_membership(self, state, sources):
        roster, current = state.roster, state.roster.membership
        if current.is_joint:
            return last_step(current)
        on_ring = current.learners.intersection(roster.staying, state.live)
        if self.without == "no_vote_beside" and on_ring:
            return Membership(current.voters | on_ring, current.learners - on_ring)
        replacements = Replacements() if self.without == "successor_waits" else state.replacements
        due = next_meta_membership(
            roster,
            current,
            state.live,
            sources,
            state.stopped,
            replacements=replacements if state.swaps_votes else without_swaps(replacements),
        )
        return due and first_step(current, due, state.live)

    def group_leaders(self, state):
        for header, members in state.groups:
            wanted = state.roster.wanted_members(header)
            is_slow = header == self.slow
            if is_slow and wanted != state.slow_wanted:
                yield f"group {header} learns of the roster", state._replace(slow_wanted=wanted)
            caught_up = state.live & members.members
            if due := next_group_membership(members, state.slow_wanted if is_slow else wanted, caught_up):
                after = state.with_group(header, due)
                yield f"group {header} enters {due}", after if is_slow else after.with_report(header)
            elif is_slow and not members.learners:
                yield f"group {header} reports", state.with_report(header)


@dataclass
class OneFailure(Model):
    """Any node may stop at any moment, but only one is off at a time. It may return, and then another one may stop.

    A failed successor stays off once the next one has started. If it returned, a slow group could still give it a vote
    just before the meta group drops it. A second failure would then stop that group until the failed node returns.
    """

    is_old_running: bool = True
    lost: int | None = None
    """A member that is off from the start. The successor gets its address, and so replaces two voters."""

    def initial(self):
        return super().initial()._replace(stopped=frozenset({self.lost} if self.lost else ()))

    def fault_of(self, state):
        if not state.roster.membership.has_quorum(state.live):
            return "the meta group has no quorum"
        if not all(membership.has_quorum(state.live) for _, membership in state.groups):
            return "a data group has no quorum"
        return None

    @property
    def final_count(self):
        return self.node_count - bool(self.lost)

    def machines(self, state):
        nodes = state.roster.nodes
        # A slow group may count on a dead successor even after the meta group has dropped it.
        members = state.live.union(*(membership.members for _, membership in state.groups))
        off = [node for node in nodes if node.identifier in state.stopped]
        if not off and members == state.live:
            for node in state.live:
                yield f"{FAULT}: {node} stops", state._replace(stopped=state.stopped | {node})
        lost = {self.lost, *self.successors[: max(0, state.started - 1)]}
        for node in off:
            is_address_free = all(other.ip != node.ip for other in nodes if other != node)
            if is_address_free and node.identifier not in lost:
                # The old node need not return: its replacement must end without it.
                label = f"{FAULT}: " if node.identifier == OLD and self.node_count >= 3 else ""
                yield f"{label}{node} starts again", state._replace(stopped=state.stopped - {node.identifier})

    def machines_for(self, named, state):
        return [self.lost] if self.lost else super().machines_for(named, state)
