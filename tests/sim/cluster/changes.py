"""Checks that each change ends while a minority of the nodes stays faulty (invariant 36).

A change may wait for a faulty node, for example one that is to join a group. Then the operator does what the manual
says: stop the node, add a machine if too few would remain, and remove the node.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.types.identity import Node
from tests.sim.cluster.minority import is_running
from tests.sim.cluster.node import SimNode
from tests.sim.cluster.progress import check_commits

if TYPE_CHECKING:
    from tests.sim.cluster.growth import Growing

REMOVAL_TIMEOUTS = 30
"""The removal of a dead node is accepted within so many election timeouts, whatever else is under way."""

CHANGE_TIMEOUTS = 120
"""Every change ends within so many election timeouts, once no faulty node is in its way."""


class ChangeCheck:
    """Watches the changes of a world, and removes its faulty nodes if they do not end."""

    def __init__(self, growing: Growing) -> None:
        self._growing = growing
        self._world = growing.world
        self._copies_are_held = False

    def hold_copies(self) -> None:
        """Let no move finish its first copy until the faulty nodes are leaving, as with a large database."""
        self._copies_are_held = True
        self._world.trace.note("world", "holds the copies")
        for node in self._world.nodes:
            if node.is_alive:
                vars(node.node.copies)["is_copied"] = self._unless_held(node.node.copies.is_copied)

    def _unless_held(self, is_copied: Callable[[DataGroupMember, int], bool]) -> Callable[[DataGroupMember, int], bool]:
        return lambda member, move: not self._copies_are_held and is_copied(member, move)

    def check(self, patience_ms: int) -> None:
        """All changes end by themselves within `patience_ms`, or else after the removal of the faulty nodes."""
        world = self._world
        world.run_while(lambda: self.objection() is not None, patience_ms)
        if self.objection() is None:
            self._copies_are_held = False
            return
        for node in filter(is_running, world.faulty):
            node.crash(power_loss=False)
        world.run_until(self._remove_faulty, REMOVAL_TIMEOUTS * world.short_ms, "36: a dead node cannot be removed")
        self._copies_are_held = False
        world.run_until(self.objection, CHANGE_TIMEOUTS * world.short_ms, "36: a change hangs without the dead nodes")
        check_commits(world)

    def objection(self) -> str | None:
        """Which change is not over; None if all are. Each call also gives stranded nodes other seed nodes."""
        growing = self._growing
        growing.rescue_stranded()
        if growing.operator.under_way:
            return f"the operator waits for {growing.operator.under_way}"
        state = self._world.newest_state()
        roster = state.roster
        if roster is None:
            return "no node has applied the meta log"
        if newcomers := self._newcomers(roster):
            return f"{[node.place for node in newcomers]} are not on the ring"
        return growing.objection_to_roster(roster) or growing.objection_to_slots_of(state)

    def _newcomers(self, roster: Roster) -> list[SimNode]:
        """The healthy machines that wait to join."""
        on_ring = {node.ip for node in roster.table.nodes}
        return [node for node in self._world.healthy if node.host not in on_ring and not node.may_be_removed]

    def _remove_faulty(self) -> str | None:
        """Take the operator's next step. Returns what it waits for, or None once all faulty nodes are leaving."""
        growing = self._growing
        growing.rescue_stranded()
        roster = growing.roster()
        if roster is None:
            return "no node has applied the meta log"
        hosts = {node.host for node in self._world.faulty}
        left = [node for node in roster.nodes if node.ip in hosts and node.identifier not in roster.leaving]
        for node in left:
            if node not in growing.operator.under_way:
                self._remove_or_add_a_machine(node, roster)
        if not left:
            return None
        return f"{left[0]} is still there; {self.objection()}; the last answer is {growing.operator.last_answer}"

    def _remove_or_add_a_machine(self, node: Node, roster: Roster) -> None:
        growing = self._growing
        if roster.is_joining(node.identifier) or len(roster.staying) > roster.table.replica_num:
            machine = growing.machine_of(node)
            assert machine is not None
            growing.remove(machine, node)
        elif all(newcomer.options.removes_replaced for newcomer in self._newcomers(roster)):
            # A successor of another node does not make the cluster larger.
            self._world.trace.note("operator", "adds", growing.add().place, "to replace", node)
