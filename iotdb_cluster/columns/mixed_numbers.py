"""Converts numbers for a column that they share with other types (docs/data-model.md, "Mixed numbers")."""

import numpy as np
import pyarrow as pa

from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.values import NATIVE, Values
from iotdb_cluster.columns.widening import are_rounded
from iotdb_cluster.types.schema import DataType


class IntegerRounded(ValueError):
    """The error that an integer would be rounded in a DOUBLE column. The message has no advice."""

    def __init__(self, name: str, integer: int) -> None:
        super().__init__(
            f"{name} has the integer {integer}, which would be rounded in the column that it shares with decimals"
        )
        self.name = name


def in_common_type(column: Column, own: DataType, common: DataType, name: str) -> Column:
    """Convert the values of the series `name` to the type of the column that it shares. Raise `IntegerRounded`."""
    if own is common:
        return column
    if own is DataType.FLOAT:
        return Column(_shortest_decimals(column.values), column.valid)
    if own is DataType.INT64 and (is_rounded := are_rounded(column)).any():
        raise IntegerRounded(name, int(column.values[is_rounded.argmax()]))
    return Column(column.values.astype(NATIVE[common]), column.valid)


def is_same_as_float(number: float) -> bool:
    """Tell whether FLOAT values are sure to compare with `number` in the same way after their conversion to DOUBLE.

    `in_common_type` converts a FLOAT to the DOUBLE with the same shortest decimal text, which may change its value. So
    `number` must be exactly a FLOAT, and one that this conversion leaves unchanged. That holds for 0.5, but neither for
    0.1 nor for 0.10000000149011612, the FLOAT nearest to it.
    """
    with np.errstate(over="ignore"):
        rounded = np.array([number], np.float32)
    return float(rounded[0]) == number == float(_shortest_decimals(rounded)[0])


def _shortest_decimals(floats: Values) -> Values:
    """Convert each FLOAT to the DOUBLE with the same shortest decimal text.

    A plain conversion would turn -999.9 into -999.9000244140625, which no longer equals -999.9.
    """
    doubles: Values = pa.array(floats).cast(pa.string()).cast(pa.float64()).to_numpy().copy()
    return doubles
