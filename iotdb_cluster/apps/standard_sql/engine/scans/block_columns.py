"""Converts a block of rows from the nodes to the Arrow columns of a table."""

from collections.abc import Callable, Iterator, Mapping
from functools import cached_property

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.apps.standard_sql.engine.column_types import as_doubles, converted
from iotdb_cluster.apps.standard_sql.engine.scans.selection import Selection
from iotdb_cluster.apps.standard_sql.engine.tables import TIME, Field
from iotdb_cluster.apps.standard_sql.engine.times import to_timestamps
from iotdb_cluster.client.calls.device_calls import DeviceBlock
from iotdb_cluster.columns.arrow_arrays import column_to_arrow
from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.widening import check_no_wider
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.widening import wider_types

KEY_TYPE = pa.dictionary(pa.int32(), pa.string())
"""The Arrow type of key columns. Tags are dictionary-encoded, so that no string is copied for each row."""

_BATCH_ROWS = 65_536


class BlockColumns:
    """Builds a table's Arrow columns from one block of rows that the nodes returned. A measurement column is None if
    the block does not contain it."""

    def __init__(self, block: DeviceBlock, selection: Selection) -> None:
        self._block = block
        self._table = selection.table
        self._devices = pa.array(selection.devices[block.positions])

    def named(self, name: str) -> pa.Array | None:
        """Return the table's column with this name."""
        table = self._table
        if name in table.keys:
            return pa.DictionaryArray.from_arrays(
                self._device_of_rows, table.keys[name].take(self._devices), safe=False
            )
        if (field := table.fields.get(name)) is not None:
            self._check_types(field)
            return self.of_field(field, field.type, lambda data_type: (field.measurement, data_type))
        times = pa.array(self._block.times, pa.int64())
        return to_timestamps(times, table.precision) if name == TIME else times

    def of_field(self, field: Field, target: pa.DataType, key_for: Callable[[DataType], ColumnKey]) -> pa.Array | None:
        """Return the values of a measurement column in the type `target`, or None if the block has none.

        The block has a separate column for each type in which the measurement is stored, and these are merged.
        `key_for` gives the key of the block's column for a stored type."""
        keys = [key_for(data_type) for data_type in field.stored_types]
        mask = self._rows_with(field) if field.measurement in self._table.mixed_measurements else None
        parts = [values for key in keys if (values := self.stored(key, target, mask, field.name)) is not None]
        if not parts:
            return None
        return parts[0] if len(parts) == 1 else pc.coalesce(*parts)

    def stored(
        self, key: ColumnKey, target: pa.DataType, mask: pa.Array | None = None, name: str = ""
    ) -> pa.Array | None:
        """Return a column of the block in the type `target`, with nulls where `mask` is false, or None if the block
        lacks the column.

        `name` is the column's name in error messages."""
        column = self._block.columns.get(key)
        if column is None:
            return None
        values = column_to_arrow(column, key[1], binary=True)
        if mask is not None:
            values = pc.if_else(mask, values, None)
        if target == pa.float64() and key[1] in (DataType.INT64, DataType.FLOAT):
            return as_doubles(values, key[1], name)
        return converted(values, target, self._table.precision)

    def batches(self, schema: pa.Schema, columns: Mapping[str, pa.Array | None]) -> Iterator[pa.RecordBatch]:
        """Yield the columns as record batches.

        Columns that the block lacks share one array of nulls per type. The size limit of a block covers only its
        values, so separate arrays could take far more memory than the block."""
        row_count = len(self._block)
        missing_types = {field.type for field in schema if columns[field.name] is None}
        nulls = {kind: pa.nulls(min(row_count, _BATCH_ROWS), kind) for kind in missing_types}
        for begin in range(0, row_count, _BATCH_ROWS):
            length = min(row_count - begin, _BATCH_ROWS)
            parts = []
            for field in schema:
                values = columns[field.name]
                parts.append(nulls[field.type].slice(0, length) if values is None else values.slice(begin, length))
            yield pa.record_batch(parts, schema=schema)

    def _check_types(self, field: Field) -> None:
        """Raise an error if the block shows that a series of this measurement column was widened during the query, to a
        type that the column does not read.

        The series would otherwise silently give nulls. A query with LIMIT may end before `CompleteScan` notices the
        change."""
        columns = self._block.columns
        for stored in field.stored_types:
            keys = [(field.measurement, wider) for wider in wider_types(stored) if wider not in field.stored_types]
            if unexpected := {key: columns[key] for key in keys if key in columns}:
                has_field = self._rows_with(field).to_numpy(zero_copy_only=False)
                check_no_wider(unexpected, (field.measurement, stored), has_field)

    @cached_property
    def _device_of_rows(self) -> pa.Array:
        return pa.array(np.arange(len(self._devices), dtype=np.int32).repeat(self._block.counts))

    def _rows_with(self, field: Field) -> pa.Array:
        """Return a mask of the rows whose device has the measurement with one of the types of this column.

        It is needed because a block has one column for types that are stored alike, such as DATE and INT32."""
        devices = self._table.devices
        kinds, kind_of = np.unique(devices.kind_of[self._devices.to_numpy()], return_inverse=True)
        has_field = np.array([field.is_in(devices.kinds[kind].series) for kind in kinds.tolist()])[kind_of]
        return pa.array(has_field.repeat(self._block.counts))
