"""Counts the points of each series in the parts of a row group, for the fill patterns in the footer of a data file."""

import numpy as np

from iotdb_cluster.storage.columns.blocks import DeviceRows
from iotdb_cluster.storage.columns.runs import Positions
from iotdb_cluster.storage.columns.sparse import SparseColumns
from iotdb_cluster.storage.timeseries.parquet.format import Fill, Signature


def points_of(rows: DeviceRows, signature: Signature, *, is_sparse_file: bool) -> Positions | None:
    """Count the points of each measurement and device. Return None if each row has all measurements."""
    if rows.points == len(rows) * len(signature):
        return None
    if is_sparse_file and isinstance(rows.columns, SparseColumns):
        return _points_of_cells(rows, rows.columns, signature)
    bounds = np.append([0], rows.ends)
    before = np.zeros((len(signature), len(bounds)), np.int32)
    for at, column in enumerate(map(rows.columns.get, signature)):
        if column is not None:
            before[at] = column.values_before(bounds)
    points: Positions = np.diff(before)
    return points


def _points_of_cells(rows: DeviceRows, columns: SparseColumns, signature: Signature) -> Positions:
    """Count the points of sparse rows like `points_of`.

    This needs no array operations for each of thousands of measurements.
    """
    devices = len(rows.devices)
    points = np.zeros(len(signature) * devices, np.intp)
    for data_type, cells in columns.cells.items():
        places = {name: at for at, (name, of) in enumerate(signature) if of is data_type}
        series = cells.columns_in(places).astype(np.intp) * devices + rows.ends.searchsorted(cells.rows, "right")
        filled, counts = np.unique(series, return_counts=True)
        points[filled] = counts
    return points.reshape(len(signature), devices)


def fill_patterns(rows: DeviceRows, points: Positions) -> list[str]:
    """The pattern of each device, with a `Fill` for each measurement. `points` is the result of `points_of`."""
    fills = np.select([points == 0, points < rows.counts], [ord(Fill.NONE), ord(Fill.SOME)], ord(Fill.ALL))
    return [each.tobytes().decode() for each in fills.T.astype(np.uint8)]
