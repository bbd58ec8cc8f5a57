"""Notices when a pipe's centre (target) may lack points that count as sent.

It then schedules a *check*, a new comparison of the time range. If the points cannot be sent again, it records a *loss*
for the user.
"""

from collections.abc import Callable, Collection, Sequence

from iotdb_cluster.apps.pipe.client import PipeClient
from iotdb_cluster.apps.pipe.lease import PipeLease
from iotdb_cluster.cluster.metagroup.losses import Loss, LossCause
from iotdb_cluster.cluster.metagroup.pipes.notes import LEFT_OUT_MAX, CentreExpiry, LeftOutSeries
from iotdb_cluster.types.pipes import ExpiredTimes, SeriesKey
from iotdb_cluster.types.precision import GREATEST_TIME
from iotdb_cluster.types.spans import ALL_TIMES, MarkedSpan, subtracted

_TTL_RULES_MAX = 256
"""The most TTL rules of the centre (target) whose cutoff times the pipe tracks, to notice corrected TTLs.

The daily comparison covers the devices of the other rules.
"""


class Gaps:
    """Detects events that may have left gaps in the centre's data, and schedules comparisons of those time ranges.

    Each method stores the request for a comparison at the edge (source) before the evidence of the gap disappears. So
    nothing is missed if the sender dies at any moment.
    """

    def __init__(self, edge: PipeClient, centre: PipeClient, lease: PipeLease, keep_alive: Callable[[], None]) -> None:
        self._edge = edge
        self._centre = centre
        self._lease = lease
        self._keep_alive = keep_alive
        self._left_out: set[SeriesKey] | None = None
        """The series that the pipe cannot replicate, or None before the first call of `follow_left_out`.

        The list that is stored at the edge (source) has a size limit, and may have only some of them.
        """

    def before_creating(self, keys: Collection[SeriesKey]) -> None:
        """Schedule a new comparison of the history of series that are about to be created at the centre (target).

        The centre may have had them before, and then their older points must be sent again. Series that are recorded as
        left out are skipped, because `follow_left_out` schedules their comparison.
        """
        missing = set(keys) - {series.key for series in self._lease.notes.left_out or ()}
        if not missing:
            return
        pipe = self._lease.pipe
        finished = subtracted([ALL_TIMES], [*pipe.changes.taken, *pipe.checks.taken])
        self._lease.check_again([span for span in finished if self._has_points(missing, span)])

    def follow_left_out(self, left_out: Sequence[LeftOutSeries]) -> None:
        """Record which series the pipe cannot replicate, for example because their type differs at the centre (target).

        If a series is no longer among them, all times are compared again, because its history must still be sent.
        """
        stored = self._lease.notes.left_out or ()
        keys = {series.key for series in left_out}
        before = {series.key for series in stored}.union(self._left_out or ())
        is_unknown = self._left_out is None and len(stored) >= LEFT_OUT_MAX
        if is_unknown or not before <= keys:
            self._lease.check_again([ALL_TIMES])
        self._left_out = keys
        self._lease.notes = self._lease.notes._replace(left_out=tuple(left_out[:LEFT_OUT_MAX]))

    def follow_centre_expiry(self) -> None:
        """Schedule a check of the time ranges that the centre accepts again after its TTL or clock was corrected."""
        old = self._lease.notes.centre_expiry or CentreExpiry()
        new = CentreExpiry(_widest_rules(self._centre.deleted), _widest_rules(self._centre.refused))
        if reopened := _reopened_times(old, new):
            self._lease.check_again(reopened)
            self._withdraw_too_old(reopened)
        self._lease.notes = self._lease.notes._replace(centre_expiry=new)

    def after_centre_went_back(self) -> None:
        """Schedule a comparison of all times after the centre (target) was restored or replaced.

        The edge (source) cannot resend the points that have expired there, and nobody knows how many of them the centre
        has lost. So their time range is recorded as a loss.
        """
        self._lease.check_again([ALL_TIMES])
        self._edge.confirm()
        self._centre.confirm()
        first = self._centre.refused.earliest + 1
        last = self._edge.deleted.latest
        if first <= last:
            self._lease.list_losses([Loss("", LossCause.CENTRE_RESTORED, "", first, last)])
            self._lease.advance()

    def check_everything(self) -> None:
        """Schedule a comparison of all times for a repair, and withdraw the recorded losses that it may fix.

        These are conflicting values, and points that were too old for the centre (target). The comparison records the
        conflicts again that it still finds.
        """
        self._lease.check_again([ALL_TIMES])
        self._withdraw_too_old([ALL_TIMES])
        self._lease.withdraw_losses(LossCause.VALUES_KEPT, MarkedSpan(self._edge.deleted.latest + 1, GREATEST_TIME))

    def _withdraw_too_old(self, checked: Sequence[MarkedSpan]) -> None:
        """Withdraw the records of points that were too old for the centre (target), where these can now be sent.

        They can if they lie in the time ranges `checked`, which will be compared again, if the centre now accepts them,
        and if the edge (source) still has them.
        """
        self._edge.confirm()
        self._centre.confirm()
        first = max(self._edge.deleted.latest, self._centre.refused.latest) + 1
        for span in checked:
            self._lease.withdraw_losses(LossCause.TOO_OLD_FOR_CENTRE, MarkedSpan(max(span.first, first), span.last))

    def _has_points(self, keys: Collection[SeriesKey], times: MarkedSpan) -> bool:
        devices = sorted({device for device, _ in keys})
        names = sorted({name for _, name in keys})
        self._keep_alive()
        return any(rows.points for rows in self._edge.rows(devices, times.first, times.last, names))


def _reopened_times(old: CentreExpiry, new: CentreExpiry) -> list[MarkedSpan]:
    spans = set()
    for rule in {*old.refused.rules, *new.refused.rules, *new.deleted.rules}:
        reached = old.refused.of(rule)
        if new.deleted.of(rule) > old.deleted.of(rule):
            # This also tells of a time to live that was set and lifted between two looks.
            reached = max(reached, new.deleted.of(rule))
        spans.add(MarkedSpan(new.refused.of(rule) + 1, reached))
    return sorted(span for span in spans if span.first <= span.last)


def _widest_rules(times: ExpiredTimes) -> ExpiredTimes:
    rules = sorted(times.rules, key=lambda rule: (rule.count("."), rule))
    return ExpiredTimes({rule: times.rules[rule] for rule in rules[:_TTL_RULES_MAX]})
