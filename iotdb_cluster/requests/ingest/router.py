"""Brings rows to the data groups of their devices, and creates the databases that they need."""

from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from typing import NamedTuple

import numpy as np

from iotdb_cluster.clock import Deadline
from iotdb_cluster.columns.blocks import chosen_rows
from iotdb_cluster.columns.values import TIME
from iotdb_cluster.datagroup.planning import check_first
from iotdb_cluster.errors import (
    BlockMustBeSplit,
    PathIllegal,
    PathNotFound,
    RequestError,
    RowsNotWritten,
    SlotMoving,
    StorageGroupUnknown,
)
from iotdb_cluster.metagroup.state import MetaState
from iotdb_cluster.metagroup.view import ClusterView
from iotdb_cluster.partition.table import PartitionTable
from iotdb_cluster.payloads.generations import of_generations
from iotdb_cluster.payloads.moves import in_slots
from iotdb_cluster.payloads.plans import encode_plan
from iotdb_cluster.pending import gather
from iotdb_cluster.replication.context import Context
from iotdb_cluster.replication.group_client import GroupClient
from iotdb_cluster.replication.waiting import Outcome
from iotdb_cluster.requests.ingest.layout import PlacedBlock, RowBlocks
from iotdb_cluster.requests.ingest.ttl_refusals import with_ttl
from iotdb_cluster.types import paths
from iotdb_cluster.types.block import are_inside, database_runs
from iotdb_cluster.types.buckets import bucket_of
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.generations import named
from iotdb_cluster.types.identity import GroupId, Slot
from iotdb_cluster.types.plans import BlockPlan
from iotdb_cluster.types.precision import Precision

Refused = dict[int, RequestError]
"""Why rows were not written, by their position in the request."""

Places = Mapping[str, Sequence[int]]
"""For each database, the positions of its devices in a block."""

_ROUNDS_MAX = 3
"""Rows are routed again so often if a group does not know their database: after a DROP, or to divide a block."""


class _Part(NamedTuple):
    """The rows of a block for one data group, with all databases that they belong to."""

    group: GroupId
    databases: Sequence[str]
    slots: Sequence[Slot]
    rows: PlacedBlock

    def plan(self, state: MetaState) -> bytes:
        path = self.databases[0] if len(self.databases) == 1 else paths.ROOT
        generations = named(map(state.generations.living.get, self.databases))
        return in_slots(self.slots, of_generations(generations, encode_plan(BlockPlan(path, self.rows.block))))


def with_likely_times(rows: RowBlocks, precision: Precision) -> RowBlocks:
    """Refuse the rows of the current dialect whose time is in the wrong unit; a tablet as a whole."""
    wrong: dict[int, int] = {}
    for each in rows.blocks:
        if each.block.rules.checks_time_unit:
            times = np.frombuffer(each.block.times, TIME)
            if (times[0] if len(times) == 1 else times.max()) > precision.latest:
                late = times > precision.latest
                wrong |= zip(each.rows[late].tolist(), times[late].tolist(), strict=True)
    if not wrong:
        return rows
    kept = [(each, np.flatnonzero(~np.isin(each.rows, list(wrong)))) for each in rows.blocks]
    blocks = [PlacedBlock(chosen_rows(each.block, at), each.rows[at]) for each, at in kept if len(at)]
    return RowBlocks(rows.count, blocks, [*rows.refusals, *[(precision.refusal(wrong[row]), [row]) for row in wrong]])


