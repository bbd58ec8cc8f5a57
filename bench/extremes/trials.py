"""Sends a case's request to real nodes, and judges what it has cost them."""

import itertools
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass

import psutil

from bench.extremes.observer import SMALL_DATABASE, Machine, Observation, Observer, small_writes
from bench.systems.cluster import Cluster
from iotdb_cluster.system.polling import Timeout
from tests.extremes.cases import FACTOR, Case
from tests.extremes.clients import Ending, Outcome, Request, Target, outcome_of, thrift_statement

PEAK_MAX_MB = 1_500
STALL_MAX_S = 0.5
REFUSAL_MAX_S = 10
"""The CPU time within which a request must be refused, unless it has stored series up to their limit by then."""
GROWTH_MAX = 2.5 * FACTOR
"""How much more CPU time ten times the size may take. Sorts, caches and a busy machine explain the excess."""
NOISE_S = 0.15
"""A shorter time is mostly that of the small writers, and says nothing about growth."""
HANDOVERS_MAX_S = 120
ATTEMPTS = 5
"""How often a client sends a request while it is told to try again."""


@dataclass(frozen=True)
class Trial:
    """What one request, or several at once, have cost."""

    outcomes: Sequence[Outcome]
    request: Observation
    flush: Observation
    """The flush of what the requests have written, and the next start if there was one."""
    elections: int

    @property
    def peak_mb(self) -> float:
        return max(self.request.peak_mb, self.flush.peak_mb)

    @property
    def cpu_s(self) -> float:
        return self.request.cpu_s + self.flush.cpu_s

    @property
    def stall_s(self) -> float:
        return max(self.request.stall_s, self.flush.stall_s)

    @property
    def has_finished(self) -> bool:
        return all(outcome.ending is Ending.FINISHED for outcome in self.outcomes)

    def __str__(self) -> str:
        endings = dict.fromkeys(f"{each.ending.value} {each.message[:200].strip()}".strip() for each in self.outcomes)
        figures = f"{self.peak_mb:.0f} MB, CPU {self.request.cpu_s:.1f} + {self.flush.cpu_s:.1f} s"
        return f"{figures}, stall {self.request.stall_s:.2f} and {self.flush.stall_s:.2f} s, {'; '.join(endings)}"

    def faults(self) -> Iterator[str]:
        """Yield each way in which the trial breaks the promise of bounded input."""
        yield from filter(None, {self.request.problem, self.flush.problem})
        if self.peak_mb > PEAK_MAX_MB:
            yield "too much memory"
        if self.stall_s > STALL_MAX_S:
            yield "a small writer has waited too long"
        if self.elections:
            yield f"{self.elections} elections"
        endings = {outcome.ending for outcome in self.outcomes}
        if endings & {Ending.FAILED, Ending.POSTPONED}:
            yield "neither a result nor a clear refusal"
        has_stored = any("series_memory_limit_mb" in outcome.message for outcome in self.outcomes)
        if endings == {Ending.REFUSED} and not has_stored and self.request.cpu_s > REFUSAL_MAX_S * len(self.outcomes):
            yield "a slow refusal"


def grows_too_fast(usual: Trial, tenfold: Trial) -> bool:
    return usual.has_finished and tenfold.cpu_s > GROWTH_MAX * max(usual.cpu_s, NOISE_S)


class Bench:
    """A cluster whose nodes each see a machine with 2 GB. It has no data between two trials."""

    def __init__(self, cluster: Cluster, observer: Observer) -> None:
        self._cluster = cluster
        self._observer = observer
        self._numbers = itertools.count()
        self._other_pids = [child.pid for child in psutil.Process().children() if child.pid not in self._pids]
        self._start(empty=True)

    @property
    def _pids(self) -> list[int]:
        return [node.pid for node in self._cluster.local.nodes]

    @property
    def _target(self) -> Target:
        node = self._cluster.local.nodes[0]
        return Target(node.client_port, node.http_port, node.pg_port, self._cluster.directory)

    def _start(self, *, empty: bool) -> None:
        self._cluster.restart(empty=empty, with_gateways=True)
        for write in small_writes():
            outcome = self._send(write)
            assert outcome.ending is Ending.FINISHED, outcome

    def trial(self, case: Case, size: int, seed: int, *, at_once: int = 1, with_restart: bool = False) -> Trial:
        """Send a request of this size, or several at once, and then flush.

        Queries read the same data, and each write has a database of its own.
        """
        if case.data is None:
            requests = [self._prepare(case, size, seed + number) for number in range(at_once)]
        else:
            requests = at_once * [self._prepare(case, size, seed)]
            # Half of the queries read files.
            if seed % 2:
                self._send(thrift_statement("FLUSH"))
        self._wait_for_headers()
        terms_before = self._terms()
        self._observer.begin(self._pids, self._other_pids, self._target)
        with ThreadPoolExecutor(at_once) as clients:
            outcomes = list(clients.map(self._send, requests))
        during_request = self._observer.end()
        during_flush = self._flush() if self._is_running else Observation()
        elections = self._terms() - terms_before if self._is_running else 0
        if with_restart and self._is_running:
            self._start(empty=False)
            during_flush.peak_mb = max(during_flush.peak_mb, self._cluster.peak_mb() + self._gateway_mb())
        trial = Trial(outcomes, during_request, during_flush, elections)
        if self._is_running and not any(trial.faults()):
            self._drop_databases()
        else:
            self._start(empty=True)
        return trial

    def _prepare(self, case: Case, size: int, seed: int) -> Request:
        return case.prepare(self._target, size, f"db{next(self._numbers)}", seed)

    def _send(self, request: Request) -> Outcome:
        for _ in range(ATTEMPTS):
            outcome = outcome_of(request, self._target)
            if outcome.ending is not Ending.POSTPONED:
                break
        return outcome

    def _flush(self) -> Observation:
        self._observer.begin(self._pids, self._other_pids, self._target)
        outcome = self._send(thrift_statement("FLUSH"))
        seen = self._observer.end()
        if outcome.ending is not Ending.FINISHED:
            seen.problem = seen.problem or f"the flush has failed: {outcome.message}"
        return seen

    @property
    def _is_running(self) -> bool:
        return all(node.is_running for node in self._cluster.local.nodes)

    def _wait_for_headers(self) -> None:
        """Wait until each data group is led by its header. The handovers after a start would count as elections."""
        for _ in Timeout(HANDOVERS_MAX_S).polls(0.2):
            if all(group.header in (None, group.leader) for group in self._cluster.report().groups):
                return
        raise TimeoutError(f"the data groups were not led by their headers within {HANDOVERS_MAX_S} s")

    def _terms(self) -> int:
        return sum(group.term for group in self._cluster.report().groups)

    def _gateway_mb(self) -> float:
        return sum(child.memory_info().rss for child in psutil.Process(self._pids[0]).children()) / 2**20

    def _drop_databases(self) -> None:
        """Keep the processes if that is quick, so that the memory which a trial leaves counts in the next one."""
        databases = set(self._cluster.report().storage_groups) - {f"root.{SMALL_DATABASE}"}
        if len(databases) > 100:
            self._start(empty=True)
            return
        for database in databases:
            self._cluster.session.execute(f"DROP DATABASE {database}")


@contextmanager
def small_bench(cluster: Cluster) -> Iterator[Bench]:
    machine = Machine(cluster.directory.with_name(f"{cluster.directory.name}-machine"))
    with ExitStack() as stack:
        observer = stack.enter_context(closing(Observer(machine)))
        stack.enter_context(machine.installed())
        stack.callback(cluster.stop)
        yield Bench(cluster, observer)
