"""Detects threads that use one session at the same time. Their calls would mix on the session's connection."""

from contextlib import AbstractContextManager, nullcontext
from threading import RLock

from iotdb_cluster.errors import SessionInUse

Turn = AbstractContextManager[None]
"""A context manager that a session enters for each call, to detect another thread that is in a call."""

UNCHECKED: Turn = nullcontext()
"""A `Turn` that checks nothing. It is for the project's own sessions, whose owners keep their threads apart."""


class OneThreadAtATime:
    """A context manager that a session enters for each call. It raises `SessionInUse` instead of waiting.

    The thread that is inside may enter again, as a callback does. Once it has left, any other thread may enter.
    """

    __slots__ = ("_lock",)

    def __init__(self) -> None:
        self._lock = RLock()

    def __enter__(self) -> None:
        if not self._lock.acquire(blocking=False):
            raise SessionInUse(
                "another thread is in a call of this session. A session and its results are for one thread at a time: "
                "give each thread its own session, or guard this one with a lock. This call had no effect"
            )

    def __exit__(self, *_: object) -> None:
        self._lock.release()

    def __reduce__(self) -> tuple[type, tuple[()]]:
        """Let a session that has not logged in yet be copied to another process, which a lock would prevent."""
        return OneThreadAtATime, ()
