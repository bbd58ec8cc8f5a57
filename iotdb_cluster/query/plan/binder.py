"""Binds a SELECT of today's SQL to the existing series, and divides it into scopes."""

from collections.abc import Sequence
from dataclasses import replace
from functools import lru_cache

from iotdb_cluster.errors import StatusCode
from iotdb_cluster.query.aggregate.select_last import COLUMNS as LAST_COLUMNS
from iotdb_cluster.query.functions.aggregates import AGGREGATES
from iotdb_cluster.query.functions.scalars import SPARSE
from iotdb_cluster.query.functions.sql_types import ExpressionRefused, SqlType, kind_of, stored_as, stored_type
from iotdb_cluster.query.plan.scopes import (
    BoundQuery,
    Kinds,
    Scope,
    ScopeBinder,
    control_of,
    has_aggregate,
    is_full,
    patterns_below,
)
from iotdb_cluster.query.selection import (
    BOUND_MATCHES,
    BOUND_STATEMENTS,
    Catalog,
    CatalogKey,
    KnownSeries,
    OutputColumn,
)
from iotdb_cluster.sql.expressions import (
    NULL,
    Call,
    Expression,
    MergedSeries,
    Path,
    Time,
    parts_of,
    paths_in,
    text_of,
)
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.sql.times import CalendarDuration
from iotdb_cluster.sql.tree import Query, SortBy, TimeGroups
from iotdb_cluster.types.hash_order import lists_in_hash_order
from iotdb_cluster.types.paths import nodes_of, series_path, split_series
from iotdb_cluster.types.schema import TAG, DataType, LogicalType

DEVICE = "Device"
_NO_TAG = "NULL"


def patterns_of(query: Query) -> list[str]:
    """The patterns of all paths in a query."""
    expressions = [item.expression for item in query.items]
    expressions += [each for each in (query.where, query.having, control_of(query.grouping)) if each is not None]
    expressions += [key.by for key in query.order if not isinstance(key.by, SortBy)]
    found = [pattern for path in paths_in(*expressions) for pattern in patterns_below(path, query.prefixes)]
    return list(dict.fromkeys(found))


_ONE_NODE = "ALIGN BY DEVICE: the suffix paths can only be measurement or one-level wildcard"


def bind(query: Query, catalog: Catalog) -> BoundQuery:
    """Bind a query. Without any matching series, it has no scope. Raises 401 for an invalid query."""
    compared = CatalogKey(catalog)
    bind_again = _bind_known if compared.matches <= BOUND_MATCHES else _bind
    if not isinstance(query.grouping, TimeGroups):
        return bind_again(query, compared)
    # Clients repeat statements with other windows.
    bound = bind_again(replace(query, grouping=_ANY_WINDOWS), compared)
    return replace(bound, query=query, scopes=tuple([replace(each, grouping=query.grouping) for each in bound.scopes]))


_ANY_WINDOWS = TimeGroups(0, 1, CalendarDuration(0, 1), CalendarDuration(0, 1))


def _bind(query: Query, compared: CatalogKey) -> BoundQuery:
    catalog = compared.catalog
    _check(query)
    binder = _Binder(query, catalog)
    if query.last:
        return binder.last_points()
    if query.by_device:
        return binder.by_device()
    return binder.by_tags() if query.tags else binder.by_time()


_bind_known = lru_cache(BOUND_STATEMENTS)(_bind)


def _check(query: Query) -> None:
    for item in query.items:
        for path in paths_in(item.expression):
            if is_full(path):
                raise ExpressionRefused("Path can not start with root in select clause.")
        if not any(isinstance(part, Path | Time) for part in parts_of(item.expression)):
            raise ExpressionRefused(f"Constant operand is not allowed: {text_of(item.expression)}")
        calls = {part.name for part in parts_of(item.expression) if isinstance(part, Call)}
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
    if query.where is not None and has_aggregate(query.where):
        raise ExpressionRefused("aggregate functions are not supported in WHERE clause")


