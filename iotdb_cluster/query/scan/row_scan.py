"""Reads the rows of a selection, from this node and others. Conditions are tested where the points are, if possible."""

from collections.abc import Iterable, Iterator, Sequence

from iotdb_cluster.query.context import QueryContext
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.query.operators.merge import BATCH_ROWS, MergeByTime, RowSource
from iotdb_cluster.query.operators.streams import Project, RowStream
from iotdb_cluster.query.predicates import (
    PointFilters,
    Predicate,
    is_fully_pushed,
    necessary,
    tested_positions,
    with_positions,
)
from iotdb_cluster.query.scan.sources import Sources
from iotdb_cluster.query.selection import KnownSeries, Selection
from iotdb_cluster.types.identity import GroupId

SERIES_OF_A_CALL = 16
"""The most series in a call, if they can be read independently. Several calls use several cores of the other node."""


class RowScan:
    """Opens the series of selections and joins their rows by time."""

    def __init__(self, node: NodeParts, context: QueryContext, sources: Sources) -> None:
        self._node = node
        self._context = context
        self._sources = sources

    def rows(self, selection: Selection, wanted: Sequence[int], limit: int | None = None) -> RowStream:
        """The rows at which the selection's condition holds, with the series at the `wanted` positions as columns.

        Each row has a value in at least one of them. `limit` says how many rows the caller needs. It only saves work:
        the stream may return more.
        """
        series, condition = _needed_series(selection, wanted)
        local = [position for position, one in enumerate(series) if self._sources.is_local(one)]
        remote: dict[GroupId, list[int]] = {}
        for position, one in enumerate(series):
            if not self._sources.is_local(one):
                remote.setdefault(one.group, []).append(position)
        residual = residual_condition(series, condition)
        if not local and len(remote) == 1 and (residual is not None or len(series) <= SERIES_OF_A_CALL):
            # One other group has all series, so it can test the whole condition.
            return self._merge(
                [self._sources.open_remote(series, wanted=len(wanted), condition=condition, limit=limit)]
            )
        # With a residual condition, any number of rows may be needed to find `limit` matches.
        limit = limit if residual is None else None
        filters = PointFilters(condition)
        sources: list[RowSource] = [self._sources.open_local(series[at], filters.of(at)) for at in local]
        order = list(local)
        for positions in _divide_into_calls(remote.values()):
            order += positions
            part = _part_of(condition, positions)
            asked = [series[at] for at in positions]
            sources.append(self._sources.open_remote(asked, wanted=len(asked), condition=part, limit=limit))
        stream = self._merge(sources, limit)
        places = {position: place for place, position in enumerate(order)}
        columns = [places[position] for position in range(len(wanted))]
        if residual is None and columns == list(range(len(order))):
            return stream
        return Project(stream, None if residual is None else with_positions(residual, places), columns)

    def _merge(self, sources: Sequence[RowSource], limit: int | None = None) -> MergeByTime:
        batch_rows = BATCH_ROWS if limit is None else min(BATCH_ROWS, limit)
        return MergeByTime(sources, self._context, batch_rows=batch_rows)


def residual_condition(series: Sequence[KnownSeries], condition: Predicate | None) -> Predicate | None:
    """The part of the condition to test after the points were joined into rows.

    It is None if the filter of each series has already tested everything. Otherwise it is the whole condition.
    """
    if condition is None:
        return None
    tested = tested_positions(condition)
    if (not tested or len(series) == 1) and is_fully_pushed(condition, 0):
        return None
    return condition


def _needed_series(selection: Selection, wanted: Sequence[int]) -> tuple[list[KnownSeries], Predicate | None]:
    """The wanted series, followed by series that only the condition needs, and the condition for this new order."""
    condition = selection.condition
    tested = set() if condition is None else tested_positions(condition)
    needed = [*wanted, *sorted(tested.difference(wanted))]
    places = {position: place for place, position in enumerate(needed)}
    series = [selection.series[position] for position in needed]
    return series, None if condition is None else with_positions(condition, places)


def _divide_into_calls(groups: Iterable[list[int]]) -> Iterator[list[int]]:
    """Divide the positions of each group into calls."""
    for positions in groups:
        for begin in range(0, len(positions), SERIES_OF_A_CALL):
            yield positions[begin : begin + SERIES_OF_A_CALL]


def _part_of(condition: Predicate | None, positions: Sequence[int]) -> Predicate | None:
    """The part of the condition that needs no other series than these, numbered by their order in `positions`."""
    part = None if condition is None else necessary(condition, positions)
    return None if part is None else with_positions(part, {position: place for place, position in enumerate(positions)})
