"""Creates and drops databases, spreads (shards) them over data groups, and sets their tag keys."""

from collections.abc import Iterable, Mapping, Sequence
from itertools import islice, starmap

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.clocks.guarded_time import guarded_time_ns
from iotdb_cluster.cluster.datagroup.planning.series_limit import too_many_series
from iotdb_cluster.cluster.metagroup.backups import RestoreBegun, encode_step
from iotdb_cluster.cluster.metagroup.continuous.steps import RulesAdded
from iotdb_cluster.cluster.metagroup.databases.incarnations import Dropped
from iotdb_cluster.cluster.metagroup.databases.placement import SPREAD_MAX_COUNT, Spread, placement_payload
from iotdb_cluster.cluster.metagroup.databases.tag_keys import PathKeys, TagKeyChanges, encode_path_keys, entry_bytes
from iotdb_cluster.cluster.metagroup.expired_times import expiry_in, expiry_of
from iotdb_cluster.cluster.metagroup.member import continuous_query_plan, plan_of
from iotdb_cluster.cluster.metagroup.relations import DatabaseRenamed, relation_payload
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.errors import NoLeader, OutcomeUnknown, RequestError, StatusCode
from iotdb_cluster.pending import pause
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.types import paths
from iotdb_cluster.types.buckets import AUTO_GROUPS
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.incarnations import OLD_INCARNATION
from iotdb_cluster.types.plans import SetStorageGroupPlan
from iotdb_cluster.types.precision import LEAST_TIME

_KEYS_OF_ENTRY = 500


