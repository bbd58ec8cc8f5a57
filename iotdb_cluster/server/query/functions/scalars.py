"""The scalar functions of SQL, as a table from names to functions over Arrow arrays.

Functions with `is_whole` need other rows, such as the previous one. They get the points of all rows at once, but
with ALIGN BY DEVICE only those of one device.
"""

import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.columns.values import NUMBERS
from iotdb_cluster.server.query.functions import sampling, series_functions
from iotdb_cluster.server.query.functions.cast import cast, cast_kind
from iotdb_cluster.server.query.functions.options import ExpressionRefused, choice, flag, option
from iotdb_cluster.sql.expressions import Call
from iotdb_cluster.types.schema import STRING_TYPES, DataType

Array = Any
"""An Arrow array, or a scalar where an argument is a constant."""

DOUBLE, BOOLEAN, INT32, INT64, TEXT = (
    DataType.DOUBLE, DataType.BOOLEAN, DataType.INT32, DataType.INT64, DataType.TEXT,
)  # fmt: skip


@dataclass(frozen=True, slots=True)
class Scalar:
    """The definition of a scalar function: the allowed types of its first argument, its result type, and its code.

    `least` and `most` limit the number of arguments. `gives` is a type, or computes it from the first argument's type
    and the call.
    """

    run: Callable[..., Array]
    gives: Any = DOUBLE
    takes: frozenset[Any] | None = NUMBERS
    least: int = 1
    most: int = 1
    is_whole: bool = False
    constants: frozenset[Any] | None = None
    """If set, all arguments but the first one must be constants of these types."""
    options: tuple[str, ...] = ()
    """The names of the function's options. `*` stands for any characters."""


def as_double(array: Array) -> Array:
    """Convert numbers to DOUBLE."""
    return array if pa.types.is_float64(array.type) else pc.cast(array, pa.float64(), safe=False)


def as_text(array: Array) -> Array:
    """Convert values to strings for Arrow's string functions. Bytes that are not valid UTF-8 are not refused."""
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


def _to_integer(function: Callable[[Array], Array]) -> Scalar:
    """Wrap a rounding function so that integers pass unchanged, because DOUBLE would round large ones."""
    return Scalar(lambda call, array: array if pa.types.is_integer(array.type) else function(as_double(array)))


def signed(call: Call, array: Array) -> Array:
    """Compute `abs` or the unary minus. Raises for the least integer of a type, which has no opposite."""
    try:
        return pc.abs_checked(array) if call.name == "abs" else pc.negate_checked(array)
    except pa.ArrowInvalid:
        raise series_functions.overflow(call, array.type.bit_width) from None


def _clipped(call: Call, constant: Array, limit: int) -> int:
    """Return a constant as a whole number, clipped to the range from `-limit` to `limit`."""
    if math.isnan(constant.as_py()):
        raise ExpressionRefused(f"{call.written} needs a number, not NaN")
    return int(max(-limit, min(limit, constant.as_py())))


def _round(call: Call, array: Array, places: Array = None) -> Array:
    factor = 10.0 ** (0 if places is None else _clipped(call, places, 300))
    if factor >= 1 and pa.types.is_integer(array.type):
        return array
    scaled = pc.multiply(as_double(array), factor)
    rounded = pc.divide(pc.round(scaled, round_mode="half_to_even"), factor)
    return pc.if_else(pc.is_inf(scaled), as_double(array), rounded)


def _type_of_const(_: Any, call: Call) -> DataType:
    return DataType[choice(call, "type", list(DataType.__members__), TEXT.name)]


def _const(call: Call, array: Array) -> Array:
    text = pa.scalar(_text_option(call, "value").encode())
    return pa.repeat(cast(text, TEXT, _type_of_const(None, call)), len(array))


def _text_option(call: Call, name: str) -> str:
    return option(call, name, str, "a string")


