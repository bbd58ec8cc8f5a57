"""Finds values in runs, which are ranges of consecutive array positions, such as the points of each window."""

from collections.abc import Iterator

import numpy as np

from iotdb_cluster.columns.frames import ranges
from iotdb_cluster.columns.runs import Positions, Runs
from iotdb_cluster.columns.values import Values
from iotdb_cluster.server.query.functions.numbers import differ, is_nan

_GATHERED_VALUES = 1 << 20
"""The approximate number of values that are copied at once. If runs overlap, a value is copied for each of them."""


def gathered(begins: Positions, ends: Positions) -> Iterator[tuple[Positions, Positions, Runs, Positions]]:
    """Yield index ranges (runs), given by `begins` and `ends`, in batches with a limited total length.

    A run is never divided, so a long one may exceed the limit. Each batch has the numbers of its runs, the positions of
    their values, the runs within these positions, and their lengths.
    """
    counts = ends - begins
    if len(counts) == 1:
        yield np.zeros(1, np.int64), np.arange(begins[0], ends[0]), Runs(begins - begins, counts), counts
        return
    batches = [np.arange(len(counts))] if len(counts) else []
    if counts.sum() > _GATHERED_VALUES:
        batches = np.split(batches[0], np.flatnonzero(np.diff(counts.cumsum() // _GATHERED_VALUES)) + 1)
    for some in batches:
        after = counts[some].cumsum()
        yield some, ranges(begins[some], counts[some]), Runs(after - counts[some], after), counts[some]


def best_places(partial: str, values: Values, begins: Positions, ends: Positions) -> Positions:
    """Return the first position of the least or greatest value (see `partial`) in each slice `values[begin:end]`."""
    found = np.empty(len(begins), np.int64)
    for some, places, runs, counts in gathered(begins, ends):
        own = values[places]
        hits = np.flatnonzero(~differ(own, runs.reduced(partial, own).repeat(counts)))
        found[some] = places[hits[hits.searchsorted(counts.cumsum() - counts)]]
    return found


def farthest(least: Values, greatest: Values) -> Values:
    """Compute EXTREME: return whichever of `least` and `greatest` has the greater absolute value.

    A tie goes to the positive value, and NaN counts as the greatest.
    """
    # `abs` of the smallest integer would overflow. The sum only matters if the signs differ, and then it does not.
    # The sum of both infinities is NaN.
    with np.errstate(over="ignore", invalid="ignore"):
        is_positive = (least >= 0) | ((greatest > 0) & ~(greatest + least < 0)) | is_nan(greatest)
    return np.where(is_positive, greatest, least)
