"""Sends lists of time ranges to the data groups, which delete the points in them.

A DELETE on values, a continuous query and the centre of a pipe all remove many scattered points at once. A plan for
each range would be slow to log and to read past, and a pipe could not remember them all.
"""

from collections.abc import Iterator, Sequence
from heapq import nlargest
from itertools import islice

from iotdb_cluster.cluster.metagroup.derived.incomplete_ranges import MENDED_MAX
from iotdb_cluster.errors import PathNotFound, RequestError, StorageGroupUnknown
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.server.query.context import CONSISTENCY_STRONG, QueryContext
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.requests.lost_files import record_lost_files
from iotdb_cluster.server.requests.regions import RegionPlan, to_regions
from iotdb_cluster.types.paths import series_path
from iotdb_cluster.types.plans import DeletePlan, DeleteTimesPlan, Plan, start_recording_plan
from iotdb_cluster.types.span_lists import DeletedTimes, SpanList
from iotdb_cluster.types.spans import meets

_PLAN_RANGES = 20_000
"""The most time ranges in one plan. Applying it takes a few hundredths of a second."""
_PLAN_BYTES = 400_000
"""The size at which a plan is full. It stays below the least `frame_max_mb` with one more device."""


async def delete_times(node: NodeParts, database: str, deleted: Sequence[DeletedTimes], watch: str = "") -> None:
    """Delete time ranges from series of one database. A series may occur only once, and need not exist.

    With the token of a `watch`, this raises `ChangeRunning` if one of the devices was written since that watch began.
    After any error, some of the ranges may be deleted. But the series of one item lose each range together.
    """
    state = node.cluster.ready_state()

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
    for part in _parts_of(deleted):
        only_device = part[0].device if len({each.device for each in part}) == 1 else None
        await send([(DeleteTimesPlan(database, part, watch), only_device)])


async def _mending_plans(node: NodeParts, database: str, deleted: Sequence[DeletedTimes]) -> list[tuple[Plan, str]]:
    """Return plain deletions, with their devices, for the longest ranges in which a series is known to lack points."""
    if node.cluster.ready_state().continuous_queries.readers_of(database):
        context = QueryContext(0, node.context.clock, node.context.settings, CONSISTENCY_STRONG)
        await record_lost_files(node, context, [database])
    records = [each for each in node.cluster.ready_state().continuous_queries.incomplete if each.database == database]
    if not records:
        return []
    plans: list[tuple[DeletePlan, str]] = []
    for device, names, spans in deleted:
        for path in (series_path(device, name) for name in names):
            missing = [(span.first, span.last) for record in records for span in record.spans_of(path)]
            plans += [(DeletePlan(last, path, first), device) for first, last in spans if meets((first, last), missing)]
    return [*nlargest(MENDED_MAX, plans, lambda plan: plan[0].time - plan[0].first)]


def _parts_of(deleted: Sequence[DeletedTimes]) -> Iterator[tuple[DeletedTimes, ...]]:
    """Divide deletions into the parts that one plan takes. A device with very many ranges lies in several parts."""
    part: list[DeletedTimes] = []
    size = 0
    for each in deleted:
        remaining = iter(each.spans)
        while spans := SpanList.of(islice(remaining, _PLAN_RANGES)):
            part.append(each._replace(spans=spans))
            size += len(spans.packed) + len(each.device) + sum(map(len, each.measurements))
            if len(spans) == _PLAN_RANGES or size >= _PLAN_BYTES:
                yield tuple(part)
                part, size = [], 0
    if part:
        yield tuple(part)
