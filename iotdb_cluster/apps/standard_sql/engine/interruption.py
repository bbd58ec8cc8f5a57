"""Lets another thread stop the running call of an engine."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState

_CHECK_INTERVAL_S = 0.05


class Interruption:
    """Tracks what the engine is currently waiting for, such as DuckDB or a node, so that another thread can stop it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._stops: list[Callable[[], None]] = []
        self._is_requested = False

    def request(self) -> None:
        """Stop the engine's running call, if any.

        The caller should repeat the request, because DuckDB misses an interrupt that arrives between two of its
        steps."""
        with self._lock:
            self._is_requested = bool(self._stops)
            for stop in self._stops:
                stop()

    def check(self) -> None:
        """Raise `PgError` if the running call should stop."""
        if self._is_requested:
            raise PgError(SqlState.QUERY_CANCELED, "canceling statement due to user request")

    @contextmanager
    def holding(self, lock: threading.Lock) -> Iterator[None]:
        """Hold a lock that other connections use too. A stop request ends the wait for the lock."""
        while not lock.acquire(timeout=_CHECK_INTERVAL_S):
            self.check()
        try:
            yield
        finally:
            lock.release()

    @contextmanager
    def stoppable(self, stop: Callable[[], None]) -> Iterator[None]:
        """Run a step that `stop` can interrupt.

        Steps may nest, and a stop request lasts until the outermost one ends.
        """
        with self._lock:
            self._stops.append(stop)
        try:
            self.check()
            yield
        except Exception:
            # Whatever a stopped step raises, the user should learn that it was canceled.
            self.check()
            raise
        finally:
            with self._lock:
                self._stops.remove(stop)
                if not self._stops:
                    self._is_requested = False
