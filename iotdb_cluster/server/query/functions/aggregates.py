"""The aggregate functions over groups of rows. Rows arrive batch by batch, and most functions keep none of them.

The time-weighted aggregates only get their result type here. `held_values.py` computes them.
"""

from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from typing import Protocol

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import DECIMALS, NATIVE, Times, Values
from iotdb_cluster.server.query.functions.groups import satisfied
from iotdb_cluster.server.query.functions.numbers import subtract
from iotdb_cluster.server.query.functions.options import ExpressionRefused, check_options, flag
from iotdb_cluster.server.query.functions.partial_aggregates import (
    Function,
    PartialAggregates,
    SeriesAggregates,
    result_type,
)
from iotdb_cluster.server.query.functions.runs import best_places, gathered
from iotdb_cluster.server.query.functions.sql_types import NUMBERS, SqlType, kind_of, stored_as
from iotdb_cluster.server.query.functions.weighted import WEIGHTED, calls_by_series, formula_of
from iotdb_cluster.server.query.functions.windows import Groups
from iotdb_cluster.server.query.rows import Rows, concat_rows, empty_column, scattered
from iotdb_cluster.sql.expressions import Call, Constant, Expression, MergedSeries, Path, Time, text_of
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.types.schema import DataType, LogicalType

_MOMENTS = {
    "stddev": (1, True), "stddev_samp": (1, True), "stddev_pop": (0, True), "variance": (1, False),
    "var_samp": (1, False), "var_pop": (0, False),
}  # fmt: skip
"""The variance functions: their delta degrees of freedom (`ddof` in NumPy), and whether they take the square root."""
_BY_ANOTHER = frozenset({"max_by", "min_by"})
STANDARD = frozenset(Function)
AGGREGATES = STANDARD | {"mode", "count_if", "time_duration", "count_time", *_BY_ANOTHER, *_MOMENTS, *WEIGHTED}
"""The names of all aggregate functions."""
MERGEABLE = STANDARD - {Function.FIRST_VALUE, Function.LAST_VALUE} | {"time_duration", *_MOMENTS}
"""The functions whose result for several series does not depend on the order of the series, and that keep no rows.

`first_value` is not among them: if several series have a point at the same time, the first series must win.
"""

_PICKED = frozenset({"min_value", "max_value", "first_value", "last_value", "extreme", "mode", *_BY_ANOTHER})
_ORDERED: frozenset[SqlType] = NUMBERS | {LogicalType.STRING, LogicalType.DATE, LogicalType.TIMESTAMP}

_NEEDS_NUMBERS = (
    "Aggregate functions [AVG, SUM, EXTREME, STDDEV, STDDEV_POP, STDDEV_SAMP, VARIANCE, VAR_POP, VAR_SAMP] "
    "only support numeric data types [INT32, INT64, FLOAT, DOUBLE]"
)
_NEEDS_ORDER = (
    "Aggregate functions [MIN_VALUE, MAX_VALUE] only support data types "
    "[INT32, INT64, FLOAT, DOUBLE, STRING, DATE, TIMESTAMP]"
)
"""The error messages for wrong argument types. They match Apache IoTDB's, which users and their tools know."""


def arguments_of(call: Call) -> Sequence[Expression]:
    """Return the arguments of an aggregate call that are evaluated for each row.

    The second argument of `count_if` is left out, because it is a rule such as `keep >= 3`. `count_time` gets the time
    instead of its argument.
    """
    if call.name == "count_time":
        return (Time(),)
    return call.arguments[:1] if call.name == "count_if" else call.arguments


def kind_of_aggregate(call: Call, known: Mapping[Expression, SqlType], rules: Rules) -> SqlType:
    """Return the type of an aggregate's result.

    Raises an SQL error (401) for arguments that the function does not accept.
    """
    name = call.name
    wanted = 2 if name in _BY_ANOTHER or name == "count_if" else 1
    if len(call.arguments) != wanted:
        raise ExpressionRefused(f"{text_of(call)}: {len(call.arguments)} arguments, expected {wanted}")
    if name in WEIGHTED:
        for single in calls_by_series(call):
            formula_of(single, known, rules)
        return DataType.DOUBLE
    check_options(call, ("ignoreNull",) if name == "count_if" else ())
    if call.options:
        flag(call, "ignoreNull")
    kinds = [DataType.DOUBLE if (found := kind_of(each, known)) is None else found for each in arguments_of(call)]
    kind = kinds[0]
    is_number = (stored_as(kind) if rules.orders_all_types else kind) in NUMBERS
    if name in ("sum", "avg", "extreme", *_MOMENTS) and not is_number:
        raise ExpressionRefused(f"{_NEEDS_NUMBERS}: {text_of(call)} has {kind.name} values")
    if name in ("min_value", "max_value") and kind not in _ORDERED and not rules.orders_all_types:
        raise ExpressionRefused(f"{_NEEDS_ORDER}: {text_of(call)} has {kind.name} values")
    if name in _BY_ANOTHER and kinds[1] not in _ORDERED:
        raise ExpressionRefused(f"Unsupported data type in MaxBy/MinBy: {kinds[1].name}")
    if name == "count_if" and kind is not DataType.BOOLEAN:
        raise ExpressionRefused(f"{text_of(call)}: {call.written} needs a condition")
    if name in _PICKED:
        _check_merged_types(call, known)
        return kind
    if name in _MOMENTS:
        return DataType.DOUBLE
    return result_type(Function(name), stored_as(kind)) if name in STANDARD else DataType.INT64


