"""Queries over a day of 100 devices with 10 fields, sampled every 10 seconds."""

import itertools
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from typing import NamedTuple

import numpy as np
import pyarrow as pa
from numpy.typing import ArrayLike, NDArray

from bench.answers import check
from bench.run import Run
from bench.systems.cluster import Cluster
from bench.systems.system import Protocol
from bench.writers import BEGIN_MS, FIELDS, LOOPBACK, NAMES

ROWS, STEP_MS, HOUR_MS = 8_640, 10_000, 3_600_000
TIMES = BEGIN_MS + STEP_MS * np.arange(ROWS)
HOURS = f"GROUP BY ([{BEGIN_MS}, {BEGIN_MS + 24 * HOUR_MS}), 1h)"
MINUTES = f"GROUP BY ([{BEGIN_MS}, {BEGIN_MS + HOUR_MS}), 1m)"
ROUNDS, SMALL_REPEATS, DASHBOARD_REPEATS = 4, 100, 21
OFFICIAL_CLIENT = ("apache-iotdb==2.0.12", "thrift", "tzlocal")
TIGHT_LIMIT_MB = 16
"""A limit on the memory of a query that is a quarter of the points' size."""

Day = NDArray[np.float64]
"""The values by device, field and row."""


class Case(NamedTuple):
    """`query` returns the statement and its answer, given the number of queries before."""

    name: str
    query: Callable[[int], tuple[str, ArrayLike]]
    repeats: int = 2
    v2020: bool = False


def _day(run: Run) -> Day:
    return np.random.default_rng(5).normal(50, 20, (run.scaled(100, least=8), FIELDS, ROWS)).round(2)


def _hourly(day: Day) -> Day:
    """The means by hour, device and field."""
    return day.reshape(len(day), FIELDS, 24, -1).mean(axis=3).transpose(2, 0, 1)


def queries(run: Run) -> None:
    """The CPU time of aggregates and of small SELECTs in both dialects."""
    day = _day(run)
    for cluster in run.clusters:
        for device, values in enumerate(day):
            cluster.session.insert_tablet(f"root.day.d{device:03}", NAMES, ["DOUBLE"] * FIELDS, TIMES, list(values))
        cluster.flush()
    _least_cpu(run, [*_aggregates(day), *_small_selects(day, v2020=False), *_small_selects(day, v2020=True)])
    for cluster in run.clusters:
        cluster.restart(query_memory_limit_mb=TIGHT_LIMIT_MB)
    _least_cpu(run, list(_statistics(day)))


def _fixed(name: str, sql: str, answer: ArrayLike, *, repeats: int = 2, v2020: bool = False) -> Case:
    return Case(name, lambda _: (sql, answer), repeats, v2020)


def _aggregates(day: Day) -> Iterator[Case]:
    means, hourly = f"SELECT avg(*) FROM root.day.* {HOURS}", _hourly(day)
    yield _fixed("hourly means", means, hourly)
    yield _fixed("hourly means ALIGN BY DEVICE", f"{means} ALIGN BY DEVICE", hourly.swapaxes(0, 1))
    yield _fixed("hourly means GROUP BY DEVICE", f"{means} GROUP BY DEVICE", hourly.swapaxes(0, 1), v2020=True)
    yield _fixed("SELECT LAST", "SELECT LAST * FROM root.day.*", day[..., -1])
    yield _fixed("`last_value` ALIGN BY DEVICE", "SELECT last_value(*) FROM root.day.* ALIGN BY DEVICE", day[..., -1])
    yield _fixed("all rows of a device", "SELECT * FROM root.day.d000", day[0].T)


def _statistics(day: Day) -> Iterator[Case]:
    answers = {"stddev(*)": day.std(2, ddof=1), "variance(*)": day.var(2, ddof=1), "avg(* * 2)": 2 * day.mean(2)}
    for call, answer in answers.items():
        yield _fixed(f"`{call}` within {TIGHT_LIMIT_MB} MB", f"SELECT {call} FROM root.day.*", answer, repeats=1)
    sql = "SELECT max_by(s0, s0) FROM root.day.* ALIGN BY DEVICE"
    yield _fixed(f"`max_by` within {TIGHT_LIMIT_MB} MB", sql, day[:, 0].max(1), repeats=1)


