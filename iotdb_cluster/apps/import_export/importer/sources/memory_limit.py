"""Limits the memory of the libraries that unpack archives and workbooks, which trust what a file declares."""

import mmap
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from iotdb_cluster.errors import ValueRefused

UNPACKING_MAX_BYTES = 512 * 1024 * 1024


@contextmanager
def limited_memory(name: str, remedy: str) -> Iterator[None]:
    """Raise `ValueRefused` for the file `name` if the process grows by more than `UNPACKING_MAX_BYTES` in the block.

    A lower limit that the process already has stays in force. Only Linux can enforce such a limit.
    """
    if sys.platform != "linux":
        yield
        return
    import resource

    soft, hard = resource.getrlimit(resource.RLIMIT_DATA)
    used_bytes = int(Path("/proc/self/statm").read_bytes().split()[5]) * mmap.PAGESIZE
    allowed_bytes = (
        UNPACKING_MAX_BYTES if soft == resource.RLIM_INFINITY else min(UNPACKING_MAX_BYTES, soft - used_bytes)
    )
    try:
        resource.setrlimit(resource.RLIMIT_DATA, (used_bytes + allowed_bytes, hard))
        try:
            yield
        finally:
            resource.setrlimit(resource.RLIMIT_DATA, (soft, hard))
    except MemoryError as error:
        raise ValueRefused(f"{name}: needs more than {allowed_bytes >> 20} MB of memory to unpack; {remedy}") from error