def _substring(call: Call, array: Array, start: Array, length: Array = None) -> Array:
    begin = _clipped(call, start, 2**31)
    end = None if length is None else max(0, begin + _clipped(call, length, 2**31) - 1)
    return pc.utf8_slice_codeunits(as_text(array), max(0, begin - 1), end)


def _replace(call: Call, array: Array, old: Array, new: Array) -> Array:
    if not old.as_py():  # Arrow would never return.
        raise ExpressionRefused(f"{call.written}: the string to replace is empty; give at least one character")
    return pc.replace_substring(array, old.as_py(), new.as_py())


def _concat(call: Call, *arrays: Array) -> Array:
    """Concatenate the arguments and the `target` options. Null counts as an empty string."""
    texts = [pa.scalar(value) for key, value in call.options if key.lower().startswith("target")]
    series = [as_text(array) for array in arrays]
    in_order = [*texts, *series] if flag(call, "series_behind") else [*series, *texts]
    return pc.binary_join_element_wise(*in_order, "", null_handling="replace")


def _each_text(function: Callable[..., Any], gives: DataType, *arrays: Array) -> Array:
    """Apply a Python function to the strings of each row that has no null.

    Arrow's own functions do not fit, because they count bytes and lack the case rules for `ß`.
    """
    count = len(arrays[0])
    cells = [
        [each.as_py()] * count if isinstance(each, pa.Scalar) else each.to_pylist() for each in map(_bytes, arrays)
    ]
    rows = (
        None if None in row else [text.decode("utf-8", "surrogateescape") for text in row]
        for row in zip(*cells, strict=True)
    )
    found = [None if row is None else function(*row) for row in rows]
    if gives is TEXT:
        return pa.array(
            [None if text is None else text.encode("utf-8", "surrogateescape") for text in found], pa.binary()
        )
    return pa.array(found, pa.int32())


def _bytes(array: Array) -> Array:
    return pc.cast(array, pa.binary())


def _with_case(call: Call, array: Array) -> Array:
    texts = as_text(array)
    if pc.all(pc.string_is_ascii(texts), min_count=0).as_py():
        return pc.ascii_upper(texts) if call.name == "upper" else pc.ascii_lower(texts)
    return _each_text(str.upper if call.name == "upper" else str.lower, TEXT, array)


def _compared(one: str, other: str) -> int:
    """Compare strings: return the difference of the first unequal characters, or else of the lengths.

    Java does the same, but with UTF-16 code units instead of code points.
    """
    return next((ord(a) - ord(b) for a, b in zip(one, other, strict=False) if a != b), len(one) - len(other))


def _locate(call: Call, array: Array) -> Array:
    target, find = _text_option(call, "target"), str.rfind if flag(call, "reverse") else str.find
    return _each_text(lambda text: find(text, target), INT32, array)


def _matches(function: Callable[[Array, str], Array], name: str, form: str = "{}") -> Scalar:
    """Build a scalar function that tests each string against the value of the option `name`."""

    def run(call: Call, array: Array) -> Array:
        return function(as_text(array), form.format(_text_option(call, name)))

    return Scalar(run, BOOLEAN, STRING_TYPES, options=(name,))


def _comparison(call: Call, array: Array) -> Array:
    raise AssertionError("the binder replaces it by a comparison")


def _text(function: Callable[[Call, Array], Array], gives: Any = TEXT, *options: str) -> Scalar:
    return Scalar(function, gives, STRING_TYPES, options=options)


def _whole(function: Callable[..., Any], gives: Any, takes: frozenset[Any] | None, *options: str) -> Scalar:
    return Scalar(function, gives, takes, is_whole=True, options=options)


def _type_of_buckets(kind: Any, call: Call) -> Any:
    return DOUBLE if sampling.aggregate_of_buckets(call) in ("avg", "variance") else kind


def _same(kind: Any, call: Call) -> Any:
    return kind


