"""A flush joins the blocks of each kind of device, unless their order matters."""

from iotdb_cluster.columns.blocks import joined
from iotdb_cluster.timeseries.parquet.file_layout import joined_by_kind
from iotdb_cluster.types.schema import DataType
from tests.timeseries.timeseries_model import device_rows

A, B = ("a", DataType.INT32), ("b", DataType.INT32)


def test_many_blocks_become_one_for_each_kind():
    parts = [device_rows([(f"root.g.{key[0]}", time % 3, {key: time})]) for time in range(6) for key in (A, B)]
    found = joined_by_kind(parts)
    assert [[(A, [3, 4, 5])], [(B, [3, 4, 5])]] == [
        [(key, column.values.tolist()) for key, column in part.columns.items()] for part in found
    ]


def test_the_last_value_counts_if_kinds_overwrite_each_other():
    cells = [{A: 1}, {A: 2, B: 2}, {A: 3, B: 3}, {A: 4}]
    found = joined(joined_by_kind([device_rows([("root.g.d", 1, each)]) for each in cells]))
    assert ([4], [3]) == (found.columns[A].values.tolist(), found.columns[B].values.tolist())
