"""Limits the memory of computed values, and estimates it beforehand (docs/internals/reads.md, "Computed values")."""

from collections.abc import Sequence

import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.server.query.context import BatchTooLarge, Guard, QueryTooLarge
from iotdb_cluster.server.query.functions.scalars import Array, as_text
from iotdb_cluster.server.query.rows import CELL_BYTES
from iotdb_cluster.sql.expressions import Call
from iotdb_cluster.types.helpers.sizes import KIB, MIB

_BATCH_DIVISOR = 4
"""The divisor that gives a batch a quarter of the query's free memory. The rest is for brief copies and for a page."""
_LEAST_BATCH_BYTES = 64 * KIB
"""The least memory of a batch. With it, a query at its limit fails, instead of going on very slowly row by row."""
_MOST_BYTES = 1_024 * MIB
"""The most memory of a batch under any limit. An Arrow array cannot hold 2 GB of strings."""

_NUMBER_TEXT_BYTES = 32
"""The most bytes that CAST makes of a number."""
_CASE_GROWTH = 3
"""How many times as long a string can become in upper or lower case, as `ΐ` does."""


class ValueBudget:
    """The memory that the values which are computed for one batch may take, with all intermediate results.

    If they need more, `BatchTooLarge` tells the caller to try fewer rows or devices.
    """

    def __init__(self, guard: Guard) -> None:
        self._guard = guard
        self.used_bytes = 0

    @property
    def share(self) -> float:
        """Return the fraction of the budget that is used."""
        return self.used_bytes / self._most_bytes()

    def require(self, size_bytes: int) -> None:
        """Raise unless values of this size still fit. Call it before they are computed."""
        if self.used_bytes + size_bytes > self._most_bytes():
            raise self._refusal(self.used_bytes + size_bytes)

    def take(self, size_bytes: int) -> None:
        """Count values of this size as used, and raise if they do not fit."""
        self.require(size_bytes)
        self.used_bytes += size_bytes

    def _most_bytes(self) -> int:
        return max(_LEAST_BATCH_BYTES, min(_MOST_BYTES, self._guard.spare_bytes) // _BATCH_DIVISOR)

    def _refusal(self, size_bytes: int) -> Exception:
        return BatchTooLarge()


class RowBudget(ValueBudget):
    """The budget of a single row, which cannot be divided. It may take all free memory of the query."""

    def _most_bytes(self) -> int:
        return max(_LEAST_BATCH_BYTES, min(_MOST_BYTES, self._guard.spare_bytes))

    def _refusal(self, size_bytes: int) -> Exception:
        return QueryTooLarge(
            f"the values that are computed for one row need {size_bytes / MIB:,.1f} MB or more, but "
            f"query_memory_limit_mb leaves them {self._most_bytes() / MIB:,.1f} MB: compute shorter strings, or fewer "
            "columns at once"
        )


class ConstantBudget(ValueBudget):
    """The small budget of an expression of constants, which is computed while its statement is planned."""

    def __init__(self) -> None:
        self.used_bytes = 0

    def _most_bytes(self) -> int:
        return _LEAST_BATCH_BYTES


def most_result_bytes(call: Call, arguments: Sequence[Array], count: int) -> int:
    """Return an upper bound for the memory of a call's result in `count` rows, given its computed arguments.

    Every function that can return a longer string than its first argument needs a case here.
    """
    cells = CELL_BYTES * count
    match call.name:
        case "concat" | "const":
            options = sum(len(text.encode("utf-8", "surrogateescape")) for _, text in call.options)
            return cells + options * count + sum(string_bytes(each, count) for each in arguments)
        case "case":
            constants = [string_bytes(each, count) for each in arguments if isinstance(each, pa.Scalar)]
            others = [string_bytes(each, count) for each in arguments if not isinstance(each, pa.Scalar)]
            return cells + max(constants, default=0) + sum(others)
        case "replace":
            return cells + string_bytes(arguments[0], count) + _growth_by_replace(count, *arguments)
        case "upper" | "lower":
            return cells + _CASE_GROWTH * string_bytes(arguments[0], count)
        case "cast":
            return cells + (string_bytes(arguments[0], count) or _NUMBER_TEXT_BYTES * count)
    return cells + string_bytes(arguments[0], count)


def string_bytes(array: Array, count: int) -> int:
    """Return the length of all strings of an array, or of a scalar that is repeated `count` times. 0 for numbers."""
    if not (pa.types.is_binary(array.type) or pa.types.is_string(array.type)):
        return 0
    return _total(pc.binary_length(array), count)


def _growth_by_replace(count: int, texts: Array, old: Array, new: Array) -> int:
    growth = string_bytes(new, 1) - string_bytes(old, 1)
    if growth <= 0 or not old.as_py():
        return 0
    return growth * _total(pc.count_substring(as_text(texts), old.as_py()), count)


def _total(numbers: Array, count: int) -> int:
    if isinstance(numbers, pa.Scalar):
        return count * int(numbers.as_py() or 0)
    return int(pc.sum(numbers, min_count=0).as_py())
