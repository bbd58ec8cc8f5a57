"""Questions, and their answers by the model. Each one goes to every node, and a node reads its own replica."""

import json
import math
from collections import Counter
from dataclasses import dataclass
from itertools import filterfalse

import numpy as np

from tests.sim.stories.model import HOUR_MS, HOURS, START_MS, TICKS, database_of, times_of
from tests.sim.stories.step import Step, needed, pattern_of, where
from tests.sim.stories.values import NUMBERS

_SHOWN_DIFFERENCES = 5


class WrongAnswer(Exception):
    """The cluster and the model disagree."""


@dataclass(frozen=True)
class About:
    """A computed number. Its last digits, and the sign of a zero, depend on the order of the points."""

    number: float

    def admits(self, found):
        if found is None or math.isnan(found):
            return repr(found) == repr(self.number)
        return found == self.number or (isinstance(found, float) and math.isclose(found, self.number, abs_tol=1e-4))


@dataclass(frozen=True)
class OneOf:
    values: set

    def admits(self, found):
        return found in self.values


def compare(question, expected, found):
    """Both are dicts, in which None counts as missing. Plain values must have the same type and the same bits."""

    def agree(wanted, value):
        return wanted.admits(value) if isinstance(wanted, About | OneOf) else repr(wanted) == repr(value)

    keys = [key for key in expected | found if not agree(expected.get(key), found.get(key))]
    if keys:
        lines = [f"{key} is {found.get(key)!r} instead of {expected.get(key)!r}" for key in keys[:_SHOWN_DIFFERENCES]]
        raise WrongAnswer("\n  ".join([f"{question}: {len(keys)} wrong", *lines]))


def _ask(run, statement, expected, read):
    """`read` turns the rows of an answer into pairs of a key and a value."""
    for node in run.cluster.askable:
        pairs = list(read(run.cluster.execute(statement, node)))
        if len(pairs) != len(dict(pairs)):
            raise WrongAnswer(f"{statement} at {node.place}: rows are repeated in {pairs}")
        compare(f"{statement} at {node.place}", expected, dict(pairs))


def _cells(rows):
    return [((column, row.get("Time")), row[column]) for row in rows for column in row if column != "Time"]


def _points_of(series, ticks):
    times = times_of(ticks)
    return [(time, series.points[time]) for time in sorted(series.points) if time in times]


def _name_of(series):
    """The name of a series after `FROM root`."""
    return series.path.removeprefix("root.")


@dataclass(frozen=True)
class _Question(Step):
    path: str
    ticks: tuple[int, int] | None = None

    @classmethod
    def draw(cls, dice):
        path = dice.database() if dice.chance(0.5) else dice.path()
        return cls(path, None if dice.chance(0.6) else dice.ticks(), *cls._draw_more(dice))

    @staticmethod
    def _draw_more(dice):
        return ()

    def _selection(self, run):
        """The series in the model, and their pattern after `FROM root`."""
        return needed(run.model.below(self.path)), pattern_of(self.path, run.model).removeprefix("root.")


@dataclass(frozen=True)
class Points(_Question):
    is_descending: bool = False
    limit: int = TICKS

    @staticmethod
    def _draw_more(dice):
        return dice.chance(0.3), dice.choice((1, 5, TICKS, TICKS, TICKS))

    def play(self, run):
        chosen, pattern = self._selection(run)
        times = {time for series in chosen for time, _ in _points_of(series, self.ticks)}
        times = sorted(times, reverse=self.is_descending)[: self.limit]
        expected = {(series.path, time): series.points.get(time) for series in chosen for time in times}
        order = " ORDER BY time DESC" if self.is_descending else ""
        limit = f" LIMIT {self.limit}" if self.limit < TICKS else ""
        statement = f"SELECT {pattern} FROM root{where(self.ticks)}{order}{limit}"

        def read(rows):
            return [*_cells(rows), ("the order", [row["Time"] for row in rows])]

        _ask(run, statement, expected | {"the order": times}, read)


@dataclass(frozen=True)
class ValuesAbove(_Question):
    """Readers skip files and summaries by their statistics here."""

    bound: int = 0

    @staticmethod
    def _draw_more(dice):
        return (dice.choice((0, 8, 200, 800)),)

    def play(self, run):
        series = needed([each for each in run.model.below(self.path) if each.data_type in NUMBERS])[-1]
        points = _points_of(series, self.ticks)
        expected = {(series.path, time): value for time, value in points if value > self.bound}
        name = series.measurement
        _ask(run, f"SELECT {name} FROM {series.device}{where(self.ticks, f'{name} > {self.bound}')}", expected, _cells)


_OF_ALL_TYPES = {
    "count": lambda times, values: len(times),
    "min_time": lambda times, values: times[0],
    "max_time": lambda times, values: times[-1],
    "first_value": lambda times, values: values[0],
    "last_value": lambda times, values: values[-1],
}
_FUNCTIONS = _OF_ALL_TYPES | {
    "sum": lambda times, values: About(sum(values)),
    "min_value": lambda times, values: About(min(filterfalse(math.isnan, values), default=math.nan)),
    "max_value": lambda times, values: About(max(filterfalse(math.isnan, values), default=math.nan)),
}


