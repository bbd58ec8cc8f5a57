"""Describes `MixedRows` for the memory of each series' latest value."""

import struct

import numpy as np

from iotdb_cluster.client.tables.mixed_rows import MixedRows
from iotdb_cluster.storage.columns.blocks import Positions
from iotdb_cluster.storage.columns.numbering import hashes_of
from iotdb_cluster.storage.columns.sent_values import RowsWrite
from iotdb_cluster.storage.columns.shapes import names_of_fields
from iotdb_cluster.storage.columns.values import DECIMALS, Times
from iotdb_cluster.types.schema import DataType

_TEXT_BYTES, _FIELD_BYTES = 40, 100
"""The estimated memory for a string without its characters, and for a field."""


class MixedWrite(RowsWrite):
    """A write of at least one row of `MixedRows`. It refers to their arrays."""

    __slots__ = ("_hashes", "_rows")

    def __init__(self, rows: MixedRows, rests_ns: Times, sender: str = "") -> None:
        shapes = rows.shapes
        value_bytes = rows.numbers.nbytes + shapes.numbers.nbytes + _FIELD_BYTES * len(shapes.fields)
        if rows.texts:
            value_bytes += sum(map(len, rows.texts)) + _TEXT_BYTES * len(rows.texts)
        self._rows = rows
        self._hashes: Positions | None = None
        super().__init__(rows.devices, rows.times, rests_ns, value_bytes, sender)

    def values_of(self, row: int) -> dict[str, object]:
        rows = self._rows
        fields, start = rows.shapes[rows.shape_of[row]], rows.starts[row]
        values: dict[str, object] = {}
        for field, number in zip(fields, rows.numbers[start : start + len(fields)].tolist(), strict=True):
            if field is None:
                continue
            if field.data_type in DECIMALS:
                (values[field.name],) = struct.unpack("d", struct.pack("q", number))
            else:
                values[field.name] = rows.texts[number] if field.data_type is DataType.TEXT else number
        return values

    def name_keys(self) -> Positions:
        # Telegraf shuffles the fields of each line. The sum of their hashes does not depend on their order.
        shapes = self._rows.shapes
        return shapes.sums(self._name_hashes().take(shapes.numbers)).take(self._rows.shape_of)

    def cells(self, rows: Positions) -> tuple[Positions, Positions]:
        own = self._rows
        row_of, field_of, _ = own.shapes.cells(own.shape_of[rows], own.starts[rows])
        return rows[row_of], self._name_hashes()[field_of]

    def _name_hashes(self) -> Positions:
        """Return the hash of each field's name, followed by 0 for the number of a skipped value."""
        if self._hashes is None:
            self._hashes = np.concatenate([hashes_of(names_of_fields(self._rows.shapes.fields)), [0]])
        return self._hashes
