"""Divides the series of a time range among *tiles*, the data files with few series over a long time.

The layout affects the cost of a query, never its result.

A tile has neighbouring devices with similar columns, with all their measurements. There are two exceptions. A wide or
sparse device with enough points is cut into *bands* of measurements, and a device or band that is too large for one
tile is cut by time.
"""

from collections.abc import Iterator, Sequence
from itertools import groupby, pairwise
from math import ceil
from statistics import fmean
from typing import NamedTuple

from iotdb_cluster.storage.timeseries.parquet.format import Signature
from iotdb_cluster.storage.timeseries.settings import StoreSettings

SPARSE_FILL = 1 / 4
"""The share of filled cells up to which a device counts as sparse, and has its columns divided among files.

Most rows that a reader of one of its series decodes would otherwise belong to other series.
"""

_BANDS_MAX = 512
"""The most bands (groups of a device's columns with their own files) in one rewritten time range.

Each file costs memory, and time at a start.
"""

_PARTITIONS_PER_GROUP = 2
"""The most cells, in full partitions, that a reader of all devices at one timestamp should have to decode."""

_LEAST_GROUP_DAYS = 2
"""The fewest days to which a row group is shortened for readers of all devices.

With shorter ones, a year of one series would have too many row groups.
"""

_SHORTENED_FACTOR_MAX = 4
"""The greatest factor by which a row group is shortened below `tile_group_rows`.

The fixed cost of a shorter row group would outweigh the rows that it saves.
"""

_SMALLER_TILES_FACTOR = 3
"""The factor by which a file is made smaller if its row groups are shortened.

A reader of one series parses the footer for all row groups of the file.
"""


class DeviceLoad(NamedTuple):
    """The estimated amount of data that one device has in a time range that is rewritten sorted by series."""

    device: str
    cells: float
    """The memory of its decoded rows, in values of 8 bytes. Long strings count as in `FileFacts.cells`."""
    points: float
    fill: float = 1
    """The share of its cells that have a value."""
    measurements: frozenset[str] | None = None
    """The measurements in which the device has values. None stands for all columns of its file."""
    band_columns: int | None = None
    """The columns per file, if the device's columns are already divided among several files.

    The share of filled cells in these files no longer shows that the device is sparse.
    """


class TileShape(NamedTuple):
    """The series and the row group length of one tile, a data file with few series over a long time.

    If `slices` is more than 1, these series are cut by time into at most that many tiles, with about the same number of
    rows of the largest device.
    """

    signature: Signature
    loads: Sequence[DeviceLoad]
    """The tile's devices in ascending order. If it has only some columns of a device, the sizes count only these."""
    group_rows: int
    slices: int
    is_band: bool = False

    @property
    def devices(self) -> frozenset[str]:
        return frozenset([load.device for load in self.loads])


def least_band_points(span_points: float, settings: StoreSettings) -> float:
    """Return the fewest points that a band (a group of a device's columns with its own files) should have.

    `span_points` is the number of all points in the time range that is rewritten.
    """
    return max(settings.band_points, span_points / _BANDS_MAX)


def groups_per_device(span_cells: float, span_length: int, settings: StoreSettings) -> int:
    """Return into how many row groups a device's rows should at least be cut, even if they would fit into one.

    A reader of a short time of all devices decodes one row group of each. That could otherwise be the whole time range.
    `span_cells` counts the cells of all devices in that range.
    """
    wanted = ceil(span_cells / (_PARTITIONS_PER_GROUP * settings.partition_cells))
    allowed = round(span_length / (_LEAST_GROUP_DAYS * settings.precision.per_day))
    return max(1, min(wanted, allowed))


def tile_shapes(
    signature: Signature, loads: Sequence[DeviceLoad], span_points: float, settings: StoreSettings, group_count: int = 1
) -> Iterator[TileShape]:
    """Divide sorted devices that may share a file among tiles (files sorted by series), and yield each tile's shape.

    `span_points` is the number of points in the whole time range, including those of other devices.

    `group_count` is the result of `groups_per_device`.
    """
    least_points = least_band_points(span_points, settings)
    whole: list[DeviceLoad] = []
    for load in loads:
        if bands := _bands_of(signature, load, least_points, settings):
            yield from (_shortened(band, group_count, settings) for band in bands)
        else:
            whole.append(load)
    group_rows = _group_rows(len(signature), settings)
    for own in even_runs(whole, settings.tile_cells):
        shape = _shortened(TileShape(signature, own, group_rows, _slices_of(own, settings)), group_count, settings)
        if shape.group_rows == group_rows or shape.slices > 1:
            yield shape
        else:
            runs = even_runs(own, ceil(settings.tile_cells / _SMALLER_TILES_FACTOR))
            yield from (shape._replace(loads=run) for run in runs)


def _shortened(shape: TileShape, group_count: int, settings: StoreSettings) -> TileShape:
    """Shorten the row groups of a tile until its typical device has `group_count` of them.

    A device with few rows gets fewer row groups, because each one has a fixed cost.
    """
    cells = [load.cells for load in shape.loads]
    rows = fmean(cells, weights=cells) / max(1, len(shape.signature))
    count = min(group_count, _SHORTENED_FACTOR_MAX * rows // settings.tile_group_rows)
    return shape if count < 2 else shape._replace(group_rows=min(shape.group_rows, ceil(rows / count)))


def even_runs(loads: Sequence[DeviceLoad], cells: int) -> Iterator[list[DeviceLoad]]:
    """Divide devices into runs of neighbours with about `cells` cells each, all of a similar size.

    The number of runs is rounded, so devices that have grown a little beyond `cells` stay in one run.
    """
    total = sum([load.cells for load in loads])
    run_cells = total / max(1, round(total / cells))
    numbered: list[tuple[float, DeviceLoad]] = []
    before = 0.0
    for load in loads:
        numbered.append(((before + load.cells / 2) // run_cells, load))
        before += load.cells
    for _, run in groupby(numbered, lambda pair: pair[0]):
        yield [load for _, load in run]


def _bands_of(signature: Signature, load: DeviceLoad, least_points: float, settings: StoreSettings) -> list[TileShape]:
    """Divide the measurements of a wide or sparse device into groups (*bands*) that each get their own files.

    Return an empty list if the device stays whole.
    """
    if load.points < 2 * least_points:
        return []
    keys = tuple([key for key in signature if load.measurements is None or key[0] in load.measurements])
    width = settings.sparse_band_columns if load.fill <= SPARSE_FILL else settings.band_columns
    count = min(ceil(len(keys) / (load.band_columns or width)), int(load.points // least_points))
    if count < 2:
        return []
    share = [load._replace(cells=load.cells / count, points=load.points / count)]
    group_rows = _group_rows(len(keys), settings)
    borders = [len(keys) * number // count for number in range(count + 1)]
    slices = _slices_of(share, settings)
    return [TileShape(keys[low:high], share, group_rows, slices, is_band=True) for low, high in pairwise(borders)]


def _group_rows(device_columns: int, settings: StoreSettings) -> int:
    """Return the number of rows in a row group of a device with this many columns.

    A reader of whole rows needs one row group from each file with columns of the device at once, so the limit counts
    all columns of the device.
    """
    rows = max(settings.tile_group_cells // max(1, device_columns), settings.rows_per_row_group_with(device_columns))
    return min(rows, settings.tile_group_rows, settings.rows_per_row_group)


def _slices_of(loads: Sequence[DeviceLoad], settings: StoreSettings) -> int:
    return max(1, round(max([load.cells for load in loads]) / settings.tile_cells))
