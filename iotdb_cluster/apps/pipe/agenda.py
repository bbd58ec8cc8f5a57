"""Decides which time ranges a pipe's sender handles next, and holds the finished work that it has yet to report."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import NamedTuple

from iotdb_cluster.apps.pipe.pieces import SpanPiece
from iotdb_cluster.cluster.metagroup.losses import Loss
from iotdb_cluster.cluster.metagroup.pipes.pipe import Pipe
from iotdb_cluster.types.spans import MarkedSpan, joined_if_near, subtracted


class Work(Enum):
    CHANGES = auto()
    DELETE = auto()
    CHECK = auto()
    SWEEP = auto()
    """A periodic comparison that the sender starts by itself, and that the pipe does not wait for."""


class Task(NamedTuple):
    work: Work
    spans: Sequence[MarkedSpan]
    """The time ranges to handle, the most urgent first."""
    is_fresh: bool = False


@dataclass(slots=True)
class Outcome:
    """The result of replicating some time ranges: which are done, and where the target could not be made equal."""

    done: list[MarkedSpan]
    """The finished time ranges. The last one may be only the first part of a requested range."""
    points: int = 0
    """The number of points that the edge has in the finished time ranges."""
    without_surplus: list[MarkedSpan] = field(default_factory=list)
    losses: list[Loss] = field(default_factory=list)
    too_old: list[Loss] = field(default_factory=list)
    """The time ranges of points that the centre (target) has refused because they are older than its TTL."""

    @classmethod
    def of(cls, pieces: Sequence[SpanPiece]) -> Outcome:
        return cls([piece.span for piece in pieces], sum(piece.points for piece in pieces))


@dataclass(slots=True)
class Finished:
    """The progress that a pipe's sender has yet to record at the edge (source).

    It has the finished time ranges, and the losses to add or withdraw. A loss is a time range in which the two sides
    may stay different.
    """

    sent: list[MarkedSpan] = field(default_factory=list)
    checked: list[MarkedSpan] = field(default_factory=list)
    without_surplus: list[MarkedSpan] = field(default_factory=list)
    losses: list[Loss] = field(default_factory=list)
    withdrawn: list[Loss] = field(default_factory=list)

    def __len__(self) -> int:
        return len(self.sent) + len(self.checked) + len(self.without_surplus) + len(self.losses) + len(self.withdrawn)

    def add(self, work: Work, outcome: Outcome) -> None:
        self.without_surplus += outcome.without_surplus
        if work is not Work.SWEEP:
            done = self.checked if work is Work.CHECK else self.sent
            done.extend(outcome.done)


def next_task(pipe: Pipe, finished: Finished, fresh: Iterable[MarkedSpan], near: int) -> Task | None:
    """Return the sender's next task, or None if no work is pending.

    The `fresh` (most recently changed) time ranges come first, so that the centre stays current while a backlog drains.
    Deletes, older writes and checks follow. Ranges of writes or checks that are within `near` time units of each other
    are merged, because each range costs a request for checksums on both sides.
    """
    if writes := _together(subtracted(fresh, finished.sent), near):
        return Task(Work.CHANGES, writes[::-1], is_fresh=True)
    changes = subtracted(pipe.changes.taken, finished.sent)
    if deletes := [span for span in changes if span.deleted]:
        return Task(Work.DELETE, deletes)
    if writes := _together(changes, near):
        return Task(Work.CHANGES, writes)
    if checks := _together(subtracted(pipe.checks.taken, finished.checked), near):
        return Task(Work.CHECK, checks)
    return None


def _together(spans: Iterable[MarkedSpan], near: int) -> list[MarkedSpan]:
    return joined_if_near(sorted(span for span in spans if not span.deleted), distance=near)
