"""Evaluates expressions a column at a time, with Arrow's functions.

SELECT, WHERE, HAVING, ORDER BY and GROUP BY all use it.
"""

import re
from collections.abc import Mapping, Sequence
from functools import cached_property, reduce
from itertools import chain, pairwise
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.columns.frames import Column, Mask, Points
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import NATIVE, TIME, object_array, text_bytes_of
from iotdb_cluster.server.query.functions.cast import ARROW_TYPES, cast
from iotdb_cluster.server.query.functions.options import ExpressionRefused, flag
from iotdb_cluster.server.query.functions.scalars import SCALARS, Array, as_double, as_text, signed
from iotdb_cluster.server.query.functions.series_functions import Results, Series
from iotdb_cluster.server.query.functions.sql_types import ARITHMETIC, NUMBERS, SqlType, kind_of, stored_as, stored_type
from iotdb_cluster.server.query.functions.value_memory import (
    ConstantBudget,
    ValueBudget,
    most_result_bytes,
    string_bytes,
)
from iotdb_cluster.server.query.rows import CELL_BYTES, TEXT_BYTES, Rows, concat_rows, empty_column, scattered
from iotdb_cluster.sql.expressions import COMPARISONS, NULL, Call, Constant, Expression, Time, Value, parts_of, text_of
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.schema import EXACT_IN_DOUBLE, DataType

_OPERATORS = {
    "=": pc.equal, "!=": pc.not_equal, "<": pc.less, "<=": pc.less_equal, ">": pc.greater, ">=": pc.greater_equal,
    "+": pc.add, "-": pc.subtract, "*": pc.multiply, "/": pc.divide, "negative": pc.negate, "abs": pc.abs,
}  # fmt: skip
_SIGNS = ("negative", "abs")

_SPLITS_MAX = 6
"""The maximum number of times that a batch is split to keep the integer results of one expression exact.

If an operator overflows in some rows, these rows are computed separately from the others (docs/sql.md, "Numbers"). Each
split may double the work.
"""


def needs_all_rows(*expressions: Expression | None) -> bool:
    """Tell whether an expression has a function that needs other rows, such as the previous one.

    In that case all rows must be in memory.
    """
    return any(
        isinstance(part, Call) and part.name in SCALARS and SCALARS[part.name].is_whole
        for expression in expressions
        if expression is not None
        for part in parts_of(expression)
    )


@value
class Layout:
    """A description of rows: the expression that each column stands for, the types, and how NaN compares."""

    names: Sequence[Expression]
    kinds: Mapping[Expression, SqlType]
    nan_is_greatest: bool = False
    carried: Sequence[Expression] = ()
    """The calls, such as `diff(s)`, that are computed before a condition leaves out rows.

    Only rows that have passed the condition have columns for them, which follow those of `names`.
    """


def constant_value(expression: Expression) -> Value:
    """Evaluate an expression that contains no series.

    In arithmetic, integers stay integers, except in a division, an overflow or `% 0`. Raises `BatchTooLarge` if the
    expression makes long strings.
    """
    kind_of(expression, {})
    found = Batch(Rows(np.zeros(1, TIME), ()), Layout((), {}), ConstantBudget()).computed(expression)
    known: Value = (found if isinstance(found, pa.Scalar) else found[0]).as_py()
    return known.decode("utf-8", "surrogateescape") if isinstance(known, bytes) else known


