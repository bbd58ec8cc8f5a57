"""What a pipe knows about the deletions at its edge (docs/internals/pipes.md, "Deletes").

A pipe's backlog of changed time ranges only says where to compare, because it joins ranges into wider ones. So the pipe
also keeps the series and the time range of each DELETE, which say what may be removed at the centre.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Annotated, NamedTuple

from iotdb_cluster.protocol.payloads.backlogs import SpanRecord
from iotdb_cluster.types.path_pairs import PathPair
from iotdb_cluster.types.spans import MarkedSpan, SpanKind, subtracted, within, without_overlaps


class DeleteVerdict(NamedTuple):
    """What a pipe does with the time ranges in which only the centre has points of a series.

    The points in `removed` are deleted. Outside the three lists, the centre's points simply stay.
    """

    removed: list[MarkedSpan]
    unclear: list[MarkedSpan]
    """The ranges that a DELETE may have named, but too many DELETEs were pending to tell."""
    only_copy: list[MarkedSpan]
    """The ranges that a DELETE has named, but in which the edge may have lost its own points before."""


def judge_surplus(deletes: Sequence[MarkedSpan], series: str, times: MarkedSpan) -> DeleteVerdict:
    """Decide in which parts of `times` a pipe may delete points of a series that only the centre has.

    `deletes` are the pipe's pending deletes, and `series` is a full path at the edge.
    """
    own: dict[SpanKind, list[MarkedSpan]] = {kind: [] for kind in SpanKind}
    for span in within(deletes, times):
        if span.kind is SpanKind.LISTED_DELETE:
            own[SpanKind.EXACT_DELETE] += span.listed_in(series, span.first, span.last)
        elif span.pattern.matches(series):
            own[span.kind].append(MarkedSpan(span.first, span.last))
    named = without_overlaps(own[SpanKind.EXACT_DELETE])
    removed = subtracted(named, own[SpanKind.DROPPED_SERIES])
    return DeleteVerdict(removed, subtracted(own[SpanKind.SOME_DELETES], named), subtracted(named, removed))


def still_needed(deletes: Iterable[MarkedSpan], unfinished: Iterable[MarkedSpan]) -> tuple[MarkedSpan, ...]:
    """Return the deletes that a pipe must remember: all dropped series, and the DELETEs that are not finished.

    A DELETE is not finished while it overlaps a deleted time range in `unfinished`, which the sender may compare
    again.
    """
    looked_at = [span for span in unfinished if span.deleted]
    return tuple(span for span in deletes if span.kind is SpanKind.DROPPED_SERIES or within(looked_at, span))


def mark_of_finished(pair: PathPair) -> MarkedSpan:
    """Return the span by which a sender says that the centre has no series left that this rename concerns."""
    return MarkedSpan.of(SpanKind.EXACT_DELETE, pair.old)


@dataclass(frozen=True)
class PipeDeletes:
    """The pending deletes of one pipe, as stored in a snapshot (section `named deletes`) and sent in a `PipeAnswer`."""

    name: Annotated[str, 1]
    spans: Annotated[tuple[SpanRecord, ...], 2] = ()
    renames: Annotated[tuple[PathPair, ...], 3] = ()
