"""The jobs of a store that have failed without an effect, and when each may be repeated."""

from collections.abc import Collection, Iterable
from dataclasses import dataclass

FIRST_PAUSE_MS = 10_000
"""The pause after a job's first failure. It doubles with each further failure, up to `LONGEST_PAUSE_MS`.

A retry usually succeeds if faulty memory was the cause, whereas a bug makes the job fail each time.
"""

LONGEST_PAUSE_MS = 3_600_000

FORGOTTEN_AFTER_MS = 86_400_000
"""The time after the end of its pause at which a failed job is forgotten, if it has not been tried again."""

MEMORY = "memory"
"""The name that stands for the input of a flush, which is the points in memory. No file has this path."""


@dataclass(slots=True)
class FailedJob:
    """Why a job has failed, how often, and when it may be repeated."""

    reason: str
    attempts: int
    retry_at_ms: int | None = None
    """The time at which the pause ends. None until the next `FailedJobs.advance`, because a store has no clock."""
    is_paused: bool = True

    @property
    def pause_ms(self) -> int:
        doublings = min(self.attempts - 1, LONGEST_PAUSE_MS.bit_length())
        return min(FIRST_PAUSE_MS << doublings, LONGEST_PAUSE_MS)

    def retry_in_ms(self, now_ms: int) -> int:
        return self.pause_ms if self.retry_at_ms is None else max(0, self.retry_at_ms - now_ms)


class FailedJobs:
    """The last failed job of each input file, and of the flush. One thread at a time changes it, and any may read it.

    The pause before a retry belongs to the input files, because compaction may choose them for another job next.
    """

    def __init__(self) -> None:
        self.by_input: dict[str, FailedJob] = {}
        """The failed jobs by the path of each input file, or by `MEMORY` for a flush.

        Each change makes a new dictionary.
        """
        self._due_at_ms = 0
        """The time before which no pause ends, so that `advance` has nothing to do."""

    def __bool__(self) -> bool:
        return bool(self.by_input)

    def __repr__(self) -> str:
        return repr(self.by_input)

    @property
    def paused(self) -> frozenset[str]:
        return frozenset([path for path, job in self.by_input.items() if job.is_paused])

    @property
    def flush(self) -> FailedJob | None:
        """The last flush, if it has failed."""
        return self.by_input.get(MEMORY)

    @property
    def compaction(self) -> FailedJob | None:
        """The compaction that has failed most often, if any."""
        jobs = (job for path, job in self.by_input.items() if path != MEMORY)
        return max(jobs, key=lambda job: job.attempts, default=None)

    def note(self, inputs: Collection[str], reason: str, least_attempts: int = 1) -> None:
        """Record that a job with these inputs has failed, which pauses them."""
        earlier = [self.by_input[path].attempts for path in inputs if path in self.by_input]
        job = FailedJob(reason, max(least_attempts, 1 + max(earlier, default=0)))
        self.by_input = self.by_input | dict.fromkeys(inputs, job)
        self._due_at_ms = 0

    def forget(self, inputs: Iterable[str]) -> None:
        """Forget the failures of these inputs, for example because a job has succeeded or their points were deleted."""
        if self.by_input:
            gone = set(inputs)
            self.by_input = {path: job for path, job in self.by_input.items() if path not in gone}

    def advance(self, now_ms: int) -> bool:
        """Start and end the pauses by the current time, and return True if one has ended.

        A store has no clock of its own.
        """
        if not self.by_input or now_ms < self._due_at_ms:
            return False
        has_ended = False
        outdated: list[str] = []
        self._due_at_ms = now_ms + LONGEST_PAUSE_MS
        for path, job in self.by_input.items():
            if job.retry_at_ms is None:
                job.retry_at_ms = now_ms + job.pause_ms
            if now_ms < job.retry_at_ms:
                self._due_at_ms = min(self._due_at_ms, job.retry_at_ms)
            elif job.is_paused:
                job.is_paused = False
                has_ended = True
            elif now_ms >= job.retry_at_ms + FORGOTTEN_AFTER_MS:
                outdated.append(path)
        self.forget(outdated)
        return has_ended
