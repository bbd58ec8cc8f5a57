"""Binds a SELECT to the existing series, and divides it into scopes. No points are read.

A parsed statement has only path patterns, such as `root.plant.*.t`. Binding replaces each pattern with the series that
it matches, checks the types of all expressions, and names the columns of the result. The outcome is a `BoundQuery`,
which consists of *scopes*: the parts that are computed independently, such as the devices of ALIGN BY DEVICE (see
`scopes.py`). The caller looks up `Binder.patterns` in the schema, and passes the matches to `Binder.bind` as a
*catalog*.

Binding many series is expensive, and clients repeat their statements with other time ranges. So the conditions on time
are set aside, and the rest is cached. A cached binding is reused only if the catalog is still the same.
"""

from collections import Counter
from collections.abc import Callable, Hashable, Mapping, Sequence
from dataclasses import replace
from functools import cache, partial
from typing import NamedTuple

from iotdb_cluster.errors import StatusCode
from iotdb_cluster.server.query.aggregate.select_last import COLUMNS as LAST_COLUMNS
from iotdb_cluster.server.query.functions.aggregates import AGGREGATES
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.server.query.functions.scalars import SCALARS, SPARSE
from iotdb_cluster.server.query.functions.sql_types import SqlType, kind_of, stored_as
from iotdb_cluster.server.query.functions.unknown import unknown_function
from iotdb_cluster.server.query.plan.pushdown import without_times
from iotdb_cluster.server.query.plan.scope_binder import (
    MAX_MATCHES,
    Choices,
    PathUnmatched,
    ScopeBinder,
    check_combinations,
    check_matches,
    has_aggregate,
    is_full,
    patterns_below,
)
from iotdb_cluster.server.query.plan.scopes import BoundQuery, Scope
from iotdb_cluster.server.query.plan.tag_devices import ConditionSeries, calls_by_device, needs_devices_apart
from iotdb_cluster.server.query.plan.unmatched import unmatched_in
from iotdb_cluster.server.query.plan.weighted_clauses import check_clauses
from iotdb_cluster.server.query.selection import BOUND_MATCHES, Catalog, KnownSeries, OutputColumn
from iotdb_cluster.sql.expressions import (
    END_OF_GROUP,
    NULL,
    Call,
    Expression,
    MergedSeries,
    Path,
    PathText,
    Time,
    every_path,
    merged_in,
    parts_of,
    paths_in,
    text_of,
)
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.sql.times import CalendarDuration
from iotdb_cluster.sql.tree import Item, Query, SortBy, TimeGroups
from iotdb_cluster.types.hash_order import lists_in_hash_order
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.mixed_numbers import common_type
from iotdb_cluster.types.paths import nodes_of, series_path, split_series
from iotdb_cluster.types.schema import TAG, DataType, LogicalType

DEVICE = "Device"
_NO_TAG = "NULL"
_ONE_NODE = "ALIGN BY DEVICE: the suffix paths can only be measurement or one-level wildcard"
_ONLY_TIME = (
    "a query of only the time has no rows: select a measurement, and each row has its time. For aggregates of the "
    "times, use count_time(*), or min_time and max_time of a measurement"
)
_TAGS_WITH_ROW_GROUPS = (
    "GROUP BY TAGS tests and pairs the series of each device by itself, but SESSION, VARIATION, CONDITION and COUNT "
    "group the rows of all devices together: use windows of time, or ALIGN BY DEVICE"
)
_ANY_WINDOWS = TimeGroups(0, 1, CalendarDuration(0, 1), CalendarDuration(0, 1))

MAX_READS_APART = 20_000
"""The maximum number of series that a query with DISABLE ALIGN may open at once for its condition.

Each column of such a query opens all series of the condition for itself.
"""
MAX_CELLS_OF_PARTS = 40 * MAX_MATCHES
"""The maximum of devices times columns. Each device has a place for each column, even if it lacks the series."""
_MOST_LISTED_PATTERNS = 16
"""The maximum number of patterns for which SELECT LAST lists its matches by device (`SeriesRun`).

Each pattern needs a schema listing of its own, whereas single series are found for all patterns at once.
"""

Outputs = list[tuple[str, Expression | None]]
"""Selected expressions with the names of their columns. None stands for a column of nulls."""


_USUAL_SPARE_BYTES = 256 * MIB
"""The memory for the expressions of a statement that no query's limit applies to, such as a continuous query."""


