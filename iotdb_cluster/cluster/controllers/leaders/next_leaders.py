"""Chooses the member to which a leader hands its group over (docs/internals/consensus.md, "Leadership").

`tests/models/leader_choice.py` shows that these hand-overs come to an end.
"""

from collections.abc import Iterable
from enum import Enum, IntEnum
from typing import NamedTuple

from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.status.links import Reluctance


class Reason(Enum):
    """The reason why a leader hands its group over. The values are written to the log."""

    CUT_OFF = "it is partly cut off"
    FULL_DISK = "the disk is nearly full"
    OUTVOTED = "its replica is outvoted"
    SLOW_DISK = "the disk is slow"
    AVOIDS_LEADING = "avoid_leading is set"
    HEADER = "it is the header"


class Fitness(IntEnum):
    """How fit a node is to lead, according to the probes. A lower value is better."""

    STEADY = 0
    PAUSED = 1
    """The node has failed as a leader recently, but all its links work now."""
    CUT_OFF = 2


class Candidate(NamedTuple):
    """A member that could take over the leadership. Candidates that sort first are better leaders.

    It has caught up with the log. In a data group, its disk is also not known to be full.
    """

    fitness: Fitness
    reluctance: Reluctance
    node: NodeId


def choose_next_leader(reason: Reason, candidates: Iterable[Candidate]) -> NodeId | None:
    """Return the best candidate to take over a group, or None if the present leader should keep it."""
    best = min((each for each in candidates if _improves(reason, each)), default=None)
    return None if best is None else best.node


def _improves(reason: Reason, candidate: Candidate) -> bool:
    """Return True if the candidate would be a better leader than the present one, given the `reason` to hand over.

    Writes suffer under a leader in trouble, so even a member that has recently failed as a leader is better than none.
    Other reasons can wait.
    """
    match reason:
        case Reason.CUT_OFF | Reason.FULL_DISK | Reason.OUTVOTED:
            return candidate.fitness < Fitness.CUT_OFF
        case Reason.SLOW_DISK:
            return candidate.fitness < Fitness.CUT_OFF and candidate.reluctance < Reluctance.SLOW_DISK
        case Reason.AVOIDS_LEADING | Reason.HEADER:
            return candidate.fitness is Fitness.STEADY and candidate.reluctance is Reluctance.NONE
