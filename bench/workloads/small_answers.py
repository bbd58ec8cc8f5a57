"""Questions in standard SQL that name no time range, but whose answers do not grow with the history."""

from contextlib import closing
from datetime import UTC, datetime

import duckdb
import numpy as np
import pyarrow as pa

from bench.answers import check_rows
from bench.run import Run
from bench.systems.cluster import Cluster
from bench.systems.system import process_cpu_s
from bench.writers import BEGIN_MS
from tests.client.internal import internal

MINUTE_MS, DAY_MS = 60_000, 86_400_000
SHORT_DAYS, LONG_DAYS = 6, 60
ROUNDS = 5
PEAK = 10_000.0
"""One row has this value. No random walk comes near it."""

QUESTIONS = {
    "the newest rows": "SELECT time, id, a, b, c FROM pump ORDER BY time DESC, id LIMIT {count}",
    "the oldest rows": "SELECT time, id, a, b, c FROM pump ORDER BY time, id LIMIT {count}",
    "the one row above a threshold": "SELECT time, id, a, b, c FROM pump WHERE a > {threshold}",
    "the last three hourly means": (
        "SELECT date_trunc('hour', time), avg({field}) FROM pump GROUP BY 1 ORDER BY 1 DESC LIMIT 3"
    ),
    "the rows at `(SELECT max(time) ...)`": (
        "SELECT time, id, {field} FROM pump WHERE time = (SELECT max(time) FROM pump)"
    ),
    "`count(*)`": "SELECT count(*) FROM pump",
    "a mean where `time::date` is one day": "SELECT avg({field}) FROM pump WHERE time::date = '{day}'",
}


def small_answers(run: Run) -> None:
    """Small answers in standard SQL, with 6 days of history and with 60, in CPU time of all processes.

    There are 100 devices with three fields and a row per minute, in files. A figure is the best of five rounds.
    """
    device_count = run.scaled(100)
    rows = _history(device_count)
    short_count = len(rows) * SHORT_DAYS // LONG_DAYS
    for cluster in run.clusters:
        cluster.restart(empty=True, with_gateways=True)
        cluster.session.execute("CREATE DATABASE root.plant")
        internal(cluster.session).tag_keys("root.plant.pump", ["id"])
        _insert(cluster, rows[:short_count])
        short_ms = _least_cpu_ms(cluster, rows[:short_count])
        _insert(cluster, rows[short_count:])
        long_ms = _least_cpu_ms(cluster, rows)
        for name in QUESTIONS:
            run.add(f"{name}, {SHORT_DAYS} days, CPU ms", cluster, short_ms[name])
            run.add(f"{name}, {LONG_DAYS} days, CPU ms", cluster, long_ms[name])
        worst = max(long_ms[name] / short_ms[name] for name in QUESTIONS)
        run.add(f"{LONG_DAYS} days against {SHORT_DAYS}, worst question", cluster, worst)
        cluster.stop()


def _history(device_count: int) -> pa.Table:
    """A row a minute for each device, in the order of time."""
    random = np.random.default_rng(66)
    steps = LONG_DAYS * DAY_MS // MINUTE_MS
    names = pa.array([f"d{number:03}" for number in range(device_count)])
    fields = {name: (50 + random.normal(0, 1, (steps, device_count)).cumsum(axis=0)).round(2).ravel() for name in "abc"}
    fields["a"][device_count * 2_000] = PEAK
    devices = pa.DictionaryArray.from_arrays(np.tile(np.arange(device_count, dtype=np.int32), steps), names)
    times = (BEGIN_MS + MINUTE_MS * np.arange(steps)).repeat(device_count)
    return pa.table({"device": devices, "time": times, **fields})


def _insert(cluster: Cluster, rows: pa.Table) -> None:
    for batch in rows.to_batches(200_000):
        cluster.session.insert_table(pa.table(batch), prefix="root.plant.pump")
    cluster.flush()


def _least_cpu_ms(cluster: Cluster, rows: pa.Table) -> dict[str, float]:
    """For each question, the best of some rounds with different constants."""
    times_ms: dict[str, list[float]] = {name: [] for name in QUESTIONS}
    with cluster.connect("plant") as connection, closing(duckdb.connect(config={"threads": 1})) as reference:
        reference.from_arrow(rows).project("epoch_ms(time) AS time, device AS id, a, b, c").create("pump")
        pid = cluster.sql_process_id()
        for number in range(ROUNDS):
            day = datetime.fromtimestamp((BEGIN_MS + (1 + number) * DAY_MS) // 1000, UTC).date()
            for name, form in QUESTIONS.items():
                sql = form.format(count=10 + number, threshold=PEAK - 1 - number, field="abc"[number % 3], day=day)
                before_s = cluster.cpu_s() + process_cpu_s(pid)
                cursor = connection.execute(sql, prepare=False)
                times_ms[name].append(1000 * (cluster.cpu_s() + process_cpu_s(pid) - before_s))
                check_rows(cursor.fetchall(), reference.execute(sql).fetchall(), sql)
    return {name: min(times) for name, times in times_ms.items()}
