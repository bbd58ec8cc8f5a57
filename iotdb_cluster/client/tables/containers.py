"""Lists the containers of columns that the client knows, and takes the values and the gaps out of each.

Arrow is never asked to infer a type or to convert a foreign object, because it guesses where it does not understand:
it takes a number among datetimes for microseconds, ignores the factor in `datetime64[10s]`, and ends bytes at a NUL.
"""

import sys
from collections.abc import Iterable, Mapping
from datetime import date, datetime
from itertools import repeat
from operator import is_
from types import NoneType
from typing import Any

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray
from pyarrow.compute import call_function

from iotdb_cluster.client.encoding.plain_values import PLAIN_TYPES, in_plain_unit
from iotdb_cluster.client.tables.missing_values import is_missing, nan_as_gaps
from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.messages.wording import counted

type Cells = pa.ChunkedArray | list[Any]
"""The content of a column: an Arrow column whose `null_count` counts all gaps, or Python objects with None for gaps."""

_ARROW_TYPES = (
    ({bool}, pa.bool_()),
    ({int}, pa.int64()),
    ({int, float}, pa.float64()),
    ({str}, pa.large_string()),
    ({str, bytes}, pa.large_binary()),
)
"""The type of a list is the first one that holds all the types of its objects."""

_ARRAY_METHODS = ("__array__", "__arrow_array__", "__arrow_c_array__", "__arrow_c_stream__")
_CONVERSION_ERRORS = (pa.ArrowException, ValueError, TypeError, OverflowError)


def is_instance(given: object, module: str, *class_names: str) -> bool:
    """Return True for an instance of one of these classes of a library, such as pandas, without importing it."""
    # While another thread imports the library, the module is there without its classes.
    library = sys.modules.get(module)
    return library is not None and isinstance(given, tuple([getattr(library, name, ()) for name in class_names]))


def is_only_of_polars(dtype: object) -> bool:
    """Return True for a type of Polars that Arrow lacks. Polars would export objects as their addresses in memory."""
    return type(dtype).__name__ in ("Object", "Int128", "UInt128")


class ColumnErrors:
    """A context that turns the errors of converting a column into `ValueRefused`, with the name of the column."""

    def __init__(self, name: str) -> None:
        self._name = name

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if isinstance(error, ValueRefused):
            raise ValueRefused(f"{self._name}: {error.message}") from error
        if isinstance(error, _CONVERSION_ERRORS):
            raise ValueRefused(f"{self._name}: {error}") from error


def cells_of(given: Any) -> Cells:
    """Unpack a column of Python, numpy, pandas, Polars or Arrow. Raises `ValueRefused` for anything else."""
    if isinstance(given, pa.ChunkedArray):
        return _of_arrow(given)
    if isinstance(given, np.ndarray):
        return _of_numpy(given)
    if isinstance(given, list | tuple):
        return cells_of_objects(given if type(given) is list else list(given))
    if _is_of_pandas(given):
        return _of_pandas(getattr(given, "array", given))
    if is_instance(given, "polars", "Series") and is_only_of_polars(given.dtype):
        return cells_of_objects(given.to_list())
    if hasattr(given, "__arrow_c_stream__"):
        return _of_arrow(pa.chunked_array(given))
    if hasattr(given, "__arrow_c_array__") or hasattr(given, "__arrow_array__"):
        return _of_arrow(_chunked(pa.array(given)))
    if hasattr(given, "__array__"):
        return _of_numpy(np.asarray(given))
    if _is_python_sequence(given):
        return cells_of_objects(list(given))
    raise ValueRefused(
        f"a column is a list, an array or a Series, not {type(given).__name__}: pass a list with a value for each row"
    )


def _is_python_sequence(given: object) -> bool:
    """Return True for a column that can only be read object by object, such as a list or a deque."""
    if isinstance(given, str | bytes | Mapping | set | frozenset):
        return False
    is_sequence = isinstance(given, Iterable) or (hasattr(given, "__len__") and hasattr(given, "__getitem__"))
    return is_sequence and not any(hasattr(given, method) for method in _ARRAY_METHODS)


