"""The source of time. It is passed in, so that the simulator can run the same code on virtual time."""

import time
from collections.abc import Callable
from contextvars import ContextVar
from typing import Protocol

TELL_INTERVAL_MS = 1_000
"""A caller hears of the progress of its request at most so often."""

OnProgress = Callable[[int], bool]
"""Follows a transfer: it gets a number of bytes that have moved, and returns False if nobody needs the rest."""


class Clock(Protocol):
    """Monotonic time for timeouts, and wall time for people and their data."""

    def now_ms(self) -> int:
        """Monotonic time in milliseconds. Its zero has no meaning."""

    def wall_ns(self) -> int:
        """Nanoseconds since 1970 UTC. May jump in both directions."""


class MonotonicClock:
    def now_ms(self) -> int:
        return time.monotonic_ns() // 1_000_000

    def wall_ns(self) -> int:
        return time.time_ns()


class RequestProgress:
    """When a transfer last advanced for which one request waits (docs/internals/consensus.md, "Slow links").

    Each thread has one, and only that thread notes progress. It prolongs the deadlines of `Deadline.after_silence`.
    The thread of a connection also passes it on with `tell_caller`, which returns False if the caller has left.
    """

    __slots__ = ("_is_awaited", "_tell_at_ms", "_tell_caller", "at_ms")

    def __init__(self, tell_caller: Callable[[], bool] = lambda: True) -> None:
        self._tell_caller = tell_caller
        self._tell_at_ms: int | None = None
        self._is_awaited = True
        self.at_ms: int | None = None

    @staticmethod
    def current() -> "RequestProgress":
        """That of this thread. In the simulator, each task has its own."""
        return _CURRENT.get(None) or RequestProgress().make_current()

    def make_current(self) -> "RequestProgress":
        _CURRENT.set(self)
        return self

    def note(self, now_ms: int) -> None:
        """A request whose caller has left loses its extra time. Else clients that retry would use up all threads."""
        if self._tell_at_ms is None or now_ms >= self._tell_at_ms:
            self._tell_at_ms = now_ms + TELL_INTERVAL_MS
            self._is_awaited = self._tell_caller()
        self.at_ms = now_ms if self._is_awaited else None


_CURRENT: ContextVar[RequestProgress] = ContextVar("request_progress")


class Deadline:
    """The monotonic time at which a call gives up. Every step of the call shares it. The earlier one is the lesser."""

    __slots__ = ("_first_ms", "_progress", "_silence_ms")

    def __init__(self, at_ms: int, progress: RequestProgress | None = None, silence_ms: int = 0) -> None:
        self._first_ms = at_ms
        self._progress = progress
        self._silence_ms = silence_ms

    @classmethod
    def after(cls, clock: Clock, timeout_ms: int) -> "Deadline":
        return cls(clock.now_ms() + timeout_ms)

    @classmethod
    def after_silence(cls, clock: Clock, timeout_ms: int) -> "Deadline":
        """A deadline whose timeout begins again whenever the present request makes progress."""
        return cls(clock.now_ms() + timeout_ms, RequestProgress.current(), timeout_ms)

    @property
    def at_ms(self) -> int:
        progress = self._progress
        if progress is None or progress.at_ms is None:
            return self._first_ms
        return max(self._first_ms, progress.at_ms + self._silence_ms)

    def fixed(self) -> "Deadline":
        """The deadline as it is now. Retries need that: a request that is sent again and again makes no progress."""
        return Deadline(self.at_ms)

    def left_ms(self, now_ms: int) -> int:
        """Remaining milliseconds, at least 0."""
        return max(0, self.at_ms - now_ms)

    def has_passed(self, now_ms: int) -> bool:
        return now_ms >= self.at_ms

    def __lt__(self, other: "Deadline") -> bool:
        return self.at_ms < other.at_ms

    def __repr__(self) -> str:
        return f"Deadline({self.at_ms})"
