"""The cells of a chunk (a row group or memory block) that a reader sees: those neither deleted nor overwritten."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cached_property

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.columns.series_table import ROW
from iotdb_cluster.storage.timeseries.read.chunks import Chunk
from iotdb_cluster.storage.timeseries.read.database_reader import DatabaseReader


@dataclass(frozen=True)
class RowRule:
    """The rule that says which rows exist for a scan: those with a value in one of the columns `keys`."""

    find_keys: Callable[[], Sequence[ColumnKey]]
    are_all: bool
    """True if `keys` are all series of the devices.

    Each stored row has a value, so columns then need to be read only where deletions of single series may have left a
    row empty.
    """

    @cached_property
    def keys(self) -> Sequence[ColumnKey]:
        """The columns, which are listed on first use, because a device may have thousands and most scans need none."""
        return self.find_keys()


def visible_columns(
    reader: DatabaseReader, chunk: Chunk, keys: Sequence[ColumnKey], *, keep: bool = True
) -> list[Column | None]:
    """Return some columns of a chunk, with deleted and replaced values marked as missing.

    A column that the source does not have is None.

    With `keep`, decoded columns stay in the cache.
    """
    columns = chunk.source.columns(chunk.number, keys, keep=keep)
    for at, hidden in enumerate(reader.hidden(chunk, keys)):
        column = columns[at]
        if column is not None:
            columns[at] = column.without(hidden)
    return columns


def existing_rows(reader: DatabaseReader, chunk: Chunk, rule: RowRule) -> Mask | None:
    """Return a mask of the rows in a row group or memory block that still have a value, or None if all do.

    `rule` says which columns count. A row that was overwritten may be marked here, or only in the newer file or block.
    """
    if rule.are_all and not reader.may_have_empty_rows(chunk):
        (hidden,) = reader.hidden(chunk, [ROW])
        return None if hidden is None else ~hidden
    exists = np.zeros(len(chunk.source.times(chunk.number)), np.bool_)
    for column in visible_columns(reader, chunk, rule.keys):
        if column is None:
            continue
        if column.valid is None:
            return None
        exists |= column.valid
    return exists