def cells_of_objects(objects: list[Any]) -> Cells:
    """Convert objects to Arrow if they have one plain type, or are numbers. Otherwise only replace gaps by None."""
    types = set(map(type, objects)) - {NoneType}
    if types == {np.datetime64} and len({each.dtype for each in objects if each is not None}) == 1:
        return _of_numpy(np.array(objects, next(each.dtype for each in objects if each is not None)))
    if len(types) == 1 and _is_numpy_number(kind := next(iter(types))):
        mask = [each is None for each in objects]
        return _of_numpy(np.ma.array([0 if each is None else each for each in objects], kind, mask=mask))
    if len(types) == 1 and issubclass(next(iter(types)), pa.Scalar):
        return _of_arrow(_chunked(pa.array(objects, next(each.type for each in objects if each is not None))))
    for held, arrow_type in _ARROW_TYPES:
        if types <= held:
            return _of_plain_objects(objects, arrow_type)
    if not types <= {datetime, date} and any(each is not None and is_missing(each) for each in objects):
        return cells_of_objects([None if is_missing(each) else each for each in objects])
    return objects


def _is_numpy_number(kind: type) -> bool:
    return issubclass(kind, np.generic) and np.dtype(kind).kind in "biuf"


def _of_plain_objects(objects: list[Any], arrow_type: pa.DataType) -> pa.ChunkedArray:
    try:
        return _chunked(pa.array(objects, arrow_type))
    except (OverflowError, pa.ArrowInvalid) as error:
        raise ValueRefused(
            f"an integer is too large for {arrow_type}: convert the values with float() to round them, or with str()"
        ) from error


def _of_numpy(array: NDArray[Any]) -> Cells:
    if array.ndim != 1:
        raise ValueRefused(f"a column has one dimension, not {array.ndim}: pass each column by itself, or use ravel()")
    if array.dtype.kind == "U":
        return _chunked(pa.array(array.tolist(), pa.large_string()))
    if array.dtype.kind == "T":  # Such an array has its own mark for a missing string, which may be NaN.
        return cells_of_objects([text if isinstance(text, str) else None for text in array.tolist()])
    if array.dtype.kind in "OS":
        return cells_of_objects(array.tolist())
    if array.dtype.kind not in "biufMm":
        raise ValueRefused(f"no series holds values of type {array.dtype}: pass each part or field as its own column")
    mask = None if type(array) is np.ndarray or not np.ma.is_masked(array) else np.ma.getmaskarray(array)
    array = np.asarray(array).astype(array.dtype.newbyteorder("="), copy=False)
    if array.dtype.kind == "M":
        return _of_datetimes(array if mask is None else np.where(mask, np.array("NaT", array.dtype), array))
    if array.dtype.kind == "m":
        array = array.astype("timedelta64[ns]")  # Durations are refused later, unless all are gaps.
    elif array.dtype == np.longdouble:
        array = array.astype(np.float64)
    return _chunked(pa.array(array, mask=mask))


def _of_datetimes(array: NDArray[Any]) -> pa.ChunkedArray:
    array = in_plain_unit(array)
    unit, _ = np.datetime_data(array.dtype)
    if unit != "D":
        return _chunked(pa.array(array, pa.timestamp(unit)))
    return _chunked(pa.array(array.view(np.int64), mask=np.isnat(array)).cast(pa.int32()).cast(pa.date32()))


def _is_of_pandas(given: object) -> bool:
    return is_instance(given, "pandas", "Series", "Index") or is_instance(
        given, "pandas.api.extensions", "ExtensionArray"
    )


def _of_pandas(array: Any) -> Cells:
    """Unpack the array behind a Series or an Index. NaN is a gap there."""
    if is_instance(array, "pandas", "Categorical"):
        categories, codes = cells_of(array.categories), array.codes
        if isinstance(categories, list):
            return [None if code < 0 else categories[code] for code in codes.tolist()]
        indices = pa.array(codes, mask=codes < 0)
        return _of_arrow(_chunked(pa.DictionaryArray.from_arrays(indices, categories.combine_chunks())))
    if hasattr(array, "__arrow_array__"):
        column = _of_arrow(_chunked(pa.array(array)))
        return nan_as_gaps(decoded(column)) if pa.types.is_floating(value_type(column)) else column
    if getattr(array, "tz", None) is not None:
        column = _of_datetimes(np.asarray(array.tz_convert(None)))
        try:
            return column.cast(pa.timestamp(column.type.unit, array.tz))
        except pa.ArrowException:  # Arrow cannot name every zone.
            return column.cast(pa.timestamp(column.type.unit, "UTC"))
    values = np.asarray(array)
    if values.dtype.hasobject:
        return cells_of_objects(np.where(array.isna(), np.array(None), values).tolist())
    if values.dtype in (np.float32, np.float64):
        return _chunked(pa.array(values, from_pandas=True))
    return _of_numpy(np.ma.array(values, mask=array.isna()) if values.dtype.kind == "f" else values)


