"""Limits the queries of all connections: how many run at once, for how long, and with how much memory and disk space.

A *step* is one call of the engine, such as parsing a query or computing a batch of rows. Each step needs a *permit*,
one of a limited number of slots. A *light* step is known to be quick, as for a catalog query, and may also use a few
spare permits."""

import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from math import inf
from pathlib import Path

import structlog

from iotdb_cluster.apps.standard_sql.engine.memory import DuckMemory
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState, StatementTimedOut
from iotdb_cluster.apps.standard_sql.protocol.exits import Exit, ExitProcess, FailureRun, exit_process
from iotdb_cluster.apps.standard_sql.protocol.shared_memory import PROCESS_MB, SharedMemory, pool_mb
from iotdb_cluster.settings import Settings
from iotdb_cluster.system.allocators import resident_bytes
from iotdb_cluster.system.ballast import free_bytes_of_node
from iotdb_cluster.system.budgets.fair_semaphore import FairSemaphore, Permit
from iotdb_cluster.system.machine_memory import Memory, read_memory
from iotdb_cluster.types.disk_floors import DiskFloors
from iotdb_cluster.types.helpers.sizes import MIB

log = structlog.get_logger()

TICK_S = 0.05
MEMORY_PATIENCE_S = 3.0
"""How long the memory may stay above the limit after the queries were stopped, before the process exits."""
MEMORY_EXIT_FACTOR = 1.25
"""The multiple of the memory limit at which the process exits at once.

A query does not notice a stop request while it computes a single value.
"""
SHORTAGE_GROWTH_MB = 64
"""How much the process may still grow after it has stopped its queries for the machine's sake, before it exits."""
MEMORY_LENT_SHARE = 0.9
"""The fraction of the process's memory limit beyond which no query may borrow memory."""
IDLE_PROCESS_MB = 128
"""The memory that the process needs for its libraries."""
STOP_PATIENCE_S = 2.0
"""How long a stopped query may keep running before it counts as stuck and loses its permit, so that another query can
run.

Some functions never check for a stop request.
"""
STUCK_MAX_S = 120.0
"""How long a query may be stuck before the process exits, which is the only way to end it.

An exit drops all connections, so the query gets time to finish.
"""
FAILED_CHECKS_MAX_COUNT = 20
SPARE_PERMIT_COUNT = 3
"""The number of extra permits (slots for running a query) that only quick work, such as catalog queries, can get.

With them, a tool can still log in, and find and stop the queries that hold all other permits."""


def _free_disk_bytes(settings: Settings) -> int:
    return free_bytes_of_node(Path(settings.data_dir))


