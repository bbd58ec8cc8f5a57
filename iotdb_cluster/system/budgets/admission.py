"""Lets large requests and heavy statements wait, or refuses them (docs/internals/overload.md).

A large request needs a share of the node's memory *budget*. A statement is *heavy* once it has used some CPU time, and
then needs a *permit*, of which there are only a few. Each connection has a *ticket*, which holds the share and the
permit of its running request.
"""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from math import inf

from iotdb_cluster.errors import Overloaded
from iotdb_cluster.system.budgets.fair_semaphore import POLL_S, FairSemaphore, Permit
from iotdb_cluster.system.budgets.frame_budget import FrameBudget, Share
from iotdb_cluster.system.budgets.statement_cost import LONG_CPU_S, StatementCost

SMALL_REQUEST_BYTES = 256 * 1024
"""The size up to which a request needs no share of the memory budget. A compressed tablet also counts unpacked."""

HUGE_REQUEST_BYTES = 8 * 1024 * 1024
"""The size above which a write waits for the permit for writing, even if it is not divided into steps."""

LIGHT_CPU_S = 0.02
"""The CPU time in one request after which a statement counts as heavy."""

LONG_S = 30.0
"""The time after which a statement exchanges its permit to run for one from a separate pool for long statements.

`LONG_CPU_S` has the same effect. The statement keeps its permit until one of that pool is free.

So a SELECT INTO that runs for hours blocks no dashboard. The time is longer than a client waits by default. Otherwise
statements that are slow only because of each other would let further ones in, and become slower still.
"""

WAIT_SHARE = 0.25
"""The fraction of its timeout for which a request may wait. The rest is for the work itself."""

DELAYED_BYTES_PER_S = 10_000_000
"""The lowest rate to which a large request is slowed down while a flush is behind.

The delay is therefore bounded, and a stuck flush does not make the node refuse requests.
"""
FLUSH_POLL_S = 0.02

PLANNING_WAIT_MAX_S = 3.0
"""The time after which a large write goes on without its turn. The write that has it may wait for a lost quorum."""

RECENT_S = 600.0
"""The time without a refused request after which an overload counts as over."""

_MEASURING_PAUSE_S = 0.005
"""The least time between two readings of a heavy statement's CPU time. Each is a system call, and a wide query checks
its limits for each series.
"""

_NO_PERMIT = nullcontext()


class Admission:
    """The limits that all connections of a node share. `timeout_ms` is the longest timeout of a request.

    A connection has a thread of its own, so a handler finds the connection's `Ticket` (its memory and its permit to
    run) through the current thread.
    """

    def __init__(self, *, budget_bytes: int = 1 << 60, permit_count: int = 1 << 30, timeout_ms: int = 1 << 30) -> None:
        """Set the limits. The defaults are so high that no request reaches them."""
        self.budget = FrameBudget(budget_bytes)
        self.client_permits = FairSemaphore(permit_count)
        self.peer_permits = FairSemaphore(permit_count)
        """The permits to run the reads that other nodes request.

        A query keeps its permit while another node reads for it. With shared permits, two nodes could deadlock.
        """
        self.long_permits = FairSemaphore(permit_count)
        self.planning_permit = FairSemaphore(1)
        self.writing_permit = FairSemaphore(1)
        """A request keeps it while a leader plans for it. With one permit for both, two nodes could deadlock."""
        self.writer_advanced_at_s = -inf
        """When the request with the permit for writing last began or finished a step, such as one of new series."""
        self.timeout_ms = timeout_ms
        self.is_flush_behind: Callable[[], bool] = lambda: False
        """A callback that tells whether new points have filled their memory again before the running flush has ended.
        """
        self._of_thread = threading.local()
        self._guard = threading.Lock()
        self._refusal_count = 0
        self._refused_at_s = -inf

    def issue_ticket(self, has_client_left: Callable[[], bool]) -> Ticket:
        """Create the `Ticket`, which tracks the memory and the permit of a request, for the connection that the calling
        thread serves.
        """
        ticket = Ticket(self, has_client_left)
        self._of_thread.ticket = ticket
        return ticket

    @property
    def ticket(self) -> Ticket | None:
        """The ticket of the calling thread, or None if that thread serves no connection.

        The node's own work never waits here.
        """
        return getattr(self._of_thread, "ticket", None)

    def planning(self) -> AbstractContextManager[None]:
        """Return a context that only one request at a time is in, to plan a large write or to change many series.

        The others wait in the order of their arrival, and are never refused. Otherwise they would take the interpreter
        lock from the event loop, and their entries would add up in one of its turns.
        """
        return nullcontext() if self.ticket is None else self.ticket.holding(self.planning_permit)

    def writing(self, note_progress: Callable[[], None], *, is_step: bool) -> AbstractContextManager[None]:
        """Return a context that only one request at a time is in, to send a step of a large write and await its result.

        A write that is not divided counts as a step if its request is huge. So a small write finds at most one such
        step before it. The others wait in the order of their arrival, and call `note_progress` whenever the request
        inside advances. If that has stood still for `PLANNING_WAIT_MAX_S`, they go on beside it.
        """
        ticket = self.ticket
        if ticket is None or not (is_step or ticket.held_bytes > HUGE_REQUEST_BYTES):
            return _NO_PERMIT
        return ticket.holding(self.writing_permit, note_progress)

    @property
    def waiting_count(self) -> int:
        return self.budget.waiting_count + self.client_permits.waiting_count + self.peer_permits.waiting_count

    @property
    def recent_refusal_count(self) -> int:
        """The number of requests that were refused in the current overload."""
        return self._refusal_count if time.monotonic() - self._refused_at_s < RECENT_S else 0

    def refusal(self, cause: str) -> Overloaded:
        """Count a refusal, and return its error."""
        with self._guard:
            self._refusal_count = self.recent_refusal_count + 1
            self._refused_at_s = time.monotonic()
        return Overloaded.because(cause)


