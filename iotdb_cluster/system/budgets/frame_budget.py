"""The memory that the large requests of a node share (docs/internals/overload.md, "Large requests")."""

import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from math import inf

from iotdb_cluster.system.budgets.fair_semaphore import POLL_S

STEP_BYTES = 1024 * 1024
"""The step in which a request reserves memory while it arrives. So a length that is only announced holds little memory.
"""

SLOW_STEP_S = 1.0
"""The time for one step beyond which a sender counts as slow."""

SLOW_SHARE = 0.25
"""The fraction of the budget that slow senders may keep while others wait. So a slow link works on a busy node, too."""


@dataclass(eq=False)
class Share:
    """The part of the memory budget that one request holds."""

    held_bytes: int = 0
    wanted_bytes: int = 0
    """The additional bytes for which the request waits."""
    receives_since_s: float = inf
    """When the request got the memory for the bytes that are arriving now.

    Infinite while it does not wait for its sender.
    """
    granted: threading.Event = field(default_factory=threading.Event)


class FrameBudget:
    """A memory budget for large requests, which serves the oldest request first. Any thread may use it.

    Incomplete requests could fill the budget and wait for each other, and a request may be larger than the budget. So
    one request at a time is the *overdraft*: it does not count, and never waits.

    Invariant: all other requests hold at most `limit_bytes` together.
    """

    def __init__(self, limit_bytes: int) -> None:
        self._limit_bytes = limit_bytes
        self._guard = threading.Lock()
        self._counted: list[Share] = []
        """The requests that count against the limit, oldest first."""
        self._overdraft: Share | None = None

    @property
    def waiting_count(self) -> int:
        with self._guard:
            return sum(share.wanted_bytes > 0 for share in self._counted)

    def try_grow(self, share: Share, size_bytes: int) -> bool:
        """Ask for more bytes, and return whether they were granted at once. If not, `wait` or `release` must follow."""
        with self._guard:
            share.receives_since_s = inf
            share.wanted_bytes = size_bytes
            share.granted.clear()
            if share is self._overdraft:
                _grant(share)
                return True
            if share not in self._counted:
                self._counted.append(share)
            self._grant_in_order()
            return share.granted.is_set()

    def wait(self, share: Share, gives_up: Callable[[], bool]) -> bool:
        """Wait for the bytes that `try_grow` has asked for. False as soon as `gives_up` is true."""
        while not share.granted.wait(POLL_S):
            if gives_up():
                return False
        return True

    def release(self, share: Share) -> None:
        with self._guard:
            if share is self._overdraft:
                self._overdraft = None
            else:
                self._counted.remove(share)
            self._grant_in_order()

    def must_yield(self, share: Share) -> bool:
        """Tell whether this request must give up its memory, because its sender is slow while other requests wait.

        Slow requests may keep `SLOW_SHARE` of the budget together, and beyond that the largest one gives up first. The
        one request that may exceed the budget always gives up if it is slow.
        """
        slow_since_s = time.monotonic() - SLOW_STEP_S
        if share.receives_since_s > slow_since_s or not self.waiting_count:
            return False
        with self._guard:
            if share is self._overdraft:
                return True
            slow_sizes = [other.held_bytes for other in self._counted if other.receives_since_s <= slow_since_s]
        return sum(slow_sizes) > self._limit_bytes * SLOW_SHARE and share.held_bytes == max(slow_sizes)

    def _grant_in_order(self) -> None:
        free_bytes = self._limit_bytes - sum(share.held_bytes for share in self._counted)
        for share in [share for share in self._counted if share.wanted_bytes]:
            if share.wanted_bytes <= free_bytes:
                free_bytes -= share.wanted_bytes
            elif self._overdraft is None:
                self._overdraft = share
                self._counted.remove(share)
                free_bytes += share.held_bytes
            else:
                return
            _grant(share)


def _grant(share: Share) -> None:
    share.held_bytes += share.wanted_bytes
    share.wanted_bytes = 0
    share.granted.set()
