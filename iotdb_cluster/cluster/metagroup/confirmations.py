"""Confirms with the meta group that this node's copy of the meta log is up to date.

A node cannot tell by itself whether it lags: it may have been frozen, or it may be cut off from the meta group alone.
A *confirmation* is a linearizable read of the meta log. When it has succeeded, the node has applied everything that was
acknowledged before the confirmation *began*. Its age therefore counts from its beginning, so that a response which was
delayed, or which waited while the node was frozen, cannot pass for a fresh one.
"""

import threading
from contextlib import suppress
from math import inf

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.waiting import node_stops
from iotdb_cluster.errors import NoLeader
from iotdb_cluster.pending import Pending

RECENT_MS = 4_800
"""How long a confirmation counts as recent. We promise five seconds, and the rest allows for a slow clock."""
RENEW_AFTER_MS = 2_000
"""The age from which a confirmation that is in use is renewed. The time left is enough for an election."""


class Confirmations:
    """The confirmations of one node. Any thread may use it.

    At most one confirmation runs at a time, and all callers that arrive meanwhile share the next one. Nothing happens
    unless somebody asks, so an idle node does no work.
    """

    def __init__(self, context: Context, cluster: ClusterView) -> None:
        self._context = context
        self._clock = context.clock
        self._cluster = cluster
        self._timeout_ms = 2 * context.settings.election_timeout_max_ms
        """This outlasts an election, and leaves a gateway the time to try another node for the same request."""
        self._guard = threading.Lock()
        self._running: Pending[None] | None = None
        """The end of the confirmation that is running, whether it succeeds or not."""
        self._begun_number = 0
        self._confirmed_number = 0
        """The numbers of the last confirmation that has begun, and of the last one that has succeeded."""
        self._confirmed_at_ms = -inf
        """When the last successful confirmation began."""
        self._renewal_wanted: Pending[None] = Pending()

    def is_recent(self) -> bool:
        """Tell whether this node has applied everything that was acknowledged more than `RECENT_MS` ago.

        This also keeps the confirmation renewed in the background, so callers that ask often never have to wait.
        """
        age_ms = self._clock.now_ms() - self._confirmed_at_ms
        if age_ms < RENEW_AFTER_MS:
            return True
        if age_ms >= RECENT_MS:
            return False
        self._renewal_wanted.resolve(None)
        return True

    async def confirm(self, *, accepts_recent: bool = False, timeout_ms: int | None = None) -> None:
        """Wait until this node has applied everything that was acknowledged before this call.

        With `accepts_recent`, it is enough that `is_recent` holds. Raises `NoLeader` after the timeout.
        """
        deadline = Deadline.after(self._clock, timeout_ms or self._timeout_ms)
        needed_number = self._begun_number + 1
        while self._confirmed_number < needed_number and not (accepts_recent and self.is_recent()):
            with self._guard:
                running, own = self._running, Pending[None]()
                if running is None:
                    self._running = own
                    self._begun_number += 1
            if running is None:
                await self._run(own, deadline)
            else:
                await running.within(deadline, _unconfirmed("no response came in time"))

    async def _run(self, ended: Pending[None], deadline: Deadline) -> None:
        begun_at_ms = self._clock.now_ms()
        try:
            await self._cluster.catch_up(deadline)
            self._confirmed_at_ms, self._confirmed_number = begun_at_ms, self._begun_number
        except NoLeader as error:
            raise node_stops() if self._context.is_closing else _unconfirmed(error.message) from error
        finally:
            self._running = None
            ended.resolve(None)

    async def keep_renewed(self, end: Pending[None]) -> None:
        """Renew the confirmation whenever `is_recent` asks for that, until `end` is resolved."""

        def wake(_: object) -> None:
            self._renewal_wanted.resolve(None)

        end.add_done_callback(wake)
        while not end.done:
            await self._renewal_wanted
            if not end.done:
                # After a failure the confirmation expires, and the requests that need it get the error themselves.
                with suppress(NoLeader):
                    await self.confirm()
                self._renewal_wanted = Pending()


def _unconfirmed(cause: str) -> NoLeader:
    return NoLeader(
        f"this node cannot confirm users and their rights with a majority of the nodes ({cause}). The request had no "
        "effect: try again, or use another node"
    )
