"""Rows, deletes, storage groups and times to live: to the groups that own them."""

from collections.abc import Container, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cached_property, partial
from typing import cast

from iotdb_cluster.clock import Deadline
from iotdb_cluster.controllers.agreed_time import agreed_time_ns
from iotdb_cluster.controllers.expiry import expire_plan, expiry_of
from iotdb_cluster.errors import (
    MalformedInput,
    MetadataRefused,
    NoLeader,
    PathNotFound,
    RequestError,
    StorageGroupUnknown,
    Unsupported,
)
from iotdb_cluster.metagroup.backups import RestoreBegun, encode_step
from iotdb_cluster.metagroup.member import plan_of, rollup_plan
from iotdb_cluster.metagroup.placement import SPREAD_MAX_COUNT, Spread, placement_payload
from iotdb_cluster.metagroup.rollups import RulesAdded
from iotdb_cluster.metagroup.state import MetaState
from iotdb_cluster.metagroup.tag_keys import PathKeys, encode_path_keys
from iotdb_cluster.metagroup.view import ClusterView
from iotdb_cluster.partition.placement import ALL_GROUPS
from iotdb_cluster.payloads.plans import decode_plan, encode_plan
from iotdb_cluster.replication.context import Context
from iotdb_cluster.replication.reach import Reach
from iotdb_cluster.requests.ingest.layout import RowBlocks
from iotdb_cluster.requests.ingest.router import Router
from iotdb_cluster.requests.regions import Errand, in_part, to_regions
from iotdb_cluster.requests.sessions import Session
from iotdb_cluster.types import paths
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.node_patterns import BELOW
from iotdb_cluster.types.plans import (
    LEAST_TIME,
    CreateSeriesPlan,
    DeletePlan,
    DeleteTimeseriesPlan,
    InsertPlan,
    PlanKind,
    SetStorageGroupPlan,
    SetTtlPlan,
    TakeChangesPlan,
)
from iotdb_cluster.types.schema import Measurement, TimeseriesSchema

_Delete = DeletePlan | DeleteTimeseriesPlan

Series = Container[str]
"""The patterns that mean one series each. In a spread database, other devices may lie below such a path."""

_INSERTS = frozenset({PlanKind.INSERT, PlanKind.BATCHINSERT})
_SERIES_KINDS = frozenset({PlanKind.CREATE_TIMESERIES, PlanKind.CHANGE_PROPERTIES})
_PATTERN_KINDS = frozenset({PlanKind.DELETE, PlanKind.DELETE_BETWEEN, PlanKind.DELETE_TIMESERIES})


