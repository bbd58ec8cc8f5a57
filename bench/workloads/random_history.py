"""A history of random values, whose files are as large as its points, and a writer that runs beside a change."""

import itertools
import time
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pyarrow as pa

from bench import writers
from bench.systems.cluster import TIMEOUT_MS, Cluster
from iotdb_cluster.cli.local.cluster import LocalNode
from iotdb_cluster.client.session import Session

DEVICES, FIELDS, ROWS = 500, 10, 60
"""The size of one request. It takes 2.4 MB in files."""
REQUESTS = 850
"""The long history has so many requests, and the short one a tenth of them."""
HISTORY_FACTOR = 10
PAUSE_S = 0.1
COUNT = "SELECT count(s0) FROM root.plant.line.* GROUP BY LEVEL = 1"


def write_history(cluster: Cluster, requests: range) -> None:
    random = np.random.default_rng(requests.start)
    devices = pa.array([f"d{number:03}" for number in range(DEVICES)]).take(np.repeat(np.arange(DEVICES), ROWS))
    for number in requests:
        times = writers.BEGIN_MS + 1_000 * np.tile(number * ROWS + np.arange(ROWS), DEVICES)
        values = {f"s{field}": random.normal(20, 5, len(times)) for field in range(FIELDS)}
        cluster.session.insert_table(pa.table({"device": devices, "time": times, **values}), prefix="root.plant.line")
    # On a slow machine, FLUSH would time out behind the merge of a whole partition.
    cluster.wait_until_idle()
    cluster.flush()


def paced_rows(addresses: list[tuple[str, int]], device_count: int) -> Iterator[None]:
    """Each request has a row of the present for so many devices."""
    devices = [f"root.plant.probes.p{number}" for number in range(device_count)]
    with Session(addresses, timeout_ms=TIMEOUT_MS, repeatable=True) as session:
        for time_ms in itertools.count(time.time_ns() // 1_000_000):
            session.insert_rows([(device, time_ms, ["s0"], [1.5]) for device in devices])
            time.sleep(PAUSE_S)
            yield


def data_files(node: LocalNode) -> list[Path]:
    return list(node.directory.glob("data/*/root.plant/*.parquet"))


def data_bytes(node: LocalNode) -> int:
    return sum(file.stat().st_size for file in data_files(node))
