"""The CPU time of small writes and of flushes. Releases take turns often, because they differ little."""

import itertools
from collections.abc import Callable, Iterator
from functools import partial

import numpy as np

from bench import writers
from bench.run import Run
from bench.systems.system import Protocol
from bench.workloads.cardinality import REQUESTS, write_row
from bench.workloads.writes import BATCH, ONE_POINT, RequestSize, check_points, flushed_cpu_s
from bench.writers import BEGIN_MS, ROWS, STEP_MS

TURNS = 40
FLUSHES = 5


def costs(run: Run) -> None:
    """The CPU time of a single row, of `insertRecords` with repeated devices, and of FLUSH.

    With `--beside python:PYTHON`, it compares two interpreters. `PYTHON` belongs to a virtual environment in which the
    project is installed. The two alternate 40 times with the writes, and five times with the flushes. A request
    includes its share of a flush.
    """
    _requests(run, "a single row", writers.single_rows, ONE_POINT, 250)
    _requests(run, "repeated `insertRecords`", partial(writers.records, changing=False), BATCH, 50)
    for name, databases in (("1 database", 1), ("100 databases", 100)):
        if run.only in (case := f"FLUSH, {name}, CPU ms"):
            _flushes(run, case, databases)


def _requests(run: Run, name: str, write: Callable[[int, str], Iterator[None]], size: RequestSize, count: int) -> None:
    """Add the CPU time of a request, with its flush. Each turn has `count` requests. The first turn is not measured."""
    if run.only not in (case := f"{name}, CPU ms"):
        return
    turns, clients = run.scaled(TURNS), {}
    for cluster in run.clusters:
        cluster.restart(empty=True)
        clients[cluster] = write(cluster.port(Protocol.CURRENT, "costs"), "costs")

    def take_turns() -> None:
        for client in clients.values():
            for _ in itertools.islice(client, count):
                pass

    take_turns()
    before_s = {cluster: flushed_cpu_s(cluster) for cluster in clients}
    for _ in range(turns):
        take_turns()
    for cluster in clients:
        run.add(case, cluster, 1000 * (flushed_cpu_s(cluster) - before_s[cluster]) / (turns * count))
    for cluster in clients:
        check_points(cluster, size.points * count * (1 + turns))


def _flushes(run: Run, case: str, databases: int) -> None:
    """Add the mean CPU time of flushing 1,000 devices. Each round has new databases, so that no files are merged."""
    rounds, total_ms = run.scaled(FLUSHES), dict.fromkeys(run.clusters, 0.0)
    for cluster in total_ms:
        cluster.restart(empty=True)
    for number in range(rounds):
        devices = [f"root.r{number}_{device % databases:02}.d{device:03}" for device in range(ROWS)]
        times = [BEGIN_MS + request * STEP_MS for request in range(run.scaled(REQUESTS))]
        sums = {cluster: np.sum([write_row(cluster, devices, time) for time in times], axis=0) for cluster in total_ms}
        for cluster in total_ms:
            total_ms[cluster] += cluster.cpu_ms(partial(cluster.session.execute, "FLUSH"))
        for cluster in total_ms:
            cluster.query_ms("SELECT sum(*) FROM root.*.*", sums[cluster].T[np.argsort(devices)])
            cluster.session.execute("DROP DATABASE root.**")
            cluster.session.execute("FLUSH")
    for cluster, each_ms in total_ms.items():
        run.add(case, cluster, each_ms / rounds)
