"""Finds the clauses of a SELECT that probably give another result than its user expects (see `query/doubts.py`).

Only the statement and the schema decide, so a report that works does not fail on a day with unusual data.
"""

from collections.abc import Iterator

from iotdb_cluster.server.query.functions.weighted import Weighted
from iotdb_cluster.server.query.plan.scopes import BoundQuery
from iotdb_cluster.server.query.plan.weighted_clauses import calls_of, range_of
from iotdb_cluster.sql.tree import TimeGroups
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import TAG

_MOST_NAMED_KEYS = 10


def doubts_about(bound: BoundQuery) -> list[str]:
    """Return all doubts that are known before any point is read, including those that the binding has found."""
    if not bound.scopes:
        return list(bound.warnings)
    return [*bound.warnings, *_unbounded_range(bound), *_unknown_tags(bound)]


def _unbounded_range(bound: BoundQuery) -> Iterator[str]:
    """Doubt a held value in a query without any bound. A range with only a lower bound means "until now"."""
    if isinstance(bound.query.grouping, TimeGroups) or not bound.scopes[0].aggregates:
        return
    carrying = [call for call in calls_of(bound.query) if call.name != Weighted.INCREASE]
    if not carrying:
        return
    within = range_of(bound.scopes[0], bound.times)
    if (within.start, within.end) == (LEAST_TIME, GREATEST_TIME):
        yield (
            f"the query has no time range, so {carrying[0].written} would count the last value of a series that has "
            "stopped for all of 'max_gap' (by default a day). To stop at the last point, add WHERE time <= with its "
            "timestamp, which max_time returns. If the last value still holds, add WHERE time <= now()"
        )


def _unknown_tags(bound: BoundQuery) -> Iterator[str]:
    def keys() -> Iterator[str]:
        names = (name for scope in bound.scopes for series in scope.series for name, _ in series.schema.props)
        return (name.removeprefix(TAG) for name in names if name.startswith(TAG))

    for key in bound.query.tags:
        if key not in keys():
            known = ", ".join(sorted(set(keys()))[:_MOST_NAMED_KEYS])
            remedy = f"Their tags are: {known[:200]}" if known else "They have no tags: use GROUP BY LEVEL"
            yield f"none of the selected series has the tag {key[:60]}, so all would fall into one group. {remedy}"
