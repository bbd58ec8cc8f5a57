"""Divides the source series of a continuous query into parts that are bound and computed independently.

A `Source` is a set of series that must be computed together: one series, those of one device, or all. A `Part` is a
batch of such sets. If a query can be divided, the number of its source series has no limit, each output series can have
its own data type, and a series whose expression is refused costs only the results of its own `Source`.
"""

from collections.abc import Hashable, Iterator, Sequence
from dataclasses import replace
from enum import Enum, auto
from functools import lru_cache

from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.functions.sql_types import SqlType, stored_as
from iotdb_cluster.server.query.plan.binder import Binder, StatementCache
from iotdb_cluster.server.query.plan.scope_binder import patterns_below
from iotdb_cluster.server.query.selection import Catalog, KnownSeries
from iotdb_cluster.server.requests.into.targets import has_one_template
from iotdb_cluster.sql.expressions import Call, Expression, Path, every_path, parts_of, paths_in
from iotdb_cluster.sql.rules import CURRENT
from iotdb_cluster.sql.tree import Item, Query
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.paths import nodes_of, split_series
from iotdb_cluster.types.patterns import is_wildcard
from iotdb_cluster.types.schema import DataType, LogicalType, TimeseriesSchema, properties_of

RULES = replace(CURRENT, rounds_means=True)
"""The SQL rules for continuous queries: those of the current dialect, except that means may be rounded.

The average of a large integer counter must not be refused, because nobody can add a CAST to a running query. A mean is
hardly ever exact anyway.
"""

PART_SERIES = 2_000
"""The approximate number of selected series that are bound and computed in one batch (a part)."""

Source = tuple[KnownSeries, ...]
"""Selected series whose results must be computed together: one series, those of one device, or all of the query."""
Part = Sequence[Source]


class _Division(Enum):
    """How finely the source series of a query can be divided and still be computed independently.

    They can be divided into single series, into devices, or not at all.
    """

    SERIES = auto()
    DEVICE = auto()
    NONE = auto()


def patterns_of(query: Query) -> list[str]:
    """The patterns of all series that a query reads."""
    selected = [item.expression for item in query.items]
    return _patterns(query, *selected, query.where, query.having)


def kind_of_series(series: KnownSeries) -> SqlType:
    return series.schema.logical_type or series.data_type


class SourceParts:
    """Divides the source series of a continuous query into batches (parts) that can be computed independently.

    `catalog` has the series that match each of the query's patterns.
    """

    def __init__(self, query: Query, catalog: Catalog) -> None:
        self._query = query
        self._catalog = catalog
        self._tested = _patterns(query, query.where, query.having)
        self._division = _division_of(query)
        self.unfit: dict[str, ExpressionRefused] = {}
        """The error for each series that the query names explicitly, but whose type its function does not accept."""
        self._selected: dict[str, KnownSeries] = {}
        self._patterns_of: dict[str, list[str]] = {}
        for pattern, found in self._fitting_series().items():
            for series in found:
                self._selected[series.path] = series
                self._patterns_of.setdefault(series.path, []).append(pattern)
        self._tested_in: dict[str, list[tuple[str, KnownSeries]]] = {}
        """By device: the series that WHERE and HAVING test, each with the pattern that has matched it."""
        for pattern in self._tested:
            for series in catalog[pattern]:
                self._tested_in.setdefault(split_series(series.path)[0], []).append((pattern, series))

    @property
    def series(self) -> list[KnownSeries]:
        """The selected series whose data type is accepted by the function that the query applies to them."""
        return list(self._selected.values())

    @property
    def is_divided(self) -> bool:
        return self._division is not _Division.NONE

    def parts(self) -> Iterator[Part]:
        """Yield the query's source series in batches (parts) that can be computed independently.

        With ALIGN BY DEVICE, a measurement name is one column, which has one data type. So devices that give a
        measurement different types go into different parts, if the query can be divided at all.
        """
        variants: dict[str, dict[SqlType, int]] = {}

        def variant_of(series: KnownSeries) -> int:
            known = variants.setdefault(split_series(series.path)[1], {})
            return known.setdefault(kind_of_series(series), len(known))

        def types_of(source: Source) -> Hashable:
            if not (self._query.by_device and self.is_divided):
                return None
            if self._division is _Division.SERIES:
                return variant_of(source[0])
            return frozenset((split_series(one.path)[1], number) for one in source if (number := variant_of(one)))

        by_types: dict[Hashable, list[Source]] = {}
        for source in self._sources():
            by_types.setdefault(types_of(source), []).append(source)
        for sources in by_types.values():
            yield from _in_batches(sources)

    def query_of(self, part: Part) -> tuple[Query, Catalog]:
        """Return the query narrowed to one batch of source series, and the series that its patterns are to match."""
        catalog: dict[str, list[KnownSeries]] = {pattern: [] for pattern in patterns_of(self._query)}
        selected = [series for source in part for series in source]
        for series in selected:
            for pattern in self._patterns_of[series.path]:
                catalog[pattern].append(series)
        query = self._with_items_of(catalog) if self.is_divided else self._query
        for pattern in self._tested:
            catalog[pattern] = [] if query.by_device else list(self._catalog[pattern])
        if query.by_device:
            for device in dict.fromkeys(split_series(series.path)[0] for series in selected):
                for pattern, series in self._tested_in.get(device, ()):
                    catalog[pattern].append(series)
        return query, catalog

    def _fitting_series(self) -> Catalog:
        """Return, for each pattern in SELECT, the matching series whose data type the selected function accepts.

        Other series are skipped silently if a wildcard matched their measurement, and are recorded in `unfit` if the
        measurement was named. Only SELECT items with exactly one path are checked.
        """
        found = {pattern: self._catalog[pattern] for pattern in _selected_patterns(self._query)}
        for item in self._query.items:
            paths = paths_in(item.expression)
            if len(paths) != 1:
                continue
            is_named = not is_wildcard(nodes_of(paths[0])[-1])
            for pattern in patterns_below(paths[0], self._query.prefixes):
                kinds = [kind_of_series(series) for series in found[pattern]]
                refusals = {kind: _refusal(item.expression, kind) for kind in set(kinds)}
                fitting: list[KnownSeries] = []
                for series, kind in zip(found[pattern], kinds, strict=True):
                    if refusals[kind] is None:
                        fitting.append(series)
                    elif is_named:
                        self.unfit[series.path] = ExpressionRefused(f"its function does not take {kind.name} values")
                found[pattern] = fitting
        return found

    def _sources(self) -> list[Source]:
        if self._division is _Division.NONE:
            return [tuple(self._selected.values())] if self._selected else []
        by_device: dict[str, list[KnownSeries]] = {}
        for series in self._selected.values():
            by_device.setdefault(split_series(series.path)[0], []).append(series)
        if self._division is _Division.DEVICE:
            return [tuple(own) for own in by_device.values()]
        return [(series,) for own in by_device.values() for series in own]

    def _with_items_of(self, catalog: Catalog) -> Query:
        """Return the query without the SELECT items that lack a series in `catalog`, and without their INTO targets.

        An item lacks a series if any of its paths matches none. If that is true of all items, the query is returned
        unchanged.
        """
        query = self._query

        def has_series(item: Item) -> bool:
            below = [patterns_below(path, query.prefixes) for path in paths_in(item.expression)]
            return all(any(catalog[pattern] for pattern in patterns) for patterns in below)

        kept = [at for at, item in enumerate(query.items) if has_series(item)]
        if len(kept) in (0, len(query.items)):
            return query
        (into,) = query.into
        if not has_one_template(query):
            into = replace(into, measurements=tuple(into.measurements[at] for at in kept))
        return replace(query, items=tuple(query.items[at] for at in kept), into=(into,))


