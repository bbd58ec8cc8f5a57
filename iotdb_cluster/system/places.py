"""Decides which queries run, and which wait."""

import threading
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field

LOOK_S = 0.25
"""A waiting query looks this often whether it should give up. Each look interrupts the queries that compute."""


@dataclass(frozen=True, eq=False)
class Place:
    """The right of one query to run."""

    user: str
    granted: threading.Event = field(default_factory=threading.Event)


class Places:
    """No user gets the last place, unless there is only one. Any thread may use it.

    A free place goes to the waiting user who has the fewest. So busy users cannot keep a further one waiting for long.
    """

    def __init__(self, count: int) -> None:
        self._count = count
        self._share = max(1, count - 1)
        self._guard = threading.Lock()
        self._taken: set[Place] = set()
        self._waiting: list[Place] = []

    @property
    def waiting_count(self) -> int:
        return len(self._waiting)

    def has_room(self, user: str) -> bool:
        with self._guard:
            return len(self._taken) < self._count and sum(place.user == user for place in self._taken) < self._share

    def try_take(self, user: str) -> Place | None:
        """A place if there is one at once."""
        place = self._enqueue(user)
        if place.granted.is_set():
            return place
        self.free(place)
        return None

    def take(self, user: str, gives_up: Callable[[], bool]) -> Place | None:
        """Wait for a place. None as soon as `gives_up` is true. That function may also raise."""
        place = self._enqueue(user)
        try:
            while not gives_up():
                if place.granted.is_set():
                    return place
                place.granted.wait(LOOK_S)
        except BaseException:
            self.free(place)
            raise
        self.free(place)
        return None

    def free(self, place: Place) -> None:
        """This does nothing for a place that is free already, or is not one of these."""
        with self._guard:
            self._taken.discard(place)
            if place in self._waiting:
                self._waiting.remove(place)
            self._grant()

    def _enqueue(self, user: str) -> Place:
        place = Place(user)
        with self._guard:
            self._waiting.append(place)
            self._grant()
        return place

    def _grant(self) -> None:
        """Only the threads that get a place wake up, because hundreds may wait."""
        while self._waiting and len(self._taken) < self._count:
            held = Counter(place.user for place in self._taken)
            first = min(self._waiting, key=lambda place: held[place.user])
            if held[first.user] >= self._share:
                return
            self._waiting.remove(first)
            self._taken.add(first)
            first.granted.set()
