"""The scalar functions of SQL, as a table from names to functions over Arrow arrays.

Functions with `is_whole` need other rows, such as the previous one. They get the points of all rows of a query at once.
"""

import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.errors import RequestError, StatusCode
from iotdb_cluster.query.functions.cast import cast, cast_kind
from iotdb_cluster.query.functions.series_functions import (
    change_points,
    derivative,
    difference,
    duration_of_runs,
    length_of_runs,
    steps_between,
    top_or_bottom,
)
from iotdb_cluster.sql.expressions import Call
from iotdb_cluster.types.schema import DataType, LogicalType

Array = Any
"""An Arrow array, or a scalar where an argument is a constant."""

_NUMBERS = frozenset({DataType.INT32, DataType.INT64, DataType.FLOAT, DataType.DOUBLE})
_TEXTS = frozenset({DataType.TEXT, LogicalType.STRING})
DOUBLE, BOOLEAN, INT32, INT64, TEXT = (
    DataType.DOUBLE, DataType.BOOLEAN, DataType.INT32, DataType.INT64, DataType.TEXT,
)  # fmt: skip


@dataclass(frozen=True, slots=True)
class Scalar:
    """A function: the types that its first argument may have, the type of its result, and its implementation.

    `least` and `most` limit the number of arguments. `gives` is a type, or computes it from the first argument's type.
    """

    run: Callable[..., Array]
    gives: Any = DOUBLE
    takes: frozenset[Any] | None = _NUMBERS
    least: int = 1
    most: int = 1
    is_whole: bool = False
    by_constants: bool = False
    """All arguments but the first one must be constants."""


def as_double(array: Array) -> Array:
    """Numbers as DOUBLE."""
    return pc.cast(array, pa.float64(), safe=False)


def as_text(array: Array) -> Array:
    """Texts for Arrow's text functions. Bytes that are not valid UTF-8 are not refused."""
    return pc.cast(array, pa.string(), safe=False)


def _of_double(function: Callable[[Array], Array]) -> Scalar:
    return Scalar(lambda call, array: function(as_double(array)))


def _by_numpy(function: Callable[[Any], Any]) -> Scalar:
    def run(call: Call, array: Array) -> Array:
        with np.errstate(all="ignore"):
            values = function(as_double(array).fill_null(0).to_numpy(zero_copy_only=False))
        return pa.array(values, pa.float64(), mask=array.is_null().to_numpy(zero_copy_only=False))

    return Scalar(run)


def _constant(value: float) -> Scalar:
    return Scalar(lambda call, array: pa.repeat(pa.scalar(value), len(array)), takes=None)


def _round(call: Call, array: Array, places: Array = None) -> Array:
    factor = 10.0 ** (0 if places is None else int(places.as_py()))
    return pc.divide(pc.round(pc.multiply(as_double(array), factor), round_mode="half_to_even"), factor)


def _const(call: Call, array: Array) -> Array:
    kind = DataType.__members__.get(call.option("type").upper(), TEXT)
    return pa.repeat(cast(pa.scalar(call.option("value").encode()), TEXT, kind), len(array))


def _substring(call: Call, array: Array, start: Array, length: Array = None) -> Array:
    begin = int(start.as_py())
    end = None if length is None else max(0, begin + int(length.as_py()) - 1)
    return pc.utf8_slice_codeunits(as_text(array), max(0, begin - 1), end)


def _concat(call: Call, *arrays: Array) -> Array:
    texts = [pa.scalar(value) for key, value in call.options if key.lower().startswith("target")]
    series = [as_text(array) for array in arrays]
    in_order = [*texts, *series] if call.option("series_behind") == "true" else [*series, *texts]
    return pc.binary_join_element_wise(*in_order, "")


def _compared(call: Call, one: Array, other: Array) -> Array:
    greater, less = pc.greater(one, other), pc.less(one, other)
    return pc.subtract(pc.cast(greater, pa.int32()), pc.cast(less, pa.int32()))


def _in_range(call: Call, array: Array) -> Array:
    low, high = _number(call, "lower"), _number(call, "upper")
    numbers = as_double(array)
    return pc.and_(pc.greater_equal(numbers, low), pc.less_equal(numbers, high))


