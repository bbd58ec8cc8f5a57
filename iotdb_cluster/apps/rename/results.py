"""Finds out where continuous queries keep the results of renamed series, and where they will keep them afterwards.

Each query is bound twice, with the code that its runs use: once as if the series had only their old paths, and once as
if they had only their new ones. A result column that differs only by these paths gives a pair of result series. Such
pairs are renamed series themselves, so the next tier of queries is treated in the same way.
"""

from collections import Counter
from collections.abc import Hashable, Iterator, Sequence
from dataclasses import replace

from iotdb_cluster.apps.rename.calls import RenameCalls, Schemas
from iotdb_cluster.apps.rename.path_moves import PathMove
from iotdb_cluster.apps.rename.stages import SeriesPair, renamed
from iotdb_cluster.cluster.controllers.retention.pending_windows import statement_of
from iotdb_cluster.cluster.metagroup.derived.continuous_query import ContinuousQuery
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.plan.binder import Binder, StatementCache
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.server.requests.continuous.parts import RULES, Part, SourceParts, patterns_of
from iotdb_cluster.server.requests.into.targets import Copy, columns_of
from iotdb_cluster.sql.expressions import Call, parts_of
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.sql.tree import TimeGroups
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.paths import WILDCARD, series_path, split_series
from iotdb_cluster.types.patterns import BELOW, overlap
from iotdb_cluster.types.schema import SOURCE


