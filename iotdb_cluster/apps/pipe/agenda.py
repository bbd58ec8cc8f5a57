"""The order in which a sender works on its times, and what it has finished but not yet told the edge."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import NamedTuple

from iotdb_cluster.apps.pipe.pieces import SpanPiece
from iotdb_cluster.cluster.metagroup.derived.losses import Loss
from iotdb_cluster.cluster.metagroup.derived.pipe import Pipe
from iotdb_cluster.types.spans import MarkedSpan, joined_if_near, subtracted


class Work(Enum):
    CHANGES = auto()
    DELETE = auto()
    CHECK = auto()
    SWEEP = auto()
    """A check that the sender makes by itself, and that the pipe does not wait for."""


class Task(NamedTuple):
    work: Work
    spans: Sequence[MarkedSpan]
    """In the order of their urgency."""
    is_fresh: bool = False


@dataclass(slots=True)
class Outcome:
    """What has become of some spans."""

    done: list[MarkedSpan]
    """Whole spans, and at the end perhaps the first part of one."""
    points: int = 0
    """How many the edge has at these times."""
    without_surplus: list[MarkedSpan] = field(default_factory=list)
    losses: list[Loss] = field(default_factory=list)
    too_old: list[Loss] = field(default_factory=list)
    """What the centre's time to live has refused."""

    @classmethod
    def of(cls, pieces: Sequence[SpanPiece]) -> "Outcome":
        return cls([piece.span for piece in pieces], sum(piece.points for piece in pieces))


@dataclass(slots=True)
class Finished:
    """The content of the sender's next step."""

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
    """The `fresh` times come first, so that the centre is current while a backlog drains. Then the oldest follow.

    Times that are `near` each other become one span, because each span costs a count on both sides.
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
