"""Tells the memory allocators what to keep, and what to return to the system."""

import ctypes

import pyarrow as pa

_M_TRIM_THRESHOLD, _M_TOP_PAD, _M_MMAP_THRESHOLD, _M_ARENA_MAX = -1, -2, -3, -8

KEPT_BYTES = 16 * 1024 * 1024
GROWTH_BYTES = 1024 * 1024
MAPPED_BYTES = 16 * 1024 * 1024
ARENAS = 2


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