class Router:
    """Thread-safe."""

    def __init__(
        self,
        context: Context,
        cluster: ClusterView,
        group_client: GroupClient,
        create_database: Callable[[str, Deadline], Awaitable[None]],
    ) -> None:
        self._context = context
        self._cluster = cluster
        self._group_client = group_client
        self._set_database = create_database

    async def insert_plan(self, device: str, plan: bytes, deadline: Deadline) -> None:
        """The shortcut for a row or tablet of 2020, which has one device and goes as it is. Raises what refuses it."""
        try:
            await self.to_device(device, plan, deadline, may_create=True)
        except StorageGroupUnknown:
            # It was deleted, and this node had not heard of that.
            await self._cluster.catch_up(deadline)
            await self.to_device(device, plan, deadline, may_create=True)
        except RequestError as error:
            state = self._cluster.ready_state()
            refusal = with_ttl(error, state.database_of(device) or "", state)
            raise refusal or error from error

    async def to_device(self, device: str, plan: bytes, deadline: Deadline, *, may_create: bool) -> None:
        """Bring a plan to the group of its device. With `may_create`, a missing database is created for it."""

        async def attempt() -> None:
            database = await self.database_of(device, deadline, made_for=plan if may_create else None)
            group, slots = self._cluster.ready_table().region_of(database, device)
            generation = self._cluster.state.generations.living.get(database)
            meant = of_generations((generation,), plan) if generation else plan
            await self._group_client.one(group, in_slots(slots, meant), deadline)

        await self._group_client.retry_while_moving(attempt, deadline)

    async def insert(self, rows: RowBlocks, deadline: Deadline) -> Refused:
        """Write the rows of a request; returns by position why rows were not written, empty when all were.

        This is the way in for every protocol. The columns have types, or are still texts, which the leader of the group
        converts. The rows of a device take effect in their order. Missing databases and series are created, if
        settings allow it.
        """
        refused = {row: error for error, positions in rows.refusals for row in positions}
        # A block for several databases may have to be sent again, which must not change the order of a device.
        devices = [device for each in rows.blocks for device in each.block.devices] if len(rows.blocks) > 1 else ()
        has_format = supports(self._cluster.ready_state().format, Feature.MULTI_DATABASE_BLOCKS)
        may_span = has_format and len(set(devices)) == len(devices)
        left, moving, rounds = rows.blocks, None, 0

        async def attempt() -> None:
            """Raises `SlotMoving` while some rows have to wait. These had no effect, and are routed again."""
            nonlocal left, moving, rounds
            parts = await self._parts(left, refused, deadline, may_span=may_span and moving is None and not rounds)
            outcomes = await self._send(parts, deadline)
            unknown = [outcome for _, outcome in outcomes if isinstance(outcome, StorageGroupUnknown)]
            rounds += bool(unknown)
            again = (SlotMoving, StorageGroupUnknown) if rounds <= _ROUNDS_MAX else SlotMoving
            left = [part.rows for part, outcome in outcomes if isinstance(outcome, again)]
            for part, outcome in outcomes:
                if outcome is not None and not isinstance(outcome, again):
                    refused.update(self._refused(part, outcome))
            if not all(isinstance(outcome, BlockMustBeSplit) for outcome in unknown):
                await self._cluster.catch_up(deadline)
            if moving := next((outcome for _, outcome in outcomes if isinstance(outcome, SlotMoving)), None):
                raise moving

        try:
            while left:
                await self._group_client.retry_while_moving(attempt, deadline)
        except RequestError as failure:
            refused |= {row: failure for each in left for row in each.rows.tolist()}
        return refused

    def _refused(self, part: _Part, found: RequestError) -> Iterator[tuple[int, RequestError]]:
        outcome = with_ttl(found, part.databases[0], self._cluster.ready_state()) or found
        if not isinstance(outcome, RowsNotWritten):
            return ((row, outcome) for row in part.rows.rows.tolist())
        return ((row, error) for error, positions in outcome.refusals for row in part.rows.rows[positions].tolist())

    async def database_of(self, path: str, deadline: Deadline, *, made_for: bytes | None) -> str:
        """The database that contains `path`.

        A missing one is created at level 2 for the plan `made_for`, unless that plan would be refused there. Without a
        plan, `StorageGroupUnknown` is raised.
        """
        found = self._cluster.ready_state().database_of(path)
        if found is None:
            # It may have been created by another node, or by this one, before the entry was applied here. To create one
            # at level 2 would then be refused for lying above it, and "unknown" would be wrong.
            await self._cluster.catch_up(deadline)
            found = self._cluster.ready_state().database_of(path)
        if found is not None:
            return found
        if made_for is None:
            raise StorageGroupUnknown(f"no database is a prefix of {path}")
        return await self._create_database(path, made_for, deadline)

    async def _create_database(self, path: str, plan: bytes, deadline: Deadline) -> str:
        if not self._context.settings.enable_auto_create_schema:
            raise PathNotFound(f"{path} does not exist and enable_auto_create_schema is off")
        nodes = paths.nodes_of(path)
        if len(nodes) < 2:
            raise PathIllegal(f"{path} has no node below root to make a database of")
        check_first(plan)
        database = ".".join(nodes[:2])
        await self._set_database(database, deadline)
        if self._cluster.state.generation_of(database) is None:
            await self._cluster.catch_up(deadline)  # Its plans must name its generation.
        return database

    async def _parts(
        self, blocks: Sequence[PlacedBlock], refused: Refused, deadline: Deadline, *, may_span: bool
    ) -> list[_Part]:
        """Divide blocks among the data groups; adds what refuses rows that have no database."""
        known = self._cluster.ready_state().databases
        found: list[tuple[PlacedBlock, Places]] = []
        for each in blocks:
            try:
                found.append((each, await self._places(each, refused, deadline)))
            except RequestError as refusal:
                refused |= dict.fromkeys(each.rows.tolist(), refusal)
        # One table for all blocks. Otherwise a later row of a device could be accepted, but not an earlier one.
        state, table = self._cluster.ready_state(), self._cluster.ready_table()
        may_span = may_span and state.databases is known
        return [part for each, places in found for part in _divided(each, places, table, may_span=may_span)]

    async def _places(self, given: PlacedBlock, refused: Refused, deadline: Deadline) -> Places:
        """Find or create the databases of a block."""
        state, devices = self._cluster.ready_state(), given.block.devices
        owner = state.database_of(devices[0])
        if owner is not None and are_inside(devices, owner):
            return {owner: range(len(devices))}
        places: dict[str, list[int]] = {}
        unknown: list[int] = []
        for owner, low, high in database_runs(devices, state.database_of):
            (unknown if owner is None else places.setdefault(owner, [])).extend(range(low, high))
        if unknown:
            # They may have been created by another node. To create one above them would be refused.
            await self._cluster.catch_up(deadline)
            state = self._cluster.ready_state()
        new: dict[str, list[int]] = {}
        for place in unknown:
            owner = state.database_of(devices[place])
            if owner is None:
                new.setdefault(".".join(paths.nodes_of(devices[place])[:2]), []).append(place)
            else:
                places.setdefault(owner, []).append(place)
        for path, members in new.items():
            part = given.of_devices(members)
            try:
                plan = encode_plan(BlockPlan(path, part.block))
                places[await self._create_database(path, plan, deadline)] = members
            except RequestError as refusal:
                refused |= dict.fromkeys(part.rows.tolist(), refusal)
        return places

    async def _send(self, parts: Sequence[_Part], deadline: Deadline) -> list[tuple[_Part, Outcome]]:
        """Write to all groups at once. The parts of a group travel together, so that its log is synced once."""
        state = self._cluster.ready_state()

        async def send(group: GroupId, own: Sequence[_Part]) -> list[tuple[_Part, Outcome]]:
            try:
                outcomes = await self._group_client.leader(group, [each.plan(state) for each in own], deadline)
                return list(zip(own, outcomes, strict=True))
            except RequestError as failure:
                return [(each, failure) for each in own]

        by_group: dict[GroupId, list[_Part]] = {}
        for part in parts:
            by_group.setdefault(part.group, []).append(part)
        return [pair for found in await gather([send(*each) for each in by_group.items()]) for pair in found]


