"""Recognises missing values, for both `Session` and the command `import`. A missing value becomes a gap.

Each container has its own mark: None, a null in Arrow and Polars, a mask in numpy, and `NA` or NaN in pandas. Outside
of pandas and text files, NaN is a value like any other.
"""

import sys
from typing import Any

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from iotdb_cluster.storage.columns.arrow_functions import call_function
from iotdb_cluster.storage.columns.frames import Mask

_PLAIN_TYPES = frozenset({bool, int, float, str, bytes})


def nan_as_gaps(values: pa.Array) -> pa.Array:
    """Replace NaN by null, for sources in which NaN marks a missing value, such as CSV files and pandas."""
    if pa.types.is_floating(values.type):
        is_nan = call_function("is_nan", [values])
        if call_function("any", [is_nan]).as_py():
            return call_function("if_else", [is_nan, None, values])
    return values


def is_missing(value: object) -> bool:
    """Return True for a single value that stands for a gap: None, `pandas.NA`, NaT or `numpy.ma.masked`."""
    if type(value) in _PLAIN_TYPES:
        return False
    if value is None or (isinstance(value, np.datetime64) and np.isnat(value)):
        return True
    marks = (("pandas", "NA"), ("pandas", "NaT"), ("numpy.ma", "masked"))
    return any(value is getattr(sys.modules.get(module), name, None) for module, name in marks)


def is_of_pandas(given: object, *class_names: str) -> bool:
    """Return True for an instance of one of these classes of pandas. This does not import pandas."""
    # While another thread imports pandas, the module is there without its classes.
    return any(isinstance(given, getattr(sys.modules.get("pandas"), name, ())) for name in class_names)


def holds_objects(column: object) -> bool:
    """Return True for a column of Python objects: a list, a tuple, or a numpy array of objects."""
    return isinstance(column, list | tuple) or (isinstance(column, np.ndarray) and column.dtype.hasobject)


def without_gaps(column: Any) -> tuple[Any, Mask | None]:
    """Return the values of a column of any library without its gaps, and a mask of the rows that have a value.

    The mask is None if there are no gaps.
    """
    if holds_objects(column):
        if not _PLAIN_TYPES.issuperset(map(type, column)):
            is_valid = np.array([not is_missing(value) for value in column], np.bool_)
            if not is_valid.all():
                return [value for value, has_value in zip(column, is_valid, strict=True) if has_value], is_valid
    elif isinstance(column, np.ndarray):
        if type(column) is not np.ndarray and column.ndim == 1 and np.ma.is_masked(column):
            return np.ma.compressed(column), ~np.ma.getmaskarray(column)
    elif is_of_pandas(column, "Series", "Index") or _is_array_of_pandas(column):
        is_valid = ~np.asarray(column.isna())
        if not is_valid.all():
            return np.asarray(column[is_valid]).tolist(), is_valid
    elif hasattr(column, "__arrow_c_array__") or hasattr(column, "__arrow_c_stream__"):
        arrow = pa.chunked_array(column if hasattr(column, "__arrow_c_stream__") else [pa.array(column)])
        # Arrow can't filter string views, the texts of Polars.
        arrow = arrow.cast(pa.large_string()) if pa.types.is_string_view(arrow.type) else arrow
        return arrow.drop_null().to_numpy(), arrow.is_valid().to_numpy() if arrow.null_count else None
    return column, None


def with_gaps(values: NDArray[Any], valid: Mask | None) -> NDArray[Any]:
    """Undo `without_gaps`: spread values over the rows that `valid` marks. The other rows get an arbitrary value."""
    if valid is None:
        return values
    spread = np.full(len(valid), b"" if values.dtype.hasobject else 0, values.dtype)
    spread[valid] = values
    return spread


def _is_array_of_pandas(column: object) -> bool:
    return isinstance(column, getattr(sys.modules.get("pandas.api.extensions"), "ExtensionArray", ()))
