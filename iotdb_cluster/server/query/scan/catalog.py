"""Finds the series that match the patterns of a statement, in all data groups."""

import re
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import BelowSeries, PathExists
from iotdb_cluster.pending import gather
from iotdb_cluster.protocol.payloads.schemas import decode_schemas
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.scan.listings import ListingReader
from iotdb_cluster.server.query.scan.routes import Lookup, RouteFinder, Routes, names_device
from iotdb_cluster.server.query.scan.slot_checks import check_held, check_known, check_readable, only_owned
from iotdb_cluster.server.query.selection import BOUND_MATCHES, Catalog, KnownSeries
from iotdb_cluster.sql.rules import CURRENT, Rules
from iotdb_cluster.types.hash_order import tree_order
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.helpers.name_caches import with_names
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.paths import WILDCARD, nodes_of, split_series
from iotdb_cluster.types.patterns import Pattern
from iotdb_cluster.types.schema import TimeseriesSchema

Found = dict[str, dict[GroupId, Sequence[KnownSeries]]]
"""The matches of each pattern, by data group."""

_NEWER_WILDCARD = re.compile(r"\*[^.]|[^.]\*")
"""Matches the wildcards `**` and `a*`, which stores do not support."""


class _GroupMatches(NamedTuple):
    schemas: Sequence[TimeseriesSchema]
    series: tuple[KnownSeries, ...]


class _ExactMatches(NamedTuple):
    candidates: Sequence[KnownSeries]
    series: tuple[KnownSeries, ...]


class MatchCache:
    """A cache of the latest matches of patterns. A repeated statement gets the same objects, which compare quickly."""

    def __init__(self) -> None:
        self._of_groups = with_names(BoundedCache[tuple[str, GroupId], _GroupMatches](4 * BOUND_MATCHES))
        self._exact = with_names(BoundedCache[tuple[str, Rules], _ExactMatches](16 * BOUND_MATCHES))
        self._wide = with_names(BoundedCache[str, str](BOUND_MATCHES))

    def wide(self, pattern: str) -> str:
        """Return a pattern that stores support, and that matches at least the same paths as `pattern`."""
        return self._wide.get(pattern) or self._wide.put(pattern, Pattern.of_statement(pattern).wide)

    def in_group(self, pattern: str, group: GroupId, schemas: Sequence[TimeseriesSchema]) -> Sequence[KnownSeries]:
        """Return a pattern's matches in a data group as `KnownSeries`.

        Up to `BOUND_MATCHES` matches are cached, and reused while `schemas` are unchanged.
        """
        known = self._of_groups.get((pattern, group))
        if known is None or known.schemas != schemas:
            known = _GroupMatches(schemas, tuple([KnownSeries(schema, group) for schema in schemas]))
            if len(schemas) <= BOUND_MATCHES:
                self._of_groups.put((pattern, group), known, len(schemas))
        return known.series

    def exact(self, pattern: str, candidates: Sequence[KnownSeries], rules: Rules) -> Sequence[KnownSeries]:
        """Return the series that a pattern matches, among the `candidates` that its broader form has matched."""
        known = self._exact.get((pattern, rules))
        if known is None or known.candidates != candidates:
            known = _ExactMatches(candidates, _matched(pattern, candidates, rules))
            if len(candidates) <= BOUND_MATCHES:
                self._exact.put((pattern, rules), known, 1 + len(candidates))
        return known.series


