"""Reads rows of a table."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property, partial

import pyarrow as pa

from iotdb_cluster.apps.standard_sql.engine.reader import NodeReader
from iotdb_cluster.apps.standard_sql.engine.scans.block_columns import KEY_TYPE, BlockColumns
from iotdb_cluster.apps.standard_sql.engine.scans.limits import (
    NEWEST_ROW,
    WindowLimit,
    blocks_within,
    describe_limit,
    parts_with_enough_rows,
)
from iotdb_cluster.apps.standard_sql.engine.scans.selection import Selection
from iotdb_cluster.client.calls.device_calls import DeviceBlock
from iotdb_cluster.types.devices import RowChoice, RowLimit


@dataclass(frozen=True)
class RowScan:
    """A scan that reads the selected rows, or only the newest or oldest ones. `columns` are in the table's order."""

    selection: Selection
    columns: Sequence[str]
    limit: RowLimit | WindowLimit | None = None
    device_limit: RowLimit | None = None
    """How many of the newest or oldest rows of each device are needed, if not all."""

    @cached_property
    def schema(self) -> pa.Schema:
        table = self.selection.table
        return pa.schema(
            [(name, KEY_TYPE) if name in table.keys else table.schema.field(name) for name in self.columns]
        )

    def batches(self, reader: NodeReader) -> Iterator[pa.RecordBatch]:
        windows = self.limit if isinstance(self.limit, WindowLimit) else None
        for part in self._parts(reader):
            for block in blocks_within(windows, part, reader, partial(self._blocks, reader)):
                columns = BlockColumns(block, part)
                yield from columns.batches(self.schema, {name: columns.named(name) for name in self.columns})

    def describe(self) -> str:
        what = "Rows"
        limit = describe_limit(self.limit)
        if self.device_limit == NEWEST_ROW:
            what = "Newest rows"
        elif self.device_limit is not None:
            limit = f"{describe_limit(self.device_limit)} of each device"
        return f"{what} of {self.selection.describe()}{limit}; columns: {', '.join(self.columns)}"

    def _parts(self, reader: NodeReader) -> Iterator[Selection]:
        for part in self.selection.parts():
            if self.device_limit is None or self.device_limit == NEWEST_ROW:
                yield part
            else:
                yield from parts_with_enough_rows(self.device_limit, part, reader)

    def _blocks(self, reader: NodeReader, selection: Selection) -> Iterator[DeviceBlock]:
        fields = selection.table.fields
        request = selection.request(frozenset(fields[name].measurement for name in self.columns if name in fields))
        if self.device_limit == NEWEST_ROW:
            request = replace(request, rows=RowChoice.NEWEST)
        if isinstance(self.limit, RowLimit):
            request = replace(request, limit=self.limit)
        return reader.rows(request)
