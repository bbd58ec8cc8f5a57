"""Reads rows of a table from the nodes, as Arrow batches."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Protocol

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from iotdb_cluster.client.device_calls import DeviceBlock
from iotdb_cluster.columns.arrow_arrays import column_to_arrow
from iotdb_cluster.standard_sql.engine.column_types import converted, stored_type
from iotdb_cluster.standard_sql.engine.reader import NodeReader
from iotdb_cluster.standard_sql.engine.tables import TIME, Field, Table
from iotdb_cluster.standard_sql.engine.times import TimeRange, to_timestamps

Positions = NDArray[np.int64]
"""Positions in `Table.devices`."""

_BATCH_ROWS = 65_536


class Scan(Protocol):
    """What DuckDB reads in place of a table. It may read it several times."""

    @property
    def selection(self) -> "Selection": ...

    @property
    def schema(self) -> pa.Schema: ...

    def batches(self, reader: NodeReader) -> Iterator[pa.RecordBatch]: ...

    def describe(self) -> str:
        """A line for EXPLAIN."""


@dataclass(frozen=True, slots=True)
class Selection:
    """Some devices of a table in a range of time."""

    table: Table
    devices: Positions
    times: TimeRange

    @classmethod
    def of_all(cls, table: Table) -> "Selection":
        return cls(table, np.arange(len(table.devices)), TimeRange())

    def within(self, times: TimeRange) -> "Selection":
        return Selection(self.table, self.devices, self.times & times)

    @property
    def is_empty(self) -> bool:
        return not len(self.devices) or self.times.is_empty

    @property
    def paths(self) -> list[str]:
        return [self.table.devices[position].path for position in self.devices.tolist()]

    def describe(self) -> str:
        table = self.table
        devices = f"{len(self.devices)} of {len(table.devices)}"
        return f"{table.schema_name}.{table.name}; devices: {devices}; times: {self.times.describe()}"


@dataclass(frozen=True, slots=True)
class RowScan:
    """The selected rows, or the newest of them for each device. `columns` are in the order of the table."""

    selection: Selection
    columns: Sequence[str]
    only_newest: bool = False

    @property
    def schema(self) -> pa.Schema:
        return pa.schema([self.selection.table.schema.field(name) for name in self.columns])

    def batches(self, reader: NodeReader) -> Iterator[pa.RecordBatch]:
        selection = self.selection
        if selection.is_empty:
            return
        fields = selection.table.fields
        measurements = sorted({fields[name].measurement for name in self.columns if name in fields})
        for block in reader.rows(selection.paths, measurements, selection.times, only_newest=self.only_newest):
            yield from self._batches_of(block)

    def describe(self) -> str:
        what = "Newest rows" if self.only_newest else "Rows"
        return f"{what} of {self.selection.describe()}; columns: {', '.join(self.columns)}"

    def _batches_of(self, block: DeviceBlock) -> Iterator[pa.RecordBatch]:
        """The size of a block limits its values, but not the keys that each row repeats, nor the missing fields."""
        table, schema = self.selection.table, self.schema
        stored = {name: self._stored(name, block) for name in self.columns if name not in table.keys}
        devices = self.selection.devices[block.positions].repeat(block.counts)
        nulls = {kind: pa.nulls(min(len(block), _BATCH_ROWS), kind) for kind in set(schema.types)}
        for begin in range(0, len(block), _BATCH_ROWS):
            rows = slice(begin, begin + _BATCH_ROWS)
            columns = []
            for field in schema:
                if field.name in table.keys:
                    columns.append(table.keys[field.name].take(devices[rows]))
                elif (values := stored[field.name]) is not None:
                    columns.append(values[rows])
                else:
                    columns.append(nulls[field.type][: len(block) - begin])
            yield pa.record_batch(columns, schema=schema)

    def _stored(self, name: str, block: DeviceBlock) -> pa.Array | None:
        """The times, or the values of a field. None if no device of the block has the field."""
        table = self.selection.table
        if name in table.fields:
            return self._values(table.fields[name], block)
        times = pa.array(block.times, pa.int64())
        return to_timestamps(times, table.precision) if name == TIME else times

    def _values(self, field: Field, block: DeviceBlock) -> pa.Array | None:
        table = self.selection.table
        parts = []
        for data_type in {stored_type(each) for each in field.series_types}:
            column = block.columns.get((field.measurement, data_type))
            if column is None:
                continue
            values = column_to_arrow(column, data_type, binary=True)
            if field.measurement in table.mixed_measurements:
                # A block has one column for types that are stored alike, such as DATE and INT32.
                devices = [table.devices[at] for at in self.selection.devices[block.positions].tolist()]
                belongs = np.array([field.is_in(device.series) for device in devices])
                values = pc.if_else(belongs.repeat(block.counts), values, None)
            parts.append(converted(values, field.type, table.precision))
        if not parts:
            return None
        return parts[0] if len(parts) == 1 else pc.coalesce(*parts)
