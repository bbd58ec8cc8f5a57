"""Functions that thin out a series for charts: M4, and samples of buckets that have the same number of points."""

import numpy as np

from iotdb_cluster.columns.runs import Positions, Runs
from iotdb_cluster.columns.values import Values
from iotdb_cluster.server.query.functions.numbers import is_nan, subtract
from iotdb_cluster.server.query.functions.options import ExpressionRefused, choice, integer, option
from iotdb_cluster.server.query.functions.runs import best_places, farthest
from iotdb_cluster.server.query.functions.series_functions import Results, Series, check_overflow
from iotdb_cluster.server.query.functions.windows import Grid, Groups, Windows
from iotdb_cluster.sql.expressions import Call
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME

MAX_OVERLAPPING_WINDOWS = 1_000_000

M4_OPTIONS = ("windowSize", "timeInterval", "slidingStep", "displayWindowBegin", "displayWindowEnd")


def m4(call: Call, points: Series) -> Results:
    """Select the first, last, least and greatest point of each window. These draw the same line as all points."""
    is_by_size = bool(call.option("windowSize"))
    if is_by_size == bool(call.option("timeInterval")):
        raise ExpressionRefused(f"{call.written} needs either 'windowSize' (points) or 'timeInterval'")
    unit = integer(call, "windowSize" if is_by_size else "timeInterval", 1)
    step = integer(call, "slidingStep", 1, default=unit)
    first = integer(call, "displayWindowBegin", LEAST_TIME, default=LEAST_TIME)
    end = integer(call, "displayWindowEnd", LEAST_TIME, default=GREATEST_TIME)
    shown = points.between(first, end - 1 if call.option("displayWindowEnd") else end)
    if not len(shown):
        return shown.times, shown.values
    axis = np.arange(len(shown)) if is_by_size else shown.times
    grid = Grid.of(Windows(int(axis[0]) if is_by_size or first == LEAST_TIME else first, int(axis[-1]), unit, step))
    if grid.overlaps and grid.count > MAX_OVERLAPPING_WINDOWS:
        raise ExpressionRefused(f"{call.written} has {grid.count} windows that overlap: choose a longer 'slidingStep'")
    _, begins, ends = (Groups.of(grid) if grid.overlaps else grid).runs(axis)
    chosen = [begins, ends - 1]
    for partial in ("least", _greatest(points)):
        best = best_places(partial, shown.values, begins, ends)
        chosen.append(best[shown.values[best] != shown.values[ends - 1]])
    return _at(points, np.concatenate(chosen) + points.times.searchsorted(shown.times[0]))


def bucket_m4(call: Call, points: Series) -> Results:
    """Select the first and the last point of each bucket, and the least and the greatest point between them.

    A bucket is a fixed number of consecutive points.
    """
    begins, ends = _buckets(call, points, 4)
    has_inner = ends - begins > 2
    inner = points.values, begins[has_inner] + 1, ends[has_inner] - 1
    return _at(
        points, np.concatenate([begins, ends - 1, best_places("least", *inner), best_places(_greatest(points), *inner)])
    )


def bucket_random(call: Call, points: Series) -> Results:
    """Select a random point of each bucket. The same points give the same sample, so that a chart does not flicker."""
    return _at(points, np.random.default_rng(0).integers(*_buckets(call, points, 1)))


def aggregate_of_buckets(call: Call) -> str:
    """Return the name of the aggregate that a call of `equal_size_bucket_agg_sample` computes."""
    return choice(call, "type", ("avg", "max", "min", "sum", "extreme", "variance"), "avg")


