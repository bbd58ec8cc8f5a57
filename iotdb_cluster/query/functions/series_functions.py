"""Functions over a whole series: differences, runs of values, the k greatest values.

Each gets all points of a column. It returns the positions that have a result, and the results.
"""

import numpy as np

from iotdb_cluster.errors import RequestError, StatusCode
from iotdb_cluster.sql.expressions import Call
from iotdb_cluster.timeseries.frames import Points
from iotdb_cluster.timeseries.values import Values

Results = tuple[Values, Values]


def _after_first(points: Points) -> Values:
    """All positions but the first, which has no previous point."""
    return np.arange(1, max(1, len(points)))


def steps_between(call: Call, points: Points) -> Results:
    """The change since the previous value, as DOUBLE."""
    values = points.values.astype(np.float64)
    return _after_first(points), np.diff(values)


def difference(call: Call, points: Points) -> Results:
    """The change since the previous point, of its value or its time."""
    source = points.times if call.name == "time_difference" else points.values
    with np.errstate(over="ignore"):
        changes = np.diff(source)
    return _after_first(points), np.abs(changes) if call.name.startswith("non_negative") else changes


def derivative(call: Call, points: Points) -> Results:
    """The change since the previous value, divided by the time between them."""
    rates = np.diff(points.values.astype(np.float64)) / np.diff(points.times)
    return _after_first(points), np.abs(rates) if call.name.startswith("non_negative") else rates


def change_points(call: Call, points: Points) -> Results:
    """The first value, and all values that differ from the previous one."""
    changed = np.flatnonzero(np.append(len(points) > 0, points.values[1:] != points.values[:-1])[: len(points)])
    return changed, points.values[changed]


def top_or_bottom(call: Call, points: Points) -> Results:
    """The `k` greatest or smallest values, in order of time."""
    text = call.option("k")
    if not text.isdecimal() or not 0 < int(text) <= 1000:
        raise RequestError(f"{call.written} needs 'k' from 1 to 1000", code=StatusCode.SQL_PARSE_ERROR)
    order = np.argsort(points.values, kind="stable")
    chosen = order[: int(text)] if call.name == "bottom_k" else order[::-1][: int(text)]
    places = np.sort(chosen)
    return places, points.values[places]


def _runs(call: Call, points: Points) -> tuple[Values, Values]:
    """The first positions of runs of zeros, or of runs without zeros, and the positions after their ends."""
    is_zero = points.values == 0
    inside = ~is_zero if call.name.startswith("non_") else is_zero
    edges = np.diff(np.concatenate(([0], inside.astype(np.int8), [0])))
    return np.flatnonzero(edges == 1), np.flatnonzero(edges == -1)


def length_of_runs(call: Call, points: Points) -> Results:
    """The number of rows of each run, at its first row."""
    begins, ends = _runs(call, points)
    return begins, ends - begins


def duration_of_runs(call: Call, points: Points) -> Results:
    """The duration of each run, at its first row."""
    begins, ends = _runs(call, points)
    return begins, points.times[ends - 1] - points.times[begins]
