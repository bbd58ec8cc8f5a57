"""Makes large requests run one at a time while the node decodes and converts them."""

import threading
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext

LARGE_BYTES = 16 * 1024
LONGEST_WAIT_S = 0.1
"""The longest time for which a request waits for its turn.

The largest requests take half a second each. The others, such as entries from a leader, do not wait that long.
"""

_TURN = threading.Lock()
_NO_TURN = nullcontext()


def turn_of(request: bytes) -> AbstractContextManager[None]:
    """Return a context in which large requests take turns.

    A request waits at most `LONGEST_WAIT_S` for its turn, and then runs beside the others. Small requests never wait.

    Python runs one thread at a time, but numpy lets the others run in each of its operations. Rows of many devices need
    hundreds of such operations. If several requests are at work, most of these operations cause a thread switch.
    """
    return _turn() if len(request) >= LARGE_BYTES else _NO_TURN


@contextmanager
def _turn() -> Iterator[None]:
    is_ours = _TURN.acquire(timeout=LONGEST_WAIT_S)
    try:
        yield
    finally:
        if is_ours:
            _TURN.release()
