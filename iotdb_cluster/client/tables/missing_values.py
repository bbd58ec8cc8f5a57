"""Recognises missing values, for both `Session` and the command `import`. A missing value becomes a gap.

Each container has its own mark: None, a null in Arrow and Polars, a mask in numpy, and `NA` or NaN in pandas. Outside
of pandas and text files, NaN is a value like any other.
"""

import sys

import numpy as np
import pyarrow as pa
from pyarrow.compute import call_function

from iotdb_cluster.client.encoding.plain_values import PLAIN_TYPES


def nan_as_gaps(values: pa.Array) -> pa.Array:
    """Replace NaN by null, for sources in which NaN marks a missing value, such as CSV files and pandas."""
    if pa.types.is_floating(values.type):
        is_nan = call_function("is_nan", [values])
        if call_function("any", [is_nan]).as_py():
            return call_function("if_else", [is_nan, None, values])
    return values


def is_missing(value: object) -> bool:
    """Return True for a single value that stands for a gap: None, `pandas.NA`, NaT or `numpy.ma.masked`."""
    if type(value) in PLAIN_TYPES:
        return False
    if value is None or (isinstance(value, np.datetime64 | np.timedelta64) and np.isnat(value)):
        return True
    marks = (("pandas", "NA"), ("pandas", "NaT"), ("numpy.ma", "masked"))
    return any(value is getattr(sys.modules.get(module), name, None) for module, name in marks)
