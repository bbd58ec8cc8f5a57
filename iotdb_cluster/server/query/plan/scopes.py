"""Scopes: the parts of a SELECT that are computed independently.

A scope is the whole query, one device of ALIGN BY DEVICE, the series with the same tags of GROUP BY TAGS, or one column
of DISABLE ALIGN. Clients repeat their statements, so scopes are cached, together with the plans and layouts that are
derived from them.
"""

from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property, lru_cache
from itertools import product

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.listed_series import MeasurementsByDevice, measurements_of_paths
from iotdb_cluster.server.query.aggregate.aggregate_plan import AggregatePlan, StoredCall
from iotdb_cluster.server.query.aggregate.operators import Feed
from iotdb_cluster.server.query.aggregate.select_last import LastSeries
from iotdb_cluster.server.query.aggregate.weighted import WeightedCall
from iotdb_cluster.server.query.functions.aggregates import AGGREGATES, STANDARD, arguments_of, must_be_exact
from iotdb_cluster.server.query.functions.evaluation import Layout, needs_all_rows
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.server.query.functions.scalars import SCALARS, SPARSE, STEPS
from iotdb_cluster.server.query.functions.sql_types import ARITHMETIC, SqlType, stored_as, stored_type
from iotdb_cluster.server.query.functions.weighted import WEIGHTED, calls_by_series, formula_of
from iotdb_cluster.server.query.operators.evaluate import InCommonType, Output
from iotdb_cluster.server.query.plan.pushdown import push_down
from iotdb_cluster.server.query.predicates import Predicate, tested_positions
from iotdb_cluster.server.query.remote.condition_bytes import MAX_DEPTH
from iotdb_cluster.server.query.rows import DataTypes
from iotdb_cluster.server.query.scan.device_classes import DeviceClasses
from iotdb_cluster.server.query.scan.scan_conditions import ScanCondition, scan_condition
from iotdb_cluster.server.query.scan.series_runs import SeriesRun, runs_of
from iotdb_cluster.server.query.selection import KnownSeries, OutputColumn, Unmatched
from iotdb_cluster.sql.expressions import (
    END_OF_GROUP,
    Call,
    Expression,
    MergedSeries,
    Path,
    depth_of,
    merged_in,
    parts_of,
    paths_in,
    replaced,
    with_paths,
)
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.sql.tree import Query
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.paths import series_path, split_series
from iotdb_cluster.types.schema import DataType

Kinds = Mapping[Expression, SqlType]

_NULL_IF_NULL = ARITHMETIC | {"negative", "abs", "cast"}
"""Some of the functions whose result is null if any argument is null."""

_MAX_PUSHED_DEPTH = MAX_DEPTH - 20
"""The maximum depth of a condition that is pushed down.

Other nodes refuse conditions beyond `MAX_DEPTH`, and time limits and tests for NaN add some levels.
"""


