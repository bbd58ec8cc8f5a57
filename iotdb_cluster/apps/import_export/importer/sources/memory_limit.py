"""Limits the memory of the libraries that unpack archives, workbooks and Parquet, which trust what a file declares."""

import mmap
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from iotdb_cluster.errors import ValueRefused

UNPACKING_MAX_BYTES = 512 * 1024 * 1024


@contextmanager
def limited_memory(name: str, remedy: str, extra_bytes: int = 0) -> Iterator[None]:
    """Raise `ValueRefused` for the file `name` if the process grows by more than `UNPACKING_MAX_BYTES` in the block.

    It may grow by `extra_bytes` more. A lower limit that the process already has stays in force. Only Linux can enforce
    such a limit, and it does not count the address space that an allocator has reserved before: up to 1 GB for Arrow.
    """
    if sys.platform != "linux":
        yield
        return
    import resource

    soft, hard = resource.getrlimit(resource.RLIMIT_DATA)
    used_bytes = int(Path("/proc/self/statm").read_bytes().split()[5]) * mmap.PAGESIZE
    allowed_bytes = UNPACKING_MAX_BYTES + extra_bytes
    if soft != resource.RLIM_INFINITY:
        allowed_bytes = min(allowed_bytes, soft - used_bytes)
    try:
        resource.setrlimit(resource.RLIMIT_DATA, (used_bytes + allowed_bytes, hard))
        try:
            yield
        finally:
            resource.setrlimit(resource.RLIMIT_DATA, (soft, hard))
    except MemoryError as error:
        raise ValueRefused(f"{name}: needs more than {allowed_bytes >> 20} MB of memory to unpack; {remedy}") from error
