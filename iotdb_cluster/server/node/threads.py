"""The threads of a node besides those of connections: its event loop, background work, and the main thread's wait."""

import queue
import threading
import time
from collections.abc import Callable
from contextlib import suppress

import structlog

from iotdb_cluster.errors import ClusterError, StartRefused
from iotdb_cluster.protocol.rpc.listener import join_all

log = structlog.get_logger()

SLEEP_MAX_MS = 1_000

TURNS_MAX = 2
"""The most iterations (turns) of the event loop that a thread runs itself after it has posted an event.

The answer of a follower often arrives while the leader syncs its log. The second turn then commits the entry.
"""

SIGNAL_POLL_S = 1.0
"""How late the main thread may notice a signal that another thread received."""


class Turns:
    """Runs the iterations (turns) of the node's event loop when events wait or a timer is due.

    It does so until it is stopped or a turn fails.

    Handing work to another thread costs more than a small turn. So a thread that brings an event runs the turn itself,
    unless another thread is running one. That thread looks for new events after its turn. The thread of this class runs
    all other turns, such as those for timers.
    """

    def __init__(
        self, turn: Callable[[], int], backlog: Callable[[], bool], on_fault: Callable[[BaseException], None]
    ) -> None:
        self._turn = turn
        self._backlog = backlog
        self._on_fault = on_fault
        self._wake_ups: queue.SimpleQueue[None] = queue.SimpleQueue()
        self.turn_lock = threading.Lock()
        self.turn_lock.acquire()  # until `start`
        self._over = False
        self._due_at_ms = 0
        self._sleeps_until_ms = 0
        self._thread = threading.Thread(target=self._run, name="runtime", daemon=True)

    def start(self) -> None:
        self.turn_lock.release()
        self._thread.start()

    def wake(self) -> None:
        """Process new events: run a turn in this thread, or leave them to the thread that is running one.

        Never waits for another thread, and never raises.
        """
        for _ in range(TURNS_MAX):
            if not self.turn_lock.acquire(blocking=False):
                return  # the other thread looks for events after it has released the lock
            try:
                self._take()
            finally:
                self.turn_lock.release()
            if not self._backlog():
                break
        if (self._due_at_ms < self._sleeps_until_ms or self._backlog()) and self._wake_ups.empty():
            self._wake_ups.put(None)

    def stop(self, timeout_s: float) -> bool:
        """Stop running turns. Return False if the current one takes longer than `timeout_s`."""
        ends_at_ms = now_ms() + int(timeout_s * 1000)
        self._over = True
        self._wake_ups.put(None)
        self._thread.join(timeout_s)
        if self._thread.is_alive() or not self.turn_lock.acquire(timeout=max(0, ends_at_ms - now_ms()) / 1000):
            return False
        self.turn_lock.release()
        return True

    def _run(self) -> None:
        while not self._over:
            with self.turn_lock:
                if self._backlog() or now_ms() >= self._due_at_ms:
                    self._take()
                self._sleeps_until_ms = self._due_at_ms
            due_ms = self._sleeps_until_ms - now_ms()
            if due_ms > 0 and not self._backlog():
                with suppress(queue.Empty):
                    self._wake_ups.get(timeout=due_ms / 1000)

    def _take(self) -> None:
        """Run one turn of the runtime. The caller must hold `turn_lock`."""
        if self._over:
            return
        try:
            due_ms = self._turn()
            self._due_at_ms = now_ms() + min(due_ms, SLEEP_MAX_MS)
        except BaseException as error:  # noqa: BLE001 - reported, and the node ends
            # A node can't go on without its runtime.
            self._over = True
            self._on_fault(error)


def now_ms() -> int:
    return time.monotonic_ns() // 1_000_000


_Queue = queue.SimpleQueue[Callable[[], None] | None]


