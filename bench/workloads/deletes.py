"""Queries of many series while the files still contain deleted points."""

import numpy as np
import pyarrow as pa

from bench.run import Run
from bench.systems.cluster import Cluster
from bench.writers import BEGIN_MS, FIELDS, NAMES

MINUTE_MS, HOUR_MS = 60_000, 3_600_000
HOURS = 24
ROWS = HOURS * HOUR_MS // MINUTE_MS
DELETES, ROUNDS = 100, 6
START_MS = BEGIN_MS // HOUR_MS * HOUR_MS


def deletes(run: Run) -> None:
    """Queries of 1,000 series before and after 100 DELETEs of one row each, in CPU time.

    A day of 100 devices is in files, and the deletions are not flushed. A figure is the best of six rounds, unless it
    is that of the first. Only the first aggregate decodes the rows around each deletion.
    """
    devices = run.scaled(100, least=2)
    names = [f"d{device:03}" for device in range(devices)]
    for cluster in run.clusters:
        random = np.random.default_rng(80)
        values = (50 + random.normal(0, 1, (FIELDS, devices, ROWS)).cumsum(axis=2)).round(2)
        times = np.tile(START_MS + MINUTE_MS * np.arange(ROWS), devices)
        columns = {name: column.ravel() for name, column in zip(NAMES, values, strict=True)}
        table = pa.table({"device": np.repeat(names, ROWS), "time": times, **columns})
        cluster.session.insert_table(table, prefix="root.plant")
        cluster.flush()
        before_ms, _ = _cpu_ms(cluster, values)
        for number, row in enumerate(random.integers(0, ROWS - 1, DELETES)):
            device = number % devices
            time = START_MS + MINUTE_MS * row
            cluster.session.execute(f"DELETE FROM root.plant.{names[device]}.* WHERE time = {time}")
            values[:, device, row] = np.nan
        after_ms, first_ms = _cpu_ms(cluster, values)
        for name in before_ms:
            run.add(f"{name}, no DELETE, CPU ms", cluster, before_ms[name])
            run.add(f"{name}, {DELETES} DELETEs, CPU ms", cluster, after_ms[name])
            run.add(f"{name}, {DELETES} DELETEs, first run, CPU ms", cluster, first_ms[name])
        worst = max(after_ms[name] / before_ms[name] for name in before_ms)
        run.add(f"{DELETES} DELETEs against none, worst question", cluster, worst)


def _cpu_ms(cluster: Cluster, values: np.ndarray) -> tuple[dict[str, float], dict[str, float]]:
    """For each question, the best and the first of some rounds with different constants. Deleted values are NaN."""
    by_hour = np.nanmean(values.reshape(FIELDS, -1, HOURS, ROWS // HOURS), axis=3)
    day = f"[{START_MS}, {START_MS + HOURS * HOUR_MS})"
    questions = {
        "`avg(*)`": ("SELECT avg(*) FROM root.plant.* WHERE time > {}", np.nanmean(values, axis=2).T),
        "hourly means": (
            f"SELECT avg(*) FROM root.plant.* WHERE time > {{}} GROUP BY ({day}, 1h) ALIGN BY DEVICE",
            by_hour.transpose(1, 2, 0),
        ),
        "SELECT LAST": ("SELECT LAST * FROM root.plant.* WHERE time > {}", values[..., -1].T),
    }
    rounds = {
        name: [cluster.required_query_ms(form.format(number), expected) for number in range(ROUNDS)]
        for name, (form, expected) in questions.items()
    }
    return {name: min(own) for name, own in rounds.items()}, {name: own[0] for name, own in rounds.items()}
