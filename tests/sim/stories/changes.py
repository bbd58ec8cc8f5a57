"""What users do besides writing. Each step changes the cluster and the model."""

from copy import deepcopy
from dataclasses import dataclass
from itertools import product

from iotdb_cluster.errors import CommandRefused
from tests.random_sql.database import WIDER
from tests.sim.stories.cluster import TTL_CHECK_MS
from tests.sim.stories.model import TICKS_PER_HOUR, database_of, expiry_in, times_of
from tests.sim.stories.questions import Results, WrongAnswer, compare, results_of
from tests.sim.stories.step import Step, needed, pattern_of, where
from tests.sim.stories.values import NUMBERS, exactly_as


@dataclass(frozen=True)
class Delete(Step):
    path: str
    ticks: tuple[int, int] | None = None

    @classmethod
    def draw(cls, dice):
        step = cls(dice.path(), None if dice.chance(0.1) else dice.ticks())
        dice.note_removal(step.path, step.ticks)
        return step

    def play(self, run):
        for series in needed(run.model.below(self.path)):
            run.model.delete(series, times_of(self.ticks))
        run.cluster.execute(f"DELETE FROM {pattern_of(self.path, run.model)}{where(self.ticks)}")


@dataclass(frozen=True)
class DeleteByValue(Step):
    """Deletes the series at or below a path in the rows in which a measurement of the same device exceeds a bound."""

    path: str
    tested: str
    bound: int
    ticks: tuple[int, int] | None = None

    @classmethod
    def draw(cls, dice):
        tested = dice.series().rpartition(".")[2]
        return cls(dice.path(), tested, dice.choice((0, 4, 100, 400)), None if dice.chance(0.5) else dice.ticks())

    def play(self, run):
        model = run.model
        targets = needed(model.below(self.path))
        paths = {series.device: f"{series.device}.{self.tested}" for series in targets}
        tested = needed({device: model.series[path] for device, path in paths.items() if path in model.series})
        needed(all(series.data_type in NUMBERS for series in tested.values()))
        matching = {
            device: [
                time for time, value in series.points.items() if value > self.bound and time in times_of(self.ticks)
            ]
            for device, series in tested.items()
        }
        points = [
            (series, time) for series in targets for time in matching.get(series.device, ()) if time in series.points
        ]
        statement = f"DELETE FROM {pattern_of(self.path, model)}{where(self.ticks, f'{self.tested} > {self.bound}')}"
        effect = run.cluster.execute(f"EXPLAIN CHANGES {statement}")[0]["Effect"]
        compare(f"EXPLAIN CHANGES {statement}", {"points": f"{len(points):,}"}, {"points": effect.split()[2]})
        run.cluster.execute(statement)
        rows = {(series.device, time) for series, time in points}
        for series, (device, time) in product(targets, sorted(rows)):
            if series.device == device:
                model.delete(series, range(time, time + 1))


@dataclass(frozen=True)
class DeleteSeries(Step):
    """A later write creates the series again, perhaps with another type."""

    path: str

    @classmethod
    def draw(cls, dice):
        step = cls(dice.path())
        dice.note_removal(step.path)
        return step

    def play(self, run):
        deleted = needed(run.model.below(self.path))
        _await_results(run)
        run.cluster.execute(f"DELETE TIMESERIES {pattern_of(self.path, run.model)}")
        for series in deleted:
            run.model.delete_series(series)


@dataclass(frozen=True)
class _DatabaseStep(Step):
    database: str

    @classmethod
    def draw(cls, dice):
        return cls(dice.database())


class Drop(_DatabaseStep):
    @classmethod
    def draw(cls, dice):
        dice.note_removal(dice.database())
        return super().draw(dice)

    def play(self, run):
        needed(self.database in run.model.databases)
        _await_results(run)
        run.cluster.execute(f"DROP DATABASE {self.database}")
        run.model.drop(self.database)


@dataclass(frozen=True)
class Widen(Step):
    """Widens each series below a path whose values the new type holds."""

    path: str
    data_type: str

    @classmethod
    def draw(cls, dice):
        return cls(dice.path(), dice.choice(("INT64", "DOUBLE", "DOUBLE")))

    def play(self, run):
        for series in run.model.below(self.path):
            if self.data_type not in WIDER.get(series.data_type, ()):
                continue
            points = {time: exactly_as(self.data_type, value) for time, value in series.points.items()}
            if None not in points.values():
                run.cluster.execute(f"ALTER TIMESERIES {series.path} SET DATA TYPE {self.data_type}")
                series.data_type = self.data_type
                series.points = points
                run.model.note_all(series.path)


