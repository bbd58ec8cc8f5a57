"""Finds the clauses of a SELECT that probably give another result than its user expects (see `query/doubts.py`).

Only the statement and the schema decide, so a report that works does not fail on a day with unusual data.
"""

from collections.abc import Iterator

from iotdb_cluster.server.query.functions.weighted import Weighted
from iotdb_cluster.server.query.plan.scopes import BoundQuery
from iotdb_cluster.server.query.plan.weighted_clauses import calls_of, range_of
from iotdb_cluster.sql.tree import FillMethod, SortBy, SortKey
from iotdb_cluster.types.schema import TAG

_LATER_VALUES = (
    "FILL(previous) runs after ORDER BY, so in this order it would fill gaps with values from later times. Use ORDER "
    "BY time ASC. For another order, store the filled rows with SELECT INTO, and sort those"
)
_MOST_NAMED_KEYS = 10


def doubts_about(bound: BoundQuery) -> list[str]:
    """Return all doubts that are known before any point is read, including those that the binding has found."""
    if not bound.scopes:
        return list(bound.warnings)
    return [*bound.warnings, *_open_end(bound), *_fill_order(bound), *_unknown_tags(bound)]


def _open_end(bound: BoundQuery) -> Iterator[str]:
    if bound.query.grouping is not None or not bound.scopes[0].aggregates:
        return
    carrying = [call for call in calls_of(bound.query) if call.name != Weighted.INCREASE]
    if carrying and not range_of(bound.scopes[0], bound.times, has_windows=False).has_end:
        yield (
            f"the time range has no end, so {carrying[0].written} would count the last value of a series that has "
            "stopped for all of 'max_gap' (by default a day). End the range in WHERE: with time <= now() to count "
            "until the present, or with the time of the last point to stop there"
        )


def _fill_order(bound: BoundQuery) -> Iterator[str]:
    query = bound.query
    if query.fill is None or query.fill.method is not FillMethod.PREVIOUS:
        return
    has_single_rows = bound.scopes[0].aggregates and query.grouping is None
    # Each device is filled by itself, so the order of the devices does not matter.
    keys = [key for key in query.order if key.by is not SortBy.DEVICE]
    if keys and not has_single_rows and not _is_ascending_time(keys[0]):
        yield _LATER_VALUES


def _is_ascending_time(key: SortKey) -> bool:
    return key.by is SortBy.TIME and not key.descending


def _unknown_tags(bound: BoundQuery) -> Iterator[str]:
    def keys() -> Iterator[str]:
        names = (name for scope in bound.scopes for series in scope.series for name, _ in series.schema.props)
        return (name.removeprefix(TAG) for name in names if name.startswith(TAG))

    for key in bound.query.tags:
        if key not in keys():
            known = ", ".join(sorted(set(keys()))[:_MOST_NAMED_KEYS])
            remedy = f"Their tags are: {known[:200]}" if known else "They have no tags: use GROUP BY LEVEL"
            yield f"none of the selected series has the tag {key[:60]}, so all would fall into one group. {remedy}"
