"""Implements EXPLAIN, an extension that shows what a SELECT would read.

The result has a row for each data group, with the node that is read and the amount of data. A verbose EXPLAIN adds the
sources of the aggregates.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import astuple
from itertools import chain, islice, product

from iotdb_cluster.pending import gather
from iotdb_cluster.server.query.aggregate.source_choice import (
    can_scan_aggregates,
    scanned_sources,
)
from iotdb_cluster.server.query.answer import Answer, Cell, table_answer
from iotdb_cluster.server.query.fragments.service import extent_of_reads
from iotdb_cluster.server.query.functions.calendar import Calendar
from iotdb_cluster.server.query.functions.windows import Grid
from iotdb_cluster.server.query.plan.aggregate_planner import AggregatePlanner
from iotdb_cluster.server.query.plan.scopes import BoundQuery
from iotdb_cluster.server.query.predicates import all_of, time_range
from iotdb_cluster.server.query.remote.calls import ExtentRequest, Read
from iotdb_cluster.server.query.scan.aggregate_source import AggregateSource
from iotdb_cluster.server.query.scan.scan_conditions import scan_condition
from iotdb_cluster.server.query.scan.sources import Sources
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
"""The columns of EXPLAIN. `read at` is the data address of the member that is read."""

VERBOSE_COLUMNS = (*COLUMNS, ("aggregates from", DataType.TEXT))
"""The columns of a verbose EXPLAIN. A plain EXPLAIN keeps its columns, because programs may unpack its rows."""

_MOST_GRIDS = 16
"""The maximum number of grids (sequences of equally long windows) that EXPLAIN examines.

Windows of months, or of days in a time zone, need many grids, and the later grids repeat the pattern of the first.
"""

_Origin = tuple[GroupId, str, AggregateSource]
"""A data group, the name of a function, and the source of that function's results in the group."""


async def explain(bound: BoundQuery, sources: Sources, *, is_verbose: bool) -> Answer:
    """Describe what a query would read, with a row for each data group, sorted by group id."""
    calendar = AggregatePlanner(bound, sources).calendar
    times = bound.times if calendar is None else time_range(*calendar.span, bound.times)
    reads: dict[GroupId, set[Read]] = {}
    for scope in bound.scopes:
        bounds = scan_condition(all_of(times, scope.pushed[0]), scope.series).bounds
        for series in scope.series:
            reads.setdefault(series.group, set()).add((series.path, *bounds))
    if bound.runs is not None:
        bounds = scan_condition(all_of(times, bound.scopes[0].pushed[0]), ()).bounds
        for run in chain.from_iterable(bound.runs):
            reads.setdefault(run.group, set()).update((path, *bounds) for path in run.paths)
    groups = sorted(reads)
    rows = await gather([_row(group, sorted(reads[group]), sources) for group in groups])
    if not is_verbose:
        return table_answer(COLUMNS, rows)
    origins = set(_origins(bound, sources, calendar))
    texts = [_origins_text(group, origins, is_local=sources.is_local(group)) for group in groups]
    return table_answer(VERBOSE_COLUMNS, [(*row, text) for row, text in zip(rows, texts, strict=True)])


def _origins(bound: BoundQuery, sources: Sources, calendar: Calendar | None) -> Iterator[_Origin]:
    if bound.query.last:
        return
    grids = [Grid(1)] if calendar is None else list(islice(calendar.grids(range(calendar.count)), _MOST_GRIDS))
    has_groups_of_rows = calendar is None and bound.query.grouping is not None
    for scope, grid in product(bound.scopes, grids):
        sources.context.check()
        for series, formula in chain.from_iterable(scope.weighted.values()):
            yield series.group, formula.function, AggregateSource.POINTS
        others = scope.unweighted
        if others is None:
            continue
        plan = others.pushed_calls
        condition = all_of(bound.times, others.pushed[0])
        if has_groups_of_rows or plan is None or not can_scan_aggregates(plan, condition):
            groups = {series.group for series in others.series}
            yield from product(groups, {call.name for call in others.aggregates}, [AggregateSource.POINTS])
            continue
        for group in plan.groups:
            yield from ((group, *origin) for origin in scanned_sources(sources, plan, condition, grid, group))


def _origins_text(group: GroupId, origins: Collection[_Origin], *, is_local: bool) -> str | None:
    """Describe the sources of a group's aggregates, such as "summaries: avg, count; points: increase".

    Returns None if there are no aggregates.
    """
    parts = []
    for source in AggregateSource:
        if names := sorted(name for in_group, name, used in origins if in_group == group and used is source):
            # Only a member of the group knows whether it has summaries of the range.
            doubt = "" if is_local or source is not AggregateSource.SUMMARIES else ", if that node has some"
            parts.append(f"{source}{doubt}: {', '.join(names)}")
    return "; ".join(parts) or None


async def _row(group: GroupId, reads: Sequence[Read], sources: Sources) -> Sequence[Cell]:
    node, member = sources.node, sources.members.find(group)
    if member is not None:
        asked, found = node.context.me, extent_of_reads(member.store, reads)
    else:
        request = ExtentRequest(group, sources.context.consistency, 0, reads)
        asked, found = await node.ask_remote_member(node.calls.extent, request, sources.context)
    return str(group), f"{asked.ip}:{asked.data_port}", len({path for path, _, _ in reads}), *astuple(found)
