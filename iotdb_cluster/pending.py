"""Values that arrive later, and how coroutines wait for them without an event loop.

In a node, `drive` runs a coroutine in the calling thread and blocks on each `Pending`. In the simulator a scheduler
runs the same coroutines on virtual time.
"""

import threading
from collections.abc import Callable, Coroutine, Generator, Sequence
from typing import Any, cast

from iotdb_cluster.clock import Clock, Deadline, RequestProgress
from iotdb_cluster.errors import OutcomeUnknown

LOOK_MS = 500
"""How often a request that waits for another thread's transfer checks whether the transfer has advanced."""

type Suspension = Pending[Any] | Within[Any]
"""What a waiting coroutine yields. Resume the coroutine when `pending` is done, or when `deadline`, if any, has passed.
"""


class Pending[T]:
    """A value or an error that arrives later, as a future. Only the first outcome counts. Thread-safe.

    Invariant: each callback is called exactly once, after the outcome is set. `_callbacks` is None from then on.
    """

    __slots__ = ("_callbacks", "_error", "_guard", "_value")

    def __init__(self) -> None:
        self._guard = threading.Lock()
        self._callbacks: list[Callable[[Pending[T]], None]] | None = []
        self._value: T | None = None
        self._error: BaseException | None = None

    @property
    def done(self) -> bool:
        return self._callbacks is None

    @property
    def pending(self) -> Pending[T]:
        return self

    @property
    def deadline(self) -> Deadline | None:
        return None

    @property
    def error(self) -> BaseException | None:
        """The error with which this future has failed, or None if it has not failed."""
        return self._error if self.done else None

    def resolve(self, value: T) -> bool:
        """Settle the future with a value, and run its callbacks in this thread.

        Return False if it was settled before.
        """
        return self._settle(value, None)

    def fail(self, error: BaseException) -> bool:
        return self._settle(None, error)

    def result(self) -> T:
        """Return the value or raise the error. The future must be settled already."""
        if self._callbacks is not None:
            raise RuntimeError("the result of a pending value was read before it was settled")
        if self._error is not None:
            raise self._error
        return cast(T, self._value)

    def add_done_callback(self, callback: Callable[[Pending[T]], None]) -> None:
        """Call `callback(self)` once the future is settled, in the settling thread. The callback must not raise.

        If the future is settled already, the callback runs at once in the calling thread.
        """
        with self._guard:
            if self._callbacks is not None:
                self._callbacks.append(callback)
                return
        callback(self)

    def begin(self) -> None:
        """Start the work that will settle this future, without waiting. In a plain `Pending`, this does nothing."""

    def block(self, timeout_s: float | None) -> bool:
        """Block until the future is settled or the timeout is over. Return True if it is settled."""
        if self.done:
            return True
        # A lock that `wake` releases is the cheapest way to wake up one thread.
        waiter = threading.Lock()
        waiter.acquire()

        def wake(_: object) -> None:
            waiter.release()

        self.add_done_callback(wake)
        if waiter.acquire(timeout=-1 if timeout_s is None else max(0.0, timeout_s)):
            return True
        with self._guard:
            if self._callbacks is not None:
                self._callbacks.remove(wake)
        return self.done

    def wait(self, timeout_s: float | None = None) -> T:
        """Block until the value arrives, and return it. Raises its error, or `OutcomeUnknown` after `timeout_s`."""
        if not self.block(timeout_s):
            raise OutcomeUnknown(f"no answer within {timeout_s} s")
        return self.result()

    def within(self, deadline: Deadline, error: Exception | None = None) -> Within[T]:
        """Return an awaitable that waits until `deadline`, then raises `error` (by default `OutcomeUnknown`)."""
        return Within(self, deadline, error)

    def __await__(self) -> Generator[Suspension, None, T]:
        while not self.done:
            yield self
        return self.result()

    def _settle(self, value: T | None, error: BaseException | None) -> bool:
        with self._guard:
            callbacks = self._callbacks
            if callbacks is None:
                return False
            self._value, self._error = value, error
            self._callbacks = None
        for callback in callbacks:
            callback(self)
        return True


class Within[T]:
    """A pending value with a deadline. Awaiting it raises an error if the deadline passes before the value arrives."""

    __slots__ = ("deadline", "error", "pending")

    def __init__(self, pending: Pending[T], deadline: Deadline, error: Exception | None) -> None:
        self.pending: Pending[T] = pending
        self.deadline: Deadline | None = deadline
        self.error = error

    def __await__(self) -> Generator[Suspension, None, T]:
        if not self.pending.done:
            yield self
            if not self.pending.done:
                raise self.error or OutcomeUnknown("the deadline of the call passed before there was an answer")
        return self.pending.result()


