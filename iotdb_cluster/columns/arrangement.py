"""Divides rows with different fields into blocks, in clients and in nodes (docs/internals/writes.md, "Blocks").

A table is the cheapest form for each value, but it has a cost for each column and each empty cell. A sparse block has
neither. So devices get a table where it is well filled, and all other rows share one sparse block.

All rows of a device are in one block, in their order. Only without sparse blocks may they go on in the next one.

A *field* is a measurement's name, type and properties. A row's *shape* is its list of fields.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property

import numpy as np

from iotdb_cluster.columns.block_layouts import BlockLayout, SparseLayout, TableLayout
from iotdb_cluster.columns.blocks import ENDS, Positions
from iotdb_cluster.columns.frames import last_of_equal
from iotdb_cluster.columns.numbering import Coded
from iotdb_cluster.columns.shapes import SKIPPED, CodedFields, Shapes
from iotdb_cluster.types.block import ColumnHead

OWN_TABLE_VALUES = 400
"""The number of values from which devices with the same fields get a table block of their own.

These devices must also have at least `VALUES_PER_COLUMN` rows together.
"""
VALUES_PER_COLUMN = 8
CELLS_PER_VALUE = 4
"""The most cells per value in a table block, apart from the small tables of `SMALL_TABLE_CELLS`.

If sparse blocks are allowed, a table with empty cells also needs `VALUES_PER_COLUMN` values per column.
"""
FEW_COLUMNS = 64
"""The most fields for which rows that all have the same fields become a table block, however few the rows are.