@dataclass(frozen=True, eq=False)
class Scope:
    """An independently computed part of a query, such as one device, with its series and expressions.

    `outputs` are the selected expressions. An output is None if the device lacks one of its series. `labels` are
    constant cells in front of each row, such as the device. `control` is the expression whose values form groups.
    `aggregates` are all aggregate calls in the outputs, HAVING and ORDER BY. `keys` are the expressions of ORDER BY.
    The series of the outputs come first.
    """

    rules: Rules
    labels: tuple[str, ...]
    series: tuple[KnownSeries, ...]
    kinds: Kinds
    outputs: tuple[Expression | None, ...]
    aggregates: tuple[Call, ...] = ()
    where: Expression | None = None
    control: Expression | None = None
    having: Expression | None = None
    keys: tuple[Expression | None, ...] = ()
    converted: frozenset[int] = frozenset()
    """The positions of the outputs whose column has a wider type, because other scopes have other numeric types."""
    devices: tuple[Scope, ...] = ()
    """The scopes of the single devices, if GROUP BY LEVEL or TAGS reads each device by itself.

    Each of them has the condition, and the aggregates to which its device contributes.
    """
    call_numbers: tuple[int, ...] = ()
    """In the scope of such a single device, the position of each aggregate among those of its group."""
    aliases: frozenset[str] = frozenset()
    """The names that the query has written. SELECT LAST shows a series under its alias if the alias is among them."""

    @cached_property
    def device(self) -> str | None:
        """Return the device of an ALIGN BY DEVICE scope. None unless the scope has series of exactly that device."""
        devices = {split_series(series.path)[0] for series in self.series}
        return devices.pop() if tuple(map(self.rules.path_text, devices)) == self.labels else None

    @cached_property
    def columns(self) -> list[ColumnKey]:
        """Return the measurement and the data type of each series, which identify its column in a scan's result."""
        return [(split_series(series.path)[1], series.data_type) for series in self.series]

    @cached_property
    def shape(self) -> Hashable:
        """Return a key that is equal for the scopes of one query that differ only in their device."""
        kinds = [series.schema.logical_type for series in self.series]
        expressions = (*self.outputs, *self.keys, self.where, self.control, self.having)
        relative = [part and with_paths(part, lambda path: split_series(path)[1]) for part in expressions]
        return *self.columns, *kinds, *relative

    def of_device(self, device: str, group: GroupId) -> Scope:
        """Return a copy of this ALIGN BY DEVICE scope for another device with the same measurements."""

        def new_path(path: str) -> str:
            return series_path(device, split_series(path)[1])

        def moved(expression: Expression | None) -> Expression | None:
            return expression and with_paths(expression, new_path)

        return Scope(
            self.rules,
            labels=(self.rules.path_text(device),),
            series=tuple([KnownSeries(replace(one.schema, path=new_path(one.path)), group) for one in self.series]),
            kinds={with_paths(expression, new_path): kind for expression, kind in self.kinds.items()},
            outputs=tuple(map(moved, self.outputs)),
            aggregates=tuple([call for call in map(moved, self.aggregates) if isinstance(call, Call)]),
            where=moved(self.where),
            control=moved(self.control),
            having=moved(self.having),
            keys=tuple(map(moved, self.keys)),
            converted=self.converted,
            call_numbers=self.call_numbers,
        )

    @cached_property
    def numbered_calls(self) -> Mapping[int, Call]:
        """Return the aggregate calls by the positions of their results."""
        return dict(zip(self.call_numbers or range(len(self.aggregates)), self.aggregates, strict=True))

    @cached_property
    def pushed(self) -> tuple[Predicate | None, Expression | None]:
        """Return the part of WHERE that scans can test, and the condition that rows must still meet afterwards.

        The second item is None if scans test all of WHERE.
        """
        if self.where is None or needs_all_rows(self.where) or depth_of(self.where) > _MAX_PUSHED_DEPTH:
            return None, self.where
        columns = {series.path: (place, series.data_type) for place, series in enumerate(self.series)}
        found, is_whole = push_down(self.where, columns, self.rules)
        return found, None if is_whole else self.where

    @cached_property
    def scanned_where(self) -> ScanCondition:
        """Return the part of WHERE that a scan of the scope's device tests."""
        return scan_condition(self.pushed[0], self.series)

    @cached_property
    def feeds(self) -> Sequence[Feed]:
        """Return the arguments of each aggregate call.

        A call on series that GROUP BY LEVEL or TAGS merges appears once for each of these series, or for each
        combination of them if the call has several merged arguments. Only `count_time` always appears once.
        """
        feeds: list[Feed] = []
        for number, call in self.numbered_calls.items():
            merged = merged_in(call) if call.name != "count_time" else []
            for chosen in product(*[map(Path, each.paths) for each in merged]):
                series = dict(zip(merged, chosen, strict=True))
                feeds.append(Feed(number, [replaced(each, series) for each in arguments_of(call)]))
        return feeds

    @cached_property
    def ignores_other_rows(self) -> bool:
        """Tell whether each aggregate call is known to ignore the rows in which its own series have no value."""
        return all(_is_null_without_series(feed.arguments[-1]) for feed in self.feeds)

    @cached_property
    def layout(self) -> Layout:
        """Return the layout of the raw rows, which have a column for each series."""
        carried: Sequence[Expression] = ()
        if needs_all_rows(self.where):
            arguments = [argument for feed in self.feeds for argument in feed.arguments]
            results = (*arguments, self.control) if self.aggregates else (*self.outputs, *self.keys)
            carried = _carried_past(self.where, results)
        return Layout([Path(series.path) for series in self.series], self.kinds, self.rules.nan_is_greatest, carried)

    @cached_property
    def result_layout(self) -> Layout:
        """Return the layout of the rows from which the outputs are computed."""
        if not self.aggregates:
            return self.layout
        carried = _carried_past(self.having, (*self.outputs, *self.keys)) if needs_all_rows(self.having) else ()
        return Layout([*self.aggregates, END_OF_GROUP], self.kinds, self.rules.nan_is_greatest, carried)

    @cached_property
    def result_types(self) -> DataTypes:
        """Return the types of the columns from which the outputs are computed: the aggregates, or else the series."""
        if self.aggregates:
            return (*[stored_as(self.kinds[call]) for call in self.aggregates], DataType.INT64)
        carried = [stored_type(call, self.kinds) for call in self.layout.carried]
        return (*[series.data_type for series in self.series], *carried)

    @cached_property
    def projection(self) -> list[Output]:
        """Return the source of each column: first the labels, then the outputs and the sort keys."""
        places: dict[Expression | None, int] = {name: place for place, name in enumerate(self.result_layout.names)}
        labels = [label.encode("utf-8", "surrogateescape") for label in self.labels]
        # A key that is also an output is converted, too, so that rows are sorted by the numbers that they show.
        converted = {self.outputs[place] for place in self.converted}
        sources = [
            InCommonType(each) if each is not None and each in converted else places.get(each, each)
            for each in (*self.outputs, *self.keys)
        ]
        return [*labels, *sources]

    @cached_property
    def scanned(self) -> int | None:
        """Return n if the result has a row exactly where one of the first n series has a value and WHERE is true.

        Returns None if the plan cannot be sure of that, so that some rows may have to be left out later.
        """
        if self.pushed[1] is not None or self.is_sparse:
            return None
        if self.rules.keeps_empty_rows:
            return len(self.series)
        found = set(filter(None, self.outputs))
        return len(found) if all(isinstance(each, Path) for each in found) and not self.keys else None

    @cached_property
    def is_sparse(self) -> bool:
        """Tell whether an output or a sort key has a function that gives fewer rows than it reads."""
        parts = [part for each in (*self.outputs, *self.keys) if each for part in parts_of(each)]
        return any(isinstance(part, Call) and part.name in SPARSE for part in parts)

    @cached_property
    def needs_all_rows(self) -> bool:
        """Tell whether an output, a sort key or HAVING has a function that needs other rows, such as `diff`."""
        return needs_all_rows(*self.outputs, *self.keys, self.having)

    @cached_property
    def stored(self) -> AggregatePlan | None:
        """Return the plan of the aggregates if they can be computed series by series where the points are stored.

        Returns None otherwise, and also for several series with a condition on values.
        """
        plan = self.pushed_calls
        # A condition on values needs rows. One pass over them serves all series.
        return None if plan is None or (len(plan.wanted) > 1 and tested_positions(self.pushed[0])) else plan

    @cached_property
    def pushed_calls(self) -> AggregatePlan | None:
        """Return the plan of the aggregates if all of them follow from partial aggregates of plain series.

        Returns None otherwise. It also returns None if a part of WHERE cannot be pushed down, or if the scope has
        nested `devices`.
        """
        return None if self.pushed[1] is not None or self.devices else self.plain_calls

    @cached_property
    def plain_calls(self) -> AggregatePlan | None:
        """Return the plan of the aggregates if they follow from partial aggregates of plain series, apart from WHERE.

        Returns None otherwise, and also if a call other than `count` merges series of different types.
        """
        places = {series.path: place for place, series in enumerate(self.series)}
        calls: list[StoredCall] = []
        for call in self.aggregates:
            argument = call.arguments[0]
            if call.name not in STANDARD or not isinstance(argument, Path | MergedSeries):
                return None
            paths = argument.paths if isinstance(argument, MergedSeries) else (argument.path,)
            positions = tuple([places[path] for path in paths])
            if len({self.series[at].data_type for at in positions}) > 1 and call.name != Function.COUNT:
                return None
            function, data_type = Function(call.name), self.series[positions[0]].data_type
            calls.append(StoredCall(function, positions, must_be_exact(function, data_type, self.rules)))
        return AggregatePlan(self.series, calls) if calls else None

    @cached_property
    def weighted(self) -> Mapping[int, Sequence[WeightedCall]]:
        """Return the time-weighted aggregates, by their position among all aggregates.

        Each has a call for each of its series. Only GROUP BY LEVEL and TAGS have several, whose results are added up.
        """
        calls = {place: call for place, call in enumerate(self.aggregates) if call.name in WEIGHTED}
        known = {series.path: series for series in self.series} if calls else {}
        return {
            place: [
                WeightedCall(known[paths_in(single)[0]], formula_of(single, self.kinds, self.rules))
                for single in calls_by_series(call)
            ]
            for place, call in calls.items()
        }

    @cached_property
    def unweighted(self) -> Scope | None:
        """Return the scope without its time-weighted aggregates, or None if that removes all its aggregates."""
        others = tuple([call for call in self.aggregates if call.name not in WEIGHTED])
        if len(others) == len(self.aggregates):
            return self
        return replace(self, aggregates=others) if others else None

    def for_row_groups(self, *, ignores_null: bool) -> Scope:
        """Return the scope whose rows give the groups of GROUP BY VARIATION, and all but the time-weighted aggregates.

        Those read their points by themselves. So their series are left out, unless their rows could begin a group.
        """
        others = () if self.unweighted is None else self.unweighted.aggregates
        series = self.series
        if ignores_null and self.control is not None and _is_null_without_series(self.control):
            merged = [path for call in others for each in merged_in(call) for path in each.paths]
            paths = {*paths_in(self.control, *others), *merged}
            series = tuple([one for one in series if one.path in paths])
        outputs = tuple([Path(one.path) for one in series])
        return replace(self, series=series, aggregates=others, outputs=outputs, keys=(), having=None)

    @cached_property
    def last_series(self) -> LastSeries:
        """Return the series of this part of a query (the scope) as the table that SELECT LAST works with.

        The table has the data group of each series, and the name and the type that the result shows for it.
        """
        return LastSeries.of(runs_of(self.series), self.rules, self.aliases)


