"""The threads that run requests. Each kind of work has its own, so that small writes do not wait for long queries."""

import math
import re
from collections.abc import Awaitable, Callable
from enum import Enum, auto

import anyio
from starlette.requests import ClientDisconnect

from iotdb_cluster.apps.gateway.settings import GatewaySettings
from iotdb_cluster.errors import Busy
from iotdb_cluster.system.budgets.admission import SMALL_REQUEST_BYTES, WAIT_SHARE

USUAL_COMPRESSION = 8
QUICK_STATEMENT_MAX_BYTES = 8 * 1024
_QUICK_STATEMENT = re.compile(rb'(?:\A|"sql"\s*:\s*")\s*(?:SHOW\s+QUER|KILL\s|INSERT\s)', re.IGNORECASE)
"""Matches the statements that count as quick work, either as the whole body or in the JSON field `sql`."""


class WorkKind(Enum):
    QUICK = auto()
    LARGE_BODY = auto()
    STATEMENT = auto()
    PROBE = auto()
    """A request to `/livez` or `/readyz`.

    If it waited behind writes, a platform would take the node out of service or restart it.
    """


def kind_of_work(path: str, body: bytes, *, is_compressed: bool, runs_statements: bool) -> WorkKind:
    if path.startswith(("/livez", "/readyz")):
        return WorkKind.PROBE
    if runs_statements:
        is_quick = len(body) <= QUICK_STATEMENT_MAX_BYTES and _QUICK_STATEMENT.search(body)
        return WorkKind.QUICK if is_quick else WorkKind.STATEMENT
    plain_bytes = len(body) * (USUAL_COMPRESSION if is_compressed else 1)
    return WorkKind.LARGE_BODY if plain_bytes > SMALL_REQUEST_BYTES else WorkKind.QUICK


class ThreadQueue:
    """The threads for one kind of request, such as quick ones or long statements, and the queue of waiting requests."""

    def __init__(self, settings: GatewaySettings) -> None:
        self._queue_max_count = settings.queue_max_count
        self._wait_s = settings.query_timeout_ms / 1000 * WAIT_SHARE
        self._places = anyio.CapacityLimiter(settings.threads)
        self._unlimited = anyio.CapacityLimiter(math.inf)

    async def begin[T](self, function: Callable[[], T], has_client_left: Callable[[], Awaitable[bool]]) -> T:
        """Run a blocking function in a thread, and return its result.

        Raises `Busy` if it cannot begin in time, or `ClientDisconnect` if the client left while the request was
        waiting.
        """
        try:
            self._places.acquire_nowait()
            has_waited = False
        except anyio.WouldBlock:
            await self._wait_for_place()
            has_waited = True
        try:
            if has_waited and await has_client_left():
                raise ClientDisconnect
            return await anyio.to_thread.run_sync(function, limiter=self._unlimited)
        finally:
            self._places.release()

    async def go_on[T](self, function: Callable[[], T]) -> T:
        """Run another step of a request whose response has begun. Such a step is never refused."""
        return await anyio.to_thread.run_sync(function, limiter=self._places)

    async def _wait_for_place(self) -> None:
        if self._places.statistics().tasks_waiting >= self._queue_max_count:
            raise Busy(f"{self._queue_max_count} other requests are waiting: try again soon")
        with anyio.move_on_after(self._wait_s):
            return await self._places.acquire()
        raise Busy(f"the request has waited for {self._wait_s:.0f} s behind others, and had no effect: try again soon")
