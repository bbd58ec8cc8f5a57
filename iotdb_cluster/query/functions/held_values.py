"""Computes a time-weighted aggregate for many series at once. It keeps a few numbers for each cell, and no points.

The steps between the points of one cell are added up while the points are read. The steps across the edges of cells
follow at the end, from the first and the last point of each cell. So a value is split exactly at the borders of
windows, and the results of adjacent windows add up.
"""

from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import TIME, Times, Values, array_of
from iotdb_cluster.query.functions.cells import Amounts, CellRuns, Cells, Steps, time_between
from iotdb_cluster.query.functions.evaluation import Batch, Layout
from iotdb_cluster.query.functions.numbers import differ, subtract
from iotdb_cluster.query.functions.options import ExpressionRefused
from iotdb_cluster.query.functions.sql_types import stored_as
from iotdb_cluster.query.functions.weighted import SERIES, Formula, Weighted
from iotdb_cluster.query.rows import Rows
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import EXACT_IN_DOUBLE, DataType

BEFORE, AFTER = 0, -1
"""The columns of the points next to the range. The cells lie between them."""


class PointRefused(Exception):
    """The series in a row of the table has a point that the function cannot take. The text says why."""

    def __init__(self, row: int, reason: str) -> None:
        super().__init__(reason)
        self.row = row


class _Points(NamedTuple):
    """A table of points, with a row for each series. Where `exists` is false, time and value have no meaning."""

    exists: Mask
    times: Times
    values: Values

    def columns(self, columns: slice) -> "_Points":
        return _Points(self.exists[:, columns], self.times[:, columns], self.values[:, columns])

    def at(self, columns: Positions) -> "_Points":
        return _Points(*(np.take_along_axis(each, columns, axis=1) for each in self))


