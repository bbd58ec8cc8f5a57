"""A scene in which a running node's disk is copied, as a VM snapshot does, and put back later."""

from random import Random
from typing import Any

from iotdb_cluster.types.identity import GroupId
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.node import SimNode
from tests.sim.disk import SimDisk

DATABASE = "root.plant"
PAUSE_MS = 3_000
"""Long enough for every member to hear the commit index, and to sync it."""


class OldCopyScene(MovingScene):
    """`header` leads the group of the database at first. `copied` and `third` follow."""

    def __init__(self, nodes: int = 3, seed: str = "old copy", **knobs: Any) -> None:
        super().__init__(nodes, seed, **knobs)
        self.written = 0

    def begin(self) -> OldCopyScene:
        self.boot()
        self.insert(3)
        self.group: GroupId = self.owner(DATABASE)
        self.header = next(node for node in self.nodes if node.node.context.me.identifier == self.group)
        self.until(lambda: self.member(self.header, self.group).raft.is_leader)
        self.run_ms(PAUSE_MS)
        self.copied, self.third = [*(node for node in self.nodes if node is not self.header), self.header][:2]
        return self

    def insert(self, count: int) -> None:
        for _ in range(count):
            self.written += 1
            self.sql(f"INSERT INTO {DATABASE}.d(time, v) VALUES ({self.written}, 1.5)")

    def copy_of(self, node: SimNode) -> SimDisk:
        return node.disk.copy(Random(f"{self.seed}/copy"))

    def put_back(self, node: SimNode, disk: SimDisk) -> None:
        self.crash(node)
        self.put_disk(node, disk)

    def lose_writes(
        self, keeper: SimNode, copied: SimNode, absent: SimNode, between=lambda: None, *, reuses_terms: bool = False
    ) -> None:
        """Write while `absent` is off. Then it starts beside an old copy of `copied`, and only `keeper` has the writes.

        With `reuses_terms`, the copy also lacks the elections that the loss of `absent` causes.
        From here on, the invariants of Raft do not hold, so they are not checked any more.
        """
        old = self.copy_of(copied)
        self.crash(absent)
        if not reuses_terms:
            self.run_ms(PAUSE_MS)
            old = self.copy_of(copied)
        self.insert(10)
        between()
        self.run_ms(PAUSE_MS)
        self.crash(keeper)
        self.put_back(copied, old)
        self.watch.is_on = False
        copied.start()
        absent.start()
        self.until(lambda: any(self.member(node, self.group).raft.has_committed_own_term for node in (copied, absent)))
        self.run_ms(PAUSE_MS)

    def last_words(self, node: SimNode) -> str:
        """Start a node, and wait until it stops itself. Returns what it says at its next start, which must fail."""
        node.may_fail, node.may_be_refused = 1, True
        node.start()
        self.until(lambda: not node.is_alive, 30_000)
        before = {path: node.disk.read(path) for path in node.disk.files()}
        node.start()
        assert not node.is_alive
        assert before == {path: node.disk.read(path) for path in node.disk.files()}
        assert node.refusal is not None
        return node.refusal


def fault_of_lost_writes(seed: int) -> str | None:
    """What is wrong when the only node that has some acknowledged writes comes back."""
    scene = OldCopyScene(seed=f"lost writes/{seed}").begin()
    scene.lose_writes(scene.header, scene.copied, scene.third)
    scene.header.may_fail = 1
    scene.header.start()
    scene.run_ms(10_000)
    return "the node has dropped committed entries, and goes on" if scene.header.is_alive else None
