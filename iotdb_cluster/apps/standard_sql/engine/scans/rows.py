"""Reads rows of a table."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property, partial

import pyarrow as pa

from iotdb_cluster.apps.standard_sql.engine.reader import NodeReader
from iotdb_cluster.apps.standard_sql.engine.scans.block_columns import KEY_TYPE, BlockColumns
from iotdb_cluster.apps.standard_sql.engine.scans.limits import WindowLimit, blocks_within, describe_limit
from iotdb_cluster.apps.standard_sql.engine.scans.selection import Selection
from iotdb_cluster.client.calls.device_calls import DeviceBlock
from iotdb_cluster.types.devices import RowChoice, RowLimit


@dataclass(frozen=True)
class RowScan:
    """The selected rows, or the newest of them for each device. `columns` are in the order of the table."""

    selection: Selection
    columns: Sequence[str]
    only_newest: bool = False
    limit: RowLimit | WindowLimit | None = None

    @cached_property
    def schema(self) -> pa.Schema:
        table = self.selection.table
        return pa.schema(
            [(name, KEY_TYPE) if name in table.keys else table.schema.field(name) for name in self.columns]
        )

    def batches(self, reader: NodeReader) -> Iterator[pa.RecordBatch]:
        windows = self.limit if isinstance(self.limit, WindowLimit) else None
        for block in blocks_within(windows, self.selection, reader, partial(self._blocks, reader)):
            columns = BlockColumns(block, self.selection)
            yield from columns.batches(self.schema, {name: columns.named(name) for name in self.columns})

    def describe(self) -> str:
        what = "Newest rows" if self.only_newest else "Rows"
        return f"{what} of {self.selection.describe()}{describe_limit(self.limit)}; columns: {', '.join(self.columns)}"

    def _blocks(self, reader: NodeReader, selection: Selection) -> Iterator[DeviceBlock]:
        fields = selection.table.fields
        request = selection.request(frozenset(fields[name].measurement for name in self.columns if name in fields))
        if self.only_newest:
            request = replace(request, rows=RowChoice.NEWEST)
        if isinstance(self.limit, RowLimit):
            request = replace(request, limit=self.limit)
        return reader.rows(request)
