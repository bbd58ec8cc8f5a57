"""The limits of a query: deadline, memory, cancellation."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from datetime import UTC, tzinfo
from typing import Protocol

from iotdb_cluster.clock import Clock, Deadline
from iotdb_cluster.errors import ErrorKind, RequestError, StatusCode
from iotdb_cluster.server.query.assumptions import Assumptions
from iotdb_cluster.settings import Settings
from iotdb_cluster.system.budgets.admission import Admission
from iotdb_cluster.system.budgets.large_queries import LargeQueries
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.messages.stopped_queries import QUERY_KILLED, QUERY_TIMEOUT
from iotdb_cluster.types.precision import Precision

CONSISTENCY_STRONG = "strong"

CLIENT_CHECK_MS = 200
"""How often a running query checks whether its client is still connected."""

MEMORY_CHECK_BYTES = 8 * MIB
"""The growth after which a query checks the machine's free memory. A smaller query is never refused by that check."""
COPIES_AT_ONCE = 2
"""How many additional copies of its data a query briefly needs to sort or join batches."""
BATCH_DIVISOR = 8
"""The divisor that limits a batch or page of results to 1/8 of the query's memory limit.

A page is joined, packed and framed, and these steps make copies.
"""


class QueryEnded(RequestError):
    """The error for a query that was cancelled or closed while it ran."""

    code = StatusCode.EXECUTE_STATEMENT_ERROR


class QueryKilled(QueryEnded):
    """The error for a query that KILL QUERY has stopped."""

    kind = ErrorKind.QUERY_KILLED

    def __init__(self) -> None:
        super().__init__(QUERY_KILLED)


class QueryTooLong(RequestError):
    """The error for a request for rows that took longer than `query_timeout_ms` or the client's timeout."""

    code = StatusCode.TIME_OUT
    kind = ErrorKind.QUERY_TIMED_OUT


class QueryTooLarge(RequestError):
    """The error for a query that needs more memory than `query_memory_limit_mb`, or than the machine has left.

    It is also raised if a result that must fit into one response, such as a list of devices, is too large for that.
    """


class BatchTooLarge(Exception):
    """A signal that the strings in a batch of results are too long.

    The code that began the batch then divides it, and computes the smaller batches one after the other.
    """


@dataclass(slots=True)
class _Batch:
    is_divisible: bool
    text_bytes: int = 0


class Guard(Protocol):
    """Stops a query that was cancelled, runs too long or needs too much memory. Operators call it between batches."""

    @property
    def spare_bytes(self) -> int:
        """Return the memory that the query may still take."""

    def check(self) -> None:
        """Raise `RequestError` if the query must stop."""

    def track_memory(self, owner: object, size_bytes: int) -> None:
        """Record how much memory an operator holds now. Raises `RequestError` if all together hold too much."""

    def batch(self, *, is_divisible: bool) -> AbstractContextManager[None]:
        """Return a context manager that counts the bytes of the result strings that are computed inside it."""

    def count_strings(self, size_bytes: int) -> None:
        """Add to the size of the result strings in the innermost `batch` context, if there is one.

        Raises if the strings get too long.
        """


