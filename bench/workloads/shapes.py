"""The memory of nodes on machines with 2 GB, for data of unusual shapes."""

from collections.abc import Iterator, Mapping
from concurrent.futures import Executor, Future, ProcessPoolExecutor
from contextlib import suppress
from functools import partial
from itertools import zip_longest
from multiprocessing import get_context
from pathlib import Path

import psutil

from bench.run import Run
from bench.shapes.data import DATABASE, SHAPES, Shape
from bench.shapes.life import Cost, Life
from bench.shapes.memory_watch import repeating
from bench.shapes.small_cluster import PARTITION_CELLS, SmallCluster, count_in_log
from bench.shapes.small_node import anonymous_mb
from bench.systems.cluster import TIMEOUT_MS, Cluster, EarlierRelease
from bench.workloads.spread import remove_node, settle
from iotdb_cluster.client.session import Session

SIZES = {"usual": 1, "tenfold": 10}
GROWTH_MAX = 1.3
NOISE_MB = 32
"""The allocator alone makes the peaks of equal work differ by so much."""
NOISE_S = 1
PARTITION_SHARE = 0.6
"""A partition has at most so much of a history. In a plant, the other series would fill it, and have it ordered."""
LIVES_AT_ONCE = 2
"""Each has its own nodes, and keeps about one core busy."""
JOB_KINDS = ("flushes", "merges", "ordering", "summaries", "splits")
KILL_MB = 1_536

Costs = Mapping[str, Cost | None]


def shapes(run: Run) -> None:
    """Memory and CPU time of all work that holds rows, for seven shapes at a usual size and at ten times that.

    `--only "json usual"` chooses one run. Two runs go on at a time, and all take half an hour on two slow cores. The
    nodes have the defaults and the reserve of a machine with 2 GB (`bench/shapes/small_node.py`). Their jobs run one at
    a time, and without pauses. A short history gets shorter partitions, so that it is ordered.

    A figure is the greatest growth of a node's anonymous memory, or the whole peak of a command, in samples 25 ms
    apart. Read caches that fill meanwhile count, too, and so does a long write during which a job begins. A continuous
    query and each command but `backup` are stopped after three times `--seconds`. They then have no CPU time, and their
    later peaks are missed.

    A line `GROWS` marks work whose memory, or CPU time per point, is more than 1.3 times as large with the longer
    history. Work also gets that mark if the usual history fills neither its buffers nor the read cache. To tell that
    from growth without a bound, repeat the run with `--scale 3`.
    """
    for like in run.clusters:
        like.stop()
        with ProcessPoolExecutor(LIVES_AT_ONCE, get_context("spawn")) as processes:
            lives = {shape: _begin_lives(processes, run, like, shape) for shape in SHAPES}
            for shape, by_size in lives.items():
                name = f"{like.name}, {shape.name}" if isinstance(like, EarlierRelease) else shape.name
                costs = {size: life.result() for size, life in by_size.items()}
                for size, own in costs.items():
                    _keep(run, name, size, own, points=_steps_of(run, shape, size) * shape.series)
                if len(costs) == len(SIZES):
                    _mark_growth(name, *costs.values())


def _steps_of(run: Run, shape: Shape, size: str) -> int:
    return SIZES[size] * run.scaled(shape.usual_steps, least=8)


def _begin_lives(processes: Executor, run: Run, like: Cluster, shape: Shape) -> dict[str, Future[Costs]]:
    live = partial(_live, shape, like.source_directory, 3 * run.seconds)
    return {
        size: processes.submit(live, like.directory.with_name(f"{shape.name}-{size}"), _steps_of(run, shape, size))
        for size in SIZES
        if run.only in f"{shape.name} {size}"
    }


def _live(shape: Shape, source: Path, command_s: float, directory: Path, steps: int) -> Costs:
    partition_cells = min(PARTITION_CELLS, round(PARTITION_SHARE * steps * shape.series * shape.point_cells))
    with (
        SmallCluster(directory / "measured", source, 1, partition_cells).running(records_jobs=True) as cluster,
        SmallCluster(directory / "receiver", source, 1).running() as other,
    ):
        life = Life(directory.name, cluster, other, shape, steps, command_s)
        life.play()
    return life.costs


