"""Scenes in which a member is replaced, and a node fails at a chosen step of that replacement."""

from collections.abc import Sequence
from itertools import count

from iotdb_cluster.cluster.controllers.startup.options import StartOptions
from iotdb_cluster.types.identity import Node
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.node import SimNode
from tests.sim.cluster.world import Violated


class SteppedScene(MovingScene):
    """A cluster whose member `old` is replaced step by step."""

    old: Node

    def __init__(self, nodes: int, seed: str) -> None:
        super().__init__(nodes, seed, databases=4)
        self.boot().write_everywhere()
        self._databases = count()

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

    def check_serving(self, nodes: Sequence[SimNode]) -> None:
        """Each of these nodes takes a schema change, and all databases take writes and answer strong reads."""
        self.run_ms(3 * self.short_ms)  # The failed node may have led a group.
        for node in nodes:
            statement = f"CREATE DATABASE root.new{next(self._databases)}"
            error = self.attempt(statement, node)
            assert None is error, f"{statement}: {error}"
            for database in self.space.databases:
                answer = self.attempt(f"SELECT count(*) FROM {database}.**", node)
                assert not isinstance(answer, Exception), answer
        self.write_everywhere()

    def check_replaced(self) -> None:
        """The replacement ends, and every member has all acknowledged points."""
        self.balanced()
        assert self.old.identifier in self.newest_state().tombstones
        self.check_everything()


class RunningReplacementScene(SteppedScene):
    """All members run when a new machine begins to replace one of them."""

    def __init__(self, nodes: int = 3, seed: str = "swap", *, is_old_leading: bool = False) -> None:
        super().__init__(nodes, seed)
        leader = self.leader()
        followers = [node for node in self.nodes if node is not leader]
        self.predecessor, *self.bystanders = [leader, *followers] if is_old_leading else [*followers, leader]
        self.predecessor.may_be_removed = True
        self.old = self.predecessor.node.context.me
        self.successor = self.add(later_ms=1)
        self.successor.options = StartOptions(replaces=self.old.identifier, removes_replaced=True)
        self.until(lambda: self.successor.is_alive)

    def has_taken_over(self) -> bool:
        return self.old.identifier in self.newest_state().roster.leaving

    def check_any_node_may_fail(self) -> None:
        """Each membership that is in force on some node keeps a quorum without any one of its voters."""
        for node, member in self.members():
            membership = member.raft.membership
            for voter in () if membership is None else membership.all_voters:
                assert membership.has_quorum(membership.all_voters - {voter}), (node.place, member.group, membership)

    def check_serving_without(self, failed: SimNode) -> None:
        self.check_serving([node for node in self.bystanders if node is not failed][:2])


class ReplacementScene(SteppedScene):
    """The first machine has died. All other first members stay healthy."""

    def __init__(self, nodes: int = 3, seed: str = "replacement") -> None:
        super().__init__(nodes, seed)
        self.machine, *self.survivors = self.nodes
        """`machine` is that of the newest successor, or else that of the dead member."""
        self.old = self.machine.node.context.me
        self.crash(self.machine)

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

    def check_survivors_serve(self) -> None:
        self.check_serving(self.survivors[:2])

    def failed_successor(self) -> Node:
        """The member that an operator names next: the failed successor if the cluster knows it, else the old node."""
        known = [node for node in self.newest_state().nodes if node.ip == self.machine.host and node != self.old]
        leaving = self.newest_state().roster.leaving
        return next((node for node in known if node.identifier not in leaving), self.old)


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


def fault_of_failed_bystander(seed: int) -> str | None:
    """What is wrong after another member has died right at the takeover from a running node."""
    try:
        scene = RunningReplacementScene(seed=f"bystander/{seed}")
        scene.until(scene.has_taken_over)
        scene.crash(scene.bystanders[0])
        scene.check_serving_without(scene.bystanders[0])
    except (AssertionError, Violated) as fault:
        return str(fault)
    return None
