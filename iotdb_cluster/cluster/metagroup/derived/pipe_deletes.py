"""What a pipe knows about the deletions at its edge (docs/internals/pipes.md, "Deletes").

The backlog of a pipe only says where to look, because it joins ranges. These spans say what may be removed there.
They need `Feature.EXACT_DELETES`.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Annotated, NamedTuple

from iotdb_cluster.protocol.payloads.backlogs import SpanRecord
from iotdb_cluster.types.spans import MarkedSpan, SpanKind, subtracted, within, without_overlaps


class DeleteVerdict(NamedTuple):
    """What becomes of some times at which only the centre has points of a series. At all others, they just stay."""

    removed: list[MarkedSpan]
    unclear: list[MarkedSpan]
    """A DELETE may have named them, but too many were pending to tell."""
    only_copy: list[MarkedSpan]
    """A DELETE has named them, but the edge may have lost its own points of these times before."""


def judge_surplus(deletes: Sequence[MarkedSpan], series: str, times: MarkedSpan) -> DeleteVerdict:
    """`deletes` are those of a pipe, and `series` is a whole path at its edge."""
    own: dict[SpanKind, list[MarkedSpan]] = {kind: [] for kind in SpanKind}
    for span in within(deletes, times):
        if span.pattern.matches(series):
            own[span.kind].append(MarkedSpan(span.first, span.last))
    named = without_overlaps(own[SpanKind.EXACT_DELETE])
    removed = subtracted(named, own[SpanKind.DROPPED_SERIES])
    return DeleteVerdict(removed, subtracted(own[SpanKind.SOME_DELETES], named), subtracted(named, removed))


def still_needed(deletes: Iterable[MarkedSpan], unfinished: Iterable[MarkedSpan]) -> tuple[MarkedSpan, ...]:
    """A DELETE is forgotten once the sender cannot look at its times again. A dropped series is remembered."""
    looked_at = [span for span in unfinished if span.deleted]
    return tuple(span for span in deletes if span.kind is SpanKind.DROPPED_SERIES or within(looked_at, span))


@dataclass(frozen=True)
class PipeDeletes:
    """An element of the section `named deletes` of a snapshot, and the field `deletes` of a `PipeAnswer`."""

    name: Annotated[str, 1]
    spans: Annotated[tuple[SpanRecord, ...], 2] = ()