class Binder:
    """Binds one query: replaces its path patterns with series, and checks its types.

    Raises `ExpressionRefused` if it is invalid.

    Clients repeat statements with other time ranges. So the conditions on time are set aside, and the binding of the
    rest is cached. With `has_samples`, each device of the catalog may stand for several. Such bindings need a cache of
    their own.
    """

    def __init__(self, query: Query, rules: Rules, cache: StatementCache, *, has_samples: bool = False) -> None:
        self._query = query
        self._has_samples = has_samples
        self._cache = cache
        self.times, where = without_times(query.where, rules)
        grouping = _ANY_WINDOWS if isinstance(query.grouping, TimeGroups) else query.grouping
        is_same = where is query.where and grouping is query.grouping
        self._key = query if is_same else replace(query, where=where, grouping=grouping), rules
        self._known = cache.get(self._key)
        self._shape = _shape_of(self._key[0]) if self._known is None else self._known.shape
        self.patterns = [*self._shape.patterns]
        """The path patterns whose matching series the caller must look up and pass to `bind`."""

    @property
    def may_read_runs(self) -> bool:
        """Tell whether the query is a SELECT LAST of a few patterns, whose matches may be listed by device.

        Such a list (of `SeriesRun`s) needs no object for each series. The query treats all series alike, so one series
        of each pattern is enough to bind it. A query with SLIMIT or SOFFSET does not qualify.
        """
        query = self._query
        has_all_series = query.series_limit is None and not query.series_offset
        return query.last and has_all_series and len(self.patterns) <= _MOST_LISTED_PATTERNS

    def device_patterns(self, catalog: Catalog) -> Sequence[str]:
        """Return more patterns that the caller must look up before `bind`, given the matches of `patterns`.

        If a path also matches the series below it, the devices of a query are known only from those first matches.
        """
        query, rules = self._key
        paths = [path for path in self._shape.other_paths if not is_full(path)]
        if not (paths and query.by_device and rules.matches_below):
            return ()
        devices = _devices_of(query, catalog)
        check_matches(len(devices) * len(paths))
        return [series_path(device, path) for path in dict.fromkeys(paths) for device in devices]

    def bind(self, catalog: Catalog, spare_bytes: int = _USUAL_SPARE_BYTES) -> BoundQuery:
        """Bind the query to the series in `catalog`.

        If there are none, the result has no scopes, except that SELECT LAST has one scope without series. Rules with
        `needs_match` refuse such a query instead. The expressions that wildcards repeat may take `spare_bytes`.
        """
        if self._known is not None and self._known.catalog == catalog:
            found = self._known.bound
        else:
            query, rules = self._key
            check_matches(sum([len(catalog[each]) * uses for each, uses in self._shape.patterns.items()]))
            found = _QueryBinder(query, catalog, rules, spare_bytes).bound(has_samples=self._has_samples)
            if not all(catalog.values()):
                found = replace(found, unmatched=unmatched_in(query, catalog))
            characters = query.characters or sum(map(len, self.patterns))  # Some calls have paths, but no text.
            size = len(catalog) + characters // _CHARACTERS_PER_SERIES + sum(map(len, catalog.values()))
            if size <= BOUND_MATCHES:
                self._cache.put(self._key, _KnownStatement(self._shape, catalog, found), size)
        return BoundQuery(
            self._query,
            found.columns,
            found.distinct,
            found.scopes,
            self.times,
            warnings=found.warnings,
            unmatched=found.unmatched,
        )


class _Shape(NamedTuple):
    """The paths of a checked query: how often it uses each pattern, and its paths outside of the selected items."""

    patterns: Mapping[str, int]
    other_paths: list[str]


class _KnownStatement(NamedTuple):
    shape: _Shape
    catalog: Catalog
    bound: BoundQuery


class StatementCache(BoundedCache[tuple[Query, Rules], _KnownStatement]):
    """A cache of bound statements, with the series that they were bound to. Its size is measured in series."""

    def __init__(self) -> None:
        super().__init__(4 * BOUND_MATCHES)


_CHARACTERS_PER_SERIES = 4
"""The number of characters of a statement whose syntax tree takes about as much memory as one series."""


def _shape_of(query: Query) -> _Shape:
    _check(query)
    others = every_path(query.where, query.having, query.control, *query.sort_expressions)
    paths = every_path(*[item.expression for item in query.items]) + others
    check_matches(len(paths) * len(query.prefixes))
    return _Shape(Counter([pattern for path in paths for pattern in patterns_below(path, query.prefixes)]), others)


