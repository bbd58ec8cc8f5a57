"""Decides when a replica asks its store for a compaction (docs/internals/storage.md, "Compaction")."""

from enum import Enum

FOLD_DELAY_MS = 2_000
"""Folds begin this long after a flush. So they do not slow down an import, and take a burst of late points at once."""

FOLD_SHARE = 20
"""On average, folds run for one part in so many of the time."""

FOLD_BURST_MS = 600_000
"""Folds may run for this long without a pause, if they have not used their share before."""

SWEEP_INTERVAL_MS = 7 * 86_400_000
"""A store counts flushes until its next sweep. This limits the wait of one that hardly flushes."""


class Search(Enum):
    """What a replica asks its store for."""

    URGENT_WORK = "merges, splits and rewrites"
    ALL_WORK = "folds, too"


class CompactionTiming:
    """A search that has found nothing is repeated only after a change, and folds get a share of the time."""

    def __init__(self, now_ms: int) -> None:
        self._open = set(Search)
        """The searches that may find work."""
        self._folds_paid_at_ms = now_ms
        """When all folds so far will be within their share of the time."""
        self._sweep_at_ms = now_ms + SWEEP_INTERVAL_MS

    def reopen(self, *searches: Search) -> None:
        """Something has changed that may give these searches work: the files, the format, a plan or the free disk."""
        self._open.update(searches)

    def is_open(self, search: Search) -> bool:
        return search in self._open

    def take_sweep(self, now_ms: int) -> bool:
        """True once in each interval."""
        if now_ms < self._sweep_at_ms:
            return False
        self._sweep_at_ms = now_ms + SWEEP_INTERVAL_MS
        self.reopen(Search.ALL_WORK)
        return True

    def due_search(self, now_ms: int, flushed_at_ms: int) -> Search | None:
        folds_at_ms = max(flushed_at_ms + FOLD_DELAY_MS, self._folds_paid_at_ms - FOLD_SHARE * FOLD_BURST_MS)
        if self.is_open(Search.ALL_WORK) and now_ms >= folds_at_ms:
            return Search.ALL_WORK
        return Search.URGENT_WORK if self.is_open(Search.URGENT_WORK) else None

    def note_nothing_found(self, search: Search) -> None:
        self._open -= {Search.URGENT_WORK, search}

    def note_job(self, search: Search, begun_ms: int, ended_ms: int) -> None:
        if search is Search.ALL_WORK:
            self._folds_paid_at_ms = max(self._folds_paid_at_ms, begun_ms) + FOLD_SHARE * (ended_ms - begun_ms)
