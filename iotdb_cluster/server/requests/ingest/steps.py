"""Divides a large write into *steps*, which are sent one after the other (docs/internals/writes.md, "Steps").

A node applies a log entry in one piece, and does nothing else for any of its groups meanwhile. Numbers in a table cost
almost nothing there, however many they are. But each string, device and column becomes a Python object. So the cost of
a block is counted in strings, and a step has about as many as a node applies in 50 ms. A long string counts as several,
because its bytes are copied several times.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

import numpy as np

from iotdb_cluster.server.requests.ingest.layout import PlacedBlock
from iotdb_cluster.storage.columns.block_rows import chosen_rows, row_ranges, rows_with_values
from iotdb_cluster.storage.columns.blocks import ENDS
from iotdb_cluster.types.block import Block, CellList, NumberColumns, Packed
from iotdb_cluster.types.schema import WIDTH_BYTES

STEP_COST = 400_000
_DEVICE_COST = 20
_COLUMN_COST = 32
_NAME_COST = 8
"""The cost of a measurement in a sparse block. Such a block is only divided by rows."""
_BLOCK_COST = 400
_BYTES_PER_COST = 16


def is_one_step(blocks: Sequence[PlacedBlock]) -> bool:
    return sum([_cost_of(each.block) for each in blocks]) <= STEP_COST


def most_columns() -> int:
    """Return the number of columns that a table may have in one step."""
    return max(1, STEP_COST // _COLUMN_COST)


def steps_of(blocks: Sequence[PlacedBlock]) -> Iterator[list[PlacedBlock]]:
    """Yield the blocks of each step. The values of a series keep their order.

    A row is in one step, unless its table has more columns than a step may have.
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
    columns, cost = block.columns, _BLOCK_COST + _DEVICE_COST * len(block.devices)
    if type(columns) is NumberColumns:
        return cost + _COLUMN_COST * len(columns.heads)
    if isinstance(columns, CellList):
        return cost + _NAME_COST * len(columns.names) + len(columns.kind_of) + len(columns.texts) // _BYTES_PER_COST
    return cost + _COLUMN_COST * len(columns) + _cost_of_table_strings(block)


def cost_of_strings(rows: int, columns: Sequence[Packed]) -> int:
    """Return the cost of the string columns of a table or a tablet. Both need 4 bytes to delimit each string."""
    count = rows * len(columns)
    return count + (sum(map(len, columns)) - 4 * count) // _BYTES_PER_COST


def _cost_of_table_strings(block: Block) -> int:
    if type(block.columns) is NumberColumns:
        return 0
    return cost_of_strings(block.rows, [each.values for each in block.table if each.data_type not in WIDTH_BYTES])


def _by_columns(given: PlacedBlock) -> Iterator[PlacedBlock]:
    """Divide a very wide table into tables with fewer columns. Each has the rows with a value in its columns."""
    columns, most = given.block.columns, most_columns()
    if isinstance(columns, CellList) or len(columns) <= most:
        yield given
        return
    for low in range(0, len(columns), most):
        block = replace(given.block, columns=columns[low : low + most])
        rows = rows_with_values(block)
        if rows is None:
            yield PlacedBlock(block, given.rows)
        elif len(rows):
            yield PlacedBlock(chosen_rows(block, rows), given.rows[rows])


def _by_rows(given: PlacedBlock) -> Iterator[PlacedBlock]:
    """Divide a block wherever its devices, or its strings or sparse values, have filled another step."""
    block, most_devices = given.block, max(1, STEP_COST // _DEVICE_COST)
    ends = {block.rows, *np.frombuffer(block.row_ends, ENDS)[most_devices - 1 :: most_devices].tolist()}
    if isinstance(block.columns, CellList):
        full = np.arange(STEP_COST, len(block.columns.kind_of), STEP_COST)
        ends.update((np.frombuffer(block.columns.ends, ENDS).searchsorted(full) + 1).tolist())
        string_cost = len(block.columns.texts) // _BYTES_PER_COST
    else:
        string_cost = _cost_of_table_strings(block)
    if string_cost:
        most_rows = max(1, STEP_COST * block.rows // string_cost)
        ends.update(range(most_rows, block.rows, most_rows))
    if len(ends) == 1:
        yield given
        return
    for piece, rows in row_ranges(block, sorted(ends)):
        yield PlacedBlock(piece, given.rows[rows])
