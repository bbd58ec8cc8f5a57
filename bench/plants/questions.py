"""What users ask about one series: the statements of the console, of the manual's recipes, and of a dashboard.

numpy computes each answer from the plant's values.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

import numpy as np
import pyarrow as pa
from numpy.typing import ArrayLike

from bench.plants.plant import (
    COUNTER,
    DAY_MS,
    END_MS,
    HOUR_MS,
    LEVEL,
    LINE,
    MINUTE_MS,
    STATE,
    Plant,
    Times,
    Values,
)

CHART_WIDTH = 1_000
"""In pixels. The console asks for half as many windows at most."""

_CHART_STEPS_MS = (
    *(1_000 * seconds for seconds in (1, 2, 5, 10, 15, 30)),
    *(MINUTE_MS * minutes for minutes in (1, 2, 5, 10, 15, 30)),
    *(HOUR_MS * hours for hours in (1, 2, 3, 6, 12, 24)),
)
_NEIGHBOURS = 9
_ASKED_STATE = 2


@dataclass(frozen=True, slots=True)
class Statement:
    sql: str
    columns: Sequence[ArrayLike]
    """The last columns of the right answer."""
    in_clickhouse: str | None = None
    is_standard: bool = False
    """True for standard SQL, which goes to the PostgreSQL port."""
    has_wildcard: bool = False
    """The columns of a wildcard are compared in the order of their names."""

    def check(self, answer: pa.Table) -> None:
        """Raise unless the answer is right. Times and counts must be exact."""
        if self.has_wildcard:
            answer = answer.select(sorted(answer.column_names))
        for found, right in zip(answer.columns[-len(self.columns) :], map(np.asarray, self.columns), strict=True):
            values = found.cast(pa.from_numpy_dtype(right.dtype)).to_numpy()
            if right.dtype.kind != "f":
                np.testing.assert_array_equal(values, right, err_msg=self.sql, strict=True)
            elif not np.array_equal(values, right):
                np.testing.assert_allclose(values, right, rtol=1e-9, atol=1e-9, err_msg=self.sql, strict=True)


Question = list[Statement]
"""The statements that one action of a user sends."""


class _Windows:
    """The points of a series, divided at some ascending times. The last window ends with the history; none is empty."""

    def __init__(self, times: Times, values: Values, starts: ArrayLike) -> None:
        self._times = times
        self._values = values
        self.starts = np.asarray(starts)
        self._begins = times.searchsorted(self.starts)
        self.counts = np.diff(self._begins, append=len(times))
        lasts = self._begins + self.counts - 1
        self.first_times, self.last_times = times[self._begins], times[lasts]
        self.first_values, self.last_values = values[self._begins], values[lasts]

    def reduced(self, function: np.ufunc) -> Values:
        return function.reduceat(self._values, self._begins)

    def means(self) -> Values:
        return self.reduced(np.add) / self.counts

    def held_sums(self) -> Values:
        """Each value times the milliseconds until the next point. No value holds before the first point."""
        sums = np.add.reduceat(self._values * np.diff(self._times, append=END_MS), self._begins)
        heads = np.where(self._begins > 0, self._values[self._begins - 1] * (self.first_times - self.starts), 0)
        return sums + heads - np.append(heads[1:], 0)

    def held_means(self) -> Values:
        return self.held_sums() / np.diff(np.maximum(self.starts, self._times[0]), append=END_MS)

    def split(self) -> list[Values]:
        return np.split(self._values, self._begins)[1:]


class Questions:
    """Questions about a history of so many days."""

    def __init__(self, plant: Plant, days: int) -> None:
        self._plant = plant
        self._begin_ms = END_MS - days * DAY_MS
        self._device = plant.asked_path
        self._names = plant.field_names(plant.asked_device)
        self._level = self._names[LEVEL]
        self._days = np.arange(self._begin_ms, END_MS, DAY_MS)
        self._by_day = f"GROUP BY ([{self._begin_ms}, {END_MS}), 1d)"
        first, last = self._days[[0, -1]].astype("datetime64[ms]").astype("datetime64[M]")
        self._months = np.arange(first, last + 1).astype("datetime64[ms]").astype(np.int64)

    def _points(self, field: int) -> tuple[Times, Values]:
        return self._plant.points(self._plant.asked_device, field, self._begin_ms, END_MS)

    @cached_property
    def _levels(self) -> tuple[Times, Values]:
        return self._points(LEVEL)

    # ---- the manual's recipes

    def daily_means(self) -> Question:
        sql = f"SELECT avg({self._level}) FROM {self._device} {self._by_day}"
        return [Statement(sql, [self._days, _Windows(*self._levels, self._days).means()])]

    def increase_by_month(self) -> Question:
        """It covers the last 13 months of the calendar, which a year touches. The first step begins before them."""
        name = self._names[COUNTER]
        months = self._months[-13:]
        begin_ms = max(self._begin_ms, int(months[0]) - DAY_MS)
        times, readings = self._plant.points(self._plant.asked_device, COUNTER, begin_ms, END_MS)
        steps = np.diff(readings, prepend=readings[0])
        rises = _Windows(times, np.where(steps < 0, readings, steps), months).reduced(np.add)
        sql = f"SELECT increase({name}) FROM {self._device} GROUP BY ([{months[0]}, {END_MS}), 1mo)"
        before = f"lagInFrame({name}, 1, {name}) OVER (ORDER BY time ROWS 1 PRECEDING)"
        peer = (
            f"SELECT toStartOfMonth(toDateTime(intDiv(time, 1000))) AS month, sum(if(step < 0, {name}, step)) "
            f"FROM (SELECT time, {name}, {name} - {before} AS step FROM points) GROUP BY month ORDER BY month"
        )
        return [Statement(sql, [rises], peer)]

    def ends_of_days(self) -> Question:
        name = self._level
        days = _Windows(*self._levels, self._days)
        sql = f"SELECT first_value({name}), last_value({name}) FROM {self._device} {self._by_day}"
        peer = f"SELECT argMin({name}, time), argMax({name}, time) FROM points {_peer_windows(DAY_MS)}"
        return [Statement(sql, [days.first_values, days.last_values], peer)]

    def mean_in_state(self) -> Question:
        """Tags that report by exception share no rows, so their plant is not asked."""
        if self._plant.reports_by_exception:
            return []
        mean = self._levels[1][self._points(STATE)[1] == _ASKED_STATE].mean()
        sql = f"SELECT avg({self._level}) FROM {{}} WHERE {self._names[STATE]} = {_ASKED_STATE}"
        return [Statement(sql.format(self._device), [[mean]], sql.format("points"))]

    def hours_in_state(self) -> Question:
        times, states = self._points(STATE)
        hours = _Windows(times, (states == _ASKED_STATE).astype(np.float64), self._days).held_sums() / HOUR_MS
        call = f"time_in_state({self._names[STATE]}, 'value'='{_ASKED_STATE}', 'unit'='1h')"
        return [Statement(f"SELECT {call} FROM {self._device} {self._by_day}", [self._days, hours])]

    def all_points(self) -> Question:
        peer = f"SELECT time, {self._level} FROM points ORDER BY time"
        return [Statement(f"SELECT {self._level} FROM {self._device}", self._levels, peer)]

    def percentiles_by_month(self) -> Question:
        percentiles = [np.percentile(month, 95) for month in _Windows(*self._levels, self._months).split()]
        sql = (
            f"SELECT date_trunc('month', time), percentile_cont(0.95) WITHIN GROUP (ORDER BY {self._level}) "
            f"FROM line WHERE device = '{self._device}' GROUP BY 1 ORDER BY 1"
        )
        return [Statement(sql, [percentiles], is_standard=True)]

    # ---- a dashboard

    def last_point(self, *, is_standard: bool) -> Statement:
        rows = f"line WHERE device = '{self._device}' AND" if is_standard else f"{self._device} WHERE"
        since = END_MS - self._plant.step_ms
        sql = f"SELECT {self._level} FROM {rows} time >= {_quoted(since) if is_standard else since}"
        return Statement(sql, [self._levels[1][-1:]], is_standard=is_standard)

    def panel(self, days: int, minutes: int) -> Question:
        """The means of the last days, as Grafana's `$__timeGroup` and `$__timeFilter` ask for them."""
        starts = np.arange(max(self._begin_ms, END_MS - days * DAY_MS), END_MS, minutes * MINUTE_MS)
        first, last = _quoted(int(starts[0])), _quoted(END_MS)
        sql = (
            f'SELECT floor(extract(epoch from time)/{60 * minutes})*{60 * minutes} AS "time", avg({self._level}) '
            f"FROM line WHERE time BETWEEN {first} AND {last} AND device = '{self._device}' GROUP BY 1 ORDER BY 1"
        )
        return [Statement(sql, [starts // 1000, _Windows(*self._levels, starts).means()], is_standard=True)]

    # ---- the console

    def chart(self, length_ms: int | None = None, *, is_held: bool = False) -> Question:
        """The statements of `trackOf` in points.js, for the end of the history or for all of it."""
        begin_ms = self._begin_ms if length_ms is None else END_MS - length_ms
        return [*self._around_chart(begin_ms), *self._line_of_chart(begin_ms, is_held=is_held)]

    @property
    def _path(self) -> str:
        return f"{self._device.removeprefix('root.')}.{self._level}"

    def _around_chart(self, begin_ms: int) -> Question:
        times, values = self._levels
        path, name = self._path, self._level
        end = times.searchsorted(begin_ms)
        earlier = f"WHERE time < {begin_ms} ORDER BY time DESC LIMIT {_NEIGHBOURS}"
        later = f"WHERE time >= {END_MS} LIMIT {_NEIGHBOURS}"
        return [
            Statement(
                f"SELECT min_time({path}), max_time({path}), last_value({path}) FROM root",
                [times[:1], times[-1:], values[-1:]],
                f"SELECT min(time), max(time), (SELECT {name} FROM points ORDER BY time DESC LIMIT 1) FROM points",
            ),
            Statement(
                f"SELECT {path} FROM root {earlier}",
                [column[:end][::-1][:_NEIGHBOURS] for column in (times, values)],
                f"SELECT time, {name} FROM points {earlier}",
            ),
            Statement(f"SELECT {path} FROM root {later}", [values[:0]], f"SELECT {name} FROM points {later}"),
        ]

    def _line_of_chart(self, begin_ms: int, *, is_held: bool) -> Question:
        mean = "time_weighted_avg" if is_held else "avg"
        total = self._chart_aggregates(["count", "min_time", mean, "min_value", "max_value"], begin_ms)
        times, values = self._levels
        first = times.searchsorted(begin_ms)
        if len(times) - first <= CHART_WIDTH:
            sql = f"SELECT {self._path} FROM root WHERE time >= {begin_ms} AND time < {END_MS}"
            return [total, Statement(sql, [times[first:], values[first:]])]
        least_ms = (END_MS - begin_ms) / (CHART_WIDTH / 2)
        step_ms = next((step for step in _CHART_STEPS_MS if step >= least_ms), DAY_MS)
        functions = ["min_time", "max_time", "count", mean, "min_value", "max_value", *["last_value"] * is_held]
        return [total, self._chart_aggregates(functions, begin_ms, step_ms)]

    def _chart_aggregates(self, functions: list[str], begin_ms: int, step_ms: int | None = None) -> Statement:
        name = self._level
        windows = _Windows(*self._levels, np.arange(begin_ms, END_MS, step_ms or END_MS))
        results = {
            "count": (windows.counts, "count()"),
            "min_time": (windows.first_times, "min(time)"),
            "max_time": (windows.last_times, "max(time)"),
            "min_value": (windows.reduced(np.minimum), f"min({name})"),
            "max_value": (windows.reduced(np.maximum), f"max({name})"),
            "last_value": (windows.last_values, f"argMax({name}, time)"),
            "avg": (windows.means(), f"avg({name})"),
            "time_weighted_avg": (windows.held_means(), f"sum({name} * (next - time)) / sum(next - time)"),
        }
        columns, peer_calls = zip(*[results[function] for function in functions], strict=True)
        options = {"time_weighted_avg": ", 'max_gap'='36500d'"}
        calls = [f"{function}({self._path}{options.get(function, '')})" for function in functions]
        within = f"WHERE time >= {begin_ms} AND time < {END_MS}"
        sql = f"SELECT {', '.join(calls)} FROM root {within}"
        rows = f"points {within}"
        if "time_weighted_avg" in functions:
            frame = "ORDER BY time ROWS BETWEEN CURRENT ROW AND 1 FOLLOWING"
            rows = f"(SELECT time, {name}, leadInFrame(time, 1, toInt64({END_MS})) OVER ({frame}) AS next FROM {rows})"
        peer = f"SELECT {', '.join(peer_calls)} FROM {rows}"
        if step_ms is None:
            return Statement(sql, columns, peer)
        groups = f"GROUP BY ([{begin_ms}, {END_MS}), {step_ms}ms)"
        return Statement(f"{sql} {groups}", columns, f"{peer} {_peer_windows(step_ms)}")

    # ---- all devices

    def past_hour(self, *, of_all_fields: bool) -> Question:
        """The means of all series, or the rows of one field. No statistics fit this hour of the first day."""
        plant = self._plant
        begin_ms = self._begin_ms + 10 * HOUR_MS + 10 * MINUTE_MS
        end_ms = begin_ms + HOUR_MS
        clauses = f"FROM {LINE}.* WHERE time >= {begin_ms} AND time < {end_ms}"
        if of_all_fields:
            series = [(device, field) for device in range(plant.devices) for field in range(plant.fields)]
            means = [[plant.points(*one, begin_ms, end_ms)[1].mean()] for one in series]
            return [Statement(f"SELECT avg(*) {clauses}", means, has_wildcard=True)]
        if plant.has_own_names:
            return []
        values = np.concatenate([plant.points(device, LEVEL, begin_ms, end_ms)[1] for device in range(plant.devices)])
        return [Statement(f"SELECT {self._level} {clauses} ORDER BY DEVICE ALIGN BY DEVICE", [values])]


def _quoted(time_ms: int) -> str:
    return f"'{np.datetime64(time_ms, 'ms')}Z'"


def _peer_windows(length_ms: int) -> str:
    return f"GROUP BY intDiv(time, {length_ms}) ORDER BY intDiv(time, {length_ms})"
