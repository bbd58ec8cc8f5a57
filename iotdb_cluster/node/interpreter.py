"""How the threads of a node share the interpreter lock."""

import sys

import structlog

log = structlog.get_logger()

SWITCH_INTERVAL_S = 0.0005
"""A write takes the lock about 30 times. Beside a query, Python's default would let it wait 5 ms each time."""


def share_interpreter_lock() -> None:
    """Make a busy thread pass the lock on soon. Warn if there is no lock, because caches and schemas rely on it."""
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    is_lock_enabled = getattr(sys, "_is_gil_enabled", None)  # Before Python 3.13, the lock is always on.
    if is_lock_enabled is not None and not is_lock_enabled():
        log.warning(
            "interpreter_lock_off",
            reason="free-threaded Python is not supported, and may give wrong results",
            remedy="set PYTHON_GIL=1, or use an ordinary build of Python",
        )
