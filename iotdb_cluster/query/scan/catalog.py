"""Finds the series that match the patterns of a statement, in all data groups."""

import re
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import replace
from functools import lru_cache, partial
from itertools import chain, islice
from typing import TypeVar

from iotdb_cluster.errors import PathExists, PathIllegal, RequestError, StatusCode
from iotdb_cluster.metagroup.state import MetaState
from iotdb_cluster.payloads.schemas import decode_schemas
from iotdb_cluster.pending import gather
from iotdb_cluster.query.context import QueryContext
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.query.remote.calls import SeriesRequest
from iotdb_cluster.query.remote.listing_bytes import decode_rows, encode_listing
from iotdb_cluster.query.scan.listings import held_rows, joined
from iotdb_cluster.query.scan.local_members import LocalMembers
from iotdb_cluster.query.scan.slot_checks import (
    check_held,
    check_known,
    check_readable,
    databases_met,
    only_owned,
    owner_of,
)
from iotdb_cluster.query.selection import BOUND_MATCHES, Catalog, KnownSeries
from iotdb_cluster.sql.rules import CURRENT, Rules
from iotdb_cluster.timeseries.schema.listing import Kind, Listed, Listing, listed, total
from iotdb_cluster.timeseries.schema.tree import SchemaTree, measurement_of
from iotdb_cluster.types.bounded_cache import BoundedCache
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.hash_order import tree_order
from iotdb_cluster.types.identity import META_GROUP, GroupId, Slot
from iotdb_cluster.types.paths import WILDCARD, nodes_of, split_series
from iotdb_cluster.types.patterns import ANY_NODES, NodePattern, Pattern
from iotdb_cluster.types.schema import TimeseriesSchema

PART_SERIES = 5_000

T = TypeVar("T")
Found = dict[str, dict[GroupId, Sequence[KnownSeries]]]


class _Matches:
    """Series as an argument of a cached function."""

    __slots__ = ("series",)

    def __init__(self, series: Sequence[KnownSeries]) -> None:
        self.series = series

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _Matches) and self.series == other.series

    def __hash__(self) -> int:
        # To hash each series would take longer than to compare them.
        return len(self.series)


class _Routes:
    """Where the matches of some patterns can be, according to one state of the meta group.

    For the `narrow` patterns, only the series of the device before their last node are needed.
    """

    def __init__(self, state: MetaState, patterns: tuple[str, ...], narrow: frozenset[str]) -> None:
        assert state.table is not None, "a node that serves series has a partition table"
        self.state, self.table = state, state.table
        self.patterns: dict[GroupId, list[str]] = {}
        """The data groups that can have matches, each with its patterns."""
        self.unsorted: set[str] = set()
        """The patterns that can have matches in several databases, or in several devices of a spread one."""
        self.need_meta = False
        """False if all patterns lie in known databases. Databases do not nest, so no others can match."""
        slots: dict[GroupId, set[Slot]] = {}
        for path in patterns:
            pattern = _parsed(path)
            databases = databases_met(state, pattern)
            if path in narrow:
                regions = [self.table.region_of(each, split_series(path)[0]) for each in databases]
            else:
                regions = [region for each in databases for region in self.table.regions_of(each)]
            for group in sorted({region.group for region in regions}):
                self.patterns.setdefault(group, []).append(path)
            for group, own in regions:
                slots.setdefault(group, set()).update(own)
            if sum(len(region.slots) for region in regions) > 1:
                self.unsorted.add(path)
            self.need_meta = self.need_meta or pattern.has_wildcard or state.database_of(pattern.path) is None
        self.slots = {group: sorted(found) for group, found in slots.items()}
        """The slots of each data group that can have matches."""


_ROUTES: BoundedCache[tuple[tuple[str, ...], frozenset[str]], _Routes] = BoundedCache(BOUND_MATCHES)
_ROUTES_LEAST_SIZE = BOUND_MATCHES // 64
"""Routes keep their state alive, so there are only a few of them."""

_KNOWN: BoundedCache[tuple[str, GroupId], tuple[Sequence[TimeseriesSchema], tuple[KnownSeries, ...]]]
_KNOWN = BoundedCache(4 * BOUND_MATCHES)
"""The last matches of patterns. A repeated statement gets the same objects, which are quickly compared."""

_HAD_FEW: BoundedCache[Listing, bool] = BoundedCache(1_000)
"""True if the last matches were one part. To count them first would make a small statement a third slower."""


