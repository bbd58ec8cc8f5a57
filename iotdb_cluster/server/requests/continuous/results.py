"""Decides which computed results of a continuous query are written, and which stored ones are removed or outdated.

Each decision concerns one *target*, which is an output series, and one *run*, which computes some consecutive windows.

A result must never be replaced by one from fewer points, unless a DELETE has removed those points. So a stored result
is *frozen* once its window has lost points: by expiry, with a damaged file, or before the backup that it was merged
from. Later changes in such a window cannot be applied, and are reported as a loss.

With time-weighted aggregates, the points of a window include the earlier one whose value holds in it.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np

from iotdb_cluster.cluster.metagroup.continuous.query import EVERY_DEVICE, ContinuousQuery
from iotdb_cluster.columns.comparison import compare_series
from iotdb_cluster.columns.frames import Mask, Points
from iotdb_cluster.columns.values import TIME, Times
from iotdb_cluster.server.requests.continuous.pending_deletes import DeletedWindows, PendingDeletes
from iotdb_cluster.server.requests.into.targets import Copy
from iotdb_cluster.sql.continuous import CreateContinuousQuery
from iotdb_cluster.types.spans import MarkedSpan

NO_TIMES: Times = np.empty(0, TIME)
NO_POINTS = Points(NO_TIMES, NO_TIMES)


class Expiry(NamedTuple):
    """The times up to which the source series and the output series (target) of one result column have expired."""

    of_sources: int
    """Expiry may have deleted points of the sources up to this time."""
    is_exact: bool
    """True if the deletion has certainly reached `of_sources`. Any older points were then written afterwards."""
    of_target: int
    """Expiry may have deleted results up to this time."""
    target_ttl: int
    """Results up to this time are older than the current TTL of the output series."""
    not_kept: int
    """Results up to this time are not written: they have expired, and no other query waits for them."""


class Incomplete(NamedTuple):
    """The windows of an output series that lack raw points for another reason than expiry, such as a lost file.

    Each pair is the first and the last time at which such a window may start.
    """

    windows: Sequence[tuple[int, int]] = ()
    cut: Sequence[tuple[int, int]] = ()
    """The windows for which a backup that is merged into the database has only the later raw points.

    No first result is computed for them, because the merge would not replace it by the backup's complete result.
    """


COMPLETE = Incomplete()


@dataclass(frozen=True, slots=True)
class Target:
    """The newly computed and the stored results of one output series of a continuous query, in the windows of a run.

    It also says where the source series have points, and where they may have lost some. A window is identified by its
    start time. Without GROUP BY, each row's timestamp takes that role.
    """

    copy: Copy
    computed: Points
    stored: Points
    with_points: Times
    """The windows in which the selected series have points."""
    extent: tuple[int, int] | None
    """The timestamps of the first and the newest point of the selected series.

    None if they have no points, or if the run does not need these timestamps.
    """
    expiry: Expiry
    cut: int
    """The latest start of a window that may have lost source points by expiry.

    It is later than the expiry time if the value of an expired point would still hold.
    """
    incomplete: Incomplete = COMPLETE


class Decision(NamedTuple):
    written: Times = NO_TIMES
    removed: Times = NO_TIMES
    lost: Times = NO_TIMES
    has_frozen: bool = False
    """True if some windows have lost raw points, and so keep their stored result unchanged or cannot get one."""
    has_revived: bool = False
    """True if some windows before the expiry time get their first result."""


class ResultRules:
    """Decides which results a run of a continuous query writes, removes or reports as lost.

    A run computes some consecutive windows. `end` is the start of the first window after them.
    """

    def __init__(self, query: ContinuousQuery, statement: CreateContinuousQuery, end: int) -> None:
        self._query = query
        self._schedule = statement.schedule
        self._has_windows = statement.query.grouping is not None
        self._fills = statement.query.fill is not None
        self._end = end
        self._deletes = PendingDeletes(query, self._schedule, end)
        self._late = self._in_windows(span for span in query.upkeep.late.taken if span.first < end)
        self._creation_window = self._schedule.start_of(self._schedule.window_at(query.created))
        self._reopened: dict[str, list[tuple[int, int]]] = {}
        for device, first, last in query.upkeep.reopened:
            self._reopened.setdefault(device, []).append((first, last))

    @property
    def has_changes(self) -> bool:
        """True if points were written or deleted at the times of the run."""
        return bool(self._late or self._deletes)

    def is_late(self, times: Times) -> Mask:
        """Return a mask of the windows whose sources got new points since the windows were last computed."""
        return _within(times, self._late)

    def deletes_of(self, copy: Copy) -> DeletedWindows:
        """Return the windows that the pending deletes of a target's sources affect, up to the end of the run."""
        return self._deletes.of_series(copy.reads)

    def first_cut_window(self, expired: int) -> int:
        """Return the start of the first window that has not expired completely, given the last expired time."""
        if not self._has_windows:
            return expired + 1
        window = self._schedule.window_at(expired - self._query.look_back)
        while self._schedule.end_of(window) <= expired + 1:
            window += 1
        return self._schedule.start_of(window)

    def decide(self, target: Target) -> Decision:
        """Compare the computed results of a target with its stored ones. For hourly sums, that gives:

        | the window | stored | computed | decision |
        |---|---|---|---|
        | has all its points | 240 | 241 | 241 is written |
        | has all its points, and a DELETE has emptied it | 240 | none | 240 is removed |
        | has lost points, and got a late one | 240 | 1 | 240 is frozen, and the window is listed as lost |
        | has lost points, and had no result | none | 1 | the window is revived: 1 is written |
        """
        new, stored, expiry = self._valid_results(target), target.stored, target.expiry
        is_kept = new.times > expiry.not_kept
        if not len(stored) and not target.incomplete.windows and (not len(new) or new.times[0] > target.cut):
            return Decision(written=new.times[is_kept])

        deletes = self.deletes_of(target.copy)
        is_known, is_same = compare_series(new, stored)
        is_old, is_frozen = self.is_old(target, new.times), self.is_old(target, stored.times)
        if len(new) == len(stored) and is_same.all() and not is_frozen.any():
            return Decision()  # the usual case, because each written result is computed once more
        # A window without points keeps its result, which may be imported or stem from a source that was dropped.
        may_change = _has(target.with_points, stored.times) | deletes.affect(stored.times)
        may_change &= ~is_frozen & (stored.times < self._end) & (stored.times > expiry.not_kept)
        is_written = is_kept & np.where(is_known, ~is_same & _has(stored.times[may_change], new.times), ~is_old)
        removed = stored.times[may_change & ~_has(new.times, stored.times)]
        if not (is_old.any() or is_frozen.any()):
            return Decision(new.times[is_written], removed)

        lacks_result = is_old & ~is_known & is_kept
        is_revived = lacks_result & self._may_revive(target, new.times)
        is_refused = lacks_result & ~is_revived & _has(target.with_points, new.times)
        # If results have expired too, a missing one does not prove that its window was empty.
        may_have_had_result = new.times <= expiry.of_target
        is_doubtful = is_revived & may_have_had_result & (new.times > expiry.target_ttl)
        if target.cut > expiry.of_sources:
            # A value that held just until the start of a window gave it no result. But its rise or line ends there.
            is_doubtful |= is_revived & (new.times == target.cut)
        outdated = self._outdated(target, stored.times[is_frozen], new.times[is_same], deletes)
        # An incomplete window whose points give its result again, as after a refill, has missed nothing.
        outdated = outdated[(outdated <= target.cut) | ~_has(new.times[is_same], outdated)]
        lost = np.union1d(outdated, new.times[is_doubtful | (is_refused & ~may_have_had_result)])
        has_frozen = bool(is_frozen.any() or is_refused.any())
        return Decision(new.times[is_written | is_revived], removed, lost, has_frozen, bool(is_revived.any()))

    def _valid_results(self, target: Target) -> Points:
        """Return the computed results that may be stored.

        A window without source points gets no result, unless FILL gives it one.
        """
        new = target.computed
        if not self._has_windows or not len(new):
            return new
        is_valid = (
            np.ones(len(new), np.bool_) if target.with_points is new.times else _has(target.with_points, new.times)
        )
        if self._fills:
            is_valid |= new.times >= self._creation_window
            if target.extent is not None:
                is_valid |= _within(new.times, [target.extent])
        elif target.copy.is_count:
            is_valid &= new.values != 0
        return new.where(is_valid)

    def is_old(self, target: Target, times: Times) -> Mask:
        """Return a mask of the windows that may have lost raw points, by expiry or otherwise.

        Reopened windows do not count. They got their first result from points that were written after the expiry, so
        that result may still change.
        """
        reopened = [*self._reopened.get(EVERY_DEVICE, ()), *self._reopened.get(target.copy.device, ())]
        return ((times <= target.cut) | _within(times, target.incomplete.windows)) & ~_within(times, reopened)

    def _may_revive(self, target: Target, times: Times) -> Mask:
        """Return a mask of the windows that may get a first result even if they count as expired or incomplete.

        An expired window may get one if its points were certainly written after the expiry. A window with the expiry
        time in its middle may instead have lost its first points before the query saw it.
        """
        may_revive = ~_within(times, target.incomplete.cut)
        if not target.expiry.is_exact:
            return may_revive & (times > target.cut)
        is_history = (times < self.first_cut_window(target.expiry.of_sources)) | self.is_late(times)
        if target.extent is not None:
            is_history |= times > target.extent[0]
        return may_revive & (is_history | (times > target.cut))

    def _outdated(self, target: Target, frozen: Times, unchanged: Times, deletes: DeletedWindows) -> Times:
        """Return the times of the frozen results in whose windows points were written or deleted since.

        A frozen result cannot be updated, because its window has lost raw points. `unchanged` has the times at which
        the newly computed result equals the stored one.
        """
        expired = target.expiry.of_sources
        is_cut = frozen >= self.first_cut_window(expired)
        is_unexpected = ~is_cut & ~_has(unchanged, frozen) & target.expiry.is_exact
        has_new_points = _has(target.with_points, frozen) & (self.is_late(frozen) | is_unexpected)
        # The spans reach beyond the deleted times by the longest gap.
        has_deletes = is_cut & deletes.ending_after(expired + self._query.reach.longest_gap).affect(frozen)
        return frozen[has_new_points | has_deletes]

    def _in_windows(self, spans: Iterable[MarkedSpan]) -> list[tuple[int, int]]:
        """Return, for each span, the first and the last time at which a window that overlaps the span may begin."""
        return [(self._schedule.start_of(self._schedule.window_at(span.first)), span.last) for span in spans]


def _within(times: Times, ranges: Iterable[tuple[int, int]]) -> Mask:
    found = np.zeros(len(times), np.bool_)
    for first, last in ranges:
        found |= (times >= first) & (times <= last)
    return found


def _has(ascending: Times, times: Times) -> Mask:
    """Return a mask of the `times` that occur in the sorted array `ascending`."""
    if not len(ascending):
        return np.zeros(len(times), np.bool_)
    found: Mask = ascending[np.minimum(ascending.searchsorted(times), len(ascending) - 1)] == times
    return found
