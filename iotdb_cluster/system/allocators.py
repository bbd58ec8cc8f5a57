"""Tells the memory allocators what to keep, and what to return to the system."""

import ctypes
import gc
import mmap
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import NoReturn, Protocol

import pyarrow as pa

from iotdb_cluster.system.machine_memory import SHORT_SPARE_MB, read_memory

_M_TRIM_THRESHOLD, _M_TOP_PAD, _M_MMAP_THRESHOLD, _M_ARENA_MAX = -1, -2, -3, -8

KEPT_BYTES = 16 * 1024 * 1024
GROWTH_BYTES = 1024 * 1024
MAPPED_BYTES = 16 * 1024 * 1024
ARENAS = 2

LEFTOVER_BYTES = 64 * 1024 * 1024
"""The growth after which an idle process returns its freed memory. Ordinary requests take less."""
IDLE_CHECK_S = 0.2
IDLE_CPU_SHARE = 0.25
"""A process is idle if it has used less than this share of one core between two checks."""
RETURN_COUNT = 10
RETURN_PAUSE_S = 0.5
TIGHT_SPARE_MB = 768
"""The spare memory of the machine below which the largest requests may no longer fit."""


def keep_freed_memory() -> bool:
    """Let this process keep some freed memory for its next messages; False if the C library can't do that.

    By default, glibc returns freed blocks above 128 kB to the system, which has to clear new pages later. That took a
    fifth of the processor time of a node that received tablets of 88 kB. Each arena keeps its own memory. Two are
    enough, because the interpreter lets one thread allocate at a time.
    """
    if (mallopt := getattr(ctypes.CDLL(None), "mallopt", None)) is None:
        return False
    chosen = {
        _M_ARENA_MAX: ARENAS,
        _M_TRIM_THRESHOLD: KEPT_BYTES,
        _M_TOP_PAD: GROWTH_BYTES,
        _M_MMAP_THRESHOLD: MAPPED_BYTES,
    }
    taken = [mallopt(parameter, value) for parameter, value in chosen.items()]
    return all(taken)


def return_freed_memory() -> None:
    """Return the memory that large jobs, such as flushes and compactions, have freed to the operating system.

    Otherwise a node without load keeps 200 MB more than it needs.

    Under load, the next points need some of that memory again, so do not call this after each job.
    """
    pa.default_memory_pool().release_unused()
    if (trim := getattr(ctypes.CDLL(None), "malloc_trim", None)) is not None:
        trim(0)


def resident_bytes() -> int:
    """Return the resident memory of this process. Only Linux tells it."""
    return int(Path("/proc/self/statm").read_bytes().split()[1]) * mmap.PAGESIZE


class Release(Protocol):
    """Returns the memory that a process does not need. `is_urgent` tells that the machine is short of memory."""

    def __call__(self, *, is_idle: bool, is_urgent: bool) -> None: ...


class Leftovers:
    """Returns the memory that large requests have left behind, as soon as the process is idle.

    A node, its gateway and its process for standard SQL share one machine. If each kept what its largest request has
    needed, the next large request would not fit. A busy process is left alone, because it would take the memory again.

    A process may be idle while its request still holds the memory, and waits for another process. So it tries
    `RETURN_COUNT` times before it accepts its new size.

    Work can also free memory without any growth, as when it drops a database. So while the machine has less than
    `TIGHT_SPARE_MB` to spare, the process also tries once after each time that it was busy.

    With less than `SHORT_SPARE_MB`, a process does not wait until it is idle, and it also empties its caches of names.
    It does so once when the shortage begins, because another process may be the one that grows.
    """

    def __init__(
        self, release: Release, spare_mb: Callable[[], int], measure: Callable[[], int] = resident_bytes
    ) -> None:
        self._release = release
        self._spare_mb = spare_mb
        self._measure = measure
        self._first_bytes = self._usual_bytes = self._tried_bytes = measure()
        self._attempts = 0
        self._was_busy = self._was_short = False

    def check(self, *, is_idle: bool) -> bool:
        """Call `release` if that is due, and tell whether it was."""
        size_bytes = self._measure()
        has_grown = size_bytes > self._usual_bytes + LEFTOVER_BYTES
        if not has_grown:
            self._usual_bytes = min(self._usual_bytes, size_bytes)
        if not has_grown or size_bytes > self._tried_bytes + LEFTOVER_BYTES:
            self._attempts = 0  # Each large request gets all attempts.
        was_busy, self._was_busy = self._was_busy, not is_idle
        is_short = size_bytes > self._first_bytes + LEFTOVER_BYTES and self._spare_mb() < SHORT_SPARE_MB
        was_short, self._was_short = self._was_short, is_short
        is_urgent = is_short and (has_grown or not was_short)
        if not is_urgent and not (is_idle and (has_grown or (was_busy and self._spare_mb() < TIGHT_SPARE_MB))):
            return False
        self._release(is_idle=is_idle, is_urgent=is_urgent)
        self._tried_bytes = self._measure()
        self._attempts += 1
        if self._attempts == RETURN_COUNT:
            self._usual_bytes, self._attempts = self._tried_bytes, 0
        return True

    def watch(self) -> NoReturn:
        while True:
            used_s = time.process_time()
            time.sleep(IDLE_CHECK_S)
            if self.check(is_idle=time.process_time() - used_s < IDLE_CPU_SHARE * IDLE_CHECK_S):
                time.sleep(RETURN_PAUSE_S)


def watch_leftovers(empty_caches: Callable[[], None], *, collects_garbage: bool) -> None:
    """Run `Leftovers` in a thread, for the rest of the process's life. Does nothing on other systems than Linux.

    `empty_caches` is called when the machine is short of memory.

    With `collects_garbage`, an idle process first frees the objects that only reference cycles hold. Python does that
    after a number of new objects, however large they are. A collection stops all threads, so it is not for a process
    with a schema.
    """

    def release(*, is_idle: bool, is_urgent: bool) -> None:
        if is_urgent:
            empty_caches()
        if collects_garbage and is_idle:
            gc.collect()
        return_freed_memory()

    if sys.platform == "linux":
        leftovers = Leftovers(release, lambda: read_memory().spare_mb)
        threading.Thread(target=leftovers.watch, name="leftovers", daemon=True).start()
