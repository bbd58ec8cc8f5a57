"""Replaces the paths in the expressions of a query by series, checks their types, and makes scopes of them."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import cache
from math import prod

from iotdb_cluster.server.query.context import QueryTooLarge
from iotdb_cluster.server.query.functions.aggregates import AGGREGATES, kind_of_aggregate
from iotdb_cluster.server.query.functions.constants import COMPARING, with_typed_constants
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.functions.sql_types import NUMBERS, SqlType, kind_of
from iotdb_cluster.server.query.functions.weighted import TOTALLED, with_series
from iotdb_cluster.server.query.plan.device_warnings import (
    is_of_several_devices,
    warning_of_condition,
    warning_of_pairs,
)
from iotdb_cluster.server.query.plan.scopes import Scope
from iotdb_cluster.server.query.selection import Catalog, KnownSeries
from iotdb_cluster.sql.expressions import (
    END_OF_GROUP,
    NULL,
    Call,
    Constant,
    Expression,
    MergedSeries,
    Path,
    combinations,
    every_path,
    merged_in,
    parts_of,
    paths_in,
    text_of,
)
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.sql.tree import ConditionGroups, Query
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.mixed_numbers import common_type
from iotdb_cluster.types.paths import ROOT, node_of, nodes_of, series_path, split_series
from iotdb_cluster.types.patterns import is_wildcard
from iotdb_cluster.types.schema import DataType

MAX_MATCHES = 250_000
"""The maximum number of matches between a statement's paths and series, including repeats.

Binding so many takes a few seconds.
"""

_MOST_COMBINATIONS = 1000
"""The maximum number of series pairs in a function such as `max_by(a, b)`.

