"""SELECT INTO: writes the rows of a query to other series, page by page."""

from collections import Counter
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import closing
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import ENDS, ColumnKey, DeviceRows, block_of
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.point_groups import counts_by_series
from iotdb_cluster.columns.sparse_rows import block_in_form_of
from iotdb_cluster.columns.values import TIME, WIDER, Times
from iotdb_cluster.errors import NO_EFFECT_CODES, OutcomeUnknown, RequestError
from iotdb_cluster.server.query.answer import Answer, Cell, table_answer
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.plan.planner import QueryPlanner
from iotdb_cluster.server.query.plan.scopes import BoundQuery
from iotdb_cluster.server.query.rows import Rows
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.query.selection import KnownSeries, OutputColumn
from iotdb_cluster.server.requests.ingest.layout import PlacedBlock, RowBlocks
from iotdb_cluster.server.requests.into.copied_points import CopiedPoints
from iotdb_cluster.server.requests.into.tag_keys import inherited_tag_keys
from iotdb_cluster.server.requests.into.targets import Copy, copies_of
from iotdb_cluster.server.requests.permissions import INSERT_TIMESERIES, Permissions
from iotdb_cluster.server.requests.writes import Writes
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.types.block import Block
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.messages.wording import plural
from iotdb_cluster.types.paths import ROOT, WILDCARD, check_series, node_of, series_path, split_series
from iotdb_cluster.types.schema import ALIAS, DataType, Properties, properties_of
from iotdb_cluster.types.write_rules import CURRENT_WRITES, WriteRules

PAGE_ROWS = 10_000
PAGE_BYTES = 8 * MIB
_NAMED_TARGETS_MAX = 32
"""The most targets of one device that are looked up one by one."""


class TargetValues(NamedTuple):
    """The values that one page of query results has for one target series. The code calls this a *piece*."""

    copy: Copy
    times: Times
    column: Column

    @property
    def points(self) -> int:
        return len(self.times) if self.column.valid is None else int(self.column.valid.sum())


class RefusedPieces(NamedTuple):
    """The results that were written to one device, if some of the rows were refused.

    `pieces` has the values for each series of the device, and `error` is that of the first refused row.
    """

    pieces: Sequence[TargetValues]
    error: RequestError
    points: int
    """The number of values in the refused rows."""