class HeldValues:
    """One formula for some series, each with a row. The points of a series must be added in order of time."""

    def __init__(self, formula: Formula, series: int, cells: Cells, precision: Precision) -> None:
        self.formula = formula
        self.max_gap = formula.holding.max_gap(precision)
        self._cells = cells
        self._unit = formula.unit_ns * precision.per_second / 10**9
        self._is_counter = formula.function is Weighted.INCREASE
        is_whole = stored_as(formula.argument_kind) in (DataType.INT32, DataType.INT64)
        self._dtype = np.dtype(np.int64 if self._is_counter and is_whole else np.float64)
        shape = series, cells.count + 2
        exists = np.zeros(shape, np.bool_)
        self._first = _Points(exists, np.zeros(shape, TIME), np.zeros(shape, self._dtype))
        self._last = _Points(exists, np.zeros(shape, TIME), np.zeros(shape, self._dtype))
        self._amounts, self._held = np.zeros(shape), np.zeros(shape)
        """The sums of the steps within each cell: of value times time, or of the rises; and of the time."""

    def add(self, rows: Positions, runs: CellRuns, values: Values) -> None:
        """Add points. `rows` has the row of each series of the runs."""
        rows = rows[runs.series]
        values = self._numbers(runs.times, values, rows, runs.begins)
        steps, held = runs.steps(self.max_gap)
        at = rows, runs.cells + 1
        with np.errstate(over="ignore", invalid="ignore"):  # infinity and NaN are valid results
            self._amounts[at] += runs.sums(self._of_steps(values[:-1], values[1:], steps))
            self._held[at] += held
            self._begin_runs(at, runs.times[runs.begins], values[runs.begins])
        self._last.times[at], self._last.values[at] = runs.times[runs.lasts], values[runs.lasts]

    def add_neighbours(self, side: int, rows: Positions, times: Times, values: Values) -> None:
        """Add the last point `BEFORE` the range, or the first one `AFTER` it, for some series."""
        values = self._numbers(times, values, rows, np.arange(len(rows)))
        for points in (self._first, self._last):
            points.exists[rows, side], points.times[rows, side], points.values[rows, side] = True, times, values

    def results(self) -> list[Column]:
        """A column for each series, with a row for each window."""
        with np.errstate(over="ignore", invalid="ignore"):
            amounts, held = map(self._cells.by_window, self._of_cells())
            valid = held > 0
            if self._is_counter:
                # A point at the very end of the range holds for no time, but its rise counts.
                valid |= self._cells.by_window(self._first.exists[:, 1:-1].astype(np.float64)) > 0
                if self._dtype == np.int64:
                    self._check_exact(np.abs(amounts).max(axis=1) >= EXACT_IN_DOUBLE, np.arange(len(amounts)))
            else:
                amounts /= np.where(valid, held, 1) if self.formula.function is Weighted.AVG else self._unit
        return list(map(Column, amounts, [None] * len(amounts) if valid.all() else valid))

    # ---- values

    def _numbers(self, times: Times, values: Values, rows: Positions, begins: Positions) -> Values:
        """The numbers that the points stand for. The points from each of `begins` on are those of one of `rows`."""
        formula = self.formula
        if formula.argument != SERIES:
            layout = Layout([SERIES], {SERIES: formula.series_kind}, formula.rules.nan_is_greatest)
            try:
                column = Batch(Rows(times, (Column(values),)), layout).column(formula.argument)
            except ExpressionRefused as refusal:
                raise PointRefused(int(rows[0]), refusal.message.replace(SERIES.path, "...")) from None
            if column.valid is not None and not column.valid.all():
                at = int(column.valid.argmin())
                raise PointRefused(
                    int(rows[begins.searchsorted(at, "right") - 1]),
                    f"the argument is null at the time {times[at]}, so no value holds. Give it one, as with ELSE 0",
                )
            values = column.values
        if formula.state is not None:
            values = ~differ(values, array_of([formula.state], stored_as(formula.argument_kind)))
        elif values.dtype == np.int64 and not self._is_counter:
            is_large = (values > EXACT_IN_DOUBLE) | (values < -EXACT_IN_DOUBLE)
            self._check_exact(np.logical_or.reduceat(is_large, begins), rows)
        return values.astype(self._dtype, copy=False)

    def _check_exact(self, is_rounded: Mask, rows: Positions) -> None:
        if is_rounded.any() and not self.formula.may_round:
            raise PointRefused(
                int(rows[is_rounded.argmax()]),
                "the result is DOUBLE, which may round integers beyond 2^53. "
                "Write CAST(... AS DOUBLE) around the argument to accept that",
            )

    # ---- steps within a cell

    def _of_steps(self, earlier: Values, later: Values, steps: Steps) -> Amounts:
        """The amount of each whole step from one value to the next."""
        if self._is_counter:
            return np.where(steps.is_close, np.where(later < earlier, later, subtract(later, earlier)), 0.0)
        if self.formula.holding.is_linear:
            earlier = np.where(steps.is_close, earlier / 2 + later / 2, earlier)
        amounts: Amounts = earlier * steps.held
        return amounts

    def _begin_runs(self, at: tuple[Positions, Positions], times: Times, values: Values) -> None:
        """Take the first points of new runs. If a cell has points already, one more step leads from these."""
        is_known = self._first.exists[at]
        known, new = (at[0][is_known], at[1][is_known]), (at[0][~is_known], at[1][~is_known])
        if is_known.any():
            steps = Steps.between(self._last.times[known], times[is_known], self.max_gap)
            self._amounts[known] += self._of_steps(self._last.values[known], values[is_known], steps)
            self._held[known] += steps.held
        self._first.exists[new] = True
        self._first.times[new], self._first.values[new] = times[~is_known], values[~is_known]

    # ---- steps across edges

    def _of_cells(self) -> tuple[Amounts, Amounts]:
        """The amount and the time of each cell, with the parts before its first point and after its last one."""
        exists, edges, cells = self._first.exists, self._cells.edges, slice(1, -1)
        places = np.arange(exists.shape[1])
        first, last = self._first.columns(cells), self._last.columns(cells)
        previous = self._last.at(np.maximum.accumulate(np.where(exists, places, 0), axis=1)[:, :-2])
        upcoming = self._first.at(np.minimum.accumulate(np.where(exists, places, places[-1])[:, ::-1], axis=1)[:, ::-1])
        head_end = np.where(first.exists, first.times, edges[1:])
        head, head_time = self._of_parts(previous, upcoming.columns(cells), edges[:-1], head_end)
        tail, tail_time = self._of_parts(last, upcoming.columns(slice(2, None)), last.times, edges[1:])
        if self._is_counter:
            steps = Steps.between(previous.times, first.times, self.max_gap)
            head = np.where(previous.exists & first.exists, self._of_steps(previous.values, first.values, steps), 0.0)
            tail = np.zeros_like(head)
        return head + self._amounts[:, cells] + tail, head_time + self._held[:, cells] + tail_time

    def _of_parts(self, point: _Points, following: _Points, start: Times, end: Times) -> tuple[Amounts, Amounts]:
        """The amount and the time of the steps after some points, as far as they lie between two times."""
        limit = np.uint64(self.max_gap)
        since, until = (np.minimum(time_between(point.times, time), limit) for time in (start, end))
        held = np.where(point.exists, until - since, 0).astype(np.float64)
        values = point.values
        if self.formula.holding.is_linear:
            length = time_between(point.times, following.times)
            share = (since + held / 2) / np.maximum(length, 1)
            is_line = following.exists & (length <= limit) & (values != following.values)
            values = np.where(is_line, values * (1 - share) + following.values * share, values)
        # NaN and infinity must not reach a cell in which they hold for no time.
        return np.where(held > 0, values * held, 0.0), held
