"""Samples the anonymous memory of processes. The kernel's own peak includes mapped files."""

import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from math import inf

from bench.shapes.small_node import anonymous_mb

SAMPLE_S = 0.025


@contextmanager
def repeating(action: Callable[[], None], pause_s: float) -> Iterator[None]:
    """Call a function in a thread, again and again. Its error is raised at the end."""
    has_ended = threading.Event()

    def repeat() -> None:
        while not has_ended.wait(pause_s):
            action()

    with ThreadPoolExecutor(1) as thread:
        repeated = thread.submit(repeat)
        try:
            yield
        finally:
            has_ended.set()
            repeated.result()


class MemoryWatch:
    def __init__(self, pids: Callable[[], Iterable[int]]) -> None:
        self._pids = pids
        self._samples: dict[int, list[tuple[float, float]]] = defaultdict(list)
        """By process: the monotonic time, and the memory in MB."""

    def sample(self) -> None:
        for pid in self._pids():
            self._samples[pid].append((time.monotonic(), anonymous_mb(pid)))

    def growth_mb(self, pid: int, before_mb: float, from_s: float, to_s: float = inf) -> float:
        """How far the peak within a time lay above `before_mb`."""
        during = [used_mb for at_s, used_mb in self._samples[pid] if from_s <= at_s <= to_s]
        return max([before_mb, *during]) - before_mb
