"""The recipes of docs/corrections.md, without their blocks for the results of continuous queries."""

from contextlib import contextmanager
from dataclasses import dataclass

from tests.sim.stories.changes import DeleteSeries
from tests.sim.stories.model import times_of
from tests.sim.stories.questions import compare
from tests.sim.stories.step import Step, needed, where
from tests.sim.stories.values import NUMBERS, TYPES, exactly_as

SAVED = "root.saved"


@dataclass(frozen=True)
class ChangeType(Step):
    """Follows docs/corrections.md, "Change a type". It writes the history back if the new type holds all of it."""

    path: str
    data_type: str

    @classmethod
    def draw(cls, dice):
        return cls(dice.series(), dice.choice(TYPES))

    def play(self, run):
        old = needed(run.model.series.get(self.path))
        needed(old.data_type != self.data_type)
        points = {time: self._cast(value) for time, value in old.points.items()}
        with _saved(run, old, None):
            DeleteSeries(self.path).play(run)
            run.cluster.execute(f"CREATE TIMESERIES {self.path} {self.data_type}")
            run.cluster.execute(f"ALTER TIMESERIES {self.path} UPSERT LIKE {SAVED}.d.s")
            new = run.model.create(self.path, self.data_type, old.tags)
            if None not in points.values():
                _write_back(run, new, f"CAST(s AS {self.data_type})", points)

    def _cast(self, value):
        if isinstance(value, str):
            return None
        if self.data_type == "TEXT":
            return None if isinstance(value, float) else str(value).lower()
        return value != 0 if self.data_type == "BOOLEAN" else exactly_as(self.data_type, value)


@dataclass(frozen=True)
class CorrectFactor(Step):
    """Follows docs/corrections.md, "Correct a factor"."""

    path: str
    ticks: tuple[int, int]

    @classmethod
    def draw(cls, dice):
        return cls(dice.series(), dice.ticks())

    def play(self, run):
        series = needed(run.model.series.get(self.path))
        needed(series.data_type in NUMBERS)
        points = needed({time: value for time, value in series.points.items() if time in times_of(self.ticks)})
        needed(all(abs(value) < 1e6 for value in points.values()))
        doubled = {time: 2 * value for time, value in points.items()}
        with _saved(run, series, self.ticks):
            _write_back(run, series, f"CAST(s * 2 AS {series.data_type})", doubled)


@contextmanager
def _saved(run, series, ticks):
    run.cluster.execute(f"CREATE DATABASE {SAVED}")
    run.cluster.execute(f"ALTER TIMESERIES {SAVED}.d.s UPSERT LIKE {series.path}")
    _copy(run, f"SELECT {series.measurement} INTO {SAVED}.d(s) FROM {series.device}{where(ticks)}")
    yield
    run.cluster.execute(f"DROP DATABASE {SAVED}")


def _write_back(run, series, expression, points):
    target = f"{series.device}({series.measurement})"
    _copy(run, f"SELECT {expression} INTO {target} FROM {SAVED}.d")
    run.model.write(series, points)


def _copy(run, statement):
    run.cluster.execute(statement)
    agreement = {"Missing": 0, "Different": 0}
    for row in run.cluster.execute(f"EXPLAIN CHANGES {statement}"):
        compare(f"EXPLAIN CHANGES {statement}", agreement, {column: row[column] for column in agreement})