class Databases:
    """Creates, spreads (shards) and drops databases through the meta log. Any thread may call it.

    If `spreads` is False, a new database stays in one data group, unless its creator asks for more. If
    `is_limited` is False, `database_max_count` does not apply.
    """

    def __init__(
        self,
        context: Context,
        cluster: ClusterView,
        group_client: GroupClient,
        *,
        spreads: bool = True,
        is_limited: bool = True,
    ) -> None:
        self._context = context
        self._cluster = cluster
        self._group_client = group_client
        self._spreads = spreads
        self._is_limited = is_limited

    async def _to_meta_group(self, plans: Sequence[bytes], deadline: Deadline) -> None:
        if not plans:
            return
        for outcome in await self._group_client.leader(META_GROUP, plans, deadline):
            if outcome is not None:
                raise outcome

    # -- creating and spreading --------------------------------------------------------------------------------------

    def check_count(self, new_paths: Iterable[str]) -> None:
        """Raise `RequestError` if databases at these paths would exceed `database_max_count`. Paths may repeat."""
        if not self._is_limited:
            return
        count, most = len(self._cluster.ready_state().databases), self._context.settings.database_max_count
        new: set[str] = set()
        for path in new_paths:
            new.add(path)
            if count + len(new) > most:
                raise RequestError(
                    f"too many databases: there are {count}, and with the new ones of this request, such as {path}, "
                    f"they would exceed database_max_count ({most}). The second level of a path names its database, "
                    "so write root.plant.DEVICE instead of root.DEVICE. Or drop databases, or raise the limit",
                    code=StatusCode.STORAGE_GROUP_ERROR,
                )

    async def create(self, path: str, deadline: Deadline, limit: int | None = None) -> None:
        """Create a database, spread over at most `limit` data groups; does nothing if it exists."""
        if self._cluster.ready_state().database_of(path) is None:
            self.check_count([path])
        await self.create_copy(path, deadline, limit)

    async def create_copy(self, path: str, deadline: Deadline, limit: int | None = None) -> None:
        """Like `create`, but for data that exists elsewhere already, which `database_max_count` must not stop."""

        async def attempt() -> None:
            state, top = self._state_without_purge(path), ".".join(paths.nodes_of(path)[:2])
            spread = self._spread_of_new(path, limit)
            is_marked = state.database_error(path) is None and not _has_database(state, top)
            marks = [_tag_keys_plan((top, ()))] if is_marked else []
            await self._to_meta_group([*spread, *marks, encode_plan(SetStorageGroupPlan(path))], deadline)
            if spread:
                await self._cluster.catch_up(deadline)

        await self._group_client.retry_while_moving(attempt, deadline)

    async def begin_restore(self, step: RestoreBegun, limit: int | None, deadline: Deadline) -> None:
        """Reserve the path of a database that is to be restored.

        `limit` is the most data groups over which the database is spread. If it is given, the devices are divided into
        hash buckets, even if the limit is 1.
        """

        async def attempt() -> None:
            self._state_without_purge(step.path)
            # Only buckets keep a series and a device of the same path apart.
            for plan in self._spread_of_new(step.path, limit, needs_buckets=limit is not None):
                await self._group_client.one(META_GROUP, plan, deadline)
            await self._group_client.one(META_GROUP, plan_of(Payload(EntryKind.BACKUP, encode_step(step))), deadline)

        await self._group_client.retry_while_moving(attempt, deadline)

    def _state_without_purge(self, path: str) -> MetaState:
        """Return the meta state, or raise `PurgeUnfinished` if a dropped database still blocks this path.

        A dropped database does so until its data groups have deleted it. The meta log would refuse the new database
        too, but that would cost an entry.
        """
        state = self._cluster.ready_state()
        if (refusal := state.purge_error(path)) is not None:
            raise refusal
        return state

    def _spread_of_new(self, path: str, limit: int | None, *, needs_buckets: bool = False) -> list[bytes]:
        """Return the meta log plans, if any, that shard a new database. They must be logged before it is created.

        With `needs_buckets`, its devices are divided into hash buckets even if all stay in one data group.
        """
        table = self._cluster.ready_table()
        is_known = table.slot_map.is_spread(path)
        if limit is None:
            has_room = is_known or len(table.slot_map.spread) < SPREAD_MAX_COUNT
            limit = AUTO_GROUPS if self._spreads and has_room and len(table.nodes) > table.replica_num else 1
        if not (needs_buckets or is_known or limit != 1):
            return []
        return [_spread_plan(Spread(path, limit, is_for_new=True))]

    async def spread(self, path: str, limit: int, deadline: Deadline) -> None:
        """Spread an existing database over at most `limit` data groups. Its points move in the background."""
        await self._group_client.one(META_GROUP, _spread_plan(Spread(path, limit, is_for_new=False)), deadline)
        await self._cluster.catch_up(deadline)

    # -- dropping ----------------------------------------------------------------------------------------------------

    async def drop(self, databases: Sequence[str], deadline: Deadline) -> None:
        """Drop databases, each by one entry of the meta log. Returns when their data groups have deleted them.

        If a database was dropped already but is still being deleted, the call only waits for that. Raises
        `MetadataRefused` for a path that is not a database.
        """
        await self._cluster.catch_up(deadline)
        await self.drop_incarnations(_incarnations_to_drop(self._cluster.ready_state(), databases), deadline)

    async def drop_incarnations(self, dropped: Sequence[Dropped], deadline: Deadline, heir: str = "") -> None:
        """Like `drop`, but a database that was created at one of these paths later on stays.

        After a rename, `heir` is the database that gets their tables without time and their views.
        """
        queries = self._cluster.ready_state().continuous_queries.queries
        if any(query.watches(each.database) for query in queries for each in dropped):
            await self.record_expiry(deadline)
        plans = [plan_of(relation_payload(DatabaseRenamed(*each, heir))) if heir else each.plan() for each in dropped]
        await self._to_meta_group(plans, deadline)
        await self._wait_for_purges(dropped, deadline)

    async def _wait_for_purges(self, dropped: Sequence[Dropped], deadline: Deadline) -> None:
        """Wait until all data groups have deleted the dropped databases, or raise `OutcomeUnknown` at the deadline.

        Until a group has done so, a node with an outdated meta log can still read and write the database there.
        """
        try:
            await self._cluster.catch_up(deadline)
        except NoLeader as late:
            raise OutcomeUnknown(f"the DROP is logged, but its end is not known: {late.message}") from late
        while True:
            news, state = self._cluster.news.upcoming(), self._cluster.ready_state()
            unfinished = next((each for each in dropped if each in state.incarnations.purges), None)
            if unfinished is None:
                return
            if deadline.has_passed(self._context.clock.now_ms()):
                raise OutcomeUnknown(state.unfinished_purge(unfinished))
            await pause(deadline, news)

    # -- expiry ------------------------------------------------------------------------------------------------------

    async def record_expiry(self, deadline: Deadline) -> None:
        """Record in the meta log how far the TTLs have expired points by now. Call this before a TTL changes or ends.

        Continuous queries need the record, so that they do not compute windows again from the remaining points.
        Databases whose expiry waits for continuous queries or pipes are left out, because their expiry is recorded
        separately.
        """
        state = self._cluster.ready_state()
        if state.ttls:
            expired = expiry_of(state, await guarded_time_ns(self._context, self._cluster))
            expired = _of_unguarded_databases(state, expired)
            await self._group_client.one(
                META_GROUP, continuous_query_plan(RulesAdded(expired=tuple(expired.items()))), deadline
            )

    # -- tag keys ----------------------------------------------------------------------------------------------------

    def separates_policies(self, database: str) -> bool:
        """Return True if each InfluxDB retention policy of a database has its own series.

        That is False for a database from a release in which all retention policies shared their series.
        """
        state = self._cluster.ready_state()
        return state.tag_keys.has(database, 0) or not _has_database(state, database)

    async def claim_tag_keys(self, claims: Sequence[PathKeys], deadline: Deadline) -> None:
        """Register a list of tag keys for each path, unless the path already has a list of that length.

        Tag keys name the levels of the devices below a path, as `line` and `site` do in `root.plant.press.a.ulm`.

        Afterwards, this node knows which keys each of these paths has.

        The keys count against the memory limit for series. Every node keeps all keys, so the node with the least free
        memory decides how many fit. Raises `TooManySeries` if some keys did not fit.
        """
        known = self._cluster.ready_state().tag_keys
        new: dict[tuple[str, int], PathKeys] = {}
        for path, keys in claims:
            if not known.has(path, len(keys)):
                new.setdefault((path, len(keys)), (path, keys))
        left_bytes, fullest_node = self._context.room_on_all_nodes()
        admitted: list[PathKeys] = []
        for claim in new.values():
            if left_bytes > 0:
                admitted.append(claim)
                left_bytes -= entry_bytes(claim)
        await self.enter_tag_keys(admitted, deadline)
        known = self._cluster.ready_state().tag_keys
        if not all(starmap(known.has, islice(new, len(admitted), None))):
            raise too_many_series(fullest_node)

    async def enter_tag_keys(self, claims: Sequence[PathKeys], deadline: Deadline) -> None:
        """Register lists of tag keys for paths in the meta log, without checking the memory limit for series.

        A path that already has a list of the same length keeps it. Afterwards, this node knows which keys each path
        has.
        """
        await self._change_tag_keys((TagKeyChanges.of(claimed=some) for some in _in_entries(claims)), deadline)
        await self._cluster.catch_up(deadline)

    async def free_tag_keys(self, entries: Sequence[PathKeys], deadline: Deadline) -> None:
        """Remove these lists of tag keys from their paths, through the meta log."""
        await self._change_tag_keys((TagKeyChanges.of(freed=some) for some in _in_entries(entries)), deadline)

    async def _change_tag_keys(self, steps: Iterable[TagKeyChanges], deadline: Deadline) -> None:
        """Propose one entry after the other, because a node applies all entries of a call without a pause.

        A full entry is a step of a large write, so those of several requests do not add up either.
        """
        for number, step in enumerate(steps):
            if number:
                self._group_client.note_progress()
            is_full = len(step.claimed) + len(step.freed) == _KEYS_OF_ENTRY
            with self._context.admission.writing(self._group_client.note_progress, is_step=is_full):
                await self._to_meta_group([plan_of(step.payload())], deadline)


