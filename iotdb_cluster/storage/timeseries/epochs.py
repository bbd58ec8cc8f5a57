"""Records which log entries have changed which time ranges (docs/internals/storage.md, "Unknown ranges").

A repair may have to copy a time range from a replica that lags. That is safe only if no later entry has changed the
range. So each database keeps a short list of *epochs*: runs of log entries, each with the time ranges that they
changed.

For example, if the entries 501 to 900 wrote only today's points, a replica at entry 500 has the right points for
yesterday.

The record may name too many timestamps and too late an entry, but never too few timestamps or too early an entry.
Compaction changes no point, so it does not change the record.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from iotdb_cluster.types.identity import LogIndex
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.spans import Span, spans_without

EPOCHS_MAX = 8
EPOCH_SPANS_MAX = 4
"""The maximum number of time ranges per epoch.

Every flush and compaction writes the epochs again with the store's catalog, so they must be few.
"""

_ALL_TIMES = ((LEAST_TIME, GREATEST_TIME),)


class Epoch(NamedTuple):
    """A run of log entries, with the time ranges in which they have written or deleted points.

    The run begins after the previous epoch and ends at `last_index`. The first epoch of a database covers all
    timestamps.
    """

    last_index: LogIndex
    spans: tuple[Span, ...]


def is_unchanged(epochs: Sequence[Epoch], after: LogIndex, first: int, last: int) -> bool:
    """Return True if the epochs prove that no entry after the index `after` has changed a point from `first` to `last`.

    Without epochs nothing is known, and the result is False.
    """
    spans = [span for epoch in epochs if epoch.last_index > after for span in epoch.spans]
    return bool(epochs) and not any(since <= last and first <= until for since, until in spans)


def after_flush(epochs: tuple[Epoch, ...], covered: LogIndex, changed: Sequence[Span]) -> tuple[Epoch, ...]:
    """Return a database's epochs with a new one for a flush, whose entries up to `covered` have changed `changed`.

    An epoch is a sequence of log entries with the time ranges that they have written or deleted. If `changed` is empty,
    existing epochs stay as they are. Older epochs may be merged, or replaced by one that covers all timestamps.
    """
    if epochs and not changed:
        return epochs
    spans = _few_spans(changed)
    if not epochs or spans == _ALL_TIMES:
        return (Epoch(covered, _ALL_TIMES),)
    longer = (*epochs, Epoch(covered, spans))
    return longer if len(longer) <= EPOCHS_MAX else _with_two_joined(longer)


def _with_two_joined(epochs: tuple[Epoch, ...]) -> tuple[Epoch, ...]:
    """Merge the two adjacent epochs whose merging loses the least information. The first epoch is never merged.

    A merge dates the changes of the earlier epoch too late. A replica whose last entry lies between the ends of the two
    epochs can then no longer be shown to be current in the earlier epoch's time ranges. Old epochs count less, because
    a replica rarely lags that far.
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
    """Return at most `EPOCH_SPANS_MAX` time ranges that cover `spans`.

    They leave out the longest gaps, so that a late point does not mark all timestamps since.
    """
    gaps = spans_without(spans)
    outer = [gap for gap in gaps if gap[0] == LEAST_TIME or gap[1] == GREATEST_TIME]
    inner = sorted((gap for gap in gaps if gap not in outer), key=lambda gap: gap[0] - gap[1])
    return tuple(spans_without([*outer, *inner[: EPOCH_SPANS_MAX - 1]]))
