"""The sources of aggregates, and which functions and windows each can serve.

The node that plans a query and the member that runs its scan both ask `cheapest_source`
(docs/internals/reads.md, "Sources of aggregates").
"""

from collections.abc import Mapping
from collections.abc import Set as AbstractSet
from enum import StrEnum

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.server.query.scan.group_tables import partials_for
from iotdb_cluster.server.query.scan.hourly import hours_have
from iotdb_cluster.types.devices import PartialFunction

OF_NEWEST = frozenset({PartialFunction.MAX_TIME, PartialFunction.LAST})
OF_OLDEST = frozenset({PartialFunction.MIN_TIME, PartialFunction.FIRST})
END_VALUES = frozenset({PartialFunction.FIRST, PartialFunction.LAST})

_LEAST_UNALIGNED_HOURS = 8
"""The minimum length in hours of windows that use summaries without being aligned to whole hours.

Summaries have aggregates for whole hours, so a window border within an hour needs the data files of that hour. With
shorter windows, that would be most files.
"""

ColumnFunctions = Mapping[ColumnKey, AbstractSet[PartialFunction]]


class AggregateSource(StrEnum):
    """The kinds of data that an aggregate can be computed from, cheapest first. EXPLAIN shows these words."""

    ENDS = "ends of the range"
    SUMMARIES = "summaries"
    """Summaries (files of precomputed aggregates) are read, and data files only where no summary covers the time."""
    STATISTICS = "statistics and points"
    """Each data file is opened. Its points are decoded where its statistics do not fit into one window."""
    POINTS = "points"


def cheapest_source(
    functions: ColumnFunctions, width: int, origin: int, summary_hour: int | None, *, tests_values: bool
) -> AggregateSource:
    """Choose the cheapest source for the functions of a scan. `width` and `origin` are those of an `Aggregation`.

    `summary_hour` is the length of an hour in timestamp units, or None if the time range has no summaries (precomputed
    aggregates) to use.
    """
    if not width and all(wanted <= OF_NEWEST | OF_OLDEST for wanted in functions.values()):
        return AggregateSource.ENDS
    if tests_values:
        return AggregateSource.POINTS
    if summary_hour is None or not _windows_suit_hours(width, origin, summary_hour):
        return AggregateSource.STATISTICS
    summarized = functions if width else without_end_values(functions)
    has_all = all(hours_have(key[1], list(partials_for(wanted))) for key, wanted in summarized.items())
    return AggregateSource.SUMMARIES if has_all else AggregateSource.STATISTICS


def without_end_values(functions: ColumnFunctions) -> ColumnFunctions:
    """Return the functions without FIRST and LAST, which summaries lack.

    In a query without windows, a search from each end finds these values.
    """
    return {key: wanted - END_VALUES for key, wanted in functions.items()}


def _windows_suit_hours(width: int, origin: int, hour: int) -> bool:
    """Tell whether the windows are aligned to whole hours, or are at least `_LEAST_UNALIGNED_HOURS` hours long.

    Most hours then lie within one window. A `width` of 0 stands for one window over all time.
    """
    return not width or not (width % hour or origin % hour) or width >= _LEAST_UNALIGNED_HOURS * hour
