"""Many seeds over several processes."""

import gc
import multiprocessing
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC
from functools import partial
from itertools import count, islice
from multiprocessing.connection import Connection, wait
from multiprocessing.process import BaseProcess

from iotdb_cluster.sql.parser.statements import parse
from iotdb_cluster.sql.rules import V2020
from tests.sim.cluster.play import play, world_of
from tests.sim.cluster.world import Result
from tests.sim.group.run import GroupRun, Outcome
from tests.sim.kept_seeds import CLUSTER_SEEDS, GROUP_SEEDS

GROUP_BATCH = 25
"""Group seeds that a process takes at once: each is over in milliseconds."""

LEAST_ACKED = 100
LEAST_READINGS = 50
"""What a cluster seed has to get through on average: without it, nothing could be found."""

REPORT_EVERY = 50
"""A long run says how far it is after so many cluster seeds."""

SHORT_SEED = 3
"""A cluster seed that is over in less than half a second."""

WORLDS = frozenset(world_of(seed) for seed in range(1_000))
"""All worlds in which cluster seeds are played."""


@dataclass(frozen=True, slots=True)
class Job:
    """Seeds for one process: a cluster seed, or several group seeds."""

    is_cluster: bool
    seeds: Sequence[int]


@dataclass(slots=True)
class Totals:
    """What all seeds together came to."""

    clusters: list[Result] = field(default_factory=list)
    groups: list[Outcome] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)

    def take(self, results: list[Result] | list[Outcome]) -> None:
        """Add what a job came to; a failure is told with the command that reproduces it."""
        for result in results:
            if isinstance(result, Result):
                self.clusters.append(result)
                command = f"python -m tests.sim --seed {result.seed}"
                if len(self.clusters) % REPORT_EVERY == 0:
                    print(f"{len(self.clusters)} cluster seeds so far, {len(self.failures)} failed", flush=True)
            else:
                self.groups.append(result)
                command = f"python -m tests.sim --seed g{result.seed}"
            if result.fault is not None:
                self._fail(f"{result.fault}\n  reproduce: {command}")

    def check_any(self) -> None:
        """Fail if no seed was played at all."""
        if not self.clusters and not self.groups:
            self._fail("no seed was played")

    def check_new_seeds(self) -> None:
        """Fail unless each world, and the single group, has played a seed that is not a kept one."""
        played = {world_of(int(r.seed)) for r in self.clusters if int(r.seed) not in CLUSTER_SEEDS}
        if missing := sorted(world.__name__ for world in WORLDS - played):
            self._fail(f"no new seed was played in {', '.join(missing)}: raise --cluster-seeds")
        if all(outcome.seed in GROUP_SEEDS for outcome in self.groups):
            self._fail("no new group seed was played: raise --group-seeds")

    def check_content(self) -> None:
        """Fail when too little came through the faults to say anything. One seed alone may have drawn harder ones."""
        acked, readings = sum(r.acked for r in self.clusters), sum(r.readings for r in self.clusters)
        if acked < LEAST_ACKED * len(self.clusters) or readings < LEAST_READINGS * len(self.clusters):
            self._fail(f"{acked} writes and {readings} readings of {len(self.clusters)} seeds say too little")

    def _fail(self, reason: str) -> None:
        self.failures.append(reason)
        print(f"FAILED: {reason}", flush=True)

    def tell(self, seconds: float) -> None:
        """Print the sums."""
        clusters, groups = self.clusters, self.groups
        print(
            f"{len(clusters)} cluster seeds: {sum(r.operations for r in clusters):,} operations "
            f"({sum(r.acked for r in clusters):,} acknowledged, {sum(r.unknown for r in clusters):,} unknown), "
            f"{sum(r.readings for r in clusters):,} readings, {sum(r.faults for r in clusters):,} faults, "
            f"{sum(r.elections for r in clusters):,} leaders, {sum(r.messages for r in clusters):,} messages, "
            f"{sum(r.virtual_ms for r in clusters) / 3_600_000:.1f} virtual hours"
        )
        print(
            f"{len(groups)} group seeds: {sum(o.operations for o in groups):,} operations, "
            f"{sum(o.faults for o in groups):,} faults, {sum(o.terms for o in groups):,} leaders, "
            f"{sum(o.steps for o in groups):,} steps"
        )
        verdict = f"{len(self.failures)} FAILED" if self.failures else "all held"
        print(f"{verdict} in {seconds:.0f} s")


def run_job(job: Job) -> list[Result] | list[Outcome]:
    """Run in a process of its own."""
    if job.is_cluster:
        gc.disable()  # the process ends with the seed: nobody needs to look for its garbage
        return [play(seed) for seed in job.seeds]
    return [GroupRun(seed).run() for seed in job.seeds]


def new_seeds(first: int, how_many: int, kept: Collection[int]) -> list[int]:
    """So many seeds from `first` on, without the kept ones."""
    return list(islice((seed for seed in count(first) if seed not in kept), how_many))


def jobs_for(clusters: Sequence[int], groups: Sequence[int]) -> Iterator[Job]:
    """Cluster seeds first: they take longest."""
    for seed in clusters:
        yield Job(True, [seed])
    for start in range(0, len(groups), GROUP_BATCH):
        yield Job(False, groups[start : start + GROUP_BATCH])


def cluster_jobs_until(first: int, is_over: Callable[[], bool]) -> Iterator[Job]:
    """Cluster seeds from `first` on. `is_over` is asked whenever a process is free for the next one."""
    for seed in count(first):
        if is_over():
            return
        yield Job(True, [seed])


def run_all(jobs: Iterator[Job], processes: int) -> Totals:
    """Run the jobs, so many at a time."""
    totals = Totals()
    for results in spread((partial(run_job, job) for job in jobs), processes):
        totals.take(results)
    totals.check_any()
    return totals


def spread[T](work: Iterator[Callable[[], T]], processes: int) -> Iterator[T]:
    """What the pieces of work come to, as they are done, each in a process that is a copy of this one.

    Raises `RuntimeError` when one of them dies.
    """
    # Each copy would make the grammar, the codec's methods and the like again at their first use.
    parse("SHOW VERSION", V2020, zone=UTC, now=0)
    play(SHORT_SEED)
    gc.collect()
    gc.freeze()
    context = multiprocessing.get_context("fork")
    running: dict[Connection, BaseProcess] = {}
    while True:
        while len(running) < processes and (piece := next(work, None)) is not None:
            receiver, sender = context.Pipe(duplex=False)
            process = context.Process(target=_send_result, args=(piece, sender))
            process.start()
            sender.close()
            running[receiver] = process
        if not running:
            return
        for ready in wait(list(running)):
            assert isinstance(ready, Connection)
            process = running.pop(ready)
            try:
                result = ready.recv()
            except EOFError:
                process.join()
                raise RuntimeError(f"a process ended with {process.exitcode} and without a result") from None
            process.join()
            ready.close()
            yield result


def _send_result(piece: Callable[[], object], sender: Connection) -> None:
    sender.send(piece())
