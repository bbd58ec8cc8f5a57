"""A process keeps some freed memory for ordinary requests, and returns what large ones leave behind."""

import ctypes
import platform
import weakref
from unittest.mock import Mock

import pyarrow as pa
import pytest

from iotdb_cluster.system.allocators import (
    LEFTOVER_BYTES,
    RETURN_COUNT,
    TIGHT_SPARE_MB,
    Leftovers,
    keep_freed_memory,
    return_freed_memory,
)
from iotdb_cluster.system.machine_memory import SHORT_SPARE_MB
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.helpers.name_caches import forget_names, with_names


def test_the_c_library_takes_the_settings():
    assert (platform.libc_ver()[0] == "glibc") == keep_freed_memory()


def test_both_allocators_are_told_to_return_freed_memory(monkeypatch):
    return_freed_memory()
    library, pool = Mock(), Mock()
    monkeypatch.setattr(ctypes, "CDLL", lambda name: library)
    monkeypatch.setattr(pa, "default_memory_pool", lambda: pool)
    return_freed_memory()
    pool.release_unused.assert_called_once_with()
    library.malloc_trim.assert_called_once_with(0)


class Process:
    used_bytes = freed_bytes = release_count = urgent_count = 0
    spare_mb = 10_000

    def __init__(self):
        self.leftovers = Leftovers(self.release, lambda: self.spare_mb, lambda: self.used_bytes + self.freed_bytes)

    def release(self, *, is_idle, is_urgent):
        self.urgent_count += is_urgent
        self.freed_bytes = 0
        self.release_count += 1

    def run(self, *, is_idle, checks=3 * RETURN_COUNT):
        for _ in range(checks):
            self.leftovers.check(is_idle=is_idle)


def test_only_an_idle_process_returns_memory_and_only_after_it_has_grown_much():
    process = Process()
    process.freed_bytes = LEFTOVER_BYTES
    process.run(is_idle=True)
    process.freed_bytes += 1
    process.run(is_idle=False)
    assert 0 == process.release_count
    process.run(is_idle=True)
    assert (1, 0) == (process.release_count, process.freed_bytes)


def test_memory_is_returned_although_a_waiting_request_held_it_at_first():
    process = Process()
    process.used_bytes = 2 * LEFTOVER_BYTES
    process.run(is_idle=True, checks=3)
    process.used_bytes, process.freed_bytes = 0, process.used_bytes
    process.run(is_idle=True)
    assert 0 == process.freed_bytes


def test_a_process_accepts_a_size_that_it_needs_until_it_has_shrunk():
    process = Process()
    process.used_bytes = 2 * LEFTOVER_BYTES
    process.run(is_idle=True)
    assert RETURN_COUNT == process.release_count
    process.used_bytes = 0
    process.run(is_idle=False, checks=1)
    process.freed_bytes = 2 * LEFTOVER_BYTES
    process.run(is_idle=True)
    assert 0 == process.freed_bytes


def test_earlier_requests_do_not_use_up_the_attempts():
    process = Process()
    process.used_bytes = 2 * LEFTOVER_BYTES
    process.run(is_idle=True, checks=RETURN_COUNT - 1)
    process.used_bytes = 4 * LEFTOVER_BYTES
    process.run(is_idle=True, checks=3)
    process.used_bytes = process.freed_bytes = 2 * LEFTOVER_BYTES
    process.run(is_idle=True)
    assert 0 == process.freed_bytes


@pytest.mark.parametrize("is_tight", [False, True])
def test_on_a_tight_machine_memory_is_returned_that_work_has_freed_without_growth(is_tight):
    process = Process()
    process.spare_mb, process.used_bytes = TIGHT_SPARE_MB - is_tight, 2 * LEFTOVER_BYTES
    process.run(is_idle=True)
    process.used_bytes, process.freed_bytes = 0, process.used_bytes
    process.run(is_idle=False, checks=1)
    process.run(is_idle=True)
    assert (RETURN_COUNT + is_tight, is_tight) == (process.release_count, process.freed_bytes == 0)


def test_on_a_machine_that_is_short_of_memory_a_busy_process_returns_what_it_has_freed():
    process = Process()
    process.spare_mb, process.freed_bytes = SHORT_SPARE_MB - 1, 2 * LEFTOVER_BYTES
    process.run(is_idle=False)
    assert (1, 0) == (process.urgent_count, process.freed_bytes)


def test_a_process_that_has_accepted_its_size_gives_up_its_caches_once_when_memory_becomes_short():
    process = Process()
    process.used_bytes = 2 * LEFTOVER_BYTES
    process.run(is_idle=True)
    process.spare_mb = SHORT_SPARE_MB - 1
    process.run(is_idle=False)
    assert (RETURN_COUNT + 1, 1) == (process.release_count, process.urgent_count)


def test_a_cache_of_names_is_emptied_with_the_others_and_not_kept_alive_by_them():
    cache = with_names(BoundedCache(10))
    cache.put("name", 1)
    forget_names()
    assert cache.get("name") is None
    reference = weakref.ref(cache)
    del cache
    assert reference() is None