GROUP BY LEVEL reads the rows once for each pair.
"""

_CALL_BYTES = 1_000
_CHARACTER_BYTES = 8
"""The memory of an expression that a wildcard repeats: for each operator or scalar function, and for each character of
its text, which becomes the name of a column. The first response has each name several times, and is copied."""

Choices = Callable[[Path], Sequence[Expression]]
"""A function that returns the series that a path stands for."""


class PathUnmatched(ExpressionRefused):
    """The error of the 2020 dialect for a pattern of a query that matches no series."""

    def __init__(self, pattern: str, rules: Rules) -> None:
        super().__init__(f"{rules.path_text(pattern)} matches no time series")
        self.pattern = pattern


class ScopeBinder:
    """Binds the expressions of a query to series, and builds scopes from them.

    A path with wildcards can match several series. Its expression is then expanded into one expression for each series.
    These repetitions may take `spare_bytes` of memory.
    """

    def __init__(self, query: Query, catalog: Catalog, rules: Rules, spare_bytes: int) -> None:
        self._spare_bytes = spare_bytes
        self.query = query
        self.rules = rules
        self.catalog = catalog
        self._known = {each.path: each for found in catalog.values() for each in found}
        self._made = 0
        """The number of expressions that wildcards have expanded to.

        Products such as `* + *` expand to more expressions than they match series.
        """
        self.warnings: dict[str, None] = {}
        self.sort_keys = self._sort_keys()
        self.is_aggregated = any(has_aggregate(item.expression) for item in query.items)
        if query.having is not None:
            self._check_having(query.having)
        if not self.is_aggregated and (query.grouping or query.levels or query.tags):
            raise ExpressionRefused("Common queries and aggregated queries are not allowed to appear at the same time")

    def scope(
        self, labels: tuple[str, ...], outputs: Sequence[Expression | None], choices: Choices, compared: Choices | None
    ) -> Scope:
        """Build a scope (an independently computed part of the query) with the given selected expressions.

        `compared` returns the series of a path in WHERE, and `choices` returns the series of a path in other clauses.
        Without `compared`, the scope has no condition.
        """
        query, control = self.query, self.query.control
        where = None if compared is None else self._clause("WHERE", query.where, compared)
        having = self._clause("HAVING", query.having, choices)
        keys = [self._only(key, choices, "order by") for key in self.sort_keys]
        if control is not None:
            if has_aggregate(control):
                raise ExpressionRefused("Aggregation expression shouldn't exist in group by clause")
            control = self._only(control, choices, "group by") or NULL
        every = [*outputs, *keys, having, where, control]
        kinds, series = self._kinds_of(filter(None, every))
        *typed, having, where, control = [each and self._typed(each, kinds) for each in every]
        outputs, keys = typed[: len(outputs)], typed[len(outputs) :]
        aggregates = _aggregates(list(filter(None, (*outputs, having, *keys)))) if self.is_aggregated else ()
        if not self.is_aggregated and any(map(has_aggregate, (*keys, having))):
            raise ExpressionRefused("Raw data and aggregation hybrid query is not supported.")
        tested = control if isinstance(query.grouping, ConditionGroups) else None
        for clause, condition in (("WHERE", where), ("HAVING", having), ("GROUP BY CONDITION", tested)):
            _check_boolean(clause, condition, kinds)
        return Scope(self.rules, labels, series, kinds, tuple(outputs), aggregates, where, control, having, tuple(keys))

    def condition_scope(self, compared: Choices) -> Scope:
        """Build a scope that has only the condition of WHERE, for a single device of GROUP BY LEVEL or TAGS."""
        where = self._clause("WHERE", self.query.where, compared, is_apart=True)
        kinds, series = self._kinds_of(filter(None, [where]))
        where = where and self._typed(where, kinds)
        _check_boolean("WHERE", where, kinds)
        return Scope(self.rules, (), series, kinds, (), where=where)

    # ---- paths

    def matches(self, path: str, *, needed: bool = False) -> list[KnownSeries]:
        """Return the series that a path matches below the paths of FROM.

        If they are `needed` and the rules demand a match, a pattern without series is refused.
        """
        found: list[KnownSeries] = []
        for pattern in patterns_below(path, self.query.prefixes):
            if needed and self.rules.needs_match and not self.catalog[pattern]:
                raise PathUnmatched(pattern, self.rules)
            found += self.catalog[pattern]
        return found

    def series(self, path: Path) -> list[Expression]:
        """Return the series that a path matches, as expressions."""
        return [Path(series.path, self.shown(series, path.path)) for series in self.matches(path.path, needed=True)]

    def shown(self, series: KnownSeries, pattern: str) -> str:
        """Return the path of a series as it appears in column names."""
        return series.named_as(pattern) if self.rules.shows_aliases else series.path

    def levels(self, path: Path) -> list[Expression]:
        """Group the series of a path for GROUP BY LEVEL. The paths in a group are equal at the query's levels."""
        groups: dict[str, dict[str, None]] = {}
        last = nodes_of(path.path)[-1]
        for series in self.matches(path.path, needed=True):
            name = "*" if "*" in last else split_series(self.shown(series, path.path))[1]
            groups.setdefault(self._level_name(series.path, name), {})[series.path] = None
        return [MergedSeries(tuple(paths), self.rules.path_text(name)) for name, paths in groups.items()]

    def _level_name(self, path: str, measurement: str) -> str:
        kept = [node if at in (0, *self.query.levels) else "*" for at, node in enumerate(nodes_of(path)[:-1])]
        return ".".join([*kept, measurement])

    def stand_ins(self, path: Path) -> list[Expression]:
        """Return the series that a name without any match would stand for, to label its columns of nulls."""
        query, name = self.query, nodes_of(path.path)[-1]
        if is_wildcard(name):
            return []
        if query.tags:
            return [MergedSeries((), self.rules.path_text(path.path))]
        patterns = patterns_below(path.path, query.prefixes)
        if query.levels:
            groups = dict.fromkeys(self._level_name(pattern, name) for pattern in patterns)
            return [MergedSeries((), self.rules.path_text(group)) for group in groups]
        return list(map(Path, patterns[:1] if query.by_device else patterns))

    # ---- expressions

    def expanded(self, expression: Expression, choices: Choices) -> list[Expression]:
        """Expand an expression with wildcards into the expressions that it stands for."""
        if isinstance(expression, Call) and expression.name == "count_time":
            found = self._times(expression, choices)
            self._check_alone(expression)
            return found
        if isinstance(expression, Call) and self._is_total(expression):
            groups = choices(Path(paths_in(expression)[0]))
            self._charge_repeats(expression, len(groups))
            return [_without_nulls(with_series(expression, group)) for group in groups]
        bound, most = self._with_times(expression, choices), 2 * MAX_MATCHES - self._made
        if isinstance(bound, Call):
            choices = cache(choices)
            paths = [part for part in parts_of(bound) if isinstance(part, Path) and part != END_OF_GROUP]
            # A path without series makes the product 0, but the other arguments are expanded nevertheless.
            if (count := prod(len(choices(path)) or 1 for path in paths)) <= most:
                self._charge_repeats(bound, count)
        try:
            found = combinations(bound, choices, most)
        except OverflowError:
            raise ExpressionRefused(
                f"{text_of(expression)[:200]} means more than {MAX_MATCHES} columns: select fewer series at once"
            ) from None
        self._made += len(found)
        return [_without_nulls(each) for each in found]

    def _charge_repeats(self, expression: Expression, count: int) -> None:
        """Count the memory of `count` expansions of an expression. Raises `QueryTooLarge` if they do not fit."""
        if count <= 1:
            return
        text = text_of(expression)
        calls = sum(isinstance(part, Call) and part.name not in AGGREGATES for part in parts_of(expression))
        size_bytes = (count - 1) * (_CALL_BYTES * calls + _CHARACTER_BYTES * len(text))
        self._spare_bytes -= size_bytes
        if self._spare_bytes < 0:
            raise QueryTooLarge(
                f"{text[:200]} stands for {count:,} expressions, which need {size_bytes / MIB:,.1f} MB, more than "
                "query_memory_limit_mb leaves: select fewer series at once, or add ALIGN BY DEVICE"
            )

    def _is_total(self, call: Call) -> bool:
        """Tell whether GROUP BY LEVEL adds up a time-weighted call, in which a repeated path means one series."""
        return bool(self.query.levels) and call.name in TOTALLED and len(paths_in(call)) == 1

    def _clause(
        self, clause: str, condition: Expression | None, choices: Choices, *, is_apart: bool = False
    ) -> Expression | None:
        if condition is None:
            return None

        def noted(path: Path) -> Sequence[Expression]:
            found = choices(path)
            if is_of_several_devices(found):
                self.warnings[warning_of_condition(path, clause, self.query, self.rules, is_apart=is_apart)] = None
            return found

        return self._condition(self._with_times(condition, choices), noted)

    def warn_of_pairs(self) -> None:
        """Add a warning for each selected aggregate that combines series of different devices only due to wildcards."""
        parts = [part for item in self.query.items for part in parts_of(item.expression)]
        for call in [part for part in parts if isinstance(part, Call) and part.name in AGGREGATES]:
            paths = every_path(call)
            if len(paths) < 2 or self._is_total(call):
                continue
            wide = [path for path in paths if is_of_several_devices(self.series(Path(path)))]
            # Within one group of GROUP BY LEVEL, a repeated path means the same series each time.
            is_one_group = self.query.levels and len(set(wide)) == 1 and len(self.levels(Path(wide[0]))) == 1
            if len(wide) > 1 and not is_one_group:
                self.warnings[warning_of_pairs(call, self.query, self.rules)] = None

    def _condition(self, condition: Expression, choices: Choices, *, negated: bool = False) -> Expression:
        """Expand the wildcards in a condition.

        A comparison must hold for all series that its paths match, and a path without series is null.
        """
        match condition:
            case Call("not", (term,)):
                return self._condition(term, choices, negated=not negated)
            case Call("and" | "or" as name, terms):
                name = "and" if (name == "and") != negated else "or"
                return Call(name, tuple([self._condition(term, choices, negated=negated) for term in terms]))
            case Call("between", (Path() as path, low, high)) if negated and self.rules.matches_below:
                return self._condition(Call("or", (Call("<", (path, low)), Call(">", (path, high)))), choices)
        found = list(dict.fromkeys(self.expanded(condition, lambda path: choices(path) or [NULL]))) or [NULL]
        found = [Call("not", (each,)) for each in found] if negated else found
        return found[0] if len(found) == 1 else Call("and", tuple(found))

    def _only(self, expression: Expression, choices: Choices, clause: str) -> Expression | None:
        """Return the single expression that `expression` expands to, or None if a device lacks its series."""
        found = self.expanded(expression, choices)
        if len(found) == 1 or (not found and (self.query.by_device or self.query.keeps_missing)):
            return found[0] if found else None
        problem = "shouldn't refer to more than one timeseries." if found else "doesn't exist."
        (full,) = combinations(expression, lambda path: [Path(patterns_below(path.path, self.query.prefixes)[0])], 1)
        raise ExpressionRefused(f"{text_of(full)} in {clause} clause {problem}")

    def _check_alone(self, call: Call) -> None:
        if any(item.expression not in (call, END_OF_GROUP) for item in self.query.items):
            raise ExpressionRefused(
                "Count_time aggregation can only exist alone, and cannot used with other queries or aggregations."
            )

    def _with_times(self, expression: Expression, choices: Choices) -> Expression:
        """Bind each `count_time(*)` inside an expression to its series.

        Unlike other wildcards, its `*` does not expand to an expression for each series.
        """
        if not any(isinstance(part, Call) and part.name == "count_time" for part in parts_of(expression)):
            return expression
        assert isinstance(expression, Call)
        if expression.name != "count_time":
            arguments = [self._with_times(argument, choices) for argument in expression.arguments]
            return replace(expression, arguments=tuple(arguments))
        return expression if merged_in(expression) else next(iter(self._times(expression, choices)), NULL)

    def _times(self, call: Call, choices: Choices) -> list[Expression]:
        """Bind `count_time(*)`, which counts the distinct timestamps of all series."""
        if call.arguments != (Path("*"),):
            raise ExpressionRefused("The parameter of count_time aggregation can only be '*'.")
        if self.query.levels or self.query.tags:
            raise ExpressionRefused(
                "Count_time aggregation function using with group by level or tag is not supported."
            )
        paths = [each.path for each in choices(Path("*")) if isinstance(each, Path)]
        return [replace(call, arguments=(MergedSeries(tuple(paths), "*"),))] if paths else []

    def _sort_keys(self) -> list[Expression]:
        """Return the expressions of ORDER BY. A name that matches no series can be the alias of a column."""
        query = self.query
        named: dict[Expression, Expression] = {
            Path(node_of(item.alias)): item.expression for item in query.items if item.alias is not None
        }
        return [key if any(map(self.matches, paths_in(key))) else named.get(key, key) for key in query.sort_expressions]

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

    # ---- types

    def _kinds_of(self, expressions: Iterable[Expression]) -> tuple[dict[Expression, SqlType], tuple[KnownSeries, ...]]:
        """Return the types of all paths in some expressions, and their series."""
        kinds: dict[Expression, SqlType] = {END_OF_GROUP: DataType.INT64}
        series: dict[str, KnownSeries] = {}
        known = self._known
        for expression in expressions:
            for part in parts_of(expression):
                if isinstance(part, Path) and part.path != END_OF_GROUP.path:
                    series[part.path] = found = known[part.path]
                    kinds[part] = found.schema.logical_type or found.data_type
                elif isinstance(part, MergedSeries):
                    series |= {path: known[path] for path in part.paths}
                    each = [known[path].schema.logical_type or known[path].data_type for path in part.paths]
                    kinds |= zip(map(Path, part.paths), each, strict=True)
                    kinds[part] = _common_kind(each)
        return kinds, tuple(series.values())

    def _typed(self, expression: Expression, kinds: dict[Expression, SqlType]) -> Expression:
        """Return the expression with its constants converted, and add the types of its aggregates to `kinds`."""
        if not isinstance(expression, Call):
            return expression
        call = expression
        if any(isinstance(each, Call) for each in call.arguments):
            if call.name in AGGREGATES and any(map(has_aggregate, call.arguments)):
                raise ExpressionRefused("Aggregation results cannot be as input of the aggregation function.")
            call = replace(call, arguments=tuple([self._typed(each, kinds) for each in call.arguments]))
        if call.name in AGGREGATES:
            kinds[call] = kind_of_aggregate(call, kinds, self.rules)
        return with_typed_constants(call, kinds, self.rules) if call.name in COMPARING else call