@dataclass(frozen=True)
class Tag(Step):
    path: str
    unit: str

    @classmethod
    def draw(cls, dice):
        return cls(dice.path(), dice.choice(("bar", "volt")))

    def play(self, run):
        for series in needed(run.model.below(self.path)):
            run.cluster.execute(f"ALTER TIMESERIES {series.path} UPSERT TAGS(unit={self.unit})")
            series.tags["unit"] = self.unit
        run.model.note_all(self.path)


@dataclass(frozen=True)
class SetTtl(Step):
    """Lets the points of a database or a device expire up to the middle of an hour."""

    path: str
    hour: int

    @classmethod
    def draw(cls, dice):
        path = dice.choice((dice.database, dice.device))()
        return cls(path, dice.randint(0, dice.focus.tick) // TICKS_PER_HOUR)

    def play(self, run):
        needed(database_of(self.path) in run.model.databases)
        _await_results(run)
        length_ms = run.cluster.now - expiry_in(self.hour)
        run.cluster.execute(f"SET TTL TO {self.path} {length_ms}ms")
        run.model.ttls[self.path], run.model.ttl_lengths[self.path] = self.hour, length_ms
        run.model.note_all(self.path)
        _await_expiry(run)


class UnsetTtls(Step):
    def play(self, run):
        # A database comes before its devices. Otherwise its TTL would govern them for a moment.
        for path in sorted(needed(run.model.ttls)):
            run.cluster.execute(f"UNSET TTL FROM {path}")
            run.model.note_all(path)
        run.model.ttls.clear()
        _await_expiry(run)


class CreateQuery(_DatabaseStep):
    """Creates a continuous query that counts the points of each series and hour."""

    def play(self, run):
        needed(self.database in run.model.databases and self.database not in run.model.counts)
        name = self.database.removeprefix("root.")
        select = f"SELECT count(**) INTO {results_of(self.database)}.::(::) FROM {self.database} GROUP BY(1h)"
        run.cluster.execute(f"CREATE CQ {name} BEGIN {select} END")
        run.model.begin_counts(self.database)
        run.model.note_all(self.database)


class BackUp(Step):
    """Makes the backup that `MergeBackup` uses."""

    def play(self, run):
        needed(run.model.databases)
        run.saved = run.backups.back_up(), deepcopy(run.model)
        run.model.note_all("root")


@dataclass(frozen=True)
class MergeBackup(Step):
    """Follows docs/backup.md, "After a wrong DELETE"."""

    database: str
    overwrites: bool = False

    @classmethod
    def draw(cls, dice):
        return cls(dice.database(), dice.chance(0.3))

    def play(self, run):
        name, saved = needed(run.saved)
        needed(self.database in saved.databases)
        key = saved.tag_keys.get(self.database)
        has_other_key = key is not None and key != run.model.tag_keys.setdefault(self.database, key)
        if has_other_key and saved.below(f"{self.database}.m"):
            self._expect_refusal(run, name)
            return
        run.backups.merge(name, self.database, overwrites=self.overwrites)
        run.model.databases.add(self.database)
        for series in saved.below(self.database):
            live = run.model.create(series.path, series.data_type, series.tags)
            run.model.write(live, dict(self._merged_points(run.model, series, live)))

    def _expect_refusal(self, run, name):
        try:
            run.backups.merge(name, self.database, overwrites=self.overwrites)
        except CommandRefused:
            return
        raise WrongAnswer("a backup was merged although its paths stand for other tags")

    def _merged_points(self, model, saved, live):
        for time, value in saved.points.items():
            if saved.data_type != live.data_type:
                are_numbers = saved.data_type in NUMBERS and live.data_type in NUMBERS
                value = exactly_as(live.data_type, value) if are_numbers else None
            is_wanted = time not in live.points or (self.overwrites and live.points[time] != value)
            if value is not None and is_wanted and not model.is_expired(live.device, time):
                yield time, value


def _await_results(run):
    """Results outlive their points. So what stays would otherwise depend on how far the queries have come."""
    if run.model.counts:
        Results().play(run)


def _await_expiry(run):
    run.model.expire()
    run.cluster.run_ms(2 * TTL_CHECK_MS)
