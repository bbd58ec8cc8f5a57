"""Binds a SELECT of 2020 to the existing series. The result has columns, series and conditions. No points are read.

The catalog needs patterns: each FROM path followed by each selected path, and by each path of the condition.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from datetime import tzinfo
from functools import lru_cache
from typing import TypeVar

from iotdb_cluster.errors import RequestError, StatusCode
from iotdb_cluster.query.functions.partial_aggregates import result_type
from iotdb_cluster.query.predicates import AllOf, AnyOf, Never, Predicate, tested_positions, time_test, value_test
from iotdb_cluster.query.rows import DataTypes
from iotdb_cluster.query.selection import (
    BOUND_MATCHES,
    BOUND_STATEMENTS,
    MAX_MATCHES,
    Catalog,
    CatalogKey,
    KnownSeries,
    OutputColumn,
    Selection,
    Target,
)
from iotdb_cluster.sql import conditions as sql
from iotdb_cluster.sql.calendar import window_count
from iotdb_cluster.sql.conditions import without_not
from iotdb_cluster.sql.names import name_text, path_text
from iotdb_cluster.sql.statements import Function, Select, SelectItem
from iotdb_cluster.types.paths import ROOT, series_path, split_series
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType

Cut = TypeVar("Cut")

_PICKING = frozenset(
    {Function.FIRST_VALUE, Function.LAST_VALUE, Function.MIN_VALUE, Function.MAX_VALUE, Function.EXTREME}
)
"""Functions whose result is one of the values, so it keeps their logical type."""

DEVICE = "Device"
"""The first column of GROUP BY DEVICE."""

MAX_READS_APART = 20_000
"""The most series to open at once with DISABLE ALIGN, where each column opens all series of the condition."""


@dataclass(frozen=True, slots=True)
class BoundSelect:
    """A SELECT with its series. `columns` are the selected columns, which may repeat. Rows have only `distinct`."""

    select: Select
    columns: tuple[OutputColumn, ...]
    distinct: tuple[OutputColumn, ...]
    selections: tuple[Selection, ...]

    @property
    def data_types(self) -> DataTypes:
        """The types of the distinct columns."""
        return tuple([column.data_type for column in self.distinct])


def selected_patterns(select: Select) -> list[str]:
    """The patterns of the selected series."""
    _check_matches(len(select.items) * len(select.prefixes))
    return [_pattern(prefix, item.path) for item in select.items for prefix in select.prefixes]


def condition_patterns(select: Select, prefixes: Iterable[str]) -> list[str]:
    """The patterns of the compared series, for these FROM paths or devices."""
    known, compared = list(prefixes), _compared(select.where)
    _check_matches(len(known) * len(compared))
    return [pattern for path in compared for pattern in _patterns(path, known)]


def devices_of(select: Select, catalog: Catalog) -> list[str]:
    """The devices of GROUP BY DEVICE, in the order of FROM."""
    found: dict[str, None] = {}
    for prefix in select.prefixes:
        for item in select.items:
            for series in catalog[_pattern(prefix, item.path)]:
                found.setdefault(split_series(series.path)[0])
    return list(found)


def bind(select: Select, catalog: Catalog, zone: tzinfo, precision: Precision) -> BoundSelect:
    """Bind a SELECT. Raises 401 if a path matches no series or if a function does not accept the type of one.

    `zone` is the time zone of the session. Windows of days and months need it.
    """
    # Clients repeat statements with other windows.
    without_windows, compared = replace(select, windows=None), CatalogKey(catalog)
    bind_again = _bind_known if compared.matches <= BOUND_MATCHES else _bind
    bound = replace(bind_again(without_windows, compared), select=select)
    return bound if select.windows is None else _with_windows(bound, window_count(select.windows, zone, precision))


def _bind(select: Select, compared: CatalogKey) -> BoundSelect:
    catalog = compared.catalog
    prefixes = devices_of(select, catalog) if select.by_device else select.prefixes
    patterns = [*selected_patterns(select), *condition_patterns(select, prefixes)]
    _check_matches(sum(len(catalog[pattern]) for pattern in patterns))
    bound = _by_device(select, catalog) if select.by_device else _by_series(select, catalog)
    if not select.aligned:
        _check_reads(bound.selections[0])
    return bound


_bind_known = lru_cache(BOUND_STATEMENTS)(_bind)


# ---- one row for each time


def _by_series(select: Select, catalog: Catalog) -> BoundSelect:
    found: list[tuple[OutputColumn, KnownSeries, Function | None]] = []
    for item in _items(select):
        for prefix in select.prefixes:
            pattern = _pattern(prefix, item.path)
            for series in _matched(pattern, catalog):
                found.append((_column(item, path_text(series.path), series), series, item.function))
    found = _cut(found, select)
    parts = _Parts()
    distinct: dict[str, OutputColumn] = {}
    for column, series, function in found:
        if column.label not in distinct:
            parts.add(series, function, len(distinct))
            distinct[column.label] = column
    condition = _condition(select, select.prefixes, catalog, parts, lacking=None)
    columns = tuple([column for column, _, _ in found])
    return BoundSelect(select, columns, tuple(distinct.values()), (parts.selection(condition, None),))


# ---- GROUP BY DEVICE


def _by_device(select: Select, catalog: Catalog) -> BoundSelect:
    of_device: dict[str, dict[str, tuple[KnownSeries, Function | None]]] = {}
    columns: list[OutputColumn] = []
    types: dict[str, tuple[DataType, KnownSeries]] = {}
    for item in _items(select):
        of_item: dict[str, OutputColumn] = {}
        for prefix in select.prefixes:
            for series in catalog[_pattern(prefix, item.path)]:
                device, measurement = split_series(series.path)
                column = _column(item, name_text(measurement), series)
                of_item.setdefault(column.label, column)
                data_type, example = types.setdefault(column.label, (column.data_type, series))
                if data_type is not column.data_type:
                    raise _refused(
                        f"with GROUP BY DEVICE a column has one type, but {column.label} is {data_type.name} for "
                        f"{path_text(example.path)} and {column.data_type.name} for {path_text(series.path)}"
                    )
                of_device.setdefault(device, {})[column.label] = series, item.function
        columns.extend(of_item.values())
    if not columns:
        raise _refused("none of the selected measurements exists in any of the devices")
    columns = _cut(columns, select)
    distinct = {column.label: column for column in columns}
    places = {label: place for place, label in enumerate(distinct, 1)}
    devices = [device for device in devices_of(select, catalog) if not distinct.keys().isdisjoint(of_device[device])]
    lacking = _lacking(select, devices, catalog)
    selections: list[Selection] = []
    for device in devices:
        parts = _Parts()
        for label, (series, function) in of_device[device].items():
            if label in places:
                parts.add(series, function, places[label])
        selections.append(parts.selection(_condition(select, [device], catalog, parts, lacking), path_text(device)))
    head = OutputColumn(DEVICE, DataType.TEXT)
    return BoundSelect(select, (head, *columns), (head, *distinct.values()), tuple(selections))


def _lacking(select: Select, devices: Sequence[str], catalog: Catalog) -> frozenset[str]:
    """The compared paths that at least one device has. For devices without them, the comparison is never true."""
    return frozenset(
        path
        for path in _compared(select.where)
        if not _is_full(path) and any(catalog[_pattern(device, path)] for device in devices)
    )


# ---- shared


@dataclass(slots=True)
class _Parts:
    """A selection under construction."""

    series: dict[str, tuple[int, KnownSeries]] = field(default_factory=dict)
    targets: list[Target] = field(default_factory=list)
    places: list[int] = field(default_factory=list)

    def position_of(self, series: KnownSeries) -> int:
        """The position of a series. A new series is added."""
        return self.series.setdefault(series.path, (len(self.series), series))[0]

    def add(self, series: KnownSeries, function: Function | None, place: int) -> None:
        self.targets.append(Target(self.position_of(series), function))
        self.places.append(place)

    def selection(self, condition: Predicate | None, device: str | None) -> Selection:
        series = tuple([series for _, series in self.series.values()])
        return Selection(series, tuple(self.targets), tuple(self.places), condition, device)


def _with_windows(bound: BoundSelect, count: int) -> BoundSelect:
    """Apply LIMIT and OFFSET to the `count` windows of each selection.

    Each window is a row, even without points. So the windows can be chosen before any point is read.
    """
    select = bound.select
    # FILL may need values of rows that LIMIT and OFFSET remove. Then the planner applies them after FILL.
    low = 0 if select.gap_fill else select.offset
    high = len(bound.selections) * count if select.limit is None or select.gap_fill else low + select.limit
    selections: list[Selection] = []
    for selection in bound.selections:
        selections.append(replace(selection, windows=range(count)[max(0, low) : max(0, high)]))
        low, high = low - count, high - count
    return replace(bound, selections=tuple(selections))


def _items(select: Select) -> tuple[SelectItem, ...]:
    """The selected items. With FILL they lose their functions, as in the original."""
    return select.items if select.fill is None else tuple([SelectItem(item.path) for item in select.items])


def _column(item: SelectItem, name: str, series: KnownSeries) -> OutputColumn:
    if item.function is None:
        return OutputColumn(name, series.data_type, series.schema.logical_type)
    try:
        data_type = result_type(item.function, series.data_type)
        logical_type = series.schema.logical_type if item.function in _PICKING else None
        return OutputColumn(item.label(name), data_type, logical_type)
    except RequestError as refusal:
        raise _refused(f"{item.label(path_text(series.path))}: {refusal.message}") from None


def _condition(
    select: Select, prefixes: Sequence[str], catalog: Catalog, parts: _Parts, lacking: frozenset[str] | None
) -> Predicate | None:
    if select.where is None:
        return None
    return _bound(without_not(select.where), prefixes, catalog, parts, lacking)


def _bound(
    condition: sql.Condition,
    prefixes: Sequence[str],
    catalog: Catalog,
    parts: _Parts,
    lacking: frozenset[str] | None,
) -> Predicate:
    match condition:
        case sql.TimeComparison(op, time):
            return time_test(op, time)
        case sql.And(terms):
            return AllOf(tuple([_bound(term, prefixes, catalog, parts, lacking) for term in terms]))
        case sql.Or(terms):
            return AnyOf(tuple([_bound(term, prefixes, catalog, parts, lacking) for term in terms]))
        case sql.Comparison(path, op, literal):
            # If a path matches several series, all must fulfil the comparison (interface page "SQL", "WHERE").
            tests: dict[str, Predicate] = {}
            for pattern in _patterns(path, prefixes):
                if lacking is not None and path in lacking and not catalog[pattern]:
                    return Never()
                for series in _matched(pattern, catalog):
                    position = parts.position_of(series)
                    tests[series.path] = value_test(position, series.path, series.data_type, op, literal)
            return next(iter(tests.values())) if len(tests) == 1 else AllOf(tuple(tests.values()))
        case sql.Not():
            raise AssertionError("`without_not` has removed it")


def _compared(condition: sql.Condition | None) -> list[str]:
    """The paths that a condition names, each once."""
    match condition:
        case sql.Comparison(path):
            return [path]
        case sql.Not(term):
            return _compared(term)
        case sql.And(terms) | sql.Or(terms):
            return list(dict.fromkeys(path for term in terms for path in _compared(term)))
    return []


def _patterns(path: str, prefixes: Sequence[str]) -> list[str]:
    return [path] if _is_full(path) else list(dict.fromkeys(_pattern(prefix, path) for prefix in prefixes))


def _is_full(path: str) -> bool:
    return path == ROOT or path.startswith(ROOT + ".")


def _pattern(prefix: str, path: str) -> str:
    return series_path(prefix, path)


def _matched(pattern: str, catalog: Catalog) -> Sequence[KnownSeries]:
    found = catalog[pattern]
    if not found:
        raise _refused(f"{path_text(pattern)} matches no time series")
    return found


def _cut(columns: list[Cut], select: Select) -> list[Cut]:
    """The columns that SLIMIT and SOFFSET leave."""
    if select.series_offset >= len(columns) and select.series_offset:
        raise _refused(f"SOFFSET {select.series_offset}: there are {len(columns)} columns")
    end = len(columns) if select.series_limit is None else select.series_offset + select.series_limit
    return columns[select.series_offset : end]


def _check_matches(count: int) -> None:
    if count > MAX_MATCHES:
        raise _refused(
            f"the statement's paths match series {count} times, at most {MAX_MATCHES} are allowed: select fewer at once"
        )


def _check_reads(selection: Selection) -> None:
    compared = 0 if selection.condition is None else len(tested_positions(selection.condition))
    columns = len(selection.targets)
    if columns * compared > MAX_READS_APART:
        raise _refused(
            f"with DISABLE ALIGN each of {columns} columns reads the {compared} series of the condition for itself, "
            f"which is more than {MAX_READS_APART} in all: leave out DISABLE ALIGN, or select fewer columns"
        )


def _refused(message: str) -> RequestError:
    return RequestError(message, code=StatusCode.SQL_PARSE_ERROR)
