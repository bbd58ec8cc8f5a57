"""Hourly time-weighted means of 1,000 series for a day, whose points come at irregular times."""

from collections.abc import Iterator
from typing import NamedTuple

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from bench.run import Run
from bench.systems.cluster import Cluster
from bench.systems.duck import DuckDb
from bench.writers import BEGIN_MS, FIELDS, NAMES

ROWS, HOUR_MS, HOURS = 8_640, 3_600_000, 24
END_MS = BEGIN_MS + HOURS * HOUR_MS
ROUNDS = 3


class Shape(NamedTuple):
    devices: int
    names: list[str]


class Day(NamedTuple):
    times: NDArray[np.int64]
    """By device and row. Each device begins at midnight."""
    values: NDArray[np.float64]
    """By field, device and row."""


def weighted(run: Run) -> None:
    """The CPU time of hourly time-weighted means of 1,000 series for a day.

    The timestamps are irregular, and 10 seconds apart on average. The points do not fit into the cache, so each run
    decodes them. The first run follows a restart. DuckDB reads Parquet files on one thread, and uses the window
    function `lead`.
    """
    for shape in (Shape(run.scaled(100), NAMES), Shape(run.scaled(100 * FIELDS), NAMES[:1])):
        day, case = _day(shape), f"{shape.devices:,} devices with {len(shape.names)} series"
        means = np.stack(list(_means(day)))
        for system in run.systems:
            if isinstance(system, Cluster):
                system.restart(empty=True)
                system.session.insert_table(_table(shape, day), prefix="root.plant")
                system.flush()
                system.restart()
                system.flush()  # It returns when the node is idle, after the work of its start.
                sql = (
                    "SELECT time_weighted_avg(*) FROM root.plant.* "
                    f"GROUP BY ([{BEGIN_MS}, {END_MS}), 1h) ALIGN BY DEVICE"
                )
            else:
                assert isinstance(system, DuckDb)
                system.clear()
                system.add(_table(shape, day))
                sql = _with_lead(shape.names)
            first, *later = (system.query_ms(sql, means) for _ in range(1 + ROUNDS))
            run.add(f"{case}, first run, CPU ms", system, first)
            run.add(f"{case}, repeated, CPU ms", system, None if first is None else min(filter(None, later)))


def _day(shape: Shape) -> Day:
    """A row every 10 seconds on average, with random walks of two decimals."""
    random, size = np.random.default_rng(53), (shape.devices, ROWS)
    since = random.integers(1, 20_000, size).cumsum(axis=1)
    times = BEGIN_MS + (since - since[:, :1]) * (END_MS - BEGIN_MS) // since[:, -1:]
    times = np.maximum.accumulate(times - np.arange(ROWS), axis=1) + np.arange(ROWS)  # No time comes twice.
    return Day(times, (50 + random.normal(0, 0.1, (len(shape.names), *size)).cumsum(axis=2)).round(2))


def _table(shape: Shape, day: Day) -> pa.Table:
    names = pa.array([f"d{device:04}" for device in range(shape.devices)])
    devices = pa.DictionaryArray.from_arrays(np.repeat(np.arange(shape.devices, dtype=np.int32), ROWS), names)
    columns = {name: values.ravel() for name, values in zip(shape.names, day.values, strict=True)}
    return pa.table({"device": devices, "time": day.times.ravel(), **columns})


def _means(day: Day) -> Iterator[NDArray[np.float64]]:
    """For each device, the means by hour and field."""
    borders = BEGIN_MS + HOUR_MS * np.arange(HOURS + 1)
    for times, values in zip(day.times, day.values.swapaxes(0, 1), strict=True):
        steps = np.union1d(times[times < END_MS], borders)
        amounts = values[:, times.searchsorted(steps[:-1], "right") - 1] * np.diff(steps)
        yield np.add.reduceat(amounts, steps.searchsorted(borders[:-1]), axis=1).T / HOUR_MS


def _with_lead(names: list[str]) -> str:
    """No step is longer than an hour here. So each one has at most two parts, which spares DuckDB a join."""
    border = f"(time // {HOUR_MS} + 1) * {HOUR_MS}"
    sums = ", ".join(f"sum({name} * own) AS own_{name}, sum({name} * rest) AS rest_{name}" for name in names)
    means = ", ".join(f"(own_{name} + lag(rest_{name}, 1, 0) OVER hours) / {HOUR_MS} AS {name}" for name in names)
    return f"""
        WITH steps AS (
            SELECT *, lead(time, 1, {END_MS}) OVER (PARTITION BY device ORDER BY time) AS until
            FROM points WHERE time < {END_MS}
        ), parts AS (
            SELECT *, least(until, {border}) - time AS own, greatest(until - {border}, 0) AS rest FROM steps
        ), sums AS (
            SELECT device, time // {HOUR_MS} AS time, {sums} FROM parts GROUP BY ALL
        )
        SELECT device, time, {means} FROM sums WINDOW hours AS (PARTITION BY device ORDER BY time) ORDER BY device, time
    """
