"""The source of time. It is passed in, so that the simulator can run the same code on virtual time."""

import time
from collections.abc import Callable
from contextvars import ContextVar
from typing import Protocol

TELL_INTERVAL_MS = 1_000
"""The minimum time between two progress notifications to the caller of a request."""

OnProgress = Callable[[int], bool]
"""A callback that follows a transfer.

It gets a number of transferred bytes, and returns False if nobody needs the rest.
"""


class Clock(Protocol):
    """A source of monotonic time for timeouts, and of wall-clock time for people and their data."""

    def now_ms(self) -> int:
        """Return the monotonic time in milliseconds. Its zero has no meaning."""

    def wall_ns(self) -> int:
        """Return the nanoseconds since 1970 UTC. The value may jump in both directions."""


class MonotonicClock:
    def now_ms(self) -> int:
        return time.monotonic_ns() // 1_000_000

    def wall_ns(self) -> int:
        return time.time_ns()


class RequestProgress:
    """The time at which a request's transfer last advanced (docs/internals/consensus.md, "Slow links").

    Each thread has one, and only that thread notes progress. Progress prolongs the deadlines of
    `Deadline.after_silence`. The thread of a connection also passes the progress on with `tell_caller`, which returns
    False if the caller has left.
    """

    __slots__ = ("_is_awaited", "_tell_at_ms", "_tell_caller", "at_ms")

    def __init__(self, tell_caller: Callable[[], bool] = lambda: True) -> None:
        self._tell_caller = tell_caller
        self._tell_at_ms: int | None = None
        self._is_awaited = True
        self.at_ms: int | None = None

    @staticmethod
    def current() -> RequestProgress:
        """Return the progress object of this thread, creating it if needed. In the simulator, each task has its own."""
        return _CURRENT.get(None) or RequestProgress().make_current()

    def make_current(self) -> RequestProgress:
        _CURRENT.set(self)
        return self

    def note(self, now_ms: int) -> None:
        """Record that the transfer has advanced, and tell the caller at most once per `TELL_INTERVAL_MS`.

        A request whose caller has left loses its extra time. Otherwise clients that retry would use up all threads.
        """
        if self._tell_at_ms is None or now_ms >= self._tell_at_ms:
            self._tell_at_ms = now_ms + TELL_INTERVAL_MS
            self._is_awaited = self._tell_caller()
        self.at_ms = now_ms if self._is_awaited else None


_CURRENT: ContextVar[RequestProgress] = ContextVar("request_progress")


class Deadline:
    """The monotonic time at which a call gives up.

    All steps of the call share it. An earlier deadline compares as less.
    """

    __slots__ = ("_first_ms", "_progress", "_silence_ms")

    def __init__(self, at_ms: int, progress: RequestProgress | None = None, silence_ms: int = 0) -> None:
        self._first_ms = at_ms
        self._progress = progress
        self._silence_ms = silence_ms

    @classmethod
    def after(cls, clock: Clock, timeout_ms: int) -> Deadline:
        return cls(clock.now_ms() + timeout_ms)

    @classmethod
    def after_silence(cls, clock: Clock, timeout_ms: int) -> Deadline:
        """Create a deadline whose timeout restarts whenever the current request makes progress."""
        return cls(clock.now_ms() + timeout_ms, RequestProgress.current(), timeout_ms)

    @property
    def at_ms(self) -> int:
        progress = self._progress
        if progress is None or progress.at_ms is None:
            return self._first_ms
        return max(self._first_ms, progress.at_ms + self._silence_ms)

    def fixed(self) -> Deadline:
        """Return a copy that progress no longer extends.

        Retries need such a deadline, because sending a request again and again is no real progress.
        """
        return Deadline(self.at_ms)

    def left_ms(self, now_ms: int) -> int:
        """Return the remaining milliseconds, at least 0."""
        return max(0, self.at_ms - now_ms)

    def has_passed(self, now_ms: int) -> bool:
        return now_ms >= self.at_ms

    def __lt__(self, other: Deadline) -> bool:
        return self.at_ms < other.at_ms

    def __repr__(self) -> str:
        return f"Deadline({self.at_ms})"