def _spread_plan(step: Spread) -> bytes:
    return plan_of(placement_payload(step))


def _in_entries(entries: Sequence[PathKeys]) -> list[Sequence[PathKeys]]:
    return [entries[low : low + _KEYS_OF_ENTRY] for low in range(0, len(entries), _KEYS_OF_ENTRY)]


def _of_unguarded_databases(state: MetaState, expired: Mapping[str, int]) -> dict[str, int]:
    """Return the time up to which points have expired, by TTL rule, for the databases whose expiry never waits.

    The others are guarded: their expiry waits for continuous queries or pipes, and is recorded separately.
    """
    guarded = {guard.database for guard in state.continuous_queries.guarded}
    found: dict[str, int] = {}
    for database in state.databases:
        times = {} if database in guarded else expiry_in(database, expired)
        if any(time != LEAST_TIME for time in times.values()):
            found |= times
    return found


def _incarnations_to_drop(state: MetaState, databases: Sequence[str]) -> list[Dropped]:
    """Return each database that a DROP of these paths must delete, as its path and incarnation.

    An incarnation tells a database from earlier ones with the same path. Besides the current one, the result has those
    that are dropped but not yet deleted, and those that a data group holds although the meta log does not know them.
    """
    ended = sorted(state.unknown_databases.found.union(state.incarnations.purges))
    found: list[Dropped] = []
    for path in databases:
        living, others = state.incarnation_of(path), [one for one in ended if one.database == path]
        if living is not None or not others:
            found.append(Dropped(path, living or OLD_INCARNATION))
        found += others
    return found


def _has_database(state: MetaState, path: str) -> bool:
    return state.database_of(path) is not None or bool(state.databases_below(path))


def _tag_keys_plan(claim: PathKeys) -> bytes:
    return plan_of(Payload(EntryKind.TAG_KEYS, encode_path_keys(claim)))
