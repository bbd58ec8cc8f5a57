"""Limits how many large request bodies the gateway converts at a time.

Parsed values take up to twenty times the memory of their text. Python computes in one thread at a time, so more
conversions at once would not finish sooner.
"""

import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from iotdb_cluster.errors import Busy
from iotdb_cluster.system.allocators import return_freed_memory
from iotdb_cluster.system.budgets.admission import HUGE_REQUEST_BYTES, SMALL_REQUEST_BYTES
from iotdb_cluster.system.switch_interval import SHORT_INTERVAL
from iotdb_cluster.types.helpers.sizes import MIB

BATCH_MAX_BYTES = 2 * MIB
"""The size up to which a large body counts as an ordinary batch of a collector. It never waits behind a larger one."""
BATCHES_AT_ONCE = 8
LARGER_BODIES_AT_ONCE = 2
"""With two, one body can be converted while the rows of the other wait for the cluster.

Only one of them may be above `HUGE_REQUEST_BYTES`. A node writes such requests one at a time anyway.
"""


class Conversions:
    """The permits to convert large bodies. Any thread may use them."""

    def __init__(self, wait_s: float) -> None:
        self._wait_s = wait_s
        self._batches = threading.Semaphore(BATCHES_AT_ONCE)
        self._larger_bodies = threading.Semaphore(LARGER_BODIES_AT_ONCE)
        self._huge_bodies = threading.Semaphore(1)

    @contextmanager
    def permit(self, size_bytes: int) -> Iterator[None]:
        """Wait until a body of this size after decompression may be converted. A small body never waits.

        Raises `Busy` if no permit becomes free in time.
        """
        if size_bytes <= SMALL_REQUEST_BYTES:
            yield
            return
        is_batch = size_bytes <= BATCH_MAX_BYTES
        with ExitStack() as held:
            if size_bytes > HUGE_REQUEST_BYTES:
                held.enter_context(self._one_of(self._huge_bodies))
            held.enter_context(self._one_of(self._batches if is_batch else self._larger_bodies))
            if not is_batch:
                held.callback(return_freed_memory)  # The node on the same machine may need it next.
            with SHORT_INTERVAL:
                yield

    @contextmanager
    def _one_of(self, permits: threading.Semaphore) -> Iterator[None]:
        if not permits.acquire(timeout=self._wait_s):
            raise Busy(
                f"the request has waited for {self._wait_s:.0f} s behind other large bodies, and had no effect: "
                "try again soon, or send smaller batches"
            )
        try:
            yield
        finally:
            permits.release()
