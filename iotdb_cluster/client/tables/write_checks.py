"""Finds the rows that a write would lose or misplace, before anything is sent, and words the refusal.

All write methods of `Session` describe their rows as `CheckedRows`, so the same input gets the same refusal in each.
These checks need what a node never receives, such as local times and the digits below the cluster's unit.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import tzinfo
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.client.tables.given_times import GivenTimes, read_single_times
from iotdb_cluster.client.tables.local_times import (
    ClockChanges,
    ends_repeated_hour,
    offset_at,
    offset_before_gap,
    zone_that_repeats,
)
from iotdb_cluster.collisions.finding import NO_ROWS, rows_that_share_a_time, unit_that_keeps_apart
from iotdb_cluster.collisions.resolving import Rule, resolve_with
from iotdb_cluster.collisions.sent_values import RowsWrite, SentValues
from iotdb_cluster.columns.numbering import Coded
from iotdb_cluster.errors import PathIllegal, ValueRefused
from iotdb_cluster.types.dates.datetimes import exact_time_text
from iotdb_cluster.types.messages.overwrites import KEEP_ALL_ADVICE, KEEP_LAST_ADVICE, advice_on_precision
from iotdb_cluster.types.messages.wording import plural
from iotdb_cluster.types.paths import series_path, stored_path
from iotdb_cluster.types.precision import Precision

Rows = NDArray[np.intp]
"""Positions of rows in a write."""


_ENDS_OF_INTERVALS = "If each time is the end of an interval, as in hourly totals, subtract the length of the interval"
"""Advice for meters that label each interval with its end.

They label the hour before a change of the clocks by the clock that the hour began with, so that label is skipped, or
comes twice.
"""


@dataclass(frozen=True, slots=True)
class CheckedRows:
    """The rows of one write, in the form that the checks need."""

    times: GivenTimes
    devices: Sequence[str]
    """The distinct devices of the rows."""
    device_of: NDArray[Any] | None
    """For each row, the position of its device. None if there is only one device."""
    values_in: Callable[[Rows], SentValues]
    """Returns the values of the rows at some ascending positions. It is only called for rows that may collide."""

    def rows_sharing_a_time(self) -> Rows:
        if len(self.devices) == len(self.times.values):
            return NO_ROWS
        return rows_that_share_a_time(self.times.values, self.device_of)


class CheckedWrite(RowsWrite):
    """Presents `CheckedRows` to the search for collisions, which compares only the `doubtful` rows with each other."""

    __slots__ = ("_doubtful", "_values_in")

    def __init__(self, rows: CheckedRows, doubtful: Rows) -> None:
        times, zeros = rows.times, np.zeros(len(rows.times.values), np.int64)
        devices = Coded(rows.devices, zeros if rows.device_of is None else rows.device_of)
        super().__init__(devices, times.values, zeros if times.rests_ns is None else times.rests_ns, 0)
        self._doubtful, self._values_in = doubtful, rows.values_in

    def doubtful_rows(self) -> Rows:
        return self._doubtful

    def values_in(self, rows: Rows) -> SentValues:
        return self._values_in(rows)


def number_devices(paths: Sequence[str]) -> tuple[list[str], NDArray[np.intp]]:
    """Return the distinct devices of some rows, and the position of each row's device among them."""
    stored = {path: stored_or_same(path) for path in dict.fromkeys(paths)}
    places = {path: place for place, path in enumerate(dict.fromkeys(stored.values()))}
    return list(places), np.array([places[stored[path]] for path in paths], np.intp)


def stored_or_same(path: str) -> str:
    """Return the path of a device in stored form, or unchanged if it is malformed."""
    try:
        return stored_path(path)
    except PathIllegal:
        return path  # The node refuses the rows of this device, and writes the others.