def _carried_past(condition: Expression | None, results: Iterable[Expression | None]) -> list[Call]:
    """Return the calls in `results` that are computed before a condition which compares rows with each other.

    These are the calls that the condition tests, and all steps from the previous point. Among the remaining rows,
    `time_difference(s)` would be the time since the previous gap, instead of the gap that the condition has found.
    """
    tested = {(call.name, call.arguments, call.options) for call in _calls_across_rows(condition)}
    calls = dict.fromkeys(call for result in results for call in _calls_across_rows(result))
    return [call for call in calls if call.name in STEPS or (call.name, call.arguments, call.options) in tested]


def _calls_across_rows(expression: Expression | None) -> Iterator[Call]:
    """Yield the calls that need other rows, such as `diff(s)`, except for those inside an aggregate."""
    if isinstance(expression, Call) and expression.name not in AGGREGATES:
        if expression.name in SCALARS and SCALARS[expression.name].is_whole:
            yield expression
        for argument in expression.arguments:
            yield from _calls_across_rows(argument)


def _is_null_without_series(argument: Expression) -> bool:
    """Tell whether an expression has a series, and no functions other than those in `_NULL_IF_NULL`."""
    parts = list(parts_of(argument))
    is_strict = all(part.name in _NULL_IF_NULL for part in parts if isinstance(part, Call))
    return is_strict and any(isinstance(part, Path) for part in parts)


