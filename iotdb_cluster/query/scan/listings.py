"""Lists a database in one data group, and joins the lists of a spread one."""

from collections.abc import Container, Iterable, Iterator
from dataclasses import replace
from heapq import merge
from itertools import chain, islice

from iotdb_cluster.datagroup.member import DataGroupMember
from iotdb_cluster.errors import SlotMoving
from iotdb_cluster.partition.moves import GroupSlots
from iotdb_cluster.query.context import QueryContext
from iotdb_cluster.timeseries.schema.listing import HASH_ORDER_MAX, Listed, Listing
from iotdb_cluster.types.hash_order import tree_order
from iotdb_cluster.types.identity import Slot
from iotdb_cluster.types.paths import nodes_of


async def held_rows(
    member: DataGroupMember, database: str, listing: Listing, slots: Container[Slot], context: QueryContext
) -> Iterator[Listed]:
    """The rows of a database. They end with `SlotMoving` unless the group holds just these of its slots.

    A store lists all that it has. So rows of further buckets would be counted in two groups.
    """

    def checked() -> GroupSlots:
        states = member.slots.states
        if states.held(database) != [slot for slot in states.slot_map.slots_of(database) if slot in slots]:
            raise SlotMoving(f"a part of {database} moves from or to the data group of header {member.group}")
        return states

    def rows(states: GroupSlots, limit: int | None) -> Iterator[Listed]:
        for row in islice(member.store.listed(database, listing), limit):
            context.check()
            if member.slots.states is not states:
                states = checked()
            yield row
        checked()

    states, limit = checked(), listing.limit
    if states.slot_map.is_spread(database):
        listing, limit = replace(listing, by_path=True), limit and max(limit, HASH_ORDER_MAX + 1)
        # A step of a move changes the slots before the store.
        await member.wait_applied(member.store.applied.index, context.deadline)
    return rows(states, limit)


def joined(regions: Iterable[Iterable[Listed]], listing: Listing) -> Iterator[Listed]:
    """The rows of a spread database, in an order that does not depend on the places of its buckets.

    That is the order of the devices' paths. Hash order needs all rows at once, so only few rows or sums get it.
    """
    rows = merge(*regions, key=lambda row: nodes_of(row.path)[: -1 if row.schema else None])
    few: list[Listed] = []
    if not listing.in_creation_order:
        are_sums = listing.summed_level is not None
        few += islice(rows, None if are_sums else HASH_ORDER_MAX + 1)
        if are_sums or len(few) <= HASH_ORDER_MAX:
            few = [few[at] for at in tree_order([row.path for row in few])]
    yield from chain(few, rows)
