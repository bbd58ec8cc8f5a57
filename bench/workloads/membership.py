"""What writers notice when a node dies or joins."""

import itertools
import statistics
import time
from collections.abc import Iterator, Sequence
from functools import partial

import numpy as np

from bench import writers
from bench.load import Load
from bench.run import Run
from bench.systems.cluster import Cluster
from bench.systems.system import Protocol, wait_for
from iotdb_cluster.client.session import Session

DATABASES, CLIENTS = 64, 16


def failover(run: Run) -> None:
    """The cost of an idle cluster, and the time from killing a leader to the next acknowledged write."""
    for cluster in run.clusters:
        cluster.leader_of("failover")
        run.add("idle, % of a core", cluster, cluster.cpu_ms(partial(time.sleep, run.seconds)) / run.seconds / 10)
        run.add("idle, MB of the largest node", cluster, cluster.peak_mb())
        pauses = [_pause_s(cluster) for _ in range(run.scaled(7))]
        run.add("writes pause after the leader is killed, median s", cluster, statistics.median(pauses))
        run.add(f"the longest of {len(pauses)} pauses, s", cluster, max(pauses))


def _pause_s(cluster: Cluster) -> float:
    leader = cluster.leader_of("failover")
    others = [(node.ip, node.client_port) for node in cluster.local.nodes if node is not leader]
    with Load([partial(_patient_rows, others)]) as load, load.burst() as burst:
        time.sleep(0.2)
        cluster.local.kill(leader)
        time.sleep(0.2)  # The burst lasts until the write that waits for the new leader has succeeded.
    cluster.local.start_node(leader)
    cluster.local.wait_until_ready()
    return float(burst.waits_s.max())


def _patient_rows(nodes: Sequence[tuple[str, int]]) -> Iterator[None]:
    with Session(nodes, timeout_ms=60_000, repeatable=True) as session:
        for time_ms in itertools.count(writers.BEGIN_MS):
            yield session.insert_row("root.failover.d", time_ms, ["s0"], [1.5])


def moves(run: Run) -> None:
    """A node joins a cluster with 10 million points, while 16 clients write single rows."""
    rows = run.scaled(10_000_000) // DATABASES // writers.FIELDS
    times, types = writers.BEGIN_MS + writers.STEP_MS * np.arange(rows), ["DOUBLE"] * writers.FIELDS
    for cluster in run.clusters:
        for number in range(DATABASES):
            # Repeated values would take no room in the files that are copied.
            values = np.random.default_rng(number).normal(20, 5, (writers.FIELDS, rows))
            cluster.session.insert_tablet(f"root.b{number}.bulk", writers.NAMES, types, times, list(values))
        names = [f"b{number}" for number in range(CLIENTS)]
        with Load([partial(writers.single_rows, cluster.port(Protocol.V2020, name), name) for name in names]) as load:
            before = load.run(run.seconds)
            with load.burst() as during:
                cluster.local.add_node()
                wait_for(partial(_is_spread, cluster), "the new node has its share")
        cluster.query_ms("SELECT count(s0) FROM root.*.bulk", [rows] * DATABASES)
        run.add("until the new node has its share, s", cluster, during.ended_at_s.max() - during.begun_at_s.min())
        run.add("longest wait of a write, s", cluster, during.waits_s.max())
        run.add("write rate meanwhile, % of the rate before", cluster, 100 * during.per_s / before.per_s)


def _is_spread(cluster: Cluster) -> bool:
    report = cluster.report()
    slots = sorted(report.slots.values())
    return len(slots) == len(cluster.local.nodes) and slots[-1] - slots[0] <= 1 and report.change is None