class Batch:
    """A batch of rows in which expressions can be evaluated.

    A subexpression that occurs several times is computed once, unless an overflow or `% 0` splits the batch.

    If the rows are those of several devices, no function looks beyond the borders between them.

    All values are charged to `budget` before they are computed, so each method may raise its refusal. An `Evaluator`
    then divides the rows.
    """

    def __init__(self, rows: Rows, layout: Layout, budget: ValueBudget) -> None:
        self.rows = rows
        self.budget = budget
        self.times = rows.times
        self._ends = rows.ends
        self._layout = layout
        self._kinds = layout.kinds
        self._nan_is_greatest = layout.nan_is_greatest
        self._arrays: dict[Expression, Array] = {}
        self._whole_rows: dict[Expression, Mask] = {}
        """A mask of the rows with a whole-number result, for each operator that has such a result in only some rows."""
        self._splits_left = _SPLITS_MAX

    @cached_property
    def _columns(self) -> dict[Expression, Column]:
        return dict(zip(chain(self._layout.names, self._layout.carried), self.rows.columns, strict=False))

    def column(self, expression: Expression, data_type: DataType | None = None) -> Column:
        """Evaluate an expression as a column. If `data_type` is given, numbers and a null constant get that type."""
        kind = kind_of(expression, self._kinds)
        if kind is None:
            return self.nulls(DataType.BOOLEAN if data_type is None else data_type)
        if data_type in NUMBERS and stored_as(kind) in NUMBERS and stored_as(kind) is not data_type:
            column = self.column(expression)
            if kind is DataType.INT64:
                self._refuse_rounded(expression, _array(column, kind))
            self.budget.take(CELL_BYTES * len(self.times))
            return Column(column.values.astype(NATIVE[data_type]), column.valid)
        known = self.given_column(expression)
        if known is not None:
            return known
        found = self.computed(expression)
        if kind is DataType.DOUBLE and pa.types.is_integer(found.type):
            self._refuse_rounded(expression, found)
        for part in parts_of(expression) if self._whole_rows else ():
            if part in self._whole_rows:
                if self._splits_left:
                    return self._split_column(expression, self._whole_rows[part], stored_as(kind))
                self._refuse_large_parts(expression)
                break
        return self._as_column(found, stored_as(kind))

    def given_column(self, expression: Expression) -> Column | None:
        """Return the column of the rows that an expression stands for, or None if it must be computed."""
        return Column(self.times) if isinstance(expression, Time) else self._columns.get(expression)

    def nulls(self, data_type: DataType) -> Column:
        """Return a column without values."""
        self.budget.take(CELL_BYTES * len(self.times))
        return empty_column(len(self.times), data_type)

    def _as_column(self, array: Array, data_type: DataType) -> Column:
        count = len(self.times)
        if data_type is DataType.TEXT:
            self.budget.take(TEXT_BYTES * count + string_bytes(array, count))
        elif isinstance(array, pa.Scalar) or array.null_count or array.type != ARROW_TYPES[data_type]:
            self.budget.take(CELL_BYTES * count)  # Otherwise the column shares the memory of the array.
        return _column(array, data_type, count)

    def _as_array(self, column: Column, expression: Expression) -> Array:
        # The rows may share one long string, of which Arrow makes a copy for each.
        self.budget.require(CELL_BYTES * len(self.times) + text_bytes_of(column.values))
        return _array(column, stored_type(expression, self._kinds))

    def _split_column(self, expression: Expression, is_whole: Mask, data_type: DataType) -> Column:
        """Compute the rows with whole-number results separately from the others, which would turn them into DOUBLE."""
        places = np.flatnonzero(is_whole), np.flatnonzero(~is_whole)
        batches = [_PartialBatch(self, chosen) for chosen in places]
        parts = [Rows(batch.times, (batch.column(expression),)) for batch in batches]
        return concat_rows(parts, (data_type,)).take(np.concatenate(places).argsort()).columns[0]

    def _refuse_large_parts(self, expression: Expression) -> None:
        """Refuse an expression with very large intermediate values, after `_SPLITS_MAX` splits of the batch.

        The rows with integer results can then no longer be separated from the others. So all rows are computed as
        DOUBLE, which is exact only for small numbers.
        """
        parts = [self._arrays[part] for part in parts_of(expression) if part in self._arrays]
        if any(
            (pa.types.is_integer(each.type) or pa.types.is_floating(each.type)) and _is_rounded(each) for each in parts
        ):
            raise ExpressionRefused(
                f"{text_of(expression)[:200]}: more than {_SPLITS_MAX} of its operators overflow or take % 0, so the "
                "other rows cannot stay exact. Leave out these rows, or write CAST(... AS DOUBLE) around each series"
            )

    def mask(self, condition: Expression) -> Mask:
        """Return a mask of the rows for which a condition is true. Null counts as false."""
        column = self.column(condition)
        values: Mask = column.values if column.valid is None else column.values & column.valid
        return values

    def _refuse_rounded(self, expression: Expression, found: Array) -> None:
        """Refuse a result in which DOUBLE would round a large integer of a series, or a time in nanoseconds."""
        if not _is_rounded(found):
            return
        inputs = [self.computed(part) for part in parts_of(expression) if part in self._columns or part == Time()]
        if any(pa.types.is_integer(each.type) and _is_rounded(each) for each in inputs):
            raise ExpressionRefused(
                f"{text_of(expression)[:200]}: the result is DOUBLE, which cannot hold this time or integer exactly. "
                "Write CAST(... AS INT64) around an expression of whole numbers, or CAST(... AS DOUBLE) to round it"
            )

    def computed(self, expression: Expression) -> Array:
        """Evaluate an expression as an Arrow array or scalar. A result of SQL type DOUBLE may still hold integers."""
        if expression in self._arrays:
            return self._arrays[expression]
        known = self._columns.get(expression)
        if known is not None:
            found = self._as_array(known, expression)
        elif isinstance(expression, Time):
            found = pa.array(self.times)
        elif isinstance(expression, Constant):
            return _scalar(expression)
        elif isinstance(expression, Call):
            try:
                found = self._call(expression)
            except (pa.ArrowInvalid, pa.ArrowNotImplementedError) as error:
                message = str(error).splitlines()[0][:200]
                raise ExpressionRefused(f"{text_of(expression)[:200]}: {message}") from None
        else:
            raise ExpressionRefused(f"{text_of(expression)} cannot be used here")
        self.budget.take(string_bytes(found, 1) if isinstance(found, pa.Scalar) else found.get_total_buffer_size())
        self._arrays[expression] = found
        return found

    def _call(self, call: Call) -> Array:
        name = call.name
        scalar = SCALARS.get(name)
        if scalar is not None and scalar.is_whole:
            return self._as_array(self._whole(call), call)
        if name in COMPARISONS:
            return self._compared(name, call)
        arguments = [self.computed(each) for each in call.arguments]
        if name in ARITHMETIC or (name in _SIGNS and stored_type(call, self._kinds) is DataType.DOUBLE):
            self.budget.require(CELL_BYTES * len(self.times))
            return self._calculated(call, arguments)
        if scalar is not None or name == "case":
            self.budget.require(most_result_bytes(call, arguments, len(self.times)))
        if scalar is not None:
            first = self._full(arguments[0])
            if name == "cast":
                return cast(first, stored_type(call.arguments[0], self._kinds), stored_type(call, self._kinds))
            return scalar.run(call, first, *arguments[1:])
        return self._operation(call, arguments)

    def _calculated(self, call: Call, numbers: list[Array]) -> Array:
        found, is_whole = _arithmetic(call.name, numbers)
        if is_whole is None:
            return found
        if self._ends is not None and len(self._ends) > 1:
            # A row of one device would affect those of all others. After the refusal, that device is computed alone.
            raise ExpressionRefused(f"{text_of(call)[:200]}: a row has no whole number as its result")
        if pc.any(self._full(is_whole)).as_py():
            self._whole_rows[call] = is_whole.fill_null(False).to_numpy(zero_copy_only=False)
        return found

    def _operation(self, call: Call, arguments: list[Array]) -> Array:
        first = arguments[0]
        match call.name.removeprefix("not "):
            case "negative":
                return signed(call, first)
            case "and" | "or" as name:
                return reduce(pc.and_kleene if name == "and" else pc.or_kleene, arguments)
            case "not":
                return pc.invert(first)
            case "is null":
                return pc.is_null(first)
            case "is not null":
                return pc.is_valid(first)
            case "case":
                return self._case(call, arguments)
            case "in":
                equal = (self._compared("=", call, place) for place in range(1, len(arguments)))
                return _inverted(call, reduce(pc.or_kleene, equal))
            case "between":
                return _inverted(call, pc.and_kleene(self._compared(">=", call, 1), self._compared("<=", call, 2)))
            case "like":
                pattern = _like_pattern(arguments[1].as_py().decode(), call.option("escape", "\\"))
                return _inverted(call, pc.match_like(as_text(first), pattern))
            case "regexp":
                return _inverted(call, pc.match_substring_regex(as_text(first), arguments[1].as_py().decode()))
        raise ExpressionRefused(f"there is no function {call.name!r}")

    def _compared(self, name: str, call: Call, place: int = 1) -> Array:
        """Compare the first argument of a call with the one at `place` in each row, by the operator `name`."""
        first, second = call.arguments[0], call.arguments[place]
        one, other = self.computed(first), self.computed(second)
        if NULL in (first, second):
            return _scalar(NULL)
        compare = _OPERATORS[name]
        try:
            found = compare(one, other)
        except pa.ArrowInvalid:
            # One argument is a decimal, and Arrow would have to round the whole numbers of the other one.
            if pa.types.is_floating(one.type):
                self._refuse_rounded(first, one)
                found = compare(0.0, _difference(other, one))
            else:
                self._refuse_rounded(second, other)
                found = compare(_difference(one, other), 0.0)
        else:
            self._refuse_rounded_ties((first, second), one, other)
        if self._nan_is_greatest and (pa.types.is_floating(one.type) or pa.types.is_floating(other.type)):
            are_nan = pc.is_nan(one), pc.is_nan(other)
            return pc.if_else(pc.or_(*are_nan), compare(*are_nan), found)
        return found

    def _refuse_rounded_ties(self, sides: Sequence[Expression], one: Array, other: Array) -> None:
        """Refuse a comparison whose sides may be equal only because a division or a decimal has rounded an integer.

        Sides that differ are left alone, so that conditions such as `time / 1000 > 5` work with nanoseconds, too.
        """
        calls = [part for side in sides for part in parts_of(side) if isinstance(part, Call)]
        operands = [
            (call, operand)
            for call in calls
            if (call.name in ARITHMETIC or call.name == "case") and call in self._arrays
            if pa.types.is_floating(self._arrays[call].type) and call not in self._whole_rows
            for operand in map(self.computed, call.arguments)
            if operand.type == pa.int64() and not isinstance(operand, pa.Scalar)
        ]
        if not operands or not pa.types.is_floating(one.type) or not _is_rounded(self._full(one)):
            return
        is_tie = pc.and_(pc.equal(one, other), pc.greater_equal(pc.abs(one), float(EXACT_IN_DOUBLE)))
        for call, operand in operands:
            is_changed = pc.not_equal(_difference(operand, as_double(operand)), 0.0)
            self._refuse_rounded(call, pc.if_else(pc.and_(self._full(is_tie), is_changed), operand, 0))

    def _case(self, call: Call, arguments: list[Array]) -> Array:
        target = ARROW_TYPES[stored_type(call, self._kinds)]
        pairs = len(arguments) // 2 * 2
        results = [each for each in (*call.arguments[1:pairs:2], *call.arguments[pairs:]) if each != NULL]
        if results and all(pa.types.is_integer(self.computed(each).type) for each in results):
            target = pa.int64()  # As in arithmetic, integers stay exact.
        found: Array = pa.scalar(None, target)
        if len(arguments) > pairs:
            found = pc.cast(arguments[-1], target, safe=False)
        for at in range(pairs - 2, -1, -2):
            when = pc.fill_null(self._full(arguments[at]), False)
            found = pc.if_else(when, pc.cast(arguments[at + 1], target, safe=False), found)
        return found

    def _whole(self, call: Call) -> Column:
        return self.across_rows(call, self.column(call.arguments[0]))

    def across_rows(self, call: Call, column: Column) -> Column:
        """Apply a function that needs other rows, such as `diff`, to the `column` of its argument."""
        places = np.arange(len(self.times)) if column.valid is None else np.flatnonzero(column.valid)
        chosen, values = self._of_each_device(call, column.present(self.times), places)
        if not flag(call, "ignoreNull", default=True):
            # A null in the previous row makes the result null.
            is_next = places[chosen] == places[chosen - 1] + 1
            chosen, values = chosen[is_next], values[is_next]
        return scattered(Column(values), places[chosen], len(self.times), stored_type(call, self._kinds))

    def _of_each_device(self, call: Call, points: Points, places: Positions) -> Results:
        """Run a whole-series function, such as `diff`, on the points of each device separately.

        `places` has the row of each point. Returns the positions of the points that have a result, and the results.
        """
        ends = [len(points)] if self._ends is None else places.searchsorted(self._ends).tolist()
        chosen, values = [], []
        for begin, end in [(begin, end) for begin, end in pairwise([0, *ends]) if begin < end] or [(0, 0)]:
            series = Series(points.times[begin:end], points.values[begin:end], self._nan_is_greatest)
            own_places, own_values = SCALARS[call.name].run(call, series)
            chosen.append(own_places + begin if begin else own_places)
            values.append(own_values)
        return (chosen[0], values[0]) if len(chosen) == 1 else (np.concatenate(chosen), np.concatenate(values))

    def _full(self, array: Array) -> Array:
        return pa.repeat(array, len(self.times)) if isinstance(array, pa.Scalar) else array