def _check_merged_types(call: Call, known: Mapping[Expression, SqlType]) -> None:
    """Refuse a call, such as `max_value` with GROUP BY LEVEL, that merges series of incompatible types.

    The result of the call is a value of any of its series, so one type must hold the values of all.
    """
    argument = call.arguments[0]
    if isinstance(argument, MergedSeries):
        types = {stored_as(known[Path(path)]) for path in argument.paths}
        if len(types) > 1 and not NUMBERS.issuperset(types):
            names = " and ".join(sorted(each.name for each in types))
            raise ExpressionRefused(
                f"{text_of(call)[:200]} merges series of the types {names}: select series of one type, or only numbers"
            )


def prefers_nan(name: str, data_type: DataType) -> bool:
    """Tell whether a function picks NaN over any number, because partial aggregates treat NaN as the greatest value.

    That is so for `max_value` and `extreme` of FLOAT or DOUBLE values.
    """
    return data_type in DECIMALS and name in (Function.MAX_VALUE, Function.EXTREME)


def must_be_exact(function: Function, data_type: DataType, rules: Rules) -> bool:
    """Tell whether a sum or mean of integers must be refused if DOUBLE may have rounded it (see `check_exact`)."""
    is_whole = data_type in (DataType.INT32, DataType.INT64)
    may_not_round = function is Function.SUM or (function is Function.AVG and not rules.rounds_means)
    return is_whole and may_not_round and not rules.rounds_integers


def functions_for(function: Function, data_type: DataType, *, is_exact: bool) -> frozenset[Function]:
    """Return the function together with any other functions that `check_exact` needs to check its result."""
    is_large = is_exact and data_type is DataType.INT64
    return frozenset({function, Function.MIN_VALUE, Function.MAX_VALUE} if is_large else {function})


def check_exact(found: SeriesAggregates, function: Function, argument: str) -> None:
    """Refuse a sum or mean in which DOUBLE may have rounded an integer."""
    if found.together.may_round(function, found.number):
        raise ExpressionRefused(
            f"{function}({argument[:200]}): the result is DOUBLE, which may round values and sums beyond 2^53. "
            "Write CAST(... AS DOUBLE) around the argument to accept that"
        )


def prefer_numbers(column: Column, of_numbers: Column) -> Column:
    """Return `of_numbers`, the results that ignore NaN, for groups that have a number, and `column` for the rest."""
    if of_numbers.valid is None:
        return of_numbers
    return Column(np.where(of_numbers.valid, of_numbers.values, column.values), column.valid)


class Accumulator(Protocol):
    """An object that computes one aggregate for each group of rows, such as a time window, from batches of rows.

    The batches of one series arrive in order of time, but several series may follow each other.
    """

    size_bytes: int
    """The size of the rows that the accumulator keeps in memory."""

    def add(self, rows: Rows, source: Hashable) -> None:
        """Add a batch. Its columns are the arguments. `source` tells the series of GROUP BY LEVEL apart."""

    def result(self) -> Column:
        """Return the result of each group. Without values, counts are 0 and other results are null.

        A sum without values is 0 instead if the rules say `empty_sum_is_zero`.
        """


def accumulator(
    call: Call,
    types: Sequence[DataType],
    groups: Groups,
    rules: Rules,
    times: Times | None = None,
    count_strings: Callable[[int], None] | None = None,
) -> Accumulator:
    """Create the accumulator for a call whose arguments have the given types.

    If `times` is given, the groups and the added rows use row positions in place of timestamps, and `times` has the
    real timestamps. `count_strings` is told by how many bytes the strings of the results grow, because the
    accumulator's `size_bytes` does not include them.
    """
    if call.name in _MOMENTS:
        return _Moments(call, groups)
    if call.name in _BY_ANOTHER:
        return _PickedBy(call, types, groups, rules)
    if call.name in ("mode", "count_if"):
        return _Collected(call, types, groups)
    return _Standard(call, types[0], groups, rules, times, count_strings)


