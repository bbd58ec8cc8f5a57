"""A simulator is tested, too: each planted mistake must be found within its budget of seeds."""

import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial

from tests.sim.bugs.cluster.access_bugs import BUGS as ACCESS_BUGS
from tests.sim.bugs.cluster.bugs import BUGS as CLUSTER_BUGS
from tests.sim.bugs.cluster.bugs import SNAPSHOT_BUG
from tests.sim.bugs.cluster.handover_bugs import BUGS as HANDOVER_BUGS
from tests.sim.bugs.cluster.joining_bugs import BUGS as JOINING_BUGS
from tests.sim.bugs.cluster.move_bugs import BLOCK_BUG, DISCARD_BUG, PREPARED_ROW_BUG, RESTART_BUG
from tests.sim.bugs.cluster.move_bugs import BUGS as MOVE_BUGS
from tests.sim.bugs.cluster.old_copy_bugs import BUGS as OLD_COPY_BUGS
from tests.sim.bugs.cluster.old_copy_bugs import ROLLBACK_BUGS
from tests.sim.bugs.cluster.overlap_bugs import BUGS as OVERLAP_BUGS
from tests.sim.bugs.cluster.progress_bugs import BUGS as PROGRESS_BUGS
from tests.sim.bugs.cluster.read_bugs import BUGS as READ_BUGS
from tests.sim.bugs.cluster.replacement_bugs import EXTRA_VOTE_BUG, MISSING_VOTE_BUG
from tests.sim.bugs.cluster.slow_disk_bugs import BUGS as SLOW_DISK_BUGS
from tests.sim.bugs.cluster.spread_bugs import BUGS as SPREAD_BUGS
from tests.sim.bugs.cluster.spread_bugs import OLD_TABLE_BUGS
from tests.sim.bugs.cluster.story_bugs import BUGS as STORY_BUGS
from tests.sim.bugs.group.bugs import BUGS as GROUP_BUGS
from tests.sim.bugs.group.bugs import Bug
from tests.sim.cluster.crowd import fault_of_crowds
from tests.sim.cluster.growth import MovingWorld
from tests.sim.cluster.install_scene import fault_of_discards, fault_of_restarts
from tests.sim.cluster.moving_scene import fault_of_blocks
from tests.sim.cluster.old_copy_scene import fault_of_lost_writes
from tests.sim.cluster.replacement_scene import fault_of_failed_bystander, fault_of_failed_successor
from tests.sim.cluster.snapshot_scene import fault_of_snapshot_deletions
from tests.sim.cluster.spread_scene import fault_of_old_tables
from tests.sim.cluster.spreading import MoveCrashWorld, SpreadWorld
from tests.sim.cluster.world import run_seed
from tests.sim.group.run import GroupRun
from tests.sim.overlaps.story import fault_of_overlaps
from tests.sim.stories.run import fault_of_story

OUTDATED = ("has no attribute", "unexpected keyword argument", "positional argument", "is not defined")
"""What Python says if a mistake itself fails, because the code that it replaces has changed since."""


@dataclass(frozen=True, slots=True)
class Hunt:
    """What became of the search for one mistake."""

    name: str
    budget: int
    fault: str | None
    """What the first seed that sees it says; None when the budget did not suffice."""
    seeds: int
    seconds: float

    @property
    def is_found(self) -> bool:
        """False also if the mistake itself failed: then nothing was tested."""
        return self.fault is not None and not any(words in self.fault for words in OUTDATED)

    def line(self) -> str:
        """For people."""
        said = "NOT FOUND" if self.fault is None else self.fault.rstrip().rpartition("\n")[2][:90]
        if self.fault is not None and not self.is_found:
            said = f"THE MISTAKE NO LONGER FITS THE CODE: {said}"
        return f"{self.name:55} {self.seeds:4} of {self.budget:5} seeds {self.seconds:6.1f} s  {said}"


def hunt(bug: Bug, fault_of: Callable[[int], str | None]) -> Hunt:
    """Play seed after seed with the mistake planted until one of them sees it."""
    began_s = time.monotonic()
    with bug.planted():
        for seed in range(bug.budget):
            fault = fault_of(seed)
            if fault is not None:
                return Hunt(bug.name, bug.budget, fault, seed + 1, time.monotonic() - began_s)
    return Hunt(bug.name, bug.budget, None, bug.budget, time.monotonic() - began_s)


def group_fault(seed: int) -> str | None:
    """What a group seed says; the harness itself may stumble over what a broken core does."""
    try:
        return GroupRun(seed).run().fault
    except (AssertionError, IndexError, KeyError) as error:
        return repr(error)


def cluster_fault(seed: int) -> str | None:
    """What a cluster seed says."""
    return run_seed(str(seed)).fault


def moving_fault(seed: int) -> str | None:
    """What a cluster seed says in which nodes come and go, and slots move."""
    return MovingWorld(f"moves/{seed}").run().fault


def spread_fault(seed: int) -> str | None:
    """What a cluster seed says in which databases are spread."""
    return SpreadWorld(f"spread/{seed}").run().fault


def progress_fault(seed: int) -> str | None:
    """What a cluster seed says in which buckets move while a node stays dead."""
    return MoveCrashWorld(f"progress/{seed}").run().fault


def all_hunts() -> Iterator[partial[Hunt]]:
    """The search for each mistake, those that take longest first."""
    for bug in STORY_BUGS:
        yield partial(hunt, bug, fault_of_story)
    for bug in OVERLAP_BUGS:
        yield partial(hunt, bug, fault_of_overlaps)
    for bug in sorted(CLUSTER_BUGS, key=lambda bug: -bug.budget):
        yield partial(hunt, bug, cluster_fault)
    for bug in PROGRESS_BUGS:
        yield partial(hunt, bug, progress_fault)
    for bug in MOVE_BUGS:
        yield partial(hunt, bug, moving_fault)
    for bug in SPREAD_BUGS:
        yield partial(hunt, bug, spread_fault)
    for bug, fault_of_seed in READ_BUGS:
        yield partial(hunt, bug, fault_of_seed)
    yield partial(hunt, BLOCK_BUG, fault_of_blocks)
    yield partial(hunt, PREPARED_ROW_BUG, partial(fault_of_blocks, as_single_rows=True))
    yield partial(hunt, SNAPSHOT_BUG, fault_of_snapshot_deletions)
    yield partial(hunt, RESTART_BUG, fault_of_restarts)
    yield partial(hunt, DISCARD_BUG, fault_of_discards)
    for bug in JOINING_BUGS:
        yield partial(hunt, bug, fault_of_crowds)
    for bug, fault_of_scene in ROLLBACK_BUGS:
        yield partial(hunt, bug, fault_of_scene)
    for bug in OLD_COPY_BUGS:
        yield partial(hunt, bug, fault_of_lost_writes)
    yield partial(hunt, EXTRA_VOTE_BUG, fault_of_failed_successor)
    yield partial(hunt, MISSING_VOTE_BUG, fault_of_failed_bystander)
    for bug in OLD_TABLE_BUGS:
        yield partial(hunt, bug, fault_of_old_tables)
    for bug, fault_of_scene in HANDOVER_BUGS:
        yield partial(hunt, bug, fault_of_scene)
    for bug, fault_of_scene in ACCESS_BUGS:
        yield partial(hunt, bug, fault_of_scene)
    for bug, fault_of_scene in SLOW_DISK_BUGS:
        yield partial(hunt, bug, fault_of_scene)
    for bug in sorted(GROUP_BUGS, key=lambda bug: -bug.budget):
        yield partial(hunt, bug, group_fault)
