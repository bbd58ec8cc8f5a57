"""Asks the data groups of a database for their changes, and tells the meta group of the files that they have lost."""

from collections.abc import Sequence
from dataclasses import replace

from iotdb_cluster.cluster.metagroup.derived.pipe_steps import SourceDamaged, pipe_payload
from iotdb_cluster.cluster.metagroup.member import plan_of
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.server.query.context import CONSISTENCY_STRONG, QueryContext
from iotdb_cluster.server.query.fragments.service import Fragments
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.remote.calls import ChangesRequest
from iotdb_cluster.types.identity import META_GROUP, GroupId, Slot
from iotdb_cluster.types.lost_files import DatabaseChanges


async def changes_in_region(
    node: NodeParts, context: QueryContext, state: MetaState, database: str, region: tuple[GroupId, tuple[Slot, ...]]
) -> DatabaseChanges | None:
    """None if the group has nothing of the database. The meta log has its lost files afterwards."""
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
    """Afterwards, the meta state of this node has all files that these databases had lost before the call."""

    async def attempt() -> None:
        state = node.cluster.ready_state()
        for database in databases:
            for region in node.cluster.ready_table().regions_of(database):
                await changes_in_region(node, context, state, database, region)

    await node.group_client.retry_while_moving(attempt, context.deadline)