class CatalogReader:
    """Finds series for one query.

    Local members first catch up with their leaders, as the query's consistency level demands, once for the query.
    """

    def __init__(self, node: NodeParts, context: QueryContext) -> None:
        self._node = node
        self._context = context
        self.members = LocalMembers(node, context)
        """Read the found series from these members."""
        self._meta_is_level = False

    async def find(self, patterns: Iterable[str], narrow: frozenset[str] = frozenset()) -> Catalog:
        """The series of each pattern, sorted by database, by device if that is spread, then by creation.

        If a device has no series of a name, its series with this alias is found. Raises 401 for an invalid pattern.
        A `narrow` pattern needs only the group of the device before its last node, and may lack other devices.
        """
        return await self._until_open(partial(self._found, tuple(dict.fromkeys(patterns)), narrow))

    async def spread_series(self, paths: Iterable[str]) -> Catalog:
        """Those of the paths that are series of spread databases, each with itself as its only match."""
        wanted = [path for path in paths if self._node.cluster.is_spread(path) and not _has_wildcard(path)]
        catalog = await self.find(wanted, frozenset(wanted)) if wanted else {}
        return {path: (each,) for path, found in catalog.items() for each in found if each.path == path}

    async def check_place(self, path: str) -> None:
        """Raise `PathExists` if a spread database has a series above a new one, or devices below it, in any group."""
        if not self._node.cluster.is_spread(path):
            return
        await self.members.catch_up_again()  # The same request may have created series.
        await self.sync_meta()
        nodes = nodes_of(path)
        above = frozenset(".".join(nodes[:length]) for length in range(3, len(nodes)))
        found = await self.find([*sorted(above), path], above)
        if series := next((each for each in sorted(above) if each in [known.path for known in found[each]]), None):
            raise PathExists(f"device {split_series(path)[0]}: lies below the series {series}")
        if any(len(nodes_of(known.path)) > len(nodes) for known in found[path]):
            raise PathExists(f"series {path}: the path has series below it or is a database")

    async def listed(self, listing: Listing, take: Callable[[Iterator[Listed]], T]) -> T:
        """What `take` makes of the rows of a listing. It is called again if they end with `SlotMoving`."""

        async def taken() -> T:
            rows = await self._rows(listing)
            first = list(islice(rows, 1))
            if not first and self._context.is_strong and not self._meta_is_level:
                await self.sync_meta()
                rows = await self._rows(listing)
            return take(chain(first, rows))

        return await self._until_open(taken)

    async def in_parts(self, pattern: str, rules: Rules) -> Iterable[Catalog]:
        """The matches of a pattern, at most `PART_SERIES` at a time."""
        if rules.matches_below and (found := await self.spread_series([pattern])):
            return [found]
        listing = Listing(pattern, rules.matches_below, Kind.SERIES, rules.in_creation_order)
        if _HAD_FEW.get(listing) or await self.listed(replace(listing, summed_level=0), total) <= PART_SERIES:
            catalog = await self.matching([pattern], rules)
            if _HAD_FEW.put(listing, len(catalog[pattern]) <= PART_SERIES):
                return [catalog]
        rows, state = await self.listed(listing, iter), self._node.cluster.ready_state()
        group_of = lru_cache(1)(lambda device: owner_of(state, device) or META_GROUP)
        series = (KnownSeries(row.schema, group_of(split_series(row.path)[0])) for row in rows if row.schema)
        return ({pattern: part} for part in iter(lambda: list(islice(series, PART_SERIES)), []))

    async def _until_open(self, read: Callable[[], Awaitable[T]]) -> T:
        attempts = 0

        async def attempt() -> T:
            nonlocal attempts
            self._context.check()
            if attempts:  # A slot has moved to another group. The newest partition table says to which one.
                self._meta_is_level = False
                await self._catch_up((), with_meta=True)
                await self.members.catch_up_again()
            attempts += 1
            return await read()

        return await self._node.group_client.retry_while_moving(attempt, self._context.deadline)

    async def matching(self, patterns: Sequence[str], rules: Rules) -> Catalog:
        """The series that match patterns with any wildcards, in the order of the rules.

        In a spread database, the path of a series means only that series. Otherwise all groups would be needed.
        """
        exact = [each for each in patterns if not rules.matches_below or _NEWER_WILDCARD.search(each)]
        wide = {pattern: _node_pattern(pattern).wide for pattern in exact}
        series: Catalog = {}
        narrow = frozenset[str]()
        if self._node.cluster.state.slot_map.spread and rules.matches_below:
            series = await self.spread_series([each for each in patterns if each not in wide])
        elif self._node.cluster.state.slot_map.spread:
            narrow = frozenset(wide.values()) - {wide[each] for each in exact if not _names_device(each)}
        others = [wide.get(each, each) for each in patterns if each not in series]
        catalog = await self.find(others, narrow) if others else {}
        found = {each: series.get(each) or catalog[wide.get(each, each)] for each in patterns}
        for pattern in exact:
            select = _matched_known if len(found[pattern]) <= BOUND_MATCHES else _matched
            found[pattern] = select(pattern, _Matches(found[pattern]), rules)
        return found

    async def named(self, patterns: Sequence[str]) -> Catalog:
        """The series that match patterns exactly, as in the current dialect."""
        return await self.matching(patterns, CURRENT)

    async def _found(self, patterns: tuple[str, ...], narrow: frozenset[str]) -> Catalog:
        routes = await self._level_routes(patterns, narrow)
        found = await self._ask(routes)
        if len(found) < len(patterns) and self._context.is_strong and not self._meta_is_level:
            # This node's copy of the meta log may be old: a database may be new, or may be in another group now.
            await self._catch_up((), with_meta=True)
            missed = self._routes(tuple([path for path in patterns if path not in found]), narrow)
            await self._catch_up(missed.patterns, with_meta=False)
            found |= await self._ask(missed)
            routes = self._routes(patterns, narrow)
        return {path: _ordered(routes, path, found[path]) if path in found else () for path in patterns}

    async def sync_meta(self) -> MetaState:
        """The meta group's state, as fresh as the query's consistency level demands."""
        await self._catch_up((), with_meta=True)
        return self._node.cluster.ready_state()

    # -- which groups ------------------------------------------------------------------------------------------------

    def _routes(self, patterns: tuple[str, ...], narrow: frozenset[str]) -> _Routes:
        state = self._node.cluster.ready_state()
        routes = _ROUTES.get((patterns, narrow))
        if routes is None or routes.state is not state:
            routes = _Routes(state, patterns, narrow)
            if len(patterns) <= BOUND_MATCHES:
                _ROUTES.put((patterns, narrow), routes, max(len(patterns), _ROUTES_LEAST_SIZE))
        return routes

    async def _level_routes(self, patterns: tuple[str, ...], narrow: frozenset[str]) -> _Routes:
        routes = self._routes(patterns, narrow)
        if routes.need_meta:
            await self._catch_up(routes.patterns, with_meta=True)
            # The catch-up may have brought new databases, and with them other data groups.
            routes = self._routes(patterns, narrow)
        await self._catch_up(routes.patterns, with_meta=False)
        return routes

    async def _catch_up(self, groups: Iterable[GroupId], *, with_meta: bool) -> None:
        context = self._context
        waiting = [self.members.catch_up(groups)]
        if with_meta and context.is_strong and not self._meta_is_level:
            waiting.append(self._node.cluster.catch_up(context.deadline))
        await gather(waiting)
        self._meta_is_level |= with_meta

    # -- asking them -------------------------------------------------------------------------------------------------

    async def _ask(self, routes: _Routes) -> Found:
        """The series of the patterns that have some. A group's series count only if it owns their slot."""
        found: Found = {}

        def add(pattern: str, group: GroupId, schemas: Sequence[TimeseriesSchema]) -> None:
            if owned := only_owned(routes.state, group, schemas):
                found.setdefault(pattern, {})[group] = _known(pattern, group, owned)

        remote: list[GroupId] = []
        for group, patterns in routes.patterns.items():
            member = self.members.find(group)
            if member is None:
                remote.append(group)
                continue
            slots, context = routes.slots[group], self._context
            await check_readable(self._node, member, slots, context.deadline, is_strong=context.is_strong)
            for pattern in patterns:
                context.check()
                add(pattern, group, member.store.series(pattern, in_creation_order=True, by_alias=True))
            check_held(member, slots)
            check_known(member, slots, routes.state.slot_map.slot_count)
        asked = [self._ask_remote_member(routes, each, routes.patterns[each], routes.slots[each]) for each in remote]
        for group, answer in zip(remote, await gather(asked), strict=True):
            for pattern, schemas in answer.items():
                add(pattern, group, decode_schemas(schemas))
        return found

    async def _rows(self, listing: Listing) -> Iterator[Listed]:
        """The rows of all databases, one after the other."""
        wide, context = _node_pattern(listing.pattern).wide, self._context
        is_narrow = listing.kind is Kind.SERIES and not listing.matches_below and _names_device(listing.pattern)
        routes = await self._level_routes((wide,), frozenset([wide] if is_narrow else ()))
        state, rows = routes.state, dict[str, list[Iterable[Listed]]]()
        owners = {each: dict(routes.table.regions_of(each)) for each in databases_met(state, _parsed(wide))}

        async def ask(group: GroupId) -> dict[str, Iterable[Listed]]:
            databases = [each for each, owner in owners.items() if group in owner]
            slots = {slot for each in databases for slot in owners[each][group]}
            if (member := self.members.find(group)) is not None:
                await check_readable(self._node, member, slots, context.deadline, is_strong=context.is_strong)
                found = [await held_rows(member, each, listing, slots, context) for each in databases]
                check_known(member, slots, state.slot_map.slot_count)
                return dict(zip(databases, found, strict=True))
            if supports(state.format, Feature.REMOTE_LISTINGS):
                answers = await self._ask_remote_member(routes, group, databases, slots, encode_listing(listing))
                return {each: decode_rows(answer) for each, answer in answers.items()}
            tree = _tree_of(state, decode_schemas((await self._ask_remote_member(routes, group, [wide], slots))[wide]))
            return {each: listed(tree, nullcontext(), each, listing) for each in databases}

        for answer in await gather([ask(group) for group in routes.slots]):
            for database, region in answer.items():
                rows.setdefault(database, []).append(region)
        paths = sorted(rows)
        order = paths if listing.in_creation_order else [paths[at] for at in tree_order(paths)]
        is_spread = state.slot_map.is_spread
        return chain.from_iterable(
            [joined(rows[each], listing) if is_spread(each) else rows[each][0] for each in order]
        )

    async def _ask_remote_member(
        self, routes: _Routes, group: GroupId, patterns: list[str], slots: Iterable[Slot], listing: bytes | None = None
    ) -> dict[str, bytes]:
        context, known = self._context, routes.state.slot_map.slot_count
        request = SeriesRequest(group, context.consistency, context.left_ms, patterns, sorted(slots), listing, known)
        _, found = await self._node.ask_remote_member(self._node.calls.find_series, request, context)
        return dict(zip(patterns, found, strict=True))


