"""Sends lists of time ranges to the data groups, which delete the points in them.

A DELETE on values, a continuous query and the centre of a pipe all remove many scattered points at once. A plan for
each range would be slow to log and to read past, and a pipe could not remember them all.
"""

from collections.abc import Sequence
from functools import cache
from heapq import nlargest

from iotdb_cluster.cluster.metagroup.continuous.incomplete_ranges import MENDED_MAX
from iotdb_cluster.columns.time_lists import grouped
from iotdb_cluster.errors import PathNotFound, RequestError, StorageGroupUnknown
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.requests.lost_files import record_lost_files
from iotdb_cluster.server.requests.regions import RegionPlan, to_regions
from iotdb_cluster.types.paths import series_path
from iotdb_cluster.types.plans import DeletePlan, DeleteTimesPlan, Plan, start_recording_plan
from iotdb_cluster.types.span_lists import DeletedTimes, SpanList, parts_of
from iotdb_cluster.types.spans import Span, meets


async def delete_times(node: NodeParts, database: str, deleted: Sequence[DeletedTimes], watch: str = "") -> None:
    """Delete time ranges from series of one database. A series need not exist.

    With the token of a `watch`, this raises `ChangeRunning` if one of the devices was written since that watch began.
    After any error, some of the ranges may be deleted. But the series of a device that have the same ranges
    lose each of them together.
    """
    state = node.cluster.ready_state()
    deleted = grouped(deleted)

    async def send(
        plans: Sequence[tuple[Plan, str | None]], no_match: type[RequestError] = StorageGroupUnknown
    ) -> None:
        incarnation = state.incarnation_of(database)
        region_plans = [RegionPlan(database, incarnation, encode_plan(plan), device) for plan, device in plans]
        deadline = node.context.write_deadline()
        await to_regions(node.cluster, node.group_client, region_plans, deadline, no_match)

    if deleted and state.is_watched(database):
        # A continuous query or a pipe may have passed on points of a database that records no changes yet.
        await send([(start_recording_plan(database), None)])
    # Only a plain deletion mends an incomplete range. With a watch, the missing points may have had other values.
    if not watch and (plans := await _mending_plans(node, database, deleted)):
        await send(plans, PathNotFound)
    for part in parts_of(deleted):
        only_device = part[0].device if len({each.device for each in part}) == 1 else None
        await send([(DeleteTimesPlan(database, part, watch), only_device)])


async def _mending_plans(node: NodeParts, database: str, deleted: Sequence[DeletedTimes]) -> list[tuple[Plan, str]]:
    """Return plain deletions, with their devices, for the longest ranges in which a series is known to lack points."""
    if node.cluster.ready_state().continuous_queries.readers_of(database):
        await record_lost_files(node, node.strong_reads(), [database])
    records = [each for each in node.cluster.ready_state().continuous_queries.incomplete if each.database == database]
    if not records:
        return []
    longest_of = cache(_longest_ranges)
    plans: list[tuple[DeletePlan, str]] = []
    for device, names, spans in deleted:
        for path in (series_path(device, name) for name in names):
            missing = tuple((span.first, span.last) for record in records for span in record.spans_of(path))
            plans += [(DeletePlan(last, path, first), device) for first, last in longest_of(spans, missing)]
    return [*nlargest(MENDED_MAX, plans, lambda plan: plan[0].time - plan[0].first)]


def _longest_ranges(spans: SpanList, missing: Sequence[Span]) -> list[Span]:
    return nlargest(MENDED_MAX, (span for span in spans if meets(span, missing)), lambda span: span[1] - span[0])
