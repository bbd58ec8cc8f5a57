"""What people do with a plant's cluster every day. Each answer is checked against the plant's values."""

import statistics
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache, partial

import numpy as np
from numpy.typing import ArrayLike

from bench.plants.history import SILENT_SERIES, SILENT_VALUE
from bench.plants.plant import DATABASE, DAY_MS, END_MS, HOUR_MS, LEVEL, LINE, Plant
from bench.systems.cluster import Cluster
from iotdb_cluster.errors import RequestError

_CHART_FIELDS = 5
_QUIET_S = 0.25
_QUIET_MS = 10
"""Work has ended once a node uses at most so much more CPU time than when idle, in that many seconds."""
_FLUSHES = 7


@dataclass(frozen=True, slots=True)
class Query:
    sql: str
    answer: ArrayLike

    def cpu_ms(self, cluster: Cluster) -> float | None:
        return cluster.query_ms(self.sql, self.answer)

    def cpu_ms_unless_refused(self, cluster: Cluster) -> float | None:
        """None if the query is refused, such as for its time or memory. A long run then keeps its other figures."""
        try:
            return self.cpu_ms(cluster)
        except RequestError as refusal:
            print(f"{cluster.name} refuses {self.sql}: {refusal}", file=sys.stderr)
            return None


def last_hour(plant: Plant, end_ms: int = END_MS) -> Query:
    """The rows of five series."""
    names = ", ".join(plant.field_names(plant.asked_device)[:_CHART_FIELDS])
    sql = f"SELECT {names} FROM {plant.asked_path} WHERE time >= {end_ms - HOUR_MS}"
    return Query(sql, plant.values_between(plant.asked_device, end_ms - HOUR_MS, end_ms)[:_CHART_FIELDS].T)


def last_value(plant: Plant, end_ms: int = END_MS) -> Query:
    sql = f"SELECT LAST {plant.field_names(plant.asked_device)[LEVEL]} FROM {plant.asked_path}"
    return Query(sql, plant.values_between(plant.asked_device, end_ms - plant.step_ms, end_ms)[LEVEL])


def last_value_of_silent_series() -> Query:
    device, _, name = SILENT_SERIES.rpartition(".")
    return Query(f"SELECT LAST {name} FROM {device}", [SILENT_VALUE])


def daily_means(plant: Plant, days: int) -> Query:
    windows = f"GROUP BY ([{END_MS - days * DAY_MS}, {END_MS}), 1d)"
    sql = f"SELECT avg({plant.field_names(plant.asked_device)[LEVEL]}) FROM {plant.asked_path} {windows}"
    return Query(sql, np.full(days, _mean_of_series(plant)))


@cache
def _mean_of_series(plant: Plant) -> float:
    return float(plant.values(plant.asked_device)[LEVEL].mean())


def count_of_all(plant: Plant, days: int) -> Query:
    """The silent series is last by its name."""
    counts = np.full(plant.devices * plant.fields, days * DAY_MS // plant.step_ms)
    return Query(f"SELECT count(*) FROM {DATABASE}.**", np.append(counts, 1))


def flush_ms(cluster: Cluster, plant: Plant) -> float:
    """The median CPU time for flushing one row, with all the work that follows. The rows come after the history."""
    device, name = f"{LINE}.{plant.device_name(0)}", plant.field_names(0)[0]
    idle_ms = cluster.cpu_ms(partial(time.sleep, 8 * _QUIET_S)) / 8
    costs = []
    for row in range(_FLUSHES):
        cluster.session.execute(f"INSERT INTO {device}(time, {name}) VALUES ({END_MS + row}, {row})")
        costs.append(_cost_until_quiet(cluster, partial(cluster.session.execute, "FLUSH"), idle_ms))
    cluster.query_ms(f"SELECT {name} FROM {device} WHERE time >= {END_MS}", range(_FLUSHES))
    return statistics.median(costs)


def _cost_until_quiet(cluster: Cluster, work: Callable[[], object], idle_ms: float) -> float:
    """`idle_ms` is what the nodes use anyway in `_QUIET_S`. It does not count."""
    cost_ms = cluster.cpu_ms(work)
    while (more_ms := cluster.cpu_ms(partial(time.sleep, _QUIET_S)) - idle_ms) > _QUIET_MS:
        cost_ms += more_ms
    return cost_ms + max(0, more_ms)
