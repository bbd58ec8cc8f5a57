"""Arranges the rows of finished blocks anew: to drop their empty cells, or for nodes that cannot read sparse blocks."""

from collections.abc import Sequence
from itertools import chain

import numpy as np

from iotdb_cluster.columns.arrangement import CELLS_PER_VALUE, ShapedRows, arranged
from iotdb_cluster.columns.block_rows import Selection, filled_cells
from iotdb_cluster.columns.blocks import ENDS, DeviceRows, block_of, counts_of, text_buffers
from iotdb_cluster.columns.buffer_parts import joined_parts
from iotdb_cluster.columns.cell_lists import CellArrays, bits_of
from iotdb_cluster.columns.shapes import Shapes
from iotdb_cluster.columns.sparse import SparseColumns
from iotdb_cluster.columns.sparse_rows import sparse_block_of
from iotdb_cluster.columns.values import NATIVE, TIME
from iotdb_cluster.types.block import PLAIN_KINDS, Block, CellList, Packed
from iotdb_cluster.types.schema import DataType


def as_tables(block: Block) -> list[Selection]:
    """The rows of a block in blocks that are not sparse, and so have a cell for each row and column."""
    return rearranged([block], allows_sparse=False) if block.is_sparse else [(block, np.arange(block.rows))]


def blocks_without_empty_cells(rows: DeviceRows) -> list[Selection]:
    """Convert rows to one block, or arrange them anew if they have more than `CELLS_PER_VALUE` cells per value.

    Each row must have a value.
    """
    if isinstance(rows.columns, SparseColumns):
        return [(sparse_block_of(rows), np.arange(len(rows)))]
    block = block_of(rows)
    if len(rows) * len(rows.columns) <= CELLS_PER_VALUE * rows.points:
        return [(block, np.arange(len(rows)))]
    return rearranged([block], allows_sparse=True)


def rearranged(blocks: Sequence[Block], *, allows_sparse: bool) -> list[Selection]:
    """Divide the rows of some blocks into new blocks, as `arranged` does, and return each with its rows' origins.

    The blocks must have the same write rules, and all their columns must have a type. The origin of a row is its
    position among the rows of all given blocks.
    """
    cells = CellArrays.joined(list(map(_cells_of, blocks)))
    kinds = cells.kinds
    keys, numbers = np.unique(cells.name_of.astype(np.intp) * len(kinds) + cells.kind_of, return_inverse=True)
    fields = [(cells.names[key // len(kinds)], *kinds[key % len(kinds)]) for key in keys.tolist()]
    bounds = np.concatenate(([0], cells.ends), dtype=np.intp)
    counts = np.concatenate([counts_of(np.frombuffer(block.row_ends, ENDS)) for block in blocks])
    devices = np.array(list(chain.from_iterable([block.devices for block in blocks])), object).repeat(counts)
    rows = ShapedRows(devices.tolist(), Shapes(fields, numbers, bounds), np.arange(len(devices)), bounds[:-1])
    times = np.frombuffer(b"".join([block.times for block in blocks]), TIME)
    layouts = arranged(rows, allows_sparse=allows_sparse)
    return [(each.filled(times, cells, blocks[0].rules), each.rows) for each in layouts]


def _cells_of(block: Block) -> CellArrays:
    """Return the values of a sparse or table block in sparse form. All its columns must have a type.

    Within a row, the values of a table block keep the order of its columns.
    """
    if isinstance(block.columns, CellList):
        return CellArrays.of(block.columns)
    names, row_of, column_of = filled_cells(block)
    kinds = list(PLAIN_KINDS)
    kind_numbers: list[int] = []
    bits = np.empty((len(names), block.rows), np.int64)
    text_starts: dict[int, np.ndarray] = {}
    content = bytearray()
    for at, column in enumerate(block.columns):
        data_type = column.data_type
        assert data_type is not None, f"{column.name} is not typed yet"
        if (data_type, column.props) not in kinds:
            kinds.append((data_type, column.props))
        kind_numbers.append(kinds.index((data_type, column.props)))
        if data_type is DataType.TEXT:
            ends, texts = text_buffers(column.values, block.rows)
            bits[at] = counts_of(ends)
            text_starts[at] = len(content) + ends - bits[at]
            content += texts
        else:
            stored = np.uint8 if data_type is DataType.BOOLEAN else NATIVE[data_type]
            bits[at] = bits_of(np.frombuffer(column.values, stored), data_type)
    values = bits[column_of, row_of]
    listed: Packed = b""
    if content and (is_text := np.isin(column_of, list(text_starts))).any():
        starts = np.array(list(text_starts.values()))
        own = starts[np.searchsorted(list(text_starts), column_of[is_text]), row_of[is_text]]
        ends, listed = joined_parts(np.frombuffer(content, np.uint8), own, values[is_text])
        listed = listed[: ends[-1]]
    row_ends = np.bincount(row_of, minlength=block.rows).cumsum(dtype=ENDS)
    kind_of = np.array(kind_numbers, np.uint8)[column_of]
    special_kinds = tuple(kinds[len(PLAIN_KINDS) :])
    return CellArrays(names, special_kinds, row_ends, column_of.astype(np.int32), kind_of, values, listed)
