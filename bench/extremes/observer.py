"""Watches nodes during a request: their memory, their CPU time, and how long small writers wait.

The observer has a process of its own, so that a client which encodes a large request does not delay it.
"""

import multiprocessing
import os
import shutil
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from multiprocessing.connection import Connection
from pathlib import Path
from unittest.mock import patch

import psutil

from bench.shapes.memory_watch import SAMPLE_S, repeating
from bench.shapes.small_node import MACHINE_MB, OTHERS_MB
from bench.systems.system import process_cpu_s
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.schema import DataType
from tests.extremes.clients import Ending, Request, Target, http_post, outcome_of, thrift_call
from tests.nodes.current_client import IDL, packed_value

MEMORY_CAP_MB = 2_500
CPU_CAP_S = 150
"""Beyond either cap, the observer kills the nodes and the commands."""
SMALL_DATABASE = "small"
_LISTING_S = 0.3
_WRITE_PAUSE_S = 0.1


@dataclass(frozen=True)
class Machine:
    """Stands for a machine with 2 GB, whose free memory follows what the observed processes take."""

    directory: Path

    @contextmanager
    def installed(self) -> Iterator[None]:
        """Let all programs that start in this context see the machine."""
        (self.directory / "proc").mkdir(parents=True, exist_ok=True)
        shutil.copy(Path(__file__).with_name("small_machine.py"), self.directory / "sitecustomize.py")
        self.set_used(0)
        with patch.dict(os.environ, PYTHONPATH=os.pathsep.join([str(self.directory), str(Path(__file__).parents[2])])):
            yield

    def set_used(self, used_mb: float) -> None:
        available_kb = 1024 * max(0, round(MACHINE_MB - OTHERS_MB - used_mb))
        new = self.directory / "meminfo"
        new.write_text(f"MemTotal: {1024 * MACHINE_MB} kB\nMemAvailable: {available_kb} kB\n")
        new.replace(self.directory / "proc/meminfo")


@dataclass
class Observation:
    peak_mb: float = 0
    """The resident memory of a node with its children, and of the commands. Of several nodes, the largest counts."""
    cpu_s: float = 0
    """The CPU time of the busiest node with its children, and of the commands."""
    stall_s: float = 0
    """The most CPU time that the first node or its gateway has used during one small write."""
    problem: str = ""
    """A cap that was reached, or the failure of a small write."""


