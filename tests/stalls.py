"""For tests whose steps must follow each other before a timer of the product runs out."""

import functools
import time
from collections.abc import Callable

ATTEMPTS = 10


def repeated_if_stalled(timer_ms: int) -> Callable:
    """Repeat a test that failed after so long that the timer may have run out. A quicker failure counts at once."""

    def decorate(test: Callable) -> Callable:
        @functools.wraps(test)
        def repeated(*arguments, **fixtures):
            for _ in range(ATTEMPTS - 1):
                begun_s = time.monotonic()
                try:
                    return test(*arguments, **fixtures)
                except AssertionError:
                    if time.monotonic() - begun_s < timer_ms / 1000:
                        raise
            return test(*arguments, **fixtures)

        return repeated

    return decorate
