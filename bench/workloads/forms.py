"""Many forms of ALIGN BY DEVICE, against the one that a scan answers best."""

from collections.abc import Callable
from typing import NamedTuple

import numpy as np
import pyarrow as pa
from numpy.typing import ArrayLike, NDArray

from bench.run import Run
from bench.systems.cluster import Cluster
from bench.writers import BEGIN_MS

MINUTE_MS, HOUR_MS = 60_000, 3_600_000
DEVICES, SERIES, ROWS = 1_000, 10, 1_440
ROUNDS = 3
END_MS = BEGIN_MS + ROWS * MINUTE_MS
HOURLY = f"GROUP BY ([{BEGIN_MS}, {END_MS}), 1h)"
RECENT = f"time >= {END_MS - 10 * MINUTE_MS}"
BASELINE = "hourly `avg(a) WHERE b > 50`"

Grid = NDArray[np.float64]
"""The values of one measurement, by device and row. NaN stands for null."""


class Round(NamedTuple):
    """Each round takes other measurements as `a` and `b`, and another threshold. So no result comes from a cache."""

    a: Grid
    b: Grid
    every: NDArray[np.float64]
    threshold: float


class Form(NamedTuple):
    items: str
    clauses: str
    expected: Callable[[Round], ArrayLike]


def _means(values: Grid, counts: NDArray[np.bool_], length: int) -> Grid:
    shape = (len(values), -1, length)
    with np.errstate(invalid="ignore"):
        means: Grid = np.where(counts, values, 0).reshape(shape).sum(axis=2) / counts.reshape(shape).sum(axis=2)
    return means


def _run_lengths(truths: NDArray[np.bool_]) -> tuple[NDArray[np.intp], NDArray[np.intp]]:
    """The device and the length of each run of true values."""
    edges = np.diff(truths.astype(np.int8), prepend=0, append=0)
    (devices, begins), (_, ends) = (edges == 1).nonzero(), (edges == -1).nonzero()
    return devices, ends - begins


def _modes(values: Grid) -> list[float]:
    modes = []
    for row in values:
        _, firsts, counts = np.unique(row, return_index=True, return_counts=True)
        modes.append(row[firsts[counts == counts.max()].min()])
    return modes


def _variation_counts(values: Grid, delta: float) -> NDArray[np.intp]:
    is_first = np.ones(values.shape, np.bool_)
    heads = values[:, 0]
    for row in range(1, ROWS):
        is_first[:, row] = np.abs(values[:, row] - heads) > delta
        heads = np.where(is_first[:, row], values[:, row], heads)
    return np.diff(np.flatnonzero(is_first), append=values.size)


def _sliding_means(values: Grid) -> Grid:
    return np.column_stack([values[:, begin : begin + 120].mean(axis=1) for begin in range(0, ROWS, 60)])


def _m4(values: Grid, length: int) -> Grid:
    windows = values.reshape(-1, length)
    is_chosen = np.zeros(windows.shape, np.bool_)
    is_chosen[:, [0, -1]] = True
    for best in (windows.argmin(axis=1), windows.argmax(axis=1)):
        (differing,) = (windows[np.arange(len(windows)), best] != windows[:, -1]).nonzero()
        is_chosen[differing, best[differing]] = True
    return windows[is_chosen]


def _filled(data: Round) -> Grid:
    """The last measurement lacks every second value."""
    return np.dstack([data.a[:, -10:], data.every[-1][:, -10::2].repeat(2, axis=1)])