def _check_functions(query: Query) -> None:
    """Refuse unknown functions in the selected items, HAVING and ORDER BY.

    This check comes first, because the later ones would take an unknown aggregate for raw data, and blame GROUP BY.
    """
    for expression in (*[item.expression for item in query.items], query.having, *query.sort_expressions):
        for part in parts_of(expression) if expression else ():
            if isinstance(part, Call) and part.written and part.name not in SCALARS and part.name not in AGGREGATES:
                raise unknown_function(part)


def _check(query: Query) -> None:
    _check_functions(query)
    for item in query.items:
        parts = list(parts_of(item.expression))
        if any(isinstance(part, Path) and is_full(part.path) for part in parts):
            raise ExpressionRefused("Path can not start with root in select clause.")
        if not any(isinstance(part, Path | Time) for part in parts):
            raise ExpressionRefused(f"Constant operand is not allowed: {text_of(item.expression)}")
        calls = {part.name for part in parts if isinstance(part, Call)}
        if "case" in calls and not SPARSE.isdisjoint(calls):
            raise ExpressionRefused(
                "CASE expression cannot be used with non-mappable UDF", code=StatusCode.EXECUTE_STATEMENT_ERROR
            )
    aliases = [item.alias for item in query.items if item.alias is not None]
    if len(set(aliases)) < len(aliases):
        raise ExpressionRefused("duplicate alias in select clause")
    named = [item.expression for item in query.items if item.alias is not None]
    if query.levels and len(set(named)) < len(named):
        raise ExpressionRefused("GROUP BY LEVEL: a result column has more than one alias")
    if query.by_device and (query.levels or query.tags):
        raise ExpressionRefused(f"GROUP BY {'LEVEL' if query.levels else 'TAGS'} does not support align by device now.")
    for key in query.order:
        if (key.by is SortBy.TIMESERIES and not query.last) or (key.by is SortBy.DEVICE and not query.by_device):
            needed = "last" if key.by is SortBy.TIMESERIES else "ALIGN BY DEVICE"
            raise ExpressionRefused(f"Sorting by {key.by} is only supported in {needed} queries.")
    if has_aggregate(query.where):
        raise ExpressionRefused("aggregate functions are not supported in WHERE clause")
    check_clauses(query)


def _devices_of(query: Query, catalog: Catalog) -> list[str]:
    """Return the devices of the selected series, in the order of FROM."""
    paths = paths_in(*[item.expression for item in query.items])
    found = [series for prefix in query.prefixes for path in paths for series in catalog[series_path(prefix, path)]]
    return list(dict.fromkeys(split_series(series.path)[0] for series in found))