class _PartialBatch(Batch):
    """A subset of the rows of a batch. The whole batch has already computed the expression without refusing it."""

    def __init__(self, batch: Batch, places: Positions) -> None:
        rows = Rows(batch.times, tuple(batch._columns.values())).take(places)
        super().__init__(rows, Layout(list(batch._columns), batch._kinds, batch._nan_is_greatest), batch.budget)
        self._batch = batch
        self._places = places
        self._splits_left = batch._splits_left - 1

    def _refuse_rounded(self, expression: Expression, found: Array) -> None:
        """Refuse only the integers that DOUBLE would really change.

        Large numbers pass if DOUBLE holds them exactly, as they did for the whole batch.
        """
        if pa.types.is_integer(found.type):
            is_changed = pc.not_equal(_difference(found, as_double(found)), 0.0)
            super()._refuse_rounded(expression, pc.if_else(is_changed, found, 0))

    def _whole(self, call: Call) -> Column:
        data_type = stored_type(call, self._kinds)
        return _column(self._batch.computed(call).take(self._places), data_type, len(self.times))


def _inverted(call: Call, found: Array) -> Array:
    return pc.invert(found) if call.name.startswith("not ") else found


def _difference(whole: Array, decimal: Array) -> Array:
    """Return a DOUBLE that has the sign of `whole - decimal`, and is 0 only if both are equal."""
    # DOUBLE holds each of the two parts of the whole number exactly.
    high = pc.multiply(pc.divide(whole, 2048), 2048)
    return pc.add(pc.subtract(as_double(high), decimal), as_double(pc.subtract(whole, high)))


