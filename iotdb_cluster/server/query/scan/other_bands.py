"""Keeps the bands of other measurements out of an aggregation (docs/internals/reads.md, "Bands").

A band is a group of a device's measurements that has files (tiles) of its own. A group of devices has a result for each
window in which it has any row, even without a wanted value. Unless the rows themselves are aggregated, that is all that
other bands can add, so they need to be read only while a window has no row.
"""

from collections.abc import Iterator, Sequence

import numpy as np

from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.server.query.functions.windows import Grid, Groups
from iotdb_cluster.server.query.scan.group_tables import GroupTable
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.read.database_reader import DatabaseReader
from iotdb_cluster.storage.timeseries.read.timeline import FileBatch

_GROWTH = 4
"""The factor by which each step reads more files of unwanted measurements, to learn if a window has a row.

One file is mostly enough, but only all of them can prove that a window is empty.
"""


def split_bands(batch: FileBatch, devices: Sequence[str], measurements: Sequence[str]) -> tuple[FileBatch, FileBatch]:
    """Split a batch of files into those that may have one of the sorted `measurements` of `devices`, and the rest.

    Only tiles (files with few series over a long time) are put into the second batch.
    """
    own: list[DataFile] = []
    others: list[DataFile] = []
    for file in batch.files:
        is_other = file.is_tile and not _may_have(file, devices, measurements)
        (others if is_other else own).append(file)
    return batch._replace(files=own), batch._replace(files=others)


def parts_for_empty_windows(
    reader: DatabaseReader, others: FileBatch, rows: GroupTable, grid: Grid, group_of: Positions
) -> Iterator[Positions]:
    """Yield arrays of the parts in `others` that may have a row in a window for which `rows` has none yet.

    A part is the rows of one device in one row group. `rows` counts the rows of each group of devices in each window,
    and must have a place for each such pair. Devices of later groups are left out. The caller must add each array to
    `rows` before it takes the next.
    """
    windows = Groups.of(grid)
    is_near = (windows.starts <= others.last) & (others.first <= windows.lasts)
    files = others.files
    count = 1
    while files:
        is_empty = (rows.count.reshape(-1, grid.count) == 0) & is_near
        places = np.flatnonzero(np.isin(group_of, np.flatnonzero(is_empty.any(axis=1))))
        devices = [reader.devices[place] for place in places.tolist()]
        numbers = np.flatnonzero(is_empty.any(axis=0))
        empty = Groups(windows.starts[numbers], windows.lasts[numbers])
        files = [file for file in files if _may_have(file, devices, None) and _reaches_any(file, empty)]
        if files:
            first = max(others.first, empty.first)
            last = min(others.last, empty.last)
            yield reader.parts(first, last, files[:count], places=places)
        files = files[count:]
        count *= _GROWTH


def _may_have(file: DataFile, devices: Sequence[str], measurements: Sequence[str] | None) -> bool:
    return file.series is None or file.series.meets(devices, measurements)


def _reaches_any(file: DataFile, windows: Groups) -> bool:
    return bool(windows.lasts.searchsorted(file.min_time) < windows.starts.searchsorted(file.max_time, "right"))