class _QueryBinder(ScopeBinder):
    def bound(self, *, has_samples: bool) -> BoundQuery:
        if self.query.last:
            return self.last_points()
        if self.query.by_device:
            bound = self.by_device()
        elif self.query.tags:
            bound = self.by_tags(has_samples=has_samples)
        else:
            bound = self.by_time(has_samples=has_samples)
        parts = {type(part) for item in self.query.items for part in parts_of(item.expression)}
        if Time in parts and Path not in parts:
            self.warnings[_ONLY_TIME] = None
        # The clients of IoTDB 0.10 get the responses of that release, which has no warnings.
        return bound if self.rules.is_strict else replace(bound, warnings=tuple(self.warnings))

    # ---- one row for each time

    def by_time(self, *, has_samples: bool) -> BoundQuery:
        query = self.query
        choices = self.levels if query.levels else self.series
        outputs = self._cut(self._outputs(self._items, choices))
        if query.keeps_missing and all(output in (None, END_OF_GROUP) for _, output in outputs):
            outputs = []
        distinct = _by_label(outputs, self._path_text)
        if not outputs:
            scopes, owners = [], []
        elif query.aligned:
            selected = list(distinct.values())
            scope = self._tested_apart(selected, has_samples=has_samples) if query.levels else None
            scopes = [scope or self.scope((), selected, choices, self.series)]
            owners = [(scopes[0], place) for place in range(len(distinct))]
        else:
            self._check_reads(len(distinct))
            scopes = [self.scope((), [each], choices, self.series) for each in distinct.values()]
            owners = [(scope, 0) for scope in scopes]
        self.warn_of_pairs()
        if query.levels:
            check_combinations(call for scope in scopes for call in scope.aggregates)
        columns = [self._column(label, place, [scope]) for label, (scope, place) in zip(distinct, owners, strict=True)]
        return self._bound((), outputs, columns, scopes)

    def _tested_apart(self, outputs: Sequence[Expression | None], *, has_samples: bool) -> Scope | None:
        """Return the scope of a GROUP BY LEVEL whose condition applies to each device separately.

        Returns None if there is no condition on values, or if the rows of the devices must be joined anyway, because
        a call combines several paths or the groups depend on the rows.
        """
        if not paths_in(self.query.where):
            return None
        tested = self._condition_series(self._items)
        if len(tested.devices) == 1 and not has_samples:
            scope = self.scope((), outputs, self.levels, partial(tested.of_device, min(tested.devices)))
        else:
            group = self.scope((), outputs, self.levels, None)
            has_single_paths = all(len(merged_in(call)) == 1 for call in group.aggregates)
            if not (has_single_paths and isinstance(self.query.grouping, TimeGroups | None)):
                return None
            scope = self._with_devices(group, tested)
        self._warn_of_foreign_series(tested)
        return scope

    def _warn_of_foreign_series(self, tested: ConditionSeries) -> None:
        """Note a doubt if a name in WHERE matches a single series, but stands for null in every selected device."""
        for path in paths_in(self.query.where):
            found = self.matches(path)
            if len(found) == 1 and not any(tested.of_device(device, Path(path)) for device in tested.devices):
                doubt = (
                    f"GROUP BY LEVEL tests each device by itself, and none of the selected ones has "
                    f"{self._path_text(path)}: to test one series for all, write {self._path_text(found[0].path)}"
                )
                self.warnings[doubt] = None

    def _check_reads(self, columns: int) -> None:
        compared = len({series.path for path in paths_in(self.query.where) for series in self.matches(path)})
        if columns * compared > MAX_READS_APART:
            raise ExpressionRefused(
                f"with DISABLE ALIGN each of {columns} columns reads the {compared} series of the condition for "
                f"itself, which is more than {MAX_READS_APART} in all: leave out DISABLE ALIGN, or select fewer columns"
            )

    # ---- SELECT LAST

    def last_points(self) -> BoundQuery:
        query = self.query
        if query.by_device:
            raise ExpressionRefused("Last query doesn't support align by device.")
        if (query.series_limit or query.series_offset) and not self.rules.in_creation_order:
            raise ExpressionRefused("SLIMIT and SOFFSET can not be used in LastQuery.")
        if query.grouping:
            raise ExpressionRefused("GROUP BY does not go with SELECT LAST")
        if any(not isinstance(item.expression, Path) for item in query.items):
            raise ExpressionRefused("Last queries can only be applied on raw time series.")
        if paths_in(query.where):
            raise ExpressionRefused("Only time filters are supported in LAST query")
        found = self._cut([("", each) for item in query.items for each in self.expanded(item.expression, self.series)])
        self.sort_keys = []  # They name the columns of the answer.
        scope = self.scope((), list(dict.fromkeys(each for _, each in found)), self.series, self.series)
        if scope.pushed[1] is not None:
            raise ExpressionRefused("the condition of SELECT LAST can only compare the time with constants")
        calls = tuple([Call(Function.LAST_VALUE, (each,)) for each in scope.layout.names])
        written = [nodes_of(path)[-1] for path in paths_in(*[item.expression for item in query.items])]
        aliases = frozenset(written if self.rules.shows_aliases else ())
        return BoundQuery(query, LAST_COLUMNS, LAST_COLUMNS, (replace(scope, aggregates=calls, aliases=aliases),))

    # ---- ALIGN BY DEVICE

    def by_device(self) -> BoundQuery:
        query = self.query
        if any(len(nodes_of(path)) != 1 for path in paths_in(*[item.expression for item in query.items])):
            raise ExpressionRefused(_ONE_NODE)
        devices = _devices_of(query, self.catalog)
        if not self.rules.in_creation_order:
            devices.sort(reverse=any(key.by is SortBy.DEVICE and key.descending for key in query.order))

        @cache
        def of_devices(path: Path) -> Mapping[str, Sequence[Expression]]:
            found: dict[str, dict[Path, None]] = {} if self.rules.in_creation_order else {each: {} for each in devices}
            for series in self.matches(path.path):
                device = split_series(series.path)[0]
                found.setdefault(device, {})[Path(series.path, self.shown(series, path.path))] = None
            return {device: list(paths) for device, paths in found.items() if paths}

        def names(path: Path) -> list[Expression]:
            found = [each for paths in of_devices(path).values() for each in paths if isinstance(each, Path)]
            return list({split_series(each.shown)[1]: each for each in found}.values())

        @cache
        def below(path: Path) -> Mapping[str, Sequence[Expression]]:
            found = {device: self.catalog[series_path(device, path.path)] for device in devices}
            if self.rules.needs_match and not any(found.values()):
                raise PathUnmatched(series_path(devices[0], path.path), self.rules)
            return {device: [Path(series.path) for series in each] for device, each in found.items()}

        def own(device: str, path: Path) -> Sequence[Expression]:
            if self.rules.matches_below:
                return self.series(path) if is_full(path.path) else below(path)[device]
            if len(nodes_of(path.path)) != 1:
                raise ExpressionRefused(_ONE_NODE)
            return of_devices(path).get(device, ())

        items = [item for item in self._items if item.expression != Path("device") or self.matches("device")]
        outputs, parts = self._divided(items, devices, of_devices, names, DEVICE)
        scopes = [
            self.scope((self.rules.path_text(each),), found, partial(own, each), partial(own, each))
            for each, found in parts.items()
        ]
        for place, key in enumerate(self.sort_keys):
            if scopes and not query.keeps_missing and not any(scope.keys[place] for scope in scopes):
                raise ExpressionRefused(f"{text_of(key)} in order by clause doesn't exist.")
        return self._of_parts((DEVICE,), outputs, scopes)

    # ---- GROUP BY TAGS

    def by_tags(self, *, has_samples: bool) -> BoundQuery:
        query = self.query
        if query.limit or query.offset or query.series_limit or query.series_offset:
            raise ExpressionRefused("Limit or slimit are not supported yet in GROUP BY TAGS")
        if query.having is not None:
            raise ExpressionRefused("Having clause is not supported yet in GROUP BY TAGS query")
        if any(key.by is not SortBy.TIME for key in query.order):
            raise ExpressionRefused("GROUP BY TAGS can only be sorted by time")
        items: list[Item] = []
        for item in query.items:
            call = item.expression
            if not isinstance(call, Call) or call.name not in AGGREGATES:
                raise ExpressionRefused(f"{text_of(call)} can't be used in group by tag")
            items.append(Item(replace(call, written=call.written.lower()), item.alias))

        def name_of(series: KnownSeries, path: Path) -> str:
            """Return the name under which GROUP BY TAGS merges a series.

            Series of different measurements are merged only if the query selects them by a common alias.
            """
            name = split_series(self.shown(series, path.path))[1]
            return self.rules.path_text(path.path if nodes_of(path.path)[-1] == name else name)

        @cache
        def of_tags(path: Path) -> Mapping[tuple[str | None, ...], Sequence[Expression]]:
            found: dict[tuple[str | None, ...], dict[str, dict[str, None]]] = {}
            for series in self.matches(path.path, needed=True):
                props = dict(series.schema.props)
                values = tuple([props.get(TAG + name) for name in query.tags])
                found.setdefault(values, {}).setdefault(name_of(series, path), {})[series.path] = None
            return {
                values: [MergedSeries(tuple(paths), name) for name, paths in named.items()]
                for values, named in found.items()
            }

        def names(path: Path) -> list[Expression]:
            return list(dict.fromkeys(MergedSeries((), name_of(each, path)) for each in self.matches(path.path)))

        paths = paths_in(*[item.expression for item in items])
        groups = lists_in_hash_order(dict.fromkeys(values for path in paths for values in of_tags(Path(path))))
        outputs, parts = self._divided(items, groups, of_tags, names, *query.tags)
        tested = self._condition_series(items)
        is_divided = (has_samples or len(tested.devices) > 1) and needs_devices_apart(query)
        if is_divided and not isinstance(query.grouping, TimeGroups | None):
            raise ExpressionRefused(_TAGS_WITH_ROW_GROUPS)
        scopes = []
        for values, found in parts.items():
            labels = tuple([value or _NO_TAG for value in values])
            if is_divided:
                scopes.append(self._with_devices(self.scope(labels, found, self.series, None), tested))
            else:
                scopes.append(self.scope(labels, found, self.series, partial(tested.of_device, min(tested.devices))))
        return self._of_parts(query.tags, outputs, scopes)

    # ---- the devices of GROUP BY LEVEL and TAGS

    def _condition_series(self, items: Sequence[Item]) -> ConditionSeries:
        paths = paths_in(*[item.expression for item in items])
        devices = {path: {split_series(series.path)[0] for series in self.matches(path)} for path in paths}
        return ConditionSeries(cache(self._tested_series), devices)

    def _tested_series(self, path: Path) -> Sequence[Expression]:
        """Return the series that a path of WHERE matches.

        As with ALIGN BY DEVICE, the path needs a match below only one of the paths of FROM.
        """
        return [Path(series.path) for series in self.matches(path.path)] or self.series(path)

    def _with_devices(self, group: Scope, tested: ConditionSeries) -> Scope:
        """Return the scope of GROUP BY LEVEL, or of a group of TAGS, with a nested scope for each of its devices.

        A device is left out unless it has all series of at least one call. Only the nested scopes have the condition.
        """
        kinds = dict(group.kinds)
        known = {series.path: series for series in group.series}
        devices = []
        for device, numbered in calls_by_device(group.aggregates).items():
            calls = tuple(numbered.values())
            check_combinations(calls)
            arguments = [merged_in(call) for call in calls]
            complete = [merged for some in arguments if all(each.paths for each in some) for merged in some]
            if not complete:
                continue
            condition = self.condition_scope(partial(tested.of_device, device))
            own = {path: known[path] for merged in complete for path in merged.paths}
            own |= {series.path: series for series in condition.series}
            kinds |= condition.kinds
            tested_device = replace(condition, series=tuple(own.values()), kinds=kinds)
            devices.append(replace(tested_device, aggregates=calls, call_numbers=tuple(numbered)))
        series = {each.path: each for scope in (group, *devices) for each in scope.series}
        if not devices:
            # No device has all series of a call. The group still has its row.
            devices.append(replace(group, where=NULL))
        return replace(group, series=tuple(series.values()), kinds=kinds, devices=tuple(devices))

    # ---- devices and tags

    def _divided[Part: Hashable](
        self,
        items: Sequence[Item],
        parts: Sequence[Part],
        of_parts: Callable[[Path], Mapping[Part, Sequence[Expression]]],
        names: Choices,
        *taken: str,
    ) -> tuple[Outputs, dict[Part, list[Expression | None]]]:
        """Return the result columns, and the expression for each column in each part that has any of the columns.

        A part is a device of ALIGN BY DEVICE, or a group of GROUP BY TAGS. `of_parts` returns the series of a path in
        each part, and `names` returns their names in the columns.
        """
        outputs = self._outputs(items, names)
        if not outputs and self.rules.needs_match:
            raise ExpressionRefused("none of the selected measurements exists in any of the devices")
        outputs = self._cut(outputs)
        places = {label: place for place, label in enumerate(_by_label(outputs, self._path_text, *taken))}
        if len(places) * len(parts) > MAX_CELLS_OF_PARTS:
            raise ExpressionRefused(f"{len(parts)} devices with {len(places)} columns are too many: select fewer")
        found: dict[Part, list[Expression | None]] = {part: [None] * len(places) for part in parts}

        def of_part(part: Part, path: Path) -> Sequence[Expression]:
            return of_parts(path).get(part, ())

        for item in items:
            paths = paths_in(item.expression)
            own_parts = of_parts(Path(paths[0])) if paths else parts
            for part in own_parts:
                for label, each in self._labelled(item, partial(of_part, part)):
                    if label in places:
                        found[part][places[label]] = each
        return outputs, {part: own for part, own in found.items() if any(own)}

    def _of_parts(self, labels: Sequence[str], outputs: Outputs, scopes: Sequence[Scope]) -> BoundQuery:
        columns = [self._column(label, place, scopes) for place, label in enumerate(dict(outputs))]
        return self._bound(labels, outputs, columns, [_with_common_types(scope, columns) for scope in scopes])

    # ---- columns

    @property
    def _items(self) -> list[Item]:
        """Return the selected items except the time, which each row has anyway."""
        return [item for item in self.query.items if not isinstance(item.expression, Time)]

    def _outputs(self, items: Sequence[Item], choices: Choices) -> Outputs:
        """Return the columns of all items, including those of nulls that `Query.keeps_missing` asks for."""
        outputs: Outputs = []
        for item in items:
            if columns := self._labelled(item, choices):
                outputs += columns
            elif self.query.keeps_missing:
                missing = self._labelled(Item(item.expression), lambda path: choices(path) or self.stand_ins(path))
                outputs += [(item.alias, None)] if missing and item.alias else [(label, None) for label, _ in missing]
        return outputs

    def _labelled(self, item: Item, choices: Choices) -> list[tuple[str, Expression]]:
        found = self.expanded(item.expression, choices)
        if item.alias is not None and len(found) > 1:
            what = "result column" if self.query.levels or self.query.tags else "time series"
            raise ExpressionRefused(f"alias '{item.alias}' can only be matched with one {what}")
        return [(item.alias or text_of(each, self._path_text), each) for each in found]

    def _path_text(self, path: str) -> str:
        return self.rules.path_text(split_series(path)[1] if self.query.by_device else path)

    def _cut(self, outputs: Outputs) -> Outputs:
        """Return the columns that remain after SLIMIT and SOFFSET."""
        offset, limit = self.query.series_offset, self.query.series_limit
        if offset >= max(1, len(outputs)) and self.rules.needs_match:
            raise ExpressionRefused(f"SOFFSET {offset}: there are {len(outputs)} columns")
        return outputs[offset : None if limit is None else offset + limit]

    def _column(self, label: str, place: int, scopes: Sequence[Scope]) -> OutputColumn:
        """Describe the result column for the output at `place`.

        Its type must be the same in all scopes (devices or tag groups), unless all types are numeric. With INTO, or
        under strict rules, even numeric types must be the same. Under the rule `orders_all_types`, types that are
        stored alike count as the same.
        """
        found: dict[SqlType, Scope] = {}
        for scope in scopes:
            output = scope.outputs[place]
            if output is not None and (kind := kind_of(output, scope.kinds)) is not None:
                found.setdefault(kind, scope)
        # INTO gives each target the type of its column, so it would silently change the types of copied series.
        may_share = not self.rules.is_strict and not self.query.into
        if may_share and (common := common_type(found)) is not None:
            return OutputColumn(label, common)
        if len(found) > 1 and self.rules.orders_all_types:
            found = {stored_as(kind): scope for kind, scope in found.items()}
        if len(found) > 1:
            listed = " and ".join(f"{kind.name} in {'.'.join(each.labels)}" for kind, each in list(found.items())[:2])
            raise ExpressionRefused(
                "ALIGN BY DEVICE: the data types of the same measurement column should be the same across devices. "
                f"{label} is {listed}. Select these devices in separate queries"
            )
        is_missing = all(scope.outputs[place] is None for scope in scopes)
        only = next(iter(found), DataType.DOUBLE if is_missing else DataType.TEXT)
        return OutputColumn(label, stored_as(only), only if isinstance(only, LogicalType) else None)

    def _bound(
        self, labels: Sequence[str], outputs: Outputs, distinct: Sequence[OutputColumn], scopes: Sequence[Scope]
    ) -> BoundQuery:
        if not scopes:
            return BoundQuery(self.query, (), (), ())
        head, named = [OutputColumn(name, DataType.TEXT) for name in labels], {each.label: each for each in distinct}
        columns = (*head, *[named[label] for label, _ in outputs])
        return BoundQuery(self.query, columns, (*head, *distinct), tuple(scopes))


def _with_common_types(scope: Scope, columns: Sequence[OutputColumn]) -> Scope:
    """Return the scope with `converted` set to the outputs whose numeric type differs from that of their column."""
    kinds = [None if output is None else kind_of(output, scope.kinds) for output in scope.outputs]
    places = [at for at, kind in enumerate(kinds) if kind is not None and stored_as(kind) is not columns[at].data_type]
    return replace(scope, converted=frozenset(places)) if places else scope


def _by_label(outputs: Outputs, path_text: PathText, *taken: str) -> dict[str, Expression | None]:
    """Return the distinct selected expressions by column name.

    Raises if two different columns have the same name. `taken` has the names of other columns.
    """
    found: dict[str, Expression | None] = {}
    for label, expression in outputs:
        known = found.setdefault(label, expression)
        texts = {each and text_of(each, path_text) for each in (known, expression) if known is not expression}
        if label in taken or len(texts) > 1:
            raise ExpressionRefused(f"two columns are called {label}: give one another name with AS")
    return found
