"""A scene around the install of one move, whose source replicas hold the same points in different files."""

from collections.abc import Callable
from typing import Any

from iotdb_cluster.cluster.controllers.moves.move_files import MoveSettings
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.replication.waiting import Proposal
from iotdb_cluster.protocol.payloads.moves import MetaStep, install_in, progress_payload
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.topology.moves import MoveRecord
from iotdb_cluster.types.identity import META_GROUP, GroupId, LogIndex
from iotdb_cluster.types.plans import InsertPlan, PlanKind
from tests.sim.cluster.node import SimNode
from tests.sim.cluster.spread_scene import SpreadScene
from tests.sim.cluster.world import Violated

MOVE_TIMEOUT_S = 20
LATE_DEVICES = 30
"""So many devices are written between the bulk and the fence. Some of them are in the buckets that move."""


class InstallScene(SpreadScene):
    """A database is spread over a second group, the target. Its `first` member leads it at the beginning."""

    def __init__(self, seed: str = "install", **knobs: Any) -> None:
        super().__init__(5, seed, **knobs)
        self.growing.moves = MoveSettings(timeout_s=MOVE_TIMEOUT_S)
        for node in self.nodes:
            node.moves = self.growing.moves

    def start_move(self) -> InstallScene:
        """Run until the move is in the meta log. `followers` begins with those that are not in the source."""
        self.begin()
        self.run_ms(4 * self.short_ms)
        source = self.owner(self.database)
        header = self.leader(source)
        header.now(self.replica(header, source).flush_soon)
        self.run_ms(300)
        self.fill()
        self.start_alter(self.nodes[0], 2)
        self.until(lambda: bool(self.nodes[0].node.cluster.state.moves.records))
        self.move = self.nodes[0].node.cluster.state.moves.records[0].move
        self.first = self.leader(self.move.target)
        others = [node for node in self.nodes if node is not self.first and node.node.groups.get(self.move.target)]
        self.followers = sorted(others, key=lambda node: node.node.groups.get(source) is not None)
        return self

    def replica(self, node: SimNode, group: GroupId | None = None) -> DataGroupMember:
        """A node's member of a data group, by default of the target."""
        member = self.member(node, self.move.target if group is None else group)
        assert isinstance(member, DataGroupMember)
        return member

    def record(self, node: SimNode) -> MoveRecord | None:
        return node.node.cluster.state.moves.record(self.move.number)

    def install_index(self, node: SimNode) -> LogIndex | None:
        """The index of the first install in a node's log of the target."""
        log = self.replica(node).raft.log
        entries = log.entries(log.first_index, log.last_index)
        return next((entry.index for entry in entries if install_in(entry.kind, entry.body)), None)

    def abort_move(self) -> None:
        """Enter what the leader of the meta group enters after the timeout."""
        leader = self.leader()
        proposal = Proposal((progress_payload(MetaStep.ABORT, self.move.number),), (None,))
        leader.now(lambda: leader.node.context.runtime.propose(META_GROUP, proposal))

    def write_after_bulk(self) -> None:
        """Write so that the files behind the fence differ from the bulk. The clients do not know these devices."""
        node = self.first
        self.until(lambda: any(progress.is_copied for progress in node.node.copies.progress.values()))
        for number in range(LATE_DEVICES):
            device = f"{self.database}.x{number}"
            plan = encode_plan(InsertPlan(1, device, ("s",), ("1",)))
            writes, deadline = node.node.parts().writes, node.node.context.write_deadline()
            node.run(writes.execute(PlanKind.INSERT, device, plan, deadline), lambda *_: None)

    def restart_with_uncommitted_install(self) -> None:
        """Only the leader has the install. It loses its power together with the follower that the majority needs."""
        *dead, follower = self.followers
        for node in dead:
            self.crash(node)
        self.write_after_bulk()
        self.until(lambda: self.record(self.first).copied)
        follower.pause()
        raft = self.replica(self.first).raft
        self.until(lambda: self.install_index(self.first) is not None and raft.durable_index == raft.log.last_index)
        assert raft.commit_index < self.install_index(self.first)
        self.crash(self.first)
        self.crash(follower)
        self.run_ms(2 * self.short_ms)
        self.first.start()
        follower.start()

    def return_after_the_end(self, crashes_when: Callable[[], bool]) -> None:
        """One follower has missed the whole move. It returns when the other one is dead and the leader has crashed."""
        absent, other = self.followers
        self.until(crashes_when)
        assert self.install_index(self.first) is not None
        self.crash(self.first)
        self.crash(other)
        self.first.start()
        absent.start()

    def await_commit(self) -> None:
        """Wait until the target has committed an entry of a new leader, and no move is left."""

        def objection() -> str | None:
            replicas = [self.replica(node) for node in (self.first, *self.followers) if node.is_alive]
            if not any(each.raft.is_leader and each.raft.has_committed_own_term for each in replicas):
                return f"commit indexes {[each.raft.commit_index for each in replicas]}"
            state = self.first.node.cluster.state
            if state.table is None:
                return "the node has not applied the meta log since its start"
            return "a move is left" if state.moves.records else None

        self.run_until(objection, 15 * self.short_ms, "the target does not commit")


def fault_of_restarts(seed: int) -> str | None:
    """What is wrong after the target has restarted with an install that only its leader has."""
    try:
        scene = InstallScene(f"install/{seed}").start_move()
        scene.restart_with_uncommitted_install()
        scene.await_commit()
    except (AssertionError, Violated) as fault:
        return str(fault)
    return None


def fault_of_discards(seed: int) -> str | None:
    """What is wrong after a move was aborted between its install and its flip."""
    try:
        scene = InstallScene(f"discard/{seed}").start_move()
        scene.until(lambda: scene.install_index(scene.first) is not None)
        scene.abort_move()
        scene.balanced()
        scene.rest()
    except (AssertionError, Violated) as fault:
        return str(fault)
    return None