class Writes:
    """Takes any plan on any node and brings it to the group that owns its target. Thread-safe."""

    def __init__(self, context: Context, cluster: ClusterView, reach: Reach, *, spreads: bool = True) -> None:
        self._context = context
        self._cluster = cluster
        self._reach = reach
        self._spreads = spreads
        self._router = Router(context, cluster, reach, self.set_storage_group)
        self._to_regions = partial(to_regions, cluster, reach)

    @cached_property
    def plain(self) -> "Writes":
        """For plain clients of 2020. They may look for a database in the slot of its name, so theirs are not spread."""
        return Writes(self._context, self._cluster, self._reach, spreads=False)

    def of(self, session: Session) -> "Writes":
        return self.plain if session.is_strict else self

    async def execute(self, kind: int, path: str, plan: bytes, deadline: Deadline) -> None:
        """Carry out one plan, whose target is `path`; returns when it is applied, or raises why not."""
        if kind in _INSERTS:
            await self._router.insert_plan(path, plan, deadline)
        elif kind == PlanKind.SET_STORAGE_GROUP:
            await self._to_meta_group([*await self.spread_of_new(path, None, deadline), plan], deadline)
        elif kind == PlanKind.SET_TTL:
            await self._reach.one(META_GROUP, plan, deadline)
        elif kind == PlanKind.DELETE_STORAGE_GROUP:
            await self._delete_storage_group(path, plan, deadline)
        elif kind in _PATTERN_KINDS:
            await self._delete([cast(_Delete, decode_plan(plan))], deadline)
        elif kind in _SERIES_KINDS:
            may_create = kind == PlanKind.CREATE_TIMESERIES and self._context.settings.enable_auto_create_schema
            await self._router.to_device(paths.split_series(path)[0], plan, deadline, may_create=may_create)
        else:
            made_for = None if kind == PlanKind.EXPIRE else plan
            database = await self._router.storage_group_of(path, deadline, made_for=made_for)
            if self._cluster.ready_state().names.is_spread(database):
                raise Unsupported(f"{database} is spread, so it takes no plan {PlanKind(kind).name}: use INSERT")
            await self._router.to_device(path, plan, deadline, may_create=False)

    # -- rows --------------------------------------------------------------------------------------------------------

    async def insert_rows(self, rows: RowBlocks, deadline: Deadline) -> dict[int, RequestError]:
        """Write rows of any devices. Returns the errors of refused rows by position."""
        return await self._router.insert(rows, deadline)

    async def create_series(self, schema: TimeseriesSchema, deadline: Deadline) -> None:
        """Create a series with its properties; raises `PathExists` if its path is taken."""
        device, name = paths.split_series(schema.path)
        new = Measurement(name, schema.data_type, schema.encoding, schema.compression, schema.props)
        creation = CreateSeriesPlan("", (device,), (new,))
        owner = await self._router.storage_group_of(device, deadline, made_for=encode_plan(creation))
        plan = encode_plan(replace(creation, storage_group=owner))
        await self._to_regions([Errand(owner, plan, device)], deadline)

    # -- storage groups ----------------------------------------------------------------------------------------------

    async def set_storage_group(self, path: str, deadline: Deadline, limit: int | None = None) -> None:
        """Create a storage group, spread over at most `limit` data groups; does nothing if it exists."""
        state, database = self._cluster.ready_state(), ".".join(paths.nodes_of(path)[:2])
        spread, plans = await self.spread_of_new(path, limit, deadline), [encode_plan(SetStorageGroupPlan(path))]
        if state.storage_group_error(path) is None and self._would_separate(database):
            plans.insert(0, _tag_keys_plan((database, ())))
        await self._to_meta_group([*spread, *plans], deadline)
        if spread:
            await self._cluster.catch_up(deadline)

    async def spread_of_new(
        self, path: str, limit: int | None, deadline: Deadline, *, needs_buckets: bool = False
    ) -> list[bytes]:
        """The plans, if any, that must come before a database is created. `needs_buckets`: even in one group."""
        state, table = self._cluster.ready_state(), self._cluster.ready_table()
        is_known = table.names.is_spread(path)
        if limit is None:
            may_spread = self._spreads and supports(state.format, Feature.SPREAD_DATABASES)
            has_room = is_known or len(table.names.spread) < SPREAD_MAX_COUNT
            limit = ALL_GROUPS if may_spread and has_room and len(table.nodes) > table.replica_num else 1
        if not (needs_buckets or is_known or limit != 1):
            return []
        plans = [self._spread_plan(Spread(path, limit, is_for_new=True))]
        if not is_known:
            # A group that an unfinished DROP has missed takes rows of any device until it adopts the path, and then
            # deletes those of other groups. So all buckets begin there. No backlog has the round of this plan.
            question = Errand(path, encode_plan(TakeChangesPlan(path, -1)))
            if None in await self._to_regions([question], deadline, StorageGroupUnknown):
                plans.insert(0, self._spread_plan(Spread(path, 1, is_for_new=True)))
        return plans

    async def spread(self, path: str, limit: int, deadline: Deadline) -> None:
        """Spread an existing database over at most `limit` data groups. Its points move in the background."""
        await self._reach.one(META_GROUP, self._spread_plan(Spread(path, limit, is_for_new=False)), deadline)
        await self._cluster.catch_up(deadline)

    def _spread_plan(self, step: Spread) -> bytes:
        self._cluster.ready_state().require(Feature.SPREAD_DATABASES)
        return plan_of(placement_payload(step))

    async def _to_meta_group(self, plans: Sequence[bytes], deadline: Deadline) -> None:
        for outcome in await self._reach.leader(META_GROUP, plans, deadline) if plans else ():
            if outcome is not None:
                raise outcome

    def separates_policies(self, database: str) -> bool:
        """False for a database of a release in which all retention policies shared their series."""
        return (database, 0) in self._cluster.ready_state().tag_keys.owners or self._would_separate(database)

    def _would_separate(self, database: str) -> bool:
        """True for a new database, unless a node of format 2 may still write to it by the old rule."""
        state, format_of = self._cluster.ready_state(), self._context.directory.newest_format_of
        # A new cluster serves a moment before its format is raised.
        common_format = max(state.format, min(format_of(node.identifier) for node in state.nodes))
        return supports(common_format, Feature.PLANS_WITH_FORMAT) and not _has_database(state, database)

    async def claim_tag_keys(self, claims: Sequence[PathKeys], deadline: Deadline) -> None:
        """Give paths their tag keys, unless they have as many. This node knows all owners afterwards."""
        owners = self._cluster.ready_state().tag_keys.owners
        new: dict[tuple[str, int], bytes] = {}
        for path, keys in claims:
            if (path, len(keys)) not in owners:
                new.setdefault((path, len(keys)), _tag_keys_plan((path, keys)))
        await self._to_meta_group(list(new.values()), deadline)
        await self._cluster.catch_up(deadline)

    async def _delete_storage_group(self, path: str, plan: bytes, deadline: Deadline) -> None:
        """Series and data first, then the storage group, then what was written meanwhile.

        A new storage group of the same name ends the last step, which would delete its data, too.
        """

        async def check_gone() -> None:
            await self._cluster.catch_up(deadline)
            if self._cluster.ready_state().claimed_group_of(path) == path:
                raise MetadataRefused(f"{path} was created again")

        has_begun = False
        await self._cluster.catch_up(deadline)  # This node must know whether the storage group is spread.
        try:
            restore = self._cluster.ready_state().backups.restore_of(path)
            if restore is not None and not restore.is_done:
                # A restore that still runs must not finish without the points that are deleted next.
                stop = Payload(EntryKind.BACKUP, encode_step(RestoreBegun(path, restore.origin)))
                await self._reach.one(META_GROUP, plan_of(stop), deadline)
            if any(query.watches(path) for query in self._cluster.ready_state().rollups.queries):
                await self._record_expiry(deadline)
            if self._cluster.ready_state().claimed_group_of(path) == path:
                await self._delete_content(path, plan, deadline, self._reach)
                has_begun = True
            await self._reach.one(META_GROUP, plan, deadline)
            has_begun = True
            with suppress(MetadataRefused):
                await self._delete_content(path, plan, deadline, self._reach.guarded(check_gone))
        except NoLeader as refusal:
            if has_begun:
                raise in_part(refusal) from refusal
            raise

    async def _delete_content(self, path: str, plan: bytes, deadline: Deadline, reach: Reach) -> None:
        # A data group hears of a storage group with its first series only.
        await to_regions(self._cluster, reach, [Errand(path, plan)], deadline, MetadataRefused)

    # -- deletes -----------------------------------------------------------------------------------------------------

    async def delete_points(
        self, patterns: Sequence[str], last: int, deadline: Deadline, *, first: int = LEAST_TIME, series: Series = ()
    ) -> None:
        """Delete the points that the patterns match, with times from `first` to `last`, both included.

        A pattern without a match is ignored beside others that have one. Raises `PathNotFound` when none has.
        """
        await self._delete([DeletePlan(last, pattern, first) for pattern in _checked(patterns)], deadline, series)

    async def delete_series(self, patterns: Sequence[str], deadline: Deadline, series: Series = ()) -> None:
        """Delete the series that the patterns match, with their points; as `delete_points`."""
        await self._delete([DeleteTimeseriesPlan(pattern) for pattern in _checked(patterns)], deadline, series)

    async def _delete(self, plans: Sequence[_Delete], deadline: Deadline, series: Series = ()) -> None:
        """Bring plans over patterns to every group with a storage group that can hold a match."""
        if any(self._cluster.ready_state().storage_group_of(plan.path) is None for plan in plans):
            # It can meet several storage groups, and this node may not have heard yet of one that was written to.
            await self._cluster.catch_up(deadline)
        state = self._cluster.ready_state()
        errands = [each for plan in plans for each in _narrowed(plan, state.storage_groups, series)]
        if not errands:
            raise PathNotFound(f"{plans[0].path} matches no storage group")
        # A continuous query may have results of a storage group that records no changes yet.
        met = sorted({each.database for each in errands})
        watched = [path for path in met if any(query.watches(path) for query in state.rollups.queries)]
        starts = [Errand(path, encode_plan(TakeChangesPlan(path, 0))) for path in watched]
        await self._to_regions(starts, deadline, StorageGroupUnknown)
        outcomes = await self._to_regions(errands, deadline, PathNotFound)
        # A part without a match is no error as long as another one had a match.
        if outcomes[0] is not None and None not in outcomes:
            raise outcomes[0]

    # -- times to live -----------------------------------------------------------------------------------------------

    async def set_ttl(self, path: str, ttl_ms: int | None, deadline: Deadline) -> None:
        """Set or remove the time to live of a storage group, device or pattern. Older points are gone afterwards."""
        await self._cluster.catch_up(deadline)
        before, above = self._cluster.ready_state(), path.removesuffix(BELOW)
        if above in before.storage_groups:
            path = above
        elif path != above or before.storage_group_of(path):
            before.require(Feature.DEVICE_TTLS)
        after = before.with_ttl(path, ttl_ms)
        if ttl_ms is None and path not in before.storage_groups and after.ttls == before.ttls:
            raise MetadataRefused(f"{path} has no TTL of its own: SHOW ALL TTL lists the rules, and INF overrides one")
        time_ns = await agreed_time_ns(self._context, self._cluster) if after.ttls else 0
        await self._record_expiry(deadline)
        await self.execute(PlanKind.SET_TTL, path, encode_plan(SetTtlPlan(path, ttl_ms)), deadline)
        for each in filter(None, (after.storage_group_of(above), *after.storage_groups_below(above))):
            expire = [Errand(each, encode_plan(expire_plan(each, expiry_of(after, time_ns))))]
            if any(await self._to_regions(expire, deadline, StorageGroupUnknown)) and ttl_ms is not None:
                # Nothing was written to it yet. Its first rows must not be older than its time to live, either.
                await self._to_regions([Errand(each, encode_plan(CreateSeriesPlan(each, (each,), ())))], deadline)
                await self._to_regions(expire, deadline)

    async def _record_expiry(self, deadline: Deadline) -> None:
        """Before a time to live ends. Continuous queries must not compute windows from what it has left of them."""
        state = self._cluster.ready_state()
        if state.ttls and supports(state.format, Feature.CONTINUOUS_QUERIES):
            expired = expiry_of(state, await agreed_time_ns(self._context, self._cluster))
            await self._reach.one(META_GROUP, rollup_plan(RulesAdded(expired=tuple(expired.items()))), deadline)


