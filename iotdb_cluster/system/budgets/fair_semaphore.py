"""A semaphore that decides which queries run and which wait, and that treats their users fairly."""

import threading
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from math import inf

from iotdb_cluster.system.budgets.statement_cost import StatementCost

POLL_S = 0.25
"""How often a waiting query checks whether it should give up. Each check interrupts the queries that compute."""


@dataclass(frozen=True, eq=False)
class Permit:
    """The right of one query to run."""

    user: str
    cost: StatementCost = field(default_factory=StatementCost)
    ends_at_s: float = inf
    """When the query's client gives up, on the monotonic clock."""
    granted: threading.Event = field(default_factory=threading.Event)


class FairSemaphore:
    """A counting semaphore whose permits are shared among users. Any thread may use it.

    No user gets all permits, unless there is only one. A free permit goes to the waiting user who has the fewest.
    So a user who has none is served before the busy ones.

    A statement that is known to be costly waits while its user runs another such statement. Among users with equally
    many permits, costly statements that could not finish before their client gives up wait behind those that could.
    """

    def __init__(self, count: int) -> None:
        self._count = count
        self._share = max(1, count - 1)
        self._guard = threading.Lock()
        self._taken: set[Permit] = set()
        self._waiting: list[Permit] = []

    @property
    def waiting_count(self) -> int:
        return len(self._waiting)

    def has_room(self, user: str) -> bool:
        with self._guard:
            return len(self._taken) < self._count and sum(permit.user == user for permit in self._taken) < self._share

    def try_take(self, user: str) -> Permit | None:
        """Take a permit if one is available at once, and otherwise return None."""
        permit = self._enqueue(Permit(user))
        if permit.granted.is_set():
            return permit
        self.free(permit)
        return None

    def take(
        self, user: str, gives_up: Callable[[], bool], cost: StatementCost | None = None, ends_at_s: float = inf
    ) -> Permit | None:
        """Wait for a permit. Return None as soon as `gives_up` returns true. `gives_up` may also raise."""
        permit = self._enqueue(Permit(user, cost or StatementCost(), ends_at_s))
        try:
            while not gives_up():
                if permit.granted.is_set():
                    return permit
                permit.granted.wait(POLL_S)
        except BaseException:
            self.free(permit)
            raise
        self.free(permit)
        return None

    def free(self, permit: Permit) -> None:
        """Release a permit.

        This does nothing for a permit that is free already, or that belongs to another semaphore.
        """
        with self._guard:
            self._taken.discard(permit)
            if permit in self._waiting:
                self._waiting.remove(permit)
            self._grant()

    def _enqueue(self, permit: Permit) -> Permit:
        with self._guard:
            self._waiting.append(permit)
            self._grant()
        return permit

    def _grant(self) -> None:
        """Hand the free permits to the waiting queries that `_next_in_turn` allows to run.

        Only the threads that get a permit wake up, because hundreds may wait.
        """
        while self._waiting and len(self._taken) < self._count and (first := self._next_in_turn()):
            self._waiting.remove(first)
            self._taken.add(first)
            first.granted.set()

    def _next_in_turn(self) -> Permit | None:
        """Choose the waiting query that runs next, if any may. Among equals, it is the one that has waited longest."""
        if not self._taken and len(self._waiting) == 1:
            return self._waiting[0]
        held = Counter(permit.user for permit in self._taken)
        with_costly = {permit.user for permit in self._taken if permit.cost.is_costly}
        now_s = time.monotonic()

        def may_run(permit: Permit) -> bool:
            return held[permit.user] < self._share and not (permit.cost.is_costly and permit.user in with_costly)

        def rank(permit: Permit) -> tuple[int, float]:
            return held[permit.user], permit.cost.lacking_s(permit.ends_at_s - now_s)

        return min(filter(may_run, self._waiting), key=rank, default=None)
