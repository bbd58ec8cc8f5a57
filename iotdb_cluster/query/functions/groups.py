"""GROUP BY: divides rows into time windows, sessions, or runs of rows with similar values."""

import re
from dataclasses import dataclass
from datetime import tzinfo

import numpy as np

from iotdb_cluster.errors import RequestError, StatusCode
from iotdb_cluster.query.functions.sql_types import NUMBERS, SqlType
from iotdb_cluster.sql.times import GREATEST_TIME, CalendarDuration, add_months
from iotdb_cluster.sql.tree import (
    ConditionGroups,
    CountGroups,
    Grouping,
    SessionGroups,
    TimeGroups,
    VariationGroups,
)
from iotdb_cluster.timeseries.frames import Column, Mask
from iotdb_cluster.timeseries.values import TIME, Times, Values
from iotdb_cluster.types.precision import Precision

MAX_WINDOWS = 1_000_000
"""The most windows of a query if all must be in memory. Windows of equal length are processed in blocks."""

_KEEP = re.compile(r"keep (>=|<=|>|<|=|!=) (\d+)")


@dataclass(frozen=True, slots=True)
class Groups:
    """The first and last time of each group, both included. `times` has the time that the answer shows for each."""

    times: Times
    first: Times
    last: Times

    def __len__(self) -> int:
        return len(self.times)


# ---- time windows


def runs_of_windows(groups: TimeGroups, zone: tzinfo, precision: Precision) -> list[TimeGroups]:
    """Divide windows into runs of equal length. Months differ, so each one is a run. Empty if windows overlap."""
    if not groups.unit.months and not groups.step.months:
        return [groups] if groups.step.fixed >= groups.unit.fixed else []
    found = window_groups(groups, zone, precision)
    if (found.first[1:] <= found.last[:-1]).any():
        return []
    shift = int(groups.left_open)
    runs = []
    for first, last in zip(found.first.tolist(), found.last.tolist(), strict=True):
        length = CalendarDuration(0, last + 1 - first)
        runs.append(TimeGroups(first - shift, last + 1 - shift, length, length, groups.left_open))
    return runs


def time_span(groups: TimeGroups) -> tuple[int, int]:
    """The first and the last time that can lie in a window."""
    shift = int(groups.left_open)
    return groups.start + shift, groups.end - 1 + shift