def check_items(query: Query) -> None:
    """Raise `ExpressionRefused` if a SELECT item with one path would be invalid for a series of every data type."""
    for item in query.items:
        if len(paths_in(item.expression)) == 1:
            refusal = _refusal(item.expression, DataType.DOUBLE)
            if refusal and all(_refusal(item.expression, kind) for kind in (*DataType, *LogicalType)):
                raise ExpressionRefused(refusal)


def _patterns(query: Query, *expressions: Expression | None) -> list[str]:
    found = (pattern for path in paths_in(*expressions) for pattern in patterns_below(path, query.prefixes))
    return list(dict.fromkeys(found))


def _selected_patterns(query: Query) -> list[str]:
    return _patterns(query, *[item.expression for item in query.items])


def _division_of(query: Query) -> _Division:
    """Return how finely the source series of a query can be divided: by series, by device, or not at all.

    For example, a query cannot be divided if INTO has several items, or if it groups by levels or tags.
    """
    selected = [item.expression for item in query.items]
    if len(query.into) != 1 or query.levels or query.tags:
        return _Division.NONE
    has_wildcards = any(is_wildcard(nodes_of(path)[-1]) for path in paths_in(*selected))
    counts_rows = any(
        isinstance(part, Call) and part.name == "count_time" for each in selected for part in parts_of(each)
    )
    # Without windows, the other columns decide which rows exist. That shows if a missing value gives a result.
    needs_other_columns = counts_rows or (
        query.grouping is None and (query.fill is not None or not all(isinstance(each, Path) for each in selected))
    )
    if query.by_device:
        has_target_per_item = not has_wildcards and len(query.into[0].measurements) == len(selected)
        if not (has_one_template(query) or has_target_per_item):
            return _Division.NONE
        paths_of = every_path if has_wildcards else paths_in
        has_one_series = all(len(paths_of(each)) == 1 for each in selected)
        return _Division.SERIES if has_one_series and not needs_other_columns else _Division.DEVICE
    has_one_series = all(len(every_path(each)) == 1 for each in selected)
    is_tested = not set(_selected_patterns(query)).isdisjoint(_patterns(query, query.where, query.having))
    if has_one_template(query) and has_one_series and not (needs_other_columns or is_tested):
        return _Division.SERIES
    return _Division.NONE


def _in_batches(sources: Sequence[Source]) -> Iterator[Part]:
    batch: list[Source] = []
    size = 0
    for source in sources:
        if batch and size + len(source) > PART_SERIES:
            yield batch
            batch, size = [], 0
        batch.append(source)
        size += len(source)
    yield batch


@lru_cache(4_096)
def _refusal(expression: Expression, kind: SqlType) -> str | None:
    """Return the error message if an expression with one path rejects a series of this type, and otherwise None."""
    schema = TimeseriesSchema("root.any.series", stored_as(kind), props=properties_of(kind, aligned=False))
    binder = Binder(Query((Item(expression),), ("root.any",)), RULES, StatementCache())
    try:
        binder.bind({pattern: (KnownSeries(schema, META_GROUP),) for pattern in binder.patterns})
    except ExpressionRefused as refusal:
        return refusal.message
    return None