def _check_boolean(clause: str, condition: Expression | None, kinds: dict[Expression, SqlType]) -> None:
    kind = None if condition is None else kind_of(condition, kinds)
    if kind not in (DataType.BOOLEAN, None):
        raise ExpressionRefused(
            f"The output type of the expression in {clause} clause should be BOOLEAN, actual data type: {kind.name}."
        )


def _common_kind(kinds: Sequence[SqlType]) -> SqlType:
    """Return the common type of the series that GROUP BY LEVEL or TAGS merges into one argument.

    If they have no common type, return a non-numeric one, so that a function that only takes numbers refuses them.
    """
    common = common_type(kinds)
    return next(kind for kind in kinds if kind not in NUMBERS) if common is None else common


def has_aggregate(expression: Expression | None) -> bool:
    """Tell whether the expression contains an aggregate function."""
    return isinstance(expression, Call) and (
        expression.name in AGGREGATES or any(map(has_aggregate, expression.arguments))
    )


def _has_raw_data(expression: Expression) -> bool:
    """Tell whether the expression contains a series or the time outside of aggregate functions."""
    if isinstance(expression, Call):
        return expression.name not in AGGREGATES and any(map(_has_raw_data, expression.arguments))
    return not isinstance(expression, Constant) and expression != END_OF_GROUP