def check_single_rows(
    devices: Sequence[str],
    times: Sequence[object],
    values_of: Callable[[int], Mapping[str, object]],
    zone: tzinfo,
    precision: Precision,
) -> CheckedRows:
    """Convert the times of rows that were given one by one, and describe the rows for the checks of a write.

    Raises `ValueRefused`.

    `values_of` returns the values of a row without its gaps, by measurement in stored form.
    """
    distinct, device_of = number_devices(devices)

    def sequences() -> NDArray[np.intp]:
        # Programs often send a row for each measurement. Two such rows with one time are not two hours.
        keys = [(device, *values_of(row)) for row, device in enumerate(device_of.tolist())]
        numbers = {key: number for number, key in enumerate(dict.fromkeys(keys))}
        return np.array([numbers[key] for key in keys], np.intp)

    def values_in(rows: Rows) -> SentValues:
        return SentValues.of_rows(rows, list(map(values_of, rows.tolist())))

    return CheckedRows(read_single_times(times, zone, precision, sequences), distinct, device_of, values_in)


class WriteChoices(NamedTuple):
    """What the caller has stated about the rows of a write."""

    keep_last: bool = False
    """A value may replace another one that has the same timestamp."""
    elapsed_times: bool = False
    """The times count from the start of a recording, so their size tells nothing about their unit."""
    keep_all: bool = False
    """A row that would replace a value with the same timestamp moves to the next free timestamp."""

    def keeping(self, *, last: bool, every: bool) -> WriteChoices:
        """Return these choices with the arguments `keep_last` and `keep_all` of a call, if it has either."""
        if last and every:
            raise ValueRefused("keep_last=True drops the rows that keep_all=True keeps: pass only one of them")
        return self._replace(keep_last=last, keep_all=every) if last or every else self


def check_rows(rows: CheckedRows, zone: tzinfo, precision: Precision, choices: WriteChoices) -> None:
    """Raise `ValueRefused`, with a line for each way in which these rows would be lost or misplaced."""
    words = _Wording(rows.times, zone, precision)
    unit = None if choices.elapsed_times else rows.times.doubt
    messages = [
        unit and f"{unit}. If the times count from the start of a recording, open the session with elapsed_times=True",
        words.skipped_times() or words.hour_not_repeated(),
        None if choices.keep_last or choices.keep_all else _collisions(rows, words),
        words.guessed_hours(),
    ]
    if any(messages):
        raise ValueRefused("\n".join(filter(None, messages)))


def _collisions(rows: CheckedRows, words: _Wording) -> str | None:
    if not len(shared := rows.rows_sharing_a_time()):
        return None
    times = rows.times

    def values_in(chosen: Rows) -> SentValues:
        values = rows.values_in(chosen)
        # Even equal values are two measurements if their local time occurs twice.
        is_repeated = np.isin(values.rows, NO_ROWS if times.clock_changes is None else times.clock_changes.repeated)
        return values._replace(keys=np.where(is_repeated, values.rows, values.keys))

    write = CheckedWrite(replace(rows, values_in=values_in), shared)
    resolution = resolve_with(write, Rule(words.precision, moves=False), None, lambda stored: None)
    if not resolution.refused:
        return None
    row, name, *_ = resolution.refused[0]
    rivals = np.flatnonzero(write.row_keys() == write.row_keys()[row])
    return words.collisions(resolution.refused_rows, series_path(write.devices[row], name), rivals)


