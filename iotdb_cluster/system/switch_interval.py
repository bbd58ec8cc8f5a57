"""How long a thread waits for the interpreter lock before it makes the running thread pass the lock on."""

import sys
import threading

USUAL_INTERVAL_S = 0.005
"""Python's default. Each waiting thread wakes up once in an interval, so a shorter one slows down many writers."""

SHORT_INTERVAL_S = 0.0005
"""The switch interval during long computations.

A write takes the lock about 30 times. Beside a busy query, it may have to wait for a whole interval each time.
"""


class _ShortInterval:
    """A context for work that may take long, which shortens Python's switch interval while any thread is inside it."""

    def __init__(self) -> None:
        self._guard = threading.Lock()
        self._inside = 0

    def __enter__(self) -> None:
        with self._guard:
            self._inside += 1
            if self._inside == 1:
                sys.setswitchinterval(SHORT_INTERVAL_S)

    def __exit__(self, *_: object) -> None:
        with self._guard:
            self._inside -= 1
            if self._inside == 0:
                sys.setswitchinterval(USUAL_INTERVAL_S)


SHORT_INTERVAL = _ShortInterval()
