"""Brings rows to the data groups of their storage groups, and creates the storage groups that they need."""

from collections.abc import Awaitable, Callable, Sequence

import numpy as np

from iotdb_cluster.clock import Deadline
from iotdb_cluster.columns.blocks import chosen_rows
from iotdb_cluster.columns.values import TIME
from iotdb_cluster.datagroup.planning import check_first
from iotdb_cluster.errors import (
    PathIllegal,
    PathNotFound,
    RequestError,
    RowsNotWritten,
    SlotMoving,
    StorageGroupUnknown,
)
from iotdb_cluster.metagroup.view import ClusterView
from iotdb_cluster.payloads.plans import encode_plan
from iotdb_cluster.pending import gather
from iotdb_cluster.replication.context import Context
from iotdb_cluster.replication.reach import Reach
from iotdb_cluster.replication.waiting import Outcome
from iotdb_cluster.requests.ingest.layout import PlacedBlock, RowBlocks
from iotdb_cluster.requests.ingest.ttl_refusals import with_ttl
from iotdb_cluster.types import paths
from iotdb_cluster.types.block import are_inside, storage_group_runs
from iotdb_cluster.types.formats import FORMAT_4
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.plans import BlockPlan
from iotdb_cluster.types.precision import Precision

Refused = dict[int, RequestError]
"""Why rows were not written, by their position in the request."""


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
        reach: Reach,
        set_storage_group: Callable[[str, Deadline], Awaitable[None]],
    ) -> None:
        self._context = context
        self._cluster = cluster
        self._reach = reach
        self._set_storage_group = set_storage_group

    async def insert_plan(self, device: str, plan: bytes, deadline: Deadline) -> None:
        """The shortcut for a row or tablet of 2020, which has one device and goes as it is. Raises what refuses it."""

        async def attempt() -> None:
            await self._reach.one(await self.group_of(device, deadline, made_for=plan), plan, deadline)

        try:
            await self._reach.until_open(attempt, deadline)
        except StorageGroupUnknown:
            # It was deleted, and this node had not heard of that.
            await self._cluster.catch_up(deadline)
            await self._reach.until_open(attempt, deadline)
        except RequestError as error:
            state = self._cluster.ready_state()
            refusal = with_ttl(error, state.storage_group_of(device) or "", state)
            raise refusal or error from error

    async def insert(self, rows: RowBlocks, deadline: Deadline) -> Refused:
        """Write the rows of a request; returns by position why rows were not written, empty when all were.

        This is the way in for every protocol. The columns have types, or are still texts, which the leader of the group
        converts. The rows of a device take effect in their order. Missing storage groups and series are created, if
        settings allow it.
        """
        refused = {row: error for error, positions in rows.refusals for row in positions}
        # A block for several storage groups may have to be sent again, which must not change the order of a device.
        devices = [device for each in rows.blocks for device in each.block.devices] if len(rows.blocks) > 1 else ()
        may_span = self._cluster.ready_state().format >= FORMAT_4 and len(set(devices)) == len(devices)
        await self._insert_blocks(rows.blocks, refused, deadline, may_span=may_span)
        return refused

    async def _insert_blocks(
        self, blocks: Sequence[PlacedBlock], refused: Refused, deadline: Deadline, *, may_span: bool
    ) -> None:
        """Write blocks, and add what refuses their rows."""
        parts: list[tuple[str, PlacedBlock]] = []
        for each in blocks:
            try:
                parts += await self._divided(each, refused, deadline, may_span=may_span)
            except RequestError as refusal:
                refused |= dict.fromkeys(each.rows.tolist(), refusal)
        outcomes = await self._insert_parts(parts, refused, deadline)
        state = self._cluster.ready_state()
        for (storage_group, each), found in zip(parts, outcomes, strict=True):
            outcome = with_ttl(found, storage_group, state)
            if isinstance(outcome, RowsNotWritten):
                for error, positions in outcome.refusals:
                    refused |= dict.fromkeys(each.rows[positions].tolist(), error)
            elif outcome is not None:
                refused |= dict.fromkeys(each.rows.tolist(), outcome)

    async def group_of(self, path: str, deadline: Deadline, *, made_for: bytes | None) -> GroupId:
        """The data group that owns the storage group of `path`.

        A missing storage group is created at level 2 for the plan `made_for`, unless that plan would be refused there.
        Without a plan, `StorageGroupUnknown` is raised.
        """
        group = self._cluster.group_of(path)
        if group is None:
            # It may have been created by another node, or by this one, before the entry was applied here. To create one
            # at level 2 would then be refused for lying above it, and "unknown" would be wrong.
            await self._cluster.catch_up(deadline)
            group = self._cluster.group_of(path)
        if group is None:
            if made_for is None:
                raise StorageGroupUnknown(f"no storage group is a prefix of {path}")
            storage_group = await self._create_storage_group(path, made_for, deadline)
            group = self._cluster.group_of_storage_group(storage_group)
        return group

    async def _create_storage_group(self, path: str, plan: bytes, deadline: Deadline) -> str:
        if not self._context.settings.enable_auto_create_schema:
            raise PathNotFound(f"{path} does not exist and enable_auto_create_schema is off")
        nodes = paths.nodes_of(path)
        if len(nodes) < 2:
            raise PathIllegal(f"{path} has no node below root to make a storage group of")
        check_first(plan)
        storage_group = ".".join(nodes[:2])
        await self._set_storage_group(storage_group, deadline)
        return storage_group

    async def _divided(
        self, given: PlacedBlock, refused: Refused, deadline: Deadline, *, may_span: bool
    ) -> list[tuple[str, PlacedBlock]]:
        """A block divided by storage groups, or by data groups; adds what refuses rows that have no storage group.

        Each part comes with one of its storage groups.
        """
        state, devices = self._cluster.ready_state(), given.block.devices
        owner = state.storage_group_of(devices[0])
        if owner is not None and are_inside(devices, owner):
            return [(owner, given)]
        places: dict[str, list[int]] = {}
        unknown: list[int] = []
        for owner, low, high in storage_group_runs(devices, state.storage_group_of):
            (unknown if owner is None else places.setdefault(owner, [])).extend(range(low, high))
        if unknown:
            # They may have been created by another node. To create one above them would be refused.
            await self._cluster.catch_up(deadline)
            state = self._cluster.ready_state()
        new: dict[str, list[int]] = {}
        for place in unknown:
            owner = state.storage_group_of(devices[place])
            if owner is None:
                new.setdefault(".".join(paths.nodes_of(devices[place])[:2]), []).append(place)
            else:
                places.setdefault(owner, []).append(place)
        for path, members in new.items():
            part = given.of_devices(members)
            try:
                plan = encode_plan(BlockPlan(path, part.block))
                places[await self._create_storage_group(path, plan, deadline)] = members
            except RequestError as refusal:
                refused |= dict.fromkeys(part.rows.tolist(), refusal)
        if may_span and not unknown:
            first_of: dict[GroupId, str] = {}
            for owner in list(places):
                first = first_of.setdefault(self._cluster.group_of_storage_group(owner), owner)
                if first != owner:
                    places[first] += places.pop(owner)
        return [(owner, given.of_devices(sorted(members))) for owner, members in places.items()]

    async def _insert_parts(
        self, parts: Sequence[tuple[str, PlacedBlock]], refused: Refused, deadline: Deadline
    ) -> list[Outcome]:
        """Write rows of storage groups; an outcome for each.

        The parts of a data group travel together, so that its log is synced once for all of them.
        """
        outcomes: list[Outcome] = [None] * len(parts)

        async def send(group: GroupId, members: Sequence[int]) -> None:
            try:
                found = await self._reach.leader(group, [_plan(*parts[at]) for at in members], deadline)
            except RequestError as failure:
                found = [failure] * len(members)
            for at, outcome in zip(members, found, strict=True):
                outcomes[at] = outcome

        async def send_again(members: Sequence[int]) -> None:
            # One after the other, because they may have rows of the same device.
            for at in members:
                try:
                    outcomes[at] = await self._insert_again(*parts[at], refused, deadline)
                except RequestError as failure:
                    outcomes[at] = failure

        by_group: dict[GroupId, list[int]] = {}
        for at, (storage_group, _) in enumerate(parts):
            by_group.setdefault(self._cluster.group_of_storage_group(storage_group), []).append(at)
        await gather([send(group, members) for group, members in by_group.items()])
        # These had no effect: the slot moves, the storage group was deleted, or a block must be divided further.
        again: dict[str, list[int]] = {}
        for at, outcome in enumerate(outcomes):
            if isinstance(outcome, SlotMoving | StorageGroupUnknown):
                again.setdefault(parts[at][0], []).append(at)
        await gather([send_again(members) for members in again.values()])
        return outcomes

    async def _insert_again(
        self, storage_group: str, rows: PlacedBlock, refused: Refused, deadline: Deadline
    ) -> Outcome:
        """Write rows of one storage group once its slot is served. Others are routed again, and add to `refused`."""

        async def attempt() -> Outcome:
            group = self._cluster.group_of_storage_group(storage_group)
            (outcome,) = await self._reach.leader(group, (_plan(storage_group, rows),), deadline)
            if isinstance(outcome, SlotMoving):
                raise outcome
            return outcome

        if are_inside(rows.block.devices, storage_group):
            outcome = await self._reach.until_open(attempt, deadline)
            if not isinstance(outcome, StorageGroupUnknown):
                return outcome
            await self._cluster.catch_up(deadline)
            if storage_group in self._cluster.ready_state().storage_groups:
                return await self._reach.until_open(attempt, deadline)
        await self._insert_blocks([rows], refused, deadline, may_span=False)
        return None


def _plan(storage_group: str, rows: PlacedBlock) -> bytes:
    is_alone = are_inside(rows.block.devices, storage_group)
    return encode_plan(BlockPlan(storage_group if is_alone else paths.ROOT, rows.block))