def _keep(run: Run, name: str, size: str, costs: Costs, points: int) -> None:
    for work, cost in costs.items():
        run.keep(f"{name}: {work}", f"{size}, MB", None if cost is None else cost.memory_mb)
        if cost is not None and cost.cpu_s is not None:
            run.keep(f"{name}: {work}", f"{size}, CPU ns a point", 1e9 * cost.cpu_s / points)
    for row, kinds in {"any job": JOB_KINDS, "any query": [work for work in costs if work.startswith("query")]}.items():
        own = [costs[work] for work in kinds if work in costs]
        run.keep(f"{name}: {row}", f"{size}, MB", None if None in own else max(cost.memory_mb for cost in own))


def _mark_growth(name: str, usual: Costs, tenfold: Costs) -> None:
    for work, before in usual.items():
        after = tenfold.get(work)
        if before is None or after is None:
            continue
        if after.memory_mb > max(GROWTH_MAX * before.memory_mb, before.memory_mb + NOISE_MB):
            print(f"GROWS: {name}: {work}: from {before.memory_mb:.0f} to {after.memory_mb:.0f} MB")
        if before.cpu_s and after.cpu_s and after.cpu_s > max(NOISE_S, GROWTH_MAX * SIZES["tenfold"] * before.cpu_s):
            print(f"GROWS: {name}: {work}: from {before.cpu_s:.1f} to {after.cpu_s:.1f} CPU s")


class _Killer:
    """Stands for the kernel: it kills a node whose processes together pass `KILL_MB`."""

    def __init__(self, cluster: SmallCluster) -> None:
        self._cluster = cluster
        self._children: dict[int, list[int]] = {}
        self.peak_mb = 0.0

    def look(self) -> None:
        for pid in self._cluster.pids:
            used_mb = sum(map(anonymous_mb, [pid, *self._children_of(pid)]))
            self.peak_mb = max(self.peak_mb, used_mb)
            if used_mb > KILL_MB:
                with suppress(psutil.NoSuchProcess):
                    psutil.Process(pid).kill()
                raise AssertionError(f"a node was killed at {used_mb:.0f} MB")

    def _children_of(self, pid: int) -> list[int]:
        """Find the gateway of a node. That visits all processes, so it ends once the gateway has started."""
        if not self._children.get(pid):
            with suppress(psutil.NoSuchProcess):
                self._children[pid] = [child.pid for child in psutil.Process(pid).children()]
        return self._children.get(pid, [])


def small_machines(run: Run) -> None:
    """Three nodes take all shapes into one database, order it, serve a backup, and change. None may pass 1.5 GB.

    They get twice the usual history of `shapes`, with usual partitions and concurrent jobs. The run also fails if a job
    gives way, or if a point differs on any node.
    """
    steps = {shape: run.scaled(2 * shape.usual_steps, least=8) for shape in SHAPES}
    for like in run.clusters:
        like.stop()
        cluster = SmallCluster(like.directory.with_name("small"), like.source_directory, 3)
        with cluster.running(with_gateways=True):
            killer = _Killer(cluster)
            with repeating(killer.look, 0.05):
                for stage in _stages(cluster, steps):
                    run.add(f"{stage}, peak of a node with its gateway, MB", like, killer.peak_mb)
                    killer.peak_mb = 0


def _stages(cluster: SmallCluster, steps: Mapping[Shape, int]) -> Iterator[str]:
    """Yield the name of each stage at its end."""
    header = cluster.leader_of(DATABASE.removeprefix("root."))
    with Session([(header.ip, header.client_port)], timeout_ms=TIMEOUT_MS, repeatable=True, dialect="2020") as session:
        # The shapes take turns, so they share flushes and merges.
        for _ in zip_longest(*[shape.write(session, range(count)) for shape, count in steps.items()]):
            pass
    cluster.wait_until_idle()
    cluster.flush()
    yield "writes and merges"

    cluster.order_history()
    for node in cluster.local.nodes:
        assert count_in_log(node, "span_ordered"), f"{node.name} has ordered nothing"
    yield "ordering"

    cluster.run_command("backup", "backup")
    yield "a backup"

    cluster.add_node()
    settle(cluster)
    yield "addNode"

    all_nodes = list(cluster.local.nodes)
    remove_node(cluster, header)
    settle(cluster)
    yield "removeNode"

    for node in cluster.local.nodes:
        with Session([(node.ip, node.client_port)], timeout_ms=TIMEOUT_MS, dialect="2020") as session:
            for shape, count in steps.items():
                shape.check(session, count)
    yield "reading every point from each node"

    for node in all_nodes:
        assert not count_in_log(node, "job_paused"), f"a job of {node.name} has given way"
