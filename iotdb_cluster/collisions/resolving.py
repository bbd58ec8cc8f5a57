"""The one function that finds and resolves the collisions of a request."""

from collections.abc import Callable, Generator, Sequence
from functools import partial
from typing import NamedTuple

import numpy as np

from iotdb_cluster.collisions.finding import NO_ROWS, Keys, are_within, find_collisions
from iotdb_cluster.collisions.latest_values import EarlierPoints, LatestValues
from iotdb_cluster.collisions.moving import Lane, Row, note_places, place_rows
from iotdb_cluster.collisions.sent_values import NO_TIME, RowsWrite, SentValues, series_keys
from iotdb_cluster.collisions.stored_points import StoredPoints
from iotdb_cluster.collisions.timelines import Occupant
from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.numbering import hashes_of
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import Times
from iotdb_cluster.types.precision import Precision


class Rule(NamedTuple):
    """How a way in treats collisions. A mask has an item for each row."""

    precision: Precision
    moves: bool
    """True if colliding rows move to free timestamps. Otherwise the caller refuses the request."""
    replaces: bool | Mask = True
    """True for rows that correct a value with exactly their time, or any value if their own time has no rest.

    Unless rows move, this does not apply to the values of the same request.
    """
    unsure: Positions = NO_ROWS
    """The rows to compare with the stored points in any case, because they may meet a value that no memory knows."""
    are_redelivered: bool = False
    """True if the `unsure` rows may repeat any earlier rows."""
    stale: Positions = NO_ROWS
    """The `unsure` rows that may be of any age. A different value at the timestamp of such a row is taken for a later
    correction, so the row's value is skipped: it neither replaces the stored one, nor moves beside it."""


class Collision(NamedTuple):
    """A value that cannot be stored without the loss of another."""

    row: int
    name: str
    rival_rest_ns: int = 0
    is_within_request: bool = True


class Resolution(NamedTuple):
    """What has to change in a request, so that none of its values replaces another by accident."""

    times: Times | None = None
    """The timestamp of each row, or None if no row moves."""
    refused: Sequence[Collision] = ()
    """The values that must not be written. If rows may not move, this has only the first of them."""
    refused_rows: int = 0
    moved_rows: int = 0
    moved_values: int = 0
    """The number of values that move. Neither count includes the rows that repeat earlier ones."""
    farthest: int = 0
    """The longest move of these values, in the cluster's unit."""
    remember: Callable[[], None] = lambda: None
    """Enters the moves into the memory. The write itself must be remembered, too, with the new timestamps."""
    skipped: Sequence[Collision] = ()
    """The values of `Rule.stale` rows that must not be written either, which is no error."""


CLEAN = Resolution()


def resolve(
    write: RowsWrite, rule: Rule, memory: LatestValues | None = None
) -> Generator[StoredPoints, None, Resolution]:
    """Compare the values of a request with each other and with `memory`, and move or refuse those that collide.

    If stored points matter, this yields an empty `StoredPoints`, which the caller must fill. Other requests may use the
    memory meanwhile. A clean request yields nothing, and costs no work for each value. `moving` has the rules of moves.
    """
    within, first = _collisions_within(write, rule)
    if first and not rule.moves:
        return first
    if memory is None or (
        write.oldest > max(memory.newest, memory.timelines.newest) and not first and not len(rule.unsure)
    ):
        return CLEAN
    second, stored = rule.precision.per_second, None
    seen, reach = NO_ROWS, 2 * second
    while True:
        rivals, first = _collisions_with_memory(write, rule, memory, stored)
        if not rule.moves:
            if stored is not None or not len(rivals) or not memory.deleted_before:
                return first or CLEAN
            yield (stored := StoredPoints(write, rivals, 0))
            continue
        spanned = memory.timelines.rows_in_spans(write)
        if not (len(within) or len(rivals) or len(spanned) or len(rule.unsure)):
            return CLEAN
        colliding, suspects = np.union1d(within, rivals), np.union1d(spanned, rule.unsure)
        rows = _rows_near(write, np.union1d(colliding, suspects), reach)
        if stored is None or not np.isin(rows, seen).all():
            seen = rows
            yield (stored := StoredPoints(write, rows, second))
            continue
        neighbourhood = _Neighbourhood(write, rule, memory, stored, rows)
        resolution = neighbourhood.resolved(colliding, suspects)
        moved = NO_ROWS if resolution.times is None else (resolution.times != write.times).nonzero()[0]
        if np.isin(_rows_near(write, moved, second), rows).all():
            return resolution
        reach *= 4  # The moves have pushed on through a dense series, up to rows that were not considered.


