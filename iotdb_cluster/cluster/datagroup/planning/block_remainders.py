"""Removes values from a block of inserted rows, because their series will not be created."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.block_rows import chosen_cells
from iotdb_cluster.columns.blocks import Positions, block_of, rows_of
from iotdb_cluster.columns.cell_lists import CellArrays
from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.types.block import Block, CellList
from iotdb_cluster.types.plans import CreateSeriesPlan


class Remainder(NamedTuple):
    block: Block | None
    """None if no value is left."""
    kept: Positions
    """The positions, in the original block, of the rows that still have a value."""
    changed: Positions
    """The positions, in the original block, of the rows that have lost a value."""


def without_series(block: Block, plans: Sequence[CreateSeriesPlan]) -> Remainder:
    """Return what is left of a block without the values of the series that `plans` would create."""
    if isinstance(block.columns, CellList):
        return _of_sparse_block(block, CellArrays.of(block.columns), plans)
    return _of_table(block, plans)


def _places_by_name(block: Block, plans: Sequence[CreateSeriesPlan]) -> Iterator[tuple[str, list[int]]]:
    """Each measurement of each plan, with the positions of its devices in the block."""
    places = {device: place for place, device in enumerate(block.devices)}
    for plan in plans:
        own = [places[device] for device in plan.devices]
        for series in plan.measurements:
            yield series.name, own


def _of_table(block: Block, plans: Sequence[CreateSeriesPlan]) -> Remainder:
    rows = rows_of(block)
    devices: dict[str, Mask] = {}
    for name, places in _places_by_name(block, plans):
        if name not in devices:
            devices[name] = np.zeros(len(block.devices), np.bool_)
        devices[name][places] = True
    counts = rows.counts
    is_changed = np.zeros(len(rows), np.bool_)
    columns = dict(rows.columns)
    for key, column in rows.columns.items():
        if key[0] in devices:
            is_gone = devices[key[0]].repeat(counts)
            is_changed |= is_gone if column.valid is None else is_gone & column.valid
            columns[key] = Column(column.values, ~is_gone if column.valid is None else ~is_gone & column.valid)
    rows = replace(rows, columns=columns)
    kept = np.flatnonzero(rows.has_value())
    left = block_of(rows.with_values(), rules=block.rules) if len(kept) else None
    return Remainder(left, kept, np.flatnonzero(is_changed))


def _of_sparse_block(block: Block, cells: CellArrays, plans: Sequence[CreateSeriesPlan]) -> Remainder:
    """Remove the values of the series that `plans` would create from a sparse block, which lists its values one by one.

    Each value may belong to another measurement, so this function builds no array of rows by measurements.
    """
    width = len(cells.names)
    numbers = {name: number for number, name in enumerate(cells.names)}
    gone = [place * width + numbers[name] for name, places in _places_by_name(block, plans) for place in places]
    is_gone = np.isin(cells.device_of(block.row_ends) * width + cells.name_of, gone)
    changed = np.unique(cells.rows[is_gone])
    if is_gone.all():
        return Remainder(None, changed[:0], changed)
    return Remainder(*chosen_cells(block, cells, ~is_gone), changed)