def _aggregates(results: Sequence[Expression]) -> tuple[Call, ...]:
    """Return the distinct aggregate calls in some expressions.

    Raises an SQL error (401) for series outside of such calls.
    """
    if any(map(_has_raw_data, results)):
        what = "result hybrid calculation" if all(map(has_aggregate, results)) else "hybrid query"
        raise ExpressionRefused(f"Raw data and aggregation {what} is not supported.")
    parts = [part for each in results for part in parts_of(each)]
    return tuple(dict.fromkeys(part for part in parts if isinstance(part, Call) and part.name in AGGREGATES))


def check_combinations(aggregates: Iterable[Call]) -> None:
    for call in aggregates:
        merged = merged_in(call)
        if len(merged) > 1 and prod(len(each.paths) for each in merged) > _MOST_COMBINATIONS:
            raise ExpressionRefused(
                f"{text_of(call)[:200]} combines more than {_MOST_COMBINATIONS} pairs of series: select fewer"
            )


def _without_nulls(expression: Expression) -> Expression:
    """Simplify an expression by turning the parts that are null because of a missing series into constants."""
    if not isinstance(expression, Call) or all(isinstance(each, Path) for each in expression.arguments):
        return expression
    name, arguments = expression.name, tuple([_without_nulls(each) for each in expression.arguments])
    decisive = arguments[:1] if name.removeprefix("not ") in ("in", "between") else arguments
    if NULL in decisive and name not in ("and", "or", "case"):
        if name in ("is null", "is not null"):
            return Constant(name == "is null", str(name == "is null").lower())
        return NULL
    return Call(name, arguments, expression.options, expression.written)


def patterns_below(path: str, prefixes: Sequence[str]) -> list[str]:
    """Return the patterns that a selected path stands for: the path below each path of FROM.

    A full path stands only for itself.
    """
    return [path] if is_full(path) else [series_path(prefix, path) for prefix in prefixes]


def is_full(path: str) -> bool:
    """Tell whether a path begins with `root`, so that FROM does not apply to it."""
    return path.startswith(ROOT + ".")


def check_matches(count: int) -> None:
    """Refuse a statement whose paths match too many series."""
    if count > MAX_MATCHES:
        raise ExpressionRefused(
            f"the statement's paths match series {count} times, at most {MAX_MATCHES} are allowed: select fewer at once"
        )