class SelectInto:
    """Carries out one SELECT INTO. What was written before a failure stays."""

    def __init__(
        self, node: NodeParts, writes: Writes, context: QueryContext, rules: WriteRules = CURRENT_WRITES
    ) -> None:
        self._node = node
        self._writes = writes
        self._context = context
        self._rules = rules
        self.target_paths: list[str] = []
        """The paths of the target series, for the audit log. `answer` fills the list before it writes."""
        self._has_begun = False
        self._written = Counter[tuple[str, str]]()
        """The points that `answer` has sent, by the device and measurement of their target. Refused ones count, too."""
        self._refused_points = 0

    async def answer(self, planner: QueryPlanner, bound: BoundQuery, permissions: Permissions) -> Answer:
        """Run the query and write all its rows.

        Return a table with the count for each target, or an empty one if all are 0.
        """
        existing = await checked_targets(CatalogReader(self._node, self._context), bound, permissions)
        copies = list(existing)
        self.target_paths += [copy.path for copy in copies]
        points = CopiedPoints.of(bound, copies)
        try:
            if points is None:
                await self._write_rows(planner.answer(bound), bound, copies)
            else:
                await self._write_points(points.pages(planner.finder_for(bound)), bound, copies)
            await self.pass_on_tag_keys(
                [copy for copy in copies if existing[copy] or self._written[copy.device, copy.measurement]]
            )
        except RequestError as error:
            if not self._has_begun:
                raise
            raise _with_progress(error, self._written.total() - self._refused_points) from None
        written = {copy: self._written[copy.device, copy.measurement] for copy in copies}
        written = written if any(written.values()) else {}
        labels = ["SourceDevice"] * bound.query.by_device + ["SourceColumn", "TargetTimeseries"]
        lines: list[tuple[Cell, ...]] = [
            (*copy.source, current_path_text(copy.path), count) for copy, count in written.items()
        ]
        return table_answer([*((label, DataType.TEXT) for label in labels), ("Written", DataType.INT32)], lines)

    async def pass_on_tag_keys(self, copies: Sequence[Copy]) -> None:
        """Give target devices the tag keys of their sources. The limit on series never refuses these few entries."""
        known = self._node.cluster.ready_state().tag_keys
        if known.below(ROOT) and (claims := inherited_tag_keys(copies, known)):
            await self._writes.databases.enter_tag_keys(claims, self._node.context.write_deadline())

    async def _write_rows(self, found: Answer, bound: BoundQuery, copies: Sequence[Copy]) -> None:
        with closing(found):
            while copies and len(rows := await found.pages[0].page(PAGE_ROWS, PAGE_BYTES)):
                self._begin_writing()
                pieces = pieces_of(stored_rows(rows, found), copies)
                refused = await self.write(pieces, bound.distinct)
                for piece in pieces:
                    self._written[piece.copy.device, piece.copy.measurement] += piece.points
                if refused:
                    self._refused_points = sum(each.points for each in refused)
                    raise refused[0].error

    async def _write_points(
        self, pages: AsyncIterator[list[DeviceRows]], bound: BoundQuery, copies: Sequence[Copy]
    ) -> None:
        props: dict[str, dict[ColumnKey, Properties]] = {}
        for copy in copies:
            column = bound.distinct[copy.place]
            props.setdefault(copy.device, {})[copy.measurement, column.data_type] = _props(copy, column)
        async for page in pages:
            self._begin_writing()
            placed, errors = await self._insert(
                block_in_form_of(rows, props[rows.devices[0]], self._rules) for rows in page
            )
            for rows in page:
                self._written.update(counts_by_series(rows))
            if errors:
                masks = [np.isin(block.rows, list(errors)) for block in placed]
                self._refused_points = sum(rows.where(mask).points for rows, mask in zip(page, masks, strict=True))
                raise errors[min(errors)]

    def _begin_writing(self) -> None:
        self._has_begun = True
        self._context.begin_writing()

    async def _insert(self, blocks: Iterable[Block]) -> tuple[list[PlacedBlock], dict[int, RequestError]]:
        """Write some blocks. Return them with the numbers of their rows, and the error of each refused row."""
        placed: list[PlacedBlock] = []
        count = 0
        for block in blocks:
            placed.append(PlacedBlock(block, np.arange(count, count + block.rows, dtype=np.int64)))
            count += block.rows
        errors = await self._writes.insert_rows(RowBlocks(count, placed, []), self._node.context.write_deadline())
        self._context.begin_call()
        return placed, errors

    async def write(self, pieces: Sequence[TargetValues], columns: Sequence[OutputColumn]) -> list[RefusedPieces]:
        """Write one page of results to their target series, and return an entry for each device with refused rows."""
        by_device: dict[tuple[str, str | None], list[TargetValues]] = {}
        for piece in pieces:
            if piece.points:
                by_device.setdefault((piece.copy.device, piece.copy.row_label), []).append(piece)
        placed, errors = await self._insert(_block(members, columns, self._rules) for members in by_device.values())
        if not errors:
            return []
        refused = (_refused(members, block, errors) for members, block in zip(by_device.values(), placed, strict=True))
        return [each for each in refused if each is not None]


async def checked_targets(
    catalog: CatalogReader, bound: BoundQuery, permissions: Permissions
) -> dict[Copy, KnownSeries | None]:
    """Return each column of a SELECT INTO with the series that it writes to, or with None if that does not exist yet.

    Raises if the user may not write a target, or if its type does not fit.
    """
    copies = copies_of(bound)
    for copy in copies:
        check_series(copy.path)
    permissions.require(INSERT_TIMESERIES, (copy.path for copy in copies))
    existing = await _existing_targets(catalog, copies)
    for copy, known in existing.items():
        column = bound.distinct[copy.place]
        if known is not None and (refusal := type_refusal(copy, column, known)):
            if column.data_type in WIDER.get(known.data_type, ()):
                refusal.message += (
                    f" CAST(... AS {known.schema.type_name}) converts the values, and may round them: "
                    'see "Correct a factor" in docs/corrections.md'
                )
            raise refusal
    return existing


