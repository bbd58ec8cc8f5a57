"""Divides rows into groups for GROUP BY: by session, by row count, by a condition, or by similar values."""

from itertools import pairwise
from operator import eq, ge, gt, le, lt, ne

import numpy as np

from iotdb_cluster.columns.frames import Column, Mask, ranges
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import Times, Values
from iotdb_cluster.server.query.functions.numbers import differ, is_nan
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.functions.sql_types import NUMBERS, SqlType
from iotdb_cluster.server.query.functions.windows import Groups
from iotdb_cluster.sql.tree import ConditionGroups, CountGroups, Grouping, SessionGroups, TimeGroups, VariationGroups

_SIGNS = {">=": ge, "<=": le, ">": gt, "<": lt, "=": eq, "!=": ne}


def kept_rows(grouping: Grouping, control: Column | None) -> Mask | None:
    """Return a mask of the rows that can belong to a group, or None for all rows.

    `control` has the values of the expression that GROUP BY groups by. Rows in which it is null are left out, unless
    the query says `ignoreNull=false`.
    """
    if isinstance(grouping, SessionGroups | TimeGroups) or control is None or not grouping.ignore_null:
        return None
    return control.valid


def row_groups(
    grouping: Grouping, times: Times, control: Column | None, kind: SqlType | None, ends: Positions
) -> Groups:
    """Divide rows into groups of consecutive rows, for GROUP BY SESSION, COUNT, CONDITION or VARIATION.

    The groups are given as row positions. `control` has the values to group by, and `kind` is their type. `ends` says
    where each device's rows end.
    """
    count = len(times)
    if not count:
        return Groups(times, times)
    row_counts = np.diff(ends, prepend=0)
    firsts = (ends - row_counts)[row_counts > 0]
    keep = np.ones(0, np.bool_)
    match grouping:
        case SessionGroups(gap):
            begins = _begins(np.diff(times).view(np.uint64) > gap, firsts)
        case CountGroups(_, size):
            size = min(size, count + 1)
            group_counts = row_counts // size
            begins = (ends - row_counts).repeat(group_counts) + size * ranges(np.zeros_like(ends), group_counts)
            return Groups(begins, begins + size - 1)
        case ConditionGroups(_, text):
            assert control is not None, "it has a condition"
            truths = control.values if control.valid is None else control.values & control.valid
            begins = _begins(truths[1:] != truths[:-1], firsts)
            lengths = np.diff(np.append(begins, count))
            keep = truths[begins] & satisfied(text, lengths)
        case VariationGroups(_, delta):
            assert control is not None, "it has a value"
            if delta and kind not in NUMBERS:
                raise ExpressionRefused("Only support numeric type when delta != 0")
            begins = _variations(control, delta, firsts)
        case _:
            raise AssertionError("windows of time do not follow from rows")
    lasts = np.append(begins[1:], count) - 1
    return Groups(begins[keep], lasts[keep]) if len(keep) else Groups(begins, lasts)


def satisfied(keep: str, lengths: Values) -> Mask:
    """Return a mask of the lengths that meet a rule such as `keep >= 3`."""
    _, sign, number = keep.split()
    found: Mask = _SIGNS[sign](lengths, int(number))
    return found


def _begins(is_break: Mask, firsts: Positions) -> Positions:
    """Return the first row of each group. `is_break` says for each row but the last whether a group begins after it.

    `firsts` are the first rows of the devices, which always begin a group.
    """
    is_first = np.append(True, is_break)
    is_first[firsts] = True
    return np.flatnonzero(is_first)


def _variations(control: Column, delta: float, firsts: Positions) -> Positions:
    values, valid = control.values, control.valid
    missing = np.zeros(len(values), np.bool_) if valid is None else ~valid
    if not delta:
        changed = differ(values[1:], values[:-1]) & ~(missing[1:] & missing[:-1]) | (missing[1:] != missing[:-1])
        return _begins(changed, firsts)
    # Null and NaN have no distance to a number, so each forms groups of its own.
    sorts = np.where(missing, 2, is_nan(values))
    stretches = _begins(sorts[1:] != sorts[:-1], firsts).tolist()
    numbers = values.tolist()
    begins: list[int] = []
    for first, end in pairwise([*stretches, len(numbers)]):
        begins.append(first)
        head = numbers[first]
        # Each group compares with its own first value, so a group can only be found after the previous one.
        for place in () if sorts[first] else range(first + 1, end):
            if abs(numbers[place] - head) > delta:
                begins.append(place)
                head = numbers[place]
    return np.array(begins)
