"""Computes the checksum of the visible points of data files, in bounded memory.

A point is *visible* if it is neither deleted nor overwritten. This module checks the results of merges, so it shares
only basic code with them, such as the reader of row groups, the conversion of widened series, and the search for the
devices that a deletion affects. `memory/visible_points.py` decides which points are visible.
"""

from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate
from math import ceil
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.columns.checksums import device_hashes, row_hashes, with_hashed_texts
from iotdb_cluster.columns.sparse import SparseColumns
from iotdb_cluster.columns.widening import WidenedSeries
from iotdb_cluster.storage.timeseries.jobs.file_rows import row_group_reader
from iotdb_cluster.storage.timeseries.jobs.job import StoreDirectory
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion
from iotdb_cluster.storage.timeseries.memory.visible_points import checksum_of_blocks
from iotdb_cluster.storage.timeseries.parquet.opened_files import OpenedFiles
from iotdb_cluster.storage.timeseries.parquet.reader import VALUE_BYTES
from iotdb_cluster.storage.timeseries.read.database import Indexed
from iotdb_cluster.types.helpers.connected_sets import connected_sets
from iotdb_cluster.types.periods import Checksum
from iotdb_cluster.types.spans import overlapping_sets

_FOOTERS_BYTES = 16 << 20
"""The memory limit for the footers of the files that stay open."""

_ROW_BYTES = 64
"""The memory for comparing a row with those of other files, without its values."""

_Key = tuple[str, int]
"""Device and time, by which the rows of a file are sorted."""


class _Share(NamedTuple):
    """A fraction of all rows: those whose hash of device and time leaves `remainder` when divided by `divisor`."""

    remainder: int
    divisor: int

    def of(self, rows: DeviceRows) -> DeviceRows:
        if self.divisor == 1:
            return rows
        hashes = row_hashes(device_hashes(rows.devices).repeat(rows.counts), rows.times)
        return rows.where(hashes % np.uint64(self.divisor) == self.remainder)


@dataclass(frozen=True, slots=True)
class Selection:
    """Some measurements of some devices."""

    devices: frozenset[str]
    names: frozenset[str]

    @classmethod
    def all_of(cls, files: Sequence[Indexed]) -> Selection:
        devices = frozenset[str]().union(*[index.devices for _, index in files])
        return cls(devices, frozenset[str]().union(*[index.columns for _, index in files]))

    @property
    def series(self) -> int:
        return len(self.devices) * len(self.names)


