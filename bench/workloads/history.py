"""A plant's history: 100 devices with 10 fields and a row a minute, loaded a day at a time."""

from collections.abc import Iterator
from dataclasses import dataclass

import numpy as np
import pyarrow as pa
from numpy.typing import ArrayLike, NDArray

from bench.run import Run
from bench.systems.cluster import Cluster
from bench.systems.duck import DuckDb
from bench.writers import BEGIN_MS, FIELDS, NAMES

DEVICES, MINUTES, MINUTE_MS = 100, 1_440, 60_000
DAY_MS = MINUTES * MINUTE_MS
TYPES = [*[np.float64] * 6, np.int64, np.int64, np.int32, np.int32]
DEVICE_NAMES = pa.array([f"d{device:03}" for device in range(DEVICES)])
LATE_SHARE = 0.005
"""So many rows arrive after the last day, and as many are overwritten then."""
DELETED_DAY = 1
SPIKES = 1_001.0 + np.arange(10)
"""The only values of `s0` above 1,000, in the order of their devices."""

Values = NDArray[np.float64]
"""By field, device and minute."""


def _days(count: int) -> Iterator[tuple[int, Values]]:
    """Six random walks with one or two decimals, two counters, a state and a switch."""
    random, shape = np.random.default_rng(29), (DEVICES, MINUTES)
    counters = np.zeros((2, DEVICES, 1))
    for day in range(count):
        walks = 50 + random.normal(0, 0.1, (6, *shape)).cumsum(axis=2)
        counters = counters[..., -1:] + random.integers(0, 5, (2, *shape)).cumsum(axis=2)
        changes = (random.random((2, *shape)) < 0.01).cumsum(axis=2)
        yield day, np.stack([*walks[:3].round(1), *walks[3:].round(2), *counters, changes[0] % 5, changes[1] % 2])


def _table(day: int, values: Values) -> pa.Table:
    devices = pa.DictionaryArray.from_arrays(np.repeat(np.arange(DEVICES, dtype=np.int32), MINUTES), DEVICE_NAMES)
    times = np.tile(BEGIN_MS + day * DAY_MS + MINUTE_MS * np.arange(MINUTES), DEVICES)
    columns = {name: column.ravel().astype(kind) for name, column, kind in zip(NAMES, values, TYPES, strict=True)}
    return pa.table({"device": devices, "time": times, **columns})


def dense(run: Run) -> None:
    """The cost of loading 36 days in order.

    The plant has 100 devices with a row per minute. A row has six random walks with one or two decimals, two counters,
    a state and a switch. The CPU time includes the proofs of flushes and compactions.
    """
    days = run.scaled(36)
    points = days * DEVICES * MINUTES * FIELDS
    for cluster in run.clusters:
        before, sums = cluster.cpu_s(), np.zeros((FIELDS, DEVICES))
        for day, values in _days(days):
            cluster.session.insert_table(_table(day, values), prefix="root.plant")
            sums += values.sum(axis=2)
        cluster.flush()
        run.add("million points a CPU second", cluster, points / 1e6 / (cluster.cpu_s() - before))
        run.add("bytes a point", cluster, cluster.data_bytes() / points)
        run.add("peak memory, MB", cluster, cluster.peak_mb())
        cluster.query_ms("SELECT sum(*) FROM root.plant.*", sums.T)


@dataclass(frozen=True, slots=True)
class Answers:
    """What remains of a history. The aggregates are by day, device and field; the deleted day is missing."""

    means: Values
    maxima: Values
    newest: Values
    """The last 10 rows, by row from the newest, device and field."""