class Watch:
    """One observation. Every child of the benchmark that is neither a node nor the observer's is a command."""

    def __init__(
        self, benchmark: psutil.Process, machine: Machine, node_pids: Sequence[int], other_pids: Sequence[int]
    ) -> None:
        self.seen = Observation()
        self._benchmark = benchmark
        """The only process whose children may be killed. If it dies, the observer's new parent is a stranger."""
        self._machine = machine
        self._node_pids = node_pids
        self._other_pids = other_pids
        self._trees: dict[int, list[psutil.Process]] = {}
        """The processes below each child of the benchmark, beginning with that child."""
        self._cpu_s: dict[int, dict[int, float]] = {}
        self._listed_at_s = 0.0
        self._cpu_before_s: dict[int, float] = {}
        self.sample()
        self._cpu_before_s = {pid: used for tree in self._cpu_s.values() for pid, used in tree.items()}
        self.seen = Observation()

    def sample(self) -> None:
        if time.monotonic() > self._listed_at_s + _LISTING_S:
            self._list_processes()
        resident_mb, anonymous_mb = dict.fromkeys(self._trees, 0.0), dict.fromkeys(self._trees, 0.0)
        for top, processes in self._trees.items():
            for process in processes:
                with suppress(psutil.NoSuchProcess, OSError):
                    memory = process.memory_info()
                    resident_mb[top] += memory.rss / MIB
                    anonymous_mb[top] += (memory.rss - memory.shared) / MIB
                    used_s = process_cpu_s(process.pid) - self._cpu_before_s.get(process.pid, 0)
                    self._cpu_s.setdefault(top, {})[process.pid] = used_s
        self._machine.set_used(self._on_one_machine(anonymous_mb))
        self.seen.peak_mb = max(self.seen.peak_mb, self._on_one_machine(resident_mb))
        self.seen.cpu_s = self._on_one_machine({top: sum(tree.values()) for top, tree in self._cpu_s.items()})

    def enforce_caps(self) -> None:
        self.sample()
        if self.seen.peak_mb > MEMORY_CAP_MB or self.seen.cpu_s > CPU_CAP_S:
            self.seen.problem = "stopped at the cap"
            for process in (process for processes in self._trees.values() for process in processes):
                with suppress(psutil.NoSuchProcess):
                    process.kill()

    def _list_processes(self) -> None:
        trees = {}
        for child in self._benchmark.children():
            if child.pid not in (os.getpid(), *self._other_pids):
                with suppress(psutil.NoSuchProcess):
                    trees[child.pid] = [child, *child.children(recursive=True)]
        self._trees, self._listed_at_s = trees, time.monotonic()

    def _on_one_machine(self, amounts: dict[int, float]) -> float:
        of_nodes = [amount for pid, amount in amounts.items() if pid in self._node_pids]
        return max(of_nodes, default=0) + sum(amounts.values()) - sum(of_nodes)

    def writer(self, request: Request, target: Target, *, uses_gateway: bool) -> Callable[[], None]:
        """Return a function that makes one small write, and notes its wait."""
        node, *children = self._trees[self._node_pids[0]]
        pids = [node.pid, *[each.pid for each in children if uses_gateway and _is_gateway(each)]]

        def write() -> None:
            try:
                before = list(map(process_cpu_s, pids))
                outcome = outcome_of(request, target)
                waited_s = max(process_cpu_s(pid) - used_s for pid, used_s in zip(pids, before, strict=True))
            except OSError:
                self.seen.problem = self.seen.problem or "a process has exited"
                return
            self.seen.stall_s = max(self.seen.stall_s, waited_s)
            if outcome.ending is not Ending.FINISHED:
                self.seen.problem = self.seen.problem or f"a small write has failed: {outcome.message}"

        return write


def _is_gateway(process: psutil.Process) -> bool:
    try:
        return "iotdb_cluster.apps.gateway" in process.cmdline()
    except psutil.NoSuchProcess:  # The process for standard SQL exits when it is idle.
        return False


def small_writes() -> tuple[Request, Request]:
    """Return a write of one value for the client port, and one for the gateway."""
    value = packed_value(DataType.DOUBLE, 1.5)
    row = IDL.TSInsertRecordReq(0, f"root.{SMALL_DATABASE}.row", ["v"], value, time.time_ns() // 10**6)
    return thrift_call("insertRecord", row), http_post(f"/write?db={SMALL_DATABASE}", b"line v=1.5")


def _serve(orders: Connection, machine: Machine, benchmark_pid: int) -> None:
    benchmark = psutil.Process(benchmark_pid)
    while order := orders.recv():
        node_pids, other_pids, target = order
        watch = Watch(benchmark, machine, node_pids, other_pids)
        with ExitStack() as running:
            running.enter_context(repeating(watch.enforce_caps, SAMPLE_S))
            if target is not None:
                row, line = small_writes()
                running.enter_context(repeating(watch.writer(row, target, uses_gateway=False), _WRITE_PAUSE_S))
                running.enter_context(repeating(watch.writer(line, target, uses_gateway=True), _WRITE_PAUSE_S))
            orders.send("watching")
            orders.recv()
        watch.sample()
        orders.send(watch.seen)


class Observer:
    """The handle of the observing process. Call `close` at the end."""

    def __init__(self, machine: Machine) -> None:
        spawning = multiprocessing.get_context("spawn")
        self._orders, other_end = spawning.Pipe()
        self._process = spawning.Process(target=_serve, args=(other_end, machine, os.getpid()), daemon=True)
        self._process.start()
        other_end.close()

    def begin(self, node_pids: Sequence[int], other_pids: Sequence[int], target: Target | None) -> None:
        """Begin to watch the nodes and any commands, but not `other_pids`. The small writes go to `target`, if any."""
        self._orders.send((node_pids, other_pids, target))
        self._orders.recv()

    def end(self) -> Observation:
        self._orders.send("end")
        return self._orders.recv()

    def close(self) -> None:
        self._process.kill()
        self._process.join()
