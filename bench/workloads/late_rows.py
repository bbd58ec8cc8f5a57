"""What scattered late rows cost a chart that refreshes, and a filter for rare values."""

import statistics
from collections.abc import Callable
from functools import partial

import numpy as np
import pyarrow as pa

from bench.run import Run
from bench.systems.cluster import Cluster
from bench.writers import BEGIN_MS

DEVICES, HALLS = 24, 4
STEP_MS, WINDOW_MS, HOUR_MS = 2_000, 600_000, 3_600_000
ROWS_OF_A_WINDOW = WINDOW_MS // STEP_MS
START_MS = BEGIN_MS // HOUR_MS * HOUR_MS
LATE_COUNTS = (12, 3_000)
RARE_VALUE = 9_999.0
ROUNDS = 15


class _Plant:
    """Devices with a value every two seconds, all flushed, and the late rows that lie between those values."""

    def __init__(self, cluster: Cluster, hours: int) -> None:
        self.cluster = cluster
        self._random = np.random.default_rng(125)
        self._windows = hours * HOUR_MS // WINDOW_MS
        self._times = START_MS + STEP_MS * np.arange(self._windows * ROWS_OF_A_WINDOW)
        self._names = [f"h{device * HALLS // DEVICES}.k{device:02}" for device in range(DEVICES)]
        values = (50 + self._random.normal(0, 5, (DEVICES, len(self._times)))).round(2)
        values[0, 0] = RARE_VALUE
        for name, own in zip(self._names, values, strict=True):
            self._insert(name, self._times, own)
        cluster.flush()
        by_window = values.reshape(HALLS, -1, self._windows, ROWS_OF_A_WINDOW)
        self._sums = by_window.sum(axis=(1, 3))
        self._counts = np.full(self._sums.shape, by_window.shape[1] * ROWS_OF_A_WINDOW)
        self._late_writes = 0

    def _insert(self, name: str, times: np.ndarray, values: np.ndarray) -> None:
        self.cluster.session.insert_tablet(f"root.plant.{name}", ["heat"], ["DOUBLE"], times, [values])

    def add_late_rows(self, count: int, device_count: int) -> None:
        """Write rows at random times, which the first devices share among them."""
        self._late_writes += 1
        rows = self._random.choice(len(self._times), min(count, len(self._times)), replace=False)
        for device, own in enumerate(np.array_split(rows, device_count)):
            self._insert(self._names[device], self._times[np.sort(own)] + self._late_writes, np.full(len(own), 70.0))
            places = device * HALLS // DEVICES, own // ROWS_OF_A_WINDOW
            np.add.at(self._sums, places, 70.0)
            np.add.at(self._counts, places, 1)

    def refresh_ms(self) -> float:
        windows = f"[{START_MS}, {START_MS + self._windows * WINDOW_MS}), 10m"
        chart = f"SELECT avg(heat) FROM root.plant.*.* GROUP BY ({windows}), LEVEL=2"
        return self.cluster.required_query_ms(chart, (self._sums / self._counts).T)

    def filter_ms(self) -> float:
        def has_the_rare_value(answer: pa.Table) -> bool:
            return answer.column("heat").to_pylist() == [RARE_VALUE]

        rare = "SELECT heat FROM root.plant.*.* WHERE heat > 9000 ALIGN BY DEVICE"
        return self.cluster.required_query_ms(rare, has_the_rare_value)


def late_rows(run: Run) -> None:
    """The refresh of a chart and a filter for rare values, before and after scattered late rows, in CPU time.

    The chart has 24 devices, which get 12 and then 3,000 late rows. The first refresh after them is listed separately,
    because it must compute their windows again. The other figures are medians.
    """
    plants = [_Plant(cluster, run.scaled(72)) for cluster in run.clusters]
    measure = partial(_measure_in_turns, run, plants)
    measure("a new chart", _Plant.refresh_ms, rounds=1)
    without_ms = measure("a refresh, no late rows", _Plant.refresh_ms)
    measure("a filter for a rare value, no late rows", _Plant.filter_ms)
    for count, device_count in zip(LATE_COUNTS, (1, DEVICES), strict=True):
        for plant in plants:
            plant.add_late_rows(count, device_count)
        measure(f"the first refresh after {count:,} late rows", _Plant.refresh_ms, rounds=1)
        with_ms = measure(f"a later refresh, {count:,} late rows", _Plant.refresh_ms)
        for plant, before_ms, after_ms in zip(plants, without_ms, with_ms, strict=True):
            run.add(f"a refresh with {count:,} late rows against one with none", plant.cluster, after_ms / before_ms)
    measure("a filter for a rare value, late rows in memory", _Plant.filter_ms, rounds=5)
    for plant in plants:
        plant.cluster.flush()
    measure("a filter for a rare value, late rows flushed", _Plant.filter_ms, rounds=5)


def _measure_in_turns(
    run: Run, plants: list[_Plant], case: str, query: Callable[[_Plant], float], rounds: int = ROUNDS
) -> list[float]:
    """Add the median of a query's CPU time in each plant to the figures, and return these medians."""
    times_ms = [[query(plant) for plant in plants] for _ in range(rounds)]
    medians = [statistics.median(own) for own in zip(*times_ms, strict=True)]
    for plant, median in zip(plants, medians, strict=True):
        run.add(f"{case}, CPU ms", plant.cluster, median)
    return medians
