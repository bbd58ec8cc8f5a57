"""Tells the meta group which time ranges of a database have changed, and which of its data files were lost.

The data groups record both. Continuous queries and pipes need them to know what to compute or send again.
"""

from collections.abc import Sequence
from dataclasses import replace

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.metagroup.continuous.steps import PointsChanged
from iotdb_cluster.cluster.metagroup.member import continuous_query_plan, plan_of
from iotdb_cluster.cluster.metagroup.pipes.steps import SourceDamaged, pipe_payload
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.pending import gather
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.server.query.context import CONSISTENCY_STRONG, QueryContext
from iotdb_cluster.server.query.fragments.service import Fragments
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.remote.calls import ChangesRequest
from iotdb_cluster.server.requests.regions import RegionPlan
from iotdb_cluster.types.identity import META_GROUP, GroupId, Slot
from iotdb_cluster.types.lost_files import DatabaseChanges
from iotdb_cluster.types.plans import TakeChangesPlan


async def changes_in_region(
    node: NodeParts, context: QueryContext, state: MetaState, database: str, region: tuple[GroupId, tuple[Slot, ...]]
) -> DatabaseChanges | None:
    """Ask one data group for the changed time ranges of a database. Return None if the group has nothing of it.

    Lost files that the group reports are recorded in the meta log.
    """
    group, slots = region
    request = ChangesRequest(group, CONSISTENCY_STRONG, 0, database, slots, state.slot_map.slot_count)
    if node.groups.reading(group) is None:
        _, changes = await node.ask_remote_member(node.calls.changed_times, request, context)
    else:
        changes = await Fragments(node).changed_times(replace(request, timeout_ms=context.left_ms))
    for loss in () if changes is None else changes.losses:
        if not node.cluster.ready_state().knows_loss(database, loss):
            deadline = node.context.write_deadline()
            await node.group_client.one(META_GROUP, plan_of(pipe_payload(SourceDamaged(database, loss))), deadline)
            await node.cluster.catch_up(deadline)
    return changes


async def record_lost_files(node: NodeParts, context: QueryContext, databases: Sequence[str]) -> None:
    """Record the lost data files of these databases in the meta log.

    Afterwards, the meta state of this node has all files that the databases had lost before the call.
    """

    async def attempt() -> None:
        state = node.cluster.ready_state()
        for database in databases:
            for region in node.cluster.ready_table().regions_of(database):
                await changes_in_region(node, context, state, database, region)

    await node.group_client.retry_while_moving(attempt, context.deadline)


async def report_changes(
    node: NodeParts, context: QueryContext, database: str, deadline: Deadline, *, starts_recording: bool
) -> None:
    """Make all data groups of a database report their changed time ranges to the meta group now.

    Their leaders do the same when a continuous query needs the changes.

    Afterwards, the meta log has every recorded change that was acknowledged before this call.
    """
    state = node.cluster.ready_state()

    async def report_in(group: GroupId, slots: tuple[Slot, ...]) -> None:
        """Report the changed time ranges that one data group has recorded, and then make the group discard them.

        The plan that discards them names a round of reports, and each group numbers its own rounds. So the plan goes to
        the group that was read, even if the slots have moved to another group since.
        """
        for _ in range(2):  # The first step takes the waiting changes, and the second one reports them.
            changes = await changes_in_region(node, context, state, database, (group, slots))
            if changes is None:
                return
            backlog = changes.backlog
            has_work = bool(backlog.taken or backlog.waiting) if backlog.round else starts_recording
            if not has_work:
                return
            if backlog.taken:
                report = continuous_query_plan(PointsChanged(database, backlog.taken))
                await node.group_client.one(META_GROUP, report, deadline)
            take = encode_plan(TakeChangesPlan(database, backlog.round))
            own_slots = slots if state.slot_map.is_spread(database) else ()
            plan = RegionPlan(database, state.incarnation_of(database), take, slots=own_slots)
            await node.group_client.one(group, plan.encode(), deadline)

    await gather([report_in(group, slots) for group, slots in node.cluster.ready_table().regions_of(database)])