class _Binder(ScopeBinder):
    # ---- one row for each time

    def by_time(self) -> BoundQuery:
        query = self.query
        choices = self.levels if query.levels else self.series
        outputs: list[tuple[str, Expression]] = []
        for item in query.items:
            if isinstance(item.expression, Time):
                continue
            found = self.expanded(item.expression, choices)
            if item.alias is not None and len(found) > 1:
                what = "result column" if query.levels else "time series"
                raise ExpressionRefused(f"alias '{item.alias}' can only be matched with one {what}")
            outputs += [(item.alias or text_of(each), each) for each in found]
        outputs = self.cut(outputs)
        if not outputs:
            return BoundQuery(query, (), ())
        scope = self.scope((), list(_by_label(outputs).values()), choices, self.compared)
        columns = [_column(label, expression, scope.kinds) for label, expression in outputs]
        return BoundQuery(query, tuple(columns), (scope,))

    # ---- SELECT LAST

    def last_points(self) -> BoundQuery:
        query = self.query
        if query.by_device:
            raise ExpressionRefused("Last query doesn't support align by device.")
        if query.series_limit or query.series_offset:
            raise ExpressionRefused("SLIMIT and SOFFSET can not be used in LastQuery.")
        if query.grouping:
            raise ExpressionRefused("GROUP BY does not go with SELECT LAST")
        if any(not isinstance(item.expression, Path) for item in query.items):
            raise ExpressionRefused("Last queries can only be applied on raw time series.")
        if query.where is not None and paths_in(query.where):
            raise ExpressionRefused("Only time filters are supported in LAST query")
        found = [each for item in query.items for each in self.expanded(item.expression, self.series)]
        paths = list(dict.fromkeys(found))
        kinds, series = self.kinds_of(paths)
        scope = Scope((), series, kinds, tuple(paths), query.where, None, (), None, ())
        return BoundQuery(query, LAST_COLUMNS, (scope,))

    # ---- ALIGN BY DEVICE

    def by_device(self) -> BoundQuery:
        query = self.query
        devices: dict[str, dict[str, KnownSeries]] = {}
        for path in paths_in(*[item.expression for item in query.items]):
            if len(nodes_of(path)) != 1:
                raise ExpressionRefused(_ONE_NODE)
            for series in self.matches(path):
                device, measurement = split_series(series.path)
                devices.setdefault(device, {})[measurement] = series
        devices = {device: devices[device] for device in sorted(devices)}
        # The columns come in the order in which the devices are listed.
        is_descending = any(key.by is SortBy.DEVICE and key.descending for key in query.order)
        in_order = list(reversed(devices)) if is_descending else list(devices)

        def measurements(path: Path) -> list[Expression]:
            matched = {series.path: split_series(series.named_as(path.path))[1] for series in self.matches(path.path)}
            found = [(name, each.path) for device in in_order for name, each in devices[device].items()]
            return list(dict.fromkeys(Path(name, matched[own]) for name, own in found if own in matched))

        outputs: list[tuple[str, Expression]] = []
        for item in query.items:
            if isinstance(item.expression, Time) or item.expression == Path("device"):
                continue
            is_named = isinstance(item.expression, Call) and item.expression.name == "count_time"
            found = [item.expression] if is_named else self.expanded(item.expression, measurements)
            if item.alias is not None and len(found) > 1:
                raise ExpressionRefused(f"alias '{item.alias}' can only be matched with one time series")
            outputs += [(item.alias or text_of(each), each) for each in found]
        outputs = self.cut(outputs)
        if not outputs:
            return BoundQuery(query, (), ())
        distinct = _by_label(outputs, DEVICE)
        scopes = [self._of_device(device, list(distinct.values())) for device in devices]
        scopes = [scope for scope in scopes if any(output is not None for output in scope.outputs)]
        if not scopes:
            return BoundQuery(query, (), ())
        for key, *found in zip(self.sort_keys, *[scope.keys for scope in scopes], strict=True):
            if not any(found):
                raise ExpressionRefused(f"{text_of(key)} in order by clause doesn't exist.")
        common = {label: _common_column(label, place, scopes) for place, label in enumerate(distinct)}
        columns = [common[label] for label, _ in outputs]
        return BoundQuery(query, (OutputColumn(DEVICE, DataType.TEXT), *columns), tuple(scopes))

    def _of_device(self, device: str, outputs: Sequence[Expression]) -> Scope:
        def own(path: Path) -> list[Expression]:
            if len(nodes_of(path.path)) != 1:
                raise ExpressionRefused(_ONE_NODE)
            if "*" in path.path:
                matched = self.matches(path.path)
                return [Path(series.path) for series in matched if split_series(series.path)[0] == device]
            own_path = series_path(device, path.path)
            return [Path(own_path)] if own_path in self.known else []

        def compared(path: Path) -> list[Expression]:
            return own(path) or [NULL]

        found = [self.expanded(each, own) for each in outputs]
        return self.scope((current_path_text(device),), [each[0] if each else None for each in found], own, compared)

    # ---- GROUP BY TAGS

    def by_tags(self) -> BoundQuery:
        query = self.query
        if query.limit or query.offset or query.series_limit or query.series_offset:
            raise ExpressionRefused("Limit or slimit are not supported yet in GROUP BY TAGS")
        if query.having is not None:
            raise ExpressionRefused("Having clause is not supported yet in GROUP BY TAGS query")
        if any(key.by is not SortBy.TIME for key in query.order):
            raise ExpressionRefused("GROUP BY TAGS can only be sorted by time")
        selected: list[tuple[str, Expression]] = []
        for item in query.items:
            call = item.expression
            if not isinstance(call, Call) or call.name not in AGGREGATES:
                raise ExpressionRefused(f"{text_of(call)} can't be used in group by tag")
            call = replace(call, written=call.name)
            selected.append((item.alias or text_of(call), call))
        distinct = _by_label(selected, *query.tags)
        groups: dict[tuple[str | None, ...], list[KnownSeries]] = {}
        for path in paths_in(*[item.expression for item in query.items]):
            for series in self.matches(path):
                props = dict(series.schema.props)
                values = tuple([props.get(TAG + name) for name in query.tags])
                groups.setdefault(values, []).append(series)
        scopes: list[Scope] = []
        for values in lists_in_hash_order(groups):
            members = groups[values]

            def own(path: Path, members: list[KnownSeries] = members) -> list[Expression]:
                matched = {series.path for series in self.matches(path.path)}
                paths = [series.path for series in members if series.path in matched]
                return [MergedSeries(tuple(dict.fromkeys(paths)), text_of(path))] if paths else []

            found = [self.expanded(each, own) for each in distinct.values()]
            outputs = [each[0] if each else None for each in found]
            scopes.append(self.scope(tuple([value or _NO_TAG for value in values]), outputs, own, self.compared))
        labels = [OutputColumn(name, DataType.TEXT) for name in query.tags]
        common = {label: _common_column(label, place, scopes) for place, label in enumerate(distinct)}
        columns = [common[label] for label, _ in selected]
        return BoundQuery(query, (*labels, *columns) if scopes else (), tuple(scopes))


