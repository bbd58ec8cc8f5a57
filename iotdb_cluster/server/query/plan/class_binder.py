"""Binds a statement about many devices to only a few of them (docs/internals/reads.md, "Classes of devices")."""

from collections.abc import Callable, Sequence
from dataclasses import replace

from iotdb_cluster.server.query.aggregate.class_aggregator import scan_condition
from iotdb_cluster.server.query.functions.aggregates import AGGREGATES, STANDARD
from iotdb_cluster.server.query.functions.calendar import Calendar
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.server.query.functions.windows import BLOCK_CELLS, BLOCK_WINDOWS
from iotdb_cluster.server.query.plan.binder import Binder, StatementCache
from iotdb_cluster.server.query.plan.scope_binder import check_matches, has_aggregate
from iotdb_cluster.server.query.plan.scopes import BoundQuery
from iotdb_cluster.server.query.predicates import PointFilters, all_of
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.query.scan.device_classes import ClassCriteria, DeviceClasses, find_classes
from iotdb_cluster.server.query.scan.device_matches import devices_with_rows
from iotdb_cluster.server.query.selection import BOUND_MATCHES, Catalog
from iotdb_cluster.sql.expressions import Call, parts_of, paths_in
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.sql.tree import Query, SortBy, TimeGroups
from iotdb_cluster.storage.columns.filters import time_bounds
from iotdb_cluster.types.bounded_cache import BoundedCache
from iotdb_cluster.types.devices import SCAN_MAX_PARTIALS, SCAN_MAX_TESTS, PartialFunction
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.paths import series_path, split_series

MANY_MATCHES = 64
"""Fewer series are quickly bound and read one by one."""
DEVICES_PER_CLASS = 2
"""With fewer on average, samples save nothing."""

_MOST_PATTERNS = 64
"""Each pattern needs a listing of its own, whereas single series are found for all patterns at once."""

_MERGEABLE = STANDARD - {Function.FIRST_VALUE, Function.LAST_VALUE}
"""Among merged series with a point at the same time, the first one has these two values. A scan would take any."""


class SampleStatements(StatementCache):
    """Apart from the statements that are bound to all series, because one statement may be tried in both ways."""


class FewMatches(BoundedCache[tuple[tuple[str, ...], Rules], bool]):
    """The patterns that had few matches the last time. Their next statement does not look for classes."""

    def __init__(self) -> None:
        super().__init__(BOUND_MATCHES)


class SampleCatalogs(BoundedCache[tuple[object, frozenset[str]], Catalog]):
    """The series of some devices, so that a repeated statement gets the same objects. The size counts series."""

    def __init__(self) -> None:
        super().__init__(4 * BOUND_MATCHES)


