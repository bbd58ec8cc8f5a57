"""Checks that a slow or stalling disk in the minority does not set the speed of the others (invariant 37)."""

from collections.abc import Sequence
from itertools import cycle
from random import Random
from typing import TYPE_CHECKING, NamedTuple

from iotdb_cluster.cluster.controllers.leaders import disk_judge
from iotdb_cluster.cluster.replication.context import PROBE_ROUND_MS
from tests.sim.cluster.minority import is_cut, is_running
from tests.sim.cluster.node import SimNode
from tests.sim.cluster.oracle import Fate
from tests.sim.cluster.scheduler import MS

if TYPE_CHECKING:
    from tests.sim.cluster.world import World

BOUND_MS = 150
"""No write or strong read takes longer on healthy nodes and a calm network. It includes the delay of a spare voter."""

HAND_OVER_ROUNDS = 30
"""The time for the hand-over, in rounds of probes."""

PAUSE_MS = 200


class Call(NamedTuple):
    what: str
    began_ms: int
    took_ms: int
    has_succeeded: bool

    @property
    def is_quick(self) -> bool:
        return self.has_succeeded and self.took_ms <= BOUND_MS


class Traffic:
    """A client that writes to one database after the other, through these nodes in turn, and reads each row back."""

    def __init__(self, world: World, nodes: Sequence[SimNode], name: str = "traffic", *, writes: bool = True) -> None:
        self._world = world
        self._client = world.connect_client(name, Random(f"{world.seed}/{name}"))
        self._writes = writes
        self._is_over = False
        self._has_ended = False
        self._waits_since_ms: int | None = None
        self._last_slow_call: Call | None = None
        self._quick_since_ms = self._now_ms
        self._client.run(self._work(nodes), self._ended)

    @property
    def _now_ms(self) -> int:
        return self._world.scheduler.now_us // MS

    async def _work(self, nodes: Sequence[SimNode]) -> None:
        client, space = self._client, self._world.space
        for node, database in cycle([(node, database) for node in nodes for database in space.databases]):
            if self._is_over:
                return
            if client.only_host != node.host:
                client.hang_up()
                client.only_host = node.host
            if self._writes:
                self._waits_since_ms = self._now_ms
                attempt = await client.insert_row(database)
                self._note(f"a write through {node.place}", attempt is not None and attempt.fate is Fate.ACKED)
            self._waits_since_ms = self._now_ms
            table = await client.query(f"SELECT {space.measurements[0][0]} FROM {database}.*")
            self._note(f"a read through {node.place}", table is not None)
            await client.sleep(PAUSE_MS)

    def _note(self, what: str, has_succeeded: bool) -> None:
        assert self._waits_since_ms is not None
        call = Call(what, self._waits_since_ms, self._now_ms - self._waits_since_ms, has_succeeded)
        self._waits_since_ms = None
        if not call.is_quick:
            self._last_slow_call, self._quick_since_ms = call, self._now_ms

    def _ended(self, _: None, error: Exception | None) -> None:
        if error is not None:
            raise error
        self._has_ended = True

    def objection(self, span_ms: int) -> str | None:
        """None if all calls of the last `span_ms` were quick."""
        if self._waits_since_ms is not None and self._now_ms - self._waits_since_ms > BOUND_MS:
            return f"a call has waited for {self._now_ms - self._waits_since_ms} ms"
        if self._now_ms - self._quick_since_ms < span_ms:
            return f"the last slow call is {self._last_slow_call}"
        return None

    def end(self) -> None:
        self._is_over = True
        world = self._world
        world.run_until(lambda: None if self._has_ended else "a call hangs", 100 * world.short_ms, "traffic")
        self._client.hang_up()


def has_far_slower_disk(node: SimNode) -> bool:
    """True if the disk is the node's only fault, and even its fastest syncs count as slow, or it stalls."""
    is_slow = node.sync_us * node.disk_factor // 2 > disk_judge.SLOW_MS * MS or node.stalls is not None
    return is_slow and is_running(node) and not is_cut(node) and not node.hardware.network.has_bad_link(node.place)


def check_latency(world: World) -> None:
    """Writes and strong reads through the healthy nodes are soon as quick as ever, and stay so through a stall.

    A node whose own disk was slow in the fight takes no group for minutes. That would take too long to play.
    """
    slow, state = world.faulty[0], world.newest_state()
    if not has_far_slower_disk(slow) or any(node.has_had_slow_disk for node in world.healthy):
        return
    assert state.roster is not None, "the meta group has committed"
    staying = {node.ip for node in state.roster.table.nodes if node.identifier in state.roster.staying}
    traffic = Traffic(world, [node for node in world.healthy if node.host in staying and not node.may_be_removed])
    round_ms = max(PROBE_ROUND_MS, world.knobs.election_timeout_min_ms)
    span_ms = 3 * round_ms if slow.stalls is None else slow.stalls.period_ms
    limit_ms = 2 * HAND_OVER_ROUNDS * round_ms + (disk_judge.STALL_COUNT + 1) * span_ms
    world.trace.note("world", "waits for quick calls beside", slow.place)
    world.run_until(lambda: traffic.objection(span_ms), limit_ms, f"37: the disk of {slow.place} sets the speed")
    traffic.end()
