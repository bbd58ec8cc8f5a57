"""Queries of a line that has a device for each workpiece. A TTL has removed the points of most of them."""

import statistics
import time
from collections import defaultdict

import numpy as np

from bench.run import Run
from bench.systems.cluster import Cluster
from bench.systems.system import wait_for
from bench.workloads.cardinality import write_row

LIVING = 100
ROUNDS = 7
HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS


def churn(run: Run) -> None:
    """The last hour of 100 devices of 10 series, beside 2,000 and 20,000 devices without points.

    Each run has another time range. A row with "against" divides the time beside 20,000 expired devices by that beside
    2,000. In a first run after a new device, the node lists all devices again.
    """
    counts = run.scaled(2_000, least=10), run.scaled(20_000, least=100)
    for cluster in run.clusters:
        few, many = (_times_ms(run, cluster, count) for count in counts)
        for case in few:
            run.add(f"{case}, beside {counts[1]:,} devices, CPU ms", cluster, many[case])
            run.add(f"{case}, against {counts[0]:,} devices", cluster, many[case] / few[case])


def _times_ms(run: Run, cluster: Cluster, gone_count: int) -> dict[str, float]:
    """The median of each case. A new device makes the node forget all that it knows of a statement."""
    database = f"root.line{gone_count}"
    now_ms = int(1000 * time.time())
    values = _load(cluster, database, gone_count, now_ms)[0]
    times_ms: dict[str, list[float]] = defaultdict(list)
    for number in range(run.scaled(ROUNDS)):
        cluster.session.execute(f"CREATE TIMESERIES {database}.next{number}.s0 DOUBLE")
        for end_ms, when in enumerate(("first run after a new device", "later run"), now_ms + 1 + 2 * number):
            recent = f"{database}.** WHERE time > {end_ms - HOUR_MS}"
            hours = f"GROUP BY ([{end_ms - DAY_MS}, {end_ms}), 1h), LEVEL = 1"
            for case, sql, expected in (
                ("ALIGN BY DEVICE", f"SELECT s0 FROM {recent} ALIGN BY DEVICE", values),
                ("hourly means by level", f"SELECT avg(s0) FROM {database}.** {hours}", [values.mean()]),
                ("COUNT DEVICES", f"COUNT DEVICES {recent}", [LIVING]),
            ):
                if run.only in case and (took_ms := cluster.query_ms(sql, expected)) is not None:
                    times_ms[f"{case}, {when}"].append(took_ms)
    return {case: statistics.median(times_ms[case]) for case in sorted(times_ms)}


def _load(cluster: Cluster, database: str, gone_count: int, now_ms: int) -> np.ndarray:
    """Returns the values of the living devices, by field and device."""
    devices = [f"{database}.piece{number:06}" for number in range(gone_count + LIVING)]
    write_row(cluster, devices[:gone_count], now_ms - 40 * DAY_MS)
    values = write_row(cluster, devices[gone_count:], now_ms)
    cluster.session.execute(f"SET TTL TO {database} {30 * DAY_MS}ms")
    wait_for(lambda: not list(cluster.session.query(f"SELECT s0 FROM {devices[0]}")), "the old points have expired")
    cluster.flush()
    return values
