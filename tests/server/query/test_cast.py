"""CAST between the types of series."""

import pyarrow as pa

from iotdb_cluster.server.query.functions.cast import cast
from iotdb_cluster.types.schema import DataType


def test_no_strings_can_be_cast_to_booleans():
    assert [] == cast(pa.array([], pa.binary()), DataType.TEXT, DataType.BOOLEAN).to_pylist()
