"""EXPLAIN (extension): a row for each data group that a SELECT reads, with its node and the amount of data."""

from collections.abc import Sequence
from dataclasses import astuple
from itertools import chain

from iotdb_cluster.pending import gather
from iotdb_cluster.server.query.answer import Answer, Cell, table_answer
from iotdb_cluster.server.query.fragments.service import extent_of_reads
from iotdb_cluster.server.query.plan.aggregate_planner import AggregatePlanner
from iotdb_cluster.server.query.plan.scopes import BoundQuery
from iotdb_cluster.server.query.predicates import PointFilters, all_of, time_range
from iotdb_cluster.server.query.remote.calls import ExtentRequest, Read
from iotdb_cluster.server.query.scan.sources import Sources
from iotdb_cluster.storage.columns.filters import time_bounds
from iotdb_cluster.types.identity import GroupId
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


async def explain(bound: BoundQuery, sources: Sources) -> Answer:
    """What a query would read: a row for each data group, sorted by header."""
    calendar = AggregatePlanner(bound, sources).calendar
    times = bound.times if calendar is None else time_range(*calendar.span, bound.times)
    reads: dict[GroupId, set[Read]] = {}
    for scope in bound.scopes:
        filters = PointFilters(all_of(times, scope.pushed[0]))
        for position, series in enumerate(scope.series):
            reads.setdefault(series.group, set()).add((series.path, *time_bounds(filters.of(position))))
    if bound.runs is not None:
        bounds = time_bounds(PointFilters(all_of(times, bound.scopes[0].pushed[0])).of(0))
        for run in chain.from_iterable(bound.runs):
            reads.setdefault(run.group, set()).update((path, *bounds) for path in run.paths)
    return table_answer(COLUMNS, await gather([_row(group, sorted(reads[group]), sources) for group in sorted(reads)]))


async def _row(group: GroupId, reads: Sequence[Read], sources: Sources) -> Sequence[Cell]:
    node, member = sources.node, sources.members.find(group)
    if member is not None:
        asked, found = node.context.me, extent_of_reads(member.store, reads)
    else:
        request = ExtentRequest(group, sources.context.consistency, 0, reads)
        asked, found = await node.ask_remote_member(node.calls.extent, request, sources.context)
    return str(group), f"{asked.ip}:{asked.data_port}", len({path for path, _, _ in reads}), *astuple(found)