def _divided(given: PlacedBlock, places: Places, table: PartitionTable, *, may_span: bool) -> list[_Part]:
    """A part for each data group; unless `may_span`, for each of its databases.

    A part names all slots of its regions. So a group takes all parts with the same device, or none of them.
    """
    if len(places) == 1 and len(regions := table.regions_of(only := next(iter(places)))) == 1:
        return [_Part(regions[0].group, (only,), regions[0].slots, given.of_devices(places[only]))]
    found: dict[tuple[GroupId, str], tuple[list[str], list[Slot], list[int]]] = {}
    for database, own in places.items():
        regions = table.regions_of(database)
        by_group: dict[int, list[int]] = {region.group: [] for region in regions}
        if len(regions) == 1:
            by_group[regions[0].group] += own
        else:
            slots = table.slot_map.slots_of(database)
            owners, devices = table.owners[slots.start : slots.stop], given.block.devices
            for place in own:
                by_group[owners[bucket_of(devices[place])]].append(place)
        for group, owned in (region for region in regions if by_group[region.group]):
            databases, needed, members = found.setdefault((group, "" if may_span else database), ([], [], []))
            databases.append(database)
            needed += owned
            members += by_group[group]
    return [
        _Part(group, databases, needed, given.of_devices(sorted(members)))
        for (group, _), (databases, needed, members) in found.items()
    ]
