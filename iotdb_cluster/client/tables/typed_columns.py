"""Prepares the columns of one device whose types the caller has stated, as `insert_tablet` takes them."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import tzinfo
from typing import Any

import numpy as np
import pyarrow as pa

from iotdb_cluster.client.encoding.values import packed_column, type_of, typed_column
from iotdb_cluster.client.tables.arrow import TYPE_NAME
from iotdb_cluster.client.tables.blocks import TableRows, of_one_device
from iotdb_cluster.client.tables.containers import ColumnErrors, check_length, with_gaps, without_gaps
from iotdb_cluster.client.tables.given_times import GivenTimes
from iotdb_cluster.client.tables.time_columns import read_times
from iotdb_cluster.client.tables.write_checks import CheckedRows, Rows, stored_or_same
from iotdb_cluster.collisions.finding import value_keys
from iotdb_cluster.collisions.sent_values import SentValues
from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.values import NATIVE
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.paths import stored_node, stored_nodes
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType


@dataclass(frozen=True, slots=True)
class TypedColumns:
    """The times of one device, and for each measurement a type and its values."""

    device: str
    times: GivenTimes
    measurements: Sequence[str]
    kinds: Sequence[DataType]
    values: Sequence[Any]
    """Each column without its gaps."""
    masks: Sequence[Mask | None]
    """For each column, the rows that have a value. None if all have one."""

    @property
    def has_gaps(self) -> bool:
        return any(mask is not None for mask in self.masks)

    def packed_values(self) -> bytes:
        """Return the values as the bytes of a tablet, which cannot have gaps. Raises `ValueRefused`."""
        return b"".join(map(packed_column, self.measurements, self.kinds, self.values, strict=True))

    def checked(self) -> CheckedRows:
        """Describe columns without gaps for the checks of a write."""
        return CheckedRows(self.times, [stored_or_same(self.device)], None, self._values_in)

    def _values_in(self, rows: Rows) -> SentValues:
        # The memory of a session has the values as they were given, so FLOAT must not round them here either.
        kinds = [DataType.DOUBLE if kind is DataType.FLOAT else kind for kind in self.kinds]
        columns = map(typed_column, self.measurements, kinds, self.values, strict=True)
        names = map(stored_node, self.measurements)
        return SentValues.of_columns(
            (name, rows, value_keys(own[rows])) for name, own in zip(names, columns, strict=True)
        )

    def as_table(self) -> TableRows:
        """Convert the columns to a table, which can have gaps. Raises `ValueRefused`."""
        if len(set(stored_nodes(self.measurements))) < len(self.measurements):
            raise ValueRefused(f"measurements must differ: {', '.join(self.measurements)}")
        fields, arrays = [], []
        for name, kind, values, valid in zip(self.measurements, self.kinds, self.values, self.masks, strict=True):
            cells = with_gaps(typed_column(name, kind, values).astype(NATIVE[kind]), valid)
            arrays.append(pa.array(cells, mask=None if valid is None else np.logical_not(valid)))
            # Without its type, a column of bytes would create a BLOB series.
            fields.append(pa.field(name, arrays[-1].type, metadata={TYPE_NAME: kind.name}))
        kinds = dict(zip(self.measurements, self.kinds, strict=True))
        return of_one_device(self.device, pa.table(arrays, schema=pa.schema(fields)), kinds, self.times)


def read_typed_columns(
    device: str,
    measurements: Sequence[str],
    data_types: Sequence[DataType | str],
    times: Any,
    columns: Sequence[Any],
    zone: tzinfo,
    precision: Precision,
) -> TypedColumns:
    """Convert the times, and find the gaps of the columns. Raises `ValueRefused` if the lengths differ."""
    kinds = [type_of(data_type) for data_type in data_types]
    if not len(measurements) == len(kinds) == len(columns):
        raise ValueRefused(f"{len(measurements)} measurements, {len(kinds)} types and {len(columns)} columns")
    # Plain integers need no Arrow, which would import pandas.
    if type(times) is np.ndarray and times.dtype.kind in "iu":
        numbers = typed_column("times", DataType.INT64, times).astype(np.int64)
        given = GivenTimes(numbers, numbers)
    else:
        given = read_times("times", times, zone, precision)
    values, masks = [], []
    for name, column in zip(measurements, columns, strict=True):
        with ColumnErrors(name):
            present, valid = without_gaps(column)
            length = len(present if valid is None else valid)
        check_length(name, length, len(given.values))
        values.append(present)
        masks.append(valid)
    return TypedColumns(device, given, measurements, kinds, values, masks)