class BlockingCall[T](Pending[T]):
    """A call that the waiting thread carries out itself.

    `send()` sends the request and returns the function `receive(timeout_s)`, which reads the answer. So one thread can
    have several calls in flight. Only one thread may wait for the call. If a function raises, that is the outcome.
    """

    __slots__ = ("_receive", "_send")

    def __init__(self, send: Callable[[], Callable[[float | None], T]]) -> None:
        super().__init__()
        self._send: Callable[[], Callable[[float | None], T]] | None = send
        self._receive: Callable[[float | None], T] | None = None

    def begin(self) -> None:
        send, self._send = self._send, None
        if send is None or self.done:
            return
        try:
            self._receive = send()
        except Exception as error:  # noqa: BLE001 - any error is the outcome, raised where the call is awaited
            self.fail(error)

    def block(self, timeout_s: float | None) -> bool:
        """Carry out the call in this thread. The call is settled afterwards."""
        self.begin()
        receive, self._receive = self._receive, None
        if receive is not None:
            try:
                self.resolve(receive(timeout_s))
            except Exception as error:  # noqa: BLE001 - as in `begin`
                self.fail(error)
        return self.done


async def gather[T](coroutines: Sequence[Coroutine[Any, Any, T]]) -> list[T]:
    """Run several coroutines at the same time in one thread and return their values in order.

    All run up to their first call before any answer is awaited. The first error, in order, ends the others.
    An error before a coroutine's first call is raised at once, so the later coroutines never start.
    """
    if len(coroutines) == 1:
        return [await coroutines[0]]
    started: list[_Started[T]] = []
    try:
        for coroutine in coroutines:
            started.append(_Started(coroutine))
        return [await one for one in started]
    finally:
        for coroutine in coroutines:
            coroutine.close()


class _Started[T]:
    """A coroutine that has run up to its first await, with the awaited call in flight."""

    def __init__(self, coroutine: Coroutine[Any, Any, T]) -> None:
        self._coroutine = coroutine
        self._suspension: Suspension | None = None
        self._value: T | None = None
        self._resume()

    def __await__(self) -> Generator[Suspension, None, T]:
        while self._suspension is not None:
            yield self._suspension
            self._resume()
        return cast(T, self._value)

    def _resume(self) -> None:
        try:
            self._suspension = self._coroutine.send(None)
        except StopIteration as finished:
            self._suspension, self._value = None, finished.value
        else:
            self._suspension.pending.begin()


class ChangeSignal:
    """A signal that wakes up all waiting callers after a change. Thread-safe.

    To miss no change, call `upcoming()` first, then look at the state, then wait.
    """

    def __init__(self) -> None:
        self._upcoming: Pending[None] = Pending()

    def upcoming(self) -> Pending[None]:
        """Return the future that the next `notify` resolves."""
        return self._upcoming

    def notify(self) -> None:
        """Announce a change. Call it from one thread only."""
        announced, self._upcoming = self._upcoming, Pending()
        announced.resolve(None)


async def pause(deadline: Deadline, change: Pending[Any] | None = None) -> None:
    reached = OutcomeUnknown("the pause is over")
    try:
        await (change or Pending[None]()).within(deadline, reached)
    except OutcomeUnknown as error:
        if error is not reached:
            raise
        reached.detached()


class _Look(Within[Any]):
    """Like `Within`, but awaiting it only waits. It returns no value and raises no error, which saves time."""

    __slots__ = ()

    def __await__(self) -> Generator[Suspension]:
        yield self


async def while_advancing[T](
    pending: Pending[T],
    advanced_at_ms: Callable[[], int | None],
    clock: Clock,
    deadline: Deadline | None,
    late: str = "",
) -> T:
    """Wait for a value that depends on the transfer of another thread. Raises `OutcomeUnknown(late)` at the deadline.

    `advanced_at_ms` returns the time at which that transfer last advanced. Each new time counts as progress of the
    waiting request, which may extend its deadline.
    """
    seen_ms = advanced_at_ms()
    while not pending.done:
        look_at_ms = clock.now_ms() + LOOK_MS
        await _Look(pending, Deadline(look_at_ms if deadline is None else min(look_at_ms, deadline.at_ms)), None)
        if pending.done:
            break
        now_ms, newest_ms = clock.now_ms(), advanced_at_ms()
        if newest_ms is not None and newest_ms != seen_ms:
            seen_ms = newest_ms
            RequestProgress.current().note(now_ms)
        if deadline is not None and deadline.has_passed(now_ms):
            raise OutcomeUnknown(late)
    return pending.result()


def doubling_pause[Time: (int, float)](attempt: int, first: Time, longest: Time) -> Time:
    """Return the pause after attempt 0, 1, 2 and so on, which doubles each time up to `longest`, in any unit.

    It is never shorter than `first`. Without the pause, the waiting callers would flood the cluster with retries
    during a failover.
    """
    return min(first * (1 << min(attempt, 16)), max(first, longest))


def drive[T](coroutine: Coroutine[Any, None, T], clock: Clock) -> T:
    """Run a coroutine in the calling thread, blocking on whatever it awaits."""
    try:
        while True:
            suspension: Suspension = coroutine.send(None)
            deadline = suspension.deadline
            suspension.pending.block(None if deadline is None else deadline.left_ms(clock.now_ms()) / 1000)
    except StopIteration as finished:
        return cast(T, finished.value)
    finally:
        coroutine.close()
