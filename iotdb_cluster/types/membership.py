"""Members of a Raft group, as log entries carry them."""

import struct
from dataclasses import dataclass

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.types.identity import NodeId

_COUNT = struct.Struct(">H")
MAX_MEMBERS = 1024


NO_QUORUM = "There is no quorum"
"""The words by which clients recognise an error of a group that has lost its majority."""


def majority_of(count: int) -> int:
    """Return how many of `count` nodes are a majority, which is more than half: 2 of 3, but 3 of 4."""
    return count // 2 + 1


@dataclass(frozen=True, slots=True)
class Membership:
    """The voters and learners of a Raft group. `outgoing` are the previous voters while a joint change runs.

    Invariants: there is a voter; no learner is a voter, old or new; each demoted node is an old voter, but no new one.
    """

    voters: frozenset[NodeId]
    learners: frozenset[NodeId] = frozenset()
    outgoing: frozenset[NodeId] = frozenset()
    demoted: frozenset[NodeId] = frozenset()
    """The outgoing voters that become learners when the joint change ends. Until then they are full voters.
    """

    def __post_init__(self) -> None:
        if not self.voters:
            raise MalformedInput("a membership needs voters")
        if self.learners & (self.voters | self.outgoing):
            raise MalformedInput(f"learners {sorted(self.learners)} are also voters")
        if not self.demoted <= self.outgoing - self.voters:
            raise MalformedInput(f"the nodes {sorted(self.demoted)} become learners, but not all of them lose a vote")

    @property
    def is_joint(self) -> bool:
        return bool(self.outgoing)

    @property
    def all_voters(self) -> frozenset[NodeId]:
        return self.voters | self.outgoing

    @property
    def members(self) -> frozenset[NodeId]:
        """Everyone who receives entries."""
        return self.voters | self.outgoing | self.learners

    def has_quorum(self, who: frozenset[NodeId] | set[NodeId]) -> bool:
        """Tell whether `who` has a majority of the voters, and during a joint change also of the outgoing voters."""
        return all(len(half & who) >= majority_of(len(half)) for half in (self.voters, self.outgoing) if half)

    def encode(self) -> bytes:
        """Encode the voters, learners and outgoing voters as three sorted lists of i32, each after a u16 count.

        A demoted node is listed both as a learner and as an outgoing voter.
        """
        parts: list[bytes] = []
        for half in (self.voters, self.learners | self.demoted, self.outgoing):
            parts.append(_COUNT.pack(len(half)))
            parts.append(struct.pack(f">{len(half)}i", *sorted(half)))
        return b"".join(parts)

    @classmethod
    def decode(cls, data: bytes, offset: int = 0) -> tuple[Membership, int]:
        """Decode the membership at `offset`, and return it with the offset after it."""
        halves: list[frozenset[NodeId]] = []
        for _ in range(3):
            if offset + 2 > len(data):
                raise MalformedInput("a membership that is cut off")
            (count,) = _COUNT.unpack_from(data, offset)
            offset += 2
            if count > MAX_MEMBERS or offset + 4 * count > len(data):
                raise MalformedInput(f"a membership of {count} members that is cut off")
            ids = struct.unpack_from(f">{count}i", data, offset)
            offset += 4 * count
            if list(ids) != sorted(set(ids)):
                raise MalformedInput("members that are not in ascending order")
            halves.append(frozenset(NodeId(i) for i in ids))
        voters, learners, outgoing = halves
        return cls(voters, learners - outgoing, outgoing, demoted=learners & outgoing), offset
