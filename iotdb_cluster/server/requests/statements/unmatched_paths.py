"""Judges the names and paths of a SELECT or DELETE that match no series, and suggests what was meant.

In the current dialect, such a path is valid. A device may lack a field or may not have written yet, so the path gives
nulls or no rows, or deletes nothing, and only gets a warning. It is a doubt (see `query/doubts.py`) in two cases:

- Series lie below it, as in `DELETE FROM root.plant.press`, which meant all of them in the 2020 dialect.
- It ends in a name that no device of its database has, as in `WHERE temprature > 20`, although the database has series.

Series that the user may not see count as missing, so that no message reveals them.
"""

from collections.abc import Iterator, Sequence
from difflib import get_close_matches

from iotdb_cluster.errors import StatusCode
from iotdb_cluster.server.query.doubts import DoubtfulStatement
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.plan.unmatched import MOST_UNMATCHED
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.query.selection import Unmatched
from iotdb_cluster.server.requests.permissions import READ_TIMESERIES, Permissions
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.server.requests.statements.schema_probe import SchemaProbe
from iotdb_cluster.storage.timeseries.schema.listing import Kind, Listed, Listing
from iotdb_cluster.types.paths import WILDCARD, nodes_of, series_path, split_series
from iotdb_cluster.types.patterns import ANY_NODES, BELOW, Pattern, is_wildcard, overlap

_MOST_COMPARED_NAMES = 10_000
_ALL_LEVELS = "which includes all levels below"
_LISTING = "SHOW TIMESERIES lists those that exist"


class UnknownName(DoubtfulStatement):
    """The refusal of a name that no device has. Its own code lets a program wait for the first point of a new field."""

    code = StatusCode.PATH_NOT_EXIST_ERROR