class Background:
    """Runs background work in two threads: one for flushes and compactions, and one for urgent work.

    Work that raises an exception ends the node.

    A thread calls `tidy_up` once it had no work for `idle_s`. A thread that is never idle calls it between two jobs,
    every `busy_s`. `tidy_up` returns freed memory to the system, of which a long series of compactions would otherwise
    keep hundreds of megabytes.
    """

    def __init__(
        self,
        on_fault: Callable[[BaseException], None],
        tidy_up: Callable[[], None],
        *,
        idle_s: float = 5.0,
        busy_s: float = 15.0,
    ) -> None:
        self._on_fault = on_fault
        self._tidy_up = tidy_up
        self._idle_s = idle_s
        self._busy_s = busy_s
        self._usual: _Queue = queue.SimpleQueue()
        self._urgent: _Queue = queue.SimpleQueue()
        self._threads = [
            threading.Thread(target=self._run, args=(work,), name=name, daemon=True)
            for name, work in (("background", self._usual), ("urgent", self._urgent))
        ]

    def start(self) -> None:
        for thread in self._threads:
            thread.start()

    def submit(self, work: Callable[[], None], *, is_urgent: bool = False) -> None:
        """Queue `work`. Urgent work waits for other urgent work only."""
        (self._urgent if is_urgent else self._usual).put(work)

    def stop(self, timeout_s: float) -> bool:
        ends_at_s = time.monotonic() + timeout_s
        for queued in (self._usual, self._urgent):
            queued.put(None)
        return join_all(self._threads, ends_at_s)

    def _run(self, queued: _Queue) -> None:
        tidy_at_s = None
        while (work := self._next_work(queued, tidy_at_s)) is not None:
            if work is self._tidy_up:
                tidy_at_s = None
            elif tidy_at_s is None:
                tidy_at_s = time.monotonic() + self._busy_s
            try:
                work()
            except BaseException as error:  # noqa: BLE001 - reported, and the node ends
                self._on_fault(error)
                return

    def _next_work(self, queued: _Queue, tidy_at_s: float | None) -> Callable[[], None] | None:
        """Wait for the next queued job, or return `tidy_up` if that is due. None means that the thread must end.

        `tidy_at_s` is None if the thread has done nothing since it last called `tidy_up`.
        """
        if tidy_at_s is None:
            return queued.get()
        if time.monotonic() >= tidy_at_s:
            return self._tidy_up
        try:
            return queued.get(timeout=self._idle_s)
        except queue.Empty:
            return self._tidy_up


class Shutdown:
    """Lets the main thread wait until the node must end, and keeps the first reason.

    `show` gets the reason for the person at the terminal, unless it was a signal.
    """

    def __init__(self, show: Callable[[str], None] = lambda reason: None) -> None:
        self._show = show
        # A signal may come while the main thread handles another one, which a lock would not survive. `put` does.
        self._reasons: queue.SimpleQueue[tuple[int, str, Callable[[str], None]]] = queue.SimpleQueue()
        self.is_set = False
        self._is_removed = False
        self._has_other_reason = False

    @property
    def is_removal(self) -> bool:
        """True if the node ends only because it was removed from its cluster.

        A signal makes this False, and so does a fault that came before the removal.
        """
        return self._is_removed and not self._has_other_reason

    def stop(self, reason: str) -> None:
        """End the node because of a signal."""
        self._has_other_reason = True
        self._end(0, reason, lambda reason: None)

    def removed(self, reason: str) -> None:
        self._is_removed = True
        self._end(0, reason, self._show)

    def fault(self, error: BaseException) -> None:
        """End the node because of an error.

        The exit status is 2 for `StartRefused`, where another start would not help, and otherwise 1. If the node is
        ending already, the status of the earlier reason applies.
        """
        if not self.is_set:
            self._has_other_reason = True
            if isinstance(error, ClusterError):
                log.error("node_stops", fault=str(error))
            else:
                log.error("node_stops", fault=repr(error), exc_info=error)
        self._end(2 if isinstance(error, StartRefused) else 1, str(error), self._show)

    def wait(self) -> int:
        """Block until the node must end; returns the exit status."""
        while True:
            # Only this thread runs signal handlers, and it does not wake when another thread receives the signal.
            with suppress(queue.Empty):
                exit_status, reason, show = self._reasons.get(timeout=SIGNAL_POLL_S)
                log.info("node_ends", reason=reason, exit_status=exit_status)
                show(reason)
                return exit_status

    def _end(self, exit_status: int, reason: str, show: Callable[[str], None]) -> None:
        self.is_set = True
        self._reasons.put((exit_status, reason, show))
