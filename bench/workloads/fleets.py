"""Reads of many devices, alone and beside a collector."""

import math
import multiprocessing
import statistics
import time
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from functools import partial

import numpy as np
import pyarrow as pa

from bench import writers
from bench.answers import check
from bench.run import Run
from bench.systems.cluster import Cluster, EarlierRelease
from bench.systems.system import Protocol
from bench.workloads.cardinality import write_row
from bench.writers import BEGIN_MS, FIELDS, FLEET, LOOPBACK, NAMES, ROWS, STEP_MS
from iotdb_cluster.client.session import Session

ROWS_OF_A_DEVICE = 10
REQUESTS_A_SECOND = 20
FIRST_REQUESTS = 30
REPEATS = 3
HALLS, HALL_ROUNDS = 100, 5


def fleet(run: Run) -> None:
    """All rows of 4,000 devices of 10 rows, and the last values of 200,000 series, with 10 in each device."""
    devices, many = _devices("fleet", run.scaled(FLEET, least=10)), _devices("many", run.scaled(20_000, least=10))
    for cluster in run.clusters:
        rows = [write_row(cluster, devices, BEGIN_MS + row * STEP_MS) for row in range(ROWS_OF_A_DEVICE)]
        values, last = np.transpose(rows, (2, 0, 1)), write_row(cluster, many, BEGIN_MS).T
        cluster.flush()
        for case, sql, expected in (
            (f"ALIGN BY DEVICE, {len(devices):,} devices", "SELECT * FROM root.fleet.* ALIGN BY DEVICE", values),
            (f"SELECT LAST, {len(many) * FIELDS:,} series", "SELECT LAST * FROM root.many.*", last),
        ):
            times_ms = [cluster.query_ms(sql, expected) for _ in range(REPEATS)]
            run.add(f"{case}, CPU ms", cluster, statistics.median(each for each in times_ms if each is not None))
        paths = sorted(f"{device}.{name}" for device in devices for name in NAMES)
        took_ms = cluster.query_ms("SHOW TIMESERIES root.fleet.**", partial(_lists, paths))
        run.add(f"SHOW TIMESERIES, {len(paths):,} series, CPU ms", cluster, took_ms)
        if not isinstance(cluster, EarlierRelease):
            took_ms = cluster.cpu_ms(partial(_check_scan, cluster, devices, values))
            run.add(f"`Session.scan`, {len(devices):,} devices, CPU ms", cluster, took_ms)


def halls(run: Run) -> None:
    """SELECT LAST of one series and of all ten, of 10,000 devices in 100 halls, from files.

    A figure is the median of five runs, with a restart before each.
    """
    devices = [f"root.plant.h{number % HALLS:02}.d{number:05}" for number in range(run.scaled(10_000, least=HALLS))]
    devices.sort()
    for cluster in run.clusters:
        for row in range(ROWS_OF_A_DEVICE):
            last = write_row(cluster, devices, BEGIN_MS + row * STEP_MS)
        cluster.flush()
    one, every = "SELECT LAST s0 FROM root.**", "SELECT LAST * FROM root.**"
    cases = {
        "one series of each device, after a restart": (one, last[0]),
        "one series of each device, repeated": (one, last[0]),
        "all series": (every, last.T),
    }
    times_ms = {(case, cluster): list[float]() for case in cases for cluster in run.clusters}
    for _ in range(HALL_ROUNDS):
        for cluster in run.clusters:
            cluster.restart()
            cluster.session.execute("SHOW DATABASES")  # The first statement of a process imports modules.
            for case, (sql, expected) in cases.items():
                times_ms[case, cluster] += filter(None, [cluster.query_ms(sql, expected)])
    for (case, cluster), took_ms in times_ms.items():
        run.add(f"{case}, CPU ms", cluster, statistics.median(took_ms) if took_ms else None)


def _devices(database: str, count: int) -> list[str]:
    return [f"root.{database}.d{number:06}" for number in range(count)]


def _lists(paths: list[str], answer: pa.Table) -> bool:
    return paths == sorted(answer.column(0).to_pylist())


def _check_scan(cluster: Cluster, devices: list[str], expected: np.ndarray) -> None:
    """`expected` has the values by device, row and field."""
    found: dict[str, list[np.ndarray]] = {device: [] for device in devices}
    for block in cluster.session.scan("root.fleet.**"):
        rows = np.column_stack([block.columns[key].values for key in sorted(block.columns)])
        for device, own in zip(block.devices, np.split(rows, block.counts.cumsum()[:-1]), strict=True):
            found[device].append(own)
    np.testing.assert_array_equal([np.concatenate(parts) for parts in found.values()], expected)


def polled(run: Run) -> None:
    """A collector offers 20,000 rows a second, while a dashboard repeats SELECT LAST of 50,000 series."""
    devices = _devices("polled", run.scaled(5_000, least=10))
    for cluster in run.clusters:
        last = write_row(cluster, devices, BEGIN_MS).T
        requests = writers.records(cluster.port(Protocol.CURRENT, "collected"), "collected")
        for _ in range(FIRST_REQUESTS):
            next(requests)  # These create the series.
        cluster.flush()
        # In this process, the dashboard would compete with the collector for the interpreter lock.
        with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
            poll = partial(_poll, cluster.port(Protocol.CURRENT, "collected"), last)
            pool.submit(poll, 0).result()
            dashboard = pool.submit(poll, run.seconds)
            took_ms = _collect(requests, run.seconds)
            queries = dashboard.result()
        rows = (FIRST_REQUESTS + len(took_ms)) * ROWS
        cluster.query_ms("SELECT count(s0) FROM root.collected.* GROUP BY LEVEL = 1", [rows])
        offered = math.ceil(REQUESTS_A_SECOND * run.seconds)
        run.add("share of 20,000 rows/s that is written beside SELECT LAST, %", cluster, 100 * len(took_ms) / offered)
        run.add("a request beside SELECT LAST, median ms", cluster, statistics.median(took_ms))
        run.add("SELECT LAST beside the collector, queries/s", cluster, queries / run.seconds)


def _collect(requests: Iterator[None], seconds: float) -> list[float]:
    """Send each request when it is due, or at once if it is late. Returns the durations of those sent in time."""
    begun_s, took_ms = time.monotonic(), list[float]()
    while len(took_ms) < REQUESTS_A_SECOND * seconds and (now_s := time.monotonic() - begun_s) < seconds:
        time.sleep(max(0, len(took_ms) / REQUESTS_A_SECOND - now_s))
        sent_at_s = time.monotonic()
        next(requests)
        took_ms.append(1000 * (time.monotonic() - sent_at_s))
    return took_ms


def _poll(port: int, expected: np.ndarray, seconds: float) -> int:
    """Repeat the query for some time, at least once. Returns the number of queries."""
    sql, count, ends_at_s = "SELECT LAST * FROM root.polled.*", 0, time.monotonic() + seconds
    with Session([(LOOPBACK, port)], dialect="current") as session:
        while not count or time.monotonic() < ends_at_s:
            check(session.query(sql).to_arrow(), expected, sql)
            count += 1
    return count
