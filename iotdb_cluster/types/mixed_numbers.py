"""The type of a column that holds series with the same measurement name, but different numeric types
(docs/data-model.md, "Mixed numbers").
"""

from collections.abc import Iterable

from iotdb_cluster.types.schema import DataType, LogicalType

_INTEGERS = frozenset({DataType.INT32, DataType.INT64})
_NUMBERS = _INTEGERS | {DataType.FLOAT, DataType.DOUBLE}


def common_type(types: Iterable[DataType | LogicalType]) -> DataType | None:
    """Return the type of a column that holds numbers of all these types.

    Return None if no type is given, or if one is not numeric.
    """
    distinct = set(types)
    if not distinct or not distinct <= _NUMBERS:
        return None
    if len(distinct) == 1:
        return DataType(distinct.pop())
    return DataType.INT64 if distinct == _INTEGERS else DataType.DOUBLE
