"""Describes `MixedRows` for the memory of each series' latest value."""

import struct
from collections.abc import Hashable, Sequence
from itertools import pairwise

import numpy as np

from iotdb_cluster.client.tables.mixed_rows import MixedRows
from iotdb_cluster.storage.columns.blocks import Positions
from iotdb_cluster.storage.columns.latest_values import RowsWrite, SeriesGroup
from iotdb_cluster.storage.columns.values import DECIMALS, Times
from iotdb_cluster.types.schema import DataType

_TEXT_BYTES, _FIELD_BYTES = 40, 100
"""The estimated memory for a string without its characters, and for a field."""


class MixedWrite(RowsWrite):
    """A write of at least one row of `MixedRows`. It refers to their arrays."""

    __slots__ = ("_groups", "_name_keys", "_rows")

    def __init__(self, rows: MixedRows, rests_ns: Times, sender: str = "") -> None:
        shapes = rows.shapes
        value_bytes = rows.numbers.nbytes + shapes.numbers.nbytes + _FIELD_BYTES * len(shapes.fields)
        if rows.texts:
            value_bytes += sum(map(len, rows.texts)) + _TEXT_BYTES * len(rows.texts)
        self._rows = rows
        self._groups: Sequence[SeriesGroup] | None = None
        form: Hashable
        if len(shapes) == 1:
            form = frozenset(self._names_of(0))
        else:
            # Telegraf shuffles the fields of each line. The sum of their hashes does not depend on their order.
            hashes = np.array([*[hash(field.name) for field in shapes.fields], 0])
            self._name_keys = shapes.sums(hashes.take(shapes.numbers)).take(rows.shape_of)
            form = self._name_keys.tobytes()
        super().__init__(rows.devices, rows.times, rests_ns, form, value_bytes, sender)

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

    def groups(self) -> Sequence[SeriesGroup]:
        if self._groups is None:
            self._groups = self._find_groups()
        return self._groups

    def _find_groups(self) -> list[SeriesGroup]:
        """Group the series by the rows' sets of names, or by single names if that gives fewer groups."""
        rows, shapes = self._rows, self._rows.shapes
        if len(shapes) == 1:
            return [(self._names_of(0), rows.devices)]
        order, bounds = _runs(self._name_keys)
        if len(bounds) <= len(shapes.fields) + 1:
            names = [self._names_of(shape) for shape in rows.shape_of[order[bounds[:-1]]].tolist()]
        else:
            row_of, field_of, _ = shapes.cells(rows.shape_of, rows.starts)
            cells, bounds = _runs(field_of)
            order, names = row_of[cells], [[shapes.fields[at].name] for at in field_of[cells[bounds[:-1]]].tolist()]
        devices = (
            rows.devices
            if len(names) == 1 and len(order) == len(rows)
            else [rows.devices[row] for row in order.tolist()]
        )
        return [(own, devices[low:high]) for own, (low, high) in zip(names, pairwise(bounds), strict=True)]

    def _names_of(self, shape: int) -> list[str]:
        return [field.name for field in self._rows.shapes[shape] if field]


def _runs(keys: Positions) -> tuple[Positions, Sequence[int]]:
    """Return the order that brings equal keys together, and the bounds of their runs in that order."""
    order = keys.argsort()
    ordered = keys[order]
    return order, [0, *(np.flatnonzero(ordered[1:] != ordered[:-1]) + 1).tolist(), len(keys)] if len(keys) else [0]
