"""Chooses whether a data file gets the sparse form, before the file is written (docs/internals/storage.md)."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain

from iotdb_cluster.columns.blocks import DeviceRows, MergedOrder
from iotdb_cluster.columns.sparse import COLUMNS_MAX, SparseColumns, is_sparse

SPARSE_GROUP_BYTES = 4 * 1024 * 1024
"""The memory of a row group of a sparse file: about 100,000 numbers. A reader of one series decodes them all."""

FEW_ROWS = 128
"""The number of rows below which a wide file is sparse even if all its cells are filled.

A column of its own would cost each measurement more time and disk space than so few values do.
"""


def suits_sparse_form(points: int, rows: int, columns: int) -> bool:
    """Tell whether a file with these contents gets the sparse form. This is the rule for every job."""
    return is_sparse(points, rows, columns) or (columns > COLUMNS_MAX and rows < FEW_ROWS)


def rows_suit_sparse_form(pieces: Iterable[DeviceRows], columns: int, most_rows: int) -> bool:
    """Apply `suits_sparse_form` to rows that have not been counted, of which there are at most `most_rows`.

    The pieces are read only until the file is sure to be dense, even if each remaining row has a single point.
    """
    points = rows = 0
    unread = iter(pieces)
    while suits_sparse_form(points, rows, columns) or is_sparse(points + most_rows - rows, most_rows, columns):
        if (piece := next(unread, None)) is None:
            return suits_sparse_form(points, rows, columns)
        points += piece.points
        rows += len(piece)
        del piece  # frees its rows before the next ones are read
    return False


def sparse_group_rows(parts: Sequence[DeviceRows], rows: int) -> int:
    """Return how many rows fill a row group of a sparse file, if `parts` are merged into `rows` rows."""
    return max(1, rows * SPARSE_GROUP_BYTES // sum([part.size_bytes for part in parts]))


def _sparse_pieces(rows: DeviceRows) -> Iterator[DeviceRows]:
    """Convert dense rows all at once, because that visits each column, and then divide them into row groups.

    Sparse rows are divided only if they are far too many for one.
    """
    if not isinstance(rows.columns, SparseColumns):
        rows = MergedOrder([rows]).sparse_rows()
    elif rows.size_bytes <= 2 * SPARSE_GROUP_BYTES:
        yield rows
        return
    count = sparse_group_rows([rows], len(rows))
    for low in range(0, len(rows), count):
        yield rows.slice(low, min(low + count, len(rows)))


def sparse_groups(pieces: Iterable[DeviceRows]) -> Iterator[DeviceRows]:
    """Make pieces of rows sparse, and join or divide them so that each about fills a row group of a sparse file."""
    waiting: list[DeviceRows] = []
    size = 0
    for piece in chain.from_iterable(map(_sparse_pieces, pieces)):
        piece_bytes = piece.size_bytes
        if waiting and size + piece_bytes > SPARSE_GROUP_BYTES:
            yield MergedOrder(waiting).sparse_rows()
            waiting, size = [], 0
        waiting.append(piece)
        size += piece_bytes
        del piece  # frees its rows before the next ones are read
        if size >= SPARSE_GROUP_BYTES:
            yield MergedOrder(waiting).sparse_rows()
            waiting, size = [], 0
    if waiting:
        yield MergedOrder(waiting).sparse_rows()