def _takes(function, series):
    if function == "sum" and series.data_type == "INT64":
        # A sum that DOUBLE may round is refused.
        return all(abs(value) < 2**40 for value in series.points.values())
    return function in _OF_ALL_TYPES or series.data_type in NUMBERS


@dataclass(frozen=True)
class Aggregates(_Question):
    functions: tuple[str, ...] = tuple(_FUNCTIONS)
    window_hours: int | None = None

    @staticmethod
    def _draw_more(dice):
        functions = tuple(dice.sample(list(_FUNCTIONS), dice.choice((1, 3, 5, 8))))
        return functions, dice.choice((None, None, None, 1, 3, HOURS))

    def play(self, run):
        calls = [
            (function, series)
            for series in run.model.below(self.path)
            for function in self.functions
            if _takes(function, series)
        ]
        expected = {
            (f"{function}({series.path})", start): result
            for function, series in needed(calls)
            for start, result in self._results(function, series).items()
        }
        columns = ", ".join(f"{function}({_name_of(series)})" for function, series in calls)
        times = times_of(self.ticks)
        windows = f" GROUP BY([{times.start}, {times.stop}), {self.window_hours}h)"
        _ask(run, f"SELECT {columns} FROM root{windows if self.window_hours else where(self.ticks)}", expected, _cells)

    def _results(self, function, series):
        """The result of each window, by its start. Without windows, the only key is None."""
        points = _points_of(series, self.ticks)
        windows = {None: points}
        if self.window_hours:
            starts = times_of(self.ticks)[:: self.window_hours * HOUR_MS]
            windows = {start: [] for start in starts}
            for time, value in points:
                windows[time - (time - starts.start) % starts.step].append((time, value))
        empty = 0 if function == "count" else None
        return {
            start: _FUNCTIONS[function](*zip(*own, strict=True)) if own else empty for start, own in windows.items()
        }


class LastValues(_Question):
    def play(self, run):
        chosen, pattern = self._selection(run)
        last = {series.path: point for series in chosen for point in _points_of(series, self.ticks)[-1:]}
        expected = {
            (path, time): About(value) if type(value) is float else value for path, (time, value) in last.items()
        }

        def read(rows):
            return [((row["Timeseries"], row["Time"]), _PARSERS[row["DataType"]](row["Value"])) for row in rows]

        _ask(run, f"SELECT LAST {pattern} FROM root{where(self.ticks)}", expected, read)


_PARSERS = {
    "BOOLEAN": json.loads,
    "INT32": int,
    "INT64": int,
    "FLOAT": lambda text: float(np.float32(text)),
    "DOUBLE": float,
    "TEXT": str,
}
"""SELECT LAST gives all values as strings."""


class Tags(_Question):
    """Asks for the series with their types and tags, and for the number of points that each tag has."""

    def play(self, run):
        model = run.model
        chosen = model.below(self.path)
        expected = {series.path: (series.data_type, sorted(model.tags_of(series).items())) for series in chosen}

        def read(rows):
            for row in rows:
                yield row["Timeseries"], (row["DataType"], sorted(json.loads(row["Tags"] or "{}").items()))

        _ask(run, f"SHOW TIMESERIES {pattern_of(self.path, model)}", expected, read)
        if keys := sorted({key for series in chosen for key in model.tags_of(series)}):
            self._count_by(run, keys, chosen[0].measurement)

    def _count_by(self, run, keys, name):
        database = database_of(self.path)
        counts = Counter()
        for series in run.model.below(database):
            if series.measurement == name:
                tags = run.model.tags_of(series)
                counts[tuple(tags.get(key, "NULL") for key in keys)] += len(_points_of(series, self.ticks))

        def read(rows):
            return [(tuple(row[key] for key in keys), row[f"count({name})"]) for row in rows]

        statement = f"SELECT count({name}) FROM {database}.**{where(self.ticks)} GROUP BY TAGS({', '.join(keys)})"
        _ask(run, statement, dict(counts), read)


def results_of(database):
    return f"{database}_hourly"


class Results(Step):
    """Waits until the continuous queries have caught up, and asks for their results."""

    def play(self, run):
        needed(run.model.counts)
        run.cluster.finish_queries()
        for database, counts in run.model.counts.items():
            target = results_of(database)
            expected = {
                (target + path.removeprefix(database), START_MS + hour * HOUR_MS): OneOf(possible)
                for (path, hour), possible in counts.possible.items()
            }
            _ask(run, f"SELECT ** FROM {target}", expected, _cells)


def all_questions(database):
    by_hour = Aggregates(database, functions=("count", "sum"), window_hours=1)
    return [Points(database), Aggregates(database), by_hour, LastValues(database), Tags(database)]
