"""All aggregate functions of today's SQL, over groups of rows that are in memory.

`query/functions/partial_aggregates.py` has the functions that can be computed in parts, where the points are stored.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from typing import Any

import numpy as np

from iotdb_cluster.query.functions.groups import Groups, satisfied
from iotdb_cluster.query.functions.partial_aggregates import farthest, result_type
from iotdb_cluster.query.functions.runs import Runs
from iotdb_cluster.query.functions.sql_types import NUMBERS, ExpressionRefused, SqlType, stored_as
from iotdb_cluster.query.rows import empty_column
from iotdb_cluster.sql.expressions import Call, Constant, text_of
from iotdb_cluster.sql.statements import Function
from iotdb_cluster.timeseries.frames import Column, Points
from iotdb_cluster.timeseries.values import Times, array_of
from iotdb_cluster.types.schema import DataType, LogicalType

_MOMENTS = {
    "stddev": (1, True), "stddev_samp": (1, True), "stddev_pop": (0, True), "variance": (1, False),
    "var_samp": (1, False), "var_pop": (0, False),
}  # fmt: skip
"""The delta degrees of freedom (`ddof` in NumPy), and whether the result is the square root."""
MOMENTS = frozenset(_MOMENTS)
_BY_ANOTHER = frozenset({"max_by", "min_by"})
_LOOPS = frozenset({"mode", "count_if", *_BY_ANOTHER, *_MOMENTS})
STANDARD = frozenset(Function)
AGGREGATES = STANDARD | _LOOPS | {"time_duration", "count_time"}
"""The names of all aggregate functions."""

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
"""The messages are those of Apache IoTDB, which users and their tools know."""


def kind_of_aggregate(call: Call, kinds: Sequence[SqlType | None]) -> SqlType:
    """The type of an aggregate's result. Raises 401 for arguments that the function does not accept."""
    name, kind = call.name, DataType.DOUBLE if kinds[0] is None else kinds[0]
    wanted = 2 if name in _BY_ANOTHER or name == "count_if" else 1
    if len(kinds) != wanted:
        raise ExpressionRefused(f"{text_of(call)}: {len(kinds)} arguments, expected {wanted}")
    if name in ("sum", "avg", "extreme", *_MOMENTS) and kind not in NUMBERS:
        raise ExpressionRefused(_NEEDS_NUMBERS)
    compared = kinds[1] if name in _BY_ANOTHER else kind if name in ("min_value", "max_value") else None
    if compared is not None and compared not in _ORDERED and name not in _BY_ANOTHER:
        raise ExpressionRefused(_NEEDS_ORDER)
    if compared is not None and compared not in _ORDERED:
        raise ExpressionRefused(f"Unsupported data type in MaxBy/MinBy: {compared.name}")
    if name == "count_if" and kind is not DataType.BOOLEAN:
        raise ExpressionRefused(f"{text_of(call)}: {call.written} needs a condition")
    if name in _PICKED:
        return kind
    if name in _MOMENTS:
        return DataType.DOUBLE
    return result_type(Function(name), stored_as(kind)) if name in STANDARD else DataType.INT64


def aggregate_groups(call: Call, arguments: Sequence[Column], times: Times, groups: Groups, kind: SqlType) -> Column:
    """Compute an aggregate for each group. In a group without values, counts are 0 and other results are null."""
    if call.name in _BY_ANOTHER:
        return _picked_by(call, arguments, times, groups, stored_as(kind))
    points = arguments[0].present(times)
    begins = np.searchsorted(points.times, groups.first, "left")
    ends = np.maximum(begins, np.searchsorted(points.times, groups.last, "right"))
    counts = ends - begins
    filled = counts > 0
    match call.name:
        case "count":
            return Column(counts.astype(np.int64))
        case "count_time":
            return Column(np.searchsorted(times, groups.last, "right") - np.searchsorted(times, groups.first, "left"))
        case "count_if":
            return _count_runs(call, arguments[0], times, groups)
    if not filled.any():
        return empty_column(len(groups), stored_as(kind))
    if call.name in _LOOPS:
        return _by_loop(call.name, points, begins, ends, stored_as(kind))
    # Empty groups after the last value begin at the array's length. One more value makes that a valid position. Their
    # results are masked.
    longer = Points(np.append(points.times, 0), np.append(points.values, points.values[-1:]))
    return Column(_standard(call.name, longer, begins, ends, counts), None if filled.all() else filled)


