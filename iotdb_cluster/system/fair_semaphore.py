"""A semaphore that decides which queries run and which wait, and that treats their users fairly."""

import threading
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field

POLL_S = 0.25
"""A waiting query checks this often whether it should give up. Each check interrupts the queries that compute."""


@dataclass(frozen=True, eq=False)
class Permit:
    """The right of one query to run."""

    user: str
    granted: threading.Event = field(default_factory=threading.Event)


class FairSemaphore:
    """A counting semaphore whose permits are shared among users. Any thread may use it.

    No user gets all permits, unless there is only one. A free permit goes to the waiting user who has the fewest.
    So busy users cannot keep a further one waiting for long.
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
        """A permit if there is one at once."""
        permit = self._enqueue(user)
        if permit.granted.is_set():
            return permit
        self.free(permit)
        return None

    def take(self, user: str, gives_up: Callable[[], bool]) -> Permit | None:
        """Wait for a permit. None as soon as `gives_up` is true. That function may also raise."""
        permit = self._enqueue(user)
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
        """This does nothing for a permit that is free already, or is not one of these."""
        with self._guard:
            self._taken.discard(permit)
            if permit in self._waiting:
                self._waiting.remove(permit)
            self._grant()

    def _enqueue(self, user: str) -> Permit:
        permit = Permit(user)
        with self._guard:
            self._waiting.append(permit)
            self._grant()
        return permit

    def _grant(self) -> None:
        """Only the threads that get a permit wake up, because hundreds may wait."""
        while self._waiting and len(self._taken) < self._count:
            held = Counter(permit.user for permit in self._taken)
            first = min(self._waiting, key=lambda permit: held[permit.user])
            if held[first.user] >= self._share:
                return
            self._waiting.remove(first)
            self._taken.add(first)
            first.granted.set()