def _of_arrow(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Remove the encodings that can hide a null from `null_count`."""
    if pa.types.is_run_end_encoded(column.type):
        return _of_arrow(call_function("run_end_decode", [column]))
    if pa.types.is_dictionary(column.type) and any(chunk.dictionary.null_count for chunk in column.chunks):
        return decoded(column)
    return column


def _chunked(array: pa.Array | pa.ChunkedArray) -> pa.ChunkedArray:
    return array if isinstance(array, pa.ChunkedArray) else pa.chunked_array([array])


def value_type(column: pa.ChunkedArray) -> pa.DataType:
    """Return the type of a column's values, also if they are in a dictionary."""
    return column.type.value_type if pa.types.is_dictionary(column.type) else column.type


def decoded(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Return a column without a dictionary, and without views, which are the strings of Polars.

    Most of Arrow's functions take neither.
    """
    if pa.types.is_primitive(column.type):
        return column
    kind = value_type(column)
    kind = pa.large_string() if pa.types.is_string_view(kind) else kind
    kind = pa.large_binary() if pa.types.is_binary_view(kind) else kind
    if pa.types.is_dictionary(column.type):
        return pa.chunked_array([chunk.dictionary.cast(kind).take(chunk.indices) for chunk in column.chunks], kind)
    return column if kind == column.type else column.cast(kind)


def check_no_gaps(cells: Cells) -> None:
    """Raise `ValueRefused` if a column of times or of devices lacks a value."""
    if missing := sum(map(is_, cells, repeat(None))) if isinstance(cells, list) else cells.null_count:
        raise ValueRefused(f"{counted(missing, 'row')} without a value")


def check_length(name: str, length: int, time_count: int) -> None:
    """Raise `ValueRefused` unless a column has a value for each time."""
    if length != time_count:
        raise ValueRefused(f"{name} has {length} values for {time_count} times")


def without_gaps(column: Any) -> tuple[Any, Mask | None]:
    """Return the values of a column without its gaps, and a mask of the rows that have a value, or None for all rows.

    This serves columns with a declared type, which numpy converts. Sequences and numpy arrays do not pass through
    Arrow, which would import pandas, and would choose a type of its own.
    """
    if not isinstance(column, list | tuple | np.ndarray) and _is_python_sequence(column):
        column = list(column)
    if isinstance(column, list | tuple) or (isinstance(column, np.ndarray) and column.dtype.hasobject):
        if not PLAIN_TYPES.issuperset(map(type, column)):
            is_valid = np.array([not is_missing(value) for value in column], np.bool_)
            if not is_valid.all():
                return [value for value, has_value in zip(column, is_valid, strict=True) if has_value], is_valid
    elif isinstance(column, np.ndarray):
        if type(column) is not np.ndarray and column.ndim == 1 and np.ma.is_masked(column):
            return np.ma.compressed(column), ~np.ma.getmaskarray(column)
    elif _is_of_pandas(column) and not is_instance(column.dtype, "pandas", "ArrowDtype"):
        column = getattr(column, "array", column)
        is_valid = ~np.asarray(column.isna())
        if not is_valid.all():
            return list(column[is_valid]) if column.dtype.kind in "OMm" else np.asarray(column[is_valid]), is_valid
    elif isinstance(cells := cells_of(column), list):
        return without_gaps(cells)
    else:
        arrow = decoded(cells)
        return arrow.drop_null().to_numpy(), arrow.is_valid().to_numpy() if arrow.null_count else None
    return column, None


def with_gaps(values: NDArray[Any], valid: Mask | None) -> NDArray[Any]:
    """Undo `without_gaps`: spread values over the rows that `valid` marks. The other rows get an arbitrary value."""
    if valid is None:
        return values
    spread = np.full(len(valid), b"" if values.dtype.hasobject else 0, values.dtype)
    spread[valid] = values
    return spread
