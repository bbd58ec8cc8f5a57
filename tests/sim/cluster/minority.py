"""Chooses a minority of the nodes, and gives it faults that last until the progress check is over.

Faults that end by themselves hide hangs: a group that waits for a dead node recovers as soon as the node returns.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from random import Random

from tests.sim.cluster.network import Network, Place
from tests.sim.cluster.node import SimNode, Stalls
from tests.sim.cluster.scheduler import MS

SLOW_SHARES = (0.05, 0.2, 0.5, 2.0)
"""How long a slow sync or message takes, in election timeouts. Only the longest cause elections."""

STALL_GAP_MS = 5_000
"""A stalling disk works for so long between two stalls. That is often enough to get a group back."""


@dataclass(frozen=True, slots=True)
class FaultyNode:
    """A node of the minority, and what its faults need to know."""

    node: SimNode
    healthy: Sequence[Place]
    random: Random

    @property
    def network(self) -> Network:
        return self.node.hardware.network

    def draw_slow_us(self) -> int:
        return int(self.random.choice(SLOW_SHARES) * self.node.hardware.knobs.election_timeout_max_ms * MS)

    def draw_some_healthy(self) -> list[Place]:
        """At least one healthy node, but not all."""
        return self.random.sample(self.healthy, self.random.randint(1, len(self.healthy) - 1))


LastingFault = Callable[[FaultyNode], None]


def killed(faulty: FaultyNode) -> None:
    faulty.node.crash(power_loss=False)


def without_power(faulty: FaultyNode) -> None:
    faulty.node.crash(power_loss=True)


def paused(faulty: FaultyNode) -> None:
    faulty.node.pause()


def isolated(faulty: FaultyNode) -> None:
    faulty.network.split([faulty.node.place], faulty.healthy)


def receives_nothing(faulty: FaultyNode) -> None:
    faulty.network.cut_one_way(faulty.healthy, [faulty.node.place])


def sends_nothing(faulty: FaultyNode) -> None:
    faulty.network.cut_one_way([faulty.node.place], faulty.healthy)


def cannot_be_called(faulty: FaultyNode) -> None:
    faulty.network.firewalled |= {(other, faulty.node.place) for other in faulty.healthy}


def cannot_call(faulty: FaultyNode) -> None:
    faulty.network.firewalled |= {(faulty.node.place, other) for other in faulty.healthy}


def cut_from_some(faulty: FaultyNode) -> None:
    faulty.network.split([faulty.node.place], faulty.draw_some_healthy())


def slow_network(faulty: FaultyNode) -> None:
    faulty.network.slow[faulty.node.place] = faulty.draw_slow_us() // faulty.network.weather.delay_max_us


def narrow_link(faulty: FaultyNode) -> None:
    faulty.network.limit_rate(faulty.node.place, faulty.random.choice([100, 400, 2_000]))


def drops_large_messages(faulty: FaultyNode) -> None:
    faulty.network.drops_large.add(faulty.node.place)


def slow_disk(faulty: FaultyNode) -> None:
    faulty.node.slow_disk(max(2, faulty.draw_slow_us() // faulty.node.sync_us))


def stalling_disk(faulty: FaultyNode) -> None:
    length_ms = faulty.random.choice([1_000, 2 * faulty.node.settings.election_timeout_max_ms])
    faulty.node.stall_disk(Stalls(length_ms, length_ms + STALL_GAP_MS))


def full_disk(faulty: FaultyNode) -> None:
    faulty.node.fill_disk()


STOPS: Sequence[LastingFault] = (killed, without_power, paused)
CUTS: Sequence[LastingFault] = (isolated, receives_nothing, sends_nothing, cannot_be_called, cannot_call, cut_from_some)
SLOW_OR_FULL: Sequence[LastingFault] = (
    slow_network,
    narrow_link,
    drops_large_messages,
    slow_disk,
    stalling_disk,
    full_disk,
)


def is_running(node: SimNode) -> bool:
    return node.is_alive and not node.is_paused


def is_cut(node: SimNode) -> bool:
    network = node.hardware.network
    return any(node.place in link for link in network.cut | network.firewalled)


def is_slow(node: SimNode) -> bool:
    """True for a node that runs, with a slow disk or network."""
    has_slow_disk = node.disk_factor > 1 or node.stalls is not None
    is_delayed = has_slow_disk or node.busy_ms > node.settings.heartbeat_interval_ms
    return is_running(node) and (is_delayed or node.hardware.network.has_bad_link(node.place))


def choose_minority(nodes: Sequence[SimNode], fewest_replicas: int, random: Random) -> list[SimNode]:
    """As many nodes as a group with `fewest_replicas` voters can lose. So they are a minority of every group.

    A node with a damaged file comes first. If it were not in the minority, one of its groups would have two faults.
    """
    candidates = [node for node in nodes if node.starts and not node.is_removed]
    random.shuffle(candidates)
    if random.random() < 1 / 2:
        candidates.sort(key=is_running)
    candidates.sort(key=lambda node: not node.damaged_files)
    return candidates[: (fewest_replicas - 1) // 2]


def leave_faults(
    minority: Sequence[SimNode], healthy: Sequence[SimNode], faults: Sequence[LastingFault], random: Random
) -> None:
    """Add a lasting fault to each node of the minority. The faults that it has already stay in place.

    A leader that is partly cut off hands over only to a member that all nodes can call (docs/guarantees.md). Cuts of
    two nodes, or two cuts of one node, can leave no such member. So only the first node may run on, with one cut. It
    stops, too, if it is cut off already and `faults` allows no cuts.
    """
    places = [node.place for node in healthy if not node.is_removed]
    if is_cut(minority[0]):
        uncut = [fault for fault in faults if fault not in CUTS]
        faults = uncut if len(uncut) < len(faults) else STOPS
    for node in minority:
        fault = random.choice(faults if node is minority[0] else STOPS)
        node.hardware.trace.note(node.place, "stays faulty:", fault.__name__)
        fault(FaultyNode(node, places, random))
