"""Functions for `DeviceRows` with sparse columns, whose work follows from their points and series."""

from collections.abc import Mapping
from itertools import count, repeat
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import ENDS, ColumnKey, DeviceRows, Ends, block_of, packed
from iotdb_cluster.columns.cell_lists import CellArrays, bits_of
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.sparse import Cells, SparseColumns, cells_of
from iotdb_cluster.columns.values import TIME, native
from iotdb_cluster.types.block import PLAIN_KINDS, Block
from iotdb_cluster.types.schema import DataType, Properties
from iotdb_cluster.types.write_rules import V2020_WRITES, WriteRules


class SeriesOfPoints(NamedTuple):
    """The distinct series among some points, sorted by device, and the series of each point."""

    devices: list[int]
    """The position of each series' device."""
    names: list[str]
    series_of: Positions


def series_of_points(ends: Ends, cells: Cells) -> SeriesOfPoints:
    """Number the series of some cells. `ends` holds the end of each device's rows."""
    width = len(cells.names)
    numbers = ends.searchsorted(cells.rows, "right") * width + cells.columns
    if len(ends) * width <= len(numbers):
        is_used = np.bincount(numbers) > 0
        used, series_of = np.flatnonzero(is_used), (is_used.cumsum() - 1)[numbers]
    else:
        used, series_of = np.unique(numbers, return_inverse=True)
    devices, columns = np.divmod(used, max(1, width))
    return SeriesOfPoints(devices.tolist(), list(map(cells.names.__getitem__, columns.tolist())), series_of)


def common_cells(own: Cells, other: Cells) -> tuple[Positions, Positions]:
    """Return the positions in `own` and in `other` of the values with the same row and measurement.

    Each of the two may have its own list of names.
    """
    numbers = dict(zip(own.names, count()))
    columns = np.fromiter(map(numbers.get, other.names, repeat(-1)), np.int32)[other.columns]
    (known,) = (columns >= 0).nonzero()
    if not len(own.rows) or not len(known):
        return known[:0], known[:0]
    cell_numbers, wanted = own.cell_numbers, other.rows[known] * len(own.names) + columns[known]
    order = cell_numbers.argsort(kind="stable")
    places = order[cell_numbers[order].searchsorted(wanted).clip(max=len(order) - 1)]
    is_common = cell_numbers[places] == wanted
    return places[is_common], known[is_common]


def block_in_form_of(
    rows: DeviceRows, props: Mapping[ColumnKey, Properties] | None = None, rules: WriteRules = V2020_WRITES
) -> Block:
    """Convert rows to a sparse block if their columns are sparse, and otherwise to a table."""
    return (sparse_block_of if isinstance(rows.columns, SparseColumns) else block_of)(rows, props, rules)


def sparse_block_of(
    rows: DeviceRows, props: Mapping[ColumnKey, Properties] | None = None, rules: WriteRules = V2020_WRITES
) -> Block:
    """Convert rows to a sparse block, as `block_of` converts them to a table. Each row must have a value."""
    props = props or {}
    listed = SparseColumns.of(len(rows), cells_of(rows.columns, len(rows)))
    names = sorted({name for name, _ in listed})
    places = dict(zip(names, range(len(names)), strict=True))
    kinds = {kind: number for number, kind in enumerate(PLAIN_KINDS)}
    fields = []
    for data_type, cells in listed.cells.items():
        used = cells.used
        kind_of = np.zeros(len(cells.names), np.uint8)
        own = [(data_type, props.get((cells.names[at], data_type), ())) for at in used]
        kind_of[used] = [kinds.setdefault(kind, len(kinds)) for kind in own]
        if data_type is DataType.TEXT:
            bits = np.fromiter(map(len, cells.values.tolist()), np.int64, len(cells.values))
        else:
            bits = bits_of(native(cells.values, data_type), data_type)
        fields.append((cells.rows, cells.columns_in(places), kind_of[cells.columns], bits))
    row_of, name_of, kind_of, bits = map(np.concatenate, zip(*fields, strict=True))
    # The values of each type are in order already, and so the texts need not be moved.
    order = np.argsort(row_of * len(names) + name_of, kind="stable")
    texts = listed.cells.get(DataType.TEXT)
    arrays = CellArrays(
        names=names,
        special_kinds=tuple(kinds)[len(PLAIN_KINDS) :],
        ends=np.bincount(row_of, minlength=len(rows)).cumsum(dtype=ENDS),
        name_of=name_of[order],
        kind_of=kind_of[order],
        bits=bits[order],
        content=b"" if texts is None else b"".join(texts.values.tolist()),
    )
    return Block(rows.devices, packed(rows.ends), packed(rows.times.astype(TIME, copy=False)), arrays.packed(), rules)
