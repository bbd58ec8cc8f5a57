"""The digest of rows in memory changes with all that can change a read, and not with the way they are stored."""

import numpy as np
import pytest

from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.sparse import Cells, SparseColumns
from iotdb_cluster.storage.timeseries.read.memory_digests import ChosenRows, row_digests
from iotdb_cluster.types.schema import DataType


def row(value=0.0, *, name="heat", data_type=DataType.DOUBLE, dtype="f8", time=5, device=0, clean=0, is_sparse=False):
    """A block with one row."""
    values, first = np.array([value], dtype), np.zeros(1, np.int32)
    columns = {(name, data_type): Column(values)}
    if is_sparse:
        columns = SparseColumns(1, {data_type: Cells([name], first, first, values)})
    block = DeviceRows(("root.a.d",), first + 1, np.array([time]), columns)
    return ChosenRows(block, clean, np.array([0]), np.array([device]))


def digest(*rows):
    return int(row_digests(rows)[1].sum())


def test_each_difference_changes_the_digest():
    text = {"data_type": DataType.TEXT, "dtype": object}
    states = [
        [],
        [row()],
        [row(), row()],
        [row(-0.0)],
        [row(1.0)],
        [row(name="load")],
        [row(0, data_type=DataType.INT64, dtype="i8")],
        [row(time=6)],
        [row(device=1)],
        [row(clean=1)],
        [row(b"on", **text)],
        [row(b"off", **text)],
        [row(1.0), row(2.0)],
        [row(2.0), row(1.0)],
        [row(1.0), row(2.0, time=6)],
        [row(2.0), row(1.0, time=6)],
    ]
    assert len(states) == len({digest(*rows) for rows in states})


@pytest.mark.parametrize("form", [{"is_sparse": True}, {"dtype": ">f8"}])
def test_the_form_of_a_block_does_not_change_the_digest(form):
    assert digest(row(1.5)) == digest(row(1.5, **form))


def test_the_order_of_different_devices_does_not_change_the_digest():
    assert digest(row(), row(device=1)) == digest(row(device=1), row())