@dataclass(frozen=True, slots=True)
class VisibleFiles:
    """Computes checksums of data files as a query would see them, given the deletions and the widened data types."""

    place: StoreDirectory
    deletions: Sequence[Deletion]
    widened: WidenedSeries
    check_stop: Callable[[], None]

    def checksum(self, files: Sequence[Indexed], selection: Selection | None = None) -> Checksum:
        """Compute the checksum of the points in some files that are neither deleted nor overwritten.

        Later files replace the points of earlier ones. Raise `FileDamaged`, or what `check_stop` raises.
        """
        selection = selection or Selection.all_of(files)
        total = Checksum()
        for related in related_sets(files):
            for names in self._bands(related, selection.names):
                for share in self._shares(related, names):
                    total += self._checksum_of_band(related, replace(selection, names=names), share)
        return total

    def _bands(self, files: Sequence[Indexed], selected: frozenset[str]) -> Iterator[frozenset[str]]:
        """Divide the selected measurements into sets that are read together.

        One row group of each file is in memory at a time, so wide files are read with only some of their columns at
        once.
        """
        names = sorted(selected & Selection.all_of(files).names)
        piece_cells = self.place.settings.piece_cells
        shapes = [(max(index.row_groups), len(index.keys)) for _, index in files if not index.is_sparse]
        widths = [piece_cells // rows for rows, columns in shapes if rows * columns > piece_cells]
        width = max(1, min(widths, default=len(names)))
        for low in range(0, len(names), width):
            yield frozenset(names[low : low + width])

    def _shares(self, files: Sequence[Indexed], names: frozenset[str]) -> list[_Share]:
        """Divide the rows by their hash into as many shares as memory requires. The files are read once for each share.

        There is more than one share only if very many row groups overlap, and there are never more shares than files.
        """
        limit_bytes = 2 * self.place.settings.held_bytes
        count = 1 if len(files) == 1 else min(len(files), ceil(_overlapping_bytes(files, names) / limit_bytes))
        return [_Share(remainder, count) for remainder in range(count)]

    def _checksum_of_band(self, files: Sequence[Indexed], selection: Selection, share: _Share) -> Checksum:
        """Compute the checksum of the selected series, in the rows whose hash puts them into `share`.

        Each step takes the rows of all files up to the next end of a row group, so rows with the same device and time
        come in the same step.
        """
        opened = OpenedFiles(self.place.disk, self.place.directory, _FOOTERS_BYTES, self.place.health)
        cursors = [_Cursor(opened, source, selection, share) for source in files]
        total = Checksum()
        while cursors := [cursor for cursor in cursors if not cursor.has_ended]:
            self.check_stop()
            bound = min(cursor.last_key for cursor in cursors)
            blocks = [(self.widened.convert(rows), cursor.clean) for cursor in cursors for rows in cursor.take(bound)]
            total += checksum_of_blocks(blocks, self.deletions)
        return total


def related_sets(files: Sequence[Indexed]) -> Iterator[list[Indexed]]:
    """Divide files into sets that can be checked separately. Each set keeps the order of its files.

    Only files with common times, devices and measurements can replace each other's points.
    """
    spans = [(file.min_time, file.max_time) for file, _ in files]
    for _, _, overlapping in overlapping_sets(sorted(range(len(files)), key=spans.__getitem__), spans.__getitem__):
        for of_devices, _ in connected_sets(overlapping, lambda at: files[at][1].devices):
            for related, _ in connected_sets(of_devices, lambda at: files[at][1].columns):
                yield [files[at] for at in sorted(related)]


def _overlapping_bytes(files: Sequence[Indexed], names: frozenset[str]) -> int:
    """Estimate the peak memory for reading these measurements from all files side by side. The result is above 0.

    It is the greatest total size of the row groups whose ranges include the same device and time.
    """
    changes: list[tuple[_Key, bool, int]] = []
    for file, index in files:
        # The index of a sparse file does not count its points. Each takes about a value of memory for a byte on disk.
        values = ceil(file.size / file.rows) if index.is_sparse else len(names.intersection(index.columns))
        for row_group, rows in enumerate(index.row_groups):
            size = rows * (_ROW_BYTES + VALUE_BYTES * min(values, len(names)))
            changes.append((index.first_key_of(row_group), False, size))
            changes.append((index.last_key_of(row_group), True, -size))
    return max(accumulate(change for _, _, change in sorted(changes)))


class _Cursor:
    """Reads the selected rows of one file step by step. A row group is decoded when its first row is due.

    Strings are replaced by their hashes at once, so that long strings take no extra memory in any cursor.
    """

    def __init__(self, opened: OpenedFiles, source: Indexed, selection: Selection, share: _Share) -> None:
        file, index = source
        self.clean = file.clean
        self._index = index
        self._selection = selection
        self._share = share
        row_groups = [
            at for at in range(len(index.row_groups)) if not selection.devices.isdisjoint(index.rows_in(at)[0])
        ]
        columns = frozenset([key for key in index.keys if key[0] in selection.names])
        self._row_groups = deque(row_groups if columns else ())
        self._read = row_group_reader(opened, source, columns)
        self._rest: DeviceRows | None = None
        """The rows of the present row group that were not taken yet. None until that row group is read."""

    @property
    def has_ended(self) -> bool:
        return not self._row_groups

    @property
    def last_key(self) -> _Key:
        """The device and time of the last row in the present row group."""
        return self._index.last_key_of(self._row_groups[0])

    def take(self, bound: _Key) -> list[DeviceRows]:
        """Remove and return the rows up to the device and time `bound`, which must not be after `last_key`."""
        if bound < self._index.first_key_of(self._row_groups[0]):
            return []
        rows = self._next_rows() if self._rest is None else self._rest
        count = len(rows) if bound == self.last_key else _rows_up_to(rows, bound)
        if count == len(rows):
            self._row_groups.popleft()
            self._rest = None
            return [rows]
        self._rest = rows.slice(count, len(rows))
        return [rows.slice(0, count)] if count else []

    def _next_rows(self) -> DeviceRows:
        stored = self._read(self._row_groups[0])
        return with_hashed_texts(self._selected(self._share.of(stored)))

    def _selected(self, rows: DeviceRows) -> DeviceRows:
        """Keep only the selected devices and measurements.

        A sparse file returns all its columns, whichever were asked for.
        """
        selection = self._selection
        if isinstance(rows.columns, SparseColumns) and not selection.names.issuperset(self._index.columns):
            cells = {data_type: own.of_names(selection.names) for data_type, own in rows.columns.cells.items()}
            rows = replace(rows, columns=SparseColumns(len(rows), cells))
        if selection.devices.issuperset(rows.devices):
            return rows
        return rows.where(np.repeat([device in selection.devices for device in rows.devices], rows.counts))


def _rows_up_to(rows: DeviceRows, key: _Key) -> int:
    device, time = key
    place = bisect_left(rows.devices, device)
    if place == len(rows.devices):
        return len(rows)
    low, high = rows.bounds(place)
    return low + int(rows.times[low:high].searchsorted(time, "right")) if rows.devices[place] == device else low