SCALARS: dict[str, Scalar] = {
    **{
        name: _of_double(getattr(pc, name))
        for name in ("sin", "cos", "tan", "asin", "acos", "atan", "sqrt", "ln", "log10")
    },
    **{name: _by_numpy(getattr(np, name)) for name in ("sinh", "cosh", "tanh", "degrees", "radians", "exp")},
    "ceil": _to_integer(pc.ceil),
    "floor": _to_integer(pc.floor),
    "sign": _of_double(pc.sign),
    "abs": Scalar(signed, _same),
    "round": Scalar(_round, most=2, constants=NUMBERS),
    "pi": _constant(math.pi),
    "e": _constant(math.e),
    "const": Scalar(_const, _type_of_const, None, options=("value", "type")),
    "cast": Scalar(lambda call, array: array, lambda _, call: cast_kind(call.option("type")), None, options=("type",)),
    "upper": _text(_with_case),
    "lower": _text(_with_case),
    "trim": _text(lambda call, array: pc.utf8_trim_whitespace(as_text(array))),
    "length": _text(lambda call, array: pc.utf8_length(as_text(array)), INT32),
    "replace": Scalar(_replace, TEXT, STRING_TYPES, 3, 3, constants=STRING_TYPES),
    "substring": Scalar(_substring, TEXT, STRING_TYPES, 2, 3, constants=NUMBERS, options=("words",)),
    "concat": Scalar(_concat, TEXT, STRING_TYPES, 1, 100, options=("target*", "series_behind")),
    "strcmp": Scalar(lambda call, *arrays: _each_text(_compared, INT32, *arrays), INT32, STRING_TYPES, 2, 2),
    "locate": _text(_locate, INT32, "target", "reverse"),
    "string_contains": _matches(pc.match_substring, "s"),
    "string_matches": _matches(pc.match_substring_regex, "regex", "^(?:{})$"),
    "startswith": _matches(pc.starts_with, "target"),
    "endswith": _matches(pc.ends_with, "target"),
    "in_range": Scalar(_comparison, BOOLEAN, options=("lower", "upper")),
    "on_off": Scalar(_comparison, BOOLEAN, options=("threshold",)),
    "diff": _whole(series_functions.steps_between, DOUBLE, NUMBERS, "ignoreNull"),
    "difference": _whole(series_functions.difference, _same, NUMBERS),
    "non_negative_difference": _whole(series_functions.difference, _same, NUMBERS),
    "time_difference": _whole(series_functions.difference, INT64, None),
    "derivative": _whole(series_functions.derivative, DOUBLE, NUMBERS),
    "non_negative_derivative": _whole(series_functions.derivative, DOUBLE, NUMBERS),
    "change_points": _whole(series_functions.change_points, _same, None),
    "top_k": _whole(series_functions.top_or_bottom, _same, None, "k"),
    "bottom_k": _whole(series_functions.top_or_bottom, _same, None, "k"),
    **{
        name: _whole(series_functions.runs_of_zeros, INT64, NUMBERS | {BOOLEAN}, "min", "max")
        for name in ("zero_count", "non_zero_count", "zero_duration", "non_zero_duration")
    },
    "m4": _whole(sampling.m4, _same, NUMBERS, *sampling.M4_OPTIONS),
    "equal_size_bucket_random_sample": _whole(sampling.bucket_random, _same, NUMBERS, "proportion"),
    "equal_size_bucket_agg_sample": _whole(sampling.bucket_aggregate, _type_of_buckets, NUMBERS, "proportion", "type"),
    "equal_size_bucket_m4_sample": _whole(sampling.bucket_m4, _same, NUMBERS, "proportion"),
    "equal_size_bucket_outlier_sample": _whole(
        sampling.bucket_outliers, _same, NUMBERS, "proportion", "type", "number"
    ),
}
"""The functions by name, in lower case."""

SPARSE = frozenset(name for name, scalar in SCALARS.items() if scalar.is_whole and name != "diff")
"""Functions that produce fewer rows than they read: rows without a result are left out."""

STEPS = frozenset(
    {"diff", "difference", "non_negative_difference", "time_difference", "derivative", "non_negative_derivative"}
)
"""Functions that compare each point with the previous one."""
