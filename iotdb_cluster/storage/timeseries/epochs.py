"""Remembers which entries have changed which times of a database (docs/internals/storage.md, "Unknown ranges").

That proves that a replica at an earlier entry has the same points in some time range. The record may name too many
times and too late an entry, but never too few times or too early an entry. Compaction changes no point, so it does not
change the record.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from iotdb_cluster.types.identity import LogIndex
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.spans import Span, spans_without

EPOCHS_MAX = 8
EPOCH_SPANS_MAX = 4
"""Every job writes the record with the catalog, so it must stay small."""

_ALL_TIMES = ((LEAST_TIME, GREATEST_TIME),)


class Epoch(NamedTuple):
    """The entries after the previous epoch and up to `last_index` have written or deleted points only in `spans`.

    The first epoch of a database has all times.
    """

    last_index: LogIndex
    spans: tuple[Span, ...]


def is_unchanged(epochs: Sequence[Epoch], after: LogIndex, first: int, last: int) -> bool:
    """True if no later entry has changed a point from `first` to `last`. Without epochs, nothing is known."""
    spans = [span for epoch in epochs if epoch.last_index > after for span in epoch.spans]
    return bool(epochs) and not any(since <= last and first <= until for since, until in spans)


def after_flush(epochs: tuple[Epoch, ...], covered: LogIndex, changed: Sequence[Span]) -> tuple[Epoch, ...]:
    """Add the times that the entries of a flush have written or deleted."""
    if epochs and not changed:
        return epochs
    spans = _few_spans(changed)
    if not epochs or spans == _ALL_TIMES:
        return (Epoch(covered, _ALL_TIMES),)
    longer = (*epochs, Epoch(covered, spans))
    return longer if len(longer) <= EPOCHS_MAX else _with_two_joined(longer)


def _with_two_joined(epochs: tuple[Epoch, ...]) -> tuple[Epoch, ...]:
    """A join dates the changes of an epoch too late. Choose the one that costs the fewest proofs.

    Those are the proofs for times that have not changed again, and for replicas at the entries in between. Long
    absences count less, because they are rare.
    """

    def lost_proofs(at: int) -> float:
        again = [span for epoch in epochs[at + 1 :] for span in epoch.spans]
        times = sum(last - first + 1 for span in epochs[at].spans for first, last in spans_without(again, *span))
        entries = epochs[at + 1].last_index - epochs[at].last_index
        age = epochs[-1].last_index - epochs[at].last_index + 1
        return times * entries / (age * age)

    at = min(range(1, len(epochs) - 1), key=lost_proofs)
    earlier, later = epochs[at : at + 2]
    both = Epoch(later.last_index, _few_spans([*earlier.spans, *later.spans]))
    return (*epochs[:at], both, *epochs[at + 2 :])


def _few_spans(spans: Iterable[Span]) -> tuple[Span, ...]:
    """Spans that cover these. They leave out the longest gaps, so a late point does not mark all times since."""
    gaps = spans_without(spans)
    outer = [gap for gap in gaps if gap[0] == LEAST_TIME or gap[1] == GREATEST_TIME]
    inner = sorted((gap for gap in gaps if gap not in outer), key=lambda gap: gap[0] - gap[1])
    return tuple(spans_without([*outer, *inner[: EPOCH_SPANS_MAX - 1]]))
