"""A scene in which a dead member is replaced, and the new node fails at a chosen step of that replacement."""

from itertools import count

from iotdb_cluster.cluster.controllers.startup.options import StartOptions
from iotdb_cluster.types.identity import Node
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.node import SimNode
from tests.sim.cluster.world import Violated


class ReplacementScene(MovingScene):
    """The first machine has died. All other first members stay healthy."""

    def __init__(self, nodes: int = 3, seed: str = "replacement") -> None:
        super().__init__(nodes, seed, databases=4)
        self.boot().write_everywhere()
        self.machine, *self.survivors = self.nodes
        """`machine` is that of the newest successor, or else that of the dead member."""
        self.old = self.machine.node.context.me
        self.crash(self.machine)
        self._databases = count()

    def start_successor(self, named: Node, *, is_same_machine: bool) -> SimNode:
        """Start an empty node as `iotdb-cluster replace` does. The machine of the last node must be off."""
        assert not self.machine.is_alive
        self.network.heal()
        if is_same_machine:
            self.wipe(self.machine)
        else:
            self.machine.is_removed = True
            self.machine = self.add(later_ms=1)
        self.machine.joins = True
        self.machine.options = StartOptions(replaces=named.identifier, removes_replaced=True)
        if is_same_machine:
            self.machine.start()
        self.until(lambda: self.machine.is_alive)
        return self.machine

    def until_step(self, step: int) -> bool:
        """Let the replacement take so many steps. Return False if it is over before that.

        Each change of a membership counts when it is appended, and each change of the meta state when it is applied.
        So a step comes before and after every entry of the replacement.
        """
        for _ in range(step):
            if self.is_over():
                return False
            before = self._progress()
            self.until(lambda before=before: self._progress() != before)
        return True

    def is_over(self) -> bool:
        state = self.newest_state()
        return self.old.identifier in state.tombstones and not state.roster.leaving and not state.moves.records

    def _progress(self) -> object:
        state = self.newest_state()
        leaders = [member for _, member in self.members() if member.raft.is_leader]
        return state.roster, state.moves, {member.group: member.raft.membership for member in leaders}

    def check_survivors_serve(self) -> None:
        """Each survivor takes a schema change, and all databases take writes and answer strong reads."""
        self.run_ms(3 * self.short_ms)  # The failed node may have led a group.
        for node in self.survivors[:2]:
            assert None is self.attempt(f"CREATE DATABASE root.new{next(self._databases)}", node)
            for database in self.space.databases:
                answer = self.attempt(f"SELECT count(*) FROM {database}.**", node)
                assert not isinstance(answer, Exception), answer
        self.write_everywhere()

    def failed_successor(self) -> Node:
        """The member that an operator names next: the failed successor if the cluster knows it, else the old node."""
        known = [node for node in self.newest_state().nodes if node.ip == self.machine.host and node != self.old]
        leaving = self.newest_state().roster.leaving
        return next((node for node in known if node.identifier not in leaving), self.old)

    def check_replaced(self) -> None:
        """The replacement ends, and every member has all acknowledged points."""
        self.balanced()
        assert self.old.identifier in self.newest_state().tombstones
        self.check_everything()


def fault_of_failed_successor(seed: int) -> str | None:
    """What is wrong after a successor has died right after it got its vote."""
    try:
        scene = ReplacementScene(seed=f"successor/{seed}")
        successor = scene.start_successor(scene.old, is_same_machine=True)
        scene.until(lambda: successor.node.context.me.identifier in scene.growing.roster().membership.voters)
        scene.crash(successor)
        scene.check_survivors_serve()
    except (AssertionError, Violated) as fault:
        return str(fault)
    return None
