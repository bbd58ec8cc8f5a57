"""Reads the rows of data files for a merge: whole row groups, or some columns at a time if the files are wide."""

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import count

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey, DeviceRows, joined
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.row_sizes import text_bytes
from iotdb_cluster.columns.series_table import ROW
from iotdb_cluster.columns.sparse import COLUMNS_MAX, SparseColumns, is_sparse
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion, without_deleted
from iotdb_cluster.storage.timeseries.parquet.file_form import rows_suit_sparse_form
from iotdb_cluster.storage.timeseries.parquet.file_layout import Kind, select_devices, shares_of_file
from iotdb_cluster.storage.timeseries.parquet.format import FileIndex
from iotdb_cluster.storage.timeseries.parquet.merging import (
    Key,
    UnreadPiece,
    key_at,
    merged,
    regrouped,
    rows_between,
    rows_within,
)
from iotdb_cluster.storage.timeseries.parquet.opened_files import OpenedFiles
from iotdb_cluster.storage.timeseries.parquet.read_caches import ReadCache
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess, FileReader
from iotdb_cluster.storage.timeseries.parquet.writer import SortedRows
from iotdb_cluster.storage.timeseries.read.database import Indexed
from iotdb_cluster.storage.timeseries.read.deleted_rows import hiding_in
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.spans import Span

_MAPPED_BYTES = 2 << 20
"""The bytes that are read from an open file before it is closed and opened again.

What was read of a mapped file counts as the process's memory, but each opening parses the footer.
"""

Select = Callable[[DeviceRows], DeviceRows]


def pieces_of(
    opened: OpenedFiles,
    source: Indexed,
    deletions: Sequence[Deletion],
    span: Span,
    select: Select = lambda rows: rows,
    devices: frozenset[str] | None = None,
    columns: frozenset[ColumnKey] | None = None,
) -> Iterator[UnreadPiece]:
    """Yield an unread piece for each row group of a file, which returns its undeleted rows within `span`.

    With `devices`, row groups without any of them are skipped. With `columns`, others need not be decoded.
    """
    file, index = source
    read_rows = row_group_reader(opened, source, columns)

    def read(row_group: int) -> DeviceRows:
        rows = read_rows(row_group)
        return without_deleted(rows_within(select(rows), span), file.clean, deletions)

    for row_group in _row_groups_with(source, span, devices):
        yield UnreadPiece(index.first_key_of(row_group), partial(read, row_group))


