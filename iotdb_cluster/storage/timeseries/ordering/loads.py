"""Estimates from the indexes of some files how much data each device has in them."""

from collections.abc import Callable, Sequence
from itertools import compress, pairwise

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.storage.timeseries.jobs.folds import span_of
from iotdb_cluster.storage.timeseries.ordering.layout import DeviceLoad, least_band_points
from iotdb_cluster.storage.timeseries.parquet.file_facts import text_cells
from iotdb_cluster.storage.timeseries.parquet.format import Fill
from iotdb_cluster.storage.timeseries.read.database import Indexed
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.spans import Span

_CELLS_PER_SPARSE_POINT = 4
"""The memory of a decoded point of a sparse file, in cells: it has its row, column and time beside its value."""

CountPoints = Callable[[Indexed, int], int]
"""A function that reads a row group of a file, and returns the number of its points."""


def device_loads(files: Sequence[Indexed], count_points: CountPoints, settings: StoreSettings) -> dict[str, DeviceLoad]:
    """Estimate the cells and points of each device in some files. Deleted and overwritten points count, too."""
    devices = sorted(set[str]().union(*[index.devices for _, index in files]))
    places = {device: place for place, device in enumerate(devices)}
    sums = np.zeros((len(devices), 3))
    for source in files:
        _, index = source
        own = [places[device] for device in index.devices]
        sums[own] += np.add.reduceat(_loads_of_parts(source, count_points), index.part_starts[:-1])
    least_points = least_band_points(sums[:, 1].sum(), settings)
    loads: dict[str, DeviceLoad] = {}
    for device, (cells, points, used_cells) in zip(devices, sums.clip(1).tolist(), strict=True):
        load = DeviceLoad(device, cells, points, points / used_cells)
        if points >= least_points:
            own_files = [source for source in files if source[1].parts_of(device)]
            load = load._replace(measurements=_measurements_of(device, own_files), band_columns=_band_width(own_files))
        loads[device] = load
    return loads


def _loads_of_parts(source: Indexed, count_points: CountPoints) -> NDArray[np.float64]:
    """Estimate three numbers for each part (the rows of one device in one row group) of a file.

    They are its cells in memory, its points, and the cells of its non-empty columns.

    The index does not count the points of columns with gaps. So the row group with the most cells in such columns is
    read, and its share of filled cells is assumed for all others.
    """
    _, index = source
    rows = index.parts.rows[:].astype(float)
    row_groups = index.parts.row_group[:]
    fills = index.parts.fill[:]
    in_full = rows * np.array([pattern.count(Fill.ALL) for pattern in index.fills])[fills]
    with_gaps = rows * np.array([pattern.count(Fill.SOME) for pattern in index.fills])[fills]
    points = in_full
    if with_gaps.any():
        sample = int(np.bincount(row_groups, with_gaps).argmax())
        is_sampled = row_groups == sample
        share = (count_points(source, sample) - in_full[is_sampled].sum()) / with_gaps[is_sampled].sum()
        points = in_full + share * with_gaps
    cells = _CELLS_PER_SPARSE_POINT * points if index.is_sparse else rows * len(index.keys)
    cells += rows * np.divide(text_cells(index), index.row_groups)[row_groups]
    return np.column_stack((cells, points, in_full + with_gaps))


def _measurements_of(device: str, files: Sequence[Indexed]) -> frozenset[str]:
    names: set[str] = set()
    for _, index in files:
        for fill in {part.fill for part in index.parts_of(device)}:
            names.update(name for name, _ in compress(index.keys, map(Fill.NONE.__ne__, index.fills[fill])))
    return frozenset(names)


def _band_width(files: Sequence[Indexed]) -> int | None:
    """Return the most columns in one of a device's files, if its columns are already divided among several files.

    `files` are the files with rows of the device. Only files that are sorted by series and have no other device
    count. Return None if the device's columns are not divided yet.
    """
    signatures = {index.keys for file, index in files if file.is_tile and len(index.devices) == 1}
    return max(map(len, signatures)) if len(signatures) > 1 else None


def time_slices(files: Sequence[Indexed], device: str, count: int) -> list[Span]:
    """Divide the time range of some files into at most `count` ranges with about equally many rows of a device."""
    first, last = span_of([file for file, _ in files])
    parts = sorted((part.min_time, part.rows) for _, index in files for part in index.parts_of(device))
    begins = {first}
    if parts:
        ends = np.cumsum([rows for _, rows in parts])
        places = ends.searchsorted(ends[-1] * np.arange(1, count) // count, "right")
        begins.update(parts[place][0] for place in places.tolist())
    return [(begin, end - 1) for begin, end in pairwise([*sorted(begins), last + 1])]
