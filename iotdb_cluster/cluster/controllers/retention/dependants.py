"""Finds the continuous queries and pipes that a change of some series affects.

See docs/internals/retention.md, "Dependants".
"""

from collections.abc import Sequence
from typing import NamedTuple

from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery
from iotdb_cluster.cluster.metagroup.pipes.pipe import IncomingPipe, Pipe
from iotdb_cluster.cluster.metagroup.pipes.state import Pipes
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.types.patterns import BELOW, overlap


class Dependants(NamedTuple):
    """The continuous queries and pipes that read or write some series. Each tuple is sorted by name."""

    readers: tuple[ContinuousQuery, ...]
    """The queries that read the series themselves."""
    followers: tuple[ContinuousQuery, ...]
    """The queries that read the series, and all queries that read the results of these, directly or through other
    queries.
    """
    writers: tuple[ContinuousQuery, ...]
    """The queries that write their results to the series."""
    senders: tuple[Pipe, ...]
    """The pipes that send the series themselves."""
    following_pipes: tuple[Pipe, ...]
    """The pipes that send the series, or the results of a query in `followers`."""
    receivers: tuple[IncomingPipe, ...]
    """The incoming pipes that write the series into this cluster."""


def dependants_of(state: MetaState, patterns: Sequence[str]) -> Dependants:
    """Return the continuous queries and pipes that read or write series which match `patterns`.

    The patterns are those of the current dialect. Only names are compared, so no series is listed.
    """
    queries = state.continuous_queries
    pipes = state.pipes
    readers = tuple(query for query in queries.queries if overlap(query.reads, patterns))
    followers = _with_further_tiers(readers, queries.queries)
    changed = [*patterns, *(pattern for query in followers for pattern in query.writes)]
    return Dependants(
        readers=readers,
        followers=followers,
        writers=tuple(query for query in queries.queries if overlap(query.writes, patterns)),
        senders=_senders_of(pipes, patterns),
        following_pipes=_senders_of(pipes, changed),
        receivers=tuple(pipe for pipe in pipes.incoming if overlap(patterns, [pipe.target.path + BELOW])),
    )


def _with_further_tiers(
    readers: Sequence[ContinuousQuery], queries: Sequence[ContinuousQuery]
) -> tuple[ContinuousQuery, ...]:
    names = {query.name for query in readers}
    unvisited = list(readers)
    while unvisited:
        feeder = unvisited.pop()
        tier = [query for query in queries if query.name not in names and feeder.feeds(query)]
        names.update(query.name for query in tier)
        unvisited += tier
    return tuple(query for query in queries if query.name in names)


def _senders_of(pipes: Pipes, patterns: Sequence[str]) -> tuple[Pipe, ...]:
    return tuple(pipe for pipe in pipes.outgoing if overlap(patterns, [pipe.options.database + BELOW]))
