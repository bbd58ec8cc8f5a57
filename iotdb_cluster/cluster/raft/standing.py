"""Tracks whether a leader can trust the log of one peer (docs/internals/consensus.md, "Old copies")."""

from enum import Enum, auto

from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.identity import LogIndex


class Agreement(Enum):
    """What a peer has said about whether the leader's log agrees with the peer's own committed entries."""

    UNDISPUTED = auto()
    REFUSED = auto()
    """The peer has answered DIVERGED. Whether the peer or the leader is wrong is open until the others are checked."""
    DIVERGED = auto()
    """A majority has accepted the leader's log since the peer refused it. The peer is told so, and stops."""


@value
class PeerRecord:
    """What a leader remembers of a peer for its later terms. `acknowledged` counts only committed entries."""

    acknowledged: LogIndex
    has_regressed: bool
    has_diverged: bool


class Standing:
    """Keeps the evidence that a peer runs on an old copy of its disk.

    Such a peer can lack entries that it has acknowledged (it has *regressed*), or have committed entries that differ
    from the leader's (it has *diverged*), or both. So the two findings are kept separately. A `LogCheck` tells the peer
    of them.
    """

    __slots__ = ("acknowledged_before", "agreement", "has_regressed", "is_checked", "voter_since")

    def __init__(self, voter_since: LogIndex | None) -> None:
        self.voter_since = voter_since
        """Index of the membership that made the peer a voter; None for a learner, which may drop its replica."""
        self.acknowledged_before: LogIndex = 0
        """The last index that the peer acknowledged in an earlier term, or before it lost entries.

        It must still have the entries up to this index.
        """
        self.has_regressed = False
        """True if the peer has lost acknowledged entries. It then counts for no quorum."""
        self.agreement = Agreement.UNDISPUTED
        self.is_checked = True
        """Whether the peer has compared its log with the leader's. Until then, each heartbeat carries a `LogCheck`."""

    @property
    def has_diverged(self) -> bool:
        return self.agreement is Agreement.DIVERGED

    @property
    def may_get_entries(self) -> bool:
        """True if the leader may send the peer entries or a snapshot.

        A peer gets neither while a requested comparison of its log with the leader's is pending, or if it has lost
        acknowledged entries. New entries would overwrite the evidence that its disk is an old copy.
        """
        return self.is_checked and not self.has_regressed

    @property
    def may_get_heartbeats(self) -> bool:
        """True if the leader may send the peer heartbeats.

        A peer that has lost acknowledged entries gets only the heartbeats that tell it of this loss.
        """
        return not (self.has_regressed and self.is_checked)

    def note_accepted(self) -> None:
        """Record that the peer has agreed to a `LogCheck`."""
        self.is_checked = True
        self.agreement = Agreement.UNDISPUTED
