"""Finds the continuous queries and pipes that have yet to follow a DELETE of renamed series.

Such work names the old path, so it would come to nothing once a rename has deleted that path. The outdated results
would be copied, and the centre of a pipe would keep the points.
"""

from collections.abc import Iterable, Sequence
from functools import partial

from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery
from iotdb_cluster.cluster.metagroup.pipes.pipe import Pipe
from iotdb_cluster.cluster.metagroup.query_statements import statement_of
from iotdb_cluster.protocol.payloads.renames import RenameResponse
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.requests.lost_files import report_changes
from iotdb_cluster.types.path_pairs import PathPair
from iotdb_cluster.types.patterns import BELOW, overlap
from iotdb_cluster.types.spans import MarkedSpan, SpanKind, within


async def report_all_changes(node: NodeParts, databases: Iterable[str]) -> None:
    """Bring all changes of these databases so far into the backlogs of this node's meta state."""
    deadline = node.context.write_deadline()
    context = node.strong_reads()
    for database in sorted(set(databases) & set(node.cluster.ready_state().databases)):
        report = partial(report_changes, node, context, database, deadline, starts_recording=False)
        await node.group_client.retry_while_moving(report, deadline)
    await node.cluster.catch_up(deadline)


async def find_owed_deletes(node: NodeParts, pairs: Sequence[PathPair]) -> RenameResponse:
    """Name some queries and pipes that have yet to follow an acknowledged DELETE of these series, if there are any.

    A query follows a DELETE by deleting results, which the next tier must follow in turn. So each tier is examined only
    when those before it have finished.
    """
    state = node.cluster.ready_state()
    queries = state.continuous_queries
    depths = {query.name: 1 + len(queries.upstream_of(query)) for query in queries.queries}
    for depth in sorted({depths.get(pair.query, 0) for pair in pairs}):
        tier = [pair for pair in pairs if depths.get(pair.query, 0) == depth]
        old = [pair.old for pair in tier]
        both = [*old, *(pair.new for pair in tier)]
        read = [path for path in state.databases if state.is_watched(path) and overlap([path + BELOW], both)]
        await report_all_changes(node, read)
        state, now_ms = node.cluster.ready_state(), node.agreed_time_ns() // 1_000_000
        owing = [query.name for query in state.continuous_queries.queries if _query_owes(node, query, both)]
        pipes = [pipe for pipe in state.pipes.outgoing if _pipe_owes(pipe, old)]
        if owing or pipes:
            idle = tuple(pipe.name for pipe in pipes if not pipe.has_sender(now_ms))
            return RenameResponse(names=tuple(owing), pipes=tuple(pipe.name for pipe in pipes), idle_pipes=idle)
    return RenameResponse()


def _query_owes(node: NodeParts, query: ContinuousQuery, patterns: Sequence[str]) -> bool:
    """Tell whether a DELETE of these series is pending in a window that is due. The later ones have no result yet."""
    if not overlap([*query.reads, *query.writes], patterns):
        return False  # Its backlog has every DELETE of its databases.
    schedule = statement_of(query, node.precision).schedule
    due = schedule.due(node.now())
    pending = _deletes_of(patterns, (*query.backlog.taken, *query.backlog.waiting))
    return any(schedule.window_at(span.first) < due for span in pending)


def _pipe_owes(pipe: Pipe, patterns: Sequence[str]) -> bool:
    pending = _deletes_of(patterns, (*pipe.changes.taken, *pipe.changes.waiting))
    # The backlog joins deletes into wider ones.
    return any(within(pending, span) for span in _deletes_of(patterns, pipe.deletes or pending))


def _deletes_of(patterns: Sequence[str], spans: Iterable[MarkedSpan]) -> list[MarkedSpan]:
    """Return the spans of the DELETEs that may have named some of these series."""
    deletes = [span for span in spans if span.kind not in (SpanKind.WRITE, SpanKind.DROPPED_SERIES)]
    return [span for span in deletes if overlap([span.pattern.wide, span.pattern.wide + BELOW], patterns)]
