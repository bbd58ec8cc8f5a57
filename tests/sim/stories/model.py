"""What the cluster must answer: plain dictionaries, changed as the manual says. It imports nothing of the product.

Steps name times by *ticks*. Each hour has four, at both of its ends. So few times suffice, and many of them lie at the
borders of hours, windows, partitions and summaries.
"""

from collections import Counter
from copy import deepcopy
from dataclasses import dataclass, field

from tests.random_sql.database import Series, is_at_or_below

HOUR_MS = 3_600_000
START_MS = 1_599_847_200_000
"""18:00 UTC, two days before the day of the simulated clocks."""

_OFFSETS_MS = (0, 1, HOUR_MS - 2, HOUR_MS - 1)
TICKS_PER_HOUR = len(_OFFSETS_MS)
HOURS = 24
TICKS = HOURS * TICKS_PER_HOUR
NO_EXPIRY = -1
"""The hour in which the TTL INF cuts: one before all points."""


def time_of(tick):
    hour, place = divmod(tick, TICKS_PER_HOUR)
    return START_MS + hour * HOUR_MS + _OFFSETS_MS[place]


def hour_of(time):
    return (time - START_MS) // HOUR_MS


def times_of(ticks):
    """All times from the first tick of a pair to the last one. None stands for all times."""
    first, last = ticks or (0, TICKS - 1)
    return range(time_of(first), time_of(last) + 1)


def expiry_in(hour):
    """Where a TTL cuts an hour. The clock moves the cut on, but no story lasts until it reaches the next tick."""
    return START_MS + hour * HOUR_MS + 120_000


def database_of(path):
    return ".".join(path.split(".")[:2])


@dataclass
class TaggedSeries(Series):
    tags: dict[str, str] = field(default_factory=dict)
    """The tags that statements have set. Those of line protocol follow from the path."""


class HourlyCounts:
    """The results that a continuous query may have stored, by series and hour. None means that there is no result.

    A result is the number of points, until it *outlives* them: they expire, or their series is deleted. Then it stays.
    After a further change in its hour it may be computed again. `test_downsampling_property.py` judges that choice.
    """

    def __init__(self):
        self.possible = {}
        self.outliving = set()

    def update(self, all_series, hours, expired_hours):
        counts = Counter((series.path, hour_of(time)) for series in all_series for time in series.points)
        for key in counts.keys() | self.possible.keys():
            _, hour = key
            if hour not in hours:
                continue
            if key in self.outliving or hour in expired_hours:
                self.possible.setdefault(key, {None}).add(counts.get(key))
            else:
                self.possible[key] = {counts.get(key)}

    def outlive(self, path):
        self.outliving |= {key for key in self.possible if key[0] == path}


class Model:
    def __init__(self):
        self.databases = set()
        self.series = {}
        self.tag_keys = {}
        """For each database, the tag key that owns the plain paths of its lines."""
        self.ttls = {}
        """For a database or a device, the hour in which its TTL cuts."""
        self.ttl_lengths = {}
        """The milliseconds of each of these TTLs, or None for INF."""
        self.expired_hours = set()
        """The hours that any TTL has ever reached."""
        self.counts = {}
        """The `HourlyCounts` of each database that has a continuous query."""
        self.changed = set()
        """The series and hours that the present step has changed."""

    def below(self, path):
        return [self.series[each] for each in sorted(self.series) if is_at_or_below(each, path)]

    def ttl_of(self, device):
        return next((self.ttl_lengths[path] for path in (device, database_of(device)) if path in self.ttls), None)

    def is_expired(self, device, time):
        hour = self.ttls.get(device, self.ttls.get(database_of(device)))
        return hour is not None and time < expiry_in(hour)

    # -- tags

    def device_of_line(self, database, key, value):
        """The first tag key owns the plain path, as long as its database exists (docs/ingest.md)."""
        owner = self.tag_keys.setdefault(database, key)
        return f"{database}.m.{value}" if key == owner else f"{database}.`m,{key}`.{value}"

    def tags_of(self, series):
        match series.device.split(".")[2:]:
            case ["m", value]:
                return {self.tag_keys[database_of(series.path)]: value, **series.tags}
            case [measurement, value]:
                return {measurement.strip("`").removeprefix("m,"): value, **series.tags}
        return series.tags

    # -- changes

    def create(self, path, data_type, tags=()):
        """Return the series at a path. One that exists stays as it is."""
        self.databases.add(database_of(path))
        return self.series.setdefault(path, TaggedSeries(path, data_type, tags=dict(tags)))

    def write(self, series, points):
        series.points |= points
        self._note_change(series, points)
        self._count_again(series, {hour_of(time) for time in points})

    def delete(self, series, times):
        self._remove(series, [time for time in series.points if time in times])
        self._count_again(series, range(hour_of(times[0]), hour_of(times[-1]) + 1))

    def delete_series(self, series):
        self._note_change(series, series.points)
        del self.series[series.path]
        if counts := self.counts.get(database_of(series.path)):
            counts.outlive(series.path)

    def drop(self, database):
        for series in self.below(database):
            self.delete_series(series)
        self.databases.remove(database)
        self.tag_keys.pop(database, None)
        self.ttls = {path: hour for path, hour in self.ttls.items() if database_of(path) != database}

    def expire(self):
        self.expired_hours.update(range(max(self.ttls.values(), default=-1) + 1))
        for series in self.series.values():
            self._remove(series, [time for time in series.points if self.is_expired(series.device, time)])

    def copy_database(self, database, target):
        self.databases.add(target)
        if database in self.tag_keys:
            self.tag_keys[target] = self.tag_keys[database]
        for series in deepcopy(self.below(database)):
            series.path = target + series.path.removeprefix(database)
            self.series[series.path] = series

    def begin_counts(self, database):
        self.counts[database] = HourlyCounts()
        self.counts[database].update(self.below(database), range(HOURS), self.expired_hours)

    def note_all(self, path):
        for series in self.below(path):
            self._note_change(series, series.points)

    def _note_change(self, series, times):
        self.changed |= {(series.path, hour_of(time)) for time in times}

    def _remove(self, series, times):
        self._note_change(series, times)
        for time in times:
            del series.points[time]

    def _count_again(self, series, hours):
        database = database_of(series.path)
        if database in self.counts:
            self.counts[database].update(self.below(database), hours, self.expired_hours)