class ClassBinder:
    """Aggregates are bound to a sample of each class. Rows are bound to these and to the devices that have some."""

    def __init__(self, catalog: CatalogReader, query: Query, rules: Rules, patterns: Sequence[str]) -> None:
        self._catalog = catalog
        self._finder = catalog.finder
        self._caches = catalog.finder.node.caches
        self._query = query
        self._rules = rules
        self._patterns = tuple(patterns)

    def remember(self, catalog: Catalog) -> None:
        """Note the matches of a statement that was bound to all of them."""
        is_few = sum(map(len, catalog.values())) < MANY_MATCHES
        self._caches.of(FewMatches).put((self._patterns, self._rules), is_few, len(self._patterns))

    async def bound(self, grants: frozenset[str] | None, seen: Callable[[Catalog], Catalog]) -> BoundQuery | None:
        """None if the statement needs all its series. `seen` turns series into what the user's statement sees."""
        classes = await self._classes(grants)
        if classes is None:
            return None
        binder = Binder(self._query, self._rules, self._caches.of(SampleStatements))
        if not _is_aggregated(self._query):
            bounds = time_bounds(PointFilters(binder.times).of(0))
            devices = await devices_with_rows(self._finder, classes.devices, *bounds)
            return binder.bind(seen(self._series_of(classes, frozenset(devices.union(classes.samples)))))
        bound = binder.bind(seen(self._series_of(classes, frozenset(classes.samples))))
        return replace(bound, classes=classes) if self._can_scan(bound) else None

    async def _classes(self, grants: frozenset[str] | None) -> DeviceClasses | None:
        query, rules = self._query, self._rules
        if len(self._patterns) > _MOST_PATTERNS or self._caches.of(FewMatches).get((self._patterns, rules)):
            return None
        if not supports(self._finder.node.cluster.state.format, Feature.SCAN_CLAUSES) or not _has_form(query, rules):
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
        if classes.series_count < MANY_MATCHES or len(classes.devices) < DEVICES_PER_CLASS * len(classes.samples):
            return None
        # Otherwise it depends on further grants whether a series is left out, or refuses the statement.
        return classes if classes.is_all_readable or rules.hides_unreadable else None

    def _series_of(self, classes: DeviceClasses, devices: frozenset[str]) -> Catalog:
        cached = self._caches.of(SampleCatalogs)
        catalog = cached.get((classes.identity, devices))
        if catalog is None:
            matches = {pattern: each.of_devices(devices) for pattern, each in classes.matches.items()}
            count = sum(each.series_count for each in matches.values())
            check_matches(count)
            state = self._finder.node.cluster.ready_state()
            catalog = {pattern: each.series(state) for pattern, each in matches.items()}
            if count <= BOUND_MATCHES:
                cached.put((classes.identity, devices), catalog, count)
        return catalog

    def _can_scan(self, bound: BoundQuery) -> bool:
        """True if scans of devices can compute the aggregates of the samples."""
        keys = {(split_series(each.path)[1], each.data_type) for each in bound.series}
        if len(keys) * len(PartialFunction) > SCAN_MAX_PARTIALS:
            return False
        for scope in bound.scopes:
            pushed, residual = scope.pushed
            if scope.standard_calls is None or residual is not None:
                return False
            condition = scan_condition(all_of(bound.times, pushed), scope.series)
            # One more test may have to leave out NaN.
            if condition is None or sum(max(1, len(tests)) for tests in condition.values) >= SCAN_MAX_TESTS:
                return False
        if not self._query.by_device:
            # A condition on merged series is about all devices together.
            return all(scope.where is None for scope in bound.scopes)
        width = max([len(scope.aggregates) for scope in bound.scopes], default=1)
        return not any(scope.needs_all_rows for scope in bound.scopes) and self._fits_batch(width)

    def _fits_batch(self, column_count: int) -> bool:
        """True if all windows of a device can be in memory at once."""
        grouping, context = self._query.grouping, self._finder.context
        if not isinstance(grouping, TimeGroups):
            return True
        count = Calendar(grouping, context.zone, context.precision).count
        return 0 < count <= min(BLOCK_WINDOWS, BLOCK_CELLS // column_count)


def _is_aggregated(query: Query) -> bool:
    return any(has_aggregate(item.expression) for item in query.items)


def _has_form(query: Query, rules: Rules) -> bool:
    """True if the statement treats each device by itself or merges them, as far as its text tells."""
    if query.last or query.fill_at or not query.aligned:
        return False
    if query.by_device and rules.matches_below and paths_in(query.where, query.having, *query.sort_expressions):
        # These paths may mean series of other devices.
        return False
    if not _is_aggregated(query):
        return query.grouping is None
    expressions = [*[item.expression for item in query.items], query.having, *query.sort_expressions]
    parts = [part for each in expressions if each is not None for part in parts_of(each)]
    functions = {part.name for part in parts if isinstance(part, Call) and part.name in AGGREGATES}
    return functions <= (STANDARD if query.by_device else _MERGEABLE) and _has_adjacent_windows(query)


def _has_adjacent_windows(query: Query) -> bool:
    grouping = query.grouping
    if not isinstance(grouping, TimeGroups):
        return grouping is None
    unit = grouping.unit
    return unit == grouping.step and not (unit.fixed and (unit.days or unit.months))
