"""The pause before the next attempt to connect to a node that could not be reached."""

import re
import threading
from collections.abc import Callable

from iotdb_cluster.errors import Unreachable
from iotdb_cluster.pending import doubling_pause

FIRST_PAUSE_MS = 20
LONGEST_PAUSE_MS = 500
"""The longest pause. It is well below an election timeout, so a returning node hears its leader before it campaigns."""

_TIME = re.compile(r"\d+ ms")
"""Matches the durations in error messages. They vary a little each time, so comparisons ignore them."""


class Backoff:
    """The exponential backoff for connecting to one address. The pause doubles after each failure, up to a limit.

    The actual pause is random, between half and all of it. The lanes and pooled connections to one port of a node share
    one `Backoff`, so a dead node costs few attempts.
    """

    def __init__(self, now_ms: Callable[[], int], draw: Callable[[int, int], int]) -> None:
        self._now_ms = now_ms
        self._draw = draw
        self._guard = threading.Lock()
        self._failures = 0
        self._next_at_ms = 0
        self._why = ""

    def check(self) -> None:
        if self._failures and self._now_ms() < self._next_at_ms:
            raise Unreachable(self._why)

    def failed(self, why: str) -> bool:
        """Record a failed attempt to connect, and return True if its reason differs from that of the last attempt.

        The first of a series of failures always counts as different. Times in the reasons are ignored.
        """
        with self._guard:
            news = self._failures == 0 or _TIME.sub("", why) != _TIME.sub("", self._why)
            self._why = why
            pause_ms = doubling_pause(self._failures, FIRST_PAUSE_MS, LONGEST_PAUSE_MS)
            self._failures += 1
            self._next_at_ms = self._now_ms() + self._draw(pause_ms // 2, pause_ms)
            return news

    def succeeded(self) -> bool:
        """Note a successful attempt; True if the one before had failed."""
        with self._guard:
            had_failed = self._failures > 0
            self._failures = 0
            return had_failed