def row_group_reader(
    opened: OpenedFiles, source: Indexed, columns: frozenset[ColumnKey] | None
) -> Callable[[int], DeviceRows]:
    """Return a function that reads a row group as it is stored. With `columns`, others need not be decoded."""
    file, index = source
    reader = _reader_of(opened, source)
    per_opening = max(1, _MAPPED_BYTES * len(index.row_groups) // file.size)
    reads = count(1)

    def read(row_group: int) -> DeviceRows:
        rows = reader.rows(row_group, columns)
        if next(reads) % per_opening == 0 or row_group == len(index.row_groups) - 1:
            opened.forget(file.directory_path)
        return rows

    return read


def first_visible_series(
    opened: OpenedFiles,
    source: Indexed,
    deletions: Sequence[Deletion],
    devices: frozenset[str],
    columns: frozenset[ColumnKey],
) -> tuple[str, ColumnKey] | None:
    """Find one of these devices and columns that has a point which no deletion hides. Return None if there is none."""
    file, _ = source
    select = partial(select_devices, devices=devices)
    for piece in pieces_of(opened, source, deletions, (file.min_time, file.max_time), select, devices, columns):
        rows = piece.read().with_values()
        for key in sorted(columns.intersection(rows.columns)) if len(rows) else ():
            filled = replace(rows, columns={key: rows.columns[key]}).has_value()
            return rows.where(filled).devices[0], key
    return None


def _reader_of(opened: OpenedFiles, source: Indexed) -> FileReader:
    """Return a reader without a cache, because a merge reads most columns only once."""
    return FileReader(FileAccess(opened, ReadCache(0), ReadCache(0)), *source)


def _row_groups_with(source: Indexed, span: Span, devices: frozenset[str] | None) -> Iterator[int]:
    _, index = source
    for row_group in range(len(index.row_groups)):
        _, first, last = index.extent_of(row_group)
        if first <= span[1] and span[0] <= last and not (devices and devices.isdisjoint(index.rows_in(row_group)[0])):
            yield row_group


def merge_suits_sparse_form(
    files: Sequence[Indexed],
    deletions: Sequence[Deletion],
    devices: frozenset[str] | None,
    span: Span,
    columns: int,
    rows: SortedRows,
) -> bool:
    """Tell whether a new file gets the sparse form, if its `rows` are those of `devices` and `span` in `files`.

    The rows are counted unless the inputs settle the matter: dense files stay dense if they neither gain columns nor
    lose points. Files from before format 4, which have no statistics, are dense however few points they have. And
    the result is sparse if each device has so few of the columns that even its full rows would be.
    """
    if all(
        not index.is_sparse
        and index.statistics_rows is not None
        and len(index.keys) >= columns
        and not hiding_in(file, deletions)
        for file, index in files
    ):
        return False
    if _has_only_narrow_devices(files, devices, columns):
        return True
    return rows_suit_sparse_form(rows(), columns, sum([_stored_rows(index, devices, span) for _, index in files]))


def _has_only_narrow_devices(files: Sequence[Indexed], devices: frozenset[str] | None, columns: int) -> bool:
    """Tell by the indexes whether every merged row of `devices` is sure to be sparse among so many columns."""
    kinds: dict[str, Kind] = {}
    for _, index in files:
        for share in shares_of_file(index):
            for device in share.devices if devices is None else devices.intersection(share.devices):
                kinds[device] = share.columns.union(kinds.get(device, ()))
                if not is_sparse(len(kinds[device]), 1, columns):
                    return False
    return bool(kinds)


def _stored_rows(index: FileIndex, devices: frozenset[str] | None, span: Span) -> int:
    """Return an upper bound for the number of rows that some devices have within a time range of a file."""
    parts = index.parts
    is_wanted = (parts.min_time[:] <= span[1]) & (parts.max_time[:] >= span[0])
    if devices is not None:
        is_wanted &= np.repeat([device in devices for device in index.devices], np.diff(index.part_starts[:]))
    return int(parts.rows[:][is_wanted].sum())


def sparse_piece_rows(files: Sequence[Indexed], columns: int) -> int:
    """Return the number of rows that a merge may handle at a time because its inputs are wide and sparse, or else 0.

    Each step of a merge visits all names, and empty cells take no memory. So a step takes a whole row group.
    """
    lengths = [max(index.row_groups) for _, index in files if index.is_sparse]
    return max(lengths, default=0) if columns > COLUMNS_MAX else 0


def are_wide(files: Sequence[Indexed], columns: int, settings: StoreSettings) -> bool:
    """Tell whether files have so many columns that they must be merged a few columns at a time, by a `WideMerge`.

    They do if a new row group is larger than the piece that a merge handles at a time, unless most rows are sparse and
    so take little memory.
    """
    if settings.rows_per_row_group_with(columns) == settings.rows_per_piece_with(columns):
        return False
    dense_cells = sum([file.rows * len(index.types) for file, index in files if not index.is_sparse])
    return not is_sparse(dense_cells, sum([file.rows for file, _ in files]), columns)


@dataclass(frozen=True, slots=True)
class WideMerge:
    """Merges files whose row groups are too large to have several of them in memory. The oldest file comes first.

    The devices and times alone decide which rows a new row group gets. Then it is filled with one *band*, a group of
    columns, after the other. So memory holds the new row group, and one band of each old row group that overlaps with
    it. A row group whose strings turn out too long for that is halved.
    """

    opened: OpenedFiles
    files: Sequence[Indexed]
    deletions: Sequence[Deletion]
    span: Span
    select: Select
    devices: frozenset[str] | None
    with_former_keys: Callable[[Sequence[ColumnKey]], frozenset[ColumnKey]]
    """Maps columns of the result to the stored columns that they need, including those of types that were widened."""
    settings: StoreSettings

    def row_groups(self, keys: Sequence[ColumnKey], row_target: int) -> Iterator[DeviceRows]:
        """The merged rows with these columns, about `row_target` at a time."""
        band_columns = max(1, self.settings.piece_cells // row_target)
        bands = [keys[low : low + band_columns] for low in range(0, len(keys), band_columns)]
        waiting = deque(self._outlines(row_target))
        while waiting:
            outline = waiting.popleft()
            count = len(outline)
            rows = self._row_group(key_at(outline, 0), key_at(outline, count - 1), bands)
            if rows is None:
                waiting.appendleft(outline.slice(count // 2, count))
                waiting.appendleft(outline.slice(0, count // 2))
            elif len(rows):
                yield rows
            del rows  # frees them before the next ones are read

    def _outlines(self, row_target: int) -> Iterator[DeviceRows]:
        """The devices and times of each new row group."""

        def select(rows: DeviceRows) -> DeviceRows:
            # A row without any column would not count. Only deletions of whole rows affect this one.
            return self.select(replace(rows, columns={ROW: Column(np.ones(len(rows), np.bool_))}))

        sources = [
            pieces_of(self.opened, each, self.deletions, self.span, select, self.devices, frozenset())
            for each in self.files
        ]
        return regrouped(merged(sources, row_target), row_target)

    def _row_group(self, first: Key, last: Key, bands: Sequence[Sequence[ColumnKey]]) -> DeviceRows | None:
        """Merge the rows from the device and time `first` to `last`, one group of columns (`bands`) after the other.

        Return None if there are several rows, and their strings do not fit into the memory limit.
        """
        overlapping = [
            (_reader_of(self.opened, source), row_group)
            for source in self.files
            for row_group in _row_groups_with(source, self.span, self.devices)
            if source[1].first_key_of(row_group) <= last and first <= source[1].last_key_of(row_group)
        ]
        left_bytes = self.settings.held_bytes // 2
        found: list[DeviceRows] = []
        for band in bands:
            parts: list[DeviceRows] = []
            for reader, row_group in overlapping:
                parts.append(self._read(reader, row_group, band, first, last))
                left_bytes -= text_bytes(parts[-1])
                if left_bytes < 0 and first < last:
                    return None
            found.append(joined(parts))
        for reader, _ in overlapping:
            self.opened.forget(reader.file.directory_path)
        # A band that no deletion affects keeps even the rows whose only values were deleted in another band.
        return _side_by_side(found).with_values()

    def _read(self, reader: FileReader, row_group: int, band: Sequence[ColumnKey], first: Key, last: Key) -> DeviceRows:
        rows = rows_between(reader.rows(row_group, self.with_former_keys(band)), first, last)
        rows = without_deleted(rows_within(self.select(rows), self.span), reader.file.clean, self.deletions)
        if isinstance(rows.columns, SparseColumns):
            # A sparse file returns all its columns.
            return replace(rows, columns=rows.columns.only(band))
        columns = {key: column for key in band if (column := rows.columns.get(key)) is not None}
        return replace(rows, columns=columns)


def _side_by_side(bands: Sequence[DeviceRows]) -> DeviceRows:
    """Join sets of sorted rows that have different columns into one.

    The sets may have different rows, because a deletion removes the rows that have no value left in a set.
    """
    all_rows = joined([replace(band, columns={}) for band in bands])
    columns: dict[ColumnKey, Column] = {}
    for band in bands:
        columns.update((band if len(band) == len(all_rows) else joined([all_rows, band])).columns)
    return replace(all_rows, columns=columns)
