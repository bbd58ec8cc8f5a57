"""Queries of a database with a time to live, without and with a device that keeps its points for ever."""

import time

import numpy as np
import pyarrow as pa

from bench.run import Run
from bench.systems.cluster import Cluster

DAY_MS = 86_400_000
DAYS, TTL_DAYS = 40, 30
ROUNDS = 10


def ttl(run: Run) -> None:
    """The CPU time of queries of 5,000 devices with a TTL, without and with one exception.

    The TTL is 30 days, and the exception keeps its points for ever. A figure is the mean of ten runs.
    """
    devices = run.scaled(5_000, 2)
    # No point is near the TTL's border, so none expires during the run.
    times = time.time_ns() // 1_000_000 - DAY_MS // 2 - DAY_MS * np.arange(DAYS)[::-1]
    names = pa.array([f"d{number}" for number in range(devices)]).take(np.arange(devices).repeat(DAYS))
    table = pa.table({"device": names, "time": np.tile(times, devices), "s0": np.ones(len(names))})
    for cluster in run.clusters:
        for case, kept_days in (("no exception", 0), ("one exception", DAYS - TTL_DAYS)):
            cluster.restart(empty=True)
            cluster.session.insert_table(table, prefix="root.plant")
            cluster.flush()
            if kept_days:
                cluster.session.execute("SET TTL TO root.plant.d0 INF")
            cluster.session.execute(f"SET TTL TO root.plant {TTL_DAYS}d")
            _measure(run, cluster, case, devices, devices * TTL_DAYS + kept_days)


def _measure(run: Run, cluster: Cluster, case: str, devices: int, points: int) -> None:
    queries = {
        "last values": ("SELECT LAST s0 FROM root.plant.**", lambda answer: len(answer) == devices),
        "count of all": ("SELECT count(s0) FROM root.plant.** GROUP BY LEVEL = 1", [[points]]),
    }
    for name, (sql, expected) in queries.items():
        total_ms = sum(cluster.required_query_ms(sql, expected) for _ in range(ROUNDS))
        run.add(f"{name}, {case}, CPU ms", cluster, total_ms / ROUNDS)