def history(run: Run) -> None:
    """First runs of queries over a year with 1 % late rows and a deleted day.

    The plant is that of `dense`, with 1,000 series. Half of the late rows overwrite others. DuckDB reads the remaining
    points from Parquet files on one thread.
    """
    days = run.scaled(365, least=4)
    short = max(4, days // 10)
    for cluster in run.clusters:
        answers = _load(cluster, short)
        run.add(f"newest 10 rows of {short} days, CPU ms", cluster, _newest_ms(cluster, answers))
        cluster.restart(empty=True)
    for system in run.systems:
        assert isinstance(system, Cluster | DuckDb)
        answers = _load(system, days, run)
        if isinstance(system, Cluster):
            run.add(f"newest 10 rows of {days} days, CPU ms", system, _newest_ms(system, answers))
        for name, ours, theirs, answer in _queries(days, answers):
            if run.only in name:
                run.add(
                    f"{name}, CPU ms", system, system.query_ms(theirs if isinstance(system, DuckDb) else ours, answer)
                )


def _load(system: Cluster | DuckDb, days: int, run: Run | None = None) -> Answers:
    """A cluster gets the days, the late rows and the delete. DuckDB gets only the points that remain."""
    random, late, means, maxima = np.random.default_rng(1), [], [], []
    kept_days = [day for day in range(days) if day != DELETED_DAY]
    for day, values in _days(days):
        for number, spike in enumerate(SPIKES):
            if day == kept_days[number * len(kept_days) // len(SPIKES)]:
                values[0, 10 * number, 100 * number] = spike
        table = _table(day, values)
        if isinstance(system, Cluster):
            draw = random.random(DEVICES * MINUTES)
            is_late, is_on_time = draw < 2 * LATE_SHARE, draw >= LATE_SHARE
            first = _table(day, values + is_late.reshape(DEVICES, MINUTES))
            system.session.insert_table(first.filter(is_on_time), prefix="root.plant")
            late.append(table.filter(is_late))
        elif day != DELETED_DAY:
            system.add(table)
        if day != DELETED_DAY:
            means.append(values.mean(axis=2).T)
            maxima.append(values.max(axis=2).T)
    if isinstance(system, Cluster):
        system.flush()
        before, begin = system.cpu_s(), BEGIN_MS + DELETED_DAY * DAY_MS
        system.session.insert_table(pa.concat_tables(late), prefix="root.plant")
        system.session.execute(f"DELETE FROM root.plant.** WHERE time >= {begin} AND time < {begin + DAY_MS}")
        system.flush()
        if run is not None:
            run.add("late rows, delete and compaction, CPU ms", system, 1000 * (system.cpu_s() - before))
    return Answers(np.array(means), np.array(maxima), values[..., :-11:-1].T)


def _newest_ms(cluster: Cluster, answers: Answers) -> float | None:
    return cluster.query_ms("SELECT * FROM root.plant.* ORDER BY time DESC LIMIT 10", answers.newest)


def _queries(days: int, answers: Answers) -> Iterator[tuple[str, str, str, ArrayLike]]:
    """The name of each query, its statements for a cluster and for DuckDB, and its answer."""

    def by_device(function: str, keys: str = "device") -> str:
        return (
            f"SELECT {', '.join(f'{function}({name})' for name in NAMES)} FROM points GROUP BY {keys} ORDER BY {keys}"
        )

    counts = np.full((DEVICES, FIELDS), (days - 1) * MINUTES)
    daily = f"SELECT avg(*) FROM root.plant.* GROUP BY ([{BEGIN_MS}, {BEGIN_MS + days * DAY_MS}), 1d)"
    spikes = "SELECT s0 FROM root.plant.* WHERE s0 > 1000 ALIGN BY DEVICE"
    yield "count of all series", "SELECT count(*) FROM root.plant.*", by_device("count"), counts
    yield "maximum of all series", "SELECT max_value(*) FROM root.plant.*", by_device("max"), answers.maxima.max(0)
    yield "daily mean of all series", daily, by_device("avg", f"time // {DAY_MS}, device"), answers.means
    yield "value filter for 10 rows", spikes, "SELECT s0 FROM points WHERE s0 > 1000 ORDER BY device", SPIKES
