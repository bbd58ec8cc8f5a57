"""Measures how long a node's event loop waits for the disk of its Raft log."""

from collections.abc import Callable
from typing import NamedTuple

from iotdb_cluster.clock import Clock


class Syncs(NamedTuple):
    """The mean and the longest wait for the disk during some period."""

    mean_ms: int | None = None
    """The mean duration of a sync, or None if there was no sync."""
    longest_ms: int = 0


class SyncTimes:
    """Measures how long the node's event loop waits for the disk.

    Any thread may read `running_ms`. The other methods are called only in a turn (an iteration of that loop).
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._began_at_ms: int | None = None
        self._count = 0
        self._total_ms = 0
        self._longest_ms = 0

    def measure[T](self, work: Callable[[], T], *, is_sync: bool = True) -> T:
        """Run `work`, record its duration, and return its result.

        Work that is not a sync often needs no disk, so it counts only for the longest wait, not for the mean.
        """
        self._began_at_ms = began_at_ms = self._clock.now_ms()
        result = work()
        self._began_at_ms = None
        took_ms = self._clock.now_ms() - began_at_ms
        self._longest_ms = max(self._longest_ms, took_ms)
        if is_sync:
            self._count += 1
            self._total_ms += took_ms
        return result

    @property
    def running_ms(self) -> int:
        """How long the event loop has been waiting for the disk at this moment, or 0 if it is not waiting."""
        began_at_ms = self._began_at_ms
        return 0 if began_at_ms is None else self._clock.now_ms() - began_at_ms

    def take(self) -> Syncs:
        """Return the mean and the longest wait since the last call, and begin measuring anew."""
        syncs = Syncs(self._total_ms // self._count if self._count else None, self._longest_ms)
        self._count = self._total_ms = self._longest_ms = 0
        return syncs
