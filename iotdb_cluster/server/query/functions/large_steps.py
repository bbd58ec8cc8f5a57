"""Tells the restarts of a counter from its bad readings (docs/sql.md, "Counters and meters").

A meter that reads 5200, 0, 5202 has not restarted, but a rain gauge that reads 4.5, 0, 0.3 has. The fall alone does not
show the difference, so it is judged together with its neighbours. Only *changes* count as neighbours, which are the
steps between different readings, because a wrong zero may be repeated any number of times. A fall is doubtful if

- it ends so high that a restart would add at least half of what has fallen, as in 5200, 4000, 4001, unless the next
  change shows that the counter can rise that fast, by adding at least half as much;
- the next change, or the one after it, leads back to the level before the fall, as in 5200, 0, 5202;
- it leads back to the level before the preceding change, as in 5200, 90000, 5202.

In the last two cases, all *large* steps from that level and back are doubtful. All other steps add too little to
matter, and are counted without a look at their neighbours.

The verdict must not depend on where pages, windows or the range of the query begin. So the points of a series may be
added in pieces, and a large step is held back until `_REACH` changes on both of its sides are known.
"""

from collections.abc import Callable
from typing import NamedTuple

import numpy as np
from numpy.typing import DTypeLike

from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import TIME, Times, Values
from iotdb_cluster.server.query.functions.cells import Amounts
from iotdb_cluster.server.query.functions.counter_steps import JITTER_RATIO, is_restart
from iotdb_cluster.types.precision import LEAST_TIME

_REACH = 2
"""The number of changes before and after a step that can make it doubtful."""
_LARGE_RATIO = 2 * JITTER_RATIO
"""A step is large if it is more than this part of its later reading. That includes each fall beyond jitter."""
_HIGHEST_RETURN = 2
"""The factor by which a meter may have grown when it is back at its level.

A daily counter that passes a small total of the day before in one step has not returned to it.
"""
_HELD_MIN = 4_096
"""The number of held changes below which judging them is not worth a pass."""


def is_large(earlier: Values, later: Values) -> Mask:
    """Return a mask of the steps that may be doubtful."""
    with np.errstate(over="ignore", invalid="ignore", divide="ignore"):
        # This runs for every point, and a second temporary array would take longer than all the arithmetic.
        share = np.subtract(later, earlier, dtype=np.float64)
        share /= later
        return np.abs(share, out=share) > 1 / _LARGE_RATIO


class Changes(NamedTuple):
    """Some steps between different readings. `numbers` counts all changes of a series, to show which are neighbours."""

    rows: Positions
    numbers: Positions
    starts: Times
    times: Times
    earlier: Values
    later: Values
    is_doubtful: Mask
    climb_times: Times
    """The time of the next change if it is known to add at least half of this one's later reading, or `LEAST_TIME`."""
    is_open: Mask
    """True for a fall that is doubtful only because no later change is known yet."""

    def are_high_falls(self) -> Mask:
        """Return a mask of the falls that end too high for a restart, unless the counter climbs on."""
        before, after = self.earlier.astype(np.float64), self.later.astype(np.float64)
        with np.errstate(over="ignore", invalid="ignore"):
            return is_restart(before, after) & (2 * after >= before - after)

    def take(self, places: Positions | Mask) -> Changes:
        return Changes._make(column[places] for column in self)