class QueryContext:
    """Deadline, memory limit and cancellation of one query, and the settings of its session.

    Any thread may call `end` and `kill`. All other methods belong to the thread that runs the query. `consistency` is
    the level of its reads. `zone` is the time zone for windows of days and months, and `precision` is the unit of the
    times of points. `timeout_ms` is the timeout of the client, which can only shorten `query_timeout_ms`.
    """

    def __init__(
        self,
        query_id: int,
        clock: Clock,
        settings: Settings,
        consistency: str | None,
        zone: tzinfo = UTC,
        precision: Precision = Precision.MS,
        timeout_ms: int | None = None,
        *,
        others: LargeQueries | None = None,
    ) -> None:
        self.id = query_id
        self.zone = zone
        self.precision = precision
        self.consistency = consistency or settings.read_consistency
        self.clock = clock
        self._timeout_ms = settings.query_timeout_ms
        if timeout_ms is not None and timeout_ms > 0:
            self._timeout_ms = min(timeout_ms, self._timeout_ms)
        self._limit_mb = settings.query_memory_limit_mb
        self._ended: RequestError | None = None
        self._held: dict[int, int] = {}
        self._held_bytes = 0
        self._batches: list[_Batch] = []
        self._others = others
        self._checked_bytes = 0
        """The bytes that the query held when it last reported to `others`, the node's record of large queries."""
        self.is_abandoned: Callable[[], bool] = lambda: False
        """A function that tells whether the client has disconnected."""
        self._client_seen_ms = clock.now_ms()
        self._admission: Admission | None = None
        self._user: str | None = None
        self.has_begun = False
        """True once the query has sent or written rows. An overloaded node then delays it, but does not refuse it."""
        self.present: int | None = None
        """The timestamp after which no value is held in time-weighted aggregates.

        None means the time at which the query is planned.
        """
        self.rise_gap: int | None = None
        """The longest time between two readings across which `increase` counts a rise, if the call has no 'max_gap'.

        Only continuous queries have such a bound.
        """
        self.assumptions = Assumptions()
        self.deadline = Deadline(0)
        self.begin_call()

    @property
    def is_strong(self) -> bool:
        """Tell whether the reads of this query are linearizable."""
        return self.consistency == CONSISTENCY_STRONG

    @property
    def left_ms(self) -> int:
        """Return the milliseconds until the deadline of the current request for rows."""
        return self.deadline.left_ms(self.clock.now_ms())

    @property
    def spare_bytes(self) -> int:
        """Return the memory that the query may still take."""
        return self._limit_mb * MIB - self._held_bytes

    def begin_call(self) -> None:
        """Set a new deadline: `query_timeout_ms` is a limit for each call, not for the whole query."""
        self.deadline = Deadline.after(self.clock, self._timeout_ms)

    def take_turns(self, admission: Admission, user: str | None, *, is_heavy: bool = False) -> None:
        """Put the query under admission control: each request for rows waits for a permit once it proves expensive.

        `user` is None if the caller is another node.
        """
        self._admission = admission
        self._user = user
        self._wait_if_heavy(is_known=is_heavy)

    def begin_writing(self) -> None:
        """Record that the statement has begun to write.

        From now on, a disconnect of its client no longer stops it. It can still be killed or time out.
        """
        self.has_begun = True
        self.is_abandoned = lambda: False

    def end(self, why: str) -> None:
        """Make the query fail at its next check. If this is called several times, the first reason is kept."""
        if self._ended is None:
            self._ended = QueryEnded(why)

    def kill(self) -> None:
        """Make the query fail at its next check with `QueryKilled`, for KILL QUERY.

        If the query was already ended, the earlier reason is kept.
        """
        self._ended = self._ended or QueryKilled()

    def check(self) -> None:
        """Raise `QueryEnded`, `QueryTooLong` or `Overloaded` if the query must stop.

        This may wait for other queries, so the caller must hold no lock that they need.
        """
        self._check_end()
        self._wait_if_heavy()

    def _wait_if_heavy(self, *, is_known: bool = False) -> None:
        ticket = None if self._admission is None else self._admission.ticket
        if ticket is None:
            return
        ticket.move_if_long()
        if is_known or ticket.needs_permit():
            ticket.take_permit(self._user, self.left_ms, has_begun=self.has_begun, check=self._check_end)

    def _check_end(self) -> None:
        now_ms = self.clock.now_ms()
        if now_ms - self._client_seen_ms >= CLIENT_CHECK_MS:
            self._client_seen_ms = now_ms
            if self.is_abandoned():
                self.end("the client has disconnected")
        if self._ended is not None:
            raise self._ended
        if self.deadline.has_passed(now_ms):
            raise QueryTooLong(
                f"no rows within {self._timeout_ms} ms ({QUERY_TIMEOUT} or the client's timeout): "
                "ask for less at once, or see 'Long queries' in docs/sql.md"
            )

    def track_memory(self, owner: object, size_bytes: int) -> None:
        """Record how much memory an operator holds now.

        If the amount has grown, raises `QueryTooLarge` when the query's operators together exceed its limit, and may do
        so when the machine is short of memory. Freeing memory never raises.
        """
        growth = size_bytes - self._held.pop(id(owner), 0)
        self._held_bytes += growth
        if size_bytes:
            self._held[id(owner)] = size_bytes
        # A refused query must be able to close its operators, so freeing memory never raises.
        if growth > 0 and self.spare_bytes < 0:
            raise self._too_large(self._held_bytes)
        if self._others is not None and abs(self._held_bytes - self._checked_bytes) >= MEMORY_CHECK_BYTES:
            self._check_machine(self._others, is_growing=growth > 0)

    @contextmanager
    def batch(self, *, is_divisible: bool) -> Iterator[None]:
        """Count the bytes of the result strings that are computed inside the `with` block."""
        self._batches.append(_Batch(is_divisible))
        try:
            yield
        finally:
            self._batches.pop()

    def count_strings(self, size_bytes: int) -> None:
        """Add to the size of the result strings in the innermost `batch` context, if there is one.

        Raises `BatchTooLarge` if the batch must be divided. A batch that cannot be divided may grow up to the query's
        memory limit, and then `QueryTooLarge` is raised.
        """
        if not self._batches:
            return
        batch = self._batches[-1]
        batch.text_bytes += size_bytes
        if batch.is_divisible and batch.text_bytes > self._limit_mb * MIB // BATCH_DIVISOR:
            raise BatchTooLarge
        if batch.text_bytes > self._limit_mb * MIB:
            raise self._too_large(batch.text_bytes)

    def _too_large(self, size_bytes: int) -> QueryTooLarge:
        return QueryTooLarge(
            f"the query holds {size_bytes // MIB} MB, query_memory_limit_mb is {self._limit_mb}: "
            "select fewer series or a shorter time at once, or add ALIGN BY DEVICE"
        )

    def _check_machine(self, others: LargeQueries, *, is_growing: bool) -> None:
        """Report this query's memory use, and raise `QueryTooLarge` if it grows while the machine is short of memory.

        Each query has its own limit, but many at once could take all memory, and the kernel would kill the node.
        """
        has_grown = is_growing and self._held_bytes > self._checked_bytes
        self._checked_bytes = self._held_bytes if self._held_bytes >= MEMORY_CHECK_BYTES else 0
        all_mb = others.note(self, self._checked_bytes // MIB)
        if has_grown and (memory := others.read_memory()).spare_mb < COPIES_AT_ONCE * all_mb:
            others.note(self, 0)
            raise QueryTooLarge(
                f"large queries hold {all_mb:,} MB, and the node has only {memory.available_mb:,} of its "
                f"{memory.total_mb:,} MB of memory left: try again when fewer queries run, or select less at once"
            )
