"""One device with thousands of measurements, and one with thousands of rows a second."""

import numpy as np
import pyarrow as pa

from bench.run import Run
from bench.systems.cluster import Cluster
from bench.writers import BEGIN_MS

NARROW, WIDE = 500, 5_000
ROWS_A_FLUSH, FLUSHES, ROWS_A_REQUEST = 1_000, 4, 100
SETTINGS_FOR_2_GB = {"query_memory_limit_mb": 128, "request_memory_limit_mb": 32}
ROUNDS = 6


def wide(run: Run) -> None:
    """A device with 5,000 random walks against one with 500: after a flush, and after four flushes were merged.

    Each flush has 1,000 rows, and the node has the settings for a machine of 2 GB.
    """
    for cluster in run.clusters:
        narrow_bytes, wide_bytes = (_measure(run, cluster, run.scaled(count)) for count in (NARROW, WIDE))
        for stage in narrow_bytes:
            run.add(f"bytes a point, wide against narrow, {stage}", cluster, wide_bytes[stage] / narrow_bytes[stage])


def _measure(run: Run, cluster: Cluster, measurements: int) -> dict[str, float]:
    """Add the figures of one device. Return its bytes a point at each stage."""
    cluster.restart(empty=True, **SETTINGS_FOR_2_GB)
    random = np.random.default_rng(76)
    values = (50 + random.normal(0, 0.5, (measurements, FLUSHES * ROWS_A_FLUSH)).cumsum(axis=1)).round(2)
    case = f"{measurements:,} measurements"
    sizes = {}
    before_s = cluster.cpu_s()
    for end in range(ROWS_A_FLUSH, values.shape[1] + 1, ROWS_A_FLUSH):
        _insert(cluster, values, end - ROWS_A_FLUSH, end)
        cluster.session.execute("FLUSH")
        if end == ROWS_A_FLUSH:
            sizes["one flush"] = cluster.data_bytes() / (measurements * end)
    cluster.wait_until_idle()
    if len(files := list(cluster.directory.glob("node*/data/**/*.parquet"))) != len(cluster.local.nodes):
        raise AssertionError(f"the flushes were not merged: {files}")
    sizes["merged"] = cluster.data_bytes() / values.size
    for stage, size in sizes.items():
        run.add(f"{case}, {stage}, bytes a point", cluster, size)
    run.add(f"{case}, writes, flushes and merge, CPU s", cluster, cluster.cpu_s() - before_s)
    run.add(f"{case}, peak MB", cluster, cluster.peak_mb())
    mean_ms = cluster.query_ms("SELECT avg(*) FROM root.plant.plc", values.mean(axis=1))
    run.add(f"{case}, `avg(*)`, CPU ms", cluster, mean_ms)
    # No statistics answer this, so it checks the merged values themselves.
    row = values.shape[1] // 2
    row_ms = cluster.query_ms(f"SELECT * FROM root.plant.plc WHERE time = {BEGIN_MS + 1000 * row}", values[:, row])
    run.add(f"{case}, one row, CPU ms", cluster, row_ms)
    return sizes


def _insert(cluster: Cluster, values: np.ndarray, first: int, end: int) -> None:
    for low in range(first, end, ROWS_A_REQUEST):
        rows = np.arange(low, low + ROWS_A_REQUEST)
        columns = {f"m{number:05}": column for number, column in enumerate(values[:, rows])}
        table = pa.table({"device": ["plc"] * len(rows), "time": BEGIN_MS + 1000 * rows, **columns})
        cluster.session.insert_table(table, prefix="root.plant")


def newest(run: Run) -> None:
    """The newest 10,000 rows of a series with 3 million rows in memory, and then in files, in CPU time."""
    batch_rows = 10_000
    values = np.random.default_rng(76).normal(0, 1, (run.scaled(300, least=ROUNDS + 1), batch_rows)).round(3)
    for cluster in run.clusters:
        times_ms = []
        for number, batch in enumerate(values):
            times = BEGIN_MS + number * batch_rows + np.arange(batch_rows)
            table = pa.table({"device": ["shaker"] * batch_rows, "time": times, "x": batch})
            cluster.session.insert_table(table, prefix="root.plant")
            sql = f"SELECT x FROM root.plant.shaker WHERE time >= {times[0]}"
            if number >= len(values) - ROUNDS:
                times_ms.append(cluster.required_query_ms(sql, batch))
        run.add("from memory, CPU ms", cluster, float(np.median(times_ms)))
        cluster.flush()
        run.add("from files, CPU ms", cluster, float(np.median([cluster.query_ms(sql, batch) for _ in range(ROUNDS)])))