async def _existing_targets(catalog: CatalogReader, copies: Sequence[Copy]) -> dict[Copy, KnownSeries | None]:
    """Find the series that has each target's path or alias. A device with many targets is listed as a whole."""
    counts = Counter(copy.device for copy in copies)
    patterns = [series_path(device, WILDCARD) for device, count in counts.items() if count > _NAMED_TARGETS_MAX]
    patterns += [copy.path for copy in copies if counts[copy.device] <= _NAMED_TARGETS_MAX]
    found = [known for matches in (await catalog.named(patterns)).values() for known in matches]
    by_alias = {
        series_path(split_series(known.path)[0], node_of(alias)): known
        for known in found
        if (alias := dict(known.schema.props).get(ALIAS))
    }
    by_path = by_alias | {known.path: known for known in found}
    return {copy: by_path.get(copy.path) for copy in copies}


def stored_rows(rows: Rows, answer: Answer) -> Rows:
    """Return a page of results as INTO stores it: aggregates without a timestamp get the timestamp 0."""
    return rows if answer.has_time else Rows(np.zeros_like(rows.times), rows.columns)


def type_refusal(copy: Copy, column: OutputColumn, target: KnownSeries) -> ExpressionRefused | None:
    """Return the error if an existing target series cannot store the type of its result column, and otherwise None."""
    if target.data_type in (column.data_type, *WIDER.get(column.data_type, ())):
        return None
    return ExpressionRefused(
        f"The data type of target path ({current_path_text(copy.path)}[{target.data_type.name}]) is not "
        f"compatible with the data type of source column ({copy.source[-1]}[{column.data_type.name}])."
    )


def pieces_of(rows: Rows, copies: Sequence[Copy]) -> list[TargetValues]:
    """Split a page of results into the values for each target that has rows in the page."""
    parts: dict[str | None, Rows] = {None: rows}
    if copies and copies[0].row_label is not None:
        places: dict[bytes, list[int]] = {}
        for at, label in enumerate(rows.columns[0].values.tolist()):
            places.setdefault(label, []).append(at)
        parts = {label.decode(): rows.take(np.array(some)) for label, some in places.items()}
    return [
        TargetValues(copy, part.times, part.columns[copy.place])
        for copy in copies
        if (part := parts.get(copy.row_label))
    ]


def _block(pieces: Sequence[TargetValues], columns: Sequence[OutputColumn], rules: WriteRules) -> Block:
    """Build the block for one target device, from the rows that have at least one value."""
    keyed = {(each.copy.measurement, columns[each.copy.place].data_type): each for each in pieces}
    times, values = pieces[0].times, {key: each.column for key, each in keyed.items()}
    rows = DeviceRows((pieces[0].copy.device,), np.array([len(times)], ENDS), times, values).with_values()
    props = {key: _props(each.copy, columns[each.copy.place]) for key, each in keyed.items()}
    return block_of(rows, props, rules)


def _props(copy: Copy, column: OutputColumn) -> Properties:
    return tuple(sorted((*properties_of(column.logical_type or column.data_type, aligned=copy.aligned), *copy.props)))


def _refused(
    pieces: Sequence[TargetValues], placed: PlacedBlock, errors: Mapping[int, RequestError]
) -> RefusedPieces | None:
    is_refused = np.array([row in errors for row in placed.rows.tolist()])
    if not is_refused.any():
        return None
    times = np.frombuffer(placed.block.times, TIME)[is_refused]
    points = sum(int(np.isin(piece.column.present(piece.times).times, times).sum()) for piece in pieces)
    return RefusedPieces(pieces, errors[int(placed.rows[is_refused][0])], points)


def _with_progress(error: RequestError, points: int) -> RequestError:
    """Return the error for a SELECT INTO that failed midway, which says how many points it has certainly written."""
    written = f"{points:,} {plural(points, 'point')}"
    # Clients repeat a request that had no effect. They judge by the code, which an error of another node has, too.
    if error.code in NO_EFFECT_CODES or isinstance(error, OutcomeUnknown):
        return OutcomeUnknown(f"a part may have been written, at least {written}: {error.message}")
    outcome = f"SELECT INTO has stopped after it wrote {written}, which stay" if points else "Nothing was written"
    error.message = f"{error.message.rstrip('.')}. {outcome}"
    return error
