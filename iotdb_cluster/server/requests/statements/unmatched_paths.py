"""Judges the names and paths of a SELECT or DELETE that match no series, and suggests what was meant.

In the current dialect, such a path is valid, and gives no column or deletes nothing. That is a doubt (see
`query/doubts.py`) in three cases:

- It ends in the name of a series, as in `WHERE temprature > 20`.
- Series lie below it, as in `DELETE FROM root.plant.press`, which meant all of them in the 2020 dialect.
- It has no `**`, and the levels before its first wildcard do not exist, as in `root.plant.presss.*`.

Any other pattern only gets a warning, because a database may still be empty. Series that the user may not see count as
missing, so that no message reveals them. Series that the user may see but not read count as matches.
"""

from collections.abc import Iterator, Sequence
from difflib import get_close_matches
from itertools import takewhile

from iotdb_cluster.server.query.doubts import warn_or_refuse
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.plan.unmatched import MOST_UNMATCHED
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.query.selection import Unmatched
from iotdb_cluster.server.requests.permissions import Permissions
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.server.requests.statements.schema_probe import SchemaProbe
from iotdb_cluster.storage.timeseries.schema.listing import Kind, Listed, Listing
from iotdb_cluster.types.paths import ROOT, WILDCARD, is_prefix, nodes_of, split_series
from iotdb_cluster.types.patterns import ANY_NODES, BELOW, Pattern, is_wildcard, overlap

_MOST_COMPARED_NAMES = 10_000
_ALL_LEVELS = "which includes all levels below"


class UnmatchedPaths:
    """Looks up the paths without a match of one statement. A statement whose paths all match costs no lookup."""

    def __init__(self, node: NodeParts, session: Session, finder: CatalogReader) -> None:
        self._node = node
        self._session = session
        self._text = session.rules.pattern_text
        self._finder = finder
        self._probe = SchemaProbe(node, session)
        sees = Permissions(node, session).visible()
        self._sees_all = sees is None
        self._sees = sees or (lambda path: True)

    async def check(self, unmatched: Sequence[Unmatched]) -> list[str]:
        """Refuse the doubtful paths of a guarded session, and return a warning for each of the others.

        The 2020 dialect has refusals of its own, so what it has let pass only gets a warning.
        """
        doubts: list[str] = []
        warnings: list[str] = []
        rules = self._session.rules
        for each in unmatched[:MOST_UNMATCHED]:
            catalog = await self._finder.matching(each.patterns, rules)
            if not any(self._sees(series.path) for found in catalog.values() for series in found):
                is_doubt = not rules.needs_match and await self._is_doubtful(each)
                (doubts if is_doubt else warnings).append(await self._describe(each))
        return [*warn_or_refuse(doubts, is_guarded=self._session.is_guarded), *warnings]

    async def advice(self, pattern: str) -> str:
        """Return the end of a message that suggests a pattern with matches, or "" if there is none."""
        parent, name = split_series(pattern)
        if name != ANY_NODES and (example := await self._example(pattern + BELOW)):
            wider = (parent if name == WILDCARD else pattern) + BELOW
            shown = self._session.rules.path_text(example)
            return f", although series such as {shown} lie below it; try {self._text(wider)}, {_ALL_LEVELS}"
        deeper = f"{parent.removesuffix('.*')}{BELOW}.{name}"
        if parent and ANY_NODES not in nodes_of(pattern) and await self._example(deeper):
            return f"; try {self._text(deeper)}, {_ALL_LEVELS}"
        nearest = await self._nearest(pattern)
        return f"; try {self._text(nearest)}" if nearest and nearest != pattern else ""

    async def _is_doubtful(self, unmatched: Unmatched) -> bool:
        if unmatched.is_series_name:
            return True
        for pattern in unmatched.patterns[:MOST_UNMATCHED]:
            nodes = nodes_of(pattern)
            if nodes[-1] != ANY_NODES and await self._has_series(pattern + BELOW):
                return True
            fixed = ".".join(takewhile(lambda node: not is_wildcard(node), nodes[:-1]))
            if ANY_NODES not in nodes and not await self._exists(fixed):
                return True
        return False

    async def _exists(self, path: str) -> bool:
        has_database = any(is_prefix(path, database) for database in self._databases())
        return path == ROOT or has_database or await self._has_series(path + BELOW)

    async def _has_series(self, pattern: str) -> bool:
        def has_visible(rows: Iterator[Listed]) -> bool:
            return any(self._sees(row.path) for row in rows)

        return await self._finder.listings.listed(self._listing(pattern, Kind.SERIES, 1), has_visible)

    def _listing(self, pattern: str, kind: Kind, needed_count: int) -> Listing:
        """Build a listing that the data groups may cut short, unless some of its rows may be hidden from the user."""
        return Listing(pattern, False, kind, limit=needed_count if self._sees_all else None)

    def _databases(self) -> list[str]:
        return list(filter(self._sees, self._node.cluster.ready_state().databases))

    # -- suggestions ---------------------------------------------------------------------------------------------------

    async def _describe(self, unmatched: Unmatched) -> str:
        first = unmatched.patterns[0]
        if unmatched.is_alias:
            return f"{self._text(first)} matches no series. Only ORDER BY accepts an alias, so repeat its expression"
        if await self._awaits_results(first):
            return f"{self._text(first)} matches no series yet: its continuous query has stored no result so far"
        for pattern in unmatched.patterns[:MOST_UNMATCHED]:
            if advice := await self.advice(pattern):
                return f"{self._text(pattern)} matches no series{advice}"
        return f"{self._text(first)} matches no series; SHOW TIMESERIES lists those that exist"

    async def _awaits_results(self, pattern: str) -> bool:
        """Tell whether a continuous query writes to the series of a pattern, and has created none of its targets."""
        queries = self._node.cluster.ready_state().continuous_queries.queries if self._sees(pattern) else ()
        targets = [target for query in queries for target in query.writes if overlap([target], [pattern])]
        return bool(targets) and await self._example(targets[0]) == ""

    async def _example(self, pattern: str) -> str | None:
        return await self._probe.first(self._listing(pattern, Kind.SERIES, 1), self._sees)

    async def _nearest(self, pattern: str) -> str | None:
        """Return the pattern with the most similar existing name at each level, or None if that matches no series."""
        found, *nodes = nodes_of(pattern)
        for node in nodes:
            if not is_wildcard(node) and node not in (children := await self._names_below(found)):
                names = {child.lower(): child for child in children}
                if not (close := get_close_matches(node.lower(), names, 1)):
                    return None
                found += f".{names[close[0]]}"
            else:
                found += f".{node}"
        return found if await self._example(found) else None

    async def _names_below(self, parent: str) -> set[str]:
        """Return the names at the level below a pattern that the user may see."""
        children = Pattern.of_statement(f"{parent}.{WILDCARD}")
        # A listing knows nothing of the levels above its database.
        levels = (own[:end] for own in map(nodes_of, self._databases()) for end in range(2, len(own) + 1))
        listing = self._listing(children.path, Kind.INTERNAL, _MOST_COMPARED_NAMES)
        listed = map(nodes_of, await self._probe.paths(listing, self._sees, _MOST_COMPARED_NAMES) or ())
        return {nodes[-1] for nodes in (*levels, *listed) if children.matches_nodes(nodes)}