def window_groups(windows: TimeGroups, zone: tzinfo, precision: Precision) -> Groups:
    """All windows of a query. Raises 401 if there are too many."""
    start, end, step = windows.start, windows.end, windows.step
    if step.months:
        starts = _calendar_starts(start, end, step, zone, precision)
    else:
        _check_count((end - start - 1) // step.fixed + 1)
        starts = np.arange(start, end, step.fixed, dtype=TIME)
    if windows.unit.months:
        ends = np.array([_end_of(number, windows, zone, precision) for number in range(len(starts))], TIME)
    else:
        ends = starts + np.minimum(windows.unit.fixed, end - starts)
    ends = np.minimum(ends, end)
    return Groups(ends, starts + 1, ends) if windows.left_open else Groups(starts, starts, ends - 1)


def _calendar_starts(start: int, end: int, step: CalendarDuration, zone: tzinfo, precision: Precision) -> Times:
    starts: list[int] = []
    while (next_start := _later(start, step, len(starts), zone, precision)) < end:
        starts.append(next_start)
        _check_count(len(starts))
    return np.array(starts, TIME)


def _end_of(number: int, windows: TimeGroups, zone: tzinfo, precision: Precision) -> int:
    """The end of a window.

    It is counted from the start of the first window. Counted from its own start, it would lose days: the 31st plus a
    month is the 30th, and from there the 31st is never reached again.
    """
    unit, step = windows.unit, windows.step
    months, fixed = number * step.months + unit.months, number * step.fixed + unit.fixed
    return _later(windows.start, CalendarDuration(months, fixed), 1, zone, precision)


def _later(time: int, length: CalendarDuration, count: int, zone: tzinfo, precision: Precision) -> int:
    """Add a duration `count` times."""
    try:
        moved = add_months(time, length.months * count, zone, precision)
    except OverflowError:
        return GREATEST_TIME
    return min(GREATEST_TIME, moved + length.fixed * count)


def _check_count(count: int) -> None:
    if count > MAX_WINDOWS:
        raise RequestError(
            f"GROUP BY has {count} windows, at most {MAX_WINDOWS} are allowed if they overlap or have expressions: "
            "choose a shorter time or longer steps",
            code=StatusCode.SQL_PARSE_ERROR,
        )


# ---- rows


def kept_rows(grouping: Grouping, control: Column | None) -> Mask | None:
    """The rows that belong to a group. Rows without a value do not, unless the query says `ignoreNull=false`.

    None means all rows.
    """
    if isinstance(grouping, SessionGroups | TimeGroups) or control is None or not grouping.ignore_null:
        return None
    return control.valid


def row_groups(grouping: Grouping, times: Times, control: Column | None, kind: SqlType | None) -> Groups:
    """Divide rows into groups of consecutive rows."""
    count = len(times)
    if not count:
        return Groups(times, times, times)
    keep = np.ones(0, np.bool_)
    match grouping:
        case SessionGroups(gap):
            begins = _begins(np.abs(np.diff(times)) > gap)
        case CountGroups(_, size):
            begins = np.arange(0, count - size + 1, size)
            return Groups(times[begins], times[begins], times[begins + size - 1])
        case ConditionGroups(_, text):
            assert control is not None, "it has a condition"
            truths = control.values if control.valid is None else control.values & control.valid
            begins = _begins(np.diff(truths.astype(np.int8)) != 0)
            lengths = np.diff(np.append(begins, count))
            keep = truths[begins] & satisfied(text, lengths)
        case VariationGroups(_, delta):
            assert control is not None, "it has a value"
            if delta and kind not in NUMBERS:
                raise RequestError("Only support numeric type when delta != 0", code=StatusCode.SQL_PARSE_ERROR)
            begins = _variations(control, delta)
        case _:
            raise AssertionError("windows of time do not follow from rows")
    ends = np.append(begins[1:], count) - 1
    if len(keep):
        begins, ends = begins[keep], ends[keep]
    return Groups(times[begins], times[begins], times[ends])


def satisfied(keep: str, lengths: Values) -> Mask:
    """The lengths that fulfil a rule such as `keep >= 3`."""
    found = _KEEP.fullmatch(keep)
    assert found is not None, "the parser writes it so"
    number = int(found[2])
    tests: dict[str, Mask] = {
        ">=": lengths >= number, "<=": lengths <= number, ">": lengths > number, "<": lengths < number,
        "=": lengths == number, "!=": lengths != number,
    }  # fmt: skip
    return tests[found[1]]


def _begins(is_break: Mask) -> Values:
    """The first row of each group. `is_break` says for each row but the last whether a new group begins after it."""
    return np.concatenate(([0], np.flatnonzero(is_break) + 1))


def _variations(control: Column, delta: float) -> Values:
    values, valid = control.values, control.valid
    missing = np.zeros(len(values), np.bool_) if valid is None else ~valid
    if not delta:
        changed = (values[1:] != values[:-1]) & ~(missing[1:] & missing[:-1]) | (missing[1:] != missing[:-1])
        return _begins(changed)
    # Each group compares with its own first value, so a group can only be found after the previous one.
    begins, head, head_is_missing = [0], float(values[0]), bool(missing[0])
    for place, (value, is_missing) in enumerate(zip(values.tolist(), missing.tolist(), strict=True)):
        if is_missing != head_is_missing or (not is_missing and abs(value - head) > delta):
            begins.append(place)
            head, head_is_missing = value, is_missing
    return np.array(begins)
