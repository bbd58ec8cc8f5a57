"""Binds a statement about many devices to only a few of them (docs/internals/reads.md, "Classes of devices").

Devices that a statement treats alike, such as those with the same measurements, form a *class*. The statement is bound
to one *sample* device of each class, and that binding stands for all members of the class.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace

from iotdb_cluster.server.query.functions.aggregates import AGGREGATES, MERGEABLE
from iotdb_cluster.server.query.plan.binder import Binder, StatementCache
from iotdb_cluster.server.query.plan.device_scopes import can_batch
from iotdb_cluster.server.query.plan.merged_classes import can_merge
from iotdb_cluster.server.query.plan.scope_binder import check_matches
from iotdb_cluster.server.query.plan.scopes import BoundQuery
from iotdb_cluster.server.query.plan.tag_devices import needs_devices_apart
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.query.scan.device_classes import ClassCriteria, DeviceClasses, find_classes
from iotdb_cluster.server.query.selection import BOUND_MATCHES, Catalog
from iotdb_cluster.sql.expressions import Call, parts_of, paths_in
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.sql.tree import Query, SortBy, TimeGroups
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.paths import nodes_of, series_path

MANY_MATCHES = 64
"""The number of matching series from which a statement may be bound to sample devices only.

Fewer series are quick to bind one by one.
"""

_MOST_PATTERNS = 64
"""The maximum number of patterns for which a statement is bound to sample devices only.

Each pattern needs a schema listing of its own, whereas single series are found for all patterns at once.
"""


class SampleStatements(StatementCache):
    """A cache of statements that are bound to sample devices.

    It is separate from the cache of statements that are bound to all series, because one statement may be tried in both
    ways.
    """


class FewMatches(BoundedCache[tuple[tuple[str, ...], Rules], bool]):
    """A cache of whether a statement's patterns matched only a few series the last time.

    If so, the next statement with these patterns is bound to all its series, without a search for similar devices.
    """

    def __init__(self) -> None:
        super().__init__(BOUND_MATCHES)


class SampleCatalogs(BoundedCache[object, Catalog]):
    """A cache of the series of sample devices, each of which stands for a class of similar devices.

    A repeated statement gets the same objects from it. Its size is measured in series.
    """

    def __init__(self) -> None:
        super().__init__(4 * BOUND_MATCHES)


class ClassBinder:
    """Binds a statement to one sample device from each class of devices that the statement treats alike."""

    def __init__(self, catalog: CatalogReader, query: Query, rules: Rules, patterns: Sequence[str]) -> None:
        self._catalog = catalog
        self._finder = catalog.finder
        self._caches = catalog.finder.node.caches
        self._query = query
        self._rules = rules
        self._patterns = tuple(patterns)

    def remember(self, catalog: Catalog) -> None:
        """Record whether a statement that was bound to all its series had only a few matches."""
        is_few = sum(map(len, catalog.values())) < MANY_MATCHES
        self._caches.of(FewMatches).put((self._patterns, self._rules), is_few, len(self._patterns))

    async def bound(self, grants: frozenset[str] | None, seen: Callable[[Catalog], Catalog]) -> BoundQuery | None:
        """Bind the statement to one sample of each class of similar devices, or return None.

        None means that the caller must bind all series, for example because the statement needs them or they are few.
        `seen` converts the matches of the patterns to what the user's statement sees, for example by removing
        unreadable series.
        """
        classes = await self._classes(grants)
        if classes is None:
            return None
        binder = Binder(self._query, self._rules, self._caches.of(SampleStatements), has_samples=True)
        catalog = seen(self._series_of(classes))
        if more := binder.device_patterns(catalog):
            catalog = {**catalog, **seen(await self._catalog.matching(more, self._rules))}
        bound = binder.bind(catalog, self._finder.context.spare_bytes)
        if not bound.scopes:
            return bound
        can_stand_for_all = (
            can_batch(self._finder, bound) if self._query.by_device else all(map(can_merge, bound.scopes))
        )
        return replace(bound, classes=classes) if can_stand_for_all else None

    async def _classes(self, grants: frozenset[str] | None) -> DeviceClasses | None:
        query, rules = self._query, self._rules
        if len(self._patterns) > _MOST_PATTERNS or self._caches.of(FewMatches).get((self._patterns, rules)):
            return None
        if not _has_form(query, rules):
            return None
        # The path of a series of a spread database means only itself, but a listing also looks below it.
        if rules.matches_below and await self._catalog.spread_series(self._patterns):
            return None
        paths = paths_in(*[item.expression for item in query.items])
        selected = [series_path(prefix, path) for prefix in query.prefixes for path in paths]
        criteria = ClassCriteria(
            patterns=tuple(dict.fromkeys([*selected, *self._patterns])),
            rules=rules,
            levels=query.levels,
            tags=query.tags,
            is_descending=any(key.by is SortBy.DEVICE and key.descending for key in query.order),
            grants=grants,
        )
        classes = await find_classes(self._finder, criteria)
        # GROUP BY TAGS of a single device tests the condition as a statement without tags does.
        if classes.series_count < MANY_MATCHES or (query.tags and len(classes.devices) == 1):
            return None
        if query.by_device and rules.matches_below and _other_paths(query) and classes.has_matches_below:
            # Such a path may then mean series of other devices, which the classes know nothing of.
            return None
        # Otherwise it depends on further grants whether a series is left out, or refuses the statement.
        return classes if classes.is_all_readable or rules.hides_unreadable else None

    def _series_of(self, classes: DeviceClasses) -> Catalog:
        cached = self._caches.of(SampleCatalogs)
        catalog = cached.get(classes.identity)
        if catalog is None:
            devices = frozenset(classes.samples)
            matches = {pattern: each.of_devices(devices) for pattern, each in classes.matches.items()}
            count = sum(each.series_count for each in matches.values())
            check_matches(count)
            state = self._finder.node.cluster.ready_state()
            catalog = {pattern: each.series(state) for pattern, each in matches.items()}
            if count <= BOUND_MATCHES:
                cached.put(classes.identity, catalog, count)
        return catalog


def _other_paths(query: Query) -> list[str]:
    return paths_in(query.where, query.having, query.control, *query.sort_expressions)


def _has_form(query: Query, rules: Rules) -> bool:
    """Tell whether the clauses and functions of a statement allow binding it to a few sample devices only.

    If the text alone shows that the statement needs all its series, the search for classes of similar devices is saved.
    """
    if query.last or query.fill_at or not query.aligned:
        return False
    expressions = [*[item.expression for item in query.items], query.having, *query.sort_expressions]
    parts = [part for each in expressions if each is not None for part in parts_of(each)]
    functions = {part.name for part in parts if isinstance(part, Call) and part.name in AGGREGATES}
    if not query.by_device:
        return functions <= MERGEABLE and isinstance(query.grouping, TimeGroups | None) and _has_own_series(query)
    return not (rules.matches_below and _names_devices(_other_paths(query)))


def _has_own_series(query: Query) -> bool:
    """Tell whether a query that reads its devices apart tests and combines only series of the same device."""
    paths = paths_in(query.where, *[item.expression for item in query.items])
    return not (needs_devices_apart(query) and _names_devices(paths))


def _names_devices(paths: Sequence[str]) -> bool:
    return any(len(nodes_of(path)) > 1 for path in paths)