def _arithmetic(name: str, numbers: list[Array]) -> tuple[Array, Array | None]:
    """Apply an arithmetic operator, in integers if possible, because DOUBLE cannot hold nanoseconds since 1970.

    After an overflow or a remainder by zero, all rows are DOUBLE. Only then is the second result not None: it marks the
    rows that have a whole number as their result.
    """
    operator = _remainder if name == "%" else _OPERATORS[name]
    decimal = operator(*map(as_double, numbers))
    if name == "/" or not all(pa.types.is_integer(each.type) for each in numbers):
        return decimal, None
    whole = operator(*[pc.cast(each, pa.int64()) for each in numbers])
    # An overflow changes the whole number by 2^64 or more. The remainder of a division by zero is NaN.
    is_exact = pc.less(pc.abs(pc.subtract(decimal, as_double(whole))), 1.5 * 2.0**63)
    if pc.all(is_exact, min_count=0).as_py():
        return whole, None
    return pc.if_else(is_exact, as_double(whole), decimal), is_exact


def _is_rounded(numbers: Array) -> bool:
    """Tell whether any number is so large that DOUBLE rounds whole numbers of this size."""
    return bool(pc.any(pc.greater_equal(pc.abs(as_double(numbers)), float(EXACT_IN_DOUBLE))).as_py())