def _small_selects(day: Day, *, v2020: bool) -> Iterator[Case]:
    """The binding of a statement is cached, but not if its device changes."""

    def rows(device: int, after: int) -> tuple[str, ArrayLike]:
        return f"SELECT s0, s1 FROM root.day.d{device:03} WHERE time > {after} LIMIT 10", day[device, :2, :10].T

    def aggregate(device: int, after: int) -> tuple[str, ArrayLike]:
        sql = f"SELECT count(s1), max_value(s0) FROM root.day.d{device:03} WHERE time > {after}"
        return sql, [ROWS, day[device, 0].max()]

    for name, query in (
        ("other times", lambda number: rows(0, number)),
        ("other devices", lambda number: rows(number % len(day), number)),
        ("aggregate", lambda number: aggregate(number % len(day), number)),
    ):
        yield Case(f"small, {name}{', 2020' * v2020}", query, SMALL_REPEATS, v2020)


def _least_cpu(run: Run, cases: list[Case]) -> None:
    """Add the CPU time of each case in its best round. Other work on the machine can only increase it."""
    numbers = itertools.count()

    def mean_ms(cluster: Cluster, case: Case) -> float | None:
        # The first query fills the caches that other cases have emptied.
        times = [cluster.query_ms(*case.query(next(numbers)), v2020=case.v2020) for _ in range(1 + case.repeats)][1:]
        return None if None in times else statistics.mean(times)

    for case in (case for case in cases if run.only in case.name):
        rounds = [{cluster: mean_ms(cluster, case) for cluster in run.clusters} for _ in range(ROUNDS)]
        for cluster in run.clusters:
            times = [each[cluster] for each in rounds]
            run.add(f"{case.name}, CPU ms", cluster, None if None in times else min(times))


def dashboard(run: Run) -> None:
    """The time until IoTDB's Python client has a DataFrame, for repeated queries.

    The data is a day of 100 devices with 10 fields, sampled every 10 seconds. A figure is a median, and caches are
    warm. Start IoTDB empty for each run: a reused one is faster with the small queries, and slower with the hourly
    means.
    """
    # Not into the environment, where the client's package `tests` would hide ours.
    packages = str(run.systems[0].directory.with_name("client"))
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-deps"]
    subprocess.run([*pip, "--target", packages, *OFFICIAL_CLIENT], check=True)
    sys.path.append(packages)
    from iotdb.Session import Session
    from iotdb.utils.IoTDBConstants import TSDataType
    from iotdb.utils.NumpyTablet import NumpyTablet

    day, types = _day(run), [TSDataType.DOUBLE] * FIELDS
    for system in run.systems:
        with closing(Session(LOOPBACK, system.port(Protocol.CURRENT, "day"), enable_redirection=False)) as session:
            session.open()
            for device, values in enumerate(day.astype(">f8")):
                session.insert_tablet(
                    NumpyTablet(f"root.day.d{device:03}", NAMES, types, [*values], TIMES.astype(">i8"))
                )
            session.execute_non_query_statement("FLUSH")
            for name, sql, answer in _panels(day):
                times = []
                for _ in range(DASHBOARD_REPEATS):
                    begin = time.perf_counter()
                    with session.execute_query_statement(sql) as result:
                        frame = result.todf()
                    times.append(1000 * (time.perf_counter() - begin))
                check(pa.Table.from_pandas(frame), answer, sql)
                run.add(f"{name}, ms", system, statistics.median(times))


def _panels(day: Day) -> Iterator[tuple[str, str, ArrayLike]]:
    maxima = ", ".join(f"max_value({name})" for name in NAMES[:5])
    eight = ", ".join(f"root.day.d{device:03}" for device in range(8))
    by_minute = day[:8, :5, :360].reshape(40, 60, 6).max(axis=2).T
    yield f"last value of {len(day)} series", "SELECT LAST s0 FROM root.day.*", day[:, 0, -1]
    yield "maximum of 60 minutes, 40 series", f"SELECT {maxima} FROM {eight} {MINUTES}", by_minute
    yield "rows of a device above a threshold", "SELECT * FROM root.day.d000 WHERE s0 > 90", day[0].T[day[0, 0] > 90]
    yield f"hourly means of {len(day) * FIELDS:,} series", f"SELECT avg(*) FROM root.day.* {HOURS}", _hourly(day)