class Watchdog:
    """Stops the queries that break a limit, or whose client is gone. Its thread sleeps while no query runs and the
    memory is within its limit."""

    def __init__(
        self,
        settings: Settings,
        *,
        used_bytes: Callable[[], int] = resident_bytes,
        free_bytes: Callable[[Settings], int] = _free_disk_bytes,
        machine_memory: Callable[[], Memory] = read_memory,
        exit_process: ExitProcess = exit_process,
    ) -> None:
        self.settings = settings
        self.permits = FairSemaphore(settings.pg_query_max_count)
        self.spare_permits = FairSemaphore(SPARE_PERMIT_COUNT)
        self._shared_memory = SharedMemory(pool_mb(settings), settings.query_memory_limit_mb)
        self._used_bytes = used_bytes
        self._free_bytes = free_bytes
        self._machine_memory = machine_memory
        self._exit_process = exit_process
        self._failed_checks = FailureRun(Exit.WATCHDOG_FAILS, FAILED_CHECKS_MAX_COUNT, exit_process)
        self._changed = threading.Condition()
        self._watched: set[QueryGuard] = set()
        self._over_limit_since_s = inf
        self._stopped_at_mb = inf
        """What the queries held when they were stopped because the machine is short of memory."""
        self._is_closed = False

    def run(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._watched or self._is_closed or self._over_limit_since_s < inf)
                if self._is_closed:
                    return
            time.sleep(TICK_S)
            self.check(time.monotonic())

    def close(self) -> None:
        with self._changed:
            self._is_closed = True
            self._changed.notify()

    @contextmanager
    def watching(self, guard: QueryGuard) -> Iterator[None]:
        with self._changed:
            self._watched.add(guard)
            self._changed.notify()
        try:
            yield
        finally:
            with self._changed:
                self._watched.remove(guard)
                if not self._watched:
                    self._stopped_at_mb = inf

    def check(self, now_s: float) -> None:
        """Check all limits once, and never raise.

        Without these checks no limit holds, so the process exits if they keep failing.
        """
        with self._changed:
            guards = list(self._watched)
        try:
            try:
                self._check_resources(guards, now_s)
            finally:
                # Timeouts and cancel requests must work even if the memory or the disk cannot be measured.
                self._check_queries(guards, now_s)
        except Exception as error:
            if not self._failed_checks.count:
                log.error("unexpected_error", exc_info=error)
            self._failed_checks.note_failure()
        else:
            self._failed_checks.note_success()

    def _check_queries(self, guards: Sequence[QueryGuard], now_s: float) -> None:
        for guard in guards:
            guard.check(now_s)
        stuck_s = [seconds for guard in guards if (seconds := guard.stopped_for_s(now_s)) > STOP_PATIENCE_S]
        if len(stuck_s) > self.settings.pg_query_max_count or max(stuck_s, default=0) > STUCK_MAX_S:
            log.error("standard_sql_gives_up", why="queries_do_not_stop", queries=len(stuck_s))
            self._exit_process(Exit.QUERIES_DO_NOT_STOP)

    def _check_resources(self, guards: Sequence[QueryGuard], now_s: float) -> None:
        is_over_limit = self._check_memory(now_s)
        borrowers = self._divide_memory(guards)
        self._check_machine(guards)
        # Each connection has a limit for its files, but together they could take the room that writes need.
        # Measuring the free space visits each file of the ballast, so it is done only if a query has such files.
        low_bytes = DiskFloors.of_mb(self.settings.disk_reserve_mb).low_bytes
        is_disk_low = any(guard.has_spilled() for guard in guards) and self._free_bytes(self.settings) < low_bytes
        for guard in guards:
            if is_over_limit or guard.memory in borrowers:
                text = (
                    f"the queries on this port need more than pg_memory_limit_mb ({self.settings.pg_memory_limit_mb}) "
                    "together: try again, or select less"
                )
                guard.stop(PgError(SqlState.OUT_OF_MEMORY, text))
            if is_disk_low:
                text = (
                    "the query needs temporary files, but the node has less than twice disk_reserve_mb "
                    f"({self.settings.disk_reserve_mb}) free: make room, or select less"
                )
                guard.stop_if_spilled(PgError(SqlState.DISK_FULL, text))

    def _check_machine(self, guards: Sequence[QueryGuard]) -> None:
        """Stop the queries if, by growing by another half, they would need the memory that the node keeps for writes.

        The limit of this process does not tell how much the node and its gateway have taken. If the queries keep
        growing although they were stopped, the process exits.
        """
        held_mb = self._used_bytes() // MIB - PROCESS_MB
        if not guards or held_mb <= 0 or (memory := self._machine_memory()).spare_mb >= held_mb // 2:
            self._stopped_at_mb = inf
            return
        self._stopped_at_mb = min(self._stopped_at_mb, held_mb)
        if held_mb > self._stopped_at_mb + SHORTAGE_GROWTH_MB:
            log.error("standard_sql_out_of_memory", used_mb=held_mb + PROCESS_MB, available_mb=memory.available_mb)
            self._exit_process(Exit.OUT_OF_MEMORY)
        text = (
            f"the queries on this port hold {held_mb:,} MB, and the node has only {memory.available_mb:,} of its "
            f"{memory.total_mb:,} MB of memory left: try again when fewer queries run, or select less at once"
        )
        for guard in guards:
            guard.stop(PgError(SqlState.OUT_OF_MEMORY, text))

    def _divide_memory(self, guards: Sequence[QueryGuard]) -> list[DuckMemory]:
        """Redistribute the shared memory, and return the `DuckMemory` of each query that must stop."""
        if not self.settings.pg_share_memory:
            return []
        running = [guard.memory for guard in guards if guard.memory is not None and guard.has_permit]
        spare_mb = int(self.settings.pg_memory_limit_mb * MEMORY_LENT_SHARE) - self._used_bytes() // MIB
        return self._shared_memory.divide(running, spare_mb)

    def _check_memory(self, now_s: float) -> bool:
        used, limit = self._used_bytes(), self.settings.pg_memory_limit_mb * MIB
        self._over_limit_since_s = min(self._over_limit_since_s, now_s) if used > limit else inf
        if used > limit * MEMORY_EXIT_FACTOR or now_s - self._over_limit_since_s > MEMORY_PATIENCE_S:
            log.error("standard_sql_out_of_memory", used_mb=used // MIB, limit_mb=limit // MIB)
            self._exit_process(Exit.OUT_OF_MEMORY)
        return used > limit


class QueryGuard:
    """Applies the limits to the work of one connection. Other threads may stop and check it."""

    def __init__(
        self,
        watchdog: Watchdog,
        user: str,
        interrupt: Callable[[], None],
        has_client_left: Callable[[], bool],
        has_spilled: Callable[[], bool],
        memory: DuckMemory | None = None,
    ) -> None:
        self.memory = memory
        self.has_spilled = has_spilled
        self._watchdog = watchdog
        self._user = user
        self._interrupt = interrupt
        self._has_client_left = has_client_left
        self._lock = threading.Lock()
        """A lock that is held during an interrupt, so that no interrupt arrives late and hits the next statement."""
        self._reason: PgError | None = None
        self._statement_count = 0
        self._statement_ends_at_s = inf
        self._step_ends_at_s: float | None = None
        """The deadline of the running call of the engine, or None between calls."""
        self._permit: Permit | None = None
        self._interrupted_at_s = inf
        """The time at which the running call of the engine was first interrupted, or infinity if it has not been."""

    @property
    def has_permit(self) -> bool:
        return self._permit is not None

    @property
    def statement_max_bytes(self) -> int:
        """Return the memory that the translation of one statement may take."""
        return (self._watchdog.settings.pg_memory_limit_mb - IDLE_PROCESS_MB) * MIB

    def call_if_in_step(self, action: Callable[[], None]) -> bool:
        """Call `action` if the connection's thread is in a call of the engine, and tell whether it was.

        That thread stays in its call meanwhile, and does not use its socket there. So `action` may send a message.
        """
        with self._lock:
            if is_in_step := self._step_ends_at_s is not None:
                action()
        return is_in_step

    def begin_statement(self, timeout_ms: int) -> None:
        """Start a statement with this timeout, where 0 means none.

        An earlier stop is forgotten, because a cancel request only concerns the running statement.
        """
        with self._lock:
            self._reason = None
            self._statement_count += 1
        self._statement_ends_at_s = time.monotonic() + timeout_ms / 1000 if timeout_ms else inf

    @contextmanager
    def step(self, *, is_light: bool = False) -> Iterator[None]:
        """Run one call of the engine under the limits. If the call is stopped, raise the reason as a `PgError`.

        The call first waits for a permit, one of the limited slots for running queries. With `is_light`, which is for
        quick work, a spare permit will do. A query holds a permit only during such calls, so a client that reads slowly
        keeps nobody waiting."""
        self._step_ends_at_s = time.monotonic() + self._watchdog.settings.query_timeout_ms / 1000
        try:
            with self._watchdog.watching(self), self._holding_permit(is_light=is_light):
                yield
        except PgError as error:
            raise self._reason or error from None
        finally:
            with self._lock:
                self._step_ends_at_s = None
                self._interrupted_at_s = inf

    def stop(self, reason: PgError) -> None:
        """Make the running statement fail with `reason`, at the watchdog's next check or when the statement next calls
        the engine. If it was already stopped, the first reason stays."""
        self._reason = self._reason or reason

    def stop_if_spilled(self, reason: PgError) -> None:
        """Stop the running statement if it has temporary files.

        A statement that begins during the check is not stopped.
        """
        count_before = self._statement_count
        has_spilled = self.has_spilled()
        with self._lock:
            if has_spilled and self._statement_count == count_before:
                self.stop(reason)

    def check(self, now_s: float) -> None:
        with self._lock:
            if self._step_ends_at_s is None:
                return
            if self._has_client_left():
                self.stop(PgError(SqlState.QUERY_CANCELED, "canceling statement because its client has left"))
            elif now_s >= self._step_ends_at_s:
                limit = f"query_timeout_ms ({self._watchdog.settings.query_timeout_ms})"
                self.stop(StatementTimedOut(f"{limit}: select less, or see 'Long queries' in docs/sql.md"))
            self._check_statement_timeout(now_s)
            # An interrupt is lost if it comes just before the engine begins, so each check repeats it.
            if self._reason is not None:
                self._interrupted_at_s = min(self._interrupted_at_s, now_s)
                self._interrupt()
            if self._permit is not None and self.stopped_for_s(now_s) > STOP_PATIENCE_S:
                log.warning("query_does_not_stop", user=self._user)
                self._free_permit()

    def stopped_for_s(self, now_s: float) -> float:
        """Return for how many seconds the running call of the engine has continued since it was interrupted, or 0 if it
        was not."""
        return max(0.0, now_s - self._interrupted_at_s)

    def _check_statement_timeout(self, now_s: float) -> None:
        if now_s >= self._statement_ends_at_s:
            self.stop(StatementTimedOut("statement timeout"))

    @contextmanager
    def _holding_permit(self, *, is_light: bool) -> Iterator[None]:
        self._check_statement_timeout(time.monotonic())
        self._permit = self._take_light_permit() if is_light else self._take_usual_permit()
        if self._permit is None:
            assert self._reason is not None
            raise self._reason
        try:
            yield
        finally:
            with self._lock:
                self._free_permit()

    def _take_usual_permit(self) -> Permit | None:
        return self._watchdog.permits.take(self._user, gives_up=lambda: self._reason is not None)

    def _take_light_permit(self) -> Permit | None:
        """Get a permit (a slot for running a query) for quick work: a regular one if one is free, or else one of the
        spare permits.

        Waits until either is free. Returns None if the statement is stopped first."""
        usual, spare = self._watchdog.permits, self._watchdog.spare_permits
        permit = None
        while permit is None and self._reason is None:
            permit = usual.try_take(self._user) or spare.take(
                self._user, gives_up=lambda: self._reason is not None or usual.has_room(self._user)
            )
        return permit

    def _free_permit(self) -> None:
        if self._permit is not None:
            self._watchdog.permits.free(self._permit)
            self._watchdog.spare_permits.free(self._permit)
            self._permit = None
