"""The columns of a sparse file of 0.8.0 are found exactly, or not at all. `tests/upgrade` has files of that release."""

from random import Random
from unittest.mock import patch

import pytest

from iotdb_cluster.errors import Corruption
from iotdb_cluster.storage.timeseries.parquet import writer
from iotdb_cluster.storage.timeseries.parquet.file_layout import shares_of_file
from iotdb_cluster.storage.timeseries.parquet.format import Footer
from iotdb_cluster.storage.timeseries.parquet.reader import load_index
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import device_rows

I, L, D = DataType.INT32, DataType.INT64, DataType.DOUBLE  # noqa: E741


def filled_columns(filled, empty):
    """Write a file as 0.8.0 did, and return the columns that a reader finds filled."""
    disk = MemoryDisk()
    plan = writer.FilePlan("data", "root.sg", "1.parquet", 1, 0, tuple(sorted(filled | empty)), Precision.MS, {})
    rows = device_rows([("root.sg.d", time, {key: 1}) for time, key in enumerate(sorted(filled))])
    listed = tuple(dict(plan.signature).items())
    with patch.object(writer, "Footer", lambda **fields: Footer(**fields | {"signature": listed})):
        file = writer._SparseWriter(disk, plan, frozenset()).run([rows])
    (share,) = shares_of_file(load_index(disk, "data", file))
    return share.columns


@pytest.mark.parametrize("seed", range(40))
def test_any_changes_of_types_are_found(seed):
    random = Random(seed)
    filled, empty = set(), set()
    for name in "abcdefgh":
        present, *former = random.sample([I, L, D, DataType.FLOAT], random.choice([1, 1, 2, 3]))
        filled.add((name, present))
        empty |= {(name, data_type) for data_type in former}
    assert filled == filled_columns(filled, empty)


def test_the_types_of_other_values_tell_a_deleted_series_from_a_former_type():
    filled = {("a", D), ("b", I), ("d", D)}
    assert filled == filled_columns(filled, empty={("a", L), ("c", D)})


def test_values_that_may_belong_to_two_series_are_not_guessed():
    """The file would be the same if `a` had been deleted, and `d` had got another type."""
    with pytest.raises(Corruption, match="does not tell the series of all its values"):
        filled_columns({("a", D), ("b", D), ("d", D)}, empty={("a", L), ("c", D)})