class CatalogReader:
    """Finds series for one query."""

    def __init__(self, node: NodeParts, context: QueryContext, finder: RouteFinder | None = None) -> None:
        self._node = node
        self._context = context
        self._cache = node.caches.of(MatchCache)
        self.finder = finder or RouteFinder(node, context)
        self.members = self.finder.members
        """The local group members from which the found series should be read."""
        self.listings = ListingReader(self.finder)

    async def sync_meta(self) -> MetaState:
        """Return the meta group's state, as fresh as the query's consistency level demands."""
        return await self.finder.sync_meta()

    async def find(self, patterns: Iterable[str], narrow: frozenset[str] = frozenset()) -> Catalog:
        """Return the series of each pattern.

        They are sorted by database, then by device (in a sharded database), then by creation.

        If a device has no series of a name, its series with this alias is found. Raises an SQL error (401) for an
        invalid pattern. For a pattern in `narrow`, only the data group of the device before its last node is asked, so
        matches in other devices may be missing.
        """
        lookup = Lookup(tuple(dict.fromkeys(patterns)), narrow)
        return await self.finder.retry_while_moving(partial(self._find, lookup))

    async def matching(self, patterns: Sequence[str], rules: Rules) -> Catalog:
        """Return the series that match patterns with any wildcards, in the order that the dialect's `rules` demand."""
        wide = {
            pattern: self._cache.wide(pattern)
            for pattern in patterns
            if not rules.matches_below or _NEWER_WILDCARD.search(pattern)
        }
        found: dict[str, Sequence[KnownSeries]] = {}
        narrow = frozenset[str]()
        if rules.matches_below:
            found.update(await self.spread_series(pattern for pattern in patterns if pattern not in wide))
        else:
            narrow = frozenset(wide.values()) - {wide[pattern] for pattern in wide if not names_device(pattern)}
        others = [pattern for pattern in patterns if pattern not in found]
        candidates = await self.find([wide.get(pattern, pattern) for pattern in others], narrow) if others else {}
        for pattern in others:
            if pattern in wide:
                found[pattern] = self._cache.exact(pattern, candidates[wide[pattern]], rules)
            else:
                found[pattern] = candidates[pattern]
        return {pattern: found[pattern] for pattern in patterns}

    async def named(self, patterns: Sequence[str]) -> Catalog:
        """Return the series that match patterns exactly, as in the current dialect."""
        return await self.matching(patterns, CURRENT)

    async def spread_series(self, paths: Iterable[str]) -> Catalog:
        """Return those `paths` that are series of spread (sharded) databases, each with itself as its only match.

        In a spread database, the path of a series means only that series. Looking for devices below it would need all
        data groups.
        """
        if not self._node.cluster.state.slot_map.spread:
            return {}
        wanted = [path for path in paths if self._node.cluster.is_spread(path) and not _has_wildcard(path)]
        catalog = await self.find(wanted, frozenset(wanted)) if wanted else {}
        return {path: (each,) for path, found in catalog.items() for each in found if each.path == path}

    async def check_place(self, path: str) -> None:
        """Raise `PathExists` if a new series in a sharded database would lie below a series, or above a device.

        All data groups of the database are checked. A database that is not sharded needs no such check, because its one
        group refuses the series itself.
        """
        if not self._node.cluster.is_spread(path):
            return
        await self.members.catch_up_again()  # The same request may have created series.
        await self.sync_meta()
        nodes = nodes_of(path)
        above = sorted(".".join(nodes[:length]) for length in range(3, len(nodes)))
        found = await self.find([*above, path], frozenset(above))
        for other in above:
            if any(known.path == other for known in found[other]):
                raise BelowSeries.of(split_series(path)[0], other)
        if any(len(nodes_of(known.path)) > len(nodes) for known in found[path]):
            raise PathExists(f"series {path}: the path has series below it or is a database")

    async def _find(self, lookup: Lookup) -> Catalog:
        finder = self.finder
        routes = await finder.fresh_routes(lookup)
        found = await self._ask(routes)
        if len(found) < len(lookup.patterns) and finder.may_lack_databases:
            # This node's copy of the meta log may be old: a database may be new, or may be in another group now.
            await finder.sync_meta()
            missed = tuple([path for path in lookup.patterns if path not in found])
            found |= await self._ask(await finder.fresh_routes(Lookup(missed, lookup.narrow)))
            routes = finder.routes(lookup)
        return {path: _ordered(routes, path, found[path]) if path in found else () for path in lookup.patterns}

    async def _ask(self, routes: Routes) -> Found:
        """Ask the data groups for series, and return the patterns that have matches.

        A group's series count only if the partition table assigns them to that group.
        """
        found: Found = {}

        def add(pattern: str, group: GroupId, schemas: Sequence[TimeseriesSchema]) -> None:
            if owned := only_owned(routes.state, group, schemas):
                found.setdefault(pattern, {})[group] = self._cache.in_group(pattern, group, owned)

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
                add(pattern, group, member.store.schema.series(pattern, in_creation_order=True, by_alias=True))
            check_held(member, slots)
            check_known(member, slots, routes.state.slot_map.slot_count)
        asked = [self.finder.ask_for_series(routes, each, routes.patterns[each], routes.slots[each]) for each in remote]
        for group, answer in zip(remote, await gather(asked), strict=True):
            for pattern, schemas in zip(routes.patterns[group], answer.found, strict=True):
                add(pattern, group, decode_schemas(schemas))
        return found


def _ordered(routes: Routes, pattern: str, groups: Mapping[GroupId, Sequence[KnownSeries]]) -> Sequence[KnownSeries]:
    """Join the matches of a pattern from all data groups, in the order that `find` promises."""
    if len(groups) == 1 and pattern not in routes.unsorted:
        (found,) = groups.values()
        return found
    devices: dict[str, tuple[str, tuple[str, ...]]] = {}

    def place(series: KnownSeries) -> tuple[str, tuple[str, ...]]:
        device = split_series(series.path)[0]
        if device not in devices:
            database = routes.state.database_of(device) or ""
            devices[device] = database, nodes_of(device) if routes.state.slot_map.is_spread(database) else ()
        return devices[device]

    return sorted([each for group in sorted(groups) for each in groups[group]], key=place)


def _has_wildcard(pattern: str) -> bool:
    """Tell whether a pattern has a wildcard. Between backticks, `*` is part of a name."""
    return any(WILDCARD in node and not node.startswith("`") for node in nodes_of(pattern))


def _matched(pattern: str, candidates: Sequence[KnownSeries], rules: Rules) -> tuple[KnownSeries, ...]:
    matches = rules.matcher(pattern)
    series = [known for known in candidates if matches(known.named_as(pattern))]
    if len(series) > 1 and not rules.in_creation_order:
        return tuple([series[position] for position in tree_order([known.path for known in series])])
    return tuple(series)
