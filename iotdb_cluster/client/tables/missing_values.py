"""Recognises missing values, for both `Session` and the command `import`. A missing value becomes a gap."""

import pyarrow as pa
import pyarrow.compute as pc


def nan_as_gaps(values: pa.Array) -> pa.Array:
    """Replace NaN by null, for sources in which NaN marks a missing value, such as CSV files and pandas."""
    if pa.types.is_floating(values.type) and pc.any(is_nan := pc.is_nan(values)).as_py():
        return pc.if_else(is_nan, None, values)
    return values
