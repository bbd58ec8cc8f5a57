"""Decides when a replica asks its store for a compaction (docs/internals/storage.md, "Compaction")."""

from enum import Enum

from iotdb_cluster.system.background_time import BackgroundTime, Work
from iotdb_cluster.types.identity import GroupId

FOLD_DELAY_MS = 2_000
"""The delay between a flush and the next *folds*, which are compactions that write much for a small gain.

So folds do not slow down an import, and they merge a burst of late points at once.
"""

SWEEP_INTERVAL_MS = 7 * 86_400_000
"""The longest time between two *sweeps*, in which compaction also takes late and deleted points that are otherwise too
few.

A store starts sweeps by counting its flushes, so one that hardly flushes needs this limit.
"""


class Search(Enum):
    """The kinds of compaction work that a replica asks its store to look for."""

    URGENT_WORK = "merges, splits and rewrites"
    ALL_WORK = "folds, too"


class CompactionTiming:
    """Decides when a replica should look for compaction work.

    A search that has found nothing is repeated only after a change, and the time of folds (compactions that write much
    for a small gain) counts against the node's budget for background work.
    """

    def __init__(self, now_ms: int, background: BackgroundTime, group: GroupId) -> None:
        self._background = background
        self._group = group
        self._open = set(Search)
        """The kinds of search for compaction work that are due, because something has changed since they last found
        nothing.
        """
        self._sweep_at_ms = now_ms + SWEEP_INTERVAL_MS

    def reopen(self, *searches: Search) -> None:
        """Make these searches due again, after a change of the files, a plan or the free disk space."""
        self._open.update(searches)

    def is_open(self, search: Search) -> bool:
        return search in self._open

    def take_sweep(self, now_ms: int) -> bool:
        """Return True if a sweep (the periodic pass of compaction with lower thresholds) is due, and schedule the next
        one.
        """
        if now_ms < self._sweep_at_ms:
            return False
        self._sweep_at_ms = now_ms + SWEEP_INTERVAL_MS
        self.reopen(Search.ALL_WORK)
        return True

    def due_search(self, now_ms: int, flushed_at_ms: int) -> Search | None:
        wants_folds = self.is_open(Search.ALL_WORK) and now_ms >= flushed_at_ms + FOLD_DELAY_MS
        if wants_folds and self._background.allows(Work.FOLDS, self._group):
            return Search.ALL_WORK
        return Search.URGENT_WORK if self.is_open(Search.URGENT_WORK) else None

    def note_nothing_found(self, search: Search) -> None:
        self._open -= {Search.URGENT_WORK, search}

    def note_job(self, search: Search, begun_ms: int, ended_ms: int) -> None:
        if search is Search.ALL_WORK:
            self._background.charge(Work.FOLDS, ended_ms - begun_ms, self._group)
