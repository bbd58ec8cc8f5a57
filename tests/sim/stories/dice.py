"""Draws the names and times of a story. There are so few that its steps keep meeting on the same points."""

from random import Random
from typing import NamedTuple

from tests.random_sql.database import is_at_or_below
from tests.sim.stories.model import TICKS, TICKS_PER_HOUR, database_of
from tests.sim.stories.values import TYPES

_FIRST_TICKS = 12
"""Points are late only once the history has so many ticks."""

_FAVOURITES = 3


class Spot(NamedTuple):
    """A series, and a tick at which it has got a point."""

    series: str
    tick: int


class Dice(Random):
    """Dice with the same `history` have the same names, whatever their `purpose`.

    Each step is drawn around the `focus`, which often stays for several steps.
    """

    def __init__(self, history, purpose):
        super().__init__(f"{history}/names")
        self.databases = self.sample(("root.a", "root.b", "root.c", "root.d"), self.choice((1, 1, 1, 1, 2)))
        self.devices = ("d", "e", "f")[: self.choice((1, 2, 2, 3))]
        self._usual_types = {name: self.choice(TYPES) for name in "stuv"[: self.choice((1, 2, 2, 3, 4))]}
        self._irregular_share = self.choice((0.05, 0.3, 0.8))
        """Some collectors send the same series each time, and others send anything."""
        self._late_share = self.choice((0.2, 0.4, 0.7))
        self._now = 0
        """The first tick that no write has reached."""
        self._written = []
        self.focus = Spot(f"{self.databases[0]}.d.s", 0)
        self.seed(f"{history}/{purpose}")

    def chance(self, share):
        return self.random() < share

    def swarm(self, weights):
        """Turn a random share of the kinds off, and make some others frequent.

        Some steps undo what others prepare: a flush empties the memory, and a merge applies the deletions. With all
        kinds in each story, such states would never last. The favourites are as frequent as the commonest kind,
        whatever their own weights, or three rare kinds would never meet.
        """
        share = self.uniform(0.3, 0.9)
        chosen = {kind: weight for kind, weight in weights.items() if self.chance(share)}
        favourites = self.sample(list(weights), _FAVOURITES)
        return chosen | dict.fromkeys(favourites, max(weights.values()))

    def weighted(self, weights):
        return self.choices(list(weights), list(weights.values()))[0]

    def step(self, weights):
        return self.weighted(weights).draw(self)

    def node(self):
        return self.randrange(4)

    # -- around the focus

    def move_focus(self, *, needs_point):
        """A change needs a point that still exists. A write may also go to where one was removed."""
        must_move = needs_point and self.focus not in self._written
        if self._written and (must_move or self.chance(0.5)):
            self.focus = self.choice(self._written)

    def note_removal(self, path, ticks=None):
        first, last = ticks or (0, TICKS)
        self._written = [
            spot for spot in self._written if not (is_at_or_below(spot.series, path) and first <= spot.tick <= last)
        ]

    def note_rename(self, old, new):
        if not any(is_at_or_below(spot.series, new) for spot in self._written):
            self._written = [Spot(spot.series.replace(f"{old}.", f"{new}."), spot.tick) for spot in self._written]

    def database(self):
        return database_of(self.focus.series)

    def device(self):
        return self.focus.series.rpartition(".")[0]

    def series(self):
        return self.focus.series

    def path(self):
        """A database, a device or a series. It stands for all series at and below it."""
        return self.choice((self.database(), self.device(), self.series()))

    def ticks(self):
        """The first and the last tick of a range. Half of the ranges are whole hours."""
        reach = self.choice((0, 2, 6, 20))
        first = max(0, self.focus.tick - self.randint(0, reach))
        last = min(TICKS - 1, self.focus.tick + self.randint(0, reach))
        if self.chance(0.5):
            first -= first % TICKS_PER_HOUR
            last += TICKS_PER_HOUR - 1 - last % TICKS_PER_HOUR
        return first, last

    # -- for writes

    def is_irregular(self):
        return self.chance(self._irregular_share)

    def all_or_some(self, items):
        return tuple(self.sample(items, self.randint(1, len(items))) if self.is_irregular() else items)

    def columns(self):
        types = {
            name: self.choice(TYPES) if self.is_irregular() else usual for name, usual in self._usual_types.items()
        }
        return self.all_or_some([f"{name} {data_type}" for name, data_type in types.items()])

    def ticks_to_write(self):
        """The next ticks in their order, or late ones, which may be out of order and repeated."""
        count = self.choice((1, 2, 4, 8, 12))
        is_late = self._now >= _FIRST_TICKS and self.chance(self._late_share)
        if is_late or self._now + count > TICKS:
            first, last = self.ticks()
            return tuple(self.randint(first, last) for _ in range(self.randint(1, count)))
        self._now += count
        return tuple(range(self._now - count, self._now))

    def note_write(self, devices, columns, ticks):
        spots = [Spot(f"{device}.{each.split()[0]}", tick) for device in devices for each in columns for tick in ticks]
        if not self._written:
            self.focus = spots[0]
        self._written += spots
