"""Divides a large write into *steps*, which are sent one after the other (docs/internals/writes.md, "Steps").

A node applies a log entry in one piece, and does nothing else for any of its groups meanwhile. Each string, device and
column becomes a Python object there. So the cost of a block is counted in strings, and a step has about as many as a
node applies in 50 ms. A long string or name counts as several, because its bytes are copied several times. Numbers in a
table are only copied, mostly on their way to the followers, so several count as one string.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from operator import itemgetter

import numpy as np

from iotdb_cluster.columns.block_rows import chosen_cells, chosen_rows, row_ranges, rows_with_values
from iotdb_cluster.columns.blocks import ENDS
from iotdb_cluster.columns.cell_lists import CellArrays
from iotdb_cluster.server.requests.ingest.layout import PlacedBlock
from iotdb_cluster.types.block import Block, CellList, NumberColumns, Packed
from iotdb_cluster.types.schema import WIDTH_BYTES

STEP_COST = 200_000
UNDIVIDED_STEPS = 2
"""The number of steps that a write may be worth and still be sent whole.

Dividing has a cost that ordinary batches should not pay. A larger write starts flushes, which then take half of the
interpreter's time from its steps.
"""
_DEVICE_COST = 20
_COLUMN_COST = 32
_BLOCK_COST = 400
_BYTES_PER_COST = 16
_NUMBERS_PER_COST = 6
_NAME_OF = itemgetter(0)


def stays_whole(blocks: Sequence[PlacedBlock]) -> bool:
    """Tell whether a write is small enough to be sent without steps."""
    return sum([_cost_of(each.block) for each in blocks]) <= UNDIVIDED_STEPS * STEP_COST


def most_columns() -> int:
    """Return the number of columns with short names that a block may have in one step."""
    return max(1, STEP_COST // _COLUMN_COST)


def steps_of(blocks: Sequence[PlacedBlock]) -> Iterator[list[PlacedBlock]]:
    """Yield the blocks of each step. The values of a series keep their order.

    A row is in one step, unless it or its table has more columns than a step may have.
    """
    step: list[PlacedBlock] = []
    step_cost = 0
    for given in blocks:
        for narrow in _by_columns(given):
            for piece in _by_rows(narrow):
                cost = _cost_of(piece.block)
                if step and step_cost + cost > STEP_COST:
                    yield step
                    step, step_cost = [], 0
                step.append(piece)
                step_cost += cost
    yield step


def _cost_of(block: Block) -> int:
    columns, cost = block.columns, _BLOCK_COST + _cost_of_names(block.devices, _DEVICE_COST)
    if type(columns) is NumberColumns:
        cost += _cost_of_names(list(map(_NAME_OF, columns.heads)), _COLUMN_COST)
        return cost + (len(columns.values) + len(block.times)) // (8 * _NUMBERS_PER_COST)
    column_cost = _cost_of_names(_names_of(block), _COLUMN_COST)
    if isinstance(columns, CellList):
        # A name is expensive only while its series is new. Later pieces may repeat all names, however small they are.
        column_cost = min(column_cost, UNDIVIDED_STEPS * STEP_COST + 1)
        return max(column_cost, cost + len(columns.kind_of) + len(columns.texts) // _BYTES_PER_COST)
    return cost + column_cost + _cost_of_cells(block)


def _names_of(block: Block) -> Sequence[str]:
    return block.columns.names if isinstance(block.columns, CellList) else list(map(_NAME_OF, block.heads))


def _cost_of_names(names: Sequence[str], cost_of_one: int) -> int:
    return cost_of_one * len(names) + sum(map(len, names)) // _BYTES_PER_COST


def _most_names(names: Sequence[str], cost_of_one: int) -> int:
    """Return how many of these devices or columns fill a step, if they have the average length."""
    return max(1, STEP_COST * len(names) // _cost_of_names(names, cost_of_one))


def cost_of_cells(rows: int, column_count: int, strings: Sequence[Packed]) -> int:
    """Return the cost of the cells of a table or a tablet. `strings` are its columns of strings.

    Both forms need 4 bytes to delimit each string. The timestamps count as another column of numbers.
    """
    string_count, number_count = rows * len(strings), rows * (column_count - len(strings) + 1)
    string_bytes = sum(map(len, strings)) - 4 * string_count
    return string_count + string_bytes // _BYTES_PER_COST + number_count // _NUMBERS_PER_COST


def _cost_of_cells(block: Block) -> int:
    strings = [each.values for each in block.table if each.data_type not in WIDTH_BYTES]
    return cost_of_cells(block.rows, len(block.table), strings)


def _by_columns(given: PlacedBlock) -> Iterator[PlacedBlock]:
    """Divide a very wide table into tables with fewer columns. Each has the rows with a value in its columns."""
    columns, most = given.block.columns, _most_names(_names_of(given.block), _COLUMN_COST)
    if isinstance(columns, CellList):
        yield from _by_names(given, CellArrays.of(columns), most)
        return
    if len(columns) <= most:
        yield given
        return
    for low in range(0, len(columns), most):
        block = replace(given.block, columns=columns[low : low + most])
        rows = rows_with_values(block)
        if rows is None:
            yield PlacedBlock(block, given.rows)
        elif len(rows):
            yield PlacedBlock(chosen_rows(block, rows), given.rows[rows])


def _by_names(given: PlacedBlock, cells: CellArrays, most: int) -> Iterator[PlacedBlock]:
    """Divide a sparse block by its measurements, but only if a single row has more than `most`."""
    if cells.counts.max() <= most:
        yield given
        return
    share_of = cells.name_of // most
    for share in np.flatnonzero(np.bincount(share_of)):
        block, rows = chosen_cells(given.block, cells, share_of == share)
        yield PlacedBlock(block, given.rows[rows])


def _by_rows(given: PlacedBlock) -> Iterator[PlacedBlock]:
    """Divide a block wherever its devices, its values or the names of its sparse values have filled another step."""
    block, most_devices = given.block, _most_names(given.block.devices, _DEVICE_COST)
    ends = {block.rows, *np.frombuffer(block.row_ends, ENDS)[most_devices - 1 :: most_devices].tolist()}
    if isinstance(block.columns, CellList):
        value_count, names = len(block.columns.kind_of), block.columns.names
        most_values = min(STEP_COST, max(1, value_count * _most_names(names, _COLUMN_COST) // len(names)))
        full = np.arange(most_values, value_count, most_values)
        ends.update((np.frombuffer(block.columns.ends, ENDS).searchsorted(full) + 1).tolist())
        cell_cost = len(block.columns.texts) // _BYTES_PER_COST
    else:
        cell_cost = _cost_of_cells(block)
    if cell_cost:
        most_rows = max(1, STEP_COST * block.rows // cell_cost)
        ends.update(range(most_rows, block.rows, most_rows))
    if len(ends) == 1:
        yield given
        return
    for piece, rows in row_ranges(block, sorted(ends)):
        yield PlacedBlock(piece, given.rows[rows])