class _Standard:
    size_bytes = 0

    def __init__(
        self,
        call: Call,
        data_type: DataType,
        groups: Groups,
        rules: Rules,
        times: Times | None,
        count_strings: Callable[[int], None] | None,
    ) -> None:
        self._times = times
        self._is_duration = call.name == "time_duration"
        self._function = Function(call.name) if call.name in STANDARD else Function.COUNT
        self._rules = rules
        self._exact = text_of(call.arguments[0]) if must_be_exact(self._function, data_type, rules) else None
        functions = functions_for(self._function, data_type, is_exact=self._exact is not None)
        self._all = PartialAggregates(data_type, groups, functions, count_strings=count_strings)
        skips = prefers_nan(call.name, data_type) and not rules.nan_is_greatest
        self._numbers = PartialAggregates(data_type, groups, functions) if skips else None

    def add(self, rows: Rows, source: Hashable) -> None:
        points = rows.columns[0].present(rows.times)
        self._all.add(points.times, points.values)
        if self._numbers is not None:
            points = points.where(~np.isnan(points.values))
            self._numbers.add(points.times, points.values)

    def result(self) -> Column:
        found = self._all
        if self._times is not None and len(self._times):
            found.min_time, found.max_time = self._times[found.min_time], self._times[found.max_time]
        if self._is_duration:
            return Column(found.max_time - found.min_time, found.count > 0)
        if self._exact is not None:
            check_exact(SeriesAggregates(found), self._function, self._exact)
        column = SeriesAggregates(found).result(self._function, self._rules.empty_sum_is_zero)
        if self._numbers is None:
            return column
        return prefer_numbers(column, SeriesAggregates(self._numbers).result(self._function))


class _Moments:
    """The accumulator for variance and standard deviation.

    Batches are merged as Apache IoTDB merges them, so that the last digits agree.
    """

    size_bytes = 0

    def __init__(self, call: Call, groups: Groups) -> None:
        self._ddof, self._is_root = _MOMENTS[call.name]
        self._groups = groups
        self._counts, self._means, self._squares = np.zeros((3, groups.count))
        self._origins = np.zeros(groups.count, np.int64)
        """The offset that is subtracted from each group's values.

        Large integers are taken relative to the first one of their group, because DOUBLE cannot tell them apart.
        """

    def add(self, rows: Rows, source: Hashable) -> None:
        points = rows.columns[0].present(rows.times)
        numbers, begins, ends = self._groups.runs(points.times)
        for some, places, runs, counts in gathered(begins, ends):
            at = numbers[some]
            values, known = points.values[places], self._counts[at]
            if values.dtype == np.int64:
                first = runs.reduced("first", values)
                is_new = (known == 0) & (np.abs(first.astype(np.float64)) > 2.0**32)
                self._origins[at[is_new]] = first[is_new]
                values = subtract(values, self._origins[at].repeat(counts))
            with np.errstate(over="ignore", invalid="ignore"):  # infinity and NaN are valid results
                means = runs.reduced("sum", values) / counts
                deviations = values - (means if len(means) == 1 else means.repeat(counts))
                squares = runs.reduced("sum", np.square(deviations, out=deviations))
                total, delta = known + counts, np.where(known > 0, means - self._means[at], 0)
                self._squares[at] += squares + delta * delta * counts * known / total
                self._means[at] = (counts * means + known * self._means[at]) / total
            self._counts[at] = total

    def result(self) -> Column:
        valid = self._counts > self._ddof
        variances = self._squares / np.where(valid, self._counts - self._ddof, 1)
        return Column(np.sqrt(variances) if self._is_root else variances, valid)


