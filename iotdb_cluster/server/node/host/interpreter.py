"""Checks that Python runs with the global interpreter lock (GIL)."""

import sys

import structlog

log = structlog.get_logger()


def warn_without_lock() -> None:
    """Log a warning if Python runs without the global interpreter lock, on which the caches and schemas rely."""
    if not sys._is_gil_enabled():
        log.warning(
            "interpreter_lock_off",
            reason="free-threaded Python is not supported, and may give wrong results",
            remedy="set PYTHON_GIL=1, or use an ordinary build of Python",
        )