def _remainder(one: Array, other: Array) -> Array:
    """Return the remainder with the sign of the first number, as in Java and C."""
    filled = [pc.fill_null(each, 0) for each in (one, other)]
    numbers = [each.as_py() if isinstance(each, pa.Scalar) else each.to_numpy(zero_copy_only=False) for each in filled]
    with np.errstate(all="ignore"):
        found = np.fmod(*numbers)
    valid = pc.and_(pc.is_valid(one), pc.is_valid(other))
    return pc.if_else(valid, pa.array(found) if found.ndim else pa.scalar(found), None)


def _like_pattern(pattern: str, escape: str) -> str:
    """Replace the escape character of a LIKE pattern by a backslash, as Arrow expects it."""
    if escape == "\\":
        return pattern
    escaped = f"{re.escape(escape)}(.)|" if escape else ""
    return re.sub(rf"{escaped}\\", lambda found: "\\" + found[0][-1], pattern, flags=re.DOTALL)


def _scalar(constant: Constant) -> Any:
    known = constant.value
    if known is None:
        return pa.scalar(None, pa.bool_())
    return pa.scalar(known.encode("utf-8", "surrogateescape") if isinstance(known, str) else known)


def _array(column: Column, data_type: DataType) -> Any:
    mask = None if column.valid is None else ~column.valid
    return pa.array(column.values, ARROW_TYPES[data_type], mask=mask)


def _column(array: Any, data_type: DataType, count: int) -> Column:
    if isinstance(array, pa.Scalar):
        array = pa.repeat(array, count)
    if isinstance(array, pa.ChunkedArray):
        array = array.combine_chunks()
    valid = None if not array.null_count else array.is_valid().to_numpy(zero_copy_only=False)
    if data_type is DataType.TEXT:
        texts = pc.cast(array, pa.binary()).to_pylist()
        return Column(object_array([b"" if text is None else text for text in texts]), valid)
    wanted = ARROW_TYPES[data_type]
    typed = array if array.type == wanted else pc.cast(array, wanted, safe=False)
    if valid is not None:
        typed = typed.fill_null(False if data_type is DataType.BOOLEAN else 0)
    return Column(typed.to_numpy(zero_copy_only=False).astype(NATIVE[data_type], copy=False), valid)
