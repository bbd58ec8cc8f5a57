"""Compares the answers of all systems with what numpy computes."""

import numpy as np
import pyarrow as pa
from numpy.typing import ArrayLike

LABELS = {"time", "device", "timeseries", "datatype"}
"""Columns that only say where a value belongs."""


def check(answer: pa.Table, expected: ArrayLike, what: str) -> None:
    """Raise unless the answer has these values: row by row, its columns in the order of their names, without nulls."""
    if "Timeseries" in answer.column_names:
        answer = answer.sort_by("Timeseries")
    names = sorted(name for name in answer.column_names if name.lower() not in LABELS)
    found = np.column_stack([answer[name].cast(pa.float64()).to_numpy() for name in names])
    np.testing.assert_allclose(_present(found), _present(expected), rtol=1e-9, atol=1e-9, err_msg=what, strict=True)


def _present(values: ArrayLike) -> ArrayLike:
    flat = np.asarray(values, np.float64).ravel()
    return flat[~np.isnan(flat)]
