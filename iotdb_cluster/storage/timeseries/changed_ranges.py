"""Records the time ranges in which a database's points have changed, so that continuous queries recompute them.

The meta group collects these ranges in *rounds*. A round reports the *taken* ranges, while new changes are *waiting*
for the next round. So a change is never forgotten before it was reported.
"""

from dataclasses import dataclass, field

import numpy as np

from iotdb_cluster.columns.values import Times
from iotdb_cluster.errors import ChangeRunning
from iotdb_cluster.types.backlog import Backlog
from iotdb_cluster.types.spans import ALL_TIMES, MarkedSpan

_NEAR = 1_000
"""Timestamps within this distance share one time range, so that most single rows leave the record unchanged."""
_GAPS_MAX = 16
"""The number of its largest gaps at which a batch's time range is split.

Otherwise one late row would mark all timestamps up to the present.
"""


class ChangesUnreported(ChangeRunning):
    """The negative result of a `CheckReportedPlan`: some changes are not reported yet.

    It is an error because a log entry can respond only through its outcome.
    """


@dataclass(frozen=True, slots=True)
class ChangedRanges:
    """The changed time ranges of a database that the meta group may not know yet.

    The manifest stores them, so they stay with the database through snapshots and moves.
    """

    backlog: Backlog = field(default_factory=Backlog)

    @property
    def is_recording(self) -> bool:
        """True if changes are being recorded, which begins when the meta group first collects this database's changes.

        So a database that no continuous query has ever read or written pays nothing for the record.
        """
        return self.backlog.round != 0

    def has_reported(self, until: int) -> bool:
        """True if the meta group knows all changes at times up to `until`."""
        return self.is_recording and all(span.first > until for span in (*self.backlog.taken, *self.backlog.waiting))

    def after_take(self, number: int) -> ChangedRanges:
        """Return the state after the round `number` of reporting changes to the meta group has ended.

        The ranges of that round (`taken`) are forgotten, and those that changed meanwhile (`waiting`) are reported
        next.

        Before the first round, anything may have changed. A wrong `number` changes nothing.
        """
        if number != self.backlog.round:
            return self
        backlog = self.backlog if self.is_recording else Backlog(waiting=(ALL_TIMES,))
        return ChangedRanges(backlog.after_step(ALL_TIMES.last + 1, takes=True))

    def with_moved(self, moved: ChangedRanges) -> ChangedRanges:
        """Return these changed ranges together with `moved`, those of a shard of the database that has moved here.

        If only one of the two sides was recording changes, anything may have changed.
        """
        if not self.is_recording and not moved.is_recording:
            return self
        spans = [*moved.backlog.taken, *moved.backlog.waiting]
        if self.is_recording != moved.is_recording:
            spans.append(ALL_TIMES)
        backlog = self.backlog._replace(round=self.backlog.round or moved.backlog.round)
        return ChangedRanges(backlog.with_changes(spans))

    def after_change(self, *spans: MarkedSpan) -> ChangedRanges:
        return ChangedRanges(self.backlog.with_changes(spans)) if self.is_recording else self

    def after_row(self, time: int) -> ChangedRanges:
        if any(first <= time <= last and not deleted for first, last, deleted in reversed(self.backlog.waiting)):
            return self
        return self.after_change(MarkedSpan(time, min(time + _NEAR, ALL_TIMES.last)))

    def after_rows(self, times: Times) -> ChangedRanges:
        first, last = int(times.min()), int(times.max())
        if last - first <= _NEAR:
            return self.after_change(MarkedSpan(first, last))
        times = np.unique(times)
        gaps = np.diff(times).view(np.uint64)
        cuts = np.sort(np.argsort(gaps, kind="stable")[-_GAPS_MAX:])
        firsts = [first, *times[cuts + 1].tolist()]
        lasts = [*times[cuts].tolist(), last]
        return self.after_change(*map(MarkedSpan, firsts, lasts, strict=True))
