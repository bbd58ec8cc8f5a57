"""Takes one shape through all work that holds rows, and measures each kind of work."""

import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import pairwise
from math import inf
from typing import NamedTuple

from bench.shapes.data import DATABASE, Shape
from bench.shapes.memory_watch import SAMPLE_S, MemoryWatch, repeating
from bench.shapes.small_cluster import LONGEST_S, SmallCluster, count_in_log
from bench.shapes.small_node import anonymous_mb
from bench.systems.system import process_cpu_s, wait_for
from bench.workloads.spread import settle
from iotdb_cluster.errors import RequestError

FLUSHED_SHARES = (0.625, 0.75, 0.875, 1)
"""The load is flushed after these parts. So even a short history fills the memory once, and is merged."""

_AFTER_HISTORY = "2025"


class Cost(NamedTuple):
    memory_mb: float
    """The greatest growth of a node, or the whole peak of a command."""
    cpu_s: float | None
    """None if the work was stopped before its end."""


class Life:
    """`costs` has the results by kind of work, and None for work that was refused."""

    def __init__(
        self, name: str, cluster: SmallCluster, other: SmallCluster, shape: Shape, steps: int, command_s: float
    ) -> None:
        """`other` receives the pipe and the restore. They and some other work are stopped after `command_s`."""
        self._name = name
        self._cluster = cluster
        self._other = other
        self._shape = shape
        self._steps = steps
        self._command_s = command_s
        self._watch = MemoryWatch(lambda: cluster.pids + other.pids)
        self._idle_mb = anonymous_mb(cluster.pids[0])
        self._stopped: set[str] = set()
        self.costs: dict[str, Cost | None] = {}

    def play(self) -> None:
        with repeating(self._watch.sample, SAMPLE_S):
            self._load()
            self._cluster.order_history()
            self._note_jobs("flushes", "merges", "ordering", "summaries")
            self._query()
            self._compute_continuous_query()
            self._run_commands()
            self._spread()
            self._copy_and_repair()
            with self._measured("query: all points by a scan"):
                self._shape.check(self._cluster.session, self._steps)

    # -- the work

    def _load(self) -> None:
        cluster = self._cluster
        borders = [round(share * self._steps) for share in (0, *FLUSHED_SHARES)]
        with self._measured("the load with its jobs"):
            for first, end in pairwise(borders):
                for _ in self._shape.write(cluster.session, range(first, end)):
                    cluster.wait_for_jobs()
                cluster.session.execute("FLUSH")
                cluster.wait_for_jobs()
            cluster.wait_until_idle()

    def _query(self) -> None:
        shape = self._shape
        everything = f"FROM {shape.path}.**"
        middle = self._steps // 2
        one_step = f"time >= {shape.time_of(middle)} AND time < {shape.time_of(middle + 1)}"
        rows_a_step = shape.measurements if shape.is_sparse else 1
        ten = min(10, self._steps * rows_a_step)
        queries = {
            "first ten rows": (f"SELECT * {everything} LIMIT 10", ten),
            "last ten rows": (f"SELECT * {everything} ORDER BY time DESC LIMIT 10", ten),
            "a past moment": (f"SELECT * {everything} WHERE {one_step} ALIGN BY DEVICE", shape.devices * rows_a_step),
            "last values": (f"SELECT LAST * {everything} WHERE time <= {shape.time_of(middle + 1)}", shape.series),
            "aggregates": (f"SELECT count(*), last_value(*) {everything} ALIGN BY DEVICE", shape.devices),
            "one whole series": (f"SELECT s0 FROM {shape.path}.d0", self._steps),
        }
        for name, (sql, expected_rows) in queries.items():
            with self._measured(f"query: {name}"), self._cluster.session.query(sql) as result:
                rows = sum(map(len, result.pages()))
                assert expected_rows == rows, f"{sql} gave {rows} rows"

    def _compute_continuous_query(self) -> None:
        session = self._cluster.session
        select = f"SELECT last_value(**) INTO root.daily.::(::) FROM {DATABASE} GROUP BY(1d)"

        ends_at_s = time.monotonic() + self._command_s

        def computed_until() -> str:
            (row,) = session.query("SHOW CQS").to_arrow().to_pylist()
            if row["LastError"]:
                raise RequestError(row["LastError"])
            return row["ComputedUntil"] or ""

        def has_run_long_enough() -> bool:
            if computed_until() >= _AFTER_HISTORY:
                return True
            return time.monotonic() >= ends_at_s and bool(list(session.query("SHOW DEVICES root.daily.** LIMIT 1")))

        session.execute("CREATE DATABASE root.daily")
        with self._measured("continuous query"):
            session.execute(f"CREATE CQ daily BEGIN {select} END")
            wait_for(has_run_long_enough, "the continuous query has results", LONGEST_S)
            if computed_until() < _AFTER_HISTORY:
                self._stopped.add("continuous query")
        session.execute("DROP CQ daily")
        session.execute("DELETE DATABASE root.daily")

    def _run_commands(self) -> None:
        cluster, other = self._cluster, self._other
        self._run(cluster, inf, "backup", "backup")
        self._run(cluster, self._command_s, "publish", "published")
        self._run(cluster, self._command_s, "export", f"SELECT * FROM {DATABASE}.** ALIGN BY DEVICE", "all.parquet")
        self._run(other, self._command_s, "restore", str(cluster.directory / "backup"), f"--database={DATABASE}")
        target = (f"--to={other.address}", "--as=root.piped")
        self._run(cluster, self._command_s, "pipe", "all", f"--database={DATABASE}", *target, "--once")
        other.local.kill(other.local.nodes[0])

    def _spread(self) -> None:
        cluster = self._cluster
        cluster.add_node()
        settle(cluster)
        if self._shape.devices > 1:
            cluster.session.execute(f"ALTER DATABASE {DATABASE} WITH DATA_REGION_GROUP_NUM=2")
            settle(cluster)
            self._note_jobs("splits")

    def _copy_and_repair(self) -> None:
        cluster = self._cluster
        with self._measured("copy to a new replica"):
            cluster.run_command("replicas", "2")
            cluster.flush()
        node = cluster.local.nodes[1]
        with self._measured("checks and a repair"):
            cluster.local.kill(node)
            max(node.directory.glob(f"data/*/{DATABASE}/*.parquet"), key=lambda path: path.stat().st_size).unlink()
            # Without these caches, the node decodes all its files.
            for cache in node.directory.glob("data/*/checksums"):
                cache.unlink()
            cluster.start_node(node)
            wait_for(lambda: count_in_log(node, "data_group_repaired"), "the file is repaired", LONGEST_S)
            cluster.wait_until_idle()

    # -- measuring

    @contextmanager
    def _measured(self, work: str, cluster: SmallCluster | None = None) -> Iterator[None]:
        """Note what the nodes spend meanwhile. One that starts meanwhile is compared with an empty node."""
        cluster = cluster or self._cluster
        cluster.return_freed_memory()
        before_mb = {pid: anonymous_mb(pid) for pid in cluster.pids}
        before_s = {pid: process_cpu_s(pid) for pid in cluster.pids}
        from_s = time.monotonic()
        try:
            yield
        except RequestError as refusal:
            print(f"{self._name}: {work}: {refusal}", file=sys.stderr)
            self.costs[work] = None
            return
        growth_mb = max(self._watch.growth_mb(pid, before_mb.get(pid, self._idle_mb), from_s) for pid in cluster.pids)
        self._note(work, Cost(growth_mb, sum(process_cpu_s(pid) - before_s.get(pid, 0) for pid in cluster.pids)))

    def _run(self, cluster: SmallCluster, most_s: float, *words: str) -> None:
        in_node = f"{words[0]}, in the node"
        in_command = f"{words[0]}, the command"
        ends_at_s = time.monotonic() + most_s
        peak_mb = 0.0
        cpu_s = 0.0
        with self._measured(in_node, cluster), cluster.command(*words) as command:
            while command.poll() is None and time.monotonic() < ends_at_s:
                peak_mb = max(peak_mb, anonymous_mb(command.pid))
                cpu_s = process_cpu_s(command.pid)
                time.sleep(SAMPLE_S)
            status = command.poll()
            command.kill()
            if status:
                raise RequestError(f"it has exited with status {status}")
            if status is None:
                self._stopped |= {in_node, in_command}
            self._note(in_command, Cost(peak_mb, cpu_s))

    def _note_jobs(self, *kinds: str) -> None:
        """A job includes its proof. A kind that has not run gets no figure."""
        for kind in kinds:
            jobs = [job for job in self._cluster.recorded_jobs() if job["kind"] == kind]
            growths_mb = [self._watch.growth_mb(it["pid"], it["before_mb"], it["from_s"], it["to_s"]) for it in jobs]
            if jobs:
                self._note(kind, Cost(max(growths_mb), sum(job["cpu_s"] for job in jobs)))

    def _note(self, work: str, cost: Cost) -> None:
        if work in self._stopped:
            cost = cost._replace(cpu_s=None)
        self.costs[work] = cost
        spent = "stopped" if cost.cpu_s is None else f"{cost.cpu_s:.1f} CPU s"
        print(f"{self._name}: {work}: {cost.memory_mb:.0f} MB, {spent}", file=sys.stderr, flush=True)
