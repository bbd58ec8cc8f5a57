"""Decides which queries run, and which wait."""

import threading
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass

LOOK_S = 0.05


@dataclass(frozen=True, eq=False)
class Place:
    """The right of one query to run."""

    user: str


class Places:
    """No user gets the last place, unless there is only one. Any thread may use it.

    A free place goes to the waiting user who has the fewest. So busy users cannot keep a further one waiting for long.
    """

    def __init__(self, count: int) -> None:
        self._count = count
        self._share = max(1, count - 1)
        self._changed = threading.Condition()
        self._taken: set[Place] = set()
        self._waiting: list[Place] = []

    def take(self, user: str, gives_up: Callable[[], bool]) -> Place | None:
        """Wait for a place. None as soon as `gives_up` is true."""
        place = Place(user)
        with self._changed:
            self._waiting.append(place)
            try:
                while not gives_up():
                    if self._next() is place:
                        self._taken.add(place)
                        return place
                    self._changed.wait(LOOK_S)
                return None
            finally:
                self._waiting.remove(place)
                self._changed.notify_all()

    def free(self, place: Place) -> None:
        """A second call does nothing."""
        with self._changed:
            self._taken.discard(place)
            self._changed.notify_all()

    def _next(self) -> Place | None:
        if len(self._taken) >= self._count:
            return None
        held = Counter(place.user for place in self._taken)
        first = min(self._waiting, key=lambda place: held[place.user])
        return first if held[first.user] < self._share else None