@lru_cache(8)
def joined_scope(scopes: tuple[Scope, ...]) -> Scope:
    """Return one scope that has the series and the aggregates of all the given scopes, and no condition."""
    series = tuple([each for scope in scopes for each in scope.series])
    kinds = {name: kind for scope in scopes for name, kind in scope.kinds.items()}
    return Scope(scopes[0].rules, (), series, kinds, (), tuple([call for each in scopes for call in each.aggregates]))


@value
class BoundQuery:
    """A query that is bound to its series.

    `columns` are the selected columns, which may repeat. Rows have each column of `distinct` once. The first columns
    hold the labels of the scopes, such as device names or tag values. `times` has the simple conditions on time that
    `without_times` has split off from WHERE. The scopes have the rest, which may also limit the time.
    """

    query: Query
    columns: tuple[OutputColumn, ...]
    distinct: tuple[OutputColumn, ...]
    scopes: tuple[Scope, ...]
    times: Predicate | None = None
    runs: Iterable[Sequence[SeriesRun]] | None = None
    """All series of a SELECT LAST of very many series, in batches that can be iterated once.

    If this is set, the scope has only the first series of each pattern.
    """
    classes: DeviceClasses | None = None
    """The classes of similar devices, for a query about many devices.

    If this is set, the scopes have only one sample device of each class.
    """
    warnings: tuple[str, ...] = ()
    """The doubts (see `query/doubts.py`) that the binding has found, such as a condition that mixes devices."""
    unmatched: tuple[Unmatched, ...] = ()
    """The first names and paths of the query that match no series. With `classes`, other devices may have a match."""

    def measurements_by_device(self) -> MeasurementsByDevice:
        """Return the measurements that the query reads in each device, also in those for which a sample stands."""
        of_samples = measurements_of_paths(series.path for scope in self.scopes for series in scope.series)
        members = {} if self.classes is None else self.classes.members
        return {device: names for sample, names in of_samples.items() for device in members.get(sample, (sample,))}

    @property
    def series(self) -> list[KnownSeries]:
        """Return the series of all scopes, without repeats.

        If `runs` or `classes` is set, these are only samples of the series that the query reads.
        """
        return list({series.path: series for scope in self.scopes for series in scope.series}.values())

    def drops_empty_rows(self, scope: Scope) -> bool:
        """Tell whether the rows of a scope must be filtered to drop those in which no output has a value."""
        if scope.aggregates:
            return not scope.rules.keeps_empty_rows and self.query.grouping is None
        return scope.scanned is None and (not scope.rules.keeps_empty_rows or scope.is_sparse)

    def filled_columns(self, scope: Scope) -> dict[int, OutputColumn]:
        """Return the columns of a scope that FILL changes, by their position.

        These include the keys of ORDER BY that are also outputs, so that rows are sorted by the values that they show.
        """
        # If paths need a match, a series that a device lacks is not one whose values are null.
        outputs = enumerate(scope.outputs, len(scope.labels))
        filled = {at: self.distinct[at] for at, output in outputs if output is not None or not scope.rules.needs_match}
        for at, key in enumerate(scope.keys, len(self.distinct)):
            if key is not None and key in scope.outputs:
                filled[at] = self.distinct[len(scope.labels) + scope.outputs.index(key)]
        return filled
