"""The time ranges of changed points that continuous queries and pipes still have to process."""

from collections.abc import Iterable
from typing import NamedTuple

from iotdb_cluster.types.spans import MarkedSpan, joined, subtracted


class Backlog(NamedTuple):
    """The changed time ranges of a database that are not processed yet.

    A worker handles `taken`, while new changes go to `waiting`. So a change during the work is never lost.

    `round` grows with each step of the worker, and with changes that outdate its running step. A step that names an
    earlier round has no effect.
    """

    round: int = 0
    taken: tuple[MarkedSpan, ...] = ()
    waiting: tuple[MarkedSpan, ...] = ()

    def with_changes(self, spans: Iterable[MarkedSpan]) -> Backlog:
        return self._replace(waiting=joined([*self.waiting, *spans]))

    def with_taken(self, spans: Iterable[MarkedSpan]) -> Backlog:
        """Return the backlog with more time ranges in `taken`, the part that is being processed.

        Unlike new changes, these ranges do not go through `waiting`. A pipe uses this for ranges that it must send or
        compare again.
        """
        return self._replace(taken=joined([*self.taken, *spans]))

    def blurred(self) -> Backlog:
        return Backlog(
            self.round, joined(map(MarkedSpan.blurred, self.taken)), joined(map(MarkedSpan.blurred, self.waiting))
        )

    def without(self, done: Iterable[MarkedSpan]) -> Backlog:
        """Return the backlog with the `done` ranges removed from `taken`, for a worker that proceeds in any order."""
        return self._replace(taken=joined(subtracted(self.taken, done)))

    def after_step(self, until: int, *, takes: bool) -> Backlog:
        """Return the backlog of the next round, in which the times before `until` are removed from `taken`.

        With `takes`, the time ranges in `waiting` move to `taken`, so the worker processes them next.
        """
        left = [span._replace(first=max(span.first, until)) for span in self.taken if span.last >= until]
        if takes:
            return Backlog(self.round + 1, joined([*left, *self.waiting]))
        return Backlog(self.round + 1, tuple(left), self.waiting)
