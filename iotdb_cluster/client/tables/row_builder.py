"""Builds `MixedRows` from single rows, such as the objects of a JSON message."""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from iotdb_cluster.client.tables.mixed_rows import MixedRows, Shape
from iotdb_cluster.columns.shapes import Shapes
from iotdb_cluster.columns.values import Times
from iotdb_cluster.types.schema import DataType


class PackedRow(NamedTuple):
    """The values of one device at one time, packed as `MixedRows.numbers` has them."""

    shape_number: int
    packed: bytes


def struct_format(types: Sequence[DataType]) -> str:
    """Return the format for `struct.pack` of a row with these types. For a string, pack the result of `add_text`."""
    return "".join(["d" if each in (DataType.FLOAT, DataType.DOUBLE) else "q" for each in types])


class RowBuilder:
    """Collects rows. The caller converts and checks their values, because each protocol has its own rules for that."""

    def __init__(self) -> None:
        self.shapes: list[Shape] = []
        self.texts: list[bytes] = []
        self._devices: list[str] = []
        self._rows: list[PackedRow] = []

    def __len__(self) -> int:
        return len(self._rows)

    def add_shape(self, shape: Shape) -> int:
        """Register a list of fields, and return the number by which rows refer to it."""
        self.shapes.append(shape)
        return len(self.shapes) - 1

    def add_text(self, text: str) -> int:
        """Store a string, and return the number that stands for it in a row."""
        self.texts.append(text.encode())
        return len(self.texts) - 1

    def add_row(self, device: str, row: PackedRow) -> None:
        """Append a row of a device. `device` is a path in stored form."""
        self._devices.append(device)
        self._rows.append(row)

    def rows_at(self, times: Times) -> MixedRows:
        """Return all rows with these times, one for each row.

        If a row has a measurement twice, the last value counts.
        """
        shape_of = np.array([row.shape_number for row in self._rows], np.intp)
        shapes = Shapes.of(self.shapes)
        shapes = shapes.with_last_of_each([field.name for field in shapes.fields])
        widths = shapes.lengths[shape_of]
        numbers = np.frombuffer(b"".join([row.packed for row in self._rows]), np.int64)
        return MixedRows(self._devices, times, shapes, shape_of, np.cumsum(widths) - widths, numbers, self.texts)
