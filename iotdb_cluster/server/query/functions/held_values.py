"""Computes a time-weighted aggregate for many series at once, without keeping their points.

In a time-weighted aggregate, each value is *held* until the next point, but for at most `max_gap`. A *step* leads from
one point to the next. Its *amount* is the value multiplied by the time for which it is held, or the rise if the series
is a counter. With the method 'linear', the value instead follows a straight line to the next point, if that is within
`max_gap`. The difficulty is that steps cross the borders of windows, and that windows may overlap. So time is divided
into *cells*, the intervals between all borders (see `cells.py`). For each series and cell, only the first point, the
last point and two sums are kept.

The steps between the points of one cell are added up while the points are read. The steps across the edges of cells
follow at the end, from the first and the last point of each cell. So a step is split exactly at the borders of windows,
and the results of adjacent windows add up. For example, a value of 5 that is held from time 8 to time 14 adds 10 to a
cell that ends at 10, and 20 to the next cell. The rise of a counter is not split: it belongs to the cell of the later
reading.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import NamedTuple

import numpy as np
from numpy.typing import DTypeLike

from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import TIME, Times, Values, array_of
from iotdb_cluster.server.query.assumptions import Assumption
from iotdb_cluster.server.query.context import Guard
from iotdb_cluster.server.query.functions.cells import Amounts, CellRuns, Cells, Steps, time_between
from iotdb_cluster.server.query.functions.counter_steps import CounterSteps, counter_steps
from iotdb_cluster.server.query.functions.evaluation import Batch, Layout
from iotdb_cluster.server.query.functions.evaluator import Evaluator
from iotdb_cluster.server.query.functions.large_steps import Changes, LargeSteps, is_large
from iotdb_cluster.server.query.functions.numbers import differ
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.functions.sql_types import stored_as
from iotdb_cluster.server.query.functions.weighted import SERIES, Formula, Weighted
from iotdb_cluster.server.query.rows import Rows
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME, Precision
from iotdb_cluster.types.schema import EXACT_IN_DOUBLE, DataType

BEFORE, AFTER = 0, -1
"""The table columns for the points just before and just after the range. The cells lie between these columns."""

_ANY_GAP = 2**64 - 1


class PointRefused(Exception):
    """The error for a series with a point that the function cannot accept.

    `row` is the row of the series in the table, and the message says why.
    """

    def __init__(self, row: int, reason: str) -> None:
        super().__init__(reason)
        self.row = row


class _Points(NamedTuple):
    """A table of points with a row for each series, or a selection from such a table.

    Where `exists` is false, the other fields have no meaning.
    """

    exists: Mask
    times: Times
    values: Values
    has_value: Mask
    """False where the aggregated expression is null.

    Such a point only ends the time for which the previous value is held, and its item in `values` is 0.
    """

    @classmethod
    def blank(cls, shape: tuple[int, int], dtype: DTypeLike) -> _Points:
        return cls(np.zeros(shape, np.bool_), np.zeros(shape, TIME), np.zeros(shape, dtype), np.zeros(shape, np.bool_))

    def take(self, places: slice | Positions | Mask | tuple[Positions | slice, Positions | slice]) -> _Points:
        return _Points(self.exists[places], self.times[places], self.values[places], self.has_value[places])

    def put(self, places: tuple[Positions, Positions | int], points: _Points) -> None:
        for table, new in zip(self, points, strict=True):
            table[places] = new

    def columns(self, columns: slice) -> _Points:
        return self.take((slice(None), columns))

    def at(self, columns: Positions) -> _Points:
        return _Points._make(np.take_along_axis(each, columns, axis=1) for each in self)


_RowsOf = Callable[[Positions], Positions]
"""A function that maps positions of points, or of steps between points, to the row numbers of their series.