def row_plan(device: str, time: int, measurements: Sequence[str], values: Sequence[str]) -> InsertPlan:
    """The plan of one row of a device, whose path has the stored form; raises `RequestError` for what can be no row."""
    paths.check_device(device)
    if len(measurements) != len(values):
        raise MalformedInput(f"{len(measurements)} measurements and {len(values)} values")
    if not measurements:
        raise MalformedInput("a row without values")
    return InsertPlan(time, device, paths.stored_nodes(measurements), tuple(values))


def _has_database(state: MetaState, path: str) -> bool:
    return state.storage_group_of(path) is not None or bool(state.storage_groups_below(path))


def _tag_keys_plan(claim: PathKeys) -> bytes:
    return plan_of(Payload(EntryKind.TAG_KEYS, encode_path_keys(claim)))


def _checked(patterns: Sequence[str]) -> Sequence[str]:
    for pattern in patterns:
        paths.check_pattern(pattern)
    if not patterns:
        raise PathNotFound("no path was given")
    return patterns


def _narrowed(plan: _Delete, storage_groups: Sequence[str], series: Series) -> Iterator[Errand]:
    """A delete for each storage group that can hold a match, so that each data group can repeat its own part."""
    pattern, nodes = paths.Pattern.parse(plan.path), paths.nodes_of(plan.path)
    device = paths.split_series(plan.path)[0] if plan.path in series else None
    for each in storage_groups:
        if pattern.may_match_below(own := paths.nodes_of(each)):
            yield Errand(each, encode_plan(replace(plan, path=".".join((each, *nodes[len(own) :])))), device)