FORMS = {
    BASELINE: Form("avg({a})", "WHERE {b} > {threshold} " + HOURLY, lambda d: _means(d.a, d.b > d.threshold, 60)),
    "`avg(a)`": Form("avg({a})", "", lambda d: d.a.mean(axis=1)),
    "hourly `avg(a) WHERE a > b`": Form("avg({a})", "WHERE {a} > {b} " + HOURLY, lambda d: _means(d.a, d.a > d.b, 60)),
    "`stddev(a)`": Form("stddev({a})", "", lambda d: d.a.std(axis=1, ddof=1)),
    "`max_by(b, a)`": Form("max_by({b}, {a})", "", lambda d: d.b[np.arange(len(d.b)), d.a.argmax(axis=1)]),
    "`avg(a * b)`": Form("avg({a} * {b})", "", lambda d: (d.a * d.b).mean(axis=1)),
    "`a * 1.8 + 32`, last ten minutes": Form("{a} * 1.8 + 32", f"WHERE {RECENT}", lambda d: d.a[:, -10:] * 1.8 + 32),
    "`* WHERE a > 80`, last ten minutes": Form(
        "*",
        "WHERE {a} > {threshold} + 30 AND " + RECENT,
        lambda d: d.every[:, :, -10:].transpose(1, 2, 0)[d.a[:, -10:] > d.threshold + 30],
    ),
    "`count_if`": Form(
        "count_if({a} > {threshold}, keep >= 1)",
        "",
        lambda d: np.bincount(_run_lengths(d.a > d.threshold)[0], minlength=len(d.a)),
    ),
    "`count_time(*)`": Form("count_time(*)", "", lambda d: [ROWS] * len(d.a)),
    "`mode(a)`": Form("mode({a})", "", lambda d: _modes(d.a)),
    "`time_duration(a)`": Form("time_duration({a})", "", lambda d: [(ROWS - 1) * MINUTE_MS] * len(d.a)),
    "`sum(CASE ...)`": Form(
        "sum(CASE WHEN {a} > {threshold} THEN {b} ELSE 0 END)", "", lambda d: (d.b * (d.a > d.threshold)).sum(axis=1)
    ),
    "sliding windows": Form("avg({a})", f"GROUP BY ([{BEGIN_MS}, {END_MS}), 2h, 1h)", lambda d: _sliding_means(d.a)),
    "GROUP BY SESSION": Form("avg({a})", "GROUP BY SESSION(5m)", lambda d: d.a.mean(axis=1)),
    "GROUP BY VARIATION": Form("count({a})", "GROUP BY VARIATION({a}, 10)", lambda d: _variation_counts(d.a, 10)),
    "GROUP BY CONDITION": Form(
        "count({a})",
        "GROUP BY CONDITION({a} > {threshold}, KEEP >= 1)",
        lambda d: _run_lengths(d.a > d.threshold)[1],
    ),
    "GROUP BY COUNT": Form("avg({a})", "GROUP BY COUNT({a}, 120)", lambda d: d.a.reshape(-1, 120).mean(axis=1)),
    "rows with FILL, last ten minutes": Form("{a}, s9", f"WHERE {RECENT} FILL(PREVIOUS)", _filled),
    "`M4`": Form("M4({a}, 'windowSize'='120')", "", lambda d: _m4(d.a, 120)),
    "`ORDER BY time DESC LIMIT 10`": Form("{a}", "ORDER BY time DESC LIMIT 10", lambda d: d.a[:10, -1]),
}


def forms(run: Run) -> None:
    """The CPU time of many forms of ALIGN BY DEVICE, for a day of 1,000 devices with 10 series.

    Each device has 1,440 rows, in files. A figure is the best of three rounds, each with other fields.
    """
    every = fleet_values(run)
    for cluster in run.clusters:
        write_fleet(cluster, every)
        times_ms = {name: _least_ms(cluster, form, every) for name, form in FORMS.items() if _is_chosen(run, name)}
        for name, took_ms in times_ms.items():
            run.add(f"{name}, CPU ms", cluster, took_ms)
        ratios = [took_ms / times_ms[BASELINE] for name, took_ms in times_ms.items() if name != BASELINE]
        run.add("the costliest form against the first", cluster, max(ratios, default=1))
        run.add("the median form against the first", cluster, float(np.median(ratios or [1])))


def _is_chosen(run: Run, name: str) -> bool:
    return name == BASELINE or run.only in name


def fleet_values(run: Run) -> NDArray[np.float64]:
    """Random walks of two decimals, by measurement, device and row."""
    steps = np.random.default_rng(80).normal(0, 1, (SERIES, run.scaled(DEVICES, 10), ROWS))
    every = (50 + steps.cumsum(axis=2)).round(2)
    every[-1, :, 1::2] = np.nan
    return every


def write_fleet(cluster: Cluster, every: NDArray[np.float64]) -> None:
    """Write the devices `root.p.d0000` and so on, an hour at a time, and flush them."""
    names = pa.array([f"d{number:04}" for number in range(every.shape[1])])
    devices = pa.DictionaryArray.from_arrays(np.arange(len(names), dtype=np.int32).repeat(60), names)
    for first in range(0, ROWS, 60):
        times = np.tile(BEGIN_MS + MINUTE_MS * np.arange(first, first + 60), len(names))
        hour = every[:, :, first : first + 60].reshape(SERIES, -1)
        columns = {f"s{number}": pa.array(values, mask=np.isnan(values)) for number, values in enumerate(hour)}
        cluster.session.insert_table(pa.table({"device": devices, "time": times, **columns}), prefix="root.p")
    cluster.flush()


def _least_ms(cluster: Cluster, form: Form, every: NDArray[np.float64]) -> float:
    times_ms = []
    for number in range(ROUNDS):
        data = Round(every[2 * number], every[2 * number + 1], every, 50 + number)
        text = f"SELECT {form.items} FROM root.p.* {form.clauses} ALIGN BY DEVICE"
        sql = text.format(a=f"s{2 * number}", b=f"s{2 * number + 1}", threshold=data.threshold)
        times_ms.append(cluster.query_ms(sql, form.expected(data)))
    return min(took_ms for took_ms in times_ms if took_ms is not None)
