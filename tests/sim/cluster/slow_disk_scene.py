"""A scene in which disks are slow or stall while a client writes and reads."""

from collections.abc import Sequence
from dataclasses import replace

from iotdb_cluster.types.identity import META_GROUP, GroupId, Term
from tests.sim.cluster.latency import Traffic
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.node import SimNode, Stalls
from tests.sim.cluster.world import Violated

RECOVERY_MS = 30_000
"""After so long, calls through healthy nodes take their usual time again."""


class SlowDiskScene(MovingScene):
    """The nodes have the default timeouts. `victim` leads the meta group, and `others` are the rest."""

    def __init__(self, nodes: int = 3, seed: str = "slow disk", avoiding: Sequence[int] = (), **knobs: object) -> None:
        """The nodes with the numbers in `avoiding` have the setting `avoid_leading`."""
        usual = {"heartbeat_interval_ms": 250, "election_timeout_min_ms": 750, "election_timeout_max_ms": 1_500}
        usual |= {"leader_stall_timeout_ms": 5_000, "write_deadline_ms": 10_000, "databases": 24}
        super().__init__(nodes, seed, **{**usual, **knobs})
        for number in avoiding:
            node = self.nodes[number - 1]
            node.settings = replace(node.settings, avoid_leading=True)

    def begin(self) -> SlowDiskScene:
        self.boot()
        self.run_ms(6_000)
        # With one database in each group, the client comes back to each group soon.
        one_of_each = {group: path for path, group in self.owners().items()}
        self.space = self._around.space = replace(self.space, databases=tuple(one_of_each.values()))
        self.write_everywhere()
        self.victim = self.leader()
        self.others = [node for node in self.nodes if node is not self.victim]
        return self

    @staticmethod
    def slow_down(*nodes: SimNode, sync_ms: int = 500) -> None:
        """Each sync takes between two thirds and four thirds of `sync_ms`."""
        for node in nodes:
            node.slow_disk(sync_ms * 1_000 * 4 // 3 // node.sync_us)

    def led_by(self, node: SimNode) -> list[GroupId]:
        return [member.group for each, member in self.members() if each is node and member.raft.is_leader]

    def terms(self) -> dict[GroupId, Term]:
        """They stay the same unless a group changes its leader."""
        groups = [META_GROUP, *self.data_groups()]
        return {group: max(each.raft.term for _, each in self.members() if each.group == group) for group in groups}

    def stays_quick(self, traffic: Traffic, span_ms: int) -> None:
        """For so long, all calls are quick and no group changes its leader."""
        terms = self.terms()
        self.run_ms(span_ms)
        assert terms == self.terms(), "leaders go back and forth"
        assert traffic.objection(span_ms) is None, traffic.objection(span_ms)


def play_slow_disk(scene: SlowDiskScene, sync_ms: int = 500) -> None:
    traffic = Traffic(scene, scene.others)
    scene.slow_down(scene.victim, sync_ms=sync_ms)
    scene.run_ms(RECOVERY_MS)
    scene.stays_quick(traffic, 10_000)
    assert [] == scene.led_by(scene.victim), "the slow node leads"
    traffic.end()


def play_stalls(scene: SlowDiskScene, stalls: Stalls) -> None:
    """Each group changes its leader at most once, and calls wait only in the first stalls."""
    traffic, terms = Traffic(scene, scene.others), scene.terms()
    scene.victim.stall_disk(stalls)
    scene.run_ms(3 * stalls.period_ms + 15_000)
    assert all(term <= terms[group] + 1 for group, term in scene.terms().items()), "leaders go back and forth"
    scene.stays_quick(traffic, stalls.period_ms)
    traffic.end()


def play_idle_slow_disk(scene: SlowDiskScene) -> None:
    """One write shows the slow disk, and then nobody writes."""
    scene.slow_down(scene.victim, sync_ms=200)
    scene.write_everywhere()
    scene.run_ms(RECOVERY_MS)
    assert [] == scene.led_by(scene.victim), "the slow node leads"


def play_all_slow(scene: SlowDiskScene, sync_ms: int = 160) -> None:
    traffic, terms = Traffic(scene, scene.nodes), scene.terms()
    scene.slow_down(*scene.nodes, sync_ms=sync_ms)
    scene.run_ms(RECOVERY_MS)
    assert terms == scene.terms(), "groups move, although all disks are slow"
    assert not any(node.node.report().disk.is_slow for node in scene.nodes), "a node blames its own disk"
    traffic.end()


def play_reads_at_the_slow_node(scene: SlowDiskScene) -> None:
    writer, reader = Traffic(scene, scene.others), Traffic(scene, [scene.victim], "reader", writes=False)
    scene.slow_down(scene.victim)
    scene.run_ms(RECOVERY_MS)
    scene.stays_quick(reader, 5_000)
    writer.end()
    reader.end()


def fault_of(play, *arguments):
    """Turns a play into a search for a planted bug."""

    def fault_of_seed(seed: int) -> str | None:
        try:
            play(SlowDiskScene(seed=f"slow disk/{seed}").begin(), *arguments)
        except (AssertionError, Violated) as fault:
            return str(fault)
        return None

    return fault_of_seed
