"""Warns if a statement names a database or a measurement, and leaves out its other parts (`types/path_parts.py`)."""

from collections.abc import Callable, Iterator
from functools import cached_property

from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.server.requests.statements.schema_probe import SchemaProbe
from iotdb_cluster.server.requests.statements.update_context import UpdateContext
from iotdb_cluster.sql import account_statements as account_sql
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.storage.timeseries.schema.listing import Kind, Listing
from iotdb_cluster.types.path_parts import (
    PATTERNS_MAX,
    Part,
    databases_to_list,
    left_out_text,
    other_parts,
)
from iotdb_cluster.types.paths import WILDCARD, series_path
from iotdb_cluster.types.patterns import BELOW, Pattern

_CHILDREN_MAX = 1_000_000


class LeftOutParts:
    """Looks up the parts that one statement leaves out. That costs nothing for paths that are not of line protocol."""

    def __init__(self, update: UpdateContext) -> None:
        self._update = update

    async def warn(self, statement: sql.Statement) -> None:
        """Add a warning for each path of a statement that leaves out parts which the user may list."""
        if not (named := dict(self._patterns_of(statement))):
            return
        for pattern, matches_below in list(named.items())[:PATTERNS_MAX]:
            parts = [
                part
                for part in await self._parts_of(pattern, matches_below=matches_below)
                if part.of(pattern) not in named and await self._is_left_out(part, pattern, named)
            ]
            if parts:
                self._update.warn(left_out_text(pattern, parts, self._update.session.rules.pattern_text))

    def _patterns_of(self, statement: sql.Statement) -> Iterator[tuple[str, bool]]:
        """Yield the patterns of a statement, each with whether it also means the paths below a match."""
        match statement:
            case (
                sql.DeleteData(patterns) | sql.DeleteByValue(sql.DeleteData(patterns)) | sql.DeleteTimeseries(patterns)
            ):
                yield from ((pattern, self._update.session.rules.matches_below) for pattern in patterns)
            case sql.DropDatabases(patterns):
                yield from ((pattern, True) for pattern in patterns)
            case sql.SetTtl(path):
                yield path, path in self._state.databases
            case account_sql.GrantPrivileges(path=path):
                yield path, not path.endswith(BELOW)
            case sql.StatementSequence(statements):
                for each in statements:
                    yield from self._patterns_of(each)

    @cached_property
    def _state(self) -> MetaState:
        return self._update.node.cluster.ready_state()

    @cached_property
    def _probe(self) -> SchemaProbe:
        return SchemaProbe(self._update.node, self._update.session)

    @cached_property
    def _sees(self) -> Callable[[str], bool]:
        return self._update.permissions.visible() or (lambda path: True)

    async def _parts_of(self, pattern: str, *, matches_below: bool) -> list[Part]:
        paths = list(self._state.databases)
        for database in databases_to_list(pattern, paths, self._state.tag_keys.below, matches_below=matches_below):
            children = Listing(series_path(database, WILDCARD), False, Kind.INTERNAL)
            paths += await self._probe.paths(children, None, _CHILDREN_MAX) or ()
        return other_parts(pattern, paths, matches_below=matches_below)

    async def _is_left_out(self, part: Part, pattern: str, named: dict[str, bool]) -> bool:
        """Tell whether the user may list something of a part that none of the statement's patterns has `named`."""
        path = part.of(pattern)
        if part.is_database(pattern, self._state.databases):
            return self._sees(path.removesuffix(BELOW)) and not _is_named(path, named)
        listing = Listing(path, named[pattern], Kind.SERIES)
        example = await self._probe.first(listing, lambda each: self._sees(each) and part.includes(each, pattern))
        return example is not None and example != "" and not _is_named(example, named)


def _is_named(path: str, named: dict[str, bool]) -> bool:
    return any(Pattern.of_statement(pattern, matches_below=below).matches(path) for pattern, below in named.items())
