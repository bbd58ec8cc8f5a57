"""Lists series, devices and other nodes of the tree: in each data group, and then joined for all databases."""

from collections.abc import Awaitable, Callable, Container, Coroutine, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from heapq import merge
from itertools import chain, islice
from typing import Any

from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import SlotMoving
from iotdb_cluster.pending import gather
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.remote.listing_bytes import decode_device_runs, decode_rows, encode_listing
from iotdb_cluster.server.query.scan.routes import Lookup, RouteFinder, Routes, names_device, parse_pattern
from iotdb_cluster.server.query.scan.slot_checks import check_known, check_readable, databases_met
from iotdb_cluster.storage.timeseries.schema.device_runs import DeviceRuns, joined_device_runs
from iotdb_cluster.storage.timeseries.schema.listing import HASH_ORDER_MAX, Kind, Listed, Listing
from iotdb_cluster.topology.moves import GroupSlots
from iotdb_cluster.types.hash_order import tree_order
from iotdb_cluster.types.identity import GroupId, Slot
from iotdb_cluster.types.paths import nodes_of
from iotdb_cluster.types.patterns import Pattern

_ROWS_PER_CHECK = 32
"""The number of listed rows between two checks for the query's timeout or cancellation.

Reading the clock takes about as long as listing a device.
"""

_Regions = Mapping[str, Sequence[Slot]]
"""The hash slots that each database has in one data group."""
type _InGroup[T] = Callable[[Routes, GroupId, _Regions, Listing], Coroutine[Any, Any, Sequence[T]]]
type _ReadHeld[T] = Callable[[DataGroupMember, str, Listing, Container[Slot], QueryContext], Awaitable[T]]


class ListingReader:
    """Lists the schema for one query."""

    def __init__(self, finder: RouteFinder) -> None:
        self._finder = finder

    async def listed[T](self, listing: Listing, take: Callable[[Iterator[Listed]], T]) -> T:
        """Pass the rows of a listing to `take`, and return its result.

        `take` is called again if iterating over the rows raises `SlotMoving`.
        """

        async def attempt() -> T:
            rows = await self._rows(listing)
            first = list(islice(rows, 1))
            if not first and self._finder.may_lack_databases:
                await self._finder.sync_meta()
                rows = await self._rows(listing)
            return take(chain(first, rows))

        return await self._finder.retry_while_moving(attempt)

    async def device_runs(self, pattern: str, *, matches_below: bool) -> DeviceRuns:
        """Return all series that a pattern matches, one database after the other, and each in the order of creation.

        In a sharded database, the devices are sorted by path instead.
        """
        listing = Listing(pattern, matches_below, Kind.SERIES, in_runs=True)

        async def attempt() -> DeviceRuns:
            found = await self._device_runs(listing)
            if not found.devices and self._finder.may_lack_databases:
                await self._finder.sync_meta()
                return await self._device_runs(listing)
            return found

        return await self._finder.retry_while_moving(attempt)

    async def _rows(self, listing: Listing) -> Iterator[Listed]:
        """Return the rows of all databases, one database after the other."""
        state, regions = await self._of_regions(listing, self._rows_in_group)
        order = sorted(regions)
        if not listing.in_creation_order:
            order = [order[at] for at in tree_order(order)]
        return chain.from_iterable([_of_database(state, each, regions[each], listing) for each in order])

    async def _device_runs(self, listing: Listing) -> DeviceRuns:
        state, regions = await self._of_regions(listing, self._runs_in_group)
        parts = []
        for database in sorted(regions):
            found = joined_device_runs(regions[database])
            parts.append(found.by_path() if state.slot_map.is_spread(database) else found)
        return joined_device_runs(parts)

    async def _of_regions[T](self, listing: Listing, in_group: _InGroup[T]) -> tuple[MetaState, dict[str, list[T]]]:
        """Ask each data group that may have matches. Returns the results by database, one for each of its groups."""
        wide = Pattern.of_statement(listing.pattern).wide
        is_narrow = listing.kind is Kind.SERIES and not listing.matches_below and names_device(listing.pattern)
        routes = await self._finder.fresh_routes(Lookup((wide,), frozenset([wide] if is_narrow else ())))
        slots: dict[GroupId, dict[str, Sequence[Slot]]] = {group: {} for group in routes.slots}
        for database in databases_met(routes.state, parse_pattern(wide)):
            for region in routes.table.regions_of(database):
                if region.group in slots:
                    slots[region.group][database] = region.slots
        regions: dict[str, list[T]] = {}
        answers = await gather([in_group(routes, group, own, listing) for group, own in slots.items()])
        for databases, answer in zip(slots.values(), answers, strict=True):
            for database, found in zip(databases, answer, strict=True):
                regions.setdefault(database, []).append(found)
        return routes.state, regions

    async def _in_member[T](
        self, routes: Routes, member: DataGroupMember, regions: _Regions, listing: Listing, read: _ReadHeld[T]
    ) -> Sequence[T]:
        """List each database of a data group in the replica of this node."""
        context, slots = self._finder.context, _slots_of(regions)
        await check_readable(self._finder.node, member, slots, context.deadline, is_strong=context.is_strong)
        found = [await read(member, database, listing, slots, context) for database in regions]
        check_known(member, slots, routes.state.slot_map.slot_count)
        return found

    async def _runs_in_group(
        self, routes: Routes, group: GroupId, regions: _Regions, listing: Listing
    ) -> Sequence[DeviceRuns]:
        """Return the matching series of each database in one data group."""
        member = self._finder.members.find(group)
        if member is not None:
            return await self._in_member(routes, member, regions, listing, held_device_runs)
        asked = encode_listing(replace(listing, as_columns=True))
        answer = await self._finder.ask_for_series(routes, group, list(regions), _slots_of(regions), asked)
        return list(map(decode_device_runs, answer.found))

    async def _rows_in_group(
        self, routes: Routes, group: GroupId, regions: _Regions, listing: Listing
    ) -> Sequence[Iterable[Listed]]:
        """Return the rows of each database in one data group."""
        member = self._finder.members.find(group)
        if member is not None:
            return await self._in_member(routes, member, regions, listing, held_rows)
        asked = encode_listing(listing)
        answer = await self._finder.ask_for_series(routes, group, list(regions), _slots_of(regions), asked)
        return list(map(decode_rows, answer.found))


