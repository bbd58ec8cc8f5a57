"""Chooses a free timestamp for each row around a collision.

The *given time* of a row includes its rest, and its *own timestamp* is that time cut to the cluster's unit. Among the
known points of a series, a row's *predecessor* and *successor* are its neighbours by given time. The rules are:

- A row that was sent before, or that corrects a known value, takes the timestamp of that value again.
- Any other row takes the first timestamp, from its own on, that lies after its predecessors and is free in all of its
  series. A point with the same own timestamp and an equal value does not occupy its place.
- If there is none before a successor, the row is *late*, and takes the nearest free timestamp before that successor.
  A second pass, from the last row to the first, does that, so that the earlier rows of the request make way.
- A series in which a row would move by more than a second is a *fast signal*. Its rows stay at their own timestamps,
  and lose the values that collide there, until a tenth of a second has passed without a collision of given times.

So in milliseconds, the values A at 7.1, B at 7.2 and C at 8.0 are stored at 7, 8 and 9. A late D at 7.15 gets 6.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

import numpy as np

from iotdb_cluster.collisions.timelines import Occupant, Timeline
from iotdb_cluster.columns.comparison import same_values
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME


@dataclass(slots=True, eq=False)
class Lane:
    """One series of a request: what is known about it, and which timestamps the request's rows have claimed."""

    timeline: Timeline
    stored: dict[int, int]
    """The values in the cluster by timestamp. Their given times are unknown, unless the timeline has them, too."""
    is_float: bool
    fast: range
    claims: dict[int, Row] = field(default_factory=dict)
    last: Row | None = None
    floor: int = LEAST_TIME
    """The least timestamp for the next row of the first pass."""
    ceiling: int = GREATEST_TIME
    """The greatest timestamp for the next row of the second pass."""

    def has_stored(self, time: int, value: int) -> bool:
        if not self.is_float:
            return self.stored[time] == value
        given, stored = np.array([[value], [self.stored[time]]]).view(np.float64)
        return bool(same_values(given, stored.astype(np.float32))[0])


@dataclass(slots=True, eq=False)
class Row:
    """A row of a request, with the timestamp that it gets. All values are `value_keys`."""

    own_time: int
    given_ns: int
    origin: int
    """The timestamp from which a move is measured. For a row without a time, it is that of the clock."""
    replaces: bool
    """True if the row corrects a value with the same given time, instead of colliding with it."""
    overwrites: bool
    """True if the row may replace a value that has not moved, and is at the row's own timestamp."""
    may_be_copy: bool
    """True if the row may repeat any earlier one with the same given time, and not only the last of them."""
    values: dict[Lane, int] = field(default_factory=dict)
    time: int = 0
    is_fixed: bool = False
    """True if the second pass must not change `time`."""
    is_repeat: bool = False
    twin: Row | None = None
    """The row before this one, if that has the same own timestamp and equal values. This row then follows it."""
    lost: set[Lane] = field(default_factory=set)
    """The series whose value is refused."""

    def fits(self, time: int, *, takes_copies: bool = True) -> bool:
        return all(self.fits_lane(lane, time, takes_copies=takes_copies) for lane in self.values)

    def fits_lane(self, lane: Lane, time: int, *, takes_copies: bool = True) -> bool:
        """Tell whether a value displaces no other at a timestamp.

        With `takes_copies`, a stored value of unknown origin counts as an earlier copy of this one if it is equal.
        """
        if time in lane.claims and lane.claims[time].is_fixed:
            return False
        if (occupant := lane.timeline.occupants.get(time)) is not None:
            return occupant == (self.values[lane], self.own_time)
        if time not in lane.stored or (self.overwrites and time == self.own_time):
            return True
        return takes_copies and lane.has_stored(time, self.values[lane])


def place_rows(rows: Sequence[Row], per_second: int) -> None:
    """Set `time` and `lost` of rows that are sorted by their given times. This changes no `Timeline`."""
    _mark_copies(rows)
    has_late_rows = False
    for row in rows:
        has_late_rows |= not _place_forwards(row, per_second)
    for row in reversed(rows) if has_late_rows else ():
        if not row.is_fixed and row.twin is None:
            _place_backwards(row, per_second)
    for row in rows:
        if row.twin is not None:
            row.time, row.lost, row.is_repeat = row.twin.time, row.twin.lost, row.twin.is_repeat


def note_places(rows: Sequence[Row]) -> None:
    """Enter placed rows into the timelines of their series."""
    for row in rows:
        for lane, value in row.values.items():
            lane.timeline.fast = lane.fast
            if lane not in row.lost:
                lane.timeline.add(row.given_ns, row.time, Occupant(value, row.own_time))