def _by_label(outputs: Sequence[tuple[str, Expression]], *taken: str) -> dict[str, Expression]:
    """The selected expressions without repeats, by the names of their columns. `taken` are names of other columns."""
    found: dict[str, Expression] = {}
    for label, expression in outputs:
        known = found.setdefault(label, expression)
        if label in taken or (known is not expression and text_of(known) != text_of(expression)):
            raise ExpressionRefused(f"two columns are called {label}: give one another name with AS")
    return found


def _column(label: str, expression: Expression, kinds: Kinds) -> OutputColumn:
    kind = kind_of(expression, kinds)
    return OutputColumn(label, stored_type(expression, kinds), kind if isinstance(kind, LogicalType) else None)


def _common_column(label: str, place: int, scopes: Sequence[Scope]) -> OutputColumn:
    """A column of the answer. Its type must be the same in all scopes."""
    found: dict[SqlType, str] = {}
    for scope in scopes:
        output = scope.outputs[place]
        kind = None if output is None else kind_of(output, scope.kinds)
        if kind is not None:
            found.setdefault(kind, ".".join(scope.labels))
    if len(found) > 1:
        listed = " and ".join(f"{kind.name} in {where}" for kind, where in list(found.items())[:2])
        raise ExpressionRefused(
            "ALIGN BY DEVICE: the data types of the same measurement column should be the same across devices. "
            f"{label} is {listed}"
        )
    only = next(iter(found), DataType.TEXT)
    return OutputColumn(label, stored_as(only), only if isinstance(only, LogicalType) else None)
