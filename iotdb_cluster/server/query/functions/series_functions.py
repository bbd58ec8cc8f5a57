"""Functions over a whole series: differences, runs of values, the k greatest values.

Each gets all points of a column. It returns the positions that have a result, and the results.
"""

from dataclasses import dataclass

import numpy as np

from iotdb_cluster.columns.frames import Points
from iotdb_cluster.columns.values import Values
from iotdb_cluster.server.query.functions.numbers import differ, distances, is_nan, subtract
from iotdb_cluster.server.query.functions.options import ExpressionRefused, integer
from iotdb_cluster.sql.expressions import Call, text_of

Results = tuple[Values, Values]


@dataclass(frozen=True, slots=True)
class Series(Points):
    """The points of a column, together with the rule for how NaN compares."""

    nan_is_greatest: bool


def _after_first(points: Points) -> Values:
    """Return all positions except the first one, which has no previous point."""
    return np.arange(1, max(1, len(points)))


def steps_between(call: Call, points: Series) -> Results:
    """Compute the change since the previous value, as DOUBLE."""
    return _after_first(points), subtract(points.values[1:], points.values[:-1])


def difference(call: Call, points: Series) -> Results:
    """Compute the change of the value or of the timestamp since the previous point.

    `non_negative_difference` gives the absolute value of the change.
    """
    source = points.times if call.name == "time_difference" else points.values
    with np.errstate(over="ignore", invalid="ignore"):
        changes, exact = np.diff(source), subtract(source[1:], source[:-1])
    check_overflow(call, changes, exact)
    if call.name.startswith("non_negative"):
        changes = np.abs(changes)
        check_overflow(call, changes, np.abs(exact))
    return _after_first(points), changes


def check_overflow(call: Call, results: Values, near: Values) -> None:
    """Refuse integer results that have wrapped around. `near` has the same results, computed as DOUBLE."""
    if results.dtype.kind == "i" and (np.abs(near - results) > np.iinfo(results.dtype).max).any():
        raise overflow(call, results.dtype.itemsize * 8)


def overflow(call: Call, bits: int) -> ExpressionRefused:
    """Build the error for an integer result that its type cannot hold."""
    wider = "INT64" if bits < 64 else "DOUBLE"
    return ExpressionRefused(
        f"{text_of(call)[:200]}: a result does not fit in INT{bits}. Write CAST(... AS {wider}) around the argument"
    )


def derivative(call: Call, points: Series) -> Results:
    """Compute the change since the previous value, divided by the time between them.

    `non_negative_derivative` gives the absolute value of that rate.
    """
    rates = subtract(points.values[1:], points.values[:-1]) / distances(points.times[1:], points.times[:-1])
    return _after_first(points), np.abs(rates) if call.name.startswith("non_negative") else rates


def change_points(call: Call, points: Series) -> Results:
    """Select the first value, and all values that differ from the previous one."""
    changed = np.flatnonzero(np.append(True, differ(points.values[1:], points.values[:-1]))[: len(points)])
    return changed, points.values[changed]


def top_or_bottom(call: Call, points: Series) -> Results:
    """Select the `k` greatest or smallest values, in order of time. Among equal values, the earlier ones win.

    Without `nan_is_greatest`, NaN is left out unless all values are NaN.
    """
    count, values = integer(call, "k", 1, 1000), points.values
    is_number = ~is_nan(values)
    skips_nan = not points.nan_is_greatest and not is_number.all() and is_number.any()
    if skips_nan:
        values = values[is_number]
    places = _first_ranks(values, count, is_top=call.name == "top_k")
    return (np.flatnonzero(is_number)[places] if skips_nan else places), values[places]


def _first_ranks(values: Values, count: int, *, is_top: bool) -> Values:
    """Return the ascending positions of the `count` greatest or smallest values, without sorting the values.

    NaN counts as the greatest value.
    """
    if len(values) <= count:
        return np.arange(len(values))
    rank = len(values) - count if is_top else count - 1
    border = np.partition(values, rank)[rank : rank + 1]
    if is_nan(border)[0]:
        is_tied = is_nan(values)
        is_chosen = np.zeros(len(values), np.bool_) if is_top else ~is_tied
    else:
        is_tied = values == border
        is_chosen = ~(values <= border) if is_top else values < border
    is_chosen[np.flatnonzero(is_tied)[: count - np.count_nonzero(is_chosen)]] = True
    return np.flatnonzero(is_chosen)


def runs_of_zeros(call: Call, points: Series) -> Results:
    """Compute the row count or the duration of each run of zeros, or of non-zero values, at the run's first row.

    Runs whose result lies outside of the options 'min' and 'max' are left out.
    """
    is_zero = points.values == 0
    inside = ~is_zero if call.name.startswith("non_") else is_zero
    edges = np.diff(np.concatenate(([0], inside.astype(np.int8), [0])))
    begins, ends = np.flatnonzero(edges == 1), np.flatnonzero(edges == -1)
    lengths = ends - begins if call.name.endswith("count") else points.times[ends - 1] - points.times[begins]
    kept = (lengths >= integer(call, "min", 0, default=0)) & (lengths <= integer(call, "max", 0, default=2**63 - 1))
    return begins[kept], lengths[kept]
