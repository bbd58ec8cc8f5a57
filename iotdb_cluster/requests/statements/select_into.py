"""SELECT INTO: writes the rows of a query to other series, page by page."""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import ENDS, DeviceRows, block_of
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.values import WIDER, Times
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
from iotdb_cluster.types.schema import DataType, Properties, properties_of
from iotdb_cluster.types.write_rules import CURRENT_WRITES

PAGE_ROWS = 10_000
PAGE_BYTES = 8 * MIB


class Piece(NamedTuple):
    """The values of one page for one target."""

    copy: Copy
    times: Times
    column: Column

    @property
    def points(self) -> int:
        return len(self.times) if self.column.valid is None else int(self.column.valid.sum())


class SelectInto:
    """Carries out one SELECT INTO. What was written before a failure stays."""

    def __init__(self, node: NodeParts, writes: Writes, context: QueryContext) -> None:
        self._node = node
        self._writes = writes
        self._context = context

    async def answer(self, planner: QueryPlanner, bound: BoundQuery, permissions: Permissions) -> Answer:
        """Write everything; the answer has a row for each target. It is empty if the query finds nothing."""
        copies = await self.checked_copies(bound, permissions)
        written = dict.fromkeys(copies, 0)
        found = planner.answer(bound)
        has_begun = False
        try:
            while copies and len(rows := await found.pages[0].page(PAGE_ROWS, PAGE_BYTES)):
                if not found.has_time:
                    rows = Rows(np.zeros_like(rows.times), rows.columns)
                has_begun = True
                await self.write(pieces := pieces_of(rows, copies), bound.distinct)
                for piece in pieces:
                    written[piece.copy] += piece.points
        except (NoLeader, NotReady, Busy) as error:
            if not has_begun:
                raise
            # Clients repeat a call after these errors, because they mean that it had no effect.
            raise OutcomeUnknown(f"a part may have been written: {error.message}") from error
        finally:
            found.close()
        written = written if any(written.values()) else {}
        labels = ["SourceDevice"] * bound.query.by_device + ["SourceColumn", "TargetTimeseries"]
        lines: list[tuple[Cell, ...]] = [
            (*copy.source, current_path_text(copy.path), count) for copy, count in written.items()
        ]
        return table_answer([*((label, DataType.TEXT) for label in labels), ("Written", DataType.INT32)], lines)

    async def checked_copies(self, bound: BoundQuery, permissions: Permissions) -> list[Copy]:
        """The targets. Raises before anything is written if one is not permitted, or has another type."""
        copies = copies_of(bound)
        for copy in copies:
            check_series(copy.path)
        permissions.require(INSERT_TIMESERIES, (copy.path for copy in copies))
        targets = await CatalogReader(self._node, self._context).named([copy.path for copy in copies])
        for copy in copies:
            source = bound.distinct[copy.place]
            for known in targets[copy.path]:
                if known.data_type not in (source.data_type, *WIDER.get(source.data_type, ())):
                    raise ExpressionRefused(
                        f"The data type of target path ({current_path_text(copy.path)}[{known.data_type.name}]) is not "
                        f"compatible with the data type of source column ({copy.source[-1]}[{source.data_type.name}])."
                    )
        return copies

    async def write(self, pieces: Sequence[Piece], columns: Sequence[OutputColumn]) -> None:
        blocks: dict[tuple[str, str | None], list[Piece]] = {}
        for piece in pieces:
            if piece.points:
                blocks.setdefault((piece.copy.device, piece.copy.row_label), []).append(piece)
        placed = [_block(device, members, columns) for (device, _), members in blocks.items()]
        rows = RowBlocks(max((len(each.rows) for each in placed), default=0), placed, [])
        for refusal in (await self._writes.insert_rows(rows, self._node.context.write_deadline())).values():
            raise refusal
        self._context.begin_call()


def pieces_of(rows: Rows, copies: Sequence[Copy]) -> list[Piece]:
    """The part of a page for each copy that has rows in it."""
    parts: dict[str | None, Rows] = {None: rows}
    if copies and copies[0].row_label is not None:
        places: dict[bytes, list[int]] = {}
        for at, label in enumerate(rows.columns[0].values.tolist()):
            places.setdefault(label, []).append(at)
        parts = {label.decode(): rows.take(np.array(some)) for label, some in places.items()}
    return [Piece(copy, part.times, part.columns[copy.place]) for copy in copies if (part := parts.get(copy.row_label))]


def _block(device: str, pieces: Sequence[Piece], columns: Sequence[OutputColumn]) -> PlacedBlock:
    keyed = {(each.copy.measurement, columns[each.copy.place].data_type): each for each in pieces}
    times, values = pieces[0].times, {key: each.column for key, each in keyed.items()}
    made = DeviceRows((device,), np.array([len(times)], ENDS), times, values).with_values()
    props = {key: _props(each.copy, columns[each.copy.place]) for key, each in keyed.items()}
    return PlacedBlock(block_of(made, props, CURRENT_WRITES), np.arange(len(made), dtype=np.int64))


def _props(copy: Copy, column: OutputColumn) -> Properties:
    return properties_of(column.logical_type or column.data_type, aligned=copy.aligned)