class Ticket:
    """The memory and the permit (the right to run a heavy statement) that the running request of one connection holds.

    Only that connection's thread uses it.
    """

    def __init__(self, admission: Admission, has_client_left: Callable[[], bool]) -> None:
        self.wait_max_s = inf
        """How long the client wants a request to wait at most."""
        self.is_exempt = False
        """True if the connection's requests need no share of the memory budget.

        That applies to other nodes, whose Raft messages must not wait.
        """
        self._admission = admission
        self._has_client_left = has_client_left
        self._share: Share | None = None
        self._held_permit: tuple[FairSemaphore, Permit] | None = None
        self._long_at_s = inf
        self._long_at_cpu_s = inf
        self._cost: StatementCost | None = None
        self._begun_at_cpu_s = 0.0
        self._measured_at_s = -inf
        self._heavy_at_cpu_s: float | None = None
        """The CPU time of the thread at which the request needs a permit. None until its first check."""
        self._waited_s = 0.0
        self._ends_at_s = inf
        self._entered: dict[FairSemaphore, Permit | None] = {}
        """The contexts of `holding` that the request is in, each with its permit, or None if it went on without."""

    def limit_time(self, left_ms: int) -> None:
        """Note when the client of the running request gives up. Only our own client tells that."""
        self._ends_at_s = time.monotonic() + left_ms / 1000

    def end_request(self) -> None:
        """Free the memory and the permit that the request holds."""
        if self._share is not None:
            self._admission.budget.release(self._share)
            self._share = None
        self.free_permit()
        self._waited_s = 0.0
        self._ends_at_s = inf

    # -- memory

    @property
    def held_bytes(self) -> int:
        return 0 if self._share is None else self._share.held_bytes

    def reserve(self, size_bytes: int) -> None:
        """Wait until the request may take `size_bytes` more memory. Raises `Overloaded`."""
        budget = self._admission.budget
        self._share = self._share or Share()
        if budget.try_grow(self._share, size_bytes):
            return
        begun_at_s = time.monotonic()
        ends_at_s = begun_at_s + self._patience_s()
        is_granted = budget.wait(self._share, lambda: time.monotonic() >= ends_at_s or self._has_client_left())
        self._waited_s += time.monotonic() - begun_at_s
        if not is_granted:
            self._refuse_if_client_left()
            raise self._admission.refusal(f"other large requests filled request_memory_limit_mb {self._waited_text}")

    def begin_step(self, size_bytes: int) -> None:
        """Reserve memory like `reserve`, for bytes that the client has yet to send."""
        self.reserve(size_bytes)
        assert self._share is not None
        self._share.receives_since_s = time.monotonic()

    def check_sender(self) -> None:
        """Raise `Overloaded` if the request arrives so slowly that it must leave its memory to others."""
        if self._share is not None and self._admission.budget.must_yield(self._share):
            raise self._admission.refusal("this large request arrived slowly while others waited for its memory")

    def end_steps(self) -> None:
        """Record that the request has fully arrived. Raises `Overloaded` if its client has left while it waited."""
        if self._share is not None:
            self._share.receives_since_s = inf
            self._wait_for_flush(self._share.held_bytes)
        if self._waited_s:
            self._refuse_if_client_left()

    def _wait_for_flush(self, size_bytes: int) -> None:
        """Delay a large request while a flush is behind.

        Large inserts arrive faster than a flush encodes them. Without this delay, their points would pile up in memory.
        """
        left_s = min(self._wait_limit_s(), size_bytes / DELAYED_BYTES_PER_S)
        ends_at_s = time.monotonic() + left_s
        while self._admission.is_flush_behind() and time.monotonic() < ends_at_s:
            time.sleep(FLUSH_POLL_S)
            self._waited_s += FLUSH_POLL_S

    # -- CPU time

    @contextmanager
    def holding(self, permits: FairSemaphore, note_progress: Callable[[], None] = lambda: None) -> Iterator[None]:
        """Hold the permit for planning or for writing, or go on without it if it stays taken.

        A request may enter the context again while it is inside.
        """
        if permits in self._entered:
            yield
            return
        is_for_writing = permits is self._admission.writing_permit
        patience_s = min(PLANNING_WAIT_MAX_S, self._wait_limit_s())
        since_s = self._admission.writer_advanced_at_s if is_for_writing else time.monotonic()

        def gives_up() -> bool:
            nonlocal since_s
            if is_for_writing and self._admission.writer_advanced_at_s > since_s:
                since_s = self._admission.writer_advanced_at_s
                note_progress()
            return time.monotonic() >= since_s + patience_s

        permit = permits.try_take("") or permits.take("", gives_up)
        self._entered[permits] = permit
        self._note_advance()
        try:
            yield
        finally:
            self._note_advance()
            del self._entered[permits]
            if permit is not None:
                permits.free(permit)

    def _note_advance(self) -> None:
        if self._entered.get(self._admission.writing_permit) is not None:
            self._admission.writer_advanced_at_s = time.monotonic()

    @contextmanager
    def measuring(self, cost: StatementCost) -> Iterator[None]:
        """Measure the CPU time of the statement inside the block, and record it in `cost`.

        The cost also decides the statement's place in the queue. A failed run gives only a lower bound.
        """
        self._cost = cost
        self._begun_at_cpu_s = time.thread_time()
        try:
            yield
            cost.cpu_s = time.thread_time() - self._begun_at_cpu_s
        finally:
            self._note_cost()
            self._cost = None

    def _note_cost(self) -> None:
        if self._cost is not None:
            self._cost.cpu_s = max(self._cost.cpu_s, time.thread_time() - self._begun_at_cpu_s)

    def needs_permit(self) -> bool:
        """Tell whether the request must now queue for a permit to run.

        That is so if it has used `LIGHT_CPU_S` of CPU time since the first call of this method, and has not queued yet.
        """
        if self._heavy_at_cpu_s == inf:
            return False
        cpu_s = time.thread_time()
        if self._heavy_at_cpu_s is None:
            self._heavy_at_cpu_s = cpu_s + LIGHT_CPU_S
        return cpu_s >= self._heavy_at_cpu_s

    def take_permit(
        self,
        user: str | None,
        timeout_ms: float = inf,
        *,
        has_begun: bool = False,
        check: Callable[[], None] = lambda: None,
    ) -> None:
        """Wait for a permit to run a heavy statement.

        `user` is None for another node, and `check` raises if the work was stopped.

        Raises `Overloaded` if the time is over or the client has left. Work that `has_begun` cannot be repeated, so it
        then goes on without a permit.
        """
        if self._held_permit is not None:
            return
        permits = self._admission.peer_permits if user is None else self._admission.client_permits
        begun_at_s = time.monotonic()
        # A request that has used up its time in the other queue still gets a permit that is free.
        ends_at_s = begun_at_s + max(POLL_S, self._patience_s(timeout_ms))

        def gives_up() -> bool:
            check()
            if not has_begun:
                self._refuse_if_client_left()
            return time.monotonic() >= ends_at_s

        permit = permits.take(user or "", gives_up, self._cost, min(self._ends_at_s, begun_at_s + timeout_ms / 1000))
        self._waited_s += time.monotonic() - begun_at_s
        if permit is not None:
            self._held_permit = permits, permit
            self._long_at_s = time.monotonic() + LONG_S
            self._long_at_cpu_s = time.thread_time() + LONG_CPU_S
        elif not has_begun:
            raise self._admission.refusal(f"other heavy statements filled query_running_max_count {self._waited_text}")
        self._heavy_at_cpu_s = inf

    def move_if_long(self) -> None:
        """Exchange the request's permit for one from the pool for long statements, if it has run for long and one is
        free.
        """
        if self._held_permit is None or (now_s := time.monotonic()) < self._measured_at_s + _MEASURING_PAUSE_S:
            return
        self._measured_at_s = now_s
        self._note_cost()
        if now_s < self._long_at_s and time.thread_time() < self._long_at_cpu_s:
            return
        permits, permit = self._held_permit
        long_permits = self._admission.long_permits
        if long_permit := long_permits.try_take(permit.user):
            permits.free(permit)
            self._held_permit = long_permits, long_permit
        self._long_at_cpu_s = inf
        self._long_at_s = inf if long_permit else time.monotonic() + POLL_S

    def free_permit(self) -> None:
        if self._held_permit is not None:
            permits, permit = self._held_permit
            permits.free(permit)
            self._held_permit = None
        self._heavy_at_cpu_s = None

    def _wait_limit_s(self, timeout_ms: float = inf) -> float:
        timeout_s = min(timeout_ms, self._admission.timeout_ms) / 1000
        return min(self.wait_max_s, timeout_s * WAIT_SHARE)

    def _patience_s(self, timeout_ms: float = inf) -> float:
        """Return how much longer the request may wait."""
        return self._wait_limit_s(timeout_ms) - self._waited_s

    @property
    def _waited_text(self) -> str:
        return f"for {self._waited_s:.1f} s"

    def _refuse_if_client_left(self) -> None:
        if self._has_client_left():
            raise Overloaded.because("the connection was closed while the request waited")