Such a table keeps the order of the fields.
"""
SMALL_TABLE_CELLS = 4_096
"""The number of cells up to which a table may have any number of empty ones, if sparse blocks are not allowed."""


@dataclass(frozen=True, slots=True)
class ShapedRows:
    """The devices and fields of rows, without their times and values."""

    devices: Sequence[str]
    shapes: Shapes[ColumnHead]
    """The lists of fields of the rows. Each list writes at least one value, and has each measurement once."""
    shape_of: Positions
    starts: Positions
    """For each row, the position of its first value among the values of all rows."""


def arranged(
    rows: ShapedRows, *, allows_sparse: bool, allows_sparse_texts: bool = False, only: Sequence[int] | None = None
) -> list[BlockLayout]:
    """Divide rows into blocks, and return the layout of each.

    `only` has the ascending positions of the rows to take. Fields without a type can be in a sparse block only with
    `allows_sparse_texts`, and then no field may have a type.
    """
    if not len(rows.devices if only is None else only):
        return []
    chosen = None if only is None else np.array(only)
    return list(_Arranger(rows, chosen, allows_sparse=allows_sparse, allows_sparse_texts=allows_sparse_texts).layouts())


class _Arranger:
    """Decides which rows share a block, and whether that block is a table or sparse.

    Its arrays have the rows sorted by device. *Members* are ascending positions in these arrays.
    """

    def __init__(
        self, rows: ShapedRows, chosen: Positions | None, *, allows_sparse: bool, allows_sparse_texts: bool
    ) -> None:
        self._allows_sparse_texts = allows_sparse_texts
        self._is_sparse_allowed = allows_sparse
        self._shapes = rows.shapes
        given = Coded.of(rows.devices)
        devices = (given.without_unused() if chosen is None else given.take(chosen)).in_order()
        # numpy sorts 16-bit numbers fastest.
        order = devices.codes.astype(np.min_scalar_type(len(devices.values))).argsort(kind="stable")
        self._order = order if chosen is None else chosen[order]
        self._shape_of = rows.shape_of[self._order]
        self._starts = rows.starts[self._order]
        self._paths = tuple(devices.values)
        self._places = devices.codes[order]
        """For each row, the position of its device in `_paths`."""
        self._ends = np.bincount(self._places).cumsum(dtype=ENDS)

    def layouts(self) -> Iterator[BlockLayout]:
        is_one_block = len(self._shapes) == 1 or len(self._paths) == 1
        if is_one_block or self._shapes.widths[self._shape_of].sum() <= OWN_TABLE_VALUES:
            yield from self._together(np.arange(len(self._order)))
            return
        kinds = self._kinds
        by_kind = np.argsort(kinds, kind="stable")
        ends = last_of_equal(kinds[by_kind]).nonzero()[0] + 1
        heights = np.diff(ends, prepend=0)
        samples = by_kind[ends - 1]
        values = heights * self._shapes.widths[self._shape_of[samples]]
        has_own = (kinds[samples] != 0) & (heights >= VALUES_PER_COLUMN) & (values >= OWN_TABLE_VALUES)
        for end, height in zip(ends[has_own].tolist(), heights[has_own].tolist(), strict=True):
            yield from self._together(by_kind[end - height : end])
        others = by_kind[~has_own.repeat(heights)]
        if len(others):
            yield from self._together(np.sort(others))

    @cached_property
    def _fields(self) -> CodedFields[ColumnHead]:
        return CodedFields.of(self._shapes.fields)

    @cached_property
    def _allows_sparse(self) -> bool:
        are_typed = all(data_type is not None for data_type, _ in self._fields.kinds.values)
        return self._is_sparse_allowed and (are_typed or self._allows_sparse_texts)

    @cached_property
    def _kinds(self) -> Positions:
        """For each row, a hash of the set of its fields, or 0 if the rows of its device have different sets.

        The hash only decides which rows share a block. If two sets have the same hash, their table has empty cells.
        """
        mixed = (self._shapes.numbers - SKIPPED) * 0x1E37_79B9_7F4A_7C15
        mixed = (mixed ^ (mixed >> 31)) * 0x3F58_476D_1CE4_E5B9
        kinds = self._shapes.sums(mixed ^ (mixed >> 29))[self._shape_of]
        if len(self._paths) < len(kinds):
            is_mixed = np.zeros(len(self._paths), np.bool_)
            is_mixed[self._places[kinds != kinds[self._ends - 1][self._places]]] = True
            kinds[is_mixed[self._places]] = 0
        return kinds

    def _together(self, members: Positions) -> Iterator[BlockLayout]:
        """Yield the layout of one block for the rows at the positions `members`.

        If that block would have to be sparse, and sparse blocks are not allowed, yield several table layouts instead.
        """
        shape_of, starts = self._shape_of[members], self._starts[members]
        if (shape := self._common_shape(shape_of)) is not None:
            offsets = np.array([[at] for at, field in enumerate(shape) if field])
            yield TableLayout(*self._rows_of(members), starts + offsets, tuple(filter(None, shape)))
            return
        row_of, field_of, positions = self._shapes.cells(shape_of, starts)
        fields, is_used = self._fields, np.bincount(field_of, minlength=len(self._fields)) > 0
        if not is_used.all():
            fields, field_of = fields.take(is_used.nonzero()[0]), (is_used.cumsum() - 1)[field_of]
        if self._is_table(len(members), fields, len(positions)):
            yield TableLayout.of_cells(*self._rows_of(members), fields, (row_of, field_of, positions))
        elif self._allows_sparse:
            yield SparseLayout.of_cells(*self._rows_of(members), fields, (row_of, field_of, positions))
        else:
            # Similar devices stay together. All rows of a device have the same kind, so they keep their order.
            by_kind = members[np.argsort(self._kinds[members], kind="stable")]
            for half in np.array_split(by_kind, 2):
                yield from self._together(np.sort(half))

    def _common_shape(self, shape_of: Positions) -> Sequence[ColumnHead | None] | None:
        """Return the fields of some rows if all have the same ones in the same order, and at most `FEW_COLUMNS`."""
        shapes, first = self._shapes, shape_of[0]
        length = shapes.bounds[first + 1] - shapes.bounds[first]
        if length > FEW_COLUMNS:
            return None
        if len(shapes) > 1:
            if (shapes.lengths[shape_of] != length).any():
                return None
            numbers = shapes.numbers[shapes.bounds[shape_of, None] + np.arange(length)]
            if (numbers != numbers[0]).any():
                return None
        return shapes[first]

    def _is_table(self, rows: int, fields: CodedFields[ColumnHead], values: int) -> bool:
        cells = rows * len(fields)
        if not self._allows_sparse:
            return cells <= max(SMALL_TABLE_CELLS, CELLS_PER_VALUE * values)
        if cells == values and len(fields) <= FEW_COLUMNS:
            return True
        is_filled = cells <= CELLS_PER_VALUE * values and values >= VALUES_PER_COLUMN * len(fields)
        # A table has one column for a name and a type, so it cannot give new series different properties.
        return is_filled and len({field[:2] for field in fields}) == len(fields)

    def _rows_of(self, members: Positions) -> tuple[tuple[str, ...], bytes, Positions]:
        """The devices of a block, the ends of their rows, and the positions that the rows had in the request."""
        if len(members) == len(self._order):
            return self._paths, self._ends.tobytes(), self._order
        if len(self._paths) == len(self._order):
            places, ends = members, self._ends[: len(members)]
        else:
            places = self._places[members]
            ends = last_of_equal(places).nonzero()[0].astype(ENDS) + 1
            places = places[ends - 1]
        return tuple(map(self._paths.__getitem__, places.tolist())), ends.tobytes(), self._order[members]