Only few of these row numbers are ever needed, so no array holds them all.
"""

AddReadings = Callable[[Positions, Times, Values], None]
"""A function that takes points in order of series and time, as the row, the timestamp and the value of each."""


class HeldValues:
    """The running state of one time-weighted aggregate for several series, kept in arrays with a row for each series.

    The points of a series must be added in order of time. `rise_gap` is the longest time between two readings across
    which `increase` without 'max_gap' counts a rise, or None for no limit.
    """

    def __init__(
        self, formula: Formula, series: int, cells: Cells, precision: Precision, rise_gap: int | None, guard: Guard
    ) -> None:
        self.formula = formula
        self._guard = guard
        self.max_gap = formula.holding.max_gap(precision)
        self.is_counter = formula.function is Weighted.INCREASE
        self._rise_gap = np.uint64(self.max_gap if formula.holding.max_gap_ns else rise_gap or _ANY_GAP)
        self._cells = cells
        self._unit = formula.unit_ns * precision.per_second / 10**9
        is_whole = stored_as(formula.argument_kind) in (DataType.INT32, DataType.INT64)
        self._dtype = np.dtype(np.int64 if self.is_counter and is_whole else np.float64)
        shape = series, cells.count + 2
        self._first, self._last = _Points.blank(shape, self._dtype), _Points.blank(shape, self._dtype)
        self._amounts, self._held = np.zeros(shape), np.zeros(shape)
        """The sums of the steps within each cell.

        `_amounts` sums value times duration, or the rises of a counter, and `_held` sums the durations.
        """
        self._assumed = {kind: (np.full(series, GREATEST_TIME), np.full(series, LEAST_TIME)) for kind in Assumption}
        """The first and the last timestamp that each `Assumption` affects, for each series."""
        is_judged = self.is_counter and not formula.holding.names_restarts
        self._large = LargeSteps(series, self._dtype, self._add_large) if is_judged else None
        """Judges the large steps of counters, unless the option 'restarts' says how they count."""
        self.earlier_doubts: list[int] = []
        """The timestamps of the doubtful steps just before the range, which belong with those at its start."""

    @property
    def has_points(self) -> Mask:
        """Return a mask of the series that have a point within the time range that is aggregated."""
        has_any: Mask = np.logical_or.reduce(self._first.exists[:, 1:-1], axis=1)
        return has_any

    @property
    def previous_times(self) -> tuple[Mask, Times]:
        """Return for each series whether it has a point before the aggregated range, and that point's timestamp."""
        return self._last.exists[:, BEFORE], self._last.times[:, BEFORE]

    def without_previous(self, rows: Positions) -> Positions:
        return rows.compress(~self._last.exists[rows, BEFORE])

    def add(self, rows: Positions, runs: CellRuns, values: Values) -> None:
        """Add the points of several series, whose timestamps are in `runs`.

        `rows` has, for each series of `runs`, the number of that series in this object.
        """
        rows = rows[runs.series]
        points = self._points(runs.times, values, lambda places: rows[runs.run_of(places)])
        if not self.is_counter or points.has_value.all():
            self._add_runs(rows, runs, points)
        elif points.has_value.any():
            (kept,) = points.has_value.nonzero()
            kept_runs = CellRuns(self._cells, runs.times[kept], kept.searchsorted(runs.lasts, "right"))
            self._add_runs(rows[kept_runs.series], kept_runs, points.take(kept))

    def add_neighbours(self, side: int, rows: Positions, times: Times, values: Values) -> None:
        """Add the last point `BEFORE` the range, or the first one `AFTER` it, for some series.

        A row may be given several points in order of time. Of these, the last one that the function does not skip is
        used.
        """
        if not len(rows):
            return
        points = self._points(times, values, rows.take)
        (kept,) = (points.has_value if self.is_counter else points.exists).nonzero()
        kept = kept[np.diff(rows[kept], append=-1) != 0]
        for table in (self._first, self._last):
            table.put((rows[kept], side), points.take(kept))

    def undecided(self) -> tuple[Positions, Positions]:
        """Return the rows of the counters whose steps need earlier readings, and of those that need later ones."""
        if self._large is None:
            return np.empty(0, np.intp), np.empty(0, np.intp)
        return self._large.undecided(int(self._cells.firsts[0]), int(self._cells.firsts[-1]) - 1)

    @contextmanager
    def earlier_readings(self) -> Iterator[AddReadings]:
        """Yield a function that takes the counters' points of a time range just before all points that are known."""
        assert self._large is not None, "only such counters are undecided"
        earlier = LargeSteps(len(self._amounts), self._dtype, lambda changes: None)
        yield partial(self._add_readings, earlier)
        self._large.prepend(earlier)

    def add_later_readings(self, rows: Positions, times: Times, values: Values) -> None:
        """Add the next points of counters after the range, which only serve to judge the last steps in it."""
        assert self._large is not None, "only such counters are undecided"
        self._add_readings(self._large, rows, times, values)

    def _add_readings(self, large: LargeSteps, rows: Positions, times: Times, values: Values) -> None:
        if len(rows):
            points = self._points(times, values, rows.take)
            _add_by_series(large, rows[points.has_value], None, points.take(points.has_value))

    def add_step_into_range(self) -> None:
        """Let the step from the point `BEFORE` the range be judged. Call this once, when that point is known."""
        if self._large is not None:
            (rows,) = (self._last.exists[:, BEFORE] & self.has_points).nonzero()
            earlier = LargeSteps(len(self._amounts), self._dtype, lambda changes: None)
            _add_by_series(earlier, rows, None, self._last.take((rows, np.full(len(rows), BEFORE))))
            self._large.prepend(earlier)

    def results(self) -> Column:
        """Return the results in all windows for the first series, then those for the second one, and so on."""
        if self._large is not None:
            self._large.finish()
        with np.errstate(over="ignore", invalid="ignore"):
            amounts, held = map(self._cells.by_window, self._of_cells())
            valid = held > 0
            if self.is_counter:
                # A point at the very end of the range holds for no time, but its rise counts.
                valid |= self._cells.by_window(self._first.exists[:, 1:-1].astype(np.float64)) > 0
                if self._dtype == np.int64:
                    self._check_exact(np.flatnonzero(np.abs(amounts).max(axis=1) >= EXACT_IN_DOUBLE))
            else:
                amounts /= np.where(valid, held, 1) if self.formula.function is Weighted.AVG else self._unit
        return Column(amounts.ravel(), None if valid.all() else valid.ravel())

    def assumptions(self) -> Iterator[tuple[Assumption, int, int, int]]:
        """Yield each `Assumption` behind the `results`, with the series' row and the first and last affected time."""
        for assumption, (firsts, lasts) in self._assumed.items():
            for row in np.flatnonzero(firsts <= lasts).tolist():
                yield assumption, row, int(firsts[row]), int(lasts[row])

    # ---- values

    def _points(self, times: Times, values: Values, rows_of: _RowsOf) -> _Points:
        """Convert stored points to the numbers that are aggregated, by evaluating the aggregate's argument.

        For `time_in_state`, the number is 1 where the argument has the wanted value, and otherwise 0.
        """
        formula = self.formula
        exists = has_value = np.ones(len(times), np.bool_)
        if formula.argument == SERIES:
            values = self._numbers(values)
        else:
            layout = Layout([SERIES], {SERIES: formula.series_kind}, formula.rules.nan_is_greatest)
            try:
                column = Evaluator(Rows(times, (Column(values),)), layout, self._guard).joined(self._computed)
            except ExpressionRefused as refusal:
                (row,) = rows_of(np.arange(1))
                raise PointRefused(int(row), refusal.message.replace(SERIES.path, "...")) from None
            values = column.values
            has_value = exists if column.valid is None else column.valid
        if values.dtype == np.int64 and not self.is_counter:
            is_large = (values > EXACT_IN_DOUBLE) | (values < -EXACT_IN_DOUBLE)
            self._check_exact(rows_of(np.flatnonzero(is_large & has_value)))
        if has_value is not exists:
            values = np.where(has_value, values, 0)
        return _Points(exists, times, values.astype(self._dtype, copy=False), has_value)

    def _computed(self, batch: Batch) -> Column:
        column = batch.column(self.formula.argument)
        return Column(self._numbers(column.values), column.valid)

    def _numbers(self, values: Values) -> Values:
        state, data_type = self.formula.state, stored_as(self.formula.argument_kind)
        return values if state is None else ~differ(values, array_of([state], data_type))

    def _check_exact(self, rounded_rows: Positions) -> None:
        if len(rounded_rows) and not self.formula.may_round:
            raise PointRefused(
                int(rounded_rows[0]),
                "the result is DOUBLE, which may round integers beyond 2^53. "
                "Write CAST(... AS DOUBLE) around the argument to accept that",
            )

    # ---- assumptions

    def _note(self, assumption: Assumption, rows: Positions, times: Times) -> None:
        counts = self._cells.is_in_window(times)
        firsts, lasts = self._assumed[assumption]
        np.minimum.at(firsts, rows[counts], times[counts])
        np.maximum.at(lasts, rows[counts], times[counts])

    # ---- steps within a cell

    def _add_runs(self, rows: Positions, runs: CellRuns, points: _Points) -> None:
        def rows_of(places: Positions) -> Positions:
            return rows[runs.run_of(places)]

        steps, held = runs.steps(self.max_gap)
        earlier, later = points.take(slice(-1)), points.take(slice(1, None))
        if not earlier.has_value.all():
            held = runs.sums(steps.held * earlier.has_value)
        # No step leads from one run to the next, which may be of another series.
        earlier = earlier._replace(exists=earlier.exists.copy())
        earlier.exists[runs.lasts[:-1]] = False
        at = rows, runs.cells + 1
        with np.errstate(over="ignore", invalid="ignore"):  # infinity and NaN are valid results
            if self._large is None:
                amounts = self._of_steps(earlier, later, steps, rows_of)
            else:
                # This is `_rises`, without finding the large steps a second time.
                earlier.exists[_add_by_series(self._large, rows, runs.begins, points)[1:]] = False
                amounts = self._counted(earlier, later, rows_of).rises
            self._amounts[at] += runs.sums(amounts)
            self._held[at] += held
            self._begin_runs(at, points.take(runs.begins))
        self._last.put(at, points.take(runs.lasts))

    def _of_steps(self, earlier: _Points, later: _Points, steps: Steps, rows_of: _RowsOf) -> Amounts:
        """Return what each step from one point to the next adds: value times duration, or the rise of a counter."""
        if self.is_counter:
            return self._rises(earlier, later, rows_of)
        values = earlier.values
        if self.formula.holding.is_linear:
            is_line = steps.is_close & earlier.has_value & later.has_value
            values = np.where(is_line, values / 2 + later.values / 2, values)
        amounts: Amounts = values * steps.held
        return amounts

    def _rises(self, earlier: _Points, later: _Points, rows_of: _RowsOf) -> Amounts:
        """Return the rises of a counter, except for the steps that `_add_large` gets later."""
        if self._large is not None:
            earlier = earlier._replace(exists=earlier.exists & ~is_large(earlier.values, later.values))
        return self._counted(earlier, later, rows_of).rises

    def _counted(self, earlier: _Points, later: _Points, rows_of: _RowsOf) -> CounterSteps:
        is_bridged = earlier.exists & (time_between(earlier.times, later.times) <= self._rise_gap)
        steps = counter_steps(earlier.values, later.values, is_bridged, may_restart=self.formula.holding.may_restart)
        for assumption, candidates in steps.assumed.items():
            if len(places := candidates[earlier.exists[candidates]]):
                self._note(assumption, rows_of(places), later.times[places])
        if self._dtype == np.int64:
            # A rounded fall may cancel a rounded rise. The size of their sum would not show that.
            self._check_exact(rows_of(np.flatnonzero(steps.rises <= -EXACT_IN_DOUBLE)))
        return steps

    def _add_large(self, changes: Changes) -> None:
        """Add the large steps of counters to their cells, and leave out the doubtful ones."""
        first, end = self._cells.firsts[0], self._cells.firsts[-1]
        is_excused = changes.are_high_falls() & (changes.climb_times >= first)
        self.earlier_doubts += changes.times[(changes.is_doubtful | is_excused) & (changes.times < first)].tolist()
        changes = changes.take((changes.times >= first) & (changes.times < end))
        rows, times = changes.rows, changes.times
        is_doubtful = changes.is_doubtful & (time_between(changes.starts, times) <= self._rise_gap)
        for assumption, own in ((Assumption.BAD_READING, ~changes.is_open), (Assumption.OPEN_FALL, changes.is_open)):
            self._note(assumption, rows[is_doubtful & own], times[is_doubtful & own])
        earlier = _Points(~is_doubtful, changes.starts, changes.earlier, ~is_doubtful)
        with np.errstate(over="ignore", invalid="ignore"):
            steps = self._counted(earlier, earlier._replace(times=times, values=changes.later), rows.take)
            steps.rises[steps.assumed[Assumption.NO_RESTART]] = 0
            np.add.at(self._amounts, (rows, self._cells.firsts.searchsorted(times, "right")), steps.rises)

    def _begin_runs(self, at: tuple[Positions, Positions], points: _Points) -> None:
        """Record `points` as the first points of their series in some cells (intervals between window borders).

        `at` has the row and the cell of each point. If a cell already has points of the series, add the step from the
        last of them to the new point instead.
        """
        is_known = self._first.exists[at]
        known, new = (at[0][is_known], at[1][is_known]), (at[0][~is_known], at[1][~is_known])
        if is_known.any():
            earlier, later = self._last.take(known), points.take(is_known)
            steps = Steps.between(earlier.times, later.times, self.max_gap)
            self._amounts[known] += self._of_steps(earlier, later, steps, known[0].take)
            self._held[known] += steps.held * earlier.has_value
        self._first.put(new, points.take(~is_known))

    # ---- steps across edges

    def _of_cells(self) -> tuple[Amounts, Amounts]:
        """Return two sums for each series and cell (interval between window borders): the amount and the held time.

        The amount is value times duration, or the rise of a counter. Both sums include the time before the cell's first
        point and after its last point.
        """
        exists, edges, cells = self._first.exists, self._cells.edges, slice(1, -1)
        places = np.arange(exists.shape[1])
        first, last = self._first.columns(cells), self._last.columns(cells)
        previous = self._last.at(np.maximum.accumulate(np.where(exists, places, 0), axis=1)[:, :-2])
        upcoming = self._first.at(np.minimum.accumulate(np.where(exists, places, places[-1])[:, ::-1], axis=1)[:, ::-1])
        head_end = np.where(first.exists, first.times, edges[1:])
        head, head_time = self._of_parts(previous, upcoming.columns(cells), edges[:-1], head_end)
        tail, tail_time = self._of_parts(last, upcoming.columns(slice(2, None)), last.times, edges[1:])
        if self.is_counter:
            head, tail = np.zeros_like(head), np.zeros_like(tail)
            rows, _ = first.exists.nonzero()
            head[first.exists] = self._rises(previous.take(first.exists), first.take(first.exists), rows.take)
        return head + self._amounts[:, cells] + tail, head_time + self._held[:, cells] + tail_time

    def _of_parts(self, point: _Points, following: _Points, start: Times, end: Times) -> tuple[Amounts, Amounts]:
        """Return value times duration, and the duration, of the time from each `point` to the `following` one.

        Only the time between `start` and `end` counts, and no more than `max_gap` after the point.
        """
        limit = np.uint64(self.max_gap)
        since, until = (np.minimum(time_between(point.times, time), limit) for time in (start, end))
        held = np.where(point.has_value, until - since, 0).astype(np.float64)
        values = point.values
        if self.formula.holding.is_linear:
            length = time_between(point.times, following.times)
            share = (since + held / 2) / np.maximum(length, 1)
            is_line = following.has_value & (length <= limit) & (values != following.values)
            values = np.where(is_line, values * (1 - share) + following.values * share, values)
        # NaN and infinity must not reach a cell in which they hold for no time.
        return np.where(held > 0, values * held, 0.0), held


def _add_by_series(large: LargeSteps, rows: Positions, begins: Positions | None, points: _Points) -> Mask:
    """Pass several series to `LargeSteps.add`. `rows` has the row of each run at `begins`, or else of each point."""
    if not len(rows):
        return np.zeros(0, np.bool_)
    (firsts,) = np.diff(rows, prepend=-1).nonzero()
    return large.add(rows[firsts], firsts if begins is None else begins[firsts], points.times, points.values)
