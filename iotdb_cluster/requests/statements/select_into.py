"""SELECT INTO: writes the rows of a query to other series, page by page."""

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from iotdb_cluster.clock import Deadline
from iotdb_cluster.columns.blocks import ENDS, DeviceRows, block_of
from iotdb_cluster.columns.values import WIDER
from iotdb_cluster.errors import Busy, NoLeader, NotReady, OutcomeUnknown
from iotdb_cluster.query.answer import Answer, Cell, table_answer
from iotdb_cluster.query.context import QueryContext
from iotdb_cluster.query.functions.options import ExpressionRefused
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.query.plan.planner import QueryPlanner
from iotdb_cluster.query.plan.scopes import BoundQuery
from iotdb_cluster.query.rows import Rows
from iotdb_cluster.query.scan.catalog import CatalogReader
from iotdb_cluster.query.selection import OutputColumn
from iotdb_cluster.requests.ingest.layout import PlacedBlock, RowBlocks
from iotdb_cluster.requests.permissions import INSERT_TIMESERIES, Permissions
from iotdb_cluster.requests.statements.into_targets import Copy, copies_of
from iotdb_cluster.requests.writes import Writes
from iotdb_cluster.settings import MIB
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.types.paths import check_series
from iotdb_cluster.types.schema import ALIGNED, LOGICAL_TYPE, DataType
from iotdb_cluster.types.write_rules import CURRENT_WRITES

_PAGE_ROWS = 10_000
_PAGE_BYTES = 8 * MIB


class SelectInto:
    """Carries out one SELECT INTO. What was written before a failure stays."""

    def __init__(self, node: NodeParts, writes: Writes, context: QueryContext) -> None:
        self._node = node
        self._writes = writes
        self._context = context

    async def answer(self, planner: QueryPlanner, bound: BoundQuery, permissions: Permissions) -> Answer:
        """Write everything; the answer has a row for each target. It is empty if the query finds nothing."""
        copies = copies_of(bound)
        for copy in copies:
            check_series(copy.path)
        permissions.require(INSERT_TIMESERIES, (copy.path for copy in copies))
        await self._check_types(copies, bound.distinct)
        written = [0] * len(copies)
        found = planner.answer(bound)
        has_begun = False
        try:
            while copies and len(rows := await found.pages[0].page(_PAGE_ROWS, _PAGE_BYTES)):
                if not found.has_time:
                    rows = Rows(np.zeros_like(rows.times), rows.columns)
                has_begun = True
                counts = await self._write(rows, copies, bound.distinct)
                written = [before + count for before, count in zip(written, counts, strict=True)]
        except (NoLeader, NotReady, Busy) as error:
            if not has_begun:
                raise
            # Clients repeat a call after these errors, because they mean that it had no effect.
            raise OutcomeUnknown(f"a part may have been written: {error.message}") from error
        finally:
            found.close()
        labels = ["SourceDevice"] * bound.query.by_device + ["SourceColumn", "TargetTimeseries"]
        lines: list[tuple[Cell, ...]] = [
            (*copy.source, current_path_text(copy.path), count)
            for copy, count in zip(copies, written, strict=True)
            if any(written)
        ]
        return table_answer([*((label, DataType.TEXT) for label in labels), ("Written", DataType.INT32)], lines)

    async def _check_types(self, copies: Sequence[Copy], columns: Sequence[OutputColumn]) -> None:
        """Refuse the statement before anything is written if the values of a column do not fit their series."""
        targets = await CatalogReader(self._node, self._context).named([copy.path for copy in copies])
        for copy in copies:
            source = columns[copy.place]
            for known in targets[copy.path]:
                if known.data_type not in (source.data_type, *WIDER.get(source.data_type, ())):
                    raise ExpressionRefused(
                        f"The data type of target path ({current_path_text(copy.path)}[{known.data_type.name}]) is not "
                        f"compatible with the data type of source column ({copy.source[-1]}[{source.data_type.name}])."
                    )

    async def _write(self, rows: Rows, copies: Sequence[Copy], columns: Sequence[OutputColumn]) -> list[int]:
        """Write a page. Returns how many values each copy got."""
        counts: list[int] = []
        blocks: dict[tuple[str, str | None], list[Copy]] = {}
        of_label = {label: _rows_of(rows, label) for label in dict.fromkeys(copy.row_label for copy in copies)}
        for copy in copies:
            column = of_label[copy.row_label].columns[copy.place]
            counts.append(len(column.values) if column.valid is None else int(column.valid.sum()))
            if counts[-1]:
                blocks.setdefault((copy.device, copy.row_label), []).append(copy)
        placed = [_block(device, of_label[label], members, columns) for (device, label), members in blocks.items()]
        deadline = Deadline.after(self._node.context.clock, self._node.context.settings.write_deadline_ms)
        for refusal in (await self._writes.insert_rows(RowBlocks(len(rows), placed, []), deadline)).values():
            raise refusal
        self._context.begin_call()
        return counts


def _rows_of(rows: Rows, label: str | None) -> Rows:
    """The rows of one device, or all."""
    return rows if label is None else rows.where(rows.columns[0].values == label.encode())


def _block(device: str, rows: Rows, copies: Sequence[Copy], columns: Sequence[OutputColumn]) -> PlacedBlock:
    values = {(copy.measurement, columns[copy.place].data_type): rows.columns[copy.place] for copy in copies}
    made = DeviceRows((device,), np.array([len(rows)], ENDS), rows.times, values).with_values()
    props = {copy.measurement: _props(copy, columns[copy.place]) for copy in copies}
    block = block_of(made)
    typed = tuple([replace(column, props=props[column.name]) for column in block.columns])
    return PlacedBlock(replace(block, columns=typed, rules=CURRENT_WRITES), np.arange(len(made), dtype=np.int64))


def _props(copy: Copy, column: OutputColumn) -> tuple[tuple[str, str], ...]:
    logical = ((LOGICAL_TYPE, column.logical_type.name),) if column.logical_type else ()
    return (((ALIGNED, "true"),) if copy.aligned else ()) + logical
