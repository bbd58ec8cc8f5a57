"""Checks before and after a data group reads a series for another node: right group, right type, slot not moved."""

from iotdb_cluster.clock import Deadline
from iotdb_cluster.datagroup.member import DataGroupMember
from iotdb_cluster.errors import RequestError, UnknownGroup
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.query.scan.slot_checks import check_held, check_readable, slot_here
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.schema import DataType, TimeseriesSchema


class SeriesChecks:
    """Call `check` before the read and `check_still` after it.

    A series that another group holds must be an error, never an empty answer. The other node could not tell it from a
    series without points.
    """

    def __init__(self, node: NodeParts) -> None:
        self._node = node

    async def check(self, member: DataGroupMember, path: str, data_type: DataType, deadline: Deadline) -> None:
        """Raise if another group holds the series, or if its type differs. The member must have caught up before."""
        await self._check_slot(member, path, deadline)
        schema = member.store.find(path)
        if schema is None:
            await self._check_group(path, member.group, deadline)
            self.check_still(member, path)
        self.check_type(schema, data_type)

    @staticmethod
    def check_type(schema: TimeseriesSchema | None, data_type: DataType) -> None:
        """Raise if the series has another type."""
        if schema is not None and schema.data_type != data_type:
            raise RequestError(f"{schema.path} is {schema.data_type.name}, dataTypeOrdinal says {data_type.name}")

    def check_still(self, member: DataGroupMember, path: str) -> None:
        """Raise `SlotMoving` if the slot was released during the read, because then the result may be incomplete."""
        storage_group = self._owner(member, path)
        if storage_group is not None:
            check_held(member, (slot_here(member, storage_group, path),))

    async def _check_slot(self, member: DataGroupMember, path: str, deadline: Deadline) -> None:
        """Raise `SlotMoving` if the slot cannot be read here. A fenced slot can be read while its move continues."""
        storage_group = self._owner(member, path)
        if storage_group is None:
            return
        slot = slot_here(member, storage_group, path)
        if member.slots.states.state_of(slot).step is not None:
            await check_readable(self._node, member, (slot,), deadline)

    def _owner(self, member: DataGroupMember, path: str) -> str | None:
        """The storage group of a path. The data group may know a new one before this node's meta member does."""
        return self._node.cluster.state.storage_group_of(path) or member.slots.owner(path)

    async def _check_group(self, path: str, group: GroupId, deadline: Deadline) -> None:
        """Raise `UnknownGroup` if another group holds the series."""
        if self._node.cluster.state.storage_group_of(path) is None:
            # Another node may have created the storage group just now. Only the newest meta log can tell.
            await self._node.cluster.catch_up(deadline)
        owner = self._node.cluster.group_of(split_series(path)[0])
        if owner not in (None, group):
            raise UnknownGroup(f"{path} is not held by the data group of header {group} but by that of {owner}")