def _tree_of(state: MetaState, schemas: Iterable[TimeseriesSchema]) -> SchemaTree:
    """Before format 4, other nodes cannot list. They send all series that may match."""
    tree = SchemaTree()
    for schema in schemas:
        if database := state.database_of(schema.path):
            tree.databases.setdefault(database, {})
            tree.add_series(database, split_series(schema.path)[0], (measurement_of(schema),))
    return tree


def _known(pattern: str, group: GroupId, schemas: Sequence[TimeseriesSchema]) -> tuple[KnownSeries, ...]:
    """The matches of a pattern in a data group."""
    known = _KNOWN.get((pattern, group))
    if known is None or known[0] != schemas:
        known = schemas, tuple([KnownSeries(schema, group) for schema in schemas])
        if len(schemas) <= BOUND_MATCHES:
            _KNOWN.put((pattern, group), known, len(schemas))
    return known[1]


def _ordered(routes: _Routes, pattern: str, groups: Mapping[GroupId, Sequence[KnownSeries]]) -> Sequence[KnownSeries]:
    """The matches of a pattern in all data groups, in the order of `find`."""
    if len(groups) == 1 and pattern not in routes.unsorted:
        (found,) = groups.values()
        return found
    devices: dict[str, tuple[str, tuple[str, ...]]] = {}

    def place(series: KnownSeries) -> tuple[str, tuple[str, ...]]:
        if (device := split_series(series.path)[0]) not in devices:
            database = routes.state.database_of(device) or ""
            devices[device] = database, nodes_of(device) if routes.state.slot_map.is_spread(database) else ()
        return devices[device]

    return sorted([each for group in sorted(groups) for each in groups[group]], key=place)