class _PickedBy:
    """The accumulator for `max_by` and `min_by`.

    The result is the first argument in the first row where the second argument is greatest or smallest.
    """

    def __init__(self, call: Call, types: Sequence[DataType], groups: Groups, rules: Rules) -> None:
        greatest = "greatest" if rules.nan_is_greatest else "greatest number"
        self._partial = greatest if call.name == "max_by" else "least"
        self._types = (*types, DataType.INT64)
        self._groups = groups
        self._best: list[Rows] = []
        """For each batch, the row of each group that has the greatest or smallest second argument.

        The last column is the number of the group.
        """
        self.size_bytes = 0

    def add(self, rows: Rows, source: Hashable) -> None:
        valid = rows.columns[1].valid
        rows = rows if valid is None else rows.where(valid)
        at, begins, ends = self._groups.runs(rows.times)
        best = rows.take(best_places(self._partial, rows.columns[1].values, begins, ends))
        self._best.append(Rows(best.times, (*best.columns, Column(at))))
        self.size_bytes += self._best[-1].size_bytes

    def result(self) -> Column:
        rows = concat_rows(self._best, self._types)
        picked, judged, group = rows.take(np.lexsort((rows.times, rows.columns[2].values))).columns
        at, begins, counts = np.unique(group.values, return_index=True, return_counts=True)
        picked = picked.where(best_places(self._partial, judged.values, begins, begins + counts))
        return scattered(picked, at, self._groups.count, self._types[0])


class _Collected:
    """The accumulator for `mode` and `count_if`. It keeps its rows, because it needs all values of a group at once."""

    def __init__(self, call: Call, types: Sequence[DataType], groups: Groups) -> None:
        self._call = call
        self._types = types
        self._groups = groups
        self._of_source: dict[Hashable, list[Rows]] = {}
        self.size_bytes = 0

    def add(self, rows: Rows, source: Hashable) -> None:
        (column,) = rows.columns
        if column.valid is not None and not flag(self._call, "ignoreNull", default=True):
            rows = Rows(rows.times, (Column(column.values & column.valid),))
        elif column.valid is not None:
            rows = rows.where(column.valid)
        self._of_source.setdefault(source, []).append(rows)
        self.size_bytes += 2 * rows.size_bytes  # `result` makes a copy.

    def result(self) -> Column:
        sources = [concat_rows(parts, self._types) for parts in self._of_source.values()]
        if self._call.name == "count_if":
            counts = np.zeros(self._groups.count, NATIVE[DataType.INT64])
            for rows in sources:  # A run ends with its series.
                for numbers, truths, lengths in self._values_of(rows):
                    counts[numbers] += self._run_counts(truths, lengths)
            return Column(counts)
        rows = concat_rows(sources, self._types)
        rows = rows.take(rows.times.argsort(kind="stable")) if len(sources) > 1 else rows
        column = empty_column(self._groups.count, self._types[0])
        assert column.valid is not None, "an empty column has a mask"
        for numbers, values, lengths in self._values_of(rows):
            column.values[numbers] = values[_most_frequent(values, lengths)]
            column.valid[numbers] = True
        return column

    def _values_of(self, rows: Rows) -> Iterator[tuple[Positions, Values, Positions]]:
        """Yield the non-empty groups in batches: their numbers, their concatenated values, and their lengths."""
        numbers, begins, ends = self._groups.runs(rows.times)
        for some, places, _, lengths in gathered(begins, ends):
            yield numbers[some], rows.columns[0].values[places], lengths

    def _run_counts(self, truths: Values, lengths: Positions) -> Positions:
        """Compute `count_if`: count, for each group, the stretches of consecutive rows in which the condition is true.

        A stretch counts only if its length meets the call's rule, such as `keep >= 3`. `truths` has the groups one
        after the other, and `lengths` has their sizes.
        """
        keep = self._call.arguments[1]
        ends = lengths.cumsum()
        is_first = np.append(True, truths[1:] != truths[:-1])
        is_first[ends[:-1]] = True
        (begins,) = is_first.nonzero()
        rule = str(keep.value) if isinstance(keep, Constant) else ""
        counted = begins[truths[begins] & satisfied(rule, np.diff(begins, append=len(truths)))]
        counted_until: NDArray[np.int64] = counted.searchsorted(ends)
        return np.diff(counted_until, prepend=0)


def _most_frequent(values: Values, lengths: Positions) -> Positions:
    """Return the first position of a most frequent value in each group.

    `values` has the groups one after the other, and `lengths` has their sizes.
    """
    if values.dtype.kind == "f":
        # Arrow compares the bits, but both zeros are one value, and so are all NaN.
        values = np.where(np.isnan(values), np.nan, values + 0.0)
    pairs = _codes_of(_codes_of(values) + np.arange(len(lengths)).repeat(lengths) * len(values))
    ends = lengths.cumsum()
    return best_places("greatest", np.bincount(pairs)[pairs], ends - lengths, ends)


def _codes_of(values: Values) -> Positions:
    """Return an integer code for each value. Equal values get the same code, and all codes are below `len(values)`."""
    array = pa.array(values, pa.large_binary() if values.dtype.hasobject else None)
    codes: Positions = pc.dictionary_encode(array).indices.to_numpy()
    return codes