def bucket_aggregate(call: Call, points: Series) -> Results:
    """Compute an aggregate of each bucket, and place it at the bucket's first point."""
    name, (begins, ends), values = aggregate_of_buckets(call), _buckets(call, points, 1), points.values
    if not len(begins):
        return begins, values
    runs, counts = Runs(begins, ends), ends - begins
    match name:
        case "min":
            return begins, runs.reduced("least", values)
        case "max":
            return begins, runs.reduced(_greatest(points), values)
        case "extreme":
            return begins, farthest(runs.reduced("least", values), runs.reduced(_greatest(points), values))
        case "avg":
            return begins, runs.reduced("sum", values) / counts
        case "variance":
            return begins, runs.reduced("sum", _deviations(values, begins, ends) ** 2) / counts
    with np.errstate(over="ignore", invalid="ignore"):
        sums = np.add.reduceat(values, begins, dtype=values.dtype)
    check_overflow(call, sums, runs.reduced("sum", values))
    return begins, sums


def bucket_outliers(call: Call, points: Series) -> Results:
    """Select the `number` points of each bucket that stand out most."""
    number = integer(call, "number", 1, 2**31 - 1, default=3)
    method = choice(call, "type", ("avg", "stendis", "cos", "prenextdis"), "avg")
    begins, ends = _buckets(call, points, number)
    if not len(begins):
        return begins, points.values
    with np.errstate(all="ignore"):
        scores = _scores(method, points, begins, ends)
    scores[is_nan(scores)] = -np.inf
    if method != "avg":
        # The ends of a bucket lack a neighbour. They count only if there are too few other points, the first one first.
        scores[ends - 1], scores[begins] = np.nan, -np.inf
    firsts = begins.repeat(ends - begins)
    order = np.lexsort((-scores, firsts))
    return _at(points, order[np.arange(len(points)) - firsts < number])


def _scores(method: str, points: Series, begins: Positions, ends: Positions) -> Values:
    """Return a score for how much each point stands out in its bucket."""
    times, values = points.times, points.values
    if method == "avg":
        return np.abs(_deviations(values, begins, ends))
    if method == "stendis":  # The distance from the line between the first and the last point.
        first, last = begins.repeat(ends - begins), (ends - 1).repeat(ends - begins)
        slopes = subtract(values[last], values[first]) / subtract(times[last], times[first])
        return np.abs(subtract(values, values[first]) - slopes * subtract(times, times[first]))
    across, up = subtract(times, np.roll(times, 1)), subtract(values, np.roll(values, 1))
    next_across, next_up = np.roll(across, -1), np.roll(up, -1)
    scores: Values = across + np.abs(up) + next_across + np.abs(next_up)
    if method == "cos":  # The sharper the line bends, the smaller is the cosine.
        scores = -(across * next_across + up * next_up) / (np.hypot(across, up) * np.hypot(next_across, next_up))
    return scores


def _deviations(values: Values, begins: Positions, ends: Positions) -> Values:
    """Return how far each value is above the mean of its bucket."""
    counts = ends - begins
    relative = subtract(values, values[begins].repeat(counts))
    with np.errstate(invalid="ignore"):
        deviations: Values = relative - (Runs(begins, ends).reduced("sum", relative) / counts).repeat(counts)
    return deviations


def _buckets(call: Call, points: Series, sampled: int) -> tuple[Positions, Positions]:
    """Divide the points into buckets of equally many points, and return where each bucket begins and ends.

    A bucket has `sampled * floor(1 / proportion)` points, of which the caller keeps `sampled`. So a proportion of 0.4
    keeps half of the points. The last bucket may be smaller.
    """

    def size_of(text: str) -> int:
        if not 0 < float(text) <= 1:
            raise ValueError
        return int(min(1 / float(text), 2**31))

    size = sampled * option(call, "proportion", size_of, "a number above 0 and at most 1", 10)
    begins = np.arange(0, len(points), size)
    return begins, np.minimum(begins + size, len(points))


def _greatest(points: Series) -> str:
    return "greatest" if points.nan_is_greatest else "greatest number"


def _at(points: Series, places: Positions) -> Results:
    places = np.unique(places)
    return places, points.values[places]
