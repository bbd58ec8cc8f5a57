"""Finds out where continuous queries keep the results of renamed series, and where they will keep them afterwards.

A node lists the result columns of each query twice: once as if the series had only their old paths, and once as if they
had only their new ones. A result column that differs only by these paths gives a pair of result series. Such pairs are
renamed series themselves, so the next tier of queries is treated in the same way.
"""

from collections import Counter
from collections.abc import Hashable, Iterator, Sequence
from itertools import groupby

from iotdb_cluster.apps.rename.calls import RenameCalls, Schemas
from iotdb_cluster.apps.rename.path_moves import PathMove
from iotdb_cluster.apps.rename.stages import SeriesPair, renamed
from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery
from iotdb_cluster.cluster.metagroup.query_statements import statement_of
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.protocol.payloads.renames import RenameAction, RenameRequest, RenameResponse, ResultColumn
from iotdb_cluster.protocol.payloads.schemas import encode_schemas
from iotdb_cluster.sql.expressions import Call, parts_of
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.types.paths import WILDCARD, series_path, split_series
from iotdb_cluster.types.patterns import BELOW, overlap
from iotdb_cluster.types.schema import SOURCE, TimeseriesSchema

_SERIES_AT_ONCE = 10_000
"""About the most series for which one request asks, if the query keeps its devices apart."""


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
            and any(move.root_of(column.path) for column in self._columns(query, self._calls.matching(query.reads)))
        ]

    def _follow(self, query: ContinuousQuery) -> None:
        pairs = self._pairs
        if not _may_read(query, {pair.old_device for pair in pairs.values()}):
            return
        before = self._columns(query, self._series_for(query, is_after=False))
        if not (before := [column for column in before if not pairs.keys().isdisjoint(column.reads)]):
            return
        self.readers.append(query.name)
        after = self._columns_after(query)
        targets = Counter(column.path for column in after)
        moves: dict[str, ResultColumn] = {}
        for column, successor in self._with_successors(before, after):
            moved = [path for path in column.reads if path in pairs]
            existing = [path for path in moved if pairs[path].old is not None]
            if successor is None:
                if existing:
                    self._refuse_stop(query, pairs[existing[0]])
            elif column.path == successor.path:
                self.shared.setdefault(query.name, set()).update(moved)
            elif column.path not in targets and targets[successor.path] == 1:
                moves[column.path] = successor
            elif existing:
                self._refuse_shared(query.name, successor)
        if results := list(self._pairs_of(query.name, moves)):
            self.tiers.append((query.name, results))
            pairs |= {pair.old_path: pair for pair in results}

    def _columns_after(self, query: ContinuousQuery) -> list[ResultColumn]:
        """Return the columns after the rename, of this query first, and then of others that compute the same."""
        devices = {pair.new_device for pair in self._pairs.values()}
        similar = [
            other
            for other in self._state.continuous_queries.queries
            if other is not query and _may_read(other, devices) and self._kind_of(other) == self._kind_of(query)
        ]
        return [
            column
            for each in (query, *similar)
            for column in self._columns(each, self._series_for(each, is_after=True))
        ]

    def _with_successors(
        self, before: Sequence[ResultColumn], after: Sequence[ResultColumn]
    ) -> Iterator[tuple[ResultColumn, ResultColumn | None]]:
        """Yield each column with the one that reads its series under their new paths, or with None."""
        new_paths = {path: pair.new_path for path, pair in self._pairs.items()}
        by_selected: dict[str, list[ResultColumn]] = {}
        for column in after:
            for path in column.selected:
                by_selected.setdefault(path, []).append(column)
        # Columns of the same series, such as their minimum and their maximum, keep their order.
        earlier = Counter[tuple[str, ...]]()
        for column in before:
            needed = {new_paths[path] for path in column.reads if path in new_paths}
            selected = renamed(column.selected, new_paths)
            anchor = next((path for path in selected if path in needed), selected[0])
            candidates = [other for other in by_selected.get(anchor, ()) if needed.issubset(other.reads)]
            candidates = [other for other in candidates if {*other.selected} == {*selected}] or candidates
            yield column, next(iter(candidates[earlier[column.selected] :]), None)
            earlier[column.selected] += 1

    def _pairs_of(self, query: str, moves: dict[str, ResultColumn]) -> Iterator[SeriesPair]:
        """Yield the pairs of result series. `moves` has the new column for each old result series."""
        paths = [*moves, *(column.path for column in moves.values())]
        existing = self._calls.series_of(split_series(path)[0] for path in paths)
        for old_path, column in moves.items():
            old, new = existing.get(old_path), existing.get(column.path)
            old_source, new_source = (dict(each.props).get(SOURCE) if each else None for each in (old, new))
            if (old is None and new is None) or (old_source is not None and old_source not in self._pairs):
                continue
            if old is not None and new_source is not None and new_source not in column.selected:
                self._refuse_shared(query, column)
            yield SeriesPair(old_path, column.path, old, new).with_source(column.selected[0])

    def _series_for(self, query: ContinuousQuery, *, is_after: bool) -> Schemas:
        """Return the series that are needed to bind a query, as they are before or after the rename."""
        pairs = self._pairs.values()
        if self._keeps_devices_apart(query):
            # The other devices, of which there may be very many, do not affect these columns.
            existing = self._calls.series_of(pair.new_device if is_after else pair.old_device for pair in pairs)
        else:
            existing = self._calls.matching(query.reads)
        both = {path for pair in pairs for path in (pair.old_path, pair.new_path)}
        moved = [pair.after if is_after else pair.before for pair in pairs]
        return {schema.path: schema for schema in (*(existing[path] for path in existing.keys() - both), *moved)}

    def _columns(self, query: ContinuousQuery, schemas: Schemas) -> list[ResultColumn]:
        """Return the result columns that a query has if exactly these series exist."""
        batches: list[list[TimeseriesSchema]] = [[]]
        is_divisible = len(schemas) > _SERIES_AT_ONCE and self._keeps_devices_apart(query)
        for _, paths in groupby(sorted(schemas, key=split_series), lambda path: split_series(path)[0]):
            if is_divisible and len(batches[-1]) >= _SERIES_AT_ONCE:
                batches.append([])
            batches[-1] += map(schemas.__getitem__, paths)
        return [column for batch in batches for column in self._bind(query, batch).columns]

    def _keeps_devices_apart(self, query: ContinuousQuery) -> bool:
        return self._bind(query, []).keeps_devices_apart

    def _bind(self, query: ContinuousQuery, schemas: Sequence[TimeseriesSchema]) -> RenameResponse:
        action = RenameAction.LIST_RESULT_COLUMNS
        return self._calls.step(RenameRequest(action, query=query.name, schemas=encode_schemas(schemas)))

    def _kind_of(self, query: ContinuousQuery) -> Hashable:
        """Return a value that is equal for queries with the same functions and windows, whatever their paths."""
        statement = statement_of(query, self._state.precision)
        schedule, items = statement.schedule, statement.query.items
        calls = [[part.name for part in parts_of(item.expression) if isinstance(part, Call)] for item in items]
        window = schedule.window_at(0)
        return (
            tuple(map(tuple, calls)),
            schedule.start_of(window),
            schedule.end_of(window),
            schedule.local_clock is None,
        )

    def _refuse_stop(self, query: ContinuousQuery, pair: SeriesPair) -> None:
        refusal = f"the continuous query {query.name} reads "
        if not any(each.startswith(refusal) for each in self.refusals):
            old, new = current_path_text(pair.old_path), current_path_text(pair.new_path)
            self.refusals.append(
                f"{refusal}{old}, but would not read {new}. First add a query with the same functions and windows "
                "for the new path. Or drop this one, rename its results if their names depend on the path, and create "
                "it again with the new path"
            )

    def _refuse_shared(self, query: str, column: ResultColumn) -> None:
        refusal = f"the continuous query {query} would mix up results: those of "
        if not any(each.startswith(refusal) for each in self.refusals):
            self.refusals.append(
                f"{refusal}{current_path_text(column.selected[0])} would go to {current_path_text(column.path)}, "
                "which has those of another series. Choose another name, or first give the query other targets"
            )


def _may_read(query: ContinuousQuery, devices: set[str]) -> bool:
    return overlap(query.reads, sorted(series_path(device, WILDCARD) for device in devices))
