"""Counts the points of each series in a row group, and derives the fill patterns for the footer of a data file.

A *fill pattern* describes the rows of one device in one row group. It has a character for each column, which says
whether all, some or none of these rows have a value there.
"""

import numpy as np

from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.sparse import SparseColumns
from iotdb_cluster.storage.timeseries.parquet.format import Fill, Signature


def points_of(rows: DeviceRows, signature: Signature, *, is_sparse_file: bool) -> Positions | None:
    """Count the points in a matrix with a row for each measurement of `signature`, and a column for each device.

    Return None if every row of `rows` has a value for every measurement.
    """
    if rows.points == len(rows) * len(signature):
        return None
    if is_sparse_file and isinstance(rows.columns, SparseColumns):
        return _points_of_cells(rows, rows.columns, signature)
    bounds = np.concatenate(([0], rows.ends), dtype=np.intp)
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
    """Return a string for each device that says, per measurement, whether all, some or none of its rows have a value.

    The characters are those of `Fill`. `points` is the result of `points_of`.
    """
    fills = np.select([points == 0, points < rows.counts], [ord(Fill.NONE), ord(Fill.SOME)], ord(Fill.ALL))
    return [each.tobytes().decode() for each in fills.T.astype(np.uint8)]
