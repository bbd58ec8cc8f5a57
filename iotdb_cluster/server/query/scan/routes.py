"""Finds the data groups that a query must ask, and keeps that knowledge as fresh as the query needs."""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import NamedTuple

from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import PathIllegal, RequestError, StatusCode
from iotdb_cluster.pending import gather
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.remote.calls import SeriesAnswer, SeriesRequest
from iotdb_cluster.server.query.scan.local_members import LocalMembers
from iotdb_cluster.server.query.scan.slot_checks import databases_met
from iotdb_cluster.server.query.selection import BOUND_MATCHES
from iotdb_cluster.topology.table import Region
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.identity import GroupId, Slot
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.patterns import ANY_NODES, Pattern

_CACHED_ROUTES = 64
"""The maximum number of cached routes. It is small, because each keeps a whole state of the meta group in memory."""


class Lookup(NamedTuple):
    """The patterns to find routes for. They are in the 2020 dialect, and so also match everything below a match."""

    patterns: tuple[str, ...]
    narrow: frozenset[str] = frozenset()
    """The patterns for which only the series of one device are needed: the device before their last node."""


class GroupVersion(NamedTuple):
    """A data group with the version of its schema, which changes whenever a series is created, widened or deleted."""

    group: GroupId
    schema: int


class Routes:
    """The data groups and slots that can have matches of some patterns, according to one state of the meta group."""

    def __init__(self, state: MetaState, lookup: Lookup) -> None:
        assert state.table is not None, "a node that serves series has a partition table"
        self.state, self.table = state, state.table
        self.patterns: dict[GroupId, list[str]] = {}
        """The data groups that can have matches, each with its patterns."""
        self.unsorted: set[str] = set()
        """The patterns that can have matches in several hash slots, so that their matches must be sorted."""
        self.need_meta = False
        """Whether the meta log must be synced first.

        It is False if all patterns lie in known databases and have no wildcard. Databases do not nest, so no others can
        match.
        """
        slots: dict[GroupId, set[Slot]] = {}
        for path in lookup.patterns:
            pattern = parse_pattern(path)
            regions = self._regions(pattern, is_narrow=path in lookup.narrow)
            for group in sorted({region.group for region in regions}):
                self.patterns.setdefault(group, []).append(path)
            for region in regions:
                slots.setdefault(region.group, set()).update(region.slots)
            if sum(len(region.slots) for region in regions) > 1:
                self.unsorted.add(path)
            if pattern.has_wildcard or state.database_of(pattern.path) is None:
                self.need_meta = True
        self.slots = {group: sorted(found) for group, found in slots.items()}
        """The slots of each data group that can have matches."""

    def _regions(self, pattern: Pattern, *, is_narrow: bool) -> list[Region]:
        databases = databases_met(self.state, pattern)
        if is_narrow:
            device = split_series(pattern.path)[0]
            return [self.table.region_of(database, device) for database in databases]
        return [region for database in databases for region in self.table.regions_of(database)]


class RouteCache(BoundedCache[Lookup, Routes]):
    """A cache of recently used routes. Its size is measured in patterns."""

    def __init__(self) -> None:
        super().__init__(BOUND_MATCHES)


class RouteFinder:
    """Finds the data groups of one query.

    Local members first catch up with their leaders, as the query's consistency level demands, once for the query.
    """

    def __init__(self, node: NodeParts, context: QueryContext) -> None:
        self.node = node
        self.context = context
        self.members = LocalMembers(node, context)
        self.first_versions: dict[GroupId, int | None] = {}
        """The schema version of each data group from before the query first looked for series in it."""
        self.check_series: Callable[[GroupVersion | None, Iterable[str]], Awaitable[None]] | None = None
        """The check that devices must pass after they were read (see `series_check.py`)."""
        self._has_synced_meta = False

    @property
    def may_lack_databases(self) -> bool:
        """Tell whether a strong read must sync the meta log before it concludes that something does not exist."""
        return self.context.is_strong and not self._has_synced_meta

    async def sync_meta(self) -> MetaState:
        """Return the meta group's state, as fresh as the query's consistency level demands."""
        await self._catch_up((), with_meta=True)
        return self.node.cluster.ready_state()

    def routes(self, lookup: Lookup) -> Routes:
        """Return the data groups and slots that can have matches, according to this node's copy of the meta log."""
        state, cache = self.node.cluster.ready_state(), self.node.caches.of(RouteCache)
        routes = cache.get(lookup)
        if routes is None or routes.state is not state:
            routes = Routes(state, lookup)
            if len(lookup.patterns) <= BOUND_MATCHES:
                cache.put(lookup, routes, max(len(lookup.patterns), BOUND_MATCHES // _CACHED_ROUTES))
        return routes

    async def fresh_routes(self, lookup: Lookup) -> Routes:
        """Return the data groups and slots that can have matches, after this node's replicas of them have caught up.

        A replica that would take too long is not waited for, and its group is read on another node.
        """
        routes = self.routes(lookup)
        if routes.need_meta:
            await self._catch_up(routes.patterns, with_meta=True)
            # The catch-up may have brought new databases, and with them other data groups.
            routes = self.routes(lookup)
        await self._catch_up(routes.patterns, with_meta=False)
        for group in routes.patterns:
            if group not in self.first_versions and (member := self.members.find(group)) is not None:
                self.first_versions[group] = member.store.schema.version
        return routes

    async def retry_while_moving[T](self, read: Callable[[], Awaitable[T]]) -> T:
        """Call `read`, and retry it with the newest partition table while it raises `SlotMoving` and time is left."""
        is_retry = False

        async def attempt() -> T:
            nonlocal is_retry
            self.context.check()
            if is_retry:
                # A slot has moved to another group. The newest partition table says to which one.
                self._has_synced_meta = False
                await self.sync_meta()
                await self.members.catch_up_again()
            is_retry = True
            return await read()

        return await self.node.group_client.retry_while_moving(attempt, self.context.deadline)

    async def ask_for_series(
        self,
        routes: Routes,
        group: GroupId,
        patterns: Sequence[str],
        slots: Iterable[Slot],
        listing: bytes | None = None,
    ) -> SeriesAnswer:
        """Send `findSeries` to a member on another node."""
        context, known = self.context, routes.state.slot_map.slot_count
        request = SeriesRequest(group, context.consistency, context.left_ms, patterns, sorted(slots), listing, known)
        _, answer = await self.node.ask_remote_member(self.node.calls.find_series, request, context)
        self.first_versions.setdefault(group, answer.schema_version)
        return answer

    async def _catch_up(self, groups: Iterable[GroupId], *, with_meta: bool) -> None:
        waiting = [self.members.catch_up(groups)]
        if with_meta and self.may_lack_databases:
            waiting.append(self.node.cluster.catch_up(self.context.deadline))
        await gather(waiting)
        self._has_synced_meta |= with_meta


def names_device(pattern: str) -> bool:
    """Tell whether all series that a pattern matches exactly belong to one device."""
    device, last = split_series(pattern)
    return "*" not in device and last != ANY_NODES


def parse_pattern(pattern: str) -> Pattern:
    """Parse a pattern. Raises an SQL error (401) if it is invalid."""
    try:
        return Pattern.parse(pattern)
    except PathIllegal as refusal:
        raise RequestError(refusal.message, code=StatusCode.SQL_PARSE_ERROR) from refusal
