"""Converts numbers for a column that they share with other types (docs/data-model.md, "Mixed numbers")."""

import numpy as np
import pyarrow as pa

from iotdb_cluster.storage.columns.frames import Column
from iotdb_cluster.storage.columns.values import NATIVE, Values
from iotdb_cluster.storage.columns.widening import are_rounded
from iotdb_cluster.types.schema import DataType


class IntegerRounded(ValueError):
    """A column of the type DOUBLE cannot hold an integer. Each reader has its own remedy."""

    def __init__(self, name: str, integer: int) -> None:
        super().__init__(
            f"{name} has the integer {integer}, which would be rounded in the column that it shares with decimals"
        )
        self.name = name


def in_common_type(column: Column, own: DataType, common: DataType, name: str) -> Column:
    """The values of the series called `name` in the type of their column. Raises `IntegerRounded`."""
    if own is common:
        return column
    if own is DataType.FLOAT:
        return Column(_shortest_decimals(column.values), column.valid)
    if own is DataType.INT64 and (is_rounded := are_rounded(column)).any():
        raise IntegerRounded(name, int(column.values[is_rounded.argmax()]))
    return Column(column.values.astype(NATIVE[common]), column.valid)


def is_same_as_float(number: float) -> bool:
    """True if a FLOAT compares alike with this number before and after `in_common_type`."""
    with np.errstate(over="ignore"):
        rounded = np.array([number], np.float32)
    return float(rounded[0]) == number == float(_shortest_decimals(rounded)[0])


def _shortest_decimals(floats: Values) -> Values:
    """A FLOAT becomes the DOUBLE that is written alike. With its bits, -999.9 would no longer equal -999.9."""
    doubles: Values = pa.array(floats).cast(pa.string()).cast(pa.float64()).to_numpy().copy()
    return doubles
