"""Converts local times to UTC, also around the changes to and from daylight saving time.

When the clocks are set back, one hour of local time occurs twice: the *repeated hour*, with a *first hour* and a
*second hour*. Only the order of a device's rows tells them apart. A *step* is the difference between the local times of
two successive rows, and a *step back* is a negative one. A *night* stands for one change of the clocks.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime, time, timedelta, tzinfo
from time import time_ns
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from iotdb_cluster.client.tables.single_passes import HourNeighbours, SinglePass, judge_single_pass
from iotdb_cluster.client.tables.summer_time import SummerTimeEvidence
from iotdb_cluster.types.dates.datetimes import datetime_at
from iotdb_cluster.types.dates.time_zones import zone_of
from iotdb_cluster.types.precision import Precision

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_SECOND = timedelta(seconds=1)
_MINUTE_S, _DAY_S = 60, 86_400
_FIRST_DAY, _LAST_DAY = ((datetime(year, 1, 2, tzinfo=UTC) - _EPOCH).days for year in (1, 9999))
"""Days since 1970 between which a zone has offsets."""
_ADVISED_END_S = 200 * 365 * _DAY_S
_ZONES_WITH_SUMMER_TIME = (
    *("Europe/Berlin", "Europe/London", "Europe/Athens", "Australia/Sydney"),
    *("America/New_York", "America/Chicago", "America/Denver", "America/Los_Angeles"),
)
"""One zone for each common offset and rule of setting the clocks back."""

CLEAR_STEP_SHARE = 25 / 60
"""A step back of at least this share of the repeated hour indicates the change of the clocks.

Half-hourly rows reach it.
"""
_CLEAR_DIRECTION_FACTOR = 3
"""The factor that decides the direction of rows that can be read both as oldest first and as newest first.

