"""Reads the rows of series, from this node and others. Conditions are tested where the points are, if possible."""

from collections.abc import Mapping, Sequence

from iotdb_cluster.server.query.operators.merge import MergeByTime
from iotdb_cluster.server.query.operators.reader_memory import ReaderMemory
from iotdb_cluster.server.query.operators.streams import RowStream, project
from iotdb_cluster.server.query.predicates import (
    AllOf,
    AnyOf,
    PointFilters,
    Predicate,
    ValueTest,
    tested_positions,
    with_positions,
)
from iotdb_cluster.server.query.scan.sources import LocalRows, RemoteRows, Sources, batch_rows
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.storage.timeseries.read.series_reader import SeriesReader
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.spans import Span, intersection, union

SERIES_OF_A_CALL = 16
"""The number of series in one call to another node, if the series can be read independently.

Several calls use several cores of the other node.
"""

CALLS_OF_A_GROUP = 16
"""The maximum number of calls to one data group.

With more series, the calls get larger, because each takes a thread and an open reader on the other node.
"""


def scan_rows(
    sources: Sources,
    known: Sequence[KnownSeries],
    condition: Predicate | None,
    wanted: Sequence[int],
    limit: int | None = None,
    *,
    stream_count: int = 1,
) -> RowStream:
    """Return a stream of the rows that meet a condition on the `known` series.

    The columns are the series at the `wanted` positions, and each row has a value in at least one of them. `limit` says
    how many rows the caller needs. It only saves work: the stream may return more. The caller keeps `stream_count` such
    streams open at the same time.
    """
    needed = [*wanted, *sorted(tested_positions(condition).difference(wanted))]
    series, condition = [known[at] for at in needed], with_positions(condition, needed)
    order: list[int] = []
    remote: dict[GroupId, list[int]] = {}
    numbered = list(enumerate(series))
    if len(series) > SERIES_OF_A_CALL:
        # Files are sorted by path. In that order, the series of a row group find it in the cache.
        numbered.sort(key=lambda each: each[1].path)
    for position, one in numbered:
        (order if sources.is_local(one.group) else remote.setdefault(one.group, [])).append(position)
    filters = PointFilters(condition)
    is_tested = filters.are_enough(len(series))
    memory = ReaderMemory(sources.context, len(series) * stream_count * sources.stream_count)
    if not order and len(remote) == 1 and (not is_tested or len(series) <= SERIES_OF_A_CALL):
        # One other group has all series, so it can test the whole condition.
        return MergeByTime([RemoteRows(sources, series, len(wanted), condition, limit, memory)], memory)
    # If rows must be tested again, any number of them may be needed to find `limit` matches.
    limit = limit if is_tested else None
    readers: dict[int, SeriesReader] = {}
    parts: list[RowStream] = []
    try:
        for at in order:
            readers[at] = sources.read(series[at], filters.of(at))
            parts.append(LocalRows(series[at].data_type, readers[at], batch_rows(limit), memory))
        skip_unmatched(readers, None if is_tested else condition)
    except BaseException:
        for part in parts:
            part.close()
        raise
    for positions in remote.values():
        count = max(SERIES_OF_A_CALL, -(-len(positions) // CALLS_OF_A_GROUP))
        for begin in range(0, len(positions), count):
            some = positions[begin : begin + count]
            order += some
            test = with_positions(condition, some)
            parts.append(RemoteRows(sources, [series[at] for at in some], len(some), test, limit, memory))
    stream = MergeByTime(parts, memory)
    if is_tested and order == list(range(len(wanted))):
        return stream
    places = {position: place for place, position in enumerate(order)}
    residual = None if is_tested else with_positions(condition, order)
    return project(stream, residual, [places[position] for position in range(len(wanted))])


def skip_unmatched(readers: Mapping[int, SeriesReader], condition: Predicate | None) -> None:
    """Make all readers skip the time ranges in which statistics rule out a condition.

    The remaining rows must still be tested with the condition.
    """
    # Each tested series adds its own ranges, so they are merged once before every reader gets them.
    if spans := union(_unmatched(readers, condition)):
        for reader in readers.values():
            reader.skip(spans)


def _unmatched(readers: Mapping[int, SeriesReader], term: Predicate | None) -> list[Span]:
    """Return the time ranges in which statistics rule out a term.

    As a nested function, this would refer to itself, and keep all readers until a full garbage collection.
    """
    match term:
        case ValueTest(position, _, test) if position in readers:
            return readers[position].unmatched(test)
        case AllOf(terms):
            return [span for each in terms for span in _unmatched(readers, each)]
        case AnyOf(terms):
            return intersection(*[_unmatched(readers, each) for each in terms])
    return []
