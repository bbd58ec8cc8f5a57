"""Describes `MixedRows` for the search for collisions, and applies its result to them."""

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from iotdb_cluster.client.tables.mixed_rows import MixedRows
from iotdb_cluster.collisions.finding import value_keys
from iotdb_cluster.collisions.resolving import Collision, Resolution
from iotdb_cluster.collisions.sent_values import RowsWrite, SentValues
from iotdb_cluster.columns.blocks import Positions
from iotdb_cluster.columns.frames import ranges
from iotdb_cluster.columns.numbering import Coded, hashes_of
from iotdb_cluster.columns.shapes import SKIPPED, Shapes, names_of_fields
from iotdb_cluster.columns.values import DECIMALS, Times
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

    def values_in(self, rows: Positions) -> SentValues:
        own = self._rows
        row_of, field_of, positions = own.shapes.cells(own.shape_of[rows], own.starts[rows])
        fields = Coded(own.shapes.fields, field_of).without_unused()
        types = np.array([field.data_type for field in fields.values], np.int8)[fields.codes]
        numbers, is_text = own.numbers[positions], types == DataType.TEXT
        keys = np.where(np.isin(types, list(DECIMALS)), value_keys(numbers.view(np.float64)), value_keys(numbers))
        keys[is_text] = hashes_of(map(own.texts.__getitem__, numbers[is_text].tolist()))
        return SentValues(rows[row_of], Coded([field.name for field in fields.values], fields.codes), keys)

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


def resolved_rows(rows: MixedRows, resolution: Resolution) -> MixedRows:
    """Return rows with their new timestamps and without refused or skipped values. Clean rows stay the same object."""
    if resolution.times is not None:
        rows = replace(rows, times=resolution.times)
    left_out = [*resolution.refused, *resolution.skipped]
    return _without_values(rows, left_out) if left_out else rows


def _without_values(rows: MixedRows, left_out: Sequence[Collision]) -> MixedRows:
    shapes, skipped = rows.shapes, {(each.row, each.name) for each in left_out}
    changed = np.unique([each.row for each in left_out])
    lengths = shapes.lengths[rows.shape_of[changed]]
    numbers = shapes.numbers[ranges(shapes.bounds[rows.shape_of[changed]], lengths)]
    cells = zip(changed.repeat(lengths).tolist(), numbers.tolist(), strict=True)
    numbers[[(row, shapes.fields[number].name) in skipped for row, number in cells]] = SKIPPED
    bounds = np.append(shapes.bounds, shapes.bounds[-1] + lengths.cumsum())
    shape_of = rows.shape_of.copy()
    shape_of[changed] = len(shapes) + np.arange(len(changed))
    return replace(rows, shapes=Shapes(shapes.fields, np.append(shapes.numbers, numbers), bounds), shape_of=shape_of)
