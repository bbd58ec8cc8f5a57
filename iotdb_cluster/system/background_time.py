"""The one budget of a node for work that can wait (docs/internals/storage.md, "Background time")."""

from collections.abc import Iterator
from contextlib import contextmanager
from enum import StrEnum
from math import ceil
from threading import Lock
from typing import Protocol

TIME_SHARE = 0.25
"""The fraction of one core's time that all background work together may take in the long run."""


class Work(StrEnum):
    """The kinds of background work. `status` shows the values, also as JSON keys."""

    FOLDS = "compaction"
    ORDERING = "ordering"
    SUMMARIES = "summaries"
    CHECKSUMS = "checksums"
    FILE_CHECKS = "checks"


CREDIT_MS = {Work.FOLDS: 600_000}
"""The unpaid work time up to which a kind of background work goes on without a pause.

Only compaction has such a credit, because late points slow queries down until they are compacted.
"""

_Account = tuple[Work, int | None]


class _Clock(Protocol):
    def now_ms(self) -> int: ...


class BackgroundTime:
    """A rate limiter that decides when each kind of background work may take its next step. Any thread may use it.

    The duration of a step becomes a debt of its account, and the next step waits until that is paid. Each millisecond
    that passes pays off `TIME_SHARE` milliseconds of debt, divided equally among all accounts with debts. So an account
    alone gets the whole budget, and no account waits for the debt of another one, however long that one's steps are.
    Work that is listed in `CREDIT_MS` waits only for the part of its debt that exceeds its credit.

    Each kind of work has one account. If each replica decides by itself when it works, it names its group and gets an
    account of its own. Otherwise the replica that asks most often would get all the time.
    """

    def __init__(self, clock: _Clock) -> None:
        self._clock = clock
        self._lock = Lock()
        self._debts_ms: dict[_Account, float] = {}
        self._paid_at_ms = 0
        self._pending_files: dict[Work, int] = {}

    def wait_ms(self, work: Work, group: int | None = None) -> int:
        """Return the minimum time until the next step, or 0 if the step may begin now. Ask again after waiting."""
        with self._lock:
            self._pay()
            excess_ms = self._debts_ms.get((work, group), 0) - CREDIT_MS.get(work, 0)
        return max(0, ceil(excess_ms / TIME_SHARE))

    def allows(self, work: Work, group: int | None = None) -> bool:
        return self.wait_ms(work, group) == 0

    def charge(self, work: Work, spent_ms: int, group: int | None = None) -> None:
        """Charge the duration of a finished step to this kind of work, which delays its next step."""
        with self._lock:
            self._pay()
            self._debts_ms[work, group] = self._debts_ms.get((work, group), 0) + spent_ms

    @contextmanager
    def step(self, work: Work) -> Iterator[None]:
        """Charge the duration of the `with` block to this kind of work, even if the block fails."""
        begun_at_ms = self._clock.now_ms()
        try:
            yield
        finally:
            self.charge(work, self._clock.now_ms() - begun_at_ms)

    def _pay(self) -> None:
        now_ms = self._clock.now_ms()
        earned_ms = (now_ms - self._paid_at_ms) * TIME_SHARE
        self._paid_at_ms = now_ms
        # The smallest debts come first, because the others share what they leave.
        debts = sorted(self._debts_ms.items(), key=lambda item: item[1])
        self._debts_ms = {}
        for position, (account, debt_ms) in enumerate(debts):
            paid_ms = min(debt_ms, earned_ms / (len(debts) - position))
            earned_ms -= paid_ms
            if paid_ms < debt_ms:
                self._debts_ms[account] = debt_ms - paid_ms

    def note_pending(self, work: Work, files: int) -> None:
        """Record about how many data files of the node wait for this work. Only `status` depends on it."""
        self._pending_files[work] = files

    def pending_files(self, work: Work) -> int:
        return self._pending_files.get(work, 0)
