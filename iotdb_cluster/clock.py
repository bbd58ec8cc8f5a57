"""The source of time. It is passed in, so that the simulator can run the same code on virtual time."""

import time
from typing import NamedTuple, Protocol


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


class Deadline(NamedTuple):
    """The monotonic time at which a call gives up. Every step of the call shares it."""

    at_ms: int

    @classmethod
    def after(cls, clock: Clock, timeout_ms: int) -> "Deadline":
        return cls(clock.now_ms() + timeout_ms)

    def left_ms(self, now_ms: int) -> int:
        """Remaining milliseconds, at least 0."""
        return max(0, self.at_ms - now_ms)

    def has_passed(self, now_ms: int) -> bool:
        return now_ms >= self.at_ms
