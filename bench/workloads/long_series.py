"""Queries of long series: at a node without their replica, and for the greatest of very many values."""

from collections.abc import Callable
from functools import partial

import numpy as np

from bench.answers import check
from bench.run import Run
from bench.systems.cluster import Cluster
from bench.writers import BEGIN_MS
from iotdb_cluster.client.session import Session

MINUTE_MS, HOUR_MS, DAY_MS = 60_000, 3_600_000, 86_400_000
DEVICES, SERIES, DAYS = 20, 10, 28
FUNCTIONS: dict[str, Callable[..., np.ndarray]] = {"avg": np.mean, "max_value": np.max, "min_value": np.min}
"""Each round takes another one. A query is repeated, so that both ranges find the same statistics in the caches."""
POINTS, TABLET_ROWS = 18_000_000, 500_000


def remote(run: Run) -> None:
    """Hourly aggregates of 200 series for 27 days and for 28, at a node without their replica, in CPU time of both."""
    values = np.random.default_rng(3).random((run.scaled(DEVICES), SERIES, DAYS * DAY_MS // MINUTE_MS)).round(1)
    times = BEGIN_MS + MINUTE_MS * np.arange(values.shape[2])
    names = [f"s{number}" for number in range(SERIES)]
    for cluster in run.clusters:
        cluster.restart(empty=True, replica_num=1)
        cluster.session.execute("CREATE DATABASE root.plant WITH DATA_REGION_GROUP_NUM=1")
        holder = cluster.leader_of("plant")
        for number, columns in enumerate(values):
            cluster.session.insert_tablet(f"root.plant.d{number:03}", names, ["DOUBLE"] * SERIES, times, list(columns))
        cluster.flush()
        other = next(node for node in cluster.local.nodes if node is not holder)
        with Session([(other.ip, other.client_port)], dialect="current", timeout_ms=600_000) as session:
            shorter_ms, longer_ms = (_hourly_ms(cluster, session, values, days) for days in (DAYS - 1, DAYS))
        run.add(f"{DAYS - 1} days from another node, CPU ms", cluster, shorter_ms)
        run.add(f"{DAYS} days from another node, CPU ms", cluster, longer_ms)
        run.add(f"{DAYS} days against {DAYS - 1}", cluster, longer_ms / shorter_ms)


def _hourly_ms(cluster: Cluster, session: Session, values: np.ndarray, days: int) -> float:
    hours = values.reshape(-1, DAYS * 24, 60)[:, : days * 24]
    times_ms = []
    for name, function in FUNCTIONS.items():
        sql = f"SELECT {name}(*) FROM root.plant.* GROUP BY ([{BEGIN_MS}, {BEGIN_MS + days * DAY_MS}), 1h)"
        session.query(sql).to_arrow()
        before_s = cluster.cpu_s()
        answer = session.query(sql).to_arrow()
        times_ms.append(1000 * (cluster.cpu_s() - before_s))
        check(answer, function(hours, axis=2).T, sql)
    return min(times_ms)


def top(run: Run) -> None:
    """The CPU time of `top_k` for a series of 18 million points, which must fit into memory.

    `query_memory_limit_mb` is 1,024. The first query also meets cold caches.
    """
    values = np.random.default_rng(4).normal(0, 1, run.scaled(POINTS)).round(6)
    times = BEGIN_MS + np.arange(len(values))
    order = np.argsort(-values, kind="stable")
    for cluster in run.clusters:
        cluster.restart(empty=True, query_memory_limit_mb=1_024)
        insert = partial(cluster.session.insert_tablet, "root.rig.shaker", ["g"], ["DOUBLE"])
        for begin in range(0, len(values), TABLET_ROWS):
            insert(times[begin : begin + TABLET_ROWS], [values[begin : begin + TABLET_ROWS]])
        cluster.flush()
        for count in (10, 1_000):
            sql = f"SELECT top_k(g, 'k'='{count}') FROM root.rig.shaker"
            run.add(
                f"`top_k` with k = {count:,}, CPU ms", cluster, cluster.query_ms(sql, values[np.sort(order[:count])])
            )
        deviation_ms = cluster.query_ms("SELECT stddev(g) FROM root.rig.shaker", [values.std(ddof=1)])
        run.add("`stddev` of the same points, CPU ms", cluster, deviation_ms)
