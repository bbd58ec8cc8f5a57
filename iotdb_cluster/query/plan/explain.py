"""EXPLAIN (extension): a row for each data group that a SELECT reads, with its node and the amount of data."""

from collections.abc import Sequence

from iotdb_cluster.columns.filters import time_bounds
from iotdb_cluster.pending import gather
from iotdb_cluster.query.answer import Answer, Cell, table_answer
from iotdb_cluster.query.context import QueryContext
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.query.predicates import PointFilters
from iotdb_cluster.query.remote.calls import ExtentRequest
from iotdb_cluster.query.scan.local_members import LocalMembers
from iotdb_cluster.query.selection import Selection
from iotdb_cluster.timeseries.read.extent import Extent
from iotdb_cluster.types.identity import GroupId, Node
from iotdb_cluster.types.schema import DataType

COLUMNS = (
    ("group", DataType.TEXT),
    ("read at", DataType.TEXT),
    ("series", DataType.INT32),
    ("files", DataType.INT32),
    ("rows in files", DataType.INT64),
    ("rows in memory", DataType.INT64),
)
"""`read at` is the data address of the member that is read."""

Read = tuple[str, int, int]
"""A series, and the first and last time to read, both included."""


class Explainer:
    """Explains one SELECT."""

    def __init__(self, node: NodeParts, context: QueryContext, members: LocalMembers) -> None:
        self._node = node
        self._context = context
        self._members = members

    async def answer(self, selections: Sequence[Selection]) -> Answer:
        """A row for each data group with series of these selections, sorted by header."""
        reads: dict[GroupId, set[Read]] = {}
        for selection in selections:
            filters = PointFilters(selection.condition)
            for position, series in enumerate(selection.series):
                reads.setdefault(series.group, set()).add((series.path, *time_bounds(filters.of(position))))
        groups = sorted(reads)
        rows = await gather([self._row(group, sorted(reads[group])) for group in groups])
        return table_answer(COLUMNS, rows)

    async def _row(self, group: GroupId, reads: Sequence[Read]) -> Sequence[Cell]:
        count = len({path for path, _, _ in reads})
        member = self._members.find(group)
        if member is not None:
            found = Extent()
            for path, first, last in reads:
                found = found.with_more(member.store.extent(path, first, last))
            return (
                str(group),
                _place(self._node.context.me),
                count,
                len(found.files),
                found.rows_in_files,
                found.rows_in_memory,
            )
        context = self._context
        request = ExtentRequest(group, context.consistency, context.left_ms, reads)

        asked, answer = await self._node.ask_remote_member(self._node.calls.extent, request, context)
        return str(group), _place(asked), count, answer.files, answer.rows_in_files, answer.rows_in_memory


def _place(node: Node) -> str:
    return f"{node.ip}:{node.data_port}"
