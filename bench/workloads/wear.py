"""How much a node writes to its disk, compared with what it gets, and what its flushes and merges cost."""

import os
import time
from pathlib import Path

import numpy as np
import psutil
import pyarrow as pa
from numpy.typing import ArrayLike

from bench.run import Run
from bench.systems.cluster import Cluster
from bench.writers import BEGIN_MS, NAMES
from iotdb_cluster.types.helpers.sizes import KIB, MIB

MINUTE_MS = 60_000
HOUR_MS = 60 * MINUTE_MS
DEVICES = 100
LOADED_HOURS = 240
SECTOR_BYTES = 512

ON_TIME = "all on time"
LATE_DEVICE = "one device 8 hours late"
FUTURE_ROW = "after one row ten years ahead"

LOADS = {"5,000 points a request": (1, 8_000), "100,000 points a request": (20, 600)}
"""The rows of each device in a request, and the number of requests."""


def late(run: Run) -> None:
    """The bytes that hourly flushes and their compactions write, beside a device with a wrong clock.

    It loads ten days of 100 devices with a row per minute, and then writes and flushes twelve more hours one by one.
    """
    hours = run.scaled(12)
    for cluster in run.clusters:
        for case in (ON_TIME, LATE_DEVICE, FUTURE_ROW):
            cluster.restart(empty=True)
            run.add(f"{case}, MB an hour", cluster, _bytes_of_hours(cluster, case, hours) / hours / MIB)


def _bytes_of_hours(cluster: Cluster, case: str, hours: int) -> int:
    """Load ten days, and then write and flush hour by hour. The late device overlaps its own earlier rows."""
    rows = _insert(cluster, range(DEVICES), BEGIN_MS + MINUTE_MS * np.arange(60 * LOADED_HOURS))
    cluster.flush()
    node = psutil.Process(cluster.local.nodes[0].pid)
    before = node.io_counters().write_chars
    if case == FUTURE_ROW:
        rows += _insert(cluster, range(1), [BEGIN_MS + 3_650 * 24 * HOUR_MS])
    for hour in range(LOADED_HOURS, LOADED_HOURS + hours):
        times = BEGIN_MS + hour * HOUR_MS + MINUTE_MS * np.arange(60)
        rows += _insert(cluster, range(1, DEVICES), times)
        rows += _insert(cluster, range(1), times - 8 * HOUR_MS + 1 if case == LATE_DEVICE else times)
        cluster.flush()
    written = node.io_counters().write_chars - before
    cluster.query_ms("SELECT count(s0) FROM root.plant.* GROUP BY LEVEL = 1", [rows])
    return int(written)


def long_load(run: Run) -> None:
    """The CPU time of all nodes for a long load, with its flushes, its merges and their proofs.

    It loads 500 devices with ten noisy fields. `--beside release:9`, which has no proofs, gives an upper bound of their
    cost.
    """
    devices = range(5 * DEVICES)
    for case, (seconds, requests) in LOADS.items():
        for cluster in run.clusters:
            cluster.restart(empty=True)
            before_s = cluster.cpu_s()
            rows = 0
            for request in range(run.scaled(requests)):
                rows += _insert(cluster, devices, BEGIN_MS + 1_000 * (request * seconds + np.arange(seconds)))
            cluster.flush()
            run.add(f"{case}, CPU ns a point", cluster, 1e9 * (cluster.cpu_s() - before_s) / (rows * len(NAMES)))
            cluster.query_ms("SELECT count(s0) FROM root.plant.* GROUP BY LEVEL = 1", [rows])


def _insert(cluster: Cluster, devices: range, times: ArrayLike) -> int:
    """Write a row for each device and timestamp, and return their number."""
    all_times = np.tile(times, len(devices))
    random = np.random.default_rng(all_times[0])
    names = pa.array([f"d{device}" for device in devices]).take(np.arange(len(devices)).repeat(np.size(times)))
    values = {name: random.integers(0, 999, len(names)) / 10 for name in NAMES}
    cluster.session.insert_table(pa.table({"time": all_times, "device": names, **values}), prefix="root.plant")
    return len(names)


def wear(run: Run) -> None:
    """The bytes that reach the device for a row a second. Use --dir with a file system that nothing else writes to.

    It writes for ten minutes. Each sync writes a block of 4 kB. Every five seconds, ext4 adds three blocks to record
    the log's modification time. The mount option `lazytime` avoids those.
    """
    seconds = run.scaled(600, least=3)
    warm_up = 50
    for cluster in run.clusters:
        for number in range(warm_up):
            _insert_row(cluster, number)
        os.sync()
        before = _device_bytes(cluster.directory)
        begun_s = time.monotonic()
        for second in range(seconds):
            _insert_row(cluster, warm_up + second)
            time.sleep(max(0, begun_s + second + 1 - time.monotonic()))
        run.add("kB for a row of ten values", cluster, (_device_bytes(cluster.directory) - before) / seconds / KIB)
        cluster.query_ms("SELECT count(s0) FROM root.plant.d", [warm_up + seconds])


def _insert_row(cluster: Cluster, number: int) -> None:
    cluster.session.insert_row("root.plant.d", BEGIN_MS + 1_000 * number, NAMES, [number + 0.25] * len(NAMES))


def _device_bytes(directory: Path) -> int:
    """The bytes that were written to the block device of a directory."""
    device = directory.stat().st_dev
    statistics = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
    if not statistics.exists():
        raise SystemExit(f"{directory} is on no block device: pass --dir with a directory on ext4 or XFS")
    return SECTOR_BYTES * int(statistics.read_text().split()[6])
