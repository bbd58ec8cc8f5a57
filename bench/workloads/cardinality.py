"""Wide devices, many series and many databases."""

from collections.abc import Sequence
from functools import partial

import numpy as np
import pyarrow as pa

from bench.run import Run
from bench.systems.cluster import Cluster
from bench.writers import BEGIN_MS, FIELDS, NAMES, ROWS, STEP_MS

CREATES, REQUESTS = 100, 100


def sparse(run: Run) -> None:
    """A device of 10,000 series: 10,000 rows of 3 values after one full row, and 1,000 full rows."""
    width = run.scaled(10_000, least=10)
    names, types, sql = (
        [f"s{number:05}" for number in range(width)],
        ["DOUBLE"] * width,
        "SELECT LAST * FROM root.wide.d",
    )
    for cluster in run.clusters:
        random = np.random.default_rng(3)
        last = random.normal(20, 5, width).round(2)
        cluster.session.insert_tablet("root.wide.d", names, types, [BEGIN_MS], list(last[:, None]))
        for row in range(1, width + 1):
            chosen = random.choice(width, 3, replace=False)
            last[chosen] = random.normal(20, 5, 3).round(2)
            measurements = [names[number] for number in chosen]
            cluster.session.insert_row("root.wide.d", BEGIN_MS + row * STEP_MS, measurements, last[chosen].tolist())
        cluster.flush()
        run.add("sparse rows, bytes a point", cluster, cluster.data_bytes() / (4 * width))
        run.add("sparse rows, SELECT LAST, CPU ms", cluster, cluster.query_ms(sql, last))
        run.add("sparse rows, peak memory, MB", cluster, cluster.peak_mb())
        cluster.query_ms("SELECT count(*) FROM root.wide.d GROUP BY LEVEL = 1", partial(_adds_up_to, 4 * width))

        cluster.restart(empty=True)
        for times in np.split(BEGIN_MS + STEP_MS * np.arange(ROWS), 20):
            values = random.normal(20, 5, (width, len(times))).round(2)
            cluster.session.insert_tablet("root.wide.d", names, types, times, list(values))
        cluster.flush()
        run.add("full rows, SELECT LAST, CPU ms", cluster, cluster.query_ms(sql, values[:, -1]))


def _adds_up_to(total: int, answer: pa.Table) -> bool:
    return total == sum(column[0].as_py() for column in answer.columns)


def series(run: Run) -> None:
    """Schema statements and last values, for 10,000 and 1,000,000 series with 10 in each device.

    Each device gets one row. The node then restarts, and the peak memory counts from there.
    """
    for cluster in run.clusters:
        for count in (run.scaled(1_000, least=10), run.scaled(100_000, least=20)):
            devices = [f"root.many.d{number:06}" for number in range(count)]
            size, values = f"{count * FIELDS:,} series", write_row(cluster, devices, BEGIN_MS)
            cluster.flush()
            cluster.restart()
            cluster.session.execute("SHOW DATABASES")  # The first statement of a process imports modules.
            paths = {f"{device}.{name}" for device in devices for name in NAMES}
            for sql, expected in (
                ("SHOW TIMESERIES LIMIT 10", partial(_lists_ten_of, paths)),
                ("SHOW DEVICES LIMIT 10", partial(_lists_ten_of, set(devices))),
                ("COUNT TIMESERIES", [len(paths)]),
                ("SELECT LAST * FROM root.many.*", values.T),
            ):
                run.add(f"{' '.join(sql.split()[:2])}, {size}, CPU ms", cluster, cluster.query_ms(sql, expected))
            run.add(f"peak memory, {size}, MB", cluster, cluster.peak_mb())
            cluster.restart(empty=True)
        _create_ms(cluster, 1)  # The first statements of a process import modules.
        for width in (10, run.scaled(8_000, least=20)):
            run.add(f"CREATE TIMESERIES beside {width:,} series, CPU ms", cluster, _create_ms(cluster, width))


def write_row(cluster: Cluster, devices: Sequence[str], time_ms: int) -> np.ndarray:
    """Write one row for each device. Returns the values by field and device."""
    values = np.random.default_rng(time_ms).normal(20, 5, (FIELDS, len(devices))).round(2)
    table = {
        "device": pa.array(devices),
        "time": np.full(len(devices), time_ms),
        **dict(zip(NAMES, values, strict=True)),
    }
    cluster.session.insert_table(pa.table(table))
    return values


def _lists_ten_of(paths: set[str], answer: pa.Table) -> bool:
    return len(answer) == len(paths.intersection(answer.column(0).to_pylist())) == 10


def _create_ms(cluster: Cluster, width: int) -> float:
    """The CPU time for one more series in a device of this width."""
    devices, names = [f"root.w{width}.d{number}" for number in range(10)], [f"s{number}" for number in range(width)]
    for device in devices:
        cluster.session.insert_tablet(device, names, ["DOUBLE"] * width, [BEGIN_MS], [[0.0]] * width)
    before = cluster.cpu_s()
    for number in range(CREATES):
        cluster.session.execute(f"CREATE TIMESERIES {devices[number % 10]}.new{number} WITH DATATYPE=DOUBLE")
    took_ms = 1000 * (cluster.cpu_s() - before) / CREATES
    cluster.query_ms(f"COUNT TIMESERIES root.w{width}.**", [len(devices) * width + CREATES])
    return took_ms


def databases(run: Run) -> None:
    """Requests with a row for each of 1,000 devices, which are in one database or in 100."""
    requests = run.scaled(REQUESTS)
    for cluster in run.clusters:
        for name, count in (("1 database", 1), ("100 databases", 100)):
            cluster.restart(empty=True)
            devices = [f"root.db{number % count:02}.d{number:03}" for number in range(ROWS)]
            sums = write_row(cluster, devices, BEGIN_MS)
            before = cluster.cpu_s()
            for number in range(1, requests + 1):
                sums += write_row(cluster, devices, BEGIN_MS + number * STEP_MS)
            run.add(f"a request, {name}, CPU ms", cluster, 1000 * (cluster.cpu_s() - before) / requests)
            run.add(f"FLUSH, {name}, CPU ms", cluster, cluster.cpu_ms(partial(cluster.session.execute, "FLUSH")))
            cluster.query_ms("SELECT sum(*) FROM root.*.*", sums.T[np.argsort(devices)])