class LargeSteps:
    """Judges the large steps of several counters, each of which is a row, in memory that does not grow with the points.

    `settle` gets each large step once, with its verdict, at the latest during `finish`. That includes the steps outside
    of the query's range, which were only added as neighbours.
    """

    def __init__(self, series: int, dtype: DTypeLike, settle: Callable[[Changes], None]) -> None:
        self._settle = settle
        self._has_points = np.zeros(series, np.bool_)
        self._first_times, self._last_times = np.zeros(series, TIME), np.zeros(series, TIME)
        self._first_values, self._last_values = np.zeros(series, dtype), np.zeros(series, dtype)
        self._lowest, self._next = np.zeros(series, np.intp), np.zeros(series, np.intp)
        """The number of the first change of each series, and the number after its last one."""
        self._held: list[Changes] = []
        self._held_count = 0
        self._held_max = _HELD_MIN

    def add(self, rows: Positions, begins: Positions, times: Times, values: Values) -> Mask:
        """Add the next readings of some series, and return a mask of those that a large step leads to.

        The readings of `rows[i]` begin at `begins[i]`, and each row occurs once.
        """
        new = ~self._has_points[rows]
        self._has_points[rows] = True
        self._first_times[rows[new]], self._first_values[rows[new]] = times[begins[new]], values[begins[new]]
        self._last_values[rows[new]] = values[begins[new]]
        large = np.append(np.False_, is_large(values[:-1], values[1:]))
        large[begins] = is_large(self._last_values[rows], values[begins])
        is_change = np.append(np.False_, values[:-1] != values[1:])
        is_change[begins] = self._last_values[rows] != values[begins]
        (places,) = is_change.nonzero()
        lows = places.searchsorted(begins)
        highs = np.append(lows[1:], len(places))
        # The changes at the ends are kept, too, because they may be the neighbours of large steps in other pieces.
        centres = np.concatenate((places.searchsorted(np.flatnonzero(large)), lows - 1, highs))
        is_kept = np.zeros(len(places) + 2 * _REACH + 2, np.bool_)
        for distance in range(2 * _REACH + 1):
            is_kept[centres + 1 + distance] = True
        (kept,) = is_kept[_REACH + 1 : _REACH + 1 + len(places)].nonzero()
        at = places[kept]
        owner = begins.searchsorted(at, "right") - 1
        numbers = self._next[rows[owner]] + kept - lows[owner]
        starts = np.where(at == begins[owner], self._last_times[rows[owner]], times[at - 1])
        earlier = np.where(at == begins[owner], self._last_values[rows[owner]], values[at - 1])
        lasts = np.append(begins[1:], len(times)) - 1
        self._last_times[rows], self._last_values[rows] = times[lasts], values[lasts]
        self._next[rows] += highs - lows
        unset, never = np.zeros(len(at), np.bool_), np.full(len(at), LEAST_TIME, TIME)
        self._hold(Changes(rows[owner], numbers, starts, times[at], earlier, values[at], unset, never, unset))
        return large

    def prepend(self, earlier: LargeSteps) -> None:
        """Take over the readings that another object has got, all of which lie before those of this one."""
        (rows,) = (earlier._has_points & self._has_points).nonzero()
        if not len(rows):
            return
        earlier.add(rows, np.arange(len(rows)), self._first_times[rows], self._first_values[rows])
        changes = earlier._judged()
        changes = changes.take(self._has_points[changes.rows])
        self._first_times[rows], self._first_values[rows] = earlier._first_times[rows], earlier._first_values[rows]
        self._lowest[rows] -= earlier._next[rows]
        self._hold(changes._replace(numbers=changes.numbers + self._lowest[changes.rows]))

    def undecided(self, first: int, last: int) -> tuple[Positions, Positions]:
        """Return the rows whose steps in a time range need earlier readings, and those that need later ones."""
        changes = self._judged()
        is_open = is_large(changes.earlier, changes.later) & (changes.times >= first) & (changes.times <= last)
        is_first, is_last = self._is_at_ends(changes)
        return np.unique(changes.rows[is_open & is_first]), np.unique(changes.rows[is_open & is_last])

    def finish(self) -> None:
        """Settle the steps that are still held back, by the neighbours that are known."""
        changes = self._judged()
        self._held = []
        changes = changes.take(is_large(changes.earlier, changes.later))
        is_newest = changes.numbers == self._next[changes.rows] - 1
        changes = changes._replace(is_open=is_newest & changes.are_high_falls() & ~changes.is_doubtful)
        self._settle(_with_high_falls(changes))

    def _hold(self, changes: Changes) -> None:
        self._held.append(changes)
        self._held_count += 1 + len(changes.rows)
        if self._held_count > self._held_max:
            self._judged()

    def _judged(self) -> Changes:
        """Judge the held changes, settle those with enough neighbours, and return the others, which stay held."""
        if not self._held:
            times, values, numbers, unset = (
                self._last_times[:0],
                self._last_values[:0],
                self._next[:0],
                np.zeros(0, bool),
            )
            return Changes(numbers, numbers, times, times, values, values, unset, times, unset)
        changes = Changes._make(map(np.concatenate, zip(*self._held, strict=True)))
        changes = changes.take(np.lexsort((changes.numbers, changes.rows)))
        large = is_large(changes.earlier, changes.later)
        with np.errstate(over="ignore", invalid="ignore"):
            changes = _with_neighbours(changes, large)
        is_first, is_last = self._is_at_ends(changes)
        stays = is_first | is_last
        if (is_settled := large & ~stays).any():
            self._settle(_with_high_falls(changes.take(is_settled)))
        self._held = [changes.take(stays)]
        self._held_count = int(stays.sum())
        self._held_max = _HELD_MIN + 2 * self._held_count
        return self._held[0]

    def _is_at_ends(self, changes: Changes) -> tuple[Mask, Mask]:
        """Return masks of the changes that have too few known neighbours before them, and too few after them."""
        numbers, rows = changes.numbers, changes.rows
        return numbers < self._lowest[rows] + _REACH, numbers >= self._next[rows] - _REACH


def _with_high_falls(changes: Changes) -> Changes:
    """Also mark the falls that end too high for a restart. Call this last, when no neighbour can excuse them."""
    is_unexcused = changes.are_high_falls() & (changes.climb_times == LEAST_TIME)
    return changes._replace(is_doubtful=changes.is_doubtful | is_unexcused)


def _with_neighbours(changes: Changes, large: Mask) -> Changes:
    """Mark what their neighbours show about changes that are sorted by series and time."""
    before, after = changes.earlier.astype(np.float64), changes.later.astype(np.float64)
    falls = is_restart(before, after)
    is_doubtful, climb_times = changes.is_doubtful.copy(), changes.climb_times.copy()
    follows = (np.diff(changes.rows) == 0) & (np.diff(changes.numbers) == 1)
    (climbs,) = (follows & (2 * (after[1:] - before[1:]) >= before[1:])).nonzero()
    climb_times[climbs] = changes.times[climbs + 1]
    is_back = follows & _is_level(before[:-1], after[1:])
    (pairs,) = (is_back & (falls[:-1] | falls[1:]) & large[:-1] & large[1:]).nonzero()
    is_back_later = follows[:-1] & follows[1:] & ~is_back[:-1] & _is_level(before[:-2], after[2:])
    (triples,) = (is_back_later & falls[:-2] & large[2:]).nonzero()
    is_doubtful[np.concatenate((pairs, pairs + 1, triples, triples + 1, triples + 2))] = True
    return changes._replace(is_doubtful=is_doubtful, climb_times=climb_times)


def _is_level(former: Amounts, reading: Amounts) -> Mask:
    """Return a mask of the readings that a meter may show after the `former` ones, if it has not restarted."""
    return (former > 0) & (former - reading <= former / JITTER_RATIO) & (reading <= _HIGHEST_RETURN * former)
