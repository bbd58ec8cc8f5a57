"""Arithmetic on arrays of any type, which compares and subtracts large integers before any rounding."""

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.values import Values


def is_nan(values: Values) -> NDArray[np.bool_]:
    """Return a mask of the NaN values, like `np.isnan`, but for arrays of any type."""
    return np.isnan(values) if values.dtype.kind == "f" else np.zeros(len(values), np.bool_)


def differ(some: Values, others: Values) -> NDArray[np.bool_]:
    """Return a mask of the positions at which two arrays differ.

    All NaN count as equal, so that consecutive NaN values do not count as changes.
    """
    found: NDArray[np.bool_] = (some != others) & ~(is_nan(some) & is_nan(others))
    return found


def subtract(some: Values, others: Values) -> NDArray[np.float64]:
    """Return `some - others` as DOUBLE. Integers are subtracted first, because DOUBLE cannot tell large ones apart."""
    if some.dtype != np.int64 or others.dtype != np.int64:
        with np.errstate(over="ignore", invalid="ignore"):  # infinity and NaN are valid results
            return some.astype(np.float64) - others.astype(np.float64)
    apart = distances(some, others).astype(np.float64)
    return np.where(some < others, -apart, apart)


def distances(some: Values, others: Values) -> NDArray[np.uint64]:
    """Return the absolute differences of 64-bit integers.

    A difference may overflow, but is correct when read as u64.
    """
    found: NDArray[np.uint64] = (np.maximum(some, others) - np.minimum(some, others)).view(np.uint64)
    return found
