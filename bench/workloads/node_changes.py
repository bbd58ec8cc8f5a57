"""What adding and removing a node cost in bytes and in pauses of writes, with a short and a long history."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress
from functools import partial
from typing import NamedTuple

import psutil

from bench.load import Load
from bench.run import Run
from bench.systems.cluster import Cluster
from bench.workloads.random_history import (
    COUNT,
    DEVICES,
    HISTORY_FACTOR,
    PAUSE_S,
    REQUESTS,
    ROWS,
    data_bytes,
    paced_rows,
    write_history,
)
from bench.workloads.spread import remove_node, settle
from iotdb_cluster.types.helpers.sizes import MIB

PROBES = 40
"""Each request of the writer has a row for so many devices, so that every move meets it."""
SAMPLE_S = 0.2


class _Cost(NamedTuple):
    written_bytes: int
    """By all nodes together."""
    longest_wait_s: float


def changes(run: Run) -> None:
    """A node joins and one leaves, with a whole and then a spread database of 200 MB and of 2 GB, beside a writer.

    Three nodes get random values from 500 devices. A fourth node joins, and the header of the database is removed. Then
    another node joins, the database is spread, and that node is removed. The figures are the bytes that all nodes write
    for each change, with the compactions after it, and the longest wait of a write.

    The partition that is being filled is merged once more after a removal. So the figure for a spread database needs
    many partitions, which a small `--scale` does not give. A new node gets a random place on the ring, so it may or may
    not join the group of a whole database.
    """
    long_count = run.scaled(REQUESTS, least=HISTORY_FACTOR)
    for cluster in run.clusters:
        short_s = _with_history(run, cluster, "short history", long_count // HISTORY_FACTOR)
        long_s = _with_history(run, cluster, "long history", long_count)
        run.add("a move's pause of writes, with ten times the history", cluster, long_s / short_s)


def _with_history(run: Run, cluster: Cluster, name: str, requests: int) -> float:
    """Add the figures of one history. Return the longest wait of a write while the whole database moves."""
    cluster.restart(empty=True)
    header = cluster.leader_of("plant")
    write_history(cluster, range(requests))
    database_bytes = data_bytes(header)
    run.add(f"{name}, MB", cluster, database_bytes / MIB)

    def measure(case: str, begin: Callable[[], object], against_bytes: int = database_bytes) -> _Cost:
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
    measure("spread, written for a removal, against the data of the node that leaves", removal, data_bytes(leaving))

    cluster.query_ms(COUNT, [requests * DEVICES * ROWS])
    return whole.longest_wait_s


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

    writer = partial(paced_rows, [(node.ip, node.client_port) for node in cluster.local.nodes], PROBES)
    with Load([writer]) as load, load.burst() as during, ThreadPoolExecutor(1) as thread:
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