def _mark_copies(rows: Sequence[Row]) -> None:
    """Mark the rows with one given time as copies, up to the last that equals the latest known value with that time.

    So after `on` and `off` with one time, another `on` is new, but `on` and `off` together are a repeated request.
    """
    repeated: set[tuple[Lane, int]] = set()
    for row in reversed(rows):
        if not row.replaces and (times := _times_of_same_given(row)):
            places = {(lane, row.given_ns) for lane in row.values}
            if row.fits(times[-1]) or not repeated.isdisjoint(places):
                row.may_be_copy = True
                repeated |= places


def _times_of_same_given(row: Row) -> list[int]:
    return sorted({time for lane in row.values for time in lane.timeline.times_of(row.given_ns)})


def _earlier_places(row: Row) -> Iterator[int]:
    """Yield the timestamps of the known points that a row repeats or corrects, the best first."""
    times = _times_of_same_given(row)
    if row.replaces and times:
        others = [lane for lane in row.values if times[-1] not in lane.timeline.times_of(row.given_ns)]
        if all(row.fits_lane(lane, times[-1]) for lane in others):
            yield times[-1]
    elif row.may_be_copy and times:
        floors = [lane.floor for lane in row.values if lane.last and lane.last.given_ns == row.given_ns]
        floor = max(floors, default=LEAST_TIME)
        yield from (time for time in times if time >= floor and row.fits(time))
    occupants = [occupant for lane in row.values if (occupant := lane.timeline.occupants.get(row.own_time))]
    if row.overwrites and occupants and all(occupant.own_time == row.own_time for occupant in occupants):
        yield row.own_time


def _place_forwards(row: Row, per_second: int) -> bool:
    """Place a row in the first pass. Return False if it is late, and must wait for the second pass."""
    lanes, is_placed = row.values, True
    earlier = next((time for time in _earlier_places(row) if all(time not in lane.claims for lane in lanes)), None)
    before = next(iter(lanes)).last
    if earlier is not None:
        row.time, row.is_fixed, row.is_repeat = earlier, True, True
    elif before and before.own_time == row.own_time and all(_equals(row, before, lane) for lane in lanes):
        row.twin = before
        return True
    elif any(row.own_time in lane.fast for lane in lanes):
        _stay(row, per_second, is_too_far=False)
    else:
        predecessors, successors = zip(*[lane.timeline.neighbours(row.given_ns) for lane in lanes], strict=True)
        first, last = max(row.own_time, *predecessors, *[lane.floor for lane in lanes]), row.origin + per_second
        if (time := next(filter(row.fits, range(first, min(last, *successors) + 1)), None)) is not None:
            row.time = time
        elif min(successors) <= last:
            row.time, is_placed = GREATEST_TIME, False
        else:
            _stay(row, per_second, is_too_far=True)
    for lane in lanes:
        lane.last = row
        if is_placed and lane not in row.lost:
            lane.claims[row.time] = row
            lane.floor = max(lane.floor, row.time + 1)
    return is_placed


def _equals(row: Row, before: Row, lane: Lane) -> bool:
    return lane.last is before and before.values[lane] == row.values[lane]


def _stay(row: Row, per_second: int, *, is_too_far: bool) -> None:
    """Leave a row of a fast signal at its own timestamp. Of several such rows in a request, the last one wins."""
    time = row.time = row.own_time
    row.is_fixed = True
    for lane, value in row.values.items():
        if is_too_far or (lane.last and lane.last.own_time == time) or _has_own_value(lane, time):
            lane.fast = range(lane.fast.start if time in lane.fast else time, time + per_second // 10)
        if (rival := lane.claims.get(time)) is None:
            if not row.fits_lane(lane, time):
                row.lost.add(lane)
        elif rival.own_time != time or rival.is_repeat or not rival.is_fixed:
            row.lost.add(lane)
        elif rival.values[lane] != value:
            rival.lost.add(lane)


def _has_own_value(lane: Lane, time: int) -> bool:
    occupant = lane.timeline.occupants.get(time)
    return occupant is not None and occupant.own_time == time


def _place_backwards(row: Row, per_second: int) -> None:
    """Move a row before its successors, which include the later rows of its request, unless it is there already."""
    last = min(min(lane.ceiling, lane.timeline.neighbours(row.given_ns)[1]) for lane in row.values)
    if row.time > last:
        times = range(last, row.own_time - per_second, -1)
        if (time := next((time for time in times if row.fits(time, takes_copies=False)), None)) is None:
            row.time, row.lost = row.own_time, set(row.values)
            return
        row.time = time
    for lane in row.values:
        lane.ceiling = row.time - 1
