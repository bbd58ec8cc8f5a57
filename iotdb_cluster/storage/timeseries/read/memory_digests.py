"""Computes a 64-bit digest of each row in memory, so that a cache can tell whether the rows of a window have changed.

The digest follows from the content of a row, and not from its block, because memory joins its blocks all the time.
It covers all that can affect a read: the device, the time, each value with its column, the number of the last deletion
before the row, and the row's place among those with the same device and time. The sum of some rows' digests stands for
these rows. Digests use Python's `hash`, so they can be compared only within one process.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.sparse import SparseColumns
from iotdb_cluster.columns.values import TIME, Times, Values, native
from iotdb_cluster.types.schema import DataType

Digests = NDArray[np.uint64]


class ChosenRows(NamedTuple):
    """Some rows of a memory block, with a number for the device of each row.

    `clean` is the number of the last deletion before the block.
    """

    block: DeviceRows
    clean: int
    rows: Positions
    devices: Positions


def row_digests(chosen: Iterable[ChosenRows]) -> tuple[Times, Digests]:
    """Return the times of the rows in ascending order, and their digests. The blocks must come oldest first."""
    filled = [each for each in chosen if len(each.rows)]
    if not filled:
        return np.empty(0, TIME), np.empty(0, np.uint64)
    times = np.concatenate([each.block.times[each.rows].astype(TIME) for each in filled])
    devices = np.concatenate([each.devices for each in filled])
    contents = np.concatenate([_contents_of(each) for each in filled])
    # The sort is stable, so rows with the same device and time stay in the order in which they overwrite each other.
    order = np.lexsort((devices, times))
    times, devices, digests = times[order], devices[order], contents[order]
    places = np.arange(len(times))
    is_repeated = np.append(False, (times[1:] == times[:-1]) & (devices[1:] == devices[:-1]))
    repetitions = places - np.maximum.accumulate(np.where(is_repeated, 0, places))
    for numbers in (times, devices, repetitions):
        digests = _mixed(digests + numbers.astype(np.uint64))
    return times, digests


def _contents_of(chosen: ChosenRows) -> Digests:
    """For each row, a digest of its values and of the last deletion before it."""
    contents = _mixed(np.full(len(chosen.rows), chosen.clean, np.uint64))
    for places, columns, bits in _cells_of(chosen.block, chosen.rows):
        np.add.at(contents, places, _mixed(_mixed(bits) + columns))
    return contents


def _cells_of(block: DeviceRows, rows: Positions) -> Iterator[tuple[Positions, Digests, Digests]]:
    """The values in some rows: the place of each among these rows, a digest of its column, and its bits."""
    if isinstance(block.columns, SparseColumns):
        place_of = np.full(len(block), -1)
        place_of[rows] = np.arange(len(rows))
        for data_type, all_cells in block.columns.cells.items():
            cells = all_cells.where(place_of[all_cells.rows] >= 0)
            used, position = np.unique(cells.columns, return_inverse=True)
            columns = _hashes([(cells.names[number], data_type) for number in used.tolist()])
            yield place_of[cells.rows], columns[position], _bits_of(cells.values, data_type)
        return
    for key, column in block.columns.items():
        places = np.arange(len(rows)) if column.valid is None else np.flatnonzero(column.valid[rows])
        if len(places):
            yield places, _hashes([key]), _bits_of(column.values[rows[places]], key[1])


def _bits_of(values: Values, data_type: DataType) -> Digests:
    if data_type is DataType.TEXT:
        return _hashes(values.tolist())
    numbers = native(values, data_type)
    return numbers.view(f"u{numbers.itemsize}").astype(np.uint64)


def _hashes(objects: list[object]) -> Digests:
    return np.fromiter(map(hash, objects), np.int64, len(objects)).view(np.uint64)


def _mixed(numbers: Digests) -> Digests:
    """Scramble each number, as the generator SplitMix64 does. Different numbers stay different."""
    numbers = numbers + np.uint64(0x9E3779B97F4A7C15)
    numbers = (numbers ^ (numbers >> np.uint64(30))) * np.uint64(0xBF58476D1CE4E5B9)
    numbers = (numbers ^ (numbers >> np.uint64(27))) * np.uint64(0x94D049BB133111EB)
    return numbers ^ (numbers >> np.uint64(31))
