"""Decides where the rows of a query are sorted."""

from collections.abc import Sequence
from dataclasses import dataclass

from iotdb_cluster.server.query.operators.sort import SortColumn
from iotdb_cluster.server.query.plan.scopes import BoundQuery, Scope
from iotdb_cluster.sql.tree import Query, SortBy

_DEVICE_PLACE = 0
_OLDEST_FIRST = SortColumn(None)


@dataclass(frozen=True, slots=True)
class RowOrder:
    """The order of a query's scopes (independent parts, such as devices), and the sorts that their rows need.

    Each scope gives its rows in order of time, and the scopes follow each other. Sorts do the rest.
    """

    scopes: Sequence[Scope]
    within_scope: list[SortColumn]
    """The order that ORDER BY asks for among the rows of one scope. Empty if that is the order of time."""
    across_scopes: list[SortColumn]
    """The keys of a last sort over all rows. Empty if none is needed."""

    @classmethod
    def of(cls, bound: BoundQuery, shown: int) -> RowOrder:
        """Determine the order for a query. Its rows have `shown` columns, then one for each expression of ORDER BY."""
        query, scopes = bound.query, bound.scopes
        keys = _sort_columns(query, shown)
        within = [key for key in keys if not (query.by_device and key.place == _DEVICE_PLACE)]
        if within == [_OLDEST_FIRST]:
            within = []
        if query.by_device and keys and keys[0].place == _DEVICE_PLACE:
            return cls(sorted(scopes, key=lambda scope: scope.labels, reverse=keys[0].descending), within, [])
        has_several = len(scopes) > 1 or (query.by_device and bound.classes is not None)
        return cls(scopes, within, keys if has_several else [])

    @property
    def needs_sort(self) -> bool:
        return bool(self.within_scope or self.across_scopes)


def _sort_columns(query: Query, shown: int) -> list[SortColumn]:
    """Return the keys of ORDER BY as columns to sort by.

    A query without ORDER BY that groups by both tags and time is sorted by time.
    """
    if not query.order:
        return [_OLDEST_FIRST] if query.tags and query.grouping else []
    keys: list[SortColumn] = []
    place = shown
    for key in query.order:
        if isinstance(key.by, SortBy):
            keys.append(SortColumn(_DEVICE_PLACE if key.by is SortBy.DEVICE else None, key.descending))
        else:
            keys.append(SortColumn(place, key.descending, key.nulls_first))
            place += 1
    return keys
