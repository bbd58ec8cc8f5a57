"""The C library accepts the settings by which it keeps freed memory."""

import ctypes
import platform
from unittest.mock import Mock

import pyarrow as pa

from iotdb_cluster.system.allocators import keep_freed_memory, return_freed_memory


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
