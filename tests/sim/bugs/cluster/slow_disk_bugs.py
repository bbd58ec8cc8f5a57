"""Known mistakes with slow disks. Each breaks a rule of docs/internals/consensus.md, "Slow disks"."""

from collections.abc import Callable

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.leaders import disk_judge, next_leaders
from iotdb_cluster.cluster.controllers.leaders.disk_watch import DiskWatch
from iotdb_cluster.cluster.controllers.leaders.leadership import LeadershipController
from iotdb_cluster.cluster.controllers.leaders.next_leaders import Candidate, Reason
from iotdb_cluster.cluster.controllers.leaders.pause import LeadingPause
from iotdb_cluster.cluster.replication.raft_member import RaftMember
from iotdb_cluster.types.identity import LogIndex
from tests.sim.bugs.group.bugs import Bug
from tests.sim.cluster.node import Stalls
from tests.sim.cluster.slow_disk_scene import (
    fault_of,
    play_all_slow,
    play_idle_slow_disk,
    play_reads_at_the_slow_node,
    play_slow_disk,
    play_stalls,
)


def slow_leader_keeps_its_groups(self: LeadershipController, member: RaftMember, now_ms: int) -> None:
    """The node warns about its disk, but every write still waits for it."""


def slow_header_gets_its_group_back(reason: Reason, candidate: Candidate) -> bool:
    """The group goes back and forth every few seconds."""
    return True


def one_stall_is_forgotten_at_once(self: LeadingPause, now_ms: int) -> bool:
    """A group that has elected another leader in a stall returns in time for the next one."""
    return False


def disk_is_compared_with_nobody(others_ms: list[int], node_count: int) -> int:
    """If all disks are slow, each node blames its own."""
    return 0


def idle_disk_is_not_tested(self: DiskWatch) -> None:
    """A slow disk looks well as soon as nobody writes."""


async def slow_follower_reads_its_own_replica(self: RaftMember, index: LogIndex, deadline: Deadline) -> bool:
    """Each strong read waits until the slow disk has the newest entries."""
    await self.wait_applied(index, deadline)
    return True


def _bug(owner: object, attribute: str, replacement: Callable[..., object]) -> Bug:
    return Bug(replacement.__name__, owner, attribute, replacement, budget=1)


BUGS: list[tuple[Bug, Callable[[int], str | None]]] = [
    (_bug(LeadershipController, "_leave_to_willing", slow_leader_keeps_its_groups), fault_of(play_slow_disk, 200)),
    (_bug(next_leaders, "_improves", slow_header_gets_its_group_back), fault_of(play_slow_disk, 200)),
    (_bug(LeadingPause, "is_running", one_stall_is_forgotten_at_once), fault_of(play_stalls, Stalls(4_000, 15_000))),
    (_bug(disk_judge, "_of_majority", disk_is_compared_with_nobody), fault_of(play_all_slow)),
    (_bug(DiskWatch, "_begin_trial", idle_disk_is_not_tested), fault_of(play_idle_slow_disk)),
    (
        _bug(RaftMember, "applies_soon", slow_follower_reads_its_own_replica),
        fault_of(play_reads_at_the_slow_node),
    ),
]
"""Each with the scene that must find it."""