def _slots_of(regions: _Regions) -> set[Slot]:
    return set(chain.from_iterable(regions.values()))


async def held_rows(
    member: DataGroupMember, database: str, listing: Listing, slots: Container[Slot], context: QueryContext
) -> Iterator[Listed]:
    """Return the rows of a listing for one database in a local data group.

    Both this call and iterating over the rows raise `SlotMoving` unless the hash slots of the database that the group
    holds are exactly those in `slots`.
    """
    checked = partial(_checked_slots, member, database, slots)

    def rows(states: GroupSlots, limit: int | None) -> Iterator[Listed]:
        for number, row in enumerate(islice(member.store.schema.listed(database, listing), limit)):
            if not number % _ROWS_PER_CHECK:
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


async def held_device_runs(
    member: DataGroupMember, database: str, listing: Listing, slots: Container[Slot], context: QueryContext
) -> DeviceRuns:
    """Return the series of one database in a local data group that match the pattern of a listing.

    Raises `SlotMoving` like `held_rows`.
    """

    def check() -> None:
        context.check()
        _checked_slots(member, database, slots)

    if _checked_slots(member, database, slots).slot_map.is_spread(database):
        # A step of a move changes the slots before the store.
        await member.wait_applied(member.store.applied.index, context.deadline)
    pattern = Pattern.of_statement(listing.pattern, matches_below=listing.matches_below)
    found = member.store.schema.device_runs(database, pattern, check)
    check()
    return found


def _checked_slots(member: DataGroupMember, database: str, slots: Container[Slot]) -> GroupSlots:
    """Return the states of a group's hash slots. Raises `SlotMoving` unless it holds just `slots` of the database.

    A store lists everything that it has, so the series of additional slots would be counted in two groups.
    """
    states = member.slots.states
    if states.held(database) != [slot for slot in states.slot_map.slots_of(database) if slot in slots]:
        raise SlotMoving(f"a part of {database} moves from or to the data group of header {member.group}")
    return states


def _of_database(
    state: MetaState, database: str, regions: Sequence[Iterable[Listed]], listing: Listing
) -> Iterator[Listed]:
    """Join the listed rows of one database from all the data groups that hold a share of it (`regions`).

    The order of a sharded database must not depend on which group has which devices, so its rows are sorted by device
    path. The order of `tree_order` needs all rows at once, so it is used only for few rows or for sums.
    """
    if not state.slot_map.is_spread(database):
        yield from regions[0]
        return
    rows = merge(*regions, key=lambda row: nodes_of(row.path)[: -1 if row.schema else None])
    if listing.in_creation_order:
        yield from rows
    elif listing.summed_level is not None:
        yield from _in_tree_order(list(rows))
    else:
        first = list(islice(rows, HASH_ORDER_MAX + 1))
        if sum(row.matches for row in first) > HASH_ORDER_MAX:
            yield from chain(first, rows)
        elif listing.in_runs:
            yield from map(Listed.as_run, _in_tree_order([each for run in first for each in run.single_series()]))
        else:
            yield from _in_tree_order(first)


def _in_tree_order(rows: Sequence[Listed]) -> list[Listed]:
    return [rows[at] for at in tree_order([row.path for row in rows])]