class QueryResults:
    """The effects of a rename on continuous queries. `raw` are the pairs of the renamed series."""

    def __init__(self, calls: RenameCalls, state: MetaState, raw: Sequence[SeriesPair]) -> None:
        self._calls = calls
        self._state = state
        self._pairs = {pair.old_path: pair for pair in raw}
        self.tiers: list[tuple[str, list[SeriesPair]]] = []
        """The name of each query with the pairs of its results. A query comes after those whose results it reads."""
        self.readers: list[str] = []
        """The queries that read the renamed series or their results."""
        self.shared: dict[str, set[str]] = {}
        """The queries whose results for both paths share a series, each with the old series that it reads."""
        self.refusals: list[str] = []
        queries = state.continuous_queries
        for query in sorted(queries.queries, key=lambda query: len(queries.upstream_of(query))):
            self._follow(query)

    def writers_of(self, move: PathMove) -> list[str]:
        """Return the queries that now write a series that moves."""
        return [
            query.name
            for query in self._state.continuous_queries.queries
            if overlap(query.writes, [move.old, move.old + BELOW])
            and any(move.root_of(copy.path) for copy in self._columns(query, self._calls.matching(query.reads)))
        ]

    def _follow(self, query: ContinuousQuery) -> None:
        pairs = self._pairs
        if not _may_read(query, {pair.old_device for pair in pairs.values()}):
            return
        before = self._columns(query, self._series_for(query, is_after=False))
        if not (before := [copy for copy in before if not pairs.keys().isdisjoint(copy.reads)]):
            return
        self.readers.append(query.name)
        after = self._columns_after(query)
        targets = Counter(copy.path for copy in after)
        moves: dict[str, Copy] = {}
        for copy, successor in self._with_successors(before, after):
            moved = [path for path in copy.reads if path in pairs]
            existing = [path for path in moved if pairs[path].old is not None]
            if successor is None:
                if existing:
                    self._refuse_stop(query, pairs[existing[0]])
            elif copy.path == successor.path:
                self.shared.setdefault(query.name, set()).update(moved)
            elif copy.path not in targets and targets[successor.path] == 1:
                moves[copy.path] = successor
            elif existing:
                self._refuse_shared(query.name, successor)
        if results := list(self._pairs_of(query.name, moves)):
            self.tiers.append((query.name, results))
            pairs |= {pair.old_path: pair for pair in results}

    def _columns_after(self, query: ContinuousQuery) -> list[Copy]:
        """Return the columns after the rename, of this query first, and then of others that compute the same."""
        devices = {pair.new_device for pair in self._pairs.values()}
        similar = [
            other
            for other in self._state.continuous_queries.queries
            if other is not query and _may_read(other, devices) and self._kind_of(other) == self._kind_of(query)
        ]
        return [
            copy for each in (query, *similar) for copy in self._columns(each, self._series_for(each, is_after=True))
        ]

    def _with_successors(self, before: Sequence[Copy], after: Sequence[Copy]) -> Iterator[tuple[Copy, Copy | None]]:
        """Yield each column with the one that reads its series under their new paths, or with None."""
        new_paths = {path: pair.new_path for path, pair in self._pairs.items()}
        by_selected: dict[str, list[Copy]] = {}
        for copy in after:
            for path in copy.selected:
                by_selected.setdefault(path, []).append(copy)
        # Columns of the same series, such as their minimum and their maximum, keep their order.
        earlier = Counter[tuple[str, ...]]()
        for copy in before:
            needed = {new_paths[path] for path in copy.reads if path in new_paths}
            selected = renamed(copy.selected, new_paths)
            anchor = next((path for path in selected if path in needed), selected[0])
            candidates = [other for other in by_selected.get(anchor, ()) if needed.issubset(other.reads)]
            candidates = [other for other in candidates if {*other.selected} == {*selected}] or candidates
            yield copy, next(iter(candidates[earlier[copy.selected] :]), None)
            earlier[copy.selected] += 1

    def _pairs_of(self, query: str, moves: dict[str, Copy]) -> Iterator[SeriesPair]:
        """Yield the pairs of result series. `moves` has the new column for each old result series."""
        paths = [*moves, *(copy.path for copy in moves.values())]
        existing = self._calls.series_of(split_series(path)[0] for path in paths)
        for old_path, copy in moves.items():
            old, new = existing.get(old_path), existing.get(copy.path)
            old_source, new_source = (dict(each.props).get(SOURCE) if each else None for each in (old, new))
            if (old is None and new is None) or (old_source is not None and old_source not in self._pairs):
                continue
            if old is not None and new_source is not None and new_source not in copy.selected:
                self._refuse_shared(query, copy)
            yield SeriesPair(old_path, copy.path, old, new).with_source(copy.selected[0])

    def _series_for(self, query: ContinuousQuery, *, is_after: bool) -> Schemas:
        """Return the series that are needed to bind a query, as they are before or after the rename."""
        pairs = self._pairs.values()
        select = statement_of(query, self._state.precision).query
        is_divided = SourceParts(select, dict.fromkeys(patterns_of(select), ())).is_divided
        if is_divided and (select.by_device or (select.where is None and select.having is None)):
            # The other devices, of which there may be very many, do not affect these columns.
            existing = self._calls.series_of(pair.new_device if is_after else pair.old_device for pair in pairs)
        else:
            existing = self._calls.matching(patterns_of(select))
        both = {path for pair in pairs for path in (pair.old_path, pair.new_path)}
        moved = [pair.after if is_after else pair.before for pair in pairs]
        return {schema.path: schema for schema in (*(existing[path] for path in existing.keys() - both), *moved)}

    def _columns(self, query: ContinuousQuery, schemas: Schemas) -> list[Copy]:
        """Return the result columns that a query has if exactly these series exist."""
        statement = statement_of(query, self._state.precision)
        select, schedule = statement.query, statement.schedule
        if isinstance(select.grouping, TimeGroups):
            select = replace(
                select, grouping=replace(select.grouping, start=schedule.start_of(0), end=schedule.end_of(0))
            )
        known = [KnownSeries(schemas[path], META_GROUP) for path in sorted(schemas)]
        matchers = {pattern: RULES.matcher(pattern) for pattern in patterns_of(select)}
        parts = SourceParts(
            select,
            {
                pattern: [one for one in known if matches(one.named_as(pattern))]
                for pattern, matches in matchers.items()
            },
        )

        def columns_in(part: Part) -> list[Copy]:
            narrowed, catalog = parts.query_of(part)
            try:
                columns = columns_of(Binder(narrowed, RULES, StatementCache()).bind(catalog))
            except ExpressionRefused:
                # A run leaves out the series at fault, so these have no results.
                return [copy for source in part for copy in columns_in([source])] if len(part) > 1 else []
            own = {series.path for source in part for series in source}
            return [copy for copy in columns if not parts.is_divided or copy.selected[0] in own]

        return [copy for part in parts.parts() for copy in columns_in(part)]

    def _kind_of(self, query: ContinuousQuery) -> Hashable:
        """Return a value that is equal for queries with the same functions and windows, whatever their paths."""
        statement = statement_of(query, self._state.precision)
        schedule, items = statement.schedule, statement.query.items
        calls = [[part.name for part in parts_of(item.expression) if isinstance(part, Call)] for item in items]
        window = schedule.window_at(0)
        return tuple(map(tuple, calls)), schedule.start_of(window), schedule.end_of(window)

    def _refuse_stop(self, query: ContinuousQuery, pair: SeriesPair) -> None:
        refusal = f"the continuous query {query.name} reads "
        if not any(each.startswith(refusal) for each in self.refusals):
            old, new = current_path_text(pair.old_path), current_path_text(pair.new_path)
            self.refusals.append(
                f"{refusal}{old}, but would not read {new}. First add a query with the same functions and windows "
                "for the new path. Or drop this one, rename its results if their names depend on the path, and create "
                "it again with the new path"
            )

    def _refuse_shared(self, query: str, copy: Copy) -> None:
        refusal = f"the continuous query {query} would mix up results: those of "
        if not any(each.startswith(refusal) for each in self.refusals):
            self.refusals.append(
                f"{refusal}{current_path_text(copy.selected[0])} would go to {current_path_text(copy.path)}, which has "
                "those of another series. Choose another name, or first give the query other targets"
            )


def _may_read(query: ContinuousQuery, devices: set[str]) -> bool:
    return overlap(query.reads, sorted(series_path(device, WILDCARD) for device in devices))
