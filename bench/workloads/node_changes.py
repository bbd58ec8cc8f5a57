"""What adding and removing a node cost in bytes and in pauses of writes, with a short and a long history."""

import itertools
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress
from functools import partial
from typing import NamedTuple

import numpy as np
import psutil
import pyarrow as pa

from bench import writers
from bench.load import Load
from bench.run import Run
from bench.systems.cluster import TIMEOUT_MS, Cluster
from bench.workloads.spread import PAUSE_S, remove_node, settle
from iotdb_cluster.cli.local.cluster import LocalNode
from iotdb_cluster.client.session import Session

DEVICES, FIELDS, ROWS = 500, 10, 60
"""The size of one request. Its values are random, so it takes 2.4 MB in files."""
REQUESTS = 850
HISTORY_FACTOR = 10
SAMPLE_S = 0.2


class _Cost(NamedTuple):
    written_bytes: int
    """By all nodes together."""
    longest_wait_s: float


def changes(run: Run) -> None:
    """A node joins and one leaves, with a whole and then a spread database of 200 MB and of 2 GB, beside a writer."""
    long_count = run.scaled(REQUESTS, least=HISTORY_FACTOR)
    for cluster in run.clusters:
        short_s = _with_history(run, cluster, "short history", long_count // HISTORY_FACTOR)
        long_s = _with_history(run, cluster, "long history", long_count)
        run.add("a move's pause of writes, with ten times the history", cluster, long_s / short_s)


def _with_history(run: Run, cluster: Cluster, name: str, requests: int) -> float:
    """Add the figures of one history. Return the longest wait of a write while the whole database moves."""
    cluster.restart(empty=True)
    header = cluster.leader_of("plant")
    _write_history(cluster, requests)
    data_bytes = _data_bytes(header)
    run.add(f"{name}, MB", cluster, data_bytes / 1e6)

    def measure(case: str, begin: Callable[[], object], against_bytes: int = data_bytes) -> _Cost:
        cost = _cost_of(cluster, begin)
        run.add(f"{name}, {case}", cluster, cost.written_bytes / against_bytes)
        return cost

    measure("whole, written for a fourth node, against the database", partial(_add_node, cluster))
    whole = measure("whole, written for a removal, against the database", partial(remove_node, cluster, header))
    run.add(f"{name}, whole, longest wait of a write in that removal, s", cluster, whole.longest_wait_s)

    _cost_of(cluster, partial(_add_node, cluster))
    spread = partial(cluster.session.execute, "ALTER DATABASE root.plant WITH DATA_REGION_GROUP_NUM=AUTO")
    measure("written to spread it over four nodes, against the database", spread)
    leaving = cluster.local.nodes[-1]
    removal = partial(remove_node, cluster, leaving)
    measure("spread, written for a removal, against the data of the node that leaves", removal, _data_bytes(leaving))

    cluster.query_ms("SELECT count(s0) FROM root.plant.line.* GROUP BY LEVEL = 1", [requests * DEVICES * ROWS])
    return whole.longest_wait_s


def _write_history(cluster: Cluster, requests: int) -> None:
    random = np.random.default_rng(0)
    devices = pa.array([f"d{number:03}" for number in range(DEVICES)]).take(np.repeat(np.arange(DEVICES), ROWS))
    for number in range(requests):
        times = writers.BEGIN_MS + 1_000 * np.tile(number * ROWS + np.arange(ROWS), DEVICES)
        values = {f"s{field}": random.normal(20, 5, len(times)) for field in range(FIELDS)}
        cluster.session.insert_table(pa.table({"device": devices, "time": times, **values}), prefix="root.plant.line")
    cluster.flush()


def _add_node(cluster: Cluster) -> None:
    cluster.local.add_node()
    cluster.local.wait_until_ready()


def _cost_of(cluster: Cluster, begin: Callable[[], object]) -> _Cost:
    """The cost of a change, with the compactions after it. A node that leaves can be asked only until it exits."""
    before = _written_bytes(cluster)
    written = dict(before)

    def change() -> None:
        begin()
        settle(cluster)

    ports = [(node.ip, node.client_port) for node in cluster.local.nodes]
    with Load([partial(_paced_rows, ports)]) as load, load.burst() as during, ThreadPoolExecutor(1) as thread:
        changing = thread.submit(change)
        while wait([changing], SAMPLE_S).not_done:
            written |= _written_bytes(cluster)
        changing.result()
    cluster.wait_until_idle()
    written |= _written_bytes(cluster)
    return _Cost(sum(written.values()) - sum(before.values()), float(during.waits_s.max()) - PAUSE_S)


def _written_bytes(cluster: Cluster) -> dict[int, int]:
    """What each running node has written to files, by its process id."""
    written = {}
    for pid in filter(None, [node.pid for node in list(cluster.local.nodes)]):
        with suppress(psutil.Error):
            written[pid] = psutil.Process(pid).io_counters().write_chars
    return written


def _paced_rows(nodes: list[tuple[str, int]]) -> Iterator[None]:
    """Each request has a row for 40 devices, so that every move meets it."""
    with Session(nodes, timeout_ms=TIMEOUT_MS, repeatable=True) as session:
        for time_ms in itertools.count(time.time_ns() // 1_000_000):
            session.insert_rows([(f"root.plant.probes.p{number}", time_ms, ["s0"], [1.5]) for number in range(40)])
            time.sleep(PAUSE_S)
            yield


def _data_bytes(node: LocalNode) -> int:
    return sum(file.stat().st_size for file in node.directory.glob("data/*/root.plant/*"))