def _has_wildcard(pattern: str) -> bool:
    """Between backticks, `*` is part of a name."""
    return any(WILDCARD in node and not node.startswith("`") for node in nodes_of(pattern))


def _names_device(pattern: str) -> bool:
    """True if all series that a pattern matches exactly belong to one device."""
    device, last = split_series(pattern)
    return "*" not in device and last != ANY_NODES


def _matched(pattern: str, found: _Matches, rules: Rules) -> Sequence[KnownSeries]:
    """The series that a pattern matches, among those of its wider form."""
    matches = rules.matcher(pattern)
    series = [known for known in found.series if matches(known.named_as(pattern))]
    if len(series) > 1 and not rules.in_creation_order:
        return tuple([series[position] for position in tree_order([known.path for known in series])])
    return tuple(series)


_matched_known = lru_cache(128)(_matched)
_node_pattern = lru_cache(128)(NodePattern.parse)
_NEWER_WILDCARD = re.compile(r"\*[^.]|[^.]\*")
"""Finds `**` and `a*`, which stores do not know."""


def _parsed(pattern: str) -> Pattern:
    try:
        return Pattern.parse(pattern)
    except PathIllegal as refusal:
        raise RequestError(refusal.message, code=StatusCode.SQL_PARSE_ERROR) from refusal
