"""Checks that a slot can be read on this node, before and after a read.

While a slot moves, a member may lack some of its series. Then a read must fail instead of returning too little.
"""

from collections.abc import Iterable, Sequence

from iotdb_cluster.clock import Deadline
from iotdb_cluster.datagroup.member import DataGroupMember
from iotdb_cluster.errors import SlotMoving, UnknownGroup
from iotdb_cluster.metagroup.state import MetaState
from iotdb_cluster.partition.table import Region
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.types.identity import GroupId, Slot
from iotdb_cluster.types.paths import Pattern, nodes_of, split_series
from iotdb_cluster.types.schema import TimeseriesSchema


async def check_readable(
    node: NodeParts, member: DataGroupMember, slots: Iterable[Slot], deadline: Deadline, *, is_strong: bool = True
) -> None:
    """Raise `SlotMoving` unless the member may answer for all of these slots. It must have caught up with its leader.

    A fenced slot can be read until the meta group has assigned it to the other group.
    """
    fenced = []
    for slot in slots:
        state = member.slots.states.state_of(slot)
        if state.is_fenced:
            fenced.append(state)
        elif not state.is_serving:
            raise SlotMoving(f"slot {slot} is not read in the data group of header {member.group}")
    if fenced and is_strong:
        await node.cluster.catch_up(deadline)
    for state in fenced:
        if not node.cluster.state.moves.is_readable_behind_fence(state.move):
            raise SlotMoving(f"move {state.move} took slots from the data group of header {member.group}")


def check_held(member: DataGroupMember, slots: Iterable[Slot]) -> None:
    """Raise `SlotMoving` if a slot was released during a read, because then the result may be incomplete."""
    for slot in slots:
        if not member.slots.states.state_of(slot).is_held:
            raise SlotMoving(f"slot {slot} has left the data group of header {member.group}")


def storage_groups_met(state: MetaState, pattern: Pattern) -> Sequence[str]:
    """The storage groups that can have matches."""
    if not pattern.has_wildcard:
        owner = state.storage_group_of(pattern.path)
        return state.storage_groups_below(pattern.path) if owner is None else (owner,)
    return [path for path in state.storage_groups if pattern.may_match_below(nodes_of(path))]


def owner_of(state: MetaState, device: str) -> GroupId | None:
    """The data group to which the partition table assigns a device. None if it has no storage group."""
    database = state.storage_group_of(device)
    return None if database is None or state.table is None else state.table.region_of(database, device).group


def regions_of(state: MetaState, database: str) -> Sequence[Region]:
    assert state.table is not None, "a node that serves series has a partition table"
    return state.table.regions_of(database)


def slot_here(member: DataGroupMember, database: str, series: str) -> Slot:
    """The slot of a series according to the log of its data group, which may know more than this node's meta log."""
    return member.slots.states.names.slot_of(database, split_series(series)[0])


def only_owned(state: MetaState, group: GroupId, found: Sequence[TimeseriesSchema]) -> Sequence[TimeseriesSchema]:
    """Leave out series whose slot the partition table assigns to another group.

    During a move, two groups store the same series. Only the owner may return them, or they would appear twice. A
    database that is being restored has no owner yet.
    """
    if state.moves.newest == 0 and not state.backups.restores:
        return found
    devices = [split_series(schema.path)[0] for schema in found]
    owned = {device for device in set(devices) if owner_of(state, device) == group}
    return [schema for schema, device in zip(found, devices, strict=True) if device in owned]


async def series_of_group(
    node: NodeParts, member: DataGroupMember, path: str, deadline: Deadline
) -> Sequence[TimeseriesSchema]:
    """The series of a data group that match a pattern, sorted.

    Raises `SlotMoving` if one of the group's slots cannot be read here. Raises `UnknownGroup` if the pattern lies in a
    storage group of another group.
    """
    await member.catch_up(deadline)
    if node.cluster.state.moves.newest == 0 and member.slots.is_untouched:
        return only_owned(node.cluster.state, member.group, member.store.series(path))
    await node.cluster.catch_up(deadline)
    state = node.cluster.state
    pattern = Pattern.parse(path)
    storage_groups = storage_groups_met(state, pattern)
    regions = [region for each in storage_groups for region in regions_of(state, each)]
    slots = sorted({slot for region in regions if region.group == member.group for slot in region.slots})
    if state.storage_group_of(path) and not slots:
        raise UnknownGroup(f"{path} is not held by the data group of header {member.group}")
    await member.catch_up(deadline)
    await check_readable(node, member, slots, deadline)
    found = member.store.series(path)
    check_held(member, slots)
    return only_owned(state, member.group, found)