class UnmatchedPaths:
    """Looks up the paths without a match of one statement. A statement whose paths all match costs no lookup.

    Unless the statement `is_query`, no message proposes the series of a device that its path does not lead to.
    """

    def __init__(self, node: NodeParts, session: Session, finder: CatalogReader, *, is_query: bool = False) -> None:
        self._node = node
        self._session = session
        self._text = session.rules.pattern_text
        self._finder = finder
        self._deletes = not is_query
        self._probe = SchemaProbe(node, session)
        self._permissions = Permissions(node, session)
        sees = self._permissions.visible()
        self._sees_all = sees is None
        self._sees = sees or (lambda path: True)

    async def check(self, unmatched: Sequence[Unmatched]) -> list[str]:
        """Raise `DoubtfulStatement` if a path is doubtful, and otherwise return a warning for each path.

        The 2020 dialect has refusals of its own, so what it has let pass only gets a warning.
        """
        doubts: list[str] = []
        warnings: list[str] = []
        refusal = DoubtfulStatement
        for each in unmatched[:MOST_UNMATCHED]:
            if listed := await self._listed(each.patterns):
                warnings += self._unreadable(listed)
            elif self._session.rules.needs_match:
                warnings.append(await self._warning(each))
            elif doubt := await self._doubt(each):
                doubts.append(doubt)
            elif each.is_series_name and (doubt := await self._typing_error(each)):
                doubts.append(doubt)
                refusal = UnknownName
            else:
                warnings.append(await self._warning(each))
        if doubts:
            raise refusal("\n".join(doubts))
        return warnings

    async def advice(self, pattern: str) -> str:
        """Return the end of a message that suggests a pattern with matches for a query, or "" if there is none."""
        return await self._series_below(pattern) or await self._name_below(pattern) or await self._similar(pattern)

    async def refusal_of_change(self, patterns: Sequence[str]) -> str:
        """Return the message for a change whose patterns match no series although some lie below them, or else "".

        It is always "" for IoTDB's own client libraries, which get IoTDB's message.
        """
        for pattern in patterns[:MOST_UNMATCHED] if self._session.kind.refuses_doubtful_queries else ():
            if advice := await self._series_below(pattern):
                return f"{self._text(pattern)} matches no series{advice}"
        return ""

    async def _listed(self, patterns: Sequence[str]) -> list[str]:
        """Return the series that the user may see among those that patterns match, also by an alias."""
        catalog = await self._finder.matching(patterns, self._session.rules)
        return [series.path for found in catalog.values() for series in found if self._sees(series.path)]

    def _unreadable(self, paths: Sequence[str]) -> list[str]:
        if any(self._permissions.has(READ_TIMESERIES, path) for path in paths):
            return []
        return [f"the result has no values of {self._session.rules.path_text(paths[0])}, because you may not read it"]

    # -- verdicts ------------------------------------------------------------------------------------------------------

    async def _doubt(self, unmatched: Unmatched) -> str:
        """Return the message for the alias of a column, or for a path with series below it, and otherwise ""."""
        if unmatched.is_alias:
            first = self._text(unmatched.patterns[0])
            return f"{first} matches no series. Only ORDER BY accepts an alias, so repeat its expression"
        for pattern in unmatched.patterns[:MOST_UNMATCHED]:
            advice = await self._series_below(pattern)
            if not advice and not await self._is_device(split_series(pattern)[0]):
                advice = await self._name_below(pattern)
            if advice:
                return f"{self._text(pattern)} matches no series{advice}"
        return ""

    async def _typing_error(self, unmatched: Unmatched) -> str:
        """Return the message for a name that no device has in databases that have other series, and otherwise ""."""
        first = unmatched.patterns[0]
        name = split_series(first)[1]
        databases = [path for path in self._databases() if overlap(unmatched.patterns, [path + BELOW])]
        places = [series_path(parent, name) for path in databases for parent in (path, path + BELOW)]
        if await self._has_series(places) or not await self._has_series([path + BELOW for path in databases]):
            return ""
        # Only this lookup finds aliases. It comes last, because it would return the series of every device.
        if await self._listed(places) or await self._awaits_results(first):
            return ""
        problem = f"matches no series, and no device of the database has the name {self._session.rules.path_text(name)}"
        for pattern in unmatched.patterns[:MOST_UNMATCHED]:
            if advice := await self._similar(pattern):
                return f"{self._text(pattern)} {problem}{advice}"
        return f"{self._text(first)} {problem}; {_LISTING}"

    async def _warning(self, unmatched: Unmatched) -> str:
        first = unmatched.patterns[0]
        if await self._awaits_results(first):
            return f"{self._text(first)} matches no series yet: its continuous query has stored no result so far"
        for pattern in () if self._deletes else unmatched.patterns[:MOST_UNMATCHED]:
            if advice := await self.advice(pattern):
                return f"{self._text(pattern)} matches no series{advice}"
        return f"{self._text(first)} matches no series; {_LISTING}"

    async def _is_device(self, path: str) -> bool:
        return not any(map(is_wildcard, nodes_of(path))) and await self._has_series([series_path(path, WILDCARD)])

    async def _has_series(self, patterns: Sequence[str]) -> bool:
        def has_visible(rows: Iterator[Listed]) -> bool:
            return any(self._sees(row.path) for row in rows)

        for pattern in patterns:
            if await self._finder.listings.listed(self._listing(pattern, Kind.SERIES, 1), has_visible):
                return True
        return False

    def _listing(self, pattern: str, kind: Kind, needed_count: int) -> Listing:
        """Build a listing that the data groups may cut short, unless some of its rows may be hidden from the user."""
        return Listing(pattern, False, kind, limit=needed_count if self._sees_all else None)

    def _databases(self) -> list[str]:
        return list(filter(self._sees, self._node.cluster.ready_state().databases))

    # -- suggestions ---------------------------------------------------------------------------------------------------

    async def _series_below(self, pattern: str) -> str:
        """Suggest all levels below a pattern, if there are series."""
        parent, name = split_series(pattern)
        if name == ANY_NODES or not await self._has_series([pattern + BELOW]):
            return ""
        wider = (parent if name == WILDCARD else pattern) + BELOW
        example = await self._example(pattern + BELOW)
        such = f" such as {self._session.rules.path_text(example)}" if example else ""
        return f", although series{such} lie below it; try {self._text(wider)}, {_ALL_LEVELS}"

    async def _name_below(self, pattern: str) -> str:
        """Suggest the last name of a pattern at all deeper levels, if there are such series."""
        parent, name = split_series(pattern)
        deeper = f"{parent.removesuffix('.*')}{BELOW}.{name}"
        if parent and ANY_NODES not in nodes_of(pattern) and await self._has_series([deeper]):
            return f"; try {self._text(deeper)}, {_ALL_LEVELS}"
        return ""

    async def _similar(self, pattern: str) -> str:
        """Suggest the most similar pattern that has matches."""
        nearest = await self._nearest(pattern)
        if nearest is None or nearest == pattern:
            return ""
        is_other_device = split_series(nearest)[0] != split_series(pattern)[0]
        return "" if self._deletes and is_other_device else f"; try {self._text(nearest)}"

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
