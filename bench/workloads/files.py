"""What data files cost: their size for ordinary sensor values, and the time to write several kinds of device."""

import itertools
from contextlib import closing

import numpy as np
import pyarrow as pa

from bench import writers
from bench.run import Run
from bench.systems.cluster import Cluster
from bench.systems.system import Protocol
from bench.writers import BEGIN_MS, FIELDS, NAMES

DEVICES, ROWS_A_DAY, DAY_MS = 20, 8_640, 86_400_000
STEP = 0.5
"""The standard deviation of a step of a walk. At two decimals, a point then holds 0.96 bytes of information."""
KINDS = 20


def walk(run: Run) -> None:
    """The size of random walks with two decimals: 20 devices with 10 fields and a row every 10 seconds, for 7 days."""
    days = run.scaled(7)
    devices = pa.array([f"d{device:02}" for device in range(DEVICES)]).take(np.repeat(range(DEVICES), ROWS_A_DAY))
    for cluster in run.clusters:
        random, latest = np.random.default_rng(1), np.full((FIELDS, DEVICES, 1), 50.0)
        sums = np.zeros((FIELDS, DEVICES))
        for day in range(days):
            values = (latest + random.normal(0, STEP, (FIELDS, DEVICES, ROWS_A_DAY)).cumsum(axis=2)).round(2)
            latest, sums = values[..., -1:], sums + values.sum(axis=2)
            times = np.tile(BEGIN_MS + day * DAY_MS + DAY_MS // ROWS_A_DAY * np.arange(ROWS_A_DAY), DEVICES)
            columns = {name: column.ravel() for name, column in zip(NAMES, values, strict=True)}
            cluster.session.insert_table(pa.table({"device": devices, "time": times, **columns}), prefix="root.walk")
        cluster.flush()
        run.add("bytes a point", cluster, cluster.data_bytes() / (days * DEVICES * ROWS_A_DAY * FIELDS))
        # The condition makes the node decode the values, which statistics would spare it.
        for field, name in enumerate(NAMES):
            cluster.query_ms(f"SELECT sum({name}) FROM root.walk.* WHERE {name} < 1e9 ALIGN BY DEVICE", sums[field])


def kinds(run: Run) -> None:
    """The CPU time of `insertRecords` with its flush, for one kind of device and for 20."""
    requests = run.scaled(400, least=4)
    for cluster in run.clusters:
        one, many = (_request_ms(cluster, count, requests) for count in (1, KINDS))
        run.add("1 kind, CPU ms a request", cluster, one)
        run.add(f"{KINDS} kinds, CPU ms a request", cluster, many)
        run.add(f"{KINDS} kinds against 1", cluster, many / one)


def _request_ms(cluster: Cluster, count: int, requests: int) -> float:
    """The first requests create the series, and are not measured."""
    cluster.restart(empty=True)
    creating = min(requests, 40)
    with closing(writers.records(cluster.port(Protocol.CURRENT, "kinds"), "kinds", kinds=count)) as writer:

        def write_and_flush(number: int) -> None:
            for _ in itertools.islice(writer, number):
                pass
            cluster.session.execute("FLUSH")

        write_and_flush(creating)
        took_ms = cluster.cpu_ms(lambda: write_and_flush(requests))
    points = (creating + requests) * writers.ROWS * FIELDS
    cluster.query_ms("SELECT count(*) FROM root.kinds.* GROUP BY LEVEL = 1", lambda found: _total(found) == points)
    return took_ms / requests


def _total(counts: pa.Table) -> int:
    return sum(counts[name][0].as_py() for name in counts.column_names if name.startswith("count"))