@dataclass(frozen=True, slots=True)
class _Wording:
    """Writes the messages about the times of one write. Each names its cause, the number of rows and the remedy."""

    times: GivenTimes
    zone: tzinfo
    precision: Precision

    def skipped_times(self) -> str | None:
        changes = self.times.clock_changes
        if changes is None or not len(changes.skipped):
            return None
        time = int(self.times.values[changes.skipped[0]])
        winter = offset_before_gap(time // self.precision.per_second, self.zone) or "+01:00"
        return (
            f"the local times of {self._count(len(changes.skipped))} do not exist, because the clocks skip them on "
            f"{self._text(time)[:10]}. These rows would be stored after the change of the clocks. "
            f"{_advice_on_zone(changes, winter)}"
        )

    def hour_not_repeated(self) -> str | None:
        changes = self.times.clock_changes
        if changes is None or (time := changes.not_repeated) is None:
            return None
        winter = offset_at(time // self.precision.per_second, self.zone)
        return (
            f"the clocks repeat an hour on {self._text(time)[:10]}, but the local times of the rows do not. The rows "
            f"before that change may be stored too early, with a false gap after them. "
            f"{_advice_on_zone(changes, winter)}"
        )

    def guessed_hours(self) -> str | None:
        changes = self.times.clock_changes
        if changes is None or not changes.is_guessed:
            return None
        day = self._text(int(self.times.values[changes.repeated[0]]))[:10]
        return (
            f"the local times of {self._count(len(changes.repeated))} exist twice, because the clocks go back on "
            f"{day}. The rows are not in the order of time, or too few to show when the clocks changed, so some may be "
            "stored in the wrong hour. Pass the whole night in one call and in the order in which it was measured, "
            "or pass the times with their offsets from UTC"
        )

    def collisions(self, count: int, series: str, rivals: Rows) -> str:
        """Return the message that `count` rows would be overwritten, with `series` as the example.

        `rivals` are the rows that have the device and the time of the example.
        """
        time = int(self.times.values[rivals[0]])
        # Moving the rows would hide a wrong zone, so its remedy comes first.
        of_zone = self._remedy_of_zone(time, rivals)
        remedies = (of_zone, KEEP_ALL_ADVICE) if of_zone else (KEEP_ALL_ADVICE, self._remedy(rivals))
        return (
            f"{self._count(count)} would be overwritten by later rows with the same time, such as {series} at "
            f"{self._text(time)}. {'. '.join(remedies)}. {KEEP_LAST_ADVICE}"
        )

    def _finer_unit(self, rivals: Rows) -> Precision | None:
        rests_ns = self.times.rests_ns
        return None if rests_ns is None else unit_that_keeps_apart(rests_ns[rivals].tolist(), self.precision)

    def _remedy_of_zone(self, time: int, rivals: Rows) -> str | None:
        changes = self.times.clock_changes
        if changes is not None and not self._finer_unit(rivals):
            if np.isin(rivals, changes.skipped).any():
                advice = "" if changes.has_summer_time else ": give the zone of the logger"
                return f"The clocks skip an hour there{advice}"
            if np.isin(rivals, changes.repeated).any():
                return (
                    "The clocks repeat an hour there. Pass the rows in the order in which they were measured, or with "
                    "their offsets from UTC"
                )
            if ends_repeated_hour(time // self.precision.per_second, self.zone):
                return f"The hour that the clocks repeat ends there. {_ENDS_OF_INTERVALS}"
            if other := zone_that_repeats(time // self.precision.per_second, self.zone):
                return f"Some clocks repeat an hour there. Give the zone of the logger, such as time_zone='{other}'"
        return None

    def _remedy(self, rivals: Rows) -> str:
        if finer := self._finer_unit(rivals):
            return advice_on_precision(self.precision, finer)
        return (
            "If the rows are of different sensors, give each sensor its own device, as with insert_table(table, "
            "device='sensor', prefix=...)"
        )

    def _count(self, count: int) -> str:
        total = len(self.times.values)
        return f"{count:,} of {total:,} {plural(total, 'row')}"

    def _text(self, time: int) -> str:
        return exact_time_text(time, self.zone, self.precision) or str(time)


def _advice_on_zone(changes: ClockChanges, winter: str) -> str:
    if changes.has_summer_time:
        return (
            "The other rows show that the logger has summer time, so correct these rows, or pass the times with their "
            f"offsets from UTC. {_ENDS_OF_INTERVALS}"
        )
    return (
        f"If the logger has no summer time, give its zone, as in Session(..., time_zone='{winter}') or "
        f"frame.tz_localize('{winter}'). {_ENDS_OF_INTERVALS}"
    )