def _standard(name: str, points: Points, begins: Any, ends: Any, counts: Any) -> Any:
    times, values = points.times, points.values
    match name:
        case "min_time":
            return times[begins]
        case "max_time":
            return times[ends - 1]
        case "time_duration":
            return times[ends - 1] - times[begins]
        case "sum":
            return Runs(begins, ends).reduced("sum", values)
        case "avg":
            return Runs(begins, ends).reduced("sum", values) / np.maximum(counts, 1)
        case "extreme":
            runs = Runs(begins, ends)
            return farthest(runs.reduced("least", values), runs.reduced("greatest", values))
    partials = {"min_value": "least", "max_value": "greatest", "first_value": "first", "last_value": "last"}
    return Runs(begins, ends).reduced(partials[name], values)


def _by_loop(name: str, points: Points, begins: Any, ends: Any, data_type: DataType) -> Column:
    """Functions without a vectorized form: compute each group by itself."""
    function: Callable[[Any], Any]
    least = 1
    if name == "mode":
        function = _most_frequent
    else:
        ddof, is_root = _MOMENTS[name]
        least = ddof + 1
        moment = np.std if is_root else np.var
        function = lambda values: moment(values.astype(np.float64), ddof=ddof)  # noqa: E731
    column = empty_column(len(begins), data_type)
    assert column.valid is not None, "an empty column has a mask"
    for group, (begin, end) in enumerate(zip(begins.tolist(), ends.tolist(), strict=True)):
        if end - begin >= least:
            column.values[group] = function(points.values[begin:end])
            column.valid[group] = True
    return column


def merged_moments(call: Call, series: Sequence[Points], groups: Groups) -> Column:
    """Variance and deviation over several series, from those of each series.

    Apache IoTDB merges them in the same way, so that the last digits agree.
    """
    ddof, is_root = _MOMENTS[call.name]
    counts, means, squares = np.zeros((3, len(groups)))
    for points in series:
        begins = np.searchsorted(points.times, groups.first, "left")
        ends = np.searchsorted(points.times, groups.last, "right")
        for group in np.flatnonzero(ends > begins).tolist():
            values = points.values[begins[group] : ends[group]].astype(np.float64)
            count, mean = len(values), values.mean()
            total, delta = counts[group] + count, mean - means[group]
            squares[group] += ((values - mean) ** 2).sum() + delta * delta * count * counts[group] / total
            means[group] = (count * mean + counts[group] * means[group]) / total
            counts[group] = total
    valid = counts > ddof
    variances = squares / np.where(valid, counts - ddof, 1)
    return Column(np.sqrt(variances) if is_root else variances, None if valid.all() else valid)


def _most_frequent(values: Any) -> Any:
    return Counter(values.tolist()).most_common(1)[0][0]


def _picked_by(call: Call, arguments: Sequence[Column], times: Times, groups: Groups, data_type: DataType) -> Column:
    """`max_by` and `min_by`: the first argument at the row where the second one is greatest or smallest."""
    picked, judged = arguments
    points = judged.present(times)
    places = np.searchsorted(times, points.times)
    choose = np.argmax if call.name == "max_by" else np.argmin
    column = empty_column(len(groups), data_type)
    assert column.valid is not None, "an empty column has a mask"
    for group, (first, last) in enumerate(zip(groups.first.tolist(), groups.last.tolist(), strict=True)):
        within = points.between(first, last)
        if len(within):
            begin = int(np.searchsorted(points.times, first))
            place = places[begin + int(choose(within.values))]
            if picked.valid is None or picked.valid[place]:
                column.values[group], column.valid[group] = picked.values[place], True
    return column


def _count_runs(call: Call, condition: Column, times: Times, groups: Groups) -> Column:
    """`count_if`: the number of runs in which the condition is true and whose length fulfils the rule `keep`."""
    keep = str(call.arguments[1].value) if isinstance(call.arguments[1], Constant) else ""
    values, at = condition.values, times
    if condition.valid is not None:
        if call.option("ignoreNull", "true").lower() == "false":
            values = values & condition.valid
        else:
            values, at = values[condition.valid], times[condition.valid]
    counts: list[int] = []
    for first, last in zip(groups.first.tolist(), groups.last.tolist(), strict=True):
        inside = values[np.searchsorted(at, first) : np.searchsorted(at, last, "right")]
        edges = np.diff(np.concatenate(([0], inside.astype(np.int8), [0])))
        lengths = np.flatnonzero(edges == -1) - np.flatnonzero(edges == 1)
        counts.append(int(satisfied(keep, lengths).sum()))
    return Column(array_of(counts, DataType.INT64))
