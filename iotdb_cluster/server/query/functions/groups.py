"""GROUP BY: divides rows into sessions, or into runs of rows with similar values."""

from operator import eq, ge, gt, le, lt, ne

import numpy as np

from iotdb_cluster.server.query.functions.numbers import differ, is_nan
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.functions.sql_types import NUMBERS, SqlType
from iotdb_cluster.server.query.functions.windows import Groups
from iotdb_cluster.sql.tree import ConditionGroups, CountGroups, Grouping, SessionGroups, TimeGroups, VariationGroups
from iotdb_cluster.storage.columns.frames import Column, Mask
from iotdb_cluster.storage.columns.values import Times, Values

_SIGNS = {">=": ge, "<=": le, ">": gt, "<": lt, "=": eq, "!=": ne}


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
        return Groups(times, times)
    keep = np.ones(0, np.bool_)
    match grouping:
        case SessionGroups(gap):
            begins = _begins(np.diff(times).view(np.uint64) > gap)
        case CountGroups(_, size):
            begins = np.arange(0, count - size + 1, size)
            return Groups(times[begins], times[begins + size - 1])
        case ConditionGroups(_, text):
            assert control is not None, "it has a condition"
            truths = control.values if control.valid is None else control.values & control.valid
            begins = _begins(np.diff(truths.astype(np.int8)) != 0)
            lengths = np.diff(np.append(begins, count))
            keep = truths[begins] & satisfied(text, lengths)
        case VariationGroups(_, delta):
            assert control is not None, "it has a value"
            if delta and kind not in NUMBERS:
                raise ExpressionRefused("Only support numeric type when delta != 0")
            begins = _variations(control, delta)
        case _:
            raise AssertionError("windows of time do not follow from rows")
    ends = np.append(begins[1:], count) - 1
    if len(keep):
        begins, ends = begins[keep], ends[keep]
    return Groups(times[begins], times[ends])


def satisfied(keep: str, lengths: Values) -> Mask:
    """The lengths that fulfil a rule such as `keep >= 3`."""
    _, sign, number = keep.split()
    found: Mask = _SIGNS[sign](lengths, int(number))
    return found


def _begins(is_break: Mask) -> Values:
    """The first row of each group. `is_break` says for each row but the last whether a new group begins after it."""
    return np.concatenate(([0], np.flatnonzero(is_break) + 1))


def _variations(control: Column, delta: float) -> Values:
    values, valid = control.values, control.valid
    missing = np.zeros(len(values), np.bool_) if valid is None else ~valid
    if not delta:
        changed = differ(values[1:], values[:-1]) & ~(missing[1:] & missing[:-1]) | (missing[1:] != missing[:-1])
        return _begins(changed)
    # Each group compares with its own first value, so a group can only be found after the previous one.
    # Null and NaN have no distance to a number, so each forms groups of its own.
    sorts = np.where(missing, 2, is_nan(values)).tolist()
    begins, head, head_sort = [0], values[0].item(), sorts[0]
    for place, (value, sort) in enumerate(zip(values.tolist(), sorts, strict=True)):
        if sort != head_sort or (not sort and abs(value - head) > delta):
            begins.append(place)
            head, head_sort = value, sort
    return np.array(begins)