def resolve_with(
    write: RowsWrite, rule: Rule, memory: LatestValues | None, fill: Callable[[StoredPoints], object]
) -> Resolution:
    """Run `resolve` to its end, for a caller that can wait for `fill` to read the stored points."""
    steps = resolve(write, rule, memory)
    while isinstance(step := next_step(steps), StoredPoints):
        fill(step)
    return step


def next_step(steps: Generator[StoredPoints, None, Resolution]) -> StoredPoints | Resolution:
    """Run `resolve` until it needs stored points, or has its result."""
    try:
        return next(steps)
    except StopIteration as end:
        resolution: Resolution = end.value
        return resolution


def _rows_near(write: RowsWrite, rows: Positions, reach: int) -> Positions:
    keys = write.row_keys()
    return are_within(keys, keys[rows] - reach, keys[rows] + reach).nonzero()[0]


def _series_of(write: RowsWrite, values: SentValues) -> Keys:
    return series_keys(write.devices, values.rows, hashes_of(values.names), write.sender)


def _replacing_rows(write: RowsWrite, rule: Rule) -> Mask:
    return (write.rests_ns != NO_TIME) & rule.replaces


def _collisions_within(write: RowsWrite, rule: Rule) -> tuple[Positions, Resolution | None]:
    """Return the rows at whose device and timestamp a request collides with itself, and the refusal of that."""
    if not len(rows := write.doubtful_rows()):
        return NO_ROWS, None
    values = write.values_in(rows)
    row_of, replaces = values.rows, _replacing_rows(write, rule) & rule.moves
    lost, rivals = find_collisions(
        _series_of(write, values), write.times[row_of], write.rests_ns[row_of], values.keys, replaces[row_of]
    )
    if not len(lost):
        return NO_ROWS, None
    first = row_of[lost].argmin()
    example = Collision(row_of.item(lost[first]), values.names[lost[first]], write.rests_ns.item(row_of[rivals[first]]))
    return _rows_near(write, row_of[lost], 0), Resolution(None, [example], len(np.unique(row_of[lost])))


def _collisions_with_memory(
    write: RowsWrite, rule: Rule, memory: LatestValues, stored: StoredPoints | None
) -> tuple[Positions, Resolution | None]:
    """Return the rows that collide with a value of another request, and the refusal of that."""
    if write.oldest > memory.newest:
        return NO_ROWS, None
    if stored is None and rule.replaces is True and not write.has_rests and not memory.has_pending_rests:
        return NO_ROWS, None
    rows = memory.rows_met_before(write, will_begin=rule.moves)
    if not len(rows):
        return NO_ROWS, None
    row_of, names = write.cells(rows)
    places = series_keys(write.devices, row_of, names, write.sender) + write.times[row_of]
    earlier = _undeleted(memory.points_near(write, rows, 0, places), memory, stored)
    if not len(earlier):
        return NO_ROWS, None
    values = write.values_in(rows)
    row_of = values.rows
    places = _series_of(write, values) + write.times[row_of]
    # Of several values at one place, the last one counts.
    earlier_places = earlier["series"] + earlier["time"]
    order = earlier_places.argsort(kind="stable")
    earlier, earlier_places = earlier[order], earlier_places[order]
    found = earlier_places.searchsorted(places, "right") - 1
    rivals, rests_ns = earlier[found], write.rests_ns[row_of]
    # A value that is not stored yet cannot be what a time without a rest is meant to correct.
    is_whole = (rests_ns == 0) & ~(rivals["is_pending"] & (rivals["rest_ns"] > 0))
    is_correction = _replacing_rows(write, rule)[row_of] & (is_whole | (rests_ns == rivals["rest_ns"]))
    lost = ((earlier_places[found] == places) & (rivals["value"] != values.keys) & ~is_correction).nonzero()[0]
    if not len(lost):
        return NO_ROWS, None
    first, rows = lost[row_of[lost].argmin()], np.unique(row_of[lost])
    example = Collision(row_of.item(first), values.names[first], int(rivals["rest_ns"][first]), is_within_request=False)
    return rows, Resolution(None, [example], len(rows))


def _undeleted(points: EarlierPoints, memory: LatestValues, stored: StoredPoints | None) -> EarlierPoints:
    """Leave out the remembered points that were written before a deletion, and that the cluster no longer has."""
    if stored is None or not memory.deleted_before:
        return points
    is_kept = points["number"] >= memory.deleted_before
    old = points[~is_kept][["series", "time"]].tolist()
    is_kept[~is_kept] = [time in stored.values.get(series, ()) for series, time in old]
    return points[is_kept]


