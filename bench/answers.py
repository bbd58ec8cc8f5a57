"""Compares the answers of all systems with what numpy or DuckDB computes."""

from collections.abc import Sequence
from datetime import datetime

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


def check_rows(answer: Sequence[tuple], expected: Sequence[tuple], what: str) -> None:
    """Raise unless the answer has these rows, in any order. Times are in UTC, and come before the decimals of a row."""
    if len(answer) != len(expected):
        raise AssertionError(f"{what} was answered with {len(answer)} rows instead of {len(expected)}")
    for found, right in zip(zip(*sorted(answer), strict=True), zip(*sorted(expected), strict=True), strict=True):
        if isinstance(right[0], float):
            np.testing.assert_allclose(found, right, rtol=1e-9, atol=1e-9, err_msg=what)
        elif tuple(each.replace(tzinfo=None) if isinstance(each, datetime) else each for each in found) != right:
            raise AssertionError(f"{what} was answered with {found[:10]} instead of {right[:10]}")


def _present(values: ArrayLike) -> ArrayLike:
    flat = np.asarray(values, np.float64).ravel()
    return flat[~np.isnan(flat)]
