"""Messages between the members of a group, and their answers.

The core knows nothing of Thrift. `services` converts these to calls of the interface and back.
"""

from enum import IntEnum

from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.history import History
from iotdb_cluster.types.identity import EntryId, LogIndex, NodeId, Term


class Verdict(IntEnum):
    """The result of a vote request, an append, a heartbeat or a `TimeoutNow`.

    The negative numbers are the response codes of the Thrift interface between nodes.
    """

    AGREE = -1
    LOG_MISMATCH = -2
    PARTITION_TABLE_UNAVAILABLE = -4
    META_LOG_STALE = -7
    LEADER_STILL_ONLINE = -8
    NOT_IN_GROUP = -11
    DIVERGED = -20
    """The leader's log contradicts entries that the follower must keep. This is our extension."""
    WRITTEN_TWICE = -21
    """The follower has a different entry of the leader's own term at the same index.

    This is our extension.
    """
    STALE_TERM = 0
    """The sender's term is behind, or the receiver has already voted for another candidate in that term.

    On the wire the answer is then the receiver's term (>= 0).
    """


@value
class VoteRequest:
    """A candidate's request for a vote (Raft's RequestVote). `last` is its last entry in this group's log.

    `pre`: a pre-vote. It changes nothing, and `term` is the term that the candidate would begin.
    `handover`: the leader told the candidate to campaign, so LEADER_STILL_ONLINE and META_LOG_STALE do not apply.
    `meta_last`: in a data group, the last entry of the candidate's meta log.
    """

    term: Term
    candidate: NodeId
    last: EntryId
    meta_last: EntryId | None = None
    pre: bool = False
    handover: bool = False


@value
class VoteAnswer:
    """The response to a `VoteRequest`. `term` is the voter's term."""

    verdict: Verdict
    term: Term


@value
class AppendRequest:
    """A leader's request to append at least one entry after `prev` (Raft's AppendEntries).

    Unlike in the Raft paper, it has no leader id and no commit index, because the Thrift interface has none. Heartbeats
    carry them.
    """

    term: Term
    prev: EntryId
    entries: tuple[Entry, ...]


@value
class AppendAnswer:
    """The response to an `AppendRequest`. `term` is the follower's term.

    AGREE means that all entries of the request are durable in the follower's log.
    """

    verdict: Verdict
    term: Term


@value
class LogCheck:
    """A leader's request that `follower` compare its log with the leader's, before it gets entries or a snapshot.

    `history` says where each term begins in the leader's log. The other two fields tell the follower of a fault that
    the leader has found. The follower stops only if its own log confirms the fault, so a late request is harmless.

    - `forgotten`: the follower has acknowledged the entries up to this index, and later lacked some of them. Otherwise
      0.
    - `has_diverged`: the follower has answered DIVERGED, and a majority has the leader's history.
    """

    follower: NodeId
    history: History
    forgotten: LogIndex = 0
    has_diverged: bool = False


@value
class Heartbeat:
    """A leader's message that it is alive and has committed up to `commit_index`.

    `round` numbers the rounds of heartbeats that confirm the leader for linearizable reads. It is not sent to the
    peer.
    """

    term: Term
    leader: NodeId
    commit_index: LogIndex
    round: int = 0
    check: LogCheck | None = None


@value
class HeartbeatAnswer:
    """The response to a `Heartbeat` or a `TimeoutNow`.

    For a heartbeat, AGREE means that the sender is accepted as leader, and `last` is the follower's last entry. For
    `TimeoutNow`, AGREE means that the follower accepts. META_LOG_STALE means that its node is behind in the meta log,
    or that new entries or a newer `TimeoutNow` arrived before it had decided.
    """

    verdict: Verdict
    term: Term
    last: EntryId | None = None


@value
class TimeoutNow:
    """The leader of `term` asks a caught-up voter to campaign now.

    `meta_applied`: the voter declines unless it has applied the meta log up to this index.
    `pre`: only a question, like a pre-vote. The voter answers what it would do, and does not campaign.
    """

    term: Term
    leader: NodeId
    meta_applied: LogIndex | None = None
    pre: bool = False


Message = VoteRequest | AppendRequest | Heartbeat | TimeoutNow
Answer = VoteAnswer | AppendAnswer | HeartbeatAnswer