A direction wins if the other one makes the rows span at least this many times as long.
"""

NO_ROWS = np.zeros(0, np.int64)

DeviceNumbers = Callable[[], NDArray[Any] | None]
"""Returns a number for the device of each row, or None if all rows have the same device. Few writes need to call it."""


def utc_times(
    local: NDArray[np.int64], zone: tzinfo, precision: Precision = Precision.MS
) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
    """Convert local times to times since 1970 UTC, once as Python does for `fold=0`, and once as for `fold=1`.

    The first result follows the rule of `sql.times.timestamp_of`. The second is later for a local time that exists
    twice, and earlier for one that the clocks skip. The offset is looked up once a day, and once a minute on days when
    the clocks change.
    """
    days, place = np.unique(local // precision.per_day, return_inverse=True)

    def convert(fold: int) -> NDArray[np.int64]:
        begins, ends = (_offsets_s((days + later) * _DAY_S, zone, fold) for later in (0, 1))
        offsets = begins[place]
        rows = np.flatnonzero((begins != ends)[place])
        if len(rows):
            minutes, at = np.unique(local[rows] // (_MINUTE_S * precision.per_second), return_inverse=True)
            offsets[rows] = _offsets_s(minutes * _MINUTE_S, zone, fold)[at]
        times: NDArray[np.int64] = local - offsets * precision.per_second
        return times

    return convert(0), convert(1)


def _offsets_s(local_s: NDArray[np.int64], zone: tzinfo, fold: int) -> NDArray[np.int64]:
    within = np.clip(local_s, _FIRST_DAY * _DAY_S, _LAST_DAY * _DAY_S).tolist()
    moments = [(_EPOCH + timedelta(seconds=at)).replace(tzinfo=zone, fold=fold) for at in within]
    return np.array([(moment.utcoffset() or timedelta()) // _SECOND for moment in moments], np.int64)


@dataclass(frozen=True, slots=True)
class _RepeatedRows:
    """Rows whose local times exist twice, in the order in which they came."""

    local: NDArray[np.int64]
    later: NDArray[np.int64]
    """The times since 1970 UTC that the rows have if they are in the second hour."""
    devices: NDArray[np.int64]
    nights: NDArray[np.int64]
    """For each row, the number of its night. The rows of one change of the clocks have the same number."""
    hour: int
    """How far the clocks go back, in the unit of the times."""


@dataclass(slots=True)
class HourDoubts:
    """The reasons why the rows around a repeated hour may be stored an hour off. Each deserves a warning."""

    is_out_of_order: bool = False
    """The rows of some night are not in the order in which they happened."""
    is_unclear: bool = False
    """The order of the rows in some night has another plausible explanation, such as a late row."""
    is_partial: bool = False
    """The rows of some device begin in the repeated hour, and do not include the change of the clocks."""
    not_repeated: int | None = None
    """A time in winter time, in an hour that a logger did not repeat. That logger probably has no summer time."""


class _Judgement(NamedTuple):
    """A mask of the rows in the second of two repeated hours, with the doubts about it."""

    is_second: NDArray[np.bool_]
    doubts: HourDoubts


@dataclass(slots=True)
class RepeatedHours:
    """Converts local times to UTC, including those of the hour that repeats when the clocks go back.

    The order of each device's rows decides whether such a time belongs to the first or the second occurrence.

    The rows may come in pieces, and then each piece is first judged by itself. If `settle` finds that all rows together
    give another result, the caller reads the same pieces again after `rewind`.
    """

    is_descending: bool = False
    splits_equal_times: bool = True
    """If True, two rows with the same time belong to different hours, unless a single step back tells the hours apart.

    Otherwise, only a step back begins the second hour.
    """
    expects_late_rows: bool = False
    """If True, a step back in time that may be just a late or repeated row does not begin the second hour."""
    knows_direction: bool = False
    """True if rows outside the repeated hour support `is_descending`. Otherwise, the repeated rows may overrule it."""
    span: tuple[int, int] | None = None
    """The least and the greatest local time of the table so far."""
    doubts: HourDoubts = field(default_factory=HourDoubts)
    """Set by `settle`."""
    summer_time: SummerTimeEvidence = field(default_factory=SummerTimeEvidence)
    _first_skipped: int | None = None
    _are_daily: bool = True
    _neighbours: HourNeighbours = field(default_factory=HourNeighbours)
    _pieces: list[_RepeatedRows] = field(default_factory=list)
    _answers: list[NDArray[np.bool_]] = field(default_factory=list)
    _settled: NDArray[np.bool_] | None = None
    """For all rows of all pieces whose times exist twice: whether they are in the second hour."""
    _position: int = 0

    @property
    def first_skipped(self) -> int | None:
        """The time that was returned for the first local time which does not exist, because the clocks skip it.

        It is None for daily rows: where the clocks skip midnight, the day rightly begins after the change.
        """
        return None if self._are_daily else self._first_skipped

    def utc_times(
        self, local: NDArray[np.int64], zone: tzinfo, precision: Precision, devices: pa.Array | None
    ) -> NDArray[np.int64]:
        """Convert the next piece of local times to times since 1970 UTC.

        `devices` has the device of each row; None means the same for all. Across pieces, devices must be integers.
        """
        times, later = utc_times(local, zone, precision)
        if self._first_skipped is None and len(skipped := times[later < times]):
            self._first_skipped = int(skipped[0])
        self._are_daily = self._are_daily and _are_midnights(local, precision)
        self.knows_direction |= bool((later <= times).any())
        times = self.choose(local, times, later, precision, _device_numbers(devices, len(local)))
        self.summer_time.take(local, times, precision)
        return times

    def choose(
        self,
        local: NDArray[np.int64],
        times: NDArray[np.int64],
        later: NDArray[np.int64],
        precision: Precision,
        devices: NDArray[np.int64],
    ) -> NDArray[np.int64]:
        """Choose one of the two results of the function `utc_times` for each row of the next piece.

        `devices` numbers the devices from 0. The result is `times`, changed in place.
        """
        is_repeated = later > times
        rows = np.flatnonzero(is_repeated)
        if len(local):
            ends = (int(local.min()), int(local.max()), *(self.span or ()))
            self.span = min(ends), max(ends)
        if self._settled is None:
            self._neighbours.take(local, is_repeated, devices)
        if not len(rows):
            return times
        if self._settled is None:
            # A night is counted from noon to noon, because some zones change their clocks at midnight.
            nights = (local[rows] + precision.per_day // 2) // precision.per_day
            piece = _RepeatedRows(local[rows], later[rows], devices[rows], nights, int(later[rows[0]] - times[rows[0]]))
            is_second = self._judged(piece).is_second
            self._pieces.append(piece)
            self._answers.append(is_second)
        else:
            is_second = self._settled[self._position : self._position + len(rows)]
            self._position += len(rows)
        second = rows[np.flatnonzero(is_second)]
        times[second] = later[second]
        return times

    def rewind(self) -> None:
        """Start over, so that the next piece counts as the first one again."""
        self._pieces, self._answers, self._position = [], [], 0
        self._neighbours = HourNeighbours()

    def settle(self) -> bool:
        """Judge the rows of all pieces together, after the last piece, and set `doubts`.

        Returns True if that changes a time that was returned.
        """
        if not self._pieces:
            return False
        whole = _RepeatedRows(
            np.concatenate([each.local for each in self._pieces]),
            np.concatenate([each.later for each in self._pieces]),
            np.concatenate([each.devices for each in self._pieces]),
            np.concatenate([each.nights for each in self._pieces]),
            self._pieces[0].hour,
        )
        self._settled, self.doubts = self._judged(whole)
        has_changed = not np.array_equal(self._settled, np.concatenate(self._answers))
        self.rewind()
        return has_changed

    def _judged(self, rows: _RepeatedRows) -> _Judgement:
        """Find the rows in the second occurrence of the repeated hour, separately for each device and night."""
        is_second, doubts = np.zeros(len(rows.local), np.bool_), HourDoubts()
        order = np.lexsort((rows.nights, rows.devices))
        is_next = (np.diff(rows.nights[order]) != 0) | (np.diff(rows.devices[order]) != 0)
        nights = np.split(order, np.flatnonzero(is_next) + 1)
        is_descending = self.is_descending
        if not self.knows_direction:
            steps = [np.diff(rows.local[night]) for night in nights]
            is_descending, doubts.is_unclear = _direction_within_hour(steps, rows.hour, is_descending=is_descending)
        earliest = rows.local.argmin()
        begins_in_hour = self.span is not None and self.span[0] == rows.local[earliest]
        for night in nights:
            oldest_first = night[::-1] if is_descending else night
            local = rows.local[oldest_first]
            found = _in_second_hour(local) if self.splits_equal_times else _after_step_back(local)
            doubts.is_out_of_order |= bool((np.diff(local + found * np.ptp(local)) < 0).any())
            if found.any():
                may_be_late = self._may_be_late_row(local, rows.hour)
                doubts.is_unclear |= may_be_late
                is_second[oldest_first] = found & (not (may_be_late and self.expects_late_rows))
                continue
            neighbours = self._neighbours.of(int(rows.devices[night[0]]))
            begins_table = begins_in_hour and rows.nights[night[0]] == rows.nights[earliest]
            verdict = judge_single_pass(local, neighbours, rows.hour, begins_table=begins_table)
            is_second[night] = verdict is SinglePass.SECOND_HOUR
            doubts.is_partial |= verdict in (SinglePass.SECOND_HOUR, SinglePass.EITHER_HOUR)
            if verdict is SinglePass.NO_SUMMER_TIME and doubts.not_repeated is None:
                doubts.not_repeated = int(rows.later[night[0]])
        return _Judgement(is_second, doubts)

    def _may_be_late_row(self, local: NDArray[np.int64], hour: int) -> bool:
        """Tell whether a late or repeated row could explain the longest step back in some local times.

        `local` has the times of one device in the repeated hour of one night. The other explanation is the change of
        the clocks.

        That is so if the step is short, or if dense rows jump forward again to where they were. But two single rows in
        a table that covers the whole night are hourly data.
        """
        if len(local) == 2 and self.span and self.span[0] <= local.min() - hour / 2 <= self.span[1] - hour:
            return False
        steps, long_step = np.diff(local), CLEAR_STEP_SHARE * hour
        back = int(steps.argmin())
        if -steps[back] < long_step:
            return True
        is_jump = (steps >= long_step) & (steps > 2 * steps.min(initial=hour, where=steps > 0))
        return bool((is_jump & (local[1:] >= local[back]))[back:].any())


def _direction_within_hour(steps: list[NDArray[np.int64]], hour: int, *, is_descending: bool) -> tuple[bool, bool]:
    """Tell whether rows that all lie in the repeated hour come newest first, and whether that is unclear.

    `steps` has the differences between successive local times, for each device and night. In the right direction, only
    the change of the clocks is a step against it. If both directions fit, the one in which the rows span much less time
    wins. If neither does, `is_descending` is returned.
    """
    backward, forward = (max(np.count_nonzero(each * sign < 0) for each in steps) for sign in (1, -1))
    if not backward or min(backward, forward) > 1:
        return is_descending, False
    if max(backward, forward) > 1:
        return bool(backward > forward), False
    if_ascending, if_descending = (int((np.concatenate(steps) * sign % hour).sum()) for sign in (1, -1))
    if _CLEAR_DIRECTION_FACTOR * min(if_ascending, if_descending) <= max(if_ascending, if_descending):
        return if_descending < if_ascending, False
    return is_descending, True


def _device_numbers(devices: pa.Array | None, count: int) -> NDArray[np.int64]:
    """Number the devices of `count` rows from 0. Rows with a null or with -1 have no device, and count as one more."""
    if devices is None:
        return np.zeros(count, np.int64)
    if not pa.types.is_integer(devices.type):
        devices = devices.dictionary_encode().indices
    return np.asarray(devices.cast(pa.int64()).fill_null(-1), np.int64) + 1


def _are_midnights(local: NDArray[np.int64], precision: Precision) -> bool:
    return not (local % precision.per_day).any()


def _in_second_hour(local: NDArray[np.int64]) -> NDArray[np.bool_]:
    """Mark the rows that belong to the second occurrence of the repeated hour, among the rows of one device and night.

    In the order of time, the clock steps back once. In any other order, such as 02:00, 02:00, 02:15, 02:15, the second
    of two equal times is the later one.
    """
    steps = np.diff(local)
    order = np.argsort(local, kind="stable")
    _, counts = np.unique(local, return_counts=True)
    # If each time comes twice, both hours are complete, even if a mixed order happens to have just one step back.
    # But if all those pairs are neighbours around a step back, each moment has two rows.
    has_both_hours = (counts == 2).all() and np.count_nonzero(steps == 0) < len(counts)
    if np.count_nonzero(steps < 0) == 1 and not has_both_hours:
        return _after_step_back(local)
    equal_before = np.arange(len(local)) - np.searchsorted(local[order], local[order])
    is_second = np.zeros(len(local), np.bool_)
    is_second[order] = equal_before % 2 == 1
    return is_second


def _after_step_back(local: NDArray[np.int64]) -> NDArray[np.bool_]:
    """Mark the rows from the longest step back in local time onwards, or none if the time never steps back."""
    steps = np.diff(local, prepend=local[0])
    found: NDArray[np.bool_] = (np.arange(len(local)) >= steps.argmin()) & (steps.min() < 0)
    return found


def mostly_go_back(steps: NDArray[np.int64]) -> bool:
    """Return True if these steps from each time to the next are those of a table that has its newest rows first."""
    return (int(np.sign(steps).sum()), int(steps.sum())) < (0, 0)


def offset_before_gap(time_s: int, zone: tzinfo) -> str:
    """Return the offset of winter time, such as `+01:00`, if the clocks were set forward in the hour before `time_s`.

    Otherwise, and for a time outside the 200 years from 1970 on, return an empty string.
    """
    if not 0 < time_s < _ADVISED_END_S:
        return ""
    moment = datetime_at(time_s, UTC)
    before, after = ((moment - timedelta(hours=hours)).astimezone(zone) for hours in (1, 0))
    return before.isoformat()[-6:] if (before.utcoffset() or timedelta()) < (after.utcoffset() or timedelta()) else ""


def offset_at(time_s: int, zone: tzinfo) -> str:
    """Return the offset of a zone at a time, such as `+01:00`."""
    return re.sub(r"([-+]\d\d)(\d\d).*", r"\1:\2", f"{datetime_at(time_s, zone):%z}")


def ends_repeated_hour(time_s: int, zone: tzinfo) -> bool:
    """Return True for the first second after the local times that exist twice, in the 200 years from 1970 on."""
    return 0 < time_s < _ADVISED_END_S and datetime_at(time_s - 1, zone).fold > datetime_at(time_s, zone).fold


def zone_that_repeats(time_s: int, zone: tzinfo, first_s: int | None = None) -> str:
    """Return the name of a common zone in which the local time that `zone` shows at `time_s` occurs twice.

    Of several such zones, one is preferred that has the offset of `zone` at `first_s`, the beginning of the data.
    Returns an empty string if there is none, if `zone` itself repeats that local time, or if the time is outside the
    200 years from 1970 on.
    """
    if not 0 < time_s < _ADVISED_END_S:
        return ""
    local = datetime_at(time_s, zone)

    def exists_twice(other: tzinfo) -> bool:
        first, second = (local.replace(tzinfo=other, fold=fold).timestamp() for fold in (0, 1))
        return first < second

    if exists_twice(zone):
        return ""
    first = datetime_at(max(0, time_s if first_s is None else first_s), zone)
    names = [name for name in _ZONES_WITH_SUMMER_TIME if exists_twice(zone_of(name))]
    return min(names, key=lambda name: first.astimezone(zone_of(name)).utcoffset() != first.utcoffset(), default="")


class ClockChanges(NamedTuple):
    """The rows of a write whose local times fall into a change of the clocks."""

    skipped: NDArray[np.int64] = NO_ROWS
    """The rows whose local times do not exist."""
    repeated: NDArray[np.int64] = NO_ROWS
    """The rows whose local times exist twice."""
    is_guessed: bool = False
    """True if the repeated rows do not clearly tell which hour each one is in."""
    not_repeated: int | None = None
    """As in `HourDoubts`."""
    has_summer_time: bool = False
    """True if some rows are `skipped` or `not_repeated`, although others show that the logger has summer time."""


def is_skipped(moment: datetime, zone: tzinfo) -> bool:
    """Return True if the clocks of `zone` skip a datetime. One with its own zone has an offset, and always exists.

    Midnight never counts as skipped, because a single one stands for the start of its day.
    """
    if moment.tzinfo:
        return False
    local = datetime.combine(moment.date(), moment.time(), zone)
    before, after = (local.replace(fold=fold).utcoffset() or timedelta() for fold in (0, 1))
    return before < after and moment.time() != time.min


def place_local_times(
    local: NDArray[np.int64],
    zone: tzinfo,
    precision: Precision,
    devices: DeviceNumbers = lambda: None,
    *,
    expects_late_rows: bool = False,
) -> tuple[NDArray[np.int64], ClockChanges]:
    """Convert the local times of a whole table to times since 1970 UTC.

    If the rows of each device ascend or descend, their order tells apart the two occurrences of the hour that repeats
    when the clocks go back. With `expects_late_rows`, the rows stay in the first hour if their step back may be just a
    late or repeated row.
    """
    if zone is UTC:
        return local, ClockChanges()
    times, later = utc_times(local, zone, precision)
    skipped, repeated = np.flatnonzero(later < times), np.flatnonzero(later > times)
    if len(skipped) and _are_midnights(local, precision):
        skipped = NO_ROWS  # Where the clocks skip midnight, the day rightly begins after the change.
    if not len(repeated) or _are_being_measured(times[repeated], later[repeated], precision):
        has_summer_time = bool(len(skipped)) and _show_summer_time(local, times, precision)
        return times, ClockChanges(skipped, has_summer_time=has_summer_time)
    # Equal neighbours are two hours only in hourly data. Otherwise they are rather two rows of one moment.
    are_hourly = len(np.unique(local[repeated] % (precision.per_day // 24))) <= 1
    numbers = devices()
    inside, outside = _steps_of_devices(local, later > times, numbers)
    hours = RepeatedHours(
        is_descending=mostly_go_back(outside if outside.any() else inside),
        splits_equal_times=are_hourly,
        expects_late_rows=expects_late_rows,
        knows_direction=bool(outside.any()),
    )
    numbers = np.zeros(len(local), np.int64) if numbers is None else numbers.astype(np.int64)
    times = hours.choose(local, times, later, precision, numbers)
    hours.settle()
    doubts = hours.doubts
    is_guessed = doubts.is_out_of_order or doubts.is_unclear or doubts.is_partial
    is_in_doubt = bool(len(skipped)) or doubts.not_repeated is not None
    has_summer_time = is_in_doubt and _show_summer_time(local, times, precision)
    return times, ClockChanges(skipped, repeated, is_guessed, doubts.not_repeated, has_summer_time)


def _show_summer_time(local: NDArray[np.int64], times: NDArray[np.int64], precision: Precision) -> bool:
    evidence = SummerTimeEvidence()
    evidence.take(local, times, precision)
    return evidence.is_found


def _are_being_measured(first: NDArray[np.int64], second: NDArray[np.int64], precision: Precision) -> bool:
    """Tell whether repeated local times are in the past as times of the first hour, but not as those of the second.

    A collector that sends a few rows at a time writes such times for an hour each autumn. Its clock may be ahead of
    this machine's by up to half of the repeated hour.
    """
    latest = precision.from_ns(time_ns()) + int(second[0] - first[0]) // 2
    return bool(first.max() <= latest < second.min())


def _steps_of_devices(
    local: NDArray[np.int64], is_repeated: NDArray[np.bool_], devices: NDArray[Any] | None
) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
    """Return the time differences between successive rows of each device: within a repeated hour, and elsewhere."""
    is_same_device = np.True_
    if devices is not None:
        order = np.argsort(devices, kind="stable")
        local, is_repeated, devices = local[order], is_repeated[order], devices[order]
        is_same_device = devices[1:] == devices[:-1]
    steps, is_inside = np.diff(local), is_repeated[1:] & is_repeated[:-1]
    return steps[is_same_device & is_inside], steps[is_same_device & ~is_inside]
