"""Checks that a slot can be read on this node, before and after a read.

While a slot moves, a member may lack some of its series. Then a read must fail instead of returning too little.

A slot is the unit of data that a data group owns, and that can move to another group.
"""

from collections.abc import Collection, Container, Iterable, Sequence
from itertools import repeat, takewhile

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.metagroup.databases.unknown_databases import unknown_database_text
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import RequestError, SlotMoving
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.topology.hashing import SLOT_COUNT, slot_of
from iotdb_cluster.types.buckets import BUCKETS, buckets_of
from iotdb_cluster.types.identity import GroupId, Slot
from iotdb_cluster.types.paths import nodes_of, split_series
from iotdb_cluster.types.patterns import Pattern
from iotdb_cluster.types.schema import TimeseriesSchema


async def check_readable(
    node: NodeParts, member: DataGroupMember, slots: Collection[Slot], deadline: Deadline, *, is_strong: bool = True
) -> None:
    """Raise `SlotMoving` unless this replica may serve reads of all these hash slots.

    The replica must have caught up with its leader. A slot that is fenced, because it is about to move and takes no
    more writes here, can be read until the meta group has assigned it to the other group.

    Raises a plain `RequestError` instead if the group's data stems from another point in time than the meta log.
    """
    if member.slots.disagreement is not None or node.cluster.state.unknown_databases.found:
        _check_same_time(node.cluster.state, member, set(slots))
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


def _check_same_time(state: MetaState, member: DataGroupMember, slots: set[Slot]) -> None:
    """Raise if the group's data for these slots stems from another point in time than the meta log.

    That can happen after nodes were put back to VM snapshots, and no retry would help.
    """
    if member.slots.disagreement is not None and not slots.isdisjoint(member.slots.disagreement.missing):
        raise RequestError(
            f"data group {member.group} lacks data that the cluster expects there, probably since nodes were put back "
            "to VM snapshots. Run 'iotdb-cluster status' for the remedy"
        )
    for path, incarnation in sorted(state.unknown_databases.found):
        if member.store.schema.incarnation_of(path) == incarnation:
            # Its series would pass for those of these databases.
            living = filter(None, (state.database_of(path), *state.databases_below(path)))
            if any(not slots.isdisjoint(state.slot_map.slots_of(database)) for database in living):
                raise RequestError(unknown_database_text(path))


def check_held(member: DataGroupMember, slots: Iterable[Slot]) -> None:
    """Raise `SlotMoving` if the group gave up one of these hash slots during a read, which may then be incomplete."""
    for slot in slots:
        if not member.slots.states.state_of(slot).is_held:
            raise SlotMoving(f"slot {slot} has left the data group of header {member.group}")


def check_known(member: DataGroupMember, slots: Container[Slot], slot_count: int) -> None:
    """Raise `SlotMoving` if the reading node does not know yet that a database in these hash slots was sharded.

    A reader that knows only `slot_count` slots expects such a database in the slot of its name, and would get only a
    part of the series. Call this after the read, because the group may learn of the sharding during the read.
    """
    for database in member.slots.states.slot_map.spread[(slot_count - SLOT_COUNT) // BUCKETS :]:
        if slot_of(database) in slots:
            raise SlotMoving(f"{database} was spread, and the node that reads it does not know that yet")


def databases_met(state: MetaState, pattern: Pattern) -> Sequence[str]:
    """Return the databases that can have matches of a pattern."""
    if not pattern.has_wildcard:
        owner = state.database_of(pattern.path)
        return state.databases_below(pattern.path) if owner is None else (owner,)
    return [path for path in state.databases if pattern.may_match_below(nodes_of(path))]


def owner_of(state: MetaState, device: str) -> GroupId | None:
    """Return the data group to which the partition table assigns a device, or None if it has no database."""
    database = state.database_of(device)
    return None if database is None or state.table is None else state.table.region_of(database, device).group


def owners_of(state: MetaState, devices: Sequence[str]) -> list[GroupId | None]:
    """Return `owner_of` each device, without a Python loop over them."""
    table, low = state.table, 0
    found: list[GroupId | None] = []
    while low < len(devices):
        database = state.database_of(devices[low])
        if database is None or table is None:
            found.append(None)
        else:
            high = _end_of_database(database, devices, low + 1)
            groups = [GroupId(table.header_of(slot)) for slot in table.slot_map.slots_of(database)]
            found += (
                groups * (high - low) if len(groups) == 1 else map(groups.__getitem__, buckets_of(devices[low:high]))
            )
        low = len(found)
    return found


def _end_of_database(database: str, devices: Sequence[str], low: int) -> int:
    """Return the first position from `low` on whose device does not lie below a database."""
    is_below = map(str.startswith, map(devices.__getitem__, range(low, len(devices))), repeat(f"{database}."))
    return low + sum(takewhile(bool, is_below))


def slots_here(node: NodeParts, member: DataGroupMember, series: str) -> Sequence[Slot]:
    """Return the hash slot of a series in a tuple, which is empty if the series has no database.

    The member's data group may know of a database that this node's meta log still lacks.
    """
    database = node.cluster.state.database_of(series) or member.slots.owner(series)
    return () if database is None else (member.slots.states.slot_map.slot_of(database, split_series(series)[0]),)


def only_owned(state: MetaState, group: GroupId, found: Sequence[TimeseriesSchema]) -> Sequence[TimeseriesSchema]:
    """Leave out series whose slot the partition table assigns to another group.

    During a move, two groups store the same series. Only the owner may return them, or they would appear twice. A
    database that is being restored has no owner yet, and neither has one that is being deleted, or one that a data
    group stores although the meta log does not know it.
    """
    has_ownerless = state.backups.restores or state.incarnations.purges or state.unknown_databases.found
    if not (state.moves.newest or state.slot_map.spread or has_ownerless):
        return found
    devices = [split_series(schema.path)[0] for schema in found]
    owned = {device for device in set(devices) if owner_of(state, device) == group}
    return [schema for schema, device in zip(found, devices, strict=True) if device in owned]
