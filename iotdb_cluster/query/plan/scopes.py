"""Scopes: the parts of a SELECT that are computed independently.

A scope is the whole query, one device of ALIGN BY DEVICE, or the series with the same tags of GROUP BY TAGS.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from math import prod

from iotdb_cluster.query.functions.aggregates import AGGREGATES, kind_of_aggregate
from iotdb_cluster.query.functions.sql_types import NUMBERS, ExpressionRefused, SqlType, kind_of
from iotdb_cluster.query.selection import MAX_MATCHES, Catalog, KnownSeries, OutputColumn
from iotdb_cluster.sql.expressions import (
    END_OF_GROUP,
    NULL,
    Call,
    Constant,
    Expression,
    MergedSeries,
    Path,
    Time,
    combinations,
    merged_in,
    parts_of,
    paths_in,
    text_of,
)
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.sql.tree import Grouping, Query, SessionGroups, SortBy, TimeGroups
from iotdb_cluster.types.paths import ROOT, node_of, nodes_of, series_path
from iotdb_cluster.types.schema import DataType

Kinds = Mapping[Expression, SqlType]

_MOST_COMBINATIONS = 1000
"""GROUP BY LEVEL reads the rows once for each pair of series in a function such as `max_by(a, b)`."""


@dataclass(frozen=True, slots=True)
class Scope:
    """A part of a query with its series and expressions. An output is None if the device lacks one of its series.

    `labels` are constant cells in front of each row, such as the device. `aggregates` are all aggregate calls in the
    outputs, HAVING and ORDER BY. `keys` are the expressions of ORDER BY.
    """

    labels: tuple[str, ...]
    series: tuple[KnownSeries, ...]
    kinds: Kinds
    outputs: tuple[Expression | None, ...]
    where: Expression | None
    grouping: Grouping | None
    aggregates: tuple[Call, ...]
    having: Expression | None
    keys: tuple[Expression | None, ...]


@dataclass(frozen=True, slots=True)
class BoundQuery:
    """A query with its series. `columns` are the selected columns, which may repeat. Rows have each of `distinct` once.

    The first columns hold the labels of the scopes.
    """

    query: Query
    columns: tuple[OutputColumn, ...]
    scopes: tuple[Scope, ...]

    @property
    def distinct(self) -> tuple[OutputColumn, ...]:
        """The columns without repeats."""
        return tuple({column.label: column for column in self.columns}.values())

    @property
    def series(self) -> list[KnownSeries]:
        """All series that the query reads, without repeats."""
        return list({series.path: series for scope in self.scopes for series in scope.series}.values())


def has_aggregate(expression: Expression) -> bool:
    """True if the expression contains an aggregate function."""
    return any(isinstance(part, Call) and part.name in AGGREGATES for part in parts_of(expression))


def _has_raw_data(expression: Expression) -> bool:
    """True if the expression contains a series or the time outside of aggregate functions."""
    if isinstance(expression, Call):
        return expression.name not in AGGREGATES and any(map(_has_raw_data, expression.arguments))
    return isinstance(expression, Path | Time) and expression != END_OF_GROUP


class ScopeBinder:
    """Replaces the paths in a query's expressions by series.

    A path with wildcards can match several series. Then its expression becomes several expressions, one for each.
    """

    def __init__(self, query: Query, catalog: Catalog) -> None:
        self.query = query
        self._catalog = catalog
        self.known = {each.path: each for found in catalog.values() for each in found}
        self._left = MAX_MATCHES
        self.sort_keys = self._sort_keys()
        selected = [item.expression for item in query.items if not isinstance(item.expression, Time)]
        self._is_aggregated = any(map(has_aggregate, selected))
        if query.having is not None:
            self._check_having(query.having)
        if not self._is_aggregated and (query.grouping or query.levels or query.tags):
            raise ExpressionRefused("Common queries and aggregated queries are not allowed to appear at the same time")

    def scope(
        self,
        labels: tuple[str, ...],
        outputs: Sequence[Expression | None],
        choices: Callable[[Path], Sequence[Expression]],
        compared: Callable[[Path], Sequence[Expression]],
    ) -> Scope:
        """A scope with these outputs. `choices` returns the series that a path matches, `compared` those in WHERE."""
        query = self.query
        where = None if query.where is None else _all(self.expanded(query.where, compared))
        having = (
            None if query.having is None else _all(self.expanded(query.having, lambda path: choices(path) or [NULL]))
        )
        keys = [self._only(key, choices, "order by") for key in self.sort_keys]
        grouping = self._grouping(choices)
        results = [each for each in (*outputs, having, *keys) if each is not None]
        needed = [each for each in (*results, where, control_of(grouping)) if each is not None]
        kinds, series = self.kinds_of(needed)
        aggregates: tuple[Call, ...] = ()
        if self._is_aggregated:
            aggregates = _aggregates(results, kinds)
        elif any(map(has_aggregate, results)):
            raise ExpressionRefused("Raw data and aggregation hybrid query is not supported.")
        for clause, condition in (("WHERE", where), ("HAVING", having)):
            kind = None if condition is None else kind_of(condition, kinds)
            if kind not in (DataType.BOOLEAN, None):
                raise ExpressionRefused(
                    f"The output type of the expression in {clause} clause should be BOOLEAN, "
                    f"actual data type: {kind.name}."
                )
        return Scope(labels, series, kinds, tuple(outputs), where, grouping, aggregates, having, tuple(keys))

    def _check_having(self, having: Expression) -> None:
        if not has_aggregate(having):
            raise ExpressionRefused("Expression of HAVING clause must to be an Aggregation")
        if _has_raw_data(having):
            raise ExpressionRefused("Raw data and aggregation result hybrid calculation is not supported.")
        # With GROUP BY LEVEL, all paths name measurements only, so that they mean the same groups of series.
        paths = paths_in(having, *[item.expression for item in self.query.items])
        if self.query.levels and any(len(nodes_of(path)) > 1 for path in paths):
            raise ExpressionRefused(
                "When Having used with GroupByLevel: the suffix paths can only be measurement or one-level wildcard"
            )

    def kinds_of(self, expressions: Iterable[Expression]) -> tuple[dict[Expression, SqlType], tuple[KnownSeries, ...]]:
        """The types of all paths in some expressions, and their series."""
        kinds: dict[Expression, SqlType] = {}
        series: dict[str, KnownSeries] = {}
        known = self.known
        for expression in expressions:
            for part in parts_of(expression):
                if isinstance(part, Path) and part != END_OF_GROUP:
                    series[part.path] = known[part.path]
                    kinds[part] = known[part.path].schema.logical_type or known[part.path].data_type
                elif isinstance(part, MergedSeries):
                    series |= {path: known[path] for path in part.paths}
                    found = [known[path].schema.logical_type or known[path].data_type for path in part.paths]
                    kinds |= zip(map(Path, part.paths), found, strict=True)
                    # A function that only takes numbers must refuse the group for any other series in it.
                    kinds[part] = next((kind for kind in found if kind not in NUMBERS), found[0])
        kinds[END_OF_GROUP] = DataType.INT64
        return kinds, tuple(series.values())

    def _sort_keys(self) -> list[Expression]:
        """The expressions of ORDER BY. With ALIGN BY DEVICE, a name without series can be the alias of a column."""
        query = self.query
        keys = [key.by for key in query.order if not isinstance(key.by, SortBy)]
        if not query.by_device:
            return keys
        named: dict[Expression, Expression] = {
            Path(node_of(item.alias)): item.expression for item in query.items if item.alias is not None
        }
        return [key if any(map(self.matches, paths_in(key))) else named.get(key, key) for key in keys]

    def _grouping(self, choices: Callable[[Path], Sequence[Expression]]) -> Grouping | None:
        grouping = self.query.grouping
        control = control_of(grouping)
        if grouping is None or control is None or isinstance(grouping, TimeGroups | SessionGroups):
            return grouping
        if has_aggregate(control):
            raise ExpressionRefused("Aggregation expression shouldn't exist in group by clause")
        return replace(grouping, control=self._only(control, choices, "group by") or NULL)

    def _only(
        self, expression: Expression, choices: Callable[[Path], Sequence[Expression]], clause: str
    ) -> Expression | None:
        """The one expression that `expression` stands for. None if a device lacks its series."""
        found = self.expanded(expression, choices)
        if len(found) == 1 or (not found and self.query.by_device):
            return found[0] if found else None
        problem = "shouldn't refer to more than one timeseries." if found else "doesn't exist."
        (full,) = combinations(expression, lambda path: [Path(patterns_below(path.path, self.query.prefixes)[0])], 1)
        raise ExpressionRefused(f"{text_of(full)} in {clause} clause {problem}")

    def expanded(self, expression: Expression, choices: Callable[[Path], Sequence[Expression]]) -> list[Expression]:
        """The expressions that one expression with wildcards stands for."""
        if isinstance(expression, Call) and expression.name == "count_time":
            return self._times(expression, choices)
        try:
            found = combinations(expression, choices, self._left)
        except OverflowError:
            raise ExpressionRefused(
                f"{text_of(expression)[:200]} means more than {MAX_MATCHES} columns: select fewer series at once"
            ) from None
        return [without_nulls(each) for each in found]

    def _times(self, call: Call, choices: Callable[[Path], Sequence[Expression]]) -> list[Expression]:
        """`count_time(*)` counts the different times of all series."""
        if call.arguments != (Path("*"),):
            raise ExpressionRefused("The parameter of count_time aggregation can only be '*'.")
        if any(item.expression not in (call, END_OF_GROUP) for item in self.query.items):
            raise ExpressionRefused(
                "Count_time aggregation can only exist alone, and cannot used with other queries or aggregations."
            )
        paths = [part.path for each in choices(Path("*")) for part in [each] if isinstance(part, Path)]
        return [replace(call, arguments=(MergedSeries(tuple(paths), "*"),))] if paths else []

    def series(self, path: Path) -> list[Expression]:
        """The series that a path matches."""
        return [Path(series.path, series.named_as(path.path)) for series in self.matches(path.path)]

    def compared(self, path: Path) -> list[Expression]:
        """As `series`, but a path without series is null, so that its comparison is never true."""
        return self.series(path) or [NULL]

    def levels(self, path: Path) -> list[Expression]:
        """GROUP BY LEVEL: groups of series whose names are equal at the given levels."""
        groups: dict[str, list[str]] = {}
        last = nodes_of(path.path)[-1]
        for series in self.matches(path.path):
            nodes = nodes_of(series.path)
            kept = [node if at in (0, *self.query.levels) else "*" for at, node in enumerate(nodes[:-1])]
            name = ".".join([*kept, "*" if "*" in last else last])
            groups.setdefault(name, []).append(series.path)
        return [MergedSeries(tuple(paths), current_path_text(name)) for name, paths in groups.items()]

    def matches(self, path: str) -> list[KnownSeries]:
        """The series that a path matches below the paths of FROM."""
        found = [series for each in patterns_below(path, self.query.prefixes) for series in self._catalog[each]]
        self._left -= 0 if len(found) <= 1 else 1
        return found

    def cut(self, outputs: list[tuple[str, Expression]]) -> list[tuple[str, Expression]]:
        """The columns that SLIMIT and SOFFSET leave."""
        query = self.query
        end = None if query.series_limit is None else query.series_offset + query.series_limit
        return outputs[query.series_offset : end]


def _aggregates(results: Sequence[Expression], kinds: dict[Expression, SqlType]) -> tuple[Call, ...]:
    """The aggregate calls in some results. Adds their types to `kinds`. Raises 401 for series outside of such calls."""
    found: dict[Call, None] = {}
    waiting = list(reversed(results))
    while waiting:
        part = waiting.pop()
        if isinstance(part, Call) and part.name in AGGREGATES:
            if any(map(has_aggregate, part.arguments)):
                raise ExpressionRefused("Aggregation results cannot be as input of the aggregation function.")
            merged = merged_in(part)
            if len(merged) > 1 and prod(len(each.paths) for each in merged) > _MOST_COMBINATIONS:
                raise ExpressionRefused(
                    f"{text_of(part)[:200]} combines more than {_MOST_COMBINATIONS} pairs of series: select fewer"
                )
            arguments = part.arguments[:1] if part.name == "count_if" else part.arguments
            of_arguments = [kind_of(each, kinds) for each in arguments]
            of_arguments += [DataType.TEXT] * (len(part.arguments) - len(arguments))
            kinds[part] = kind_of_aggregate(part, of_arguments)
            found[part] = None
        elif isinstance(part, Call):
            waiting += reversed(part.arguments)
        elif isinstance(part, Time) or (isinstance(part, Path | MergedSeries) and part != END_OF_GROUP):
            what = "result hybrid calculation" if all(map(has_aggregate, results)) else "hybrid query"
            raise ExpressionRefused(f"Raw data and aggregation {what} is not supported.")
    return tuple(found)


def control_of(grouping: Grouping | None) -> Expression | None:
    """The expression whose values define the groups. None if times define them."""
    return None if grouping is None or isinstance(grouping, TimeGroups | SessionGroups) else grouping.control


def _all(conditions: Sequence[Expression]) -> Expression:
    """Join the conditions for several series: all must hold."""
    return conditions[0] if len(conditions) == 1 else Call("and", tuple(conditions))


def without_nulls(expression: Expression) -> Expression:
    """Replace the parts of an expression that are null because a series is missing by constants."""
    if not isinstance(expression, Call):
        return expression
    if all(isinstance(each, Path) for each in expression.arguments):
        return expression
    arguments = tuple([without_nulls(each) for each in expression.arguments])
    if NULL in arguments and expression.name not in ("and", "or", "case"):
        if expression.name in ("is null", "is not null"):
            is_null = expression.name == "is null"
            return Constant(is_null, str(is_null).lower())
        return NULL
    return replace(expression, arguments=arguments)


def patterns_below(path: str, prefixes: Sequence[str]) -> list[str]:
    """The patterns that a selected path stands for: the path below each path of FROM."""
    return [path] if is_full(path) else [series_path(prefix, path) for prefix in prefixes]


def is_full(path: str) -> bool:
    """True if a path begins with `root`, so that FROM does not matter."""
    return path.startswith(ROOT + ".")