def _number(call: Call, option: str) -> float:
    try:
        return float(call.option(option))
    except ValueError:
        raise RequestError(f"{call.written} needs a number as '{option}'", code=StatusCode.SQL_PARSE_ERROR) from None


def _regex_matches(call: Call, array: Array) -> Array:
    return pc.match_substring_regex(as_text(array), f"^(?:{call.option('regex')})$")


def _text(function: Callable[[Call, Array], Array], gives: Any = TEXT) -> Scalar:
    return Scalar(function, gives, _TEXTS)


def _whole(function: Callable[..., Any], gives: Any, takes: frozenset[Any] | None = _NUMBERS) -> Scalar:
    return Scalar(function, gives, takes, is_whole=True)


def _same(kind: Any, call: Call) -> Any:
    return kind


SCALARS: dict[str, Scalar] = {
    **{
        name: _of_double(getattr(pc, name))
        for name in ("sin", "cos", "tan", "asin", "acos", "atan", "sqrt", "ln", "log10")
    },
    **{name: _by_numpy(getattr(np, name)) for name in ("sinh", "cosh", "tanh", "degrees", "radians", "exp")},
    "ceil": _of_double(pc.ceil),
    "floor": _of_double(pc.floor),
    "sign": _of_double(pc.sign),
    "abs": Scalar(lambda call, array: pc.abs(array), _same),
    "round": Scalar(_round, most=2, by_constants=True),
    "pi": _constant(math.pi),
    "e": _constant(math.e),
    "const": Scalar(_const, lambda _, call: DataType.__members__.get(call.option("type").upper(), TEXT), None),
    "cast": Scalar(lambda call, array: array, lambda _, call: cast_kind(call.option("type")), None),
    "upper": _text(lambda call, array: pc.utf8_upper(as_text(array))),
    "lower": _text(lambda call, array: pc.utf8_lower(as_text(array))),
    "trim": _text(lambda call, array: pc.utf8_trim_whitespace(as_text(array))),
    "length": _text(lambda call, array: pc.utf8_length(as_text(array)), INT32),
    "replace": Scalar(
        lambda call, array, old, new: pc.replace_substring(array, old.as_py(), new.as_py()),
        TEXT,
        _TEXTS,
        3,
        3,
        by_constants=True,
    ),
    "substring": Scalar(_substring, TEXT, _TEXTS, 2, 3, by_constants=True),
    "concat": Scalar(_concat, TEXT, _TEXTS, 1, 100),
    "strcmp": Scalar(_compared, INT32, _TEXTS, 2, 2),
    "locate": _text(lambda call, array: pc.find_substring(as_text(array), call.option("target")), INT32),
    "string_contains": _text(lambda call, array: pc.match_substring(as_text(array), call.option("s")), BOOLEAN),
    "string_matches": _text(_regex_matches, BOOLEAN),
    "startswith": _text(lambda call, array: pc.starts_with(as_text(array), call.option("target")), BOOLEAN),
    "endswith": _text(lambda call, array: pc.ends_with(as_text(array), call.option("target")), BOOLEAN),
    "in_range": Scalar(_in_range, BOOLEAN),
    "on_off": Scalar(lambda call, array: pc.greater_equal(as_double(array), _number(call, "threshold")), BOOLEAN),
    "diff": _whole(steps_between, DOUBLE),
    "difference": _whole(difference, _same),
    "non_negative_difference": _whole(difference, _same),
    "time_difference": _whole(difference, INT64, None),
    "derivative": _whole(derivative, DOUBLE),
    "non_negative_derivative": _whole(derivative, DOUBLE),
    "change_points": _whole(change_points, _same, None),
    "top_k": _whole(top_or_bottom, _same, None),
    "bottom_k": _whole(top_or_bottom, _same, None),
    "zero_count": _whole(length_of_runs, INT64, None),
    "non_zero_count": _whole(length_of_runs, INT64, None),
    "zero_duration": _whole(duration_of_runs, INT64, None),
    "non_zero_duration": _whole(duration_of_runs, INT64, None),
}
"""The functions by name, in lower case."""

SPARSE = frozenset(name for name, scalar in SCALARS.items() if scalar.is_whole and name != "diff")
"""Functions that produce fewer rows than they read: rows without a result are left out."""
