"""The checks before a data group reads a series for another node: right group, right type, slot not moved."""

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.errors import RequestError, WrongGroup
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.scan.slot_checks import check_held, check_readable, slots_here
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.schema import DataType, TimeseriesSchema
from iotdb_cluster.types.widening import check_not_widened, former_types


async def check_series(
    node: NodeParts, member: DataGroupMember, path: str, data_type: DataType, deadline: Deadline
) -> None:
    """Raise if another group holds the series, or if its type differs. The member must have caught up before.

    Without this check, the other node could not tell a request to the wrong group from a series without points. Call
    `check_held` after the read.
    """
    moved = [slot for slot in slots_here(node, member, path) if member.slots.states.state_of(slot).step is not None]
    await check_readable(node, member, moved, deadline)
    schema = member.store.schema.find(path)
    if schema is None:
        if node.cluster.state.database_of(path) is None:
            # Another node may have created the database just now. Only the newest meta log can tell.
            await node.cluster.catch_up(deadline)
        if (owner := node.cluster.group_of(split_series(path)[0])) not in (None, member.group):
            raise WrongGroup(f"{path} is not held by the data group of header {member.group} but by that of {owner}")
        check_held(member, slots_here(node, member, path))
    check_type(schema, data_type)


def check_type(schema: TimeseriesSchema | None, data_type: DataType) -> None:
    if schema is not None and schema.data_type != data_type:
        if data_type in former_types(schema.data_type, schema.props):
            check_not_widened(schema.path, data_type, schema.data_type)
        raise RequestError(f"{schema.path} is {schema.data_type.name}, dataTypeOrdinal says {data_type.name}")