class _Neighbourhood:
    """The rows of a request that are close to a collision, converted to and from the objects of `moving`."""

    def __init__(
        self, write: RowsWrite, rule: Rule, memory: LatestValues, stored: StoredPoints, rows: Positions
    ) -> None:
        self._write = write
        self._rule = rule
        self._memory = memory
        self._rows = rows
        self._values = write.values_in(rows)
        self._series = _series_of(write, self._values).tolist()
        self._lanes: dict[int, Lane] = {}
        for series in dict.fromkeys(self._series):
            timeline = memory.timelines.of_series(series)
            is_float = series in stored.float_series
            self._lanes[series] = Lane(timeline, stored.values.get(series, {}), is_float, timeline.fast)
        self._learn(_undeleted(memory.points_near(write, rows, rule.precision.per_second), memory, stored))

    def _learn(self, points: EarlierPoints) -> None:
        """Enter remembered points into the timelines. Only a timeline knows the own timestamp of a moved value."""
        points = points[np.isin(points["series"], list(self._lanes))]
        unit_ns = self._rule.precision.unit_ns
        for series, time, rest_ns, value in points[["series", "time", "rest_ns", "value"]].tolist():
            timeline = self._lanes[series].timeline
            if time not in timeline.occupants or timeline.occupants[time].own_time == time:
                timeline.add(time * unit_ns + max(0, rest_ns), time, Occupant(value, time))

    def resolved(self, colliding: Positions, suspects: Positions) -> Resolution:
        """Place the rows. The `suspects` may meet a moved value, or their own copy."""
        write, values = self._write, self._values
        row_at = self._rows_to_place(colliding, suspects)
        cells = list(zip(values.rows.tolist(), map(self._lanes.__getitem__, self._series), strict=True))
        stale, skipped = set(self._rule.stale.tolist()), []
        for at, ((position, lane), value) in enumerate(zip(cells, values.keys.tolist(), strict=True)):
            time = row_at[position].own_time
            if position in stale and time in lane.stored and not lane.has_stored(time, value):
                skipped.append(Collision(position, values.names[at], is_within_request=False))
            else:
                row_at[position].values[lane] = value
        rows = [row for row in dict.fromkeys(row_at.values()) if row.values]
        place_rows(rows, self._rule.precision.per_second)
        times = write.times.copy()
        times[list(row_at)] = [row.time for row in row_at.values()]
        refused = [
            Collision(position, values.names[at])
            for at, (position, lane) in enumerate(cells)
            if lane in row_at[position].lost
        ]
        moved = [row for row in rows if row.time != row.own_time and not row.is_repeat]
        return Resolution(
            times if (times != write.times).any() else None,
            refused,
            len({each.row for each in refused}),
            len(moved),
            sum([len(row.values) for row in moved]),
            max([abs(row.time - row.own_time) for row in moved], default=0),
            partial(self._remember, rows, times, refused),
            skipped,
        )

    def _rows_to_place(self, colliding: Positions, suspects: Positions) -> dict[int, Row]:
        """Return an empty `Row` for each position, in the order of the given times.

        Rows of a device that replace each other share one, because together they are one row of the sender.
        """
        write, unit_ns = self._write, self._rule.precision.unit_ns
        rows = self._rows[np.lexsort((write.rests_ns[self._rows], write.times[self._rows]))]
        times, rests_ns, replaces = write.times[rows], write.rests_ns[rows], _replacing_rows(write, self._rule)[rows]
        overwrites = ~np.isin(rows, colliding) & (~np.isin(rows, suspects) | (replaces & (rests_ns == 0)))
        origins = np.where(rests_ns == NO_TIME, write.now, times)
        flags = replaces, overwrites, np.isin(rows, self._rule.unsure) & self._rule.are_redelivered
        columns = (column.tolist() for column in (rows, write.row_keys()[rows], times, rests_ns, origins, *flags))
        row_at: dict[int, Row] = {}
        replacing: dict[tuple[int, int], Row] = {}
        for position, key, time, rest_ns, origin, *own_flags in zip(*columns, strict=True):
            row = Row(time, time * unit_ns + max(0, rest_ns), origin, *own_flags)
            row.time = time
            row_at[position] = replacing.setdefault((key, rest_ns), row) if row.replaces else row
        return row_at

    def _remember(self, rows: Sequence[Row], times: Times, refused: Sequence[Collision]) -> None:
        note_places(rows)
        timelines = self._memory.timelines
        timelines.keep([(series, lane.timeline) for series, lane in self._lanes.items()])
        is_touched = times != self._write.times
        is_touched[[each.row for each in refused]] = True
        if is_touched.any():
            timelines.add_spans(self._write, is_touched.nonzero()[0], times[is_touched])
