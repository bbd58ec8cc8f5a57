"""Chooses the member to which a leader hands its group over (docs/internals/consensus.md, "Leadership").

`tests/models/leader_choice.py` shows that these hand-overs come to an end.
"""

from collections.abc import Iterable
from enum import Enum, IntEnum
from typing import NamedTuple

from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.status.links import Reluctance


class Reason(Enum):
    """Why a leader hands over. The values are for the log."""

    CUT_OFF = "it is partly cut off"
    FULL_DISK = "the disk is nearly full"
    OUTVOTED = "its replica is outvoted"
    SLOW_DISK = "the disk is slow"
    AVOIDS_LEADING = "avoid_leading is set"
    HEADER = "it is the header"


class Fitness(IntEnum):
    """What the probes say about a node. The best comes first."""

    STEADY = 0
    PAUSED = 1
    """It has failed lately, but all its links work now."""
    CUT_OFF = 2


class Candidate(NamedTuple):
    """A member that has the log and room on its disk. The lesser one is the better leader."""

    fitness: Fitness
    reluctance: Reluctance
    node: NodeId


def choose_successor(reason: Reason, candidates: Iterable[Candidate]) -> NodeId | None:
    """None if the group is better off with its present leader."""
    best = min((each for each in candidates if _improves(reason, each)), default=None)
    return None if best is None else best.node


def _improves(reason: Reason, candidate: Candidate) -> bool:
    """Writes suffer under a leader in trouble, so a paused member is better than none. Other reasons can wait."""
    match reason:
        case Reason.CUT_OFF | Reason.FULL_DISK | Reason.OUTVOTED:
            return candidate.fitness < Fitness.CUT_OFF
        case Reason.SLOW_DISK:
            return candidate.fitness < Fitness.CUT_OFF and candidate.reluctance < Reluctance.SLOW_DISK
        case Reason.AVOIDS_LEADING | Reason.HEADER:
            return candidate.fitness is Fitness.STEADY and candidate.reluctance is Reluctance.NONE
