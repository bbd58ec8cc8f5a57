"""The step that runs the command `rename`, and what the model expects of it."""

from dataclasses import dataclass
from itertools import count
from random import Random

from tests.random_sql.database import WIDER
from tests.sim.cluster.rename_scene import KILLED, kill, run_rename
from tests.sim.stories.model import NO_EXPIRY, database_of
from tests.sim.stories.questions import Results, WrongAnswer
from tests.sim.stories.step import Step, needed
from tests.sim.stories.values import exactly_as

_KILL_RANGE = 120
"""The command is killed before one of so many calls, and then repeated. Most runs make fewer calls."""


@dataclass(frozen=True)
class Rename(Step):
    """Renames a device. If the new one exists, the two are merged."""

    old: str
    new: str

    @classmethod
    def draw(cls, dice):
        step = cls(dice.device(), f"{dice.choice(dice.databases)}.{dice.choice('defg')}")
        dice.note_rename(step.old, step.new)
        return step

    def play(self, run):
        model = run.model
        needed(model.below(self.old) and self.old != self.new)
        merged = [_merged(old, model.series.get(f"{self.new}.{old.measurement}")) for old in model.below(self.old)]
        stops_query = database_of(self.old) in model.counts and database_of(self.new) not in model.counts
        changes_ttl = model.below(self.new) and model.ttl_of(self.old) != model.ttl_of(self.new)
        is_refused = bool(stops_query or changes_ttl or None in merged)
        if model.counts:
            Results().play(run)
        status, output = self._run(run.cluster)
        if status != is_refused:
            raise WrongAnswer(f"the status of rename is {status}: {output}")
        if not is_refused:
            self._change(model, merged)

    def _run(self, cluster):
        calls, kill_at = count(), Random(f"{cluster.setup.seed}/{self}").randrange(_KILL_RANGE)
        outcome = run_rename(cluster, self.old, self.new, before_call=lambda _: next(calls) == kill_at and kill())
        return run_rename(cluster, self.old, self.new) if outcome.status == KILLED else outcome

    def _change(self, model, merged):
        self._move_ttl(model)
        for old, (data_type, points) in zip(model.below(self.old), merged, strict=True):
            new = model.create(f"{self.new}.{old.measurement}", data_type)
            new.data_type, new.tags = data_type, model.tags_of(old) | new.tags
            model.write(new, points)
        for new in model.below(self.new):
            self._move_results(model, f"{self.old}.{new.measurement}", new.path)
        for old in model.below(self.old):
            model.delete_series(old)

    def _move_ttl(self, model):
        if self.old in model.ttls or model.ttl_of(self.old) != model.ttl_of(self.new):
            hour = model.ttls.get(self.old, model.ttls.get(database_of(self.old), NO_EXPIRY))
            model.ttls[self.new], model.ttl_lengths[self.new] = hour, model.ttl_of(self.old)
        model.ttls.pop(self.old, None)

    def _move_results(self, model, old_path, new_path):
        """A result that cannot be computed again stays if the new series had one, and is the old one's otherwise."""
        if database_of(old_path) not in model.counts:
            return
        old_counts, new_counts = model.counts[database_of(old_path)], model.counts[database_of(new_path)]
        for path, hour in [key for key in old_counts.possible if key[0] == old_path]:
            moved = old_counts.possible.pop((path, hour))
            if (path, hour) in old_counts.outliving:
                old_counts.outliving.remove((path, hour))
                new_counts.outliving.add((new_path, hour))
            elif hour not in model.expired_hours:
                continue
            own = new_counts.possible.get((new_path, hour), {None})
            new_counts.possible[new_path, hour] = own - {None} | moved if None in own else own


def _merged(old, new):
    """Return the type and the points that the new series has after the merge, or None if the two do not fit."""
    if new is None:
        return old.data_type, old.points
    data_type = old.data_type if old.data_type in WIDER.get(new.data_type, ()) else new.data_type
    if data_type not in (old.data_type, *WIDER.get(old.data_type, ())):
        return None
    olds, news = (_converted(series, data_type) for series in (old, new))
    differs = any(olds[time] != news[time] and repr(olds[time]) != repr(news[time]) for time in olds.keys() & news)
    return None if differs or None in (*olds.values(), *news.values()) else (data_type, olds | news)


def _converted(series, data_type):
    if series.data_type == data_type:
        return series.points
    return {time: exactly_as(data_type, value) for time, value in series.points.items()}
